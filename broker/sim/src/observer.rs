//! Looks into the replicas while they run: what each has applied is committed, so no two may ever
//! differ in it.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use consensus::NodeId;
use consensus::formation::Identity;
use engine::Replica;
use engine::{Engine, LocalStream};
use messages::{ReadLimits, StoredMessage};
use parking_lot::Mutex;
use storage::fs::read_either_copy;

use crate::broker::ACCOUNT;
use crate::names::{CONSUMER, COPYING_STREAMS, EVENTS, LETTERS, ORDERS, STREAMS};
use crate::trace::Trace;

const IDENTITY_BYTES_MAX: u64 = 1 << 20;
const EVERYTHING: ReadLimits = ReadLimits {
    messages_max: 1 << 20,
    bytes_max: 1 << 30,
};

/// A stream as one replica has it.
#[derive(Debug, Clone, Default)]
pub struct StreamView {
    pub messages: BTreeMap<u64, StoredMessage>,
    pub first_seq: u64,
    pub last_seq: u64,
    pub consumer: Option<ConsumerView>,
    pub applied_index: u64,
    pub failure: Option<String>,
}

/// The consumer's replicated state.
#[derive(Debug, Clone, PartialEq)]
pub struct ConsumerView {
    pub ack_floor: u64,
    pub delivered: u64,
    /// Stream sequences delivered and not acknowledged.
    pub pending: Vec<u64>,
    /// The messages that it is not done with. With per-key order, undelivered ones may be below `delivered`.
    pub unfinished: BTreeSet<u64>,
}

