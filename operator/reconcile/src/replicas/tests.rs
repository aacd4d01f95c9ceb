use serde_json::{Value, json};

use super::*;

fn config(count: u64) -> Config {
    Config([(FIELD.to_owned(), count.into())].into())
}

fn refusal(error_code: u64, description: &str) -> RequestError {
    RequestError::Refused {
        code: 400,
        error_code,
        description: description.to_owned(),
    }
}

#[test]
fn other_servers_get_fewer_replicas_only_if_they_can_never_hold_more() {
    let no_peers =
        |reason: &str| refusal(10005, &format!("no suitable peers for placement{reason}"));
    for (error, expected) in [
        (refusal(NOT_CLUSTERED, "not clustered"), 1),
        (refusal(NO_TIER, "no tier"), 1),
        (no_peers(""), 1),
        (no_peers(", tags not matched ['ssd']"), 1),
        (no_peers(", peer offline"), 3),
        (no_peers(", insufficient storage"), 3),
        (RequestError::NotReachable(String::new()), 3),
    ] {
        let mut desired = config(3);
        let known = Replicas::Default {
            most: 3,
            placeable: 3,
        };
        assert!(!known.concede(&mut desired, &error));
        assert!(!Replicas::Stated.concede(&mut desired, &error));
        while Replicas::Negotiated.concede(&mut desired, &error) {}
        assert_eq!(count(&desired), expected, "{error}");
    }
}

#[test]
fn a_stream_does_not_grow_beyond_its_account() {
    let stream = json!({"config": {"num_replicas": 1}, "state": {"messages": 1, "bytes": 100}});
    let stream: StreamInfo = serde_json::from_value(stream).unwrap();
    let objects = |account: Value| {
        objection(
            &config(3),
            &stream,
            &serde_json::from_value(account).unwrap(),
        )
        .is_some()
    };
    let usage = |used: u64, limit: i64| json!({"storage": used, "limits": {"max_storage": limit}});
    assert!(objects(usage(100, 300)));
    assert!(!objects(usage(100, 301)));
    assert!(!objects(usage(100, -1)));
    assert!(objects(json!({"tiers": {"R3": usage(50, 150)}})));
    assert!(!objects(json!({"tiers": {"R3": usage(50, 151)}})));
}

#[test]
fn fewer_eligible_brokers_lower_no_existing_stream() {
    let default = Replicas::Default {
        most: 3,
        placeable: 2,
    };
    for (had, expected) in [(None, 2), (Some(1), 2), (Some(3), 3), (Some(5), 3)] {
        let found = had.map(|had| {
            let mut found = config(had);
            found.set("metadata", json!({FOLLOWS_DEFAULT: "true"}));
            found
        });
        let mut desired = config(0);
        default.complete(&mut desired, found.as_ref());
        assert_eq!(count(&desired), expected, "{had:?}");
    }
}
