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
        let declared = world.broker.config(name);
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
