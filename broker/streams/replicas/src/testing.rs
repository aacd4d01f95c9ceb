//! A standalone server in memory, without clients or peers, for tests.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use consensus::{
    Blocking, BoxFuture, Consensus, Lane, Limits, Machine, NodeId, Timing, Transport,
    TransportError,
};
use futures::FutureExt;
use jetstream::StreamConfig;
use parking_lot::{Mutex, RwLock};
use storage::fs::{DiskWatch, FileSystem, OpenMode, SimFs};
use storage::wal::{self, Wal};

use crate::archive::{self, Archive, ObjectStorage};
use crate::batches::Batches;
use crate::bus::{Bus, Handler, Outgoing, SubscriptionId};
use crate::clock::SteadyClock;
use crate::disk::Disk;
use crate::env::{Ceilings, Env, Offer, Options, StorageEnv};
use crate::meta::Assignment;
use crate::peer::PeerCalls;
use crate::random::Random;
use crate::replica::Replica;

pub const ACCOUNT: &str = "A";
const NODE: NodeId = NodeId(1);
const OFFERED_BYTES: u64 = 1 << 30;

/// A server without clients. No thread writes its log.
pub fn env() -> Arc<StorageEnv> {
    env_with_disk(&SimFs::new(1))
}

/// The same, with this bus.
pub fn env_with_bus(bus: Arc<dyn Bus>) -> Arc<StorageEnv> {
    Arc::new(custom_env(bus, SimFs::new(1), None))
}

/// The same, with its files on this disk.
pub fn env_with_disk(disk: &SimFs) -> Arc<StorageEnv> {
    Arc::new(custom_env(Arc::new(Unconnected), disk.clone(), None))
}

/// The same, with an archive that takes every finished segment.
pub fn env_with_archive() -> Arc<StorageEnv> {
    let rules = archive::Rules {
        after: Duration::ZERO,
        max_cache_bytes: u64::MAX,
    };
    let archive = Archive::new(Arc::new(Objects::default()), rules);
    let written = archive.write_record(NODE.0, 0, Bytes::new()).now_or_never();
    assert!(matches!(written, Some(Ok(()))));
    archive.ownership.set(NODE.0, Ok(()));
    Arc::new(custom_env(
        Arc::new(Unconnected),
        SimFs::new(1),
        Some(Arc::new(archive)),
    ))
}

pub fn custom_env(bus: Arc<dyn Bus>, disk: SimFs, archive: Option<Arc<Archive>>) -> StorageEnv {
    let fs = Arc::new(disk);
    let options = wal::Options::new(wal::monotonic_clock());
    let wal = Wal::open(fs.clone(), Path::new("/store/wal"), options).expect("the log opens");
    let consensus = Consensus::new(consensus::Options {
        node: NODE,
        wal: wal.clone(),
        transport: Arc::new(Unconnected),
        timing: Timing::default(),
        limits: Limits::default(),
        blocking: Blocking::Inline,
        seed: 1,
    });
    StorageEnv {
        common: Arc::new(Env {
            options: Options {
                server_name: "alone".into(),
                server_id: "N1".into(),
                cluster: None,
                domain: String::new(),
                tags: Vec::new(),
                unique_tag: None,
                store_dir: "/store".into(),
                offers_free_space: false,
                tolerates_unknown_fields: false,
                has_scoped_acks: false,
                files: messages::FileOptions::default(),
                start_id: 1,
                volume_id: None,
            },
            offer: RwLock::new(Offer {
                max_file_bytes: OFFERED_BYTES,
                max_memory_bytes: OFFERED_BYTES,
                ceilings: Ceilings::default(),
            }),
            bus,
            clock: SteadyClock::of_system(),
            disk: Disk::new(DiskWatch::new(wal::monotonic_clock()), wal.clone()),
            consensus,
            peers: Arc::new(Unconnected),
            batches: Batches::default(),
            memory: Default::default(),
            contention: Default::default(),
            latencies: Default::default(),
            executions: Default::default(),
            opened_ns: 0.into(),
            random: Random::new(1),
            level: Default::default(),
            system: Default::default(),
        }),
        fs,
        wal,
        archive,
    }
}

