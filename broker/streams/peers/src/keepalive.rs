//! Decides when the network path of a peer connection is dead. Does no I/O.
//!
//! Both ends send a keepalive frame every [`INTERVAL`], and close the connection when no byte has
//! arrived for the timeout. Keepalives do not wait for responses, and any byte counts as activity.
//! So a long round trip, a large frame on a slow link and a slow disk all leave a connection open,
//! while a proxy that only acknowledges TCP does not.

use std::time::Duration;

/// Time between two keepalives, and between two checks.
pub(super) const INTERVAL: Duration = Duration::from_secs(1);
/// The frame ID of keepalives, which no other request has.
pub(super) const FRAME_ID: u64 = 0;
/// The body of an acceptor's keepalive. Without it, release 0.4.0 would take longer to detect a dead path.
pub(super) const ACCEPTOR_BODY: &[u8] = &[1];

const TIMEOUT_MIN: Duration = Duration::from_secs(5);
/// The timeout covers this many times `max_rtt`, which leaves room for TCP's retransmissions.
const TIMEOUT_ROUND_TRIPS: u32 = 8;

pub(super) fn timeout(max_rtt: Duration) -> Duration {
    TIMEOUT_MIN.max(max_rtt.saturating_mul(TIMEOUT_ROUND_TRIPS))
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Side {
    Dialing,
    Accepting,
}

/// Measures how long the peer has been silent. Counts intervals instead of reading a clock, so that
/// a pause of this process is not mistaken for the peer's silence.
pub(super) struct IdleTimer {
    timeout: Duration,
    idle: Duration,
}

impl IdleTimer {
    pub(super) fn new(timeout: Duration) -> Self {
        IdleTimer {
            timeout,
            idle: Duration::ZERO,
        }
    }

    /// Returns the idle time if the path is dead. `is_alive` means that bytes arrived during the last interval, or that
    /// this end was not reading.
    pub(super) fn check(&mut self, is_alive: bool) -> Option<Duration> {
        if is_alive {
            self.idle = Duration::ZERO;
            return None;
        }
        self.idle += INTERVAL;
        (self.idle >= self.timeout).then_some(self.idle)
    }
}
