//! Records the last release for the `compatibility` tests: its stores and its public names.

use std::fs;
use std::path::Path;
use std::process::Command;

use async_nats::Client;
use e2e::upgrade::fixture::{self, PASSPHRASE, REPOSITORY, Up, run_weir};
use e2e::upgrade::{
    Release, api, archive_claim, bridges, content, files, inventory, ledger, stream_backup, surface,
};
use e2e::{Cluster, Ledger, until};
use futures::StreamExt as _;
use serde_json::{Value, json};

use crate::released::{stop, vary_replicas};

/// Together they fill one segment file and start the next.
const BULK_MESSAGES: usize = 11;
const BULK_PAYLOAD_BYTES: usize = 900_000;
/// Together they make a stream's log so long that a stopping broker writes its checkpoint.
const PADDED_UPDATES: usize = 4;
const PADDING_BYTES: usize = 100_000;
const ACKS_BEFORE_KILL: u64 = 500;
const PUBLISHES_IN_FLIGHT: u64 = 200;

/// Records the named parts, which are fixtures or `surface`, or else all.
pub async fn run(programs: &Path, source: &Path, out: &Path, parts: &[String]) {
    let release = Release::last();
    fs::create_dir_all(out).expect("the directory can be made");
    let [server, weir, operator] =
        ["weir-server", "weir", "weir-operator"].map(|name| programs.join(name));
    let is_wanted = |name: &str| parts.is_empty() || parts.iter().any(|part| part == name);
    if is_wanted("surface") {
        let mut names = surface::list(source, &server, &weir, &operator);
        if release.has("bridges") {
            names.extend(surface::bridge_flags(&bridges::program()));
        }
        let lines: String = names.into_iter().map(|name| name + "\n").collect();
        fs::write(out.join("surface.txt"), lines).expect("written");
    }
    for name in release.fixtures().filter(|name| is_wanted(name)) {
        println!("recording {name}");
        let temporary = tempfile::tempdir().expect("temporary directories can be made");
        let dir = temporary.path();
        match name {
            "up" => up(&weir, source, dir).await,
            "repository" => repository(&weir, dir).await,
            "replaced" => replaced(&weir, dir).await,
            "imported" => crate::imports::finished(&server, dir).await,
            "importing" => crate::imports::interrupted(&server, dir).await,
            "ledger" => ledger::write(&weir, dir).await,
            "duplicate" => crate::duplicate::record(&server, dir).await,
            "standalone" | "clustered" | "encrypted" | "compressed" | "archived" | "killed"
            | "backup" => store(name, &server, dir).await,
            _ => crate::features::record(name, &server, &weir, dir).await,
        }
        // They hold this machine's paths, and every start of `weir up` writes them again.
        for name in ["broker.conf", "broker.log", "up.log"] {
            for file in files(dir, name) {
                fs::remove_file(file).expect("removed");
            }
        }
        archive_claim::before_packing(dir);
        pack(dir, &out.join(format!("{name}.tar.gz")));
    }
}

