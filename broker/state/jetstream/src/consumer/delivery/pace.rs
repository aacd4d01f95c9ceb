//! Delays deliveries for rate limits, for congested receivers, and for replay at the original pace.

use budget::Bucket;
use messages::StoredMessage;

use crate::consumer::config::{ConsumerConfig, ReplayPolicy};

const SECOND_NS: u128 = 1_000_000_000;
/// Pauses up to this long are not replayed: 1 ms.
const MIN_PAUSE_NS: i64 = 1_000_000;
/// Timers fire late, so a consumer may catch up on this much delay: 20 ms. Otherwise small messages would be sent below
/// the configured rate.
const LATENESS_NS: i64 = 20_000_000;

/// Shortest and longest wait for a congested receiver.
const BACKOFF_NS: (i64, i64) = (1_000_000, 50_000_000);

#[derive(Debug)]
pub(super) struct Pace {
    /// The time since which congestion has prevented sending.
    congested_since_ns: Option<i64>,
    rate: Option<Box<Rate>>,
    replay: Option<Box<Replay>>,
    /// The earliest time at which the next message may be sent.
    blocked_until_ns: Option<i64>,
    seen_ns: i64,
}

/// The limit of `rate_limit_bps`.
#[derive(Debug)]
struct Rate {
    bytes_per_s: u64,
    burst_ns: i64,
    bucket: Bucket,
}

#[derive(Debug)]
struct Replay {
    /// Messages after this sequence were stored after the replay began, and are sent without delay.
    until_seq: u64,
    /// When the previous message was stored, and when it was sent.
    previous_ns: Option<(i64, i64)>,
}

impl Rate {
    fn new(config: &ConsumerConfig, burst_bytes: u64) -> Option<Box<Rate>> {
        if config.rate_limit_bps == 0 {
            return None;
        }
        let bytes_per_s = (config.rate_limit_bps / 8).max(1);
        let mut rate = Rate {
            bytes_per_s,
            burst_ns: 0,
            bucket: Bucket::FULL,
        };
        rate.burst_ns = rate.cost_ns(burst_bytes).max(LATENESS_NS);
        Some(Box::new(rate))
    }

    fn cost_ns(&self, bytes: u64) -> i64 {
        let cost_ns = u128::from(bytes) * SECOND_NS / u128::from(self.bytes_per_s);
        i64::try_from(cost_ns).unwrap_or(i64::MAX)
    }
}

impl Pace {
    pub(super) fn new(config: &ConsumerConfig, burst_bytes: u64, last_seq: u64) -> Pace {
        let original = config.replay_policy == ReplayPolicy::Original;
        Pace {
            rate: Rate::new(config, burst_bytes),
            replay: original.then(|| {
                Box::new(Replay {
                    until_seq: last_seq,
                    previous_ns: None,
                })
            }),
            blocked_until_ns: None,
            seen_ns: i64::MIN,
            congested_since_ns: None,
        }
    }

    pub(super) fn update(&mut self, config: &ConsumerConfig, burst_bytes: u64) {
        self.rate = Rate::new(config, burst_bytes);
        self.blocked_until_ns = None;
    }

    /// Backs off from a congested receiver. The wait is half the duration of the congestion so far, within `BACKOFF_NS`.
    pub(super) fn back_off(&mut self, now_ns: i64) {
        let since_ns = *self.congested_since_ns.get_or_insert(now_ns);
        self.blocked_until_ns =
            Some(now_ns + ((now_ns - since_ns) / 2).clamp(BACKOFF_NS.0, BACKOFF_NS.1));
    }

    /// Records the current time, and clears a wait that has ended.
    pub(super) fn see(&mut self, now_ns: i64) {
        self.seen_ns = now_ns;
        self.blocked_until_ns = self.blocked_until_ns.filter(|&until_ns| until_ns > now_ns);
    }

    /// The time that was last passed to `see`.
    pub(super) fn seen_ns(&self) -> i64 {
        self.seen_ns
    }

    pub(super) fn next_deadline(&self) -> Option<i64> {
        self.blocked_until_ns
    }

    /// Whether a message may be sent now. If not, `next_deadline` returns when it may.
    pub(super) fn allows(
        &mut self,
        now_ns: i64,
        message: &StoredMessage,
        is_new: bool,
        size: u64,
    ) -> bool {
        let replay_ns = self
            .replay
            .as_ref()
            .filter(|_| is_new)
            .and_then(|r| r.due_ns(message));
        let rate_ns = self.rate.as_ref().map(|rate| {
            // A message larger than the bucket is sent once the bucket is full.
            let cost_ns = rate.cost_ns(size).min(rate.burst_ns);
            rate.bucket.ready_at_ns(cost_ns)
        });
        let due_ns = [replay_ns, rate_ns].into_iter().flatten().max();
        self.blocked_until_ns = due_ns.filter(|&due_ns| due_ns > now_ns);
        self.blocked_until_ns.is_none()
    }

    /// Notes that a message was sent.
    pub(super) fn sent(&mut self, now_ns: i64, message: &StoredMessage, is_new: bool, size: u64) {
        self.congested_since_ns = None;
        if let Some(rate) = &mut self.rate {
            let cost_ns = rate.cost_ns(size);
            rate.bucket.take(cost_ns, rate.burst_ns, now_ns);
        }
        if let Some(replay) = self.replay.as_mut().filter(|_| is_new) {
            replay.previous_ns = Some((message.time_ns, now_ns));
            if message.seq >= replay.until_seq {
                self.replay = None;
            }
        }
    }
}

impl Replay {
    fn due_ns(&self, message: &StoredMessage) -> Option<i64> {
        let (stored_ns, sent_ns) = self.previous_ns?;
        let pause_ns = message.time_ns.saturating_sub(stored_ns);
        (pause_ns > MIN_PAUSE_NS).then(|| sent_ns.saturating_add(pause_ns))
    }
}
