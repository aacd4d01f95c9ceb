//! An object that one upload has replaced, and that a later upload with a missing chunk has not.
//!
//! The log has the metadata of both uploads, so a replay must refuse the second again.

use async_nats::{Client, HeaderMap, jetstream};
use serde_json::{Value, json};
use tokio::io::AsyncReadExt as _;

use super::content::publish;
use crate::DEADLINE;

pub const STREAM: &str = "OBJ_photos";
const BUCKET: &str = "photos";
const OBJECT: &str = "cat";
/// Its last token is the object's name in base64.
const METADATA_SUBJECT: &str = "$O.photos.M.Y2F0";
const CONTENT: &[u8] = b"the second version";

fn context(client: &Client) -> jetstream::Context {
    let mut context = jetstream::new(client.clone());
    context.set_timeout(DEADLINE);
    context
}

/// Uploads one of two chunks, and expects the metadata to be refused.
async fn upload_incompletely(client: &Client, nuid: &str) {
    publish(client, &format!("$O.{BUCKET}.C.{nuid}"), &[], "half").await;
    let metadata = json!({"name": OBJECT, "bucket": BUCKET, "nuid": nuid, "size": 8, "chunks": 2});
    let mut headers = HeaderMap::new();
    headers.insert("Nats-Rollup", "sub");
    let sent = client.request_with_headers(METADATA_SUBJECT, headers, metadata.to_string().into());
    let ack: Value = serde_json::from_slice(&sent.await.expect("an ack").payload).expect("JSON");
    let refusal = ack["error"]["description"].as_str().unwrap_or_default();
    assert!(refusal.contains("object not replaced"), "{ack}");
}

pub async fn write(client: &Client, num_replicas: usize) {
    let config = jetstream::object_store::Config {
        bucket: BUCKET.into(),
        num_replicas,
        ..Default::default()
    };
    let created = context(client).create_object_store(config).await;
    let store = created.expect("created");
    for mut content in [&b"the first version"[..], CONTENT] {
        store.put(OBJECT, &mut content).await.expect("stored");
    }
    upload_incompletely(client, "before").await;
}

/// Another incomplete upload is refused, and the object still has the content of the last complete one.
pub async fn resume(client: &Client) {
    upload_incompletely(client, "after").await;
    let found = context(client).get_object_store(BUCKET).await;
    let store = found.expect("a store");
    let mut object = store.get(OBJECT).await.expect("an object");
    let mut content = Vec::new();
    let read = object.read_to_end(&mut content).await;
    read.expect("its digest matches");
    assert_eq!(content, CONTENT);
}
