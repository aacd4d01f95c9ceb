//! Detects a dead network path between brokers. This module does no I/O and reads no clock.
//!
//! Both ends ping at a short interval regardless of other traffic, so a working path is never silent for long. A peer
//! that pings rarely, such as nats-server or an older release, may send nothing but pongs. A ping queues behind the
//! data sent before it, so the timeout for such a peer includes the time to transfer that data.

use std::collections::VecDeque;
use std::time::Duration;

/// Unanswered pings that are timed separately. Further ones are only counted.
const UNANSWERED_MAX: usize = 64;
/// The slowest link that is allowed for: 32 kbit/s.
const BYTES_PER_SECOND_MIN: u64 = 4000;
/// A peer is known to ping often once it has sent more than a handshake does.
const FREQUENT_PINGS_MIN: u32 = 4;
/// TCP delivers nothing while it repairs a loss, and doubles its timeout at each attempt. This covers about three.
const RECOVERY_ROUND_TRIPS: u32 = 16;
const RECOVERY_MAX: Duration = Duration::from_secs(45);

#[derive(Debug, Clone, Copy)]
pub struct Timeouts {
    pub ping_interval: Duration,
    /// The silence after which a fast, idle connection is dead.
    pub silence: Duration,
    /// The upper limit on that silence, however slow the connection is.
    pub silence_max: Duration,
}

/// A connection at one check. Times are measured from its start.
#[derive(Debug, Clone, Copy)]
pub struct Sample {
    pub now: Duration,
    /// The nominal time between checks. Silence is counted in these steps, so that a pause of this process is not
    /// mistaken for the peer's silence.
    pub step: Duration,
    pub last_received: Duration,
    pub rtt: Duration,
    /// The socket is full.
    pub is_blocked: bool,
    /// The network path may have little bandwidth, and drop packets when its queue is full.
    pub crosses_wan: bool,
}

/// Consecutive pings, described by the first.
#[derive(Debug, Clone, Copy)]
struct Pings {
    sent: Duration,
    /// Bytes that the connection had queued before it.
    offset: u64,
    count: u32,
}

#[derive(Debug, Default)]
pub struct Liveness {
    unanswered: VecDeque<Pings>,
    /// The bytes whose arrival a pong has confirmed.
    confirmed_bytes: u64,
    pings_received: u32,
    has_answered: bool,
    last_received: Duration,
    silence: Duration,
    /// The round trip, with queueing, when data last arrived from the peer.
    delay: Duration,
    /// The time allowed for TCP's loss recovery. It shrinks slowly, because a narrow path looks fast between two bursts.
    recovery: Duration,
}

impl Liveness {
    /// Records a ping that follows `offset` bytes.
    pub fn send_ping(&mut self, now: Duration, offset: u64) {
        let is_full = self.unanswered.len() >= UNANSWERED_MAX;
        match self.unanswered.back_mut() {
            Some(last) if is_full => last.count = last.count.saturating_add(1),
            _ => self.unanswered.push_back(Pings {
                sent: now,
                offset,
                count: 1,
            }),
        }
    }

    pub fn note_ping(&mut self) {
        self.pings_received = self.pings_received.saturating_add(1);
    }

    /// Returns the round trip of the ping that this answers.
    pub fn note_pong(&mut self, now: Duration) -> Option<Duration> {
        let oldest = self.unanswered.front_mut()?;
        oldest.count -= 1;
        let Pings {
            sent,
            offset,
            count,
        } = *oldest;
        if count == 0 {
            self.unanswered.pop_front();
        }
        self.confirmed_bytes = offset;
        self.has_answered = true;
        Some(now.saturating_sub(sent))
    }

    pub fn has_answered(&self) -> bool {
        self.has_answered
    }

    pub fn is_dead(&mut self, sample: Sample, timeouts: Timeouts) -> bool {
        let oldest = self.unanswered.front().copied();
        if sample.last_received != self.last_received {
            let waited = oldest.map(|ping| sample.last_received.saturating_sub(ping.sent));
            self.delay = sample.rtt.max(waited.unwrap_or_default());
            if sample.crosses_wan {
                let elapsed = sample.last_received.saturating_sub(self.last_received);
                let needed = RECOVERY_MAX.min(self.delay * RECOVERY_ROUND_TRIPS);
                self.recovery = needed.max(self.recovery.saturating_sub(elapsed / 2));
            }
            self.last_received = sample.last_received;
            self.silence = Duration::ZERO;
            return false;
        }
        self.silence += sample.step;
        let mut limit = timeouts.silence + self.delay.max(self.recovery);
        if !self.peer_pings_often(timeouts.ping_interval) {
            // A full socket is handled by the write deadline.
            if sample.is_blocked {
                self.silence = Duration::ZERO;
                return false;
            }
            let ahead = oldest.map_or(0, |ping| ping.offset.saturating_sub(self.confirmed_bytes));
            limit += Duration::from_secs(ahead / BYTES_PER_SECOND_MIN);
        }
        self.silence >= limit.min(timeouts.silence_max)
    }

