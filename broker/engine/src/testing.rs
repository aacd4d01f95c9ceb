//! A server that stands alone in memory and is connected to nobody, for tests.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use consensus::{
    Blocking, BoxFuture, Consensus, Lane, Limits, NodeId, Timing, Transport, TransportError,
};
use jetstream::StreamConfig;
use parking_lot::{Mutex, RwLock};
use storage::fs::DiskWatch;
use storage::fs::{FileSystem, OpenMode, SimFs};
use storage::wal::{self, Wal};

use crate::archive::{self, Archive, ObjectStorage};
use crate::batches::Batches;
use crate::bus::{Bus, Handler, Outgoing, SubscriptionId};
use crate::clock::SteadyClock;
use crate::disk::Disk;
use crate::env::{Ceilings, Env, Offer, Options, PeerCalls};
use crate::meta::{Assignment, MetaCommand};
use crate::random::Random;
#[cfg(test)]
use crate::router::Job;
use crate::{Engine, Start};

pub const ACCOUNT: &str = "A";
const NODE: NodeId = NodeId(1);
const OFFERED_BYTES: u64 = 1 << 30;

/// JetStream that is not started. Nobody writes its log.
pub fn lone_server() -> (Engine, Start) {
    lone_server_on(Arc::new(Nobody))
}

/// The same, with somebody who hears what it says.
pub fn lone_server_on(bus: Arc<dyn Bus>) -> (Engine, Start) {
    server(bus, SimFs::new(1), None)
}

/// The same, with its files on this disk.
pub fn lone_server_with(disk: &SimFs) -> (Engine, Start) {
    server(Arc::new(Nobody), disk.clone(), None)
}

/// The same, with an archive for every message.
pub fn archiving_server() -> (Engine, Start) {
    let rules = archive::Rules {
        after: Duration::ZERO,
        max_cache_bytes: u64::MAX,
    };
    let archive = Archive::new(Arc::new(Objects::default()), rules);
    server(Arc::new(Nobody), SimFs::new(1), Some(Arc::new(archive)))
}

pub(crate) fn server(
    bus: Arc<dyn Bus>,
    disk: SimFs,
    archive: Option<Arc<Archive>>,
) -> (Engine, Start) {
    let fs = Arc::new(disk);
    let options = wal::Options::new(wal::monotonic_clock());
    let wal = Wal::open(fs.clone(), Path::new("/store/wal"), options).expect("the log opens");
    let consensus = Consensus::new(consensus::Options {
        node: NODE,
        wal: wal.clone(),
        transport: Arc::new(Nobody),
        timing: Timing::default(),
        limits: Limits::default(),
        blocking: Blocking::Inline,
        seed: 1,
    });
    let env = Env {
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
        },
        offer: RwLock::new(Offer {
            max_file_bytes: OFFERED_BYTES,
            max_memory_bytes: OFFERED_BYTES,
            ceilings: Ceilings::default(),
        }),
        bus,
        clock: SteadyClock::of_system(),
        fs,
        disk: Disk::new(DiskWatch::new(wal::monotonic_clock())),
        wal,
        consensus,
        peers: Arc::new(Nobody),
        batches: Batches::default(),
        archive,
        memory: Default::default(),
        contention: Default::default(),
        executions: Default::default(),
        random: Random::new(1),
        level: Default::default(),
        system: Default::default(),
    };
    Engine::new(env).expect("the meta group opens")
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

/// A request without a body for this call of the API, `STREAM.LIST`.
#[cfg(test)]
pub fn job(call: &str) -> Job {
    Job {
        account: ACCOUNT.into(),
        subject: format!("$JS.API.{call}"),
        reply: "reply".into(),
        headers: Bytes::new(),
        payload: Bytes::new(),
        connection: 0,
        client: serde_json::Value::Null,
        is_audited: false,
        is_tolerated: false,
        routing: crate::router::Routing::arriving(),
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

/// The command that adds a stream with a setting that this server does not know.
pub fn add_newer_stream(name: &str) -> Bytes {
    let stream = Box::new(assignment(StreamConfig {
        name: name.into(),
        ..StreamConfig::default()
    }));
    let text = MetaCommand::AddStream {
        stream,
        reply: None,
    };
    let text = String::from_utf8(text.encode().to_vec()).expect("it is JSON");
    let newer = text.replace(r#""config":{"#, r#""config":{"colour":"red","#);
    assert!(MetaCommand::decode(newer.as_bytes()).is_ok());
    newer.into()
}

/// Who is at the other end of every connection.
struct Nobody;

impl Bus for Nobody {
    fn subscribe(&self, _: &str, _: &str, _: Arc<dyn Handler>) -> SubscriptionId {
        SubscriptionId(0)
    }

    fn unsubscribe(&self, _: SubscriptionId) {}

    fn publish(&self, _: &str, _: &[Outgoing]) {}

    fn has_interest(&self, _: &str, _: &str) -> bool {
        false
    }
}

impl PeerCalls for Nobody {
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

impl Transport for Nobody {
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

/// Breaks the first place below `dir` that holds `bytes`.
pub fn damage(fs: &dyn FileSystem, dir: &Path, bytes: &[u8]) -> bool {
    let mut entries = fs.read_dir(dir).expect("it works").into_iter();
    entries.any(|entry| {
        let path = dir.join(entry.name);
        if entry.is_dir {
            return damage(fs, &path, bytes);
        }
        let file = fs.open(&path, OpenMode::Write).expect("it works");
        let mut content = vec![0; file.len().expect("it works") as usize];
        file.read_at(&mut content, 0).expect("it works");
        let place = content.windows(bytes.len()).position(|part| part == bytes);
        place.is_some_and(|place| file.write_all_at(b"#", place as u64).is_ok())
    })
}
