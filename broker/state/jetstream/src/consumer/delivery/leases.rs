//! Matches an ack to its delivery, and ends the [leases](Lease) of keys.

use crate::consumer::ack::{AckToken, AckVerb};
use crate::consumer::progress::{Fact, Lease};
use crate::consumer::state::Leases;

use super::Delivery;

impl Delivery {
    /// Whether the message has been delivered again since this delivery.
    pub(super) fn is_superseded(&self, token: &AckToken) -> bool {
        let pending = self.state.pending().get(&token.stream_seq);
        pending.is_some_and(|pending| token.deliveries < u64::from(pending.deliveries))
    }

    /// Notes that a worker has finished with a message, or needs more time for a leased one.
    pub(super) fn follow_worker(&mut self, now_ns: i64, token: &AckToken, verb: &AckVerb<'_>) {
        if self.scheduler.lanes().is_none() || matches!(verb, AckVerb::Unknown) {
            return;
        }
        let (stream_seq, continues) = (token.stream_seq, matches!(verb, AckVerb::InProgress));
        if !continues && !self.is_superseded(token) {
            self.end_delivery(stream_seq);
        }
        self.follow_lease(now_ns, token, continues);
    }

    /// Extends the lease of a delivery if its worker `continues`, and otherwise ends it.
    pub(super) fn follow_lease(&mut self, now_ns: i64, token: &AckToken, continues: bool) {
        let stream_seq = token.stream_seq;
        let lease = self.state.leases().and_then(|it| it.all().get(&stream_seq));
        if let Some(lease) = lease.filter(|it| token.deliveries >= u64::from(it.deliveries)) {
            let lease = continues.then(|| Lease {
                until_ns: now_ns.saturating_add(self.config.ack_wait_of_ns(lease.deliveries)),
                ..lease.clone()
            });
            self.record(Fact::Leased { stream_seq, lease });
        }
    }

    pub(super) fn end_delivery(&mut self, stream_seq: u64) {
        if let Some(lanes) = self.scheduler.lanes_mut() {
            lanes.end_delivery(stream_seq);
        }
    }

    pub(super) fn expire_leases(&mut self, now_ns: i64) {
        while let Some((until_ns, stream_seq)) = self.state.leases().and_then(Leases::next_end)
            && until_ns <= now_ns
        {
            let lease = None;
            self.record(Fact::Leased { stream_seq, lease });
        }
    }
}
