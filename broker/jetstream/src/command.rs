//! What a stream's log contains: commands in a compact binary form.
//!
//! Publishes are encoded field by field, and decoding them copies nothing: subjects, headers and
//! payloads are slices of the log entry. Rare commands carry their configuration as JSON.

pub(crate) mod encoding;
#[cfg(test)]
mod tests;

use bytes::Bytes;

use crate::archive;
use crate::config::StreamConfig;
use crate::consumer::{ConsumerConfig, Progress, State};
use crate::lineage::Lineage;

/// Most messages in one publish command.
pub const MAX_BATCH_MESSAGES: usize = 512;
/// Bytes after which a proposer stops adding messages to a publish command.
pub const MAX_BATCH_BYTES: usize = 512 * 1024;

/// Most messages in one atomic batch, whatever a server allows.
pub const MAX_ATOMIC_MESSAGES: usize = 100_000;

/// Largest header block of a stored message, bytes.
pub const MAX_HEADER_BYTES: usize = u16::MAX as usize;

/// Most message ids in one command.
pub const MAX_BATCH_IDS: usize = 16_384;

/// Names one proposal, so that the server that made it can answer its client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct ProposalId {
    /// The server that proposed.
    pub origin: u64,
    /// Unique on that server while it runs.
    pub number: u64,
}

/// One entry of a stream's log.
#[derive(Clone, Debug, PartialEq)]
pub struct Command {
    /// Stream time, as [`Timeline`](crate::stream::Timeline) explains it. All time rules of the machine use it.
    pub time_ns: i64,
    /// Who waits for the outcome; `None` if nobody does.
    pub proposal: Option<ProposalId>,
    /// What to do.
    pub action: Action,
}

/// What a command does.
#[derive(Clone, Debug, PartialEq)]
pub enum Action {
    /// Messages to store, each judged on its own, in order.
    PublishBatch(Vec<Publish>),
    /// Messages to store, each judged on its own, in order. Some belong to fast batches.
    FastBatch {
        messages: Vec<Publish>,
        /// For each message, its reply subject if it belongs to a fast batch, or an empty one.
        replies: Vec<Bytes>,
        bounds: BatchBounds,
    },
    /// Messages to store all together, or none of them.
    AtomicBatch {
        /// The id its publisher chose.
        id: String,
        messages: Vec<Publish>,
    },
    /// Messages that the leader read from the stream's mirror or from one of its sources.
    Copy(Copied),
    /// Add ids of stored messages to the duplicate window. Needs feature level 2.
    RememberIds(Vec<MessageId>),
    /// Set when stored messages expire: at most [`MAX_BATCH_IDS`] sequences, each with a stream time. Needs feature level 3.
    SetTtls(Vec<(u64, i64)>),
    /// Store dead letters of another stream's consumer. Needs feature level 2.
    StoreDeadLetters(DeadLetterBatch),
    /// Remove one message.
    DeleteMsg { seq: u64, no_erase: bool },
    /// Remove messages.
    Purge(Purge),
    /// Replace the stream's configuration; it was validated by the proposer.
    UpdateConfig(Box<StreamConfig>),
    /// Record which version of its assignment the stream follows from here on. Needs feature level 3.
    SetAssignmentVersion(u64),
    /// Add a consumer; its configuration was validated and completed by the proposer.
    CreateConsumer {
        name: String,
        config: Box<ConsumerConfig>,
    },
    /// Replace the configuration of a consumer.
    UpdateConsumer {
        name: String,
        config: Box<ConsumerConfig>,
    },
    /// Remove a consumer.
    DeleteConsumer { name: String },
    /// The next part of the backup that the stream is made of.
    Restore(Restore),
    /// Deliveries and acknowledgements, one entry per consumer that progressed.
    ConsumerProgress(Vec<ConsumerProgress>),
    /// Change which objects hold the archived messages. Needs feature level 4.
    Archive(archive::Change),
    /// Nothing but the time: lets messages expire on an idle stream.
    Tick,
    /// The next sequences belong to the [epoch](crate::lineage) with this ID. Needs feature level 3.
    BeginEpoch(u64),
    /// The leader's clock has stepped. Needs feature level 3.
    SetClock {
        /// The clock minus stream time.
        offset_ns: i64,
        /// How much of the clock's reading the leader doubts, if that is more than the step itself; otherwise 0.
        doubt_ns: i64,
    },
}

/// The limits on a stream's open batches, as its leader sees them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BatchBounds {
    /// How many batches the stream may have at a time.
    pub count: u64,
    /// A batch that is idle for this many nanoseconds is abandoned.
    pub idle_ns: i64,
}

