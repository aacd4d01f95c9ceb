//! A newer version of any stored format is refused, and nothing is deleted, rebuilt or read from an older copy.
//!
//! Each test changes one file of a fixture into what a later release might write, with valid checksums.

use std::fs;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use e2e::upgrade::{Release, checksums, content, files, fixture};
use e2e::{Broker, Cluster, until};
use serde_json::{Value, json};
use storage::fs::{DiskFs, read_either_copy, write_file_twice};

const NEWER_JSON: &[u8] = br#"{"version":9,"layout":"unknown"}"#;

/// The tests know the offsets in the files of the oldest release.
fn unpack(fixture: &str) -> tempfile::TempDir {
    super::unpack(Release::all().next().unwrap(), fixture)
}

/// Edits a file, doubled or not, whose content ends with its checksum.
fn edit(file: &Path, change: impl FnOnce(&mut [u8])) {
    let is_doubled = fs::read(file).unwrap().starts_with(b"weirtwin");
    let mut bytes = read_either_copy(&DiskFs, file, 1 << 20).unwrap();
    let (content, checksum) = bytes.split_last_chunk_mut().unwrap();
    change(content);
    *checksum = crc32fast::hash(content).to_le_bytes();
    match is_doubled {
        true => write_file_twice(&DiskFs, file, &bytes).unwrap(),
        false => fs::write(file, bytes).unwrap(),
    }
}

fn raise_magic(content: &mut [u8]) {
    content[7] = b'9';
}

/// The directory of the stream `EVENTS`, the oldest one.
fn events(store: &Path) -> PathBuf {
    files(store, "manifest.1")[0]
        .ancestors()
        .nth(2)
        .unwrap()
        .to_owned()
}

/// The manifest of `EVENTS` that is in force. The other one is made a valid fallback.
fn manifest(store: &Path) -> PathBuf {
    let [older, newer] = [0, 1].map(|turn| events(store).join(format!("0/manifest.{turn}")));
    fs::copy(&newer, &older).unwrap();
    edit(&older, |content| content[8..16].fill(0));
    newer
}

/// Offsets in a manifest of the version bytes of the stream seal, the consensus seal and the stream state.
fn seal_versions(manifest: &[u8]) -> [usize; 3] {
    let after_varint =
        |at: usize| at + 1 + manifest[at..].iter().position(|byte| *byte < 0x80).unwrap();
    let seal = after_varint(16);
    let consensus = seal + 2;
    [
        seal,
        consensus,
        after_varint(consensus + usize::from(manifest[seal + 1])),
    ]
}

/// The broker exits, and its whole store is as before.
async fn refuses_to_start(name: &str, format: &str, change: impl FnOnce(&Path)) {
    let dir = unpack(name);
    change(&dir.path().join("n0/jetstream"));
    let before = checksums(dir.path());
    let mut broker = Broker::spawn(fixture::setups(name, dir.path()).remove(0));
    assert!(!broker.exited().await.success());
    assert!(
        broker
            .log()
            .contains(&format!("unsupported {format} format version 9"))
    );
    assert_eq!(checksums(dir.path()), before);
}

/// The replica with the changed file is offline, its files and archived objects are as before, and other streams work.
async fn refuses_replica(name: &str, format: &str, change: impl FnOnce(&Path) -> PathBuf) {
    let dir = unpack(name);
    let changed = change(&dir.path().join("n0/jetstream"));
    let is_replica = |dir: &&Path| dir.parent().is_some_and(|dir| dir.ends_with("streams"));
    let replica = changed.ancestors().find(is_replica).unwrap();
    fs::write(replica.join("0/newer.seg"), "only looks like an orphan").unwrap();
    // The broker may add its ownership record beside the folders.
    let objects = files(&dir.path().join("archive"), "");
    let folders = Vec::from_iter(objects.iter().filter_map(|it| it.parent()));
    let stored = || {
        (
            checksums(replica),
            Vec::from_iter(folders.iter().map(|it| checksums(it))),
        )
    };
    let before = stored();
    let mut cluster = Cluster::start_with(fixture::setups(name, dir.path())).await;
    cluster
        .broker(0)
        .logs(&format!("stopped - unsupported {format}"))
        .await;
    let client = cluster.client().await;
    assert_eq!(
        content::publish(&client, "jobs", &[], "more").await["seq"],
        4
    );
    if cluster.brokers.len() > 1 {
        content::publish(&client, "events.1", &[], "the other replicas go on").await;
    }
    until("the replica counts as offline", async || {
        let offline = cluster
            .broker(0)
            .metric("weir_stream_replicas_offline")
            .await;
        (offline == Some(1)).then_some(()).ok_or(offline)
    })
    .await;
    cluster.stop(0).await;
    assert_eq!(stored(), before);
}

async fn refuses_manifest(name: &str, format: &str, change: impl FnOnce(&mut [u8])) {
    refuses_replica(name, format, |store| {
        let file = manifest(store);
        edit(&file, change);
        file
    })
    .await;
}

async fn refuses_index(name: &str, format: &str, suffix: &str) {
    refuses_replica(name, format, |store| {
        let file = files(store, suffix).remove(0);
        edit(&file, raise_magic);
        file
    })
    .await;
}

