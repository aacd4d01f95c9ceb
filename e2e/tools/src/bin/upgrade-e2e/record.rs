//! Records a release for the `compatibility` tests: its stores and its public names.

use std::fs;
use std::path::Path;
use std::process::Command;

use async_nats::Client;
use e2e::upgrade::fixture::{self, Up};
use e2e::upgrade::{api, content, files, inventory, surface};
use e2e::{Cluster, Ledger, until};
use futures::StreamExt as _;
use serde_json::{Value, json};

/// Together they fill one segment file and start the next.
const BULK_MESSAGES: usize = 11;
const BULK_PAYLOAD_BYTES: usize = 900_000;
const ACKS_BEFORE_KILL: u64 = 500;
const PUBLISHES_IN_FLIGHT: u64 = 200;

pub async fn run(programs: &Path, source: &Path, out: &Path) {
    fs::create_dir_all(out).expect("the directory can be made");
    let [server, weir, operator] =
        ["weir-server", "weir", "weir-operator"].map(|name| programs.join(name));
    let names = surface::list(source, &server, &weir, &operator);
    let lines: String = names.into_iter().map(|name| name + "\n").collect();
    fs::write(out.join("surface.txt"), lines).expect("written");
    for name in [
        "standalone",
        "clustered",
        "encrypted",
        "compressed",
        "archived",
        "killed",
        "backup",
        "up",
    ] {
        println!("recording {name}");
        let dir = tempfile::tempdir().expect("temporary directories can be made");
        let inventory = match name {
            "up" => up(&weir, source, dir.path()).await,
            _ => store(name, &server, dir.path()).await,
        };
        fs::write(
            dir.path().join(fixture::INVENTORY),
            format!("{inventory:#}"),
        )
        .expect("written");
        pack(dir.path(), &out.join(format!("{name}.tar.gz")));
    }
}

async fn store(name: &str, server: &Path, dir: &Path) -> Value {
    let mut setups = fixture::setups(name, dir);
    // The archive is enabled last: taking the inventory would fetch archived segments back.
    let archiving = (name == "archived").then(|| std::mem::take(&mut setups[0].extra));
    let (replicas, store_dir, archive) = (
        setups.len(),
        setups[0].store_dir.clone(),
        dir.join("archive"),
    );
    fs::create_dir(&archive).expect("the directory can be made");
    let mut cluster = crate::released::start(server, setups).await;
    let client = cluster.client().await;
    content::write(&client, replicas).await;
    match name {
        "standalone" => {
            fill_segment(&client, "none").await;
            // Only a later checkpoint relies on the index file.
            until("the segment is indexed", async || {
                files(&store_dir, ".idx").pop().ok_or(())
            })
            .await;
            content::publish(&client, "bulk", &[], "last").await;
        }
        "archived" => fill_segment(&client, "none").await,
        "compressed" => fill_segment(&client, "s2").await,
        _ => {}
    }
    let inventory = inventory::take(&client).await;
    if let Some(options) = archiving {
        cluster.stop(0).await;
        cluster.setup_mut(0).extra = options;
        cluster.restart(0).await;
    }
    match name {
        "compressed" | "archived" => full_segment_is_gone(&store_dir).await,
        "killed" => kill_under_load(&mut cluster, &client, dir).await,
        "backup" => fs::write(dir.join(fixture::BACKUP), backup(&client).await).expect("written"),
        "clustered" => vary_replicas(&mut cluster).await,
        _ => {}
    }
    for broker in cluster.brokers.drain(..).flatten() {
        broker.stop().await;
    }
    if name == "backup" {
        fs::remove_dir_all(store_dir).expect("removed");
    }
    inventory
}

async fn fill_segment(client: &Client, compression: &str) {
    let config = json!({"name": "BULK", "subjects": ["bulk"], "compression": compression});
    api(client, "STREAM.CREATE.BULK", config).await;
    for number in 0..BULK_MESSAGES {
        content::publish(
            client,
            "bulk",
            &[],
            vec![b'a' + number as u8; BULK_PAYLOAD_BYTES],
        )
        .await;
    }
}

