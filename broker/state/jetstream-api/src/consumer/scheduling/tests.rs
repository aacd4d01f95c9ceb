use crate::consumer::config::{AckPolicy, ConsumerConfig, DeliverPolicy, ReplayPolicy};

/// From settings such as `order-by=2; fair-by=1`.
fn config(settings: &str) -> ConsumerConfig {
    let pairs = settings.split("; ").filter_map(|pair| pair.split_once('='));
    let pairs = pairs.map(|(key, value)| (format!("weir.dev/{key}"), value.to_owned()));
    ConsumerConfig {
        ack_policy: AckPolicy::Explicit,
        metadata: pairs.collect(),
        ..ConsumerConfig::default()
    }
}

fn error_of(config: &ConsumerConfig) -> String {
    assert!(config.check_scheduling().is_err(), "{config:?}");
    config.check_scheduling().unwrap_err().to_string()
}

#[test]
fn invalid_and_contradictory_settings_are_refused() {
    for (settings, expected) in [
        ("order-by=", "order-by must be subject, or"),
        ("order-by=Subject", "order-by must be subject, or"),
        ("order-by=0", "from 1 to 16"),
        ("order-by=17", "from 1 to 16"),
        ("order-by=2,,3", "from 1 to 16"),
        ("order-by=2, 2", "names a token twice"),
        ("fair-by=1,2", "fair-by must be a token position"),
        ("on-max-deliver=block", "requires weir.dev/order-by"),
        ("order-by=1; on-max-deliver=skip", "block or continue"),
        (
            "order-by=1; on-max-deliver=block; dead-letter-stream=D",
            "cannot be block with",
        ),
        ("max-in-flight-per-tenant=1", "requires weir.dev/fair-by"),
        ("fair-by=1; max-in-flight-per-tenant=0", "from 1 to"),
        ("max-delayed=-1", "from 1 to"),
        ("priority-mode=strict", "requires weir.dev/priorities"),
        ("priorities= ", "must list 1 to 16"),
        ("priorities=a.>", "needs FILTER=WEIGHT"),
        ("priorities=a.>=1001", "needs FILTER=WEIGHT"),
        ("priorities=a.>=2; priority-mode=strict", "has a weight"),
        ("priorities=a.>=2,*.b=1", "overlapping filters: a.> and *.b"),
        ("priorities=a..b=2", "invalid subject filter"),
    ] {
        let error = error_of(&config(settings));
        assert!(error.contains(expected), "{settings}: {error}");
    }
}

#[test]
fn settings_must_fit_the_rest_of_the_consumer() {
    let changed = |settings, change: fn(&mut ConsumerConfig)| {
        let mut config = config(settings);
        change(&mut config);
        error_of(&config)
    };
    let filtered = |it: &mut ConsumerConfig| it.filter_subject = "a.*".into();
    assert!(changed("order-by=3", filtered).contains("no filter subject"));
    assert!(changed("priorities=b.>=2", filtered).contains("outside the consumer's filters"));
    assert!(changed("fair-by=1", |it| it.ack_policy = AckPolicy::All).contains("explicit"));
    let last = |it: &mut ConsumerConfig| it.deliver_policy = DeliverPolicy::LastPerSubject;
    assert!(changed("order-by=1", last).contains("last_per_subject"));
    let original = |it: &mut ConsumerConfig| it.replay_policy = ReplayPolicy::Original;
    assert!(changed("order-by=1", original).contains("original"));
}

#[test]
fn an_update_cannot_change_the_lanes() {
    for (old, new, is_allowed) in [
        ("order-by=2,3", "order-by=3, 2; max-delayed=5", true),
        ("order-by=2", "order-by=2; on-max-deliver=continue", true),
        ("priorities=a=2", "priorities=a; priority-mode=strict", true),
        ("", "max-delayed=5", true),
        ("order-by=2", "order-by=3", false),
        ("order-by=2", "", false),
        ("", "fair-by=1", false),
        ("priorities=a=2,b=1", "priorities=b=1,a=2", false),
    ] {
        let checked = config(old).check_same_lanes(&config(new));
        assert_eq!(checked.is_ok(), is_allowed, "{old} to {new}");
    }
}

#[test]
fn a_key_is_the_chosen_tokens_that_a_subject_has() {
    let key = |settings, subject: &str| {
        let lane = config(settings).scheduling().unwrap();
        String::from_utf8(lane.lane_of(subject.as_bytes()).into_owned()).unwrap()
    };
    assert_eq!(key("order-by=subject", "a.b.c"), "a.b.c");
    assert_eq!(key("order-by=3,1", "a.b.c.d"), "a.c");
    assert_eq!(key("order-by=1,3", "a.b"), "a");
    assert_eq!(key("order-by=3", "a.b"), "");
}
