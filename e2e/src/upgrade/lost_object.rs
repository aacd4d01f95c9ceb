//! A stream whose archive has lost an object, and whose administrator has given those messages up.

use std::ops::RangeInclusive;
use std::path::Path;

use async_nats::Client;
use serde_json::{Value, json};

use super::content::{acknowledge, create_consumer, create_stream, holds, publish, pull};
use super::{archive_claim, files, fixture, try_api};
use crate::{Cluster, until};

pub const STREAM: &str = "TAPES";
const PAYLOAD_BYTES: usize = 900_000;
/// They fill one segment.
pub const LOST: RangeInclusive<u64> = 1..=10;
const KEPT: RangeInclusive<u64> = 11..=12;

fn payload(seq: u64) -> Vec<u8> {
    vec![seq as u8; PAYLOAD_BYTES]
}

/// Archives a segment, and deletes its object once no replica has the messages. The archive in `dir` must be empty.
pub async fn lose(cluster: &Cluster, dir: &Path) {
    let client = cluster.client().await;
    let config = json!({"name": STREAM, "subjects": ["tapes"]});
    create_stream(&client, config, cluster.brokers.len()).await;
    create_consumer(&client, STREAM, "player", json!({})).await;
    for seq in LOST.chain(KEPT) {
        publish(&client, "tapes", &[], payload(seq)).await;
    }
    for broker in cluster.brokers.iter().flatten() {
        until("the segment is only in the archive", async || {
            let archived = broker.metric("weir_archive_segments").await;
            let segments = files(&broker.setup.store_dir, ".seg");
            let first = format!("/{:020}-", LOST.start());
            let is_local = segments
                .iter()
                .any(|file| file.to_string_lossy().contains(&first));
            (archived == Some(1) && !is_local)
                .then_some(())
                .ok_or((archived, segments))
        })
        .await;
    }
    let mut objects = files(&dir.join(fixture::ARCHIVE), "");
    objects.retain(|file| !archive_claim::is_record(file));
    assert_eq!(objects.len(), 1, "{objects:?}");
    std::fs::remove_file(&objects[0]).expect("removed");
}

/// Approves the loss that [`lose`] has caused, and waits until its messages are removed.
pub async fn give_up(cluster: &mut Cluster) {
    let client = cluster.client().await;
    let approval = until("a broker reports the loss", async || {
        let read = try_api(&client, "STREAM.MSG.GET.TAPES", &json!({"seq": 1})).await;
        let error = read.map(drop).expect_err("the message is lost");
        for broker in cluster.brokers.iter().flatten() {
            let diagnosis = broker.setup.json("/diagz").await;
            if let Value::String(approval) = &diagnosis["archive_losses"][0]["approval"] {
                return Ok(approval.clone());
            }
        }
        Err(error)
    })
    .await;
    for broker in cluster.brokers.iter_mut().flatten() {
        let approving = format!("archive {{ approve: {approval:?},");
        broker.reconfigure(&broker.setup.extra.replace("archive {", &approving));
    }
    holds(&client, STREAM, KEPT.count() as u64).await;
}

/// The consumer skips the lost messages, and reads the others and a new one.
pub async fn resume(client: &Client) {
    let new = KEPT.end() + 1;
    let ack = publish(client, "tapes", &[], payload(new)).await;
    assert_eq!(ack["seq"], new);
    for seq in KEPT.chain([new]) {
        let message = pull(client, "TAPES.player").await;
        assert!(message.payload == payload(seq), "message {seq}");
        acknowledge(client, message, "+ACK").await;
    }
}
