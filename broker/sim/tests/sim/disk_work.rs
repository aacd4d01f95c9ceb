//! How much the brokers ask of their disks.

use engine::bus::Outgoing;
use serde_json::json;
use sim::cluster::Cluster;
use sim::scenario::{client, perform, play, store, until_newest_level, until_ready};
use storage::fs::SimCounters;

/// A sum over all brokers.
fn total(cluster: &Cluster, of: impl Fn(SimCounters) -> u64) -> u64 {
    cluster
        .brokers
        .values()
        .map(|broker| of(broker.fs.counters()))
        .sum()
}

#[test]
fn a_stop_does_not_sync_the_files_of_every_stream() {
    const STREAMS: u64 = 40;
    play(async |cluster| {
        let mut client = client(cluster, "app");
        for number in 0..STREAMS {
            let name = format!("S{number}");
            let config = json!({"name": name, "num_replicas": 3});
            perform(&mut client, &format!("STREAM.CREATE.{name}"), &config).await;
        }
        until_newest_level(cluster).await;
        let (node, before) = (cluster.nodes()[0], total(cluster, |disk| disk.dir_syncs));
        cluster.brokers[&node].engine().unwrap().shutdown().await;
        let syncs = total(cluster, |disk| disk.dir_syncs) - before;
        assert!(syncs < STREAMS, "{syncs}");
        cluster.crash(node).await;
        cluster.start(node);
        until_ready(cluster).await;
    });
}

#[test]
fn each_replica_writes_a_large_payload_once() {
    const MESSAGES: u64 = 60;
    const BYTES: u64 = 30_000;
    play(async |cluster| {
        let mut client = client(cluster, "app");
        let config = json!({"name": "S", "num_replicas": 3});
        perform(&mut client, "STREAM.CREATE.S", &config).await;
        until_newest_level(cluster).await;
        let before = total(cluster, |disk| disk.bytes_written);
        for _ in 0..MESSAGES {
            store(&mut client, Outgoing::new("S", vec![b'x'; BYTES as usize])).await;
        }
        let written = total(cluster, |disk| disk.bytes_written) - before;
        assert!(written < 3 * MESSAGES * BYTES * 6 / 5, "{written}");
    });
}
