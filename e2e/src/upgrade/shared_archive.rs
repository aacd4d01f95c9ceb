//! A replicated stream whose replicas share the objects of one archive.

use std::ops::RangeInclusive;

use serde_json::json;

use super::api;
use super::content::{acknowledge, create_consumer, create_stream, publish, pull};
use crate::{Cluster, until};

pub const STREAM: &str = "SCANS";
const PAYLOAD_BYTES: usize = 900_000;
/// The old release fills two segments, and its successor a third.
const OLD: RangeInclusive<u64> = 1..=21;
const NEW: RangeInclusive<u64> = 22..=32;
/// Deleted once it is archived, so its object still holds it.
const DELETED: u64 = 4;

fn payload(seq: u64) -> Vec<u8> {
    vec![seq as u8; PAYLOAD_BYTES]
}

/// Publishes messages, and waits until every broker has this many segments in the archive.
async fn archive(cluster: &Cluster, seqs: RangeInclusive<u64>, segments: u64) {
    let client = cluster.client().await;
    for seq in seqs {
        assert_eq!(
            publish(&client, "scans", &[], payload(seq)).await["seq"],
            seq
        );
    }
    for broker in cluster.brokers.iter().flatten() {
        until("the full segments are archived", async || {
            let found = broker.metric("weir_archive_segments").await;
            found.filter(|found| *found >= segments).ok_or(found)
        })
        .await;
    }
}

pub async fn write(cluster: &Cluster) {
    let client = cluster.client().await;
    let config = json!({"name": STREAM, "subjects": ["scans"]});
    create_stream(&client, config, cluster.brokers.len()).await;
    create_consumer(&client, STREAM, "viewer", json!({})).await;
    archive(cluster, OLD, 2).await;
    let delete = json!({"seq": DELETED, "no_erase": true});
    api(&client, "STREAM.MSG.DELETE.SCANS", delete).await;
}

/// Archiving continues, and a consumer reads the objects of both releases.
pub async fn resume(cluster: &Cluster) {
    archive(cluster, NEW, 3).await;
    let client = cluster.client().await;
    for seq in OLD.chain(NEW).filter(|seq| *seq != DELETED) {
        let message = pull(&client, "SCANS.viewer").await;
        assert!(message.payload == payload(seq), "message {seq}");
        acknowledge(&client, message, "+ACK").await;
    }
}
