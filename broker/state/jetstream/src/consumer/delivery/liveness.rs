//! Monitoring data on whether a consumer's workers keep up. The counters start at zero under each new leader.

use super::Delivery;
use crate::consumer::config::AckPolicy;
use crate::consumer::progress::Fact;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Liveness {
    /// The number of acks, terminations and progress reports. If the ack policy needs no acks, deliveries count instead.
    pub acks: u64,
    /// Acks of any kind for deliveries that another consumer of the same names made.
    pub ignored_acks: u64,
    /// Messages that reached `max_deliver` without a dead-letter stream, and are not delivered again.
    pub abandoned: u64,
    /// Deliveries that were sent alone, because their messages had timed out.
    pub isolated: u64,
    /// The stream times of the last ack and of the last abandoned message.
    pub last_ack_ns: i64,
    pub last_abandoned_ns: i64,
    /// When the consumer was last resumed, and when the latest NAK delay ends.
    pub(super) resumed_ns: i64,
    pub(super) delayed_until_ns: i64,
}

/// Where the oldest of a consumer's unfinished messages are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Unfinished {
    /// The oldest one in the stream is the first that matches the filters at or after this sequence.
    pub from_seq: Option<u64>,
    /// The timestamp of the oldest redriven message.
    pub redriven_ns: Option<i64>,
}

impl Liveness {
    pub(super) fn note_ack(&mut self, now_ns: i64) {
        (self.acks, self.last_ack_ns) = (self.acks + 1, now_ns);
    }
}

impl Delivery {
    pub fn liveness(&self) -> Liveness {
        self.liveness
    }

    /// The wall-clock time at which this leader began to serve the consumer.
    pub fn opened_ns(&self) -> i64 {
        self.wall_ns(self.opened_ns)
    }

    /// The wall-clock time of the last ack, or of the end of a pause if that is later.
    pub fn waiting_since_ns(&self) -> i64 {
        let Liveness {
            last_ack_ns,
            resumed_ns,
            ..
        } = self.liveness;
        self.wall_ns(last_ack_ns.max(resumed_ns))
            .max(self.config.pause_until.map_or(0, |until| until.0))
    }

    /// The stream sequence of the oldest message in flight, and how often it was delivered.
    pub fn oldest_in_flight(&self) -> Option<(u64, u64)> {
        let state = Some(&self.state).filter(|state| state.in_flight() > 0)?;
        let (seq, oldest) = state
            .pending()
            .iter()
            .find(|(seq, _)| !state.is_parked(**seq))?;
        Some((*seq, oldest.deliveries.into()))
    }

    /// If messages are waiting for workers, returns a sequence at or before the oldest of them.
    ///
    /// Returns `None` if the broker itself holds the messages back, or if the consumer is about to expire. Also returns
    /// `None` if there is no backlog and all messages in flight are within their first ack wait or a NAK's delay.
    pub fn awaits_workers(&self, now_ns: i64) -> Option<u64> {
        if !self.expects_workers(now_ns) {
            return None;
        }

        let has_backlog = self.scheduler.num_pending() > 0;
        match self.oldest_in_flight() {
            Some((seq, deliveries)) => {
                let is_overdue = deliveries > 1 && now_ns >= self.liveness.delayed_until_ns
                    || self.redelivery.queued() > 0;
                (is_overdue || has_backlog).then_some(seq)
            }
            None => (has_backlog && !self.is_wanted()).then(|| self.state.first_undelivered()),
        }
    }

    /// `None` if the consumer has finished all of its messages, or if no worker is expected to.
    pub fn unfinished(&self, now_ns: i64) -> Option<Unfinished> {
        let pending = self.state.pending().keys().next().copied();
        let undelivered = (self.scheduler.num_pending() > 0).then(|| self.first_undelivered());
        let from_seq = pending.into_iter().chain(undelivered).min();
        let redriven = self
            .state
            .detached()
            .and_then(|it| it.redriven().values().next());
        let redriven_ns = redriven.map(|redriven| redriven.message.time_ns);
        let has_any = from_seq.is_some() || redriven_ns.is_some();
        (has_any && self.expects_workers(now_ns)).then_some(Unfinished {
            from_seq,
            redriven_ns,
        })
    }

    fn first_undelivered(&self) -> u64 {
        let head = self.state.lanes().and_then(|lanes| lanes.oldest_head());
        head.unwrap_or(self.scheduler.next_seq())
    }

    /// False for a consumer that is paused, belongs to a mirror or source, or is about to expire.
    fn expects_workers(&self, now_ns: i64) -> bool {
        let is_left_behind = !self.config.is_durable() && !self.is_wanted();
        !is_left_behind && !self.config.direct && !self.config.is_paused(self.wall_ns(now_ns))
    }

    pub(super) fn note_delivery(&mut self, now_ns: i64) {
        self.last_delivered_ns = Some(now_ns);
        if !matches!(self.config.ack_policy, AckPolicy::Explicit | AckPolicy::All) {
            self.liveness.note_ack(now_ns);
        }
    }

    pub(super) fn note_ack(&mut self, now_ns: i64) {
        self.last_acked_ns = Some(now_ns);
        self.liveness.note_ack(now_ns);
    }

    pub(super) fn abandon(&mut self, now_ns: i64, stream_seq: u64) {
        self.liveness.abandoned += 1;
        self.liveness.last_abandoned_ns = now_ns;
        self.record(Fact::Exhausted { stream_seq });
    }
}