/// One message to publish. `headers` is the whole header block, empty if there is none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Publish {
    pub subject: Bytes,
    pub headers: Bytes,
    pub payload: Bytes,
}

/// A stretch of the messages of a mirror's or source's origin, in order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Copied {
    /// The key of the source, see [`StreamSource::key`](crate::config::StreamSource::key).
    pub source: String,
    /// The identity that the origin reports, which distinguishes streams of the same name; empty if it reports none.
    pub identity: String,
    /// The stretch begins after this sequence of the origin.
    pub after: u64,
    /// The stretch ends with this sequence of the origin.
    pub up_to: u64,
    pub messages: Vec<CopiedMessage>,
    /// A mirror adds the ids of these messages to its duplicate window. Needs feature level 2.
    pub remembers_ids: bool,
    /// The origin removed these sequences before they were copied. Such a stretch has no messages. An empty one marks the
    /// start of gap detection. Needs feature level 3.
    pub is_gap: bool,
    /// Comes with an empty stretch. Needs feature level 3.
    pub note: Option<OriginNote>,
}

/// What a leader has learned about an origin, besides its messages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OriginNote {
    /// The history of the messages that follow. A source goes back to where that left the one before.
    Lineage(Option<Lineage>),
    /// Replaces the mark.
    Mark(Option<Mark>),
    /// The stream with this identity was replaced before the sequences in `after + 1..=up_to` were copied.
    Lost {
        identity: String,
        after: u64,
        up_to: u64,
    },
}

/// A point that distinguishes the copied history from other histories. For a source, it is a message that it copied. For a
/// mirror, it is where the origin diverged from the mirror's history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mark {
    pub seq: u64,
    /// By the origin's clock.
    pub time_ns: i64,
}

/// Dead letters of one consumer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeadLetterBatch {
    pub stream: String,
    pub consumer: String,
    /// See [`DeadLetters::epoch`](crate::consumer::DeadLetters::epoch).
    pub epoch: u64,
    /// The messages to store with their numbers, ascending.
    pub letters: Vec<(u64, Publish)>,
}

/// The `Nats-Msg-Id` of a stored message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MessageId {
    pub id: Bytes,
    pub seq: u64,
    /// When the message was stored, nanoseconds since 1970.
    pub time_ns: i64,
}

/// One message of an origin.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CopiedMessage {
    /// The sequence in the origin.
    pub seq: u64,
    /// When the origin stored the message, in nanoseconds since 1970.
    pub time_ns: i64,
    /// The message as it is to be stored here.
    pub message: Publish,
}

/// A part of a backup. They come in this order, consumers and messages any number of times.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Restore {
    /// The commands that follow make up the stream, which begins at this sequence.
    Begin { first_seq: u64 },
    /// A consumer with its delivery state.
    Consumer {
        name: String,
        config: Box<ConsumerConfig>,
        state: State,
    },
    /// Messages in the order of their sequences.
    Messages(Vec<CopiedMessage>),
    /// Sequences whose messages the backup has shown to be deleted after it brought them. From feature level 2.
    Remove(Vec<std::ops::RangeInclusive<u64>>),
    /// The rest will not come: the stream can only be deleted.
    Abandon,
    /// That was all; the stream's last sequence may be behind its last message.
    End { last_seq: u64 },
    /// How far the source of a move has copied one of its own sources. Needs feature level 2, like all below.
    Position {
        source: String,
        seq: u64,
        identity: String,
    },
    /// For the source of a move: refuse every change from here on.
    Freeze,
    /// The move was cancelled.
    Thaw,
    /// Lanes of a consumer that an earlier part has brought. Needs feature level 3.
    Lanes(ConsumerProgress),
    /// When schedules are due whose messages earlier parts have brought. Needs feature level 4.
    Schedules(Vec<DueSchedule>),
}

/// The next firing of a schedule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DueSchedule {
    pub subject: Bytes,
    /// Of the message that is the schedule.
    pub seq: u64,
    /// Nanoseconds since 1970.
    pub due_ns: i64,
}

/// Which messages a purge removes. `upto_seq` and `keep` exclude each other.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Purge {
    /// Only subjects that match; empty for all.
    pub filter: Bytes,
    /// Keep this sequence and all above it; 0 for no bound.
    pub upto_seq: u64,
    /// Keep this many of the newest messages.
    pub keep: u64,
}

/// What happened to one consumer since its last progress.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumerProgress {
    /// Name of the consumer.
    pub consumer: String,
    pub progress: Progress,
}
