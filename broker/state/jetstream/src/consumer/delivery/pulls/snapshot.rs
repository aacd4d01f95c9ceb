//! Carries waiting pulls over to the next leader.

use serde::{Deserialize, Serialize};

use super::Waiting;
use crate::consumer::action::Action;
use crate::consumer::delivery::priority::Pin;
use crate::consumer::delivery::{Delivery, End, Mode};

/// The waiting pulls of one consumer, in stream time. Its fields are part of the peer protocol.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct PullSnapshot {
    /// The last delivery before the snapshot.
    consumer_seq: u64,
    waiting: Vec<Waiting>,
    pin: Option<Pin>,
}

impl PullSnapshot {
    pub fn pull_count(&self) -> usize {
        self.waiting.len()
    }

    pub fn is_empty(&self) -> bool {
        self.waiting.is_empty() && self.pin.is_none()
    }

    /// Applies the deliveries since the snapshot to its pulls. Returns false if their effect on the pulls is unknown.
    fn advance(&mut self, consumer_seq: u64) -> bool {
        match (
            consumer_seq.checked_sub(self.consumer_seq),
            &mut self.waiting[..],
        ) {
            (Some(0), _) => true,
            (Some(count), [only]) if count < only.batch => {
                only.batch -= count;
                only.delivered += count;
                only.is_predictable()
            }
            _ => false,
        }
    }
}

impl Waiting {
    /// Whether the rest of this pull can be derived from the consumer sequence, provided no other pull is waiting. If
    /// so, deliveries need no new snapshot. This holds only for the first half of the batch, because clients then send
    /// their next pull.
    pub(super) fn is_predictable(&self) -> bool {
        self.bytes.is_none() && self.terms.pin_id.is_empty() && self.batch > self.delivered
    }
}

impl Delivery {
    /// Whether a new snapshot has become necessary since the last call.
    pub fn take_pulls_changed(&mut self) -> bool {
        match &mut self.mode {
            Mode::Pull(pulls) => std::mem::take(&mut pulls.has_changed),
            Mode::Push(_) => false,
        }
    }

    /// Whether a snapshot would hold anything.
    pub fn has_pulls_or_pin(&self) -> bool {
        matches!(&self.mode, Mode::Pull(pulls) if !pulls.is_empty() || pulls.pinning.pin().is_some())
    }

    /// A snapshot of the first `limit` waiting pulls.
    pub fn snapshot_pulls(&self, limit: usize) -> PullSnapshot {
        let Mode::Pull(pulls) = &self.mode else {
            return PullSnapshot::default();
        };
        PullSnapshot {
            consumer_seq: self.state.delivered().consumer_seq,
            waiting: pulls.waiting.iter().take(limit).cloned().collect(),
            pin: pulls.pinning.pin().cloned(),
        }
    }

    /// Resumes the previous leader's pulls. Call it before the first run. `is_final` is true if that leader delivered
    /// nothing after the snapshot. If the pulls may have received messages that are not in the log, they are ended with
    /// `otherwise`.
    pub fn resume_pulls(
        &mut self,
        now_ns: i64,
        mut snapshot: PullSnapshot,
        is_final: bool,
        otherwise: End,
        out: &mut Vec<Action>,
    ) {
        let Mode::Pull(pulls) = &mut self.mode else {
            return;
        };
        let consumer_seq = self.state.delivered().consumer_seq;
        let is_idle = self.scheduler.num_pending() == 0
            && self
                .redelivery
                .next_deadline()
                .is_none_or(|due_ns| due_ns > now_ns);
        let is_exact = (is_final && consumer_seq <= snapshot.consumer_seq)
            || (is_idle && snapshot.advance(consumer_seq));
        if is_exact {
            pulls.pinning.restore(snapshot.pin);
        }
        for mut waiting in snapshot.waiting {
            if is_exact {
                pulls.insert(waiting);
            } else {
                // Report the whole batch as undelivered. Overstating it only makes the client pull early, whereas
                // understating it would make the client wait.
                waiting.batch = waiting.batch.saturating_add(waiting.delivered);
                waiting.end(otherwise, out);
            }
        }
        pulls.has_changed = true;
    }
}
