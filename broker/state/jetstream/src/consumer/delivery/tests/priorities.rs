use super::harness::*;
use crate::consumer::Action;
use crate::consumer::config::{ConsumerConfig, PriorityPolicy};

fn group(policy: PriorityPolicy) -> ConsumerConfig {
    ConsumerConfig {
        priority_policy: policy,
        priority_groups: vec!["A".to_owned()],
        priority_timeout_ns: 3 * SECOND,
        max_waiting: 8,
        ..explicit()
    }
}

#[test]
fn requests_that_do_not_fit_the_group_are_refused() {
    let mut bench = Bench::new(group(PriorityPolicy::Overflow), 0);
    let cases = [
        ("{}", "400 Bad Request - Priority Group missing"),
        (
            r#"{"group":"B"}"#,
            "400 Bad Request - Invalid Priority Group",
        ),
        (
            r#"{"group":"A","id":"x"}"#,
            "400 Bad Request - Not a Pinned Client Priority consumer",
        ),
        (
            r#"{"group":"B","priority":10}"#,
            "400 Bad Request - Priority must be between 0 and 9",
        ),
        (
            r#"{"group":"A","priority":-1}"#,
            "400 Bad Request - Priority must be between 0 and 9",
        ),
    ];
    for (request, refusal) in cases {
        assert_eq!(bench.pull(request, "r"), [format!("r: {refusal}")]);
    }
    let mut plain = Bench::new(explicit(), 0);
    assert_eq!(
        plain.pull(r#"{"min_pending":1}"#, "r"),
        ["r: 400 Bad Request - Not a Overflow Priority consumer"]
    );
}

#[test]
fn an_overflow_is_served_when_enough_waits() {
    let mut bench = Bench::new(group(PriorityPolicy::Overflow), 2);
    let many = r#"{"group":"A","batch":2,"min_pending":3}"#;
    assert!(bench.pull(many, "many").is_empty());
    assert_eq!(bench.pull(r#"{"group":"A"}"#, "any"), ["any <- 1.1.1/1"]);
    bench.publish("a");
    bench.publish("a");
    assert_eq!(bench.run(), ["many <- 1.2.2/2"], "then too few are left");
    let unacked = r#"{"group":"A","batch":5,"min_ack_pending":2}"#;
    assert_eq!(
        bench.pull(unacked, "acks"),
        ["acks <- 1.3.3/1", "acks <- 1.4.4/0"]
    );
}

#[test]
fn an_overflow_counts_what_is_delivered_again() {
    let mut bench = Bench::new(group(PriorityPolicy::Overflow), 1);
    assert_eq!(bench.pull(r#"{"group":"A"}"#, "any"), ["any <- 1.1.1/0"]);
    let one = r#"{"group":"A","min_pending":1}"#;
    assert!(bench.pull(one, "again").is_empty());
    let refused = bench.ack("1.1.1", "-NAK", "");
    assert_eq!(refused, ["nak 1.1.1", "again <- 2.1.2/0"]);
}

#[test]
fn only_the_pinned_client_is_served_until_it_is_silent() {
    let mut bench = Bench::new(group(PriorityPolicy::PinnedClient), 4);
    let two = r#"{"group":"A","batch":2}"#;
    assert_eq!(
        bench.pull(two, "one"),
        ["pinned A", "one <- 1.1.1/3", "one <- 1.2.2/2"]
    );
    assert!(bench.pull(two, "two").is_empty());
    let (id, _) = bench.delivery.live_info().pinned.unwrap();
    assert_eq!(id.len(), 22);
    let own = format!(r#"{{"group":"A","id":{id:?}}}"#);
    assert_eq!(bench.pull(&own, "one"), ["one <- 1.3.3/1"]);
    let wrong = r#"{"group":"A","id":"other"}"#;
    assert_eq!(bench.pull(wrong, "r"), ["r: 423 Pin-Id mismatch"]);
    assert_eq!(bench.next_in(), Some(3 * SECOND));
    assert_eq!(
        bench.after(3 * SECOND),
        ["unpinned A timeout", "pinned A", "two <- 1.4.4/0"]
    );
    assert_ne!(bench.delivery.live_info().pinned.unwrap().0, id);
}

#[test]
fn whoever_was_unpinned_is_told_when_another_is_pinned() {
    let mut bench = Bench::new(group(PriorityPolicy::PinnedClient), 1);
    bench.pull(r#"{"group":"A"}"#, "one");
    let (id, _) = bench.delivery.live_info().pinned.unwrap();
    let own = format!(r#"{{"group":"A","id":{id:?}}}"#);
    bench.pull(&own, "one");
    bench.pull(r#"{"group":"A"}"#, "two");
    let mut out: Vec<Action> = Vec::new();
    assert!(!bench.delivery.unpin("B", &mut out));
    assert!(bench.delivery.unpin("A", &mut out));
    assert_eq!(lines(&out), ["unpinned A admin"]);
    assert!(bench.pull(&own, "late").is_empty());
    bench.publish("a");
    let expected = [
        "one: 423 Wrong-Pin-Id; Pending-Messages: 1; Pending-Bytes: 0",
        "late: 423 Wrong-Pin-Id; Pending-Messages: 1; Pending-Bytes: 0",
        "pinned A",
        "two <- 1.2.2/0",
    ];
    assert_eq!(bench.run(), expected);
}

#[test]
fn a_better_priority_is_served_first() {
    let mut bench = Bench::new(group(PriorityPolicy::Prioritized), 0);
    let asks = |priority: i64, batch: u8| {
        format!(r#"{{"group":"A","batch":{batch},"priority":{priority}}}"#)
    };
    bench.pull(&asks(2, 2), "last");
    bench.pull(&asks(0, 2), "first");
    bench.pull(&asks(0, 1), "second");
    for _ in 0..4 {
        bench.publish("a");
    }
    assert_eq!(
        bench.run(),
        [
            "first <- 1.1.1/3",
            "second <- 1.2.2/2",
            "first <- 1.3.3/1",
            "last <- 1.4.4/0"
        ]
    );
}

#[test]
fn every_policy_skips_abandoned_requests() {
    use PriorityPolicy::{Overflow, PinnedClient, Prioritized};
    for policy in [Overflow, PinnedClient, Prioritized] {
        let mut bench = Bench::new(group(policy), 0);
        bench.pull(r#"{"group":"A"}"#, "gone");
        bench.pull(r#"{"group":"A","priority":5}"#, "live");
        bench.stream.deaf.insert("gone".into());
        bench.publish("a");
        let expected: &[&str] = match policy {
            PinnedClient => &["pinned A", "live <- 1.1.1/0"],
            _ => &["live <- 1.1.1/0"],
        };
        assert_eq!(bench.run(), expected, "{policy:?}");
    }
}

#[test]
fn a_request_that_gets_no_message_gets_no_pin() {
    let mut bench = Bench::new(group(PriorityPolicy::PinnedClient), 1);
    let refused = bench.pull(r#"{"group":"A","max_bytes":1}"#, "small");
    assert!(refused[0].starts_with("small: 409"), "{refused:?}");
    assert_eq!(
        bench.pull(r#"{"group":"A"}"#, "next"),
        ["pinned A", "next <- 1.1.1/0"]
    );
}

#[test]
fn a_pull_without_json_needs_no_group_and_pins_no_client() {
    let mut bench = Bench::new(group(PriorityPolicy::PinnedClient), 2);
    assert_eq!(bench.pull("1", "r"), ["r <- 1.1.1/1"]);
    assert_eq!(bench.pull("", "s"), ["s <- 1.2.2/0"]);
}
