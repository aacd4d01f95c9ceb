//! A stream whose older segments have their index on disk, in tables and a catalog.

use std::path::Path;

use async_nats::Client;
use serde_json::json;

use super::content::{acknowledge, create_consumer, create_stream, holds, publish, pull};
use super::{api, files};
use crate::Cluster;

/// Their names are so long that the catalog needs a file.
const METERS: u64 = 300;
const NAME_BYTES: usize = 240;
/// Two for each meter. Together they fill two segments.
const READINGS: u64 = 2 * METERS;
const PAYLOAD_BYTES: usize = 30_000;
/// Deleted once its segment is paged, so the table still lists it.
const DELETED: u64 = 5;
/// The meter that the consumer `auditor` reads.
const AUDITED: u64 = 7;
/// Small messages push the readings out of the index in memory. They are then purged, which keeps the fixture small.
const FILLER_BATCH: usize = 5000;
const FILLER_BATCHES_MAX: usize = 400;

fn subject(seq: u64) -> String {
    format!("meters.{:0NAME_BYTES$}", seq % METERS)
}

fn payload(seq: u64) -> String {
    format!("{seq:0PAYLOAD_BYTES$}")
}

async fn consume(client: &Client, consumer: &str, seq: u64) {
    let message = pull(client, consumer).await;
    assert!(message.payload == payload(seq), "{consumer}: not {seq}");
    acknowledge(client, message, "+ACK").await;
}

fn has_tables(dir: &Path) -> bool {
    files(dir, ".table.idx").len() >= 2
}

/// Whether the store in `dir` has tables for both full segments, and a catalog file.
pub fn is_paged(dir: &Path) -> bool {
    has_tables(dir) && !files(dir, ".cat").is_empty()
}

pub async fn write(cluster: &mut Cluster, dir: &Path) {
    let client = &cluster.client().await;
    let config = json!({"name": "METERS", "subjects": ["meters.*", "filler.*"]});
    create_stream(client, config, 1).await;
    for seq in 1..=READINGS {
        publish(client, &subject(seq), &[], payload(seq)).await;
    }
    for _ in (0..FILLER_BATCHES_MAX).take_while(|_| !has_tables(dir)) {
        for number in 1..FILLER_BATCH {
            // Messages of one size and subject would take almost no space in the index.
            let subject = ["filler.a", "filler.bb"][number % 2];
            client.publish(subject, "".into()).await.expect("sent");
        }
        publish(client, "filler.a", &[], "").await;
    }
    api(client, "STREAM.PURGE.METERS", json!({"filter": "filler.*"})).await;
    // This checkpoint rewrites the filler's segment, so that the last one can delete its file.
    cluster.stop(0).await;
    cluster.restart(0).await;
    let client = &cluster.client().await;
    let delete = json!({"seq": DELETED, "no_erase": true});
    api(client, "STREAM.MSG.DELETE.METERS", delete).await;
    let config = json!({"filter_subject": subject(AUDITED)});
    create_consumer(client, "METERS", "auditor", config).await;
    consume(client, "METERS.auditor", AUDITED).await;
}

/// Looks messages up by subject and by time, removes the older reading of each meter, and adds one.
pub async fn resume(client: &Client) {
    let get = async |request| api(client, "STREAM.MSG.GET.METERS", request).await["message"].take();
    let info = api(
        client,
        "STREAM.INFO.METERS",
        json!({"subjects_filter": ">"}),
    )
    .await;
    assert_eq!(info["state"]["num_subjects"], METERS);
    for seq in 1..=METERS {
        let (name, last) = (subject(seq), seq + METERS);
        let (count, first) = if seq == DELETED { (1, last) } else { (2, seq) };
        assert_eq!(info["state"]["subjects"][&name], count);
        assert_eq!(
            get(json!({"seq": 1, "next_by_subj": name})).await["seq"],
            first
        );
        assert_eq!(get(json!({"last_by_subj": name})).await["seq"], last);
    }
    consume(client, "METERS.auditor", AUDITED + METERS).await;

    let time = get(json!({"seq": METERS})).await["time"].take();
    let config = json!({"deliver_policy": "by_start_time", "opt_start_time": time});
    create_consumer(client, "METERS", "late", config).await;
    consume(client, "METERS.late", METERS).await;

    let mut config = info["config"].clone();
    config["max_msgs_per_subject"] = 1.into();
    api(client, "STREAM.UPDATE.METERS", config).await;
    let next = info["state"]["last_seq"].as_u64().expect("a number") + 1;
    let ack = publish(client, &subject(AUDITED), &[], payload(next)).await;
    assert_eq!(ack["seq"], next);
    consume(client, "METERS.auditor", next).await;
    holds(client, "METERS", METERS).await;
}
