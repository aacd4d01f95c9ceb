//! The replica count of streams and buckets, as their resources and their cluster change.

use serde_json::json;

use super::*;
use crate::Brokers;

const KINDS: [(Kind, &str); 3] = [
    (Kind::Stream, "data"),
    (Kind::KVBucket, "KV_data"),
    (Kind::ObjectStore, "OBJ_data"),
];
const LIMITS: &str = "jetstreamLimits: {fileStore: 1Gi}";

fn resources(kind: Kind, account: &str, spec: &str, brokers: u16, approval: &str) -> ResourceSet {
    let spec = format!("accountRef: {{name: shop}}, {spec}");
    let asset = document(kind.as_str(), "default/data", &spec);
    let annotated = format!("metadata: {{annotations: {{weir.dev/approve: '{approval}'}}, ");
    let account = document("Account", "default/shop", account);
    let mut set = read(&(account + &asset.replace("metadata: {", &annotated)));
    set.brokers = Some(Brokers {
        count: brokers,
        ..Brokers::default()
    });
    set
}

/// Reconciles once. Returns the reason and the replica count that the status reports, and the approval that it asks for.
fn apply(world: &World, kind: Kind, spec: &str, brokers: u16, approval: &str) -> (String, String) {
    let report = world.pass(&resources(kind, LIMITS, spec, brokers, approval));
    let outcome = only(&report, kind);
    let count = &json!(outcome.status)["replicaCount"];
    let advice = outcome.error.as_deref().unwrap_or_default();
    let approval = advice.rsplit(' ').next().unwrap_or_default();
    (format!("{} {count}", reason(outcome)), approval.to_owned())
}

#[test]
fn the_default_is_three_or_all_brokers() {
    for (kind, _) in KINDS {
        for (brokers, expected) in [(1, "Created 1"), (2, "Created 2"), (5, "Created 3")] {
            let world = World::new();
            assert_eq!(apply(&world, kind, "", brokers, "").0, expected);
            assert!(apply(&world, kind, "", brokers, "").0.starts_with("Synced"));
        }
    }
}

#[test]
fn the_default_is_one_that_the_stream_and_its_account_allow() {
    for (account, spec, expected) in [
        (LIMITS, "persistMode: async", 1),
        ("jetstreamTiers: {R1: {fileStore: 1Gi}}", "", 1),
        (
            "jetstreamTiers: {R1: {fileStore: 1Gi}, R3: {fileStore: 1Gi}}",
            "",
            3,
        ),
    ] {
        let report = World::new().pass(&resources(Kind::Stream, account, spec, 3, ""));
        let status = json!(only(&report, Kind::Stream).status);
        assert_eq!(status["replicaCount"], expected, "{account} {spec}");
    }
}

#[test]
fn replicas_are_added_freely_and_removed_only_on_approval() {
    for (kind, _) in KINDS {
        for (more, fewer) in [
            (("replicas: 3", 3, 3), ("replicas: 1", 3, 1)),
            (("replicas: 5", 5, 5), ("", 5, 3)),
            (("", 3, 3), ("", 1, 1)),
            (("", 3, 3), ("replicas: 1", 3, 1)),
        ] {
            let world = World::new();
            let apply = |(spec, brokers, _), approval| apply(&world, kind, spec, brokers, approval);
            apply(fewer, "");
            assert_eq!(apply(more, "").0, format!("Updated {}", more.2));
            let (held, approval) = apply(fewer, "");
            assert_eq!(held, format!("ApprovalNeeded {}", more.2));
            assert_eq!(apply(fewer, &approval).0, format!("Updated {}", fewer.2));
        }
    }
}

#[test]
fn dropping_the_line_that_states_the_default_changes_nothing() {
    let world = World::new();
    apply(&world, Kind::Stream, "replicas: 3", 3, "");
    assert_eq!(apply(&world, Kind::Stream, "", 3, "").0, "Synced 3");
}

#[test]
fn a_stream_of_an_earlier_release_or_of_a_client_keeps_its_count() {
    for (kind, stream) in KINDS {
        for count in [1, 5] {
            let world = World::new();
            apply(&world, kind, &format!("replicas: {count}"), 5, "");
            world.broker.meddle(stream, "metadata", json!({}));
            assert_eq!(apply(&world, kind, "", 5, "").0, format!("Adopted {count}"));
            let changed = apply(&world, kind, "description: new", 5, "");
            assert_eq!(changed.0, format!("Updated {count}"));
        }
    }
}