impl Replica {
    /// Applies one command as a group would. It needs a single-threaded runtime, on which disk requests run in place.
    pub fn apply(&self, index: u64, command: Bytes) {
        if let Some(pending) = self.apply_batch(&mut vec![(index, command)]) {
            pending.now_or_never().expect("no other thread is involved");
        }
    }
}

/// An archive in memory.
#[derive(Default)]
pub struct Objects(Mutex<BTreeMap<String, Bytes>>);

impl ObjectStorage for Objects {
    fn put(&self, name: String, content: Bytes) -> BoxFuture<'static, io::Result<()>> {
        self.0.lock().insert(name, content);
        Box::pin(async { Ok(()) })
    }

    fn get(&self, name: String) -> BoxFuture<'static, io::Result<Bytes>> {
        let content = self.0.lock().get(&name).cloned();
        Box::pin(async { content.ok_or_else(|| io::ErrorKind::NotFound.into()) })
    }

    fn delete(&self, name: String) -> BoxFuture<'static, io::Result<()>> {
        self.0.lock().remove(&name);
        Box::pin(async { Ok(()) })
    }

    fn list(&self, folder: String) -> BoxFuture<'static, io::Result<Vec<String>>> {
        let objects = self.0.lock();
        let names = objects.keys().filter(|name| name.starts_with(&folder));
        let names = names.cloned().collect();
        Box::pin(async { Ok(names) })
    }
}

/// A new stream on that server.
pub fn assignment(config: StreamConfig) -> Assignment {
    Assignment {
        account: ACCOUNT.into(),
        config,
        group: 16,
        version: 0,
        replicas: vec![NODE],
        founders: vec![NODE],
        created_ns: 0,
        moving: None,
        is_restored: false,
        changed_from: None,
        ownership: None,
    }
}

/// A bus without subscribers, and a network without peers.
pub struct Unconnected;

impl Bus for Unconnected {
    fn subscribe(&self, _: &str, _: &str, _: Arc<dyn Handler>) -> SubscriptionId {
        SubscriptionId(0)
    }

    fn unsubscribe(&self, _: SubscriptionId) {}

    fn publish(&self, _: &str, _: &[Outgoing]) {}

    fn has_interest(&self, _: &str, _: &str) -> bool {
        false
    }
}

impl PeerCalls for Unconnected {
    fn call(&self, _: NodeId, _: Bytes, _: Duration) -> BoxFuture<'static, Option<Bytes>> {
        Box::pin(async { None })
    }

    fn is_online(&self, node: NodeId) -> bool {
        node == NODE
    }

    fn online(&self) -> Vec<NodeId> {
        Vec::new()
    }
}

impl Transport for Unconnected {
    fn call(
        &self,
        to: NodeId,
        _: Lane,
        _: Bytes,
        _: Duration,
    ) -> BoxFuture<'static, Result<Bytes, TransportError>> {
        Box::pin(async move { Err(TransportError::Unreachable { to }) })
    }
}

/// Corrupts the first place below `dir` that holds `bytes`.
pub fn corrupt(fs: &dyn FileSystem, dir: &Path, bytes: &[u8]) -> bool {
    let mut entries = fs.read_dir(dir).expect("it works").into_iter();
    entries.any(|entry| {
        let path = dir.join(entry.name);
        if entry.is_dir {
            return corrupt(fs, &path, bytes);
        }
        let file = fs.open(&path, OpenMode::Write).expect("it works");
        let mut content = vec![0; file.len().expect("it works") as usize];
        file.read_at(&mut content, 0).expect("it works");
        let place = content.windows(bytes.len()).position(|part| part == bytes);
        place.is_some_and(|place| file.write_all_at(b"#", place as u64).is_ok())
    })
}
