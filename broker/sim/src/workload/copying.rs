//! Streams that copy others, and one that keeps its messages for them alone.

use std::time::Duration;

use serde_json::json;

use super::{DUPLICATE_WINDOW_NS, PATIENCE, insist};
use crate::client::Client;
use crate::names::{ALBUM, COPIES, EVENTS, KEYS, LETTERS, TWIN};

/// As short as a duplicate window may be: message ids must not hide what is copied twice.
const SHORT_NS: i64 = 100_000_000;

/// Creates the streams. Afterwards what is sent to [`LETTERS`] is kept until it is copied.
pub(super) async fn prepare(client: &mut Client, compression: &str) {
    let letters = json!({
        "name": LETTERS, "subjects": ["letters.>"], "num_replicas": 3, "storage": "file",
        "retention": "interest", "duplicate_window": DUPLICATE_WINDOW_NS,
        "compression": compression,
    });
    let copies = json!({
        "name": COPIES, "num_replicas": 3, "storage": "file", "mirror": { "name": LETTERS },
        "compression": compression,
    });
    let twin = json!({
        "name": TWIN, "num_replicas": 3, "storage": "file", "mirror": { "name": KEYS },
        "max_msgs_per_subject": 1, "compression": compression,
    });
    let album = json!({
        "name": ALBUM, "num_replicas": 3, "storage": "file",
        "sources": [{ "name": EVENTS }, { "name": LETTERS }],
        "duplicate_window": SHORT_NS, "compression": compression,
    });
    for config in [letters, copies, twin, album] {
        let name = config["name"].as_str().unwrap_or_default();
        insist(client, &format!("STREAM.CREATE.{name}"), &config).await;
    }
    // Before its mirror and the album ask for letters, nobody is interested in them.
    let subject = format!("CONSUMER.NAMES.{LETTERS}");
    loop {
        match client.api(&subject, &json!({}), PATIENCE).await {
            Some(answer) if answer["total"] == 2 => return,
            _ => tokio::time::sleep(Duration::from_millis(200)).await,
        }
    }
}
