//! Settings that resources, applications and people change on the same asset.

use serde_json::json;

use super::*;

fn resources(stream: &str, consumer: &str) -> ResourceSet {
    let stream = format!("accountRef: {{name: a}}, {stream}");
    let consumer = format!("streamRef: {{name: s}}, {consumer}");
    read(
        &(document("Account", "default/a", "jetstreamLimits: {fileStore: 1Gi}")
            + &document("Stream", "default/s", &stream)
            + &document("Consumer", "default/c", &consumer)),
    )
}

#[test]
fn removing_a_field_removes_its_setting_on_every_server() {
    let fields = [
        ("staleReads: true", ""),
        ("rateLimits: {messages: 5, bytes: 1Mi}", ""),
        ("acceptDeadLettersFrom: [A]", ""),
        ("metadata: {weir.archive.after: 1h}", ""),
        ("", "deadLetter: {stream: A}"),
        ("", "scheduling: {deliveryRate: 5/1s, deliveryBurst: 2}"),
    ];
    for replaces_metadata in [false, true] {
        for (stream, consumer) in fields {
            let world = World::new();
            let flag = &world.broker.replaces_metadata;
            flag.store(replaces_metadata, Ordering::Relaxed);
            let metadata =
                || ["s", "s.c"].map(|name| world.broker.config(name)["metadata"].clone());
            let plain = resources("", "");
            world.pass(&plain);
            let original = metadata();
            world.pass(&resources(stream, consumer));
            assert_ne!(metadata(), original, "{stream}{consumer}");
            assert!(world.pass(&plain).is_synced(), "{stream}{consumer}");
            assert_eq!(metadata(), original, "{stream}{consumer}");
            assert_eq!(actions(&world.pass(&plain)), []);
        }
    }
}

#[test]
fn an_update_keeps_the_marks_of_other_tools() {
    let world = World::new();
    world.pass(&resources("staleReads: true", ""));
    let mut metadata = world.broker.config("s")["metadata"].clone();
    metadata["weir.dev/migration"] = json!("done");
    world.broker.meddle("s", "metadata", metadata);
    assert!(world.pass(&resources("", "")).is_synced());
    assert_eq!(
        world.broker.config("s")["metadata"]["weir.dev/migration"],
        "done"
    );
}

#[test]
fn an_update_that_removes_the_mark_does_not_disown_the_resource() {
    let world = World::new();
    let set = resources("staleReads: true", "deadLetter: {stream: A}");
    world.pass(&set);
    for name in ["s", "s.c"] {
        let mut declared = world.broker.config(name);
        // No resource restores this note. Without it, the stream keeps its number of replicas.
        let metadata = declared["metadata"].as_object_mut().unwrap();
        metadata.remove("weir.dev/follows-default-replicas");
        world.broker.meddle(name, "metadata", json!({}));
        assert!(world.pass(&set).is_synced(), "{name}");
        assert_eq!(world.broker.config(name), declared);
    }
}

#[test]
fn another_consumer_of_the_same_name_is_not_taken_over() {
    let world = World::new();
    let set = resources("storage: Memory", "deadLetter: {stream: A}");
    world.pass(&set);
    let consumer = world.broker.config("s.c");
    let stream = world.broker.lose("s");
    world.broker.restore("s", stream);
    world.broker.restore("s.c", consumer);
    world.broker.meddle("s.c", "metadata", json!({}));
    assert_eq!(reason(only(&world.pass(&set), Kind::Consumer)), "Conflict");
}

const EARLY: &str = "2040-01-01T00:00:00Z";
const LATE: &str = "2041-01-01T00:00:00Z";

fn paused(until: Option<&str>, others: &str) -> ResourceSet {
    let field = until.map(|until| format!("pauseUntil: '{until}', "));
    resources("", &(field.unwrap_or_default() + others))
}

#[test]
fn a_manual_pause_is_reported_and_outlasts_updates() {
    for specified in [None, Some(EARLY)] {
        let world = World::new();
        world.pass(&paused(specified, ""));
        world.broker.meddle("s.c", "pause_until", json!(LATE));
        for others in ["", "description: changed"] {
            let report = world.pass(&paused(specified, others));
            assert!(report.is_synced(), "{report:?}");
            let status = only(&report, Kind::Consumer).sync();
            assert!(status.is_true(api::status::MANUALLY_PAUSED));
            assert_eq!(world.broker.config("s.c")["pause_until"], LATE);
        }
    }
}

#[test]
fn the_spec_shortens_and_ends_its_own_pause() {
    let world = World::new();
    let steps = [
        (Some(LATE), ""),
        (Some(EARLY), ""),
        (None, "description: changed"),
    ];
    for (until, others) in steps {
        let report = world.pass(&paused(until, others));
        let status = only(&report, Kind::Consumer).sync();
        assert!(!status.is_true(api::status::MANUALLY_PAUSED));
        assert_eq!(world.broker.config("s.c")["pause_until"], json!(until));
    }
}

#[test]
fn a_pause_that_an_earlier_release_applied_ends_with_its_field() {
    let world = World::new();
    world.pass(&paused(Some(LATE), ""));
    let mut metadata = world.broker.config("s.c")["metadata"].clone();
    let applied = metadata["weir.dev/applied"].as_str().expect("a string");
    let (hash, _) = applied.split_once(' ').expect("it has the pause");
    metadata["weir.dev/applied"] = json!(hash);
    world.broker.meddle("s.c", "metadata", metadata);
    world.pass(&paused(None, ""));
    assert!(world.broker.config("s.c")["pause_until"].is_null());
}

#[test]
fn settings_from_a_policy_are_not_drift() {
    for own in ["", "deadLetter: {stream: OWN}"] {
        let world = World::new();
        let set = resources("", own);
        world.pass(&set);
        let mut metadata = world.broker.config("s.c")["metadata"].clone();
        metadata["weir.dev/dead-letter-stream"] = json!("FAILED");
        metadata["weir.dev/policy"] = json!("jobs");
        metadata["weir.dev/policy-keys"] = json!("weir.dev/dead-letter-stream");
        world.broker.meddle("s.c", "metadata", metadata);
        let report = world.pass(&set);
        assert!(report.is_synced(), "{report:?}");
        assert_eq!(actions(&report), []);
    }
}
