//! Reads the store of a stopped broker, to prove that a fixture holds the format that it is meant for.

use std::error::Error;
use std::path::Path;
use std::process;
use std::sync::Arc;

use bytes::Bytes;
use e2e::upgrade::files;
use jetstream::Command;
use jetstream::codec::{Reader, UNLIMITED};
use jetstream::command::Action;
use storage::fs::{DiskFs, read_either_copy};
use storage::wal::{self, Wal};

const MANIFEST_BYTES_MAX: u64 = 64 << 20;
/// The first byte of a Raft entry that has a command.
const COMMAND_ENTRY: u8 = 2;

/// What a manifest holds of a replica's checkpoint.
pub struct Checkpoint {
    /// The last log entry that it covers.
    applied_index: u64,
    pub state_version: u8,
}

impl Checkpoint {
    fn decode(manifest: Bytes) -> Result<Checkpoint, Box<dyn Error>> {
        let mut manifest = Reader::new(manifest);
        manifest.i64("magic")?;
        manifest.i64("generation")?;
        let mut seal = Reader::new(manifest.bytes(UNLIMITED, "stream seal")?);
        seal.u8("stream seal version")?;
        let mut consensus = Reader::new(seal.bytes(UNLIMITED, "consensus seal")?);
        let state = seal.bytes(UNLIMITED, "stream state")?;
        let applied_index = match consensus.remaining() {
            // The manifest of a new replica.
            0 => None,
            _ => {
                consensus.u8("consensus seal version")?;
                consensus.option("applied entry", |entry| {
                    entry.u64("term")?;
                    entry.u64("index")
                })?
            }
        };
        Ok(Checkpoint {
            applied_index: applied_index.unwrap_or(0),
            state_version: state[0],
        })
    }
}

/// The newest checkpoint of the replica in a directory.
fn checkpoint(replica: &Path) -> Option<Checkpoint> {
    let manifests = ["/manifest.0", "/manifest.1"].map(|name| files(replica, name));
    let checkpoints = manifests.iter().flatten().map(|file| {
        let manifest = read_either_copy(&DiskFs, file, MANIFEST_BYTES_MAX).expect("a manifest");
        Checkpoint::decode(manifest.into()).expect("a checkpoint")
    });
    checkpoints.max_by_key(|checkpoint| checkpoint.applied_index)
}

/// The newest checkpoint of a store that has one replicated stream.
pub fn only_checkpoint(store_dir: &Path) -> Checkpoint {
    checkpoint(&store_dir.join("jetstream/streams")).expect("a checkpoint")
}

/// The actions in the logs of replicated streams that no checkpoint covers, so that the next start replays them.
pub fn unreplayed(store_dir: &Path) -> Vec<Action> {
    // Opening a WAL writes to it.
    let copy = tempfile::tempdir().expect("temporary directories can be made");
    let mut cp = process::Command::new("cp");
    cp.arg("-aT").arg(store_dir.join("jetstream/wal"));
    assert!(cp.arg(copy.path()).status().expect("it runs").success());
    let options = wal::Options::new(wal::monotonic_clock());
    let wal = Wal::open(Arc::new(DiskFs), copy.path(), options).expect("a WAL");

    let mut actions = Vec::new();
    for group in wal.groups() {
        let replica = store_dir.join(format!("jetstream/streams/{:016x}", group.0));
        if !replica.exists() {
            continue;
        }
        let applied_index = checkpoint(&replica).map_or(0, |it| it.applied_index);
        let log = wal.log(group);
        let entries = log.read(log.first_index()..log.next_index(), u64::MAX);
        for entry in entries.expect("the log can be read") {
            let command = decode_entry(entry).expect("a Raft entry");
            let unreplayed = command.filter(|(index, _)| *index > applied_index);
            actions.extend(unreplayed.map(|(_, command)| command.action));
        }
    }
    actions
}

/// The index and the command of a Raft entry, if it has a command.
fn decode_entry(entry: Bytes) -> Result<Option<(u64, Command)>, Box<dyn Error>> {
    let mut header = Reader::new(entry.clone());
    if header.u8("entry kind")? != COMMAND_ENTRY {
        return Ok(None);
    }
    header.u64("term")?;
    let index = header.u64("index")?;
    let command = Command::decode(entry.slice(entry.len() - header.remaining()..))?;
    Ok(Some((index, command)))
}