/// The [content] in one kind of store.
async fn store(name: &str, server: &Path, dir: &Path) {
    let mut setups = fixture::setups(name, dir);
    // The archive is enabled last: taking the inventory would fetch archived segments back.
    let archiving = (name == "archived").then(|| std::mem::take(&mut setups[0].extra));
    let replicas = setups.len();
    let store_dir = setups[0].store_dir.clone();
    fs::create_dir(dir.join(fixture::ARCHIVE)).expect("the directory can be made");
    let mut cluster = crate::released::start(server, setups).await;
    let client = cluster.client().await;
    content::write(&client, replicas).await;
    let has_checkpoints = match name {
        "killed" | "backup" => false,
        // The padding would take megabytes, because it does not compress once it is encrypted.
        "encrypted" => false,
        _ => true,
    };
    if has_checkpoints {
        lengthen_logs(&client).await;
    }
    match name {
        "standalone" => {
            fill_segment(&client, "none").await;
            // The payloads stay in the WAL, so the segment ends only with the WAL's.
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
    inventory::save(&client, &dir.join(fixture::INVENTORY)).await;
    let streams = stream_names(&client).await.len();
    if let Some(options) = archiving {
        cluster.stop(0).await;
        cluster.setup_mut(0).extra = options;
        cluster.restart(0).await;
    }
    match name {
        "compressed" => full_segment_is_gone(&store_dir).await,
        "archived" => {
            // A segment whose payloads are in the WAL is small before it is archived, too.
            until("the segment is archived", async || {
                files(&store_dir, ".arc").pop().ok_or(())
            })
            .await;
            full_segment_is_gone(&store_dir).await;
        }
        "killed" => kill_under_load(&mut cluster, &client, dir).await,
        "backup" => {
            let backup = stream_backup::take(&client, "EVENTS").await;
            fs::write(dir.join(fixture::BACKUP), backup).expect("written");
        }
        "clustered" => vary_replicas(&mut cluster).await,
        _ => {}
    }
    stop(cluster).await;
    if has_checkpoints {
        assert_eq!(
            files(&store_dir, "manifest.1").len(),
            streams,
            "checkpoints"
        );
    }
    match name {
        "archived" => assert!(archive_claim::is_stored(dir, replicas)),
        "backup" => fs::remove_dir_all(store_dir).expect("removed"),
        _ => {}
    }
}

async fn stream_names(client: &Client) -> Vec<String> {
    let mut response = api(client, "STREAM.NAMES", json!({})).await;
    serde_json::from_value(response["streams"].take()).expect("names")
}

/// A broker with many streams leaves those with short logs in the WAL when it stops.
async fn lengthen_logs(client: &Client) {
    for name in stream_names(client).await {
        let config =
            api(client, &format!("STREAM.INFO.{name}"), Value::Null).await["config"].take();
        let update = format!("STREAM.UPDATE.{name}");
        for number in 0..PADDED_UPDATES {
            let mut padded = config.clone();
            padded["metadata"]["padding"] = number.to_string().repeat(PADDING_BYTES).into();
            api(client, &update, padded).await;
        }
        api(client, &update, config).await;
    }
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

async fn up(weir: &Path, source: &Path, dir: &Path) {
    fs::copy(
        source.join("examples/orders.yaml"),
        dir.join(fixture::MANIFEST),
    )
    .expect("copied");
    let up = Up::start(weir, dir).await;
    let client = up.client(&fixture::credentials(dir, "clerk")).await;
    content::write(&client, 3).await;
    inventory::save(&client, &dir.join(fixture::INVENTORY)).await;
}

/// A full and an incremental backup with the keys, and the credentials that an application holds. The brokers' data is gone.
async fn repository(weir: &Path, dir: &Path) {
    fs::write(dir.join(fixture::MANIFEST), fixture::SHOP).expect("written");
    fs::write(dir.join(PASSPHRASE), "the passphrase of a test fixture").expect("written");
    let up = Up::start(weir, dir).await;
    let clerk = fixture::credentials(dir, "clerk");
    let client = up.client(&clerk).await;
    let create = format!(
        "backup create {REPOSITORY} --server {} --keys data/keys --passphrase-file {PASSPHRASE}",
        up.url()
    );
    content::write(&client, 1).await;
    inventory::save(&client, &dir.join(fixture::FIRST_INVENTORY)).await;
    run_weir(weir, dir, &create).await;
    content::publish(&client, "jobs", &[], "between the backups").await;
    api(&client, "STREAM.MSG.DELETE.ODD", json!({"seq": 2})).await;
    inventory::save(&client, &dir.join(fixture::INVENTORY)).await;
    run_weir(weir, dir, &create).await;
    drop(up);
    fs::remove_dir_all(dir.join("data")).expect("removed");
    fs::write(dir.join("clerk.creds"), clerk).expect("written");
}

/// A directory of `weir up` in which a restore has replaced every stream.
async fn replaced(weir: &Path, dir: &Path) {
    fs::write(dir.join(fixture::MANIFEST), fixture::SHOP).expect("written");
    let up = Up::start(weir, dir).await;
    let client = up.client(&fixture::credentials(dir, "clerk")).await;
    content::write(&client, 1).await;
    let site = format!("{REPOSITORY} --server {} --keys data/keys", up.url());
    run_weir(weir, dir, &format!("backup create {site}")).await;
    content::publish(&client, "jobs", &[], "undone by the restore").await;
    run_weir(weir, dir, &format!("restore {site} --replace")).await;
    inventory::save(&client, &dir.join(fixture::INVENTORY)).await;
    fs::remove_dir_all(dir.join(REPOSITORY)).expect("removed");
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
