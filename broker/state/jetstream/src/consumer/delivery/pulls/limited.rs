//! Ends pulls early, so that a suspect shares its batch with few messages or none.

use bytes::Bytes;

use super::{Pulls, Waiting, send};
use crate::consumer::action::Action;
use crate::consumer::status;

/// A pull that has reached the batch limit of a suspect.
pub(in crate::consumer::delivery) struct Ended {
    pub reply: Bytes,
    /// The messages that it requested and did not get.
    pub remaining: u64,
}

impl Waiting {
    /// Whether the pull has too many messages for one with this batch limit.
    pub(super) fn is_at_limit(&self, limit: u64) -> bool {
        self.may_end_early() && self.delivered >= limit
    }

    /// The client of a pull that never expires may not expect a status, and would then never pull again.
    fn may_end_early(&self) -> bool {
        self.no_wait || self.expires_ns.is_some()
    }

    /// Sends the status of an expired pull, after which a fetch returns and a continuous reader pulls again.
    pub(super) fn end_early(self, out: &mut Vec<Action>) {
        let headers = status::isolating(self.batch, self.bytes.unwrap_or(0));
        send(self.reply, headers, out);
    }
}

impl Pulls {
    /// Whether a waiting pull with this reply subject has received messages.
    pub(in crate::consumer::delivery) fn is_filling(&self, reply: &Bytes) -> bool {
        (self.waiting.iter()).any(|it| it.delivered > 0 && it.reply == *reply)
    }

    /// Takes the place of [`Pulls::delivered`] if the message that was just sent brings the first pull to `limit`.
    /// Otherwise it does nothing, and returns `None`.
    pub(in crate::consumer::delivery) fn end_at_limit(
        &mut self,
        limit: u64,
        out: &mut Vec<Action>,
    ) -> Option<Ended> {
        if !self.waiting.front()?.is_at_limit(limit - 1) {
            return None;
        }
        let mut front = self.pop()?;
        front.batch = front.batch.saturating_sub(1);
        let ended = Ended {
            reply: front.reply.clone(),
            remaining: front.batch,
        };
        if front.batch > 0 {
            front.end_early(out);
        } else if front.bytes.is_some_and(|bytes| bytes > 0) {
            front.send(status::BATCH_COMPLETED, out);
        }
        Some(ended)
    }
}