async fn full_segment_is_gone(store_dir: &Path) {
    until("the full segment is compressed or archived", async || {
        let sizes = files(store_dir, ".seg").into_iter().flat_map(fs::metadata);
        let bytes: u64 = sizes.map(|file| file.len()).sum();
        (bytes < 3 * BULK_PAYLOAD_BYTES as u64)
            .then_some(())
            .ok_or(bytes)
    })
    .await;
}

/// Leaves one broker with its streams only in its log, while the others will stop with checkpoints.
async fn vary_replicas(cluster: &mut Cluster) {
    cluster.says(0, "n2", &[("current", json!(true))]).await;
    cluster.kill(2).await;
}

async fn kill_under_load(cluster: &mut Cluster, client: &Client, dir: &Path) {
    api(
        client,
        "STREAM.CREATE.LOAD",
        json!({"name": "LOAD", "subjects": ["load"]}),
    )
    .await;
    let inbox = client.new_inbox();
    let mut acks = client.subscribe(inbox.clone()).await.expect("subscribed");
    for seq in 1..=ACKS_BEFORE_KILL + PUBLISHES_IN_FLIGHT {
        client
            .publish_with_reply("load", inbox.clone(), Ledger::payload(seq))
            .await
            .expect("sent");
        if seq > PUBLISHES_IN_FLIGHT {
            let ack: Value =
                serde_json::from_slice(&acks.next().await.expect("an ack").payload).expect("JSON");
            assert_eq!(ack["seq"], seq - PUBLISHES_IN_FLIGHT);
        }
    }
    cluster.kill(0).await;
    fs::write(
        dir.join(fixture::ACKNOWLEDGED),
        ACKS_BEFORE_KILL.to_string(),
    )
    .expect("written");
}

async fn backup(client: &Client) -> Vec<u8> {
    let inbox = client.new_inbox();
    let mut chunks = client.subscribe(inbox.clone()).await.expect("subscribed");
    api(
        client,
        "STREAM.SNAPSHOT.EVENTS",
        json!({"deliver_subject": inbox}),
    )
    .await;
    let mut backup = Vec::new();
    while let Some(chunk) = chunks
        .next()
        .await
        .filter(|chunk| !chunk.payload.is_empty())
    {
        backup.extend_from_slice(&chunk.payload);
        if let Some(reply) = chunk.reply {
            client.publish(reply, "".into()).await.expect("sent");
        }
    }
    backup
}

async fn up(weir: &Path, source: &Path, dir: &Path) -> Value {
    fs::copy(
        source.join("examples/orders.yaml"),
        dir.join(fixture::MANIFEST),
    )
    .expect("copied");
    let up = Up::start(weir, dir).await;
    let client = up.client(&fixture::credentials(dir, "clerk")).await;
    content::write(&client, 3).await;
    let inventory = inventory::take(&client).await;
    drop(up);
    // They hold this machine's paths, and every start writes them again.
    for file in ["broker.conf", "broker.log", "up.log"]
        .iter()
        .flat_map(|name| files(dir, name))
    {
        fs::remove_file(file).expect("removed");
    }
    inventory
}

/// Log segments are preallocated and mostly zeros, so they are packed as sparse files.
fn pack(dir: &Path, archive: &Path) {
    let sparse = tempfile::tempdir().expect("temporary directories can be made");
    let mut copy = Command::new("cp");
    copy.args(["-aT", "--sparse=always", "--reflink=never"])
        .args([dir, sparse.path()]);
    let mut tar = Command::new("tar");
    tar.args([
        "--sparse",
        "--format=gnu",
        "--sort=name",
        "--numeric-owner",
        "--owner=0",
        "--group=0",
        "-czf",
    ])
    .arg(archive)
    .arg("-C")
    .arg(sparse.path())
    .arg(".");
    for mut command in [copy, tar] {
        assert!(command.status().expect("it runs").success(), "{command:?}");
    }
}
