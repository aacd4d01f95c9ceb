//! Consumers with `scheduling`.

use api::status::{DELIVERY_BLOCKED, READY};
use serde_json::json;

use super::*;

fn resources(settings: &str) -> ResourceSet {
    let consumer = format!("streamRef: {{name: s}}, scheduling: {{{settings}}}");
    read(
        &(document("Account", "default/a", "jetstreamLimits: {fileStore: 1Gi}")
            + &document("Stream", "default/s", "accountRef: {name: a}")
            + &document("Consumer", "default/c", &consumer)),
    )
}

fn consumer(world: &World, set: &ResourceSet) -> Outcome {
    only(&world.pass(set), Kind::Consumer).clone()
}

#[test]
fn a_consumer_is_ready_only_while_the_server_shows_its_scheduling() {
    let (world, set) = (World::new(), resources("orderBy: {subject: true}"));
    // The first pass creates the consumer, and the second finds it.
    for _ in 0..2 {
        let ignored = consumer(&world, &set);
        assert_eq!(reason(&ignored), "SchedulingNotActive");
        assert!(!ignored.sync().is_true(READY));
    }

    world.broker.show_scheduling(json!({"order_by": "subject"}));
    let active = consumer(&world, &set);
    assert!(active.sync().is_true(READY) && !active.sync().is_true(DELIVERY_BLOCKED));
}

#[test]
fn blocked_keys_are_in_the_status_of_a_ready_consumer() {
    let world = World::new();
    let oldest = json!({"key": "eu.42", "stream_seq": 17, "since": "2030-01-01T09:00:00.25Z"});
    let info = json!({"active_keys": 12, "blocked_keys": 1, "oldest_blocked": [oldest]});
    world.broker.show_scheduling(info);
    let outcome = consumer(&world, &resources("orderBy: {tokens: [2, 3]}"));
    assert!(outcome.sync().is_true(READY) && outcome.sync().is_true(DELIVERY_BLOCKED));
    let Status::Consumer(status) = outcome.status else {
        panic!("{outcome:?}");
    };
    let oldest = json!({"key": "eu.42", "sequence": 17, "since": "2030-01-01T09:00:00Z"});
    assert_eq!(
        json!(status.scheduling),
        json!({"activeKeys": 12, "blockedKeys": 1, "delayed": 0, "oldestBlocked": [oldest]})
    );
}

#[test]
fn limits_are_updated_but_not_the_key() {
    let world = World::new();
    world.broker.show_scheduling(json!({}));
    let apply = |settings| consumer(&world, &resources(settings));
    assert_eq!(reason(&apply("orderBy: {tokens: [3, 2]}")), "Created");
    assert_eq!(reason(&apply("orderBy: {tokens: [2, 3]}")), "Synced");
    let delayed = apply("orderBy: {tokens: [2, 3]}, maxDelayed: 9");
    assert_eq!(reason(&delayed), "Updated");
    let refused = apply("maxDelayed: 9");
    assert_eq!(reason(&refused), "ChangeNotPossible");
    let error = refused.error.unwrap();
    assert!(
        error.starts_with("scheduling.orderBy cannot be changed from 2,3 to none"),
        "{error}"
    );
}