    /// Whether it has sent at least half as many pings as this end does.
    fn peer_pings_often(&self, interval: Duration) -> bool {
        self.pings_received >= FREQUENT_PINGS_MIN
            && (2 * interval).saturating_mul(self.pings_received) >= self.last_received
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);
    const TIMEOUTS: Timeouts = Timeouts {
        ping_interval: Duration::from_secs(2),
        silence: Duration::from_secs(6),
        silence_max: Duration::from_secs(90),
    };
    const BURST_AT: u64 = 60;

    struct Path {
        peer_pings_every: u64,
        bytes_per_second: u64,
        /// Queued at `BURST_AT`.
        burst_bytes: u64,
        dies_at: u64,
    }

    /// The second at which the connection is closed, if within ten minutes.
    fn closed_at(path: Path) -> Option<u64> {
        let mut liveness = Liveness::default();
        let (mut queued, mut arrived, mut last_received) = (0, 0, Duration::ZERO);
        let mut pings = VecDeque::new();
        (1..600).find(|second| {
            let now = Duration::from_secs(*second);
            queued += u64::from(*second == BURST_AT) * path.burst_bytes;
            if second % 2 == 0 {
                liveness.send_ping(now, queued);
                pings.push_back(queued);
            }
            if *second < path.dies_at {
                arrived = queued.min(arrived + path.bytes_per_second);
                while pings.pop_front_if(|offset| *offset <= arrived).is_some() {
                    liveness.note_pong(now);
                    last_received = now;
                }
                if second % path.peer_pings_every == 0 {
                    liveness.note_ping();
                    last_received = now;
                }
            }
            let sample = Sample {
                now,
                step: SECOND,
                last_received,
                rtt: Duration::ZERO,
                is_blocked: false,
                crosses_wan: true,
            };
            liveness.is_dead(sample, TIMEOUTS)
        })
    }

    #[test]
    fn pongs_match_their_pings_after_a_long_backlog() {
        let mut liveness = Liveness::default();
        for _ in 0..1000 {
            liveness.send_ping(SECOND, 0);
        }
        assert_eq!(liveness.unanswered.len(), UNANSWERED_MAX);
        assert!((0..999).all(|_| liveness.note_pong(SECOND).is_some()));
        liveness.send_ping(2 * SECOND, 0);
        let round_trips = [(); 3].map(|()| liveness.note_pong(3 * SECOND));
        assert_eq!(round_trips, [Some(2 * SECOND), Some(SECOND), None]);
    }

    #[test]
    fn a_wan_link_that_queued_recently_gets_time_for_loss_recovery() {
        for (crosses_wan, silent_from, tolerated) in [(true, 11, 33), (true, 99, 6), (false, 11, 6)]
        {
            let mut liveness = Liveness::default();
            let closed = (1..600u32).find(|&second| {
                let sample = Sample {
                    now: second * SECOND,
                    step: SECOND,
                    last_received: second.min(silent_from) * SECOND,
                    rtt: Duration::from_secs(if second == 1 { 2 } else { 0 }),
                    is_blocked: false,
                    crosses_wan,
                };
                liveness.is_dead(sample, TIMEOUTS)
            });
            assert_eq!(closed, Some(silent_from + tolerated));
        }
    }

    #[test]
    fn a_dead_path_is_noticed_within_the_timeout() {
        for (peer_pings_every, burst_bytes) in [(2, 0), (2, 100_000_000), (30, 0), (30, 3000)] {
            let path = Path {
                peer_pings_every,
                bytes_per_second: u64::MAX / 2,
                burst_bytes,
                dies_at: BURST_AT,
            };
            assert_eq!(closed_at(path), Some(BURST_AT + 4), "{burst_bytes}");
        }
    }

    #[test]
    fn a_busy_path_to_a_peer_that_pings_rarely_is_given_the_longest_timeout() {
        let path = Path {
            peer_pings_every: 30,
            bytes_per_second: u64::MAX / 2,
            burst_bytes: 100_000_000,
            dies_at: BURST_AT,
        };
        assert_eq!(closed_at(path), Some(BURST_AT + 88));
    }

    #[test]
    fn a_backlog_at_50_kbit_is_no_dead_path() {
        for peer_pings_every in [2, 15, 30] {
            let path = Path {
                peer_pings_every,
                bytes_per_second: 6250,
                burst_bytes: 2_000_000,
                dies_at: u64::MAX,
            };
            assert_eq!(closed_at(path), None, "{peer_pings_every}");
        }
    }
}
