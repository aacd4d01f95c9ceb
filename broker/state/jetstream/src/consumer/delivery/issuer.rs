//! Decides whether an ack is for one of this consumer's deliveries.
//!
//! Names do not identify a consumer. Another site may have the same ones, and so may a consumer that was deleted.
//! See `docs/internals/engine.md#ack-subjects`.

use super::Delivery;
use crate::config::source::short_hash;
use crate::consumer::ack::{AckSubject, AckToken};
use crate::consumer::config::AckPolicy;
use crate::consumer::state::State;

/// September 2001. An ack subject with an earlier timestamp was not delivered, but built by a tool from a sequence.
const REAL_TIME_MIN_NS: i64 = 1_000_000_000_000_000_000;

/// Which consumer made the delivery that an ack refers to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AckOrigin {
    Own,
    Foreign,
    /// This one, unless another site has a stream of the same name.
    Unknown,
}

/// A consumer's identity in ack subjects, and what it knows of the deliveries that do not carry it.
#[derive(Debug)]
pub struct Issuer {
    /// The stream's ID, followed by the consumer's own part.
    id: String,
    stream_id_bytes: usize,
    /// The last pending message that was delivered before the consumer was moved or restored, and so with another ID.
    carried_seq: u64,
    /// The last stream sequence that an earlier leader delivered.
    inherited_seq: u64,
    /// The last stream sequence that may have been delivered without an ID. `None` while deliveries carry none.
    unidentified_seq: Option<u64>,
    /// The earliest timestamp among the messages that this leader has delivered.
    earliest_ns: i64,
}

impl Issuer {
    /// Distinguishes a stream from those of the same name at other sites, and from its predecessors.
    pub fn stream_id(domain: &str, created_ns: i64) -> String {
        short_hash(format!("{domain} {created_ns}").as_bytes())
    }

    /// `created_ns` is the consumer's creation time, and `offset_ns` the stream's clock offset.
    pub fn new(stream_id: &str, created_ns: i64, offset_ns: i64, state: &State) -> Issuer {
        let mut pending = state.pending().iter();
        let carried = pending.rfind(|(_, it)| it.time_ns.saturating_add(offset_ns) < created_ns);
        Issuer {
            id: format!("{stream_id}{}", short_hash(&created_ns.to_le_bytes())),
            stream_id_bytes: stream_id.len(),
            carried_seq: carried.map_or(0, |(seq, _)| *seq),
            inherited_seq: last_delivered_seq(state),
            unidentified_seq: None,
            earliest_ns: i64::MAX,
        }
    }

    pub(super) fn note_delivery(&mut self, token: &AckToken) {
        self.earliest_ns = self.earliest_ns.min(token.time_ns);
    }

    /// After a reset, every pending message is one that this leader has delivered.
    pub(super) fn reset(&mut self) {
        self.carried_seq = 0;
        self.inherited_seq = 0;
        self.unidentified_seq = self.unidentified_seq.and(Some(0));
    }
}

fn last_delivered_seq(state: &State) -> u64 {
    let last_pending = state.pending().last_key_value().map_or(0, |(seq, _)| *seq);
    state.delivered().stream_seq.max(last_pending)
}

impl Delivery {
    /// Puts the consumer's ID into the ack subjects of all further deliveries. A consumer that takes no acks keeps the
    /// short form, which is the only one that older mirrors and sources read.
    pub fn identify_acks(&mut self) {
        let takes_acks = matches!(self.config.ack_policy, AckPolicy::Explicit | AckPolicy::All);
        if takes_acks && self.issuer.unidentified_seq.is_none() {
            self.issuer.unidentified_seq = Some(last_delivered_seq(&self.state));
            self.ack_prefix = self.ack_prefix.identified(&self.issuer.id);
        }
    }

    /// Only an ack of this consumer's own may be passed to [`Delivery::ack`], or get a response of any kind.
    pub fn origin_of(&self, ack: &AckSubject<'_>) -> AckOrigin {
        if ack.id.is_empty() {
            return self.origin_without_id(&ack.token);
        }
        let issuer = &self.issuer;
        let was_carried = || {
            let stream_id = &issuer.id.as_bytes()[..issuer.stream_id_bytes];
            ack.id.starts_with(stream_id)
                && (ack.token.stream_seq <= issuer.carried_seq
                    || self.redriven_attempt(&ack.token).is_some())
        };
        match ack.id == issuer.id.as_bytes() || was_carried() {
            true => AckOrigin::Own,
            false => AckOrigin::Foreign,
        }
    }

    fn origin_without_id(&self, token: &AckToken) -> AckOrigin {
        let issuer = &self.issuer;
        let seq = token.stream_seq;
        let is_constructed = token.time_ns < REAL_TIME_MIN_NS;
        let is_pending = || self.state.pending().contains_key(&seq);
        // This leader has delivered that sequence with a later timestamp, so the ack is for another stream's message.
        if token.time_ns < issuer.earliest_ns
            && !is_constructed
            && seq > issuer.inherited_seq
            && is_pending()
        {
            return AckOrigin::Foreign;
        }
        let Some(unidentified_seq) = issuer.unidentified_seq else {
            return AckOrigin::Own;
        };
        let is_older = seq <= unidentified_seq;
        let is_unfinished = || is_pending() || self.state.exhausted().contains_key(&seq);
        match (is_constructed, is_older) {
            (false, false) => AckOrigin::Foreign,
            // Whether an earlier leader wrote IDs is not recorded, so only this leader's deliveries are certain.
            (false, true) if seq > issuer.inherited_seq && is_unfinished() => AckOrigin::Own,
            _ => AckOrigin::Unknown,
        }
    }

    /// Counts an ack that was not this consumer's own.
    pub fn count_ignored_ack(&mut self) {
        self.liveness.ignored_acks += 1;
    }
}
