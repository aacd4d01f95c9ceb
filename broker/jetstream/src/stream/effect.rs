//! The side effects of applying a command, for the caller to carry out.

use std::ops::RangeInclusive;

use bytes::Bytes;

use crate::api::publish::{BatchReply, PubAck};
use crate::error::ApiError;

/// One consequence of a command.
///
/// Every replica produces the same effects. Those that talk to clients ([`Effect::Published`],
/// [`Effect::BatchTold`], [`Effect::Answered`]) are for the server that made the proposal; [`Effect::Republish`] is for
/// the leader.
#[derive(Clone, Debug, PartialEq)]
pub enum Effect {
    /// The outcome of message `position` of a publish batch. An atomic batch has only one: that of the message for which
    /// it is refused, or of its last.
    Published {
        position: usize,
        outcome: Result<PubAck, ApiError>,
    },
    /// The outcome of message `position` of a fast batch. Its publisher gets only the replies in [`Effect::BatchTold`].
    Judged {
        position: usize,
        outcome: Result<PubAck, ApiError>,
    },
    /// The reply that message `position` causes for the publisher of a fast batch.
    BatchTold { position: usize, reply: BatchReply },
    /// Messages of a source or mirror were taken as far as the stream allows.
    Copied {
        /// The key of the source, see [`crate::config::StreamSource::key`].
        source: String,
        /// Why the next message can not be taken now. It was not passed over.
        stalled: Option<ApiError>,
    },
    /// The outcome of a command that manages the stream or its consumers.
    Answered(Result<Answer, ApiError>),
    /// Messages were stored; consumers may have something to deliver.
    NewMessages { first_seq: u64, last_seq: u64 },
    /// All messages that are gone lie in this range; others in it may still exist.
    Removed(RangeInclusive<u64>),
    /// By a purge the stream begins for each of these consumers with this sequence, or a later one.
    ConsumersPurged(Vec<(String, u64)>),
    /// A stored message is to be published under another subject. The headers are complete.
    Republish {
        subject: Bytes,
        headers: Bytes,
        payload: Bytes,
    },
    /// A consumer exists since this command.
    ConsumerCreated { name: String },
    /// A consumer's configuration changed.
    ConsumerUpdated { name: String },
    /// A consumer is gone.
    ConsumerDeleted { name: String },
    /// A consumer has new dead letters, for the leader to copy.
    DeadLettersWaiting { name: String },
    /// A consumer's progress is committed up to this [barrier](crate::consumer::Fact::Barrier).
    BarrierCommitted { name: String, number: u64 },
    /// The stream's configuration changed.
    ConfigUpdated,
    /// The offset between stream time and the clock may have changed.
    ClockSet,
}

/// The answer to a command that is not a publish.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// The message is stored.
    Published { seq: u64 },
    /// The message is gone.
    MsgDeleted,
    /// The number of messages that were purged.
    Purged { purged: u64 },
    /// The configuration of the stream changed; read it from the machine.
    ConfigUpdated,
    /// The consumer exists; `created` is false if an equal one existed before.
    ConsumerCreated { created: bool },
    /// The consumer's configuration changed; read it from the machine.
    ConsumerUpdated,
    /// The consumer is gone.
    ConsumerDeleted,
    /// The message ids are in the duplicate window.
    IdsRemembered,
    /// The stream is in the epoch.
    EpochBegun,
    /// The sender's dead letters up to this number are stored; `refused` says why the next is not.
    DeadLettersStored {
        through: u64,
        refused: Option<ApiError>,
    },
    /// The part of the backup is in the stream.
    Restored,
}

/// What a command did to the messages, collected over the whole command.
#[derive(Debug, Default)]
pub(super) struct Changes {
    stored: Option<(u64, u64)>,
    removed: Option<(u64, u64)>,
    /// Messages that the stream made itself, to publish again.
    republished: Vec<Effect>,
}

impl Changes {
    pub(super) fn stored(&mut self, seq: u64) {
        extend(&mut self.stored, seq, seq);
    }

    /// Messages between these two sequences were removed.
    pub(super) fn removed(&mut self, first_seq: u64, last_seq: u64) {
        extend(&mut self.removed, first_seq, last_seq);
    }

    pub(super) fn republish(&mut self, message: Effect) {
        self.republished.push(message);
    }

    pub(super) fn report(self, effects: &mut Vec<Effect>) {
        effects.extend(self.republished);
        if let Some((first, last)) = self.removed {
            effects.push(Effect::Removed(first..=last));
        }
        if let Some((first_seq, last_seq)) = self.stored {
            effects.push(Effect::NewMessages {
                first_seq,
                last_seq,
            });
        }
    }
}

fn extend(range: &mut Option<(u64, u64)>, first: u64, last: u64) {
    *range = match *range {
        Some((from, to)) => Some((from.min(first), to.max(last))),
        None => Some((first, last)),
    };
}