/// What was seen of all replicas over time.
#[derive(Debug, Clone, Default)]
pub struct Sightings {
    /// The first digest seen of each message, by stream and sequence.
    digests: BTreeMap<(&'static str, u64), u64>,
    /// The first ack floor seen, by stream and applied index.
    pub floors: BTreeMap<(&'static str, u64), u64>,
    /// The clusters that brokers were of, as their disks say.
    pub clusters: BTreeSet<(NodeId, u64)>,
    /// Differences, in a person's words.
    pub conflicts: Vec<String>,
}

/// A handle: clones mean the same observer.
#[derive(Clone, Default)]
pub struct Observer(Arc<Mutex<Seen>>);

#[derive(Default)]
struct Seen {
    sightings: Sightings,
    /// What was looked at of each replica: start of the broker, stream, next sequence.
    looked: BTreeMap<(NodeId, u64, &'static str), u64>,
}

impl Observer {
    /// Compares what is new on one broker with what was seen before.
    pub fn look(&self, engine: &Engine, trace: &Trace) {
        let seen = &mut *self.0.lock();
        let (node, life) = (engine.env().node(), engine.env().options.start_id);
        for stream in STREAMS.into_iter().chain(COPYING_STREAMS).chain([ORDERS]) {
            let Some(asset) = engine.replica(ACCOUNT, stream) else {
                continue;
            };
            let next = seen.looked.entry((node, life, stream)).or_insert(0);
            let messages = read(&asset.replica, *next);
            for message in messages {
                *next = message.seq + 1;
                let digest = digest(&message);
                let first = *seen
                    .sightings
                    .digests
                    .entry((stream, message.seq))
                    .or_insert(digest);
                if first != digest {
                    let conflict = format!(
                        "broker {} has another message {} in {stream} than was seen before",
                        node.0, message.seq
                    );
                    trace.say(conflict.clone());
                    seen.sightings.conflicts.push(conflict);
                }
            }
            if [EVENTS, ORDERS].contains(&stream) {
                note_floor(&mut seen.sightings, node, stream, &asset.replica);
            }
        }
    }

    /// Notes which cluster a broker is of.
    pub fn look_at_identity(&self, engine: &Engine) {
        let env = engine.env();
        let file = env.options.store_dir.join("identity");
        let stored = read_either_copy(&*env.fs, &file, IDENTITY_BYTES_MAX).ok();
        let identity = stored.and_then(|bytes| Identity::decode(&bytes));
        if let Some(membership) = identity.and_then(|identity| identity.cluster) {
            let cluster = (env.node(), membership.cluster.0);
            self.0.lock().sightings.clusters.insert(cluster);
        }
    }

    pub fn sightings(&self) -> Sightings {
        self.0.lock().sightings.clone()
    }
}

fn note_floor(sightings: &mut Sightings, node: NodeId, stream: &'static str, replica: &Replica) {
    let view = replica.read(|machine| {
        let consumer = machine.consumers().get(CONSUMER)?;
        let floor = consumer.state.ack_floor().stream_seq;
        Some((machine.applied_index(), floor))
    });
    let Some((index, floor)) = view else { return };
    let first = *sightings.floors.entry((stream, index)).or_insert(floor);
    if first != floor {
        sightings.conflicts.push(format!(
            "broker {} has ack floor {floor} at index {index} of {stream}, where {first} was seen before",
            node.0
        ));
    }
}

/// All that one replica has of a stream.
pub fn view(replica: &Replica) -> StreamView {
    let messages = read(replica, 0);
    let mut view = replica.read(|machine| {
        let state = machine.store().state();
        let consumer = machine
            .consumers()
            .get(CONSUMER)
            .map(|consumer| ConsumerView {
                ack_floor: consumer.state.ack_floor().stream_seq,
                delivered: consumer.state.delivered().stream_seq,
                pending: consumer.state.pending().keys().copied().collect(),
                unfinished: (messages.iter())
                    .filter(|it| consumer.needs(it.seq, Some(&it.subject)))
                    .map(|it| it.seq)
                    .collect(),
            });
        StreamView {
            first_seq: state.first_seq,
            last_seq: state.last_seq,
            applied_index: machine.applied_index(),
            consumer,
            ..StreamView::default()
        }
    });
    view.failure = replica.failure();
    let messages = messages.into_iter();
    view.messages = messages.map(|message| (message.seq, message)).collect();
    view
}

/// Whether no message from `from_seq` on has to come from the archive first; if one has, it is asked for. Moves
/// `from_seq` behind what is here.
pub fn is_here(replica: &Replica, from_seq: &mut u64) -> bool {
    let last_seq = replica.read(|machine| machine.store().state().last_seq);
    while *from_seq <= last_seq {
        match read(replica, *from_seq).last() {
            Some(message) => *from_seq = message.seq + 1,
            None => break,
        }
    }
    let next = |machine: &jetstream::StreamMachine| {
        let store = machine.store();
        store.next_matching(&messages::Filters::everything(), *from_seq)
    };
    replica.read(next).is_none()
}

/// Whether every stream that copies others has been as far as they are, and what is kept for those that copy it
/// is gone.
pub fn is_copied(engine: &Engine) -> bool {
    let state = |stream: &str| {
        let asset = engine.replica(ACCOUNT, stream)?;
        Some(asset.replica.read(|machine| machine.store().state()))
    };
    let is_complete = |copy: &Arc<LocalStream>| {
        let config = copy.replica.config();
        let mut origins = config.mirror.iter().chain(&config.sources);
        origins.all(|origin| {
            let copied = copy.replica.read(|machine| machine.position(&origin.key()));
            state(&origin.name).is_some_and(|state| state.last_seq == copied.seq)
        })
    };
    state(LETTERS).is_none_or(|letters| letters.messages == 0)
        && engine.replicas().iter().all(is_complete)
}

fn read(replica: &Replica, from_seq: u64) -> Vec<StoredMessage> {
    let batch = replica.read(|machine| machine.store().read_batch(from_seq, EVERYTHING));
    if let Err(messages::Error::Archived { seq }) = batch {
        engine::fetch_archived(replica, seq);
    }
    // What cannot be read yet is looked at next time; in the end it shows as missing.
    batch.unwrap_or_default()
}

fn digest(message: &StoredMessage) -> u64 {
    let mut hasher = DefaultHasher::new();
    message.time_ns.hash(&mut hasher);
    message.subject.hash(&mut hasher);
    message.headers.hash(&mut hasher);
    message.payload.hash(&mut hasher);
    hasher.finish()
}