/// Replaces the meta checkpoint, and leaves the present one as a valid fallback.
fn edit_meta(store: &Path, change: impl FnOnce(&mut Value)) {
    let file = store.join("meta/meta");
    fs::copy(&file, file.with_extension("previous")).unwrap();
    let mut checkpoint =
        serde_json::from_slice(&read_either_copy(&DiskFs, &file, 1 << 20).unwrap()[4..]).unwrap();
    change(&mut checkpoint);
    let body = checkpoint.to_string().into_bytes();
    write_file_twice(
        &DiskFs,
        &file,
        &[&crc32fast::hash(&body).to_le_bytes(), &body[..]].concat(),
    )
    .unwrap();
}

#[tokio::test]
async fn log_segment() {
    refuses_to_start("killed", "WAL segment", |store| {
        let mut header = b"weir wal\x09\0\0\0and a header of another length".to_vec();
        header.extend(crc32fast::hash(&header).to_le_bytes());
        let file = fs::File::options()
            .write(true)
            .open(&files(store, ".log")[0]);
        file.unwrap().write_all_at(&header, 0).unwrap();
    })
    .await;
}

#[tokio::test]
async fn key_file() {
    for file in ["keys.0", "keys.1"] {
        refuses_to_start("encrypted", "key file", |store| {
            edit(&store.join(file), raise_magic)
        })
        .await;
    }
}

#[tokio::test]
async fn identity_and_clock() {
    for (file, format) in [("identity", "identity"), ("clock", "clock file")] {
        refuses_to_start("killed", format, |store| {
            write_file_twice(&DiskFs, &store.join(file), NEWER_JSON).unwrap()
        })
        .await;
    }
}

#[tokio::test]
async fn meta_checkpoint() {
    refuses_to_start("clustered", "meta checkpoint", |store| {
        edit_meta(store, |meta| meta["version"] = json!(9))
    })
    .await;
}

#[tokio::test]
async fn doubled_file() {
    let raise = |file: PathBuf| {
        let mut bytes = fs::read(&file).unwrap();
        raise_magic(&mut bytes);
        fs::write(&file, bytes).unwrap();
        file
    };
    for file in ["identity", "clock", "meta/meta"] {
        refuses_to_start("clustered", "redundant file", |store| {
            drop(raise(store.join(file)))
        })
        .await;
    }
    refuses_replica("standalone", "redundant file", |store| {
        raise(manifest(store))
    })
    .await;
    refuses_replica("encrypted", "redundant file", |store| {
        raise(files(store, "manifest.1").remove(0))
    })
    .await;
}

#[tokio::test]
#[ignore = "slow: .ci/full test-interfaces"]
async fn manifest_of_a_stream() {
    for name in ["standalone", "clustered"] {
        refuses_manifest(name, "manifest", raise_magic).await;
    }
}

#[tokio::test]
async fn stream_seal() {
    refuses_manifest("standalone", "stream checkpoint metadata", |content| {
        content[seal_versions(content)[0]] = 9
    })
    .await;
}

#[tokio::test]
async fn consensus_seal() {
    refuses_manifest("standalone", "Raft checkpoint metadata", |content| {
        content[seal_versions(content)[1]] = 0x89
    })
    .await;
    refuses_to_start("clustered", "Raft checkpoint metadata", |store| {
        edit_meta(store, |meta| meta["seal"][0] = json!(9))
    })
    .await;
}

#[tokio::test]
async fn stream_state() {
    refuses_manifest("standalone", "stream state", |content| {
        content[seal_versions(content)[2]] = 99
    })
    .await;
}

#[tokio::test]
async fn segment_index() {
    refuses_index("standalone", "segment index", ".idx").await;
}

#[tokio::test]
async fn archived_index() {
    refuses_index("archived", "archived index", ".arc").await;
}

#[tokio::test]
async fn generation_pointer() {
    refuses_replica("standalone", "generation pointer", |store| {
        let file = events(store).join("current");
        write_file_twice(&DiskFs, &file, NEWER_JSON).unwrap();
        file
    })
    .await;
}

#[tokio::test]
async fn archive_claim_and_ownership_record() {
    for format in ["archive claim", "archive ownership record"] {
        let dir = unpack("archived");
        let archive = dir.path().join("archive");
        let file = if format == "archive claim" {
            let file = dir.path().join("n0/jetstream/archive-claim");
            write_file_twice(&DiskFs, &file, NEWER_JSON).unwrap();
            file
        } else {
            let folder = files(&archive, "")[0]
                .ancestors()
                .nth(2)
                .unwrap()
                .join("owner");
            fs::create_dir(&folder).unwrap();
            let file = folder.join("0000000000000000");
            fs::write(&file, NEWER_JSON).unwrap();
            file
        };
        let stored = || (checksums(&archive), fs::read(&file).unwrap());
        let before = stored();
        let mut cluster = Cluster::start_with(fixture::setups("archived", dir.path())).await;
        let refusal = format!("unsupported {format} format version 9");
        cluster.broker(0).logs(&refusal).await;
        let client = cluster.client().await;
        assert_eq!(
            content::publish(&client, "jobs", &[], "more").await["seq"],
            4
        );
        assert_eq!(
            cluster.broker(0).metric("weir_archive_owned").await,
            Some(0)
        );
        cluster.stop(0).await;
        assert_eq!(stored(), before);
    }
}
