use serde_json::{Value, json};

use super::*;
use crate::stream::objects::is_incomplete_error;

const NAME: &str = "$O.files.M.YQ==";

fn metadata(fields: &Value) -> Publish {
    message(NAME, &[("Nats-Rollup", "sub")], &fields.to_string())
}

fn upload(nuid: &str, chunks: usize) -> Vec<Publish> {
    let chunk = message(&format!("$O.files.C.{nuid}"), &[], &"x".repeat(1000));
    let mut messages = vec![chunk; chunks];
    messages.push(metadata(&json!({"nuid": nuid, "chunks": chunks})));
    messages
}

/// A store with an object of one chunk.
fn store(max_bytes: i64) -> Fixture {
    let mut stream = Fixture::new(StreamConfig {
        name: "OBJ_files".to_owned(),
        allow_rollup_hdrs: true,
        discard: Discard::New,
        max_bytes,
        ..config()
    });
    stream.apply(Action::ObjectBatch(upload("old", 1)));
    stream
}

fn is_replaced(stream: &Fixture) -> bool {
    stream.machine.store().last_for(NAME.as_bytes()).unwrap() != 2
}

#[test]
fn only_a_complete_upload_replaces_an_object() {
    for chunks in [0, 1, 2, 3, 5000] {
        for batch_size in [1, 2, 512] {
            // 3,900 bytes hold two more chunks.
            for (max_bytes, lost) in [(-1, 0), (-1, chunks.min(1)), (3900, 0)] {
                let mut stream = store(max_bytes);
                let mut effects = Vec::new();
                for batch in upload("new", chunks)[lost..].chunks(batch_size) {
                    effects.extend(stream.apply(Action::ObjectBatch(batch.to_vec())));
                }
                let is_complete = lost == 0 && (max_bytes < 0 || chunks <= 2);
                let case = (chunks, batch_size, max_bytes, lost);
                assert_eq!(is_replaced(&stream), is_complete, "{case:?}");
                effects.retain(|effect| match effect {
                    Effect::Published { outcome, .. } => {
                        outcome.as_ref().is_err_and(is_incomplete_error)
                    }
                    _ => false,
                });
                assert_eq!(effects.len(), usize::from(!is_complete), "{case:?}");
            }
        }
    }
}

#[test]
fn updates_deletions_links_and_unknown_metadata_are_stored() {
    for fields in [
        json!({"nuid": "old", "chunks": 1, "description": "changed"}),
        json!({"nuid": "purged", "chunks": 1, "deleted": true}),
        json!({"nuid": "link", "chunks": 0, "options": {"link": {"bucket": "b"}}}),
        json!("text"),
    ] {
        let mut stream = store(-1);
        stream.apply(Action::ObjectBatch(vec![metadata(&fields)]));
        assert!(is_replaced(&stream), "{fields}");
    }
}

#[test]
fn the_log_of_an_older_release_is_replayed_without_the_check() {
    let mut stream = store(-1);
    stream.apply(Action::PublishBatch(upload("new", 2).split_off(1)));
    assert!(is_replaced(&stream));
}
