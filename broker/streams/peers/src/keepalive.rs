//! Decides when the network path of a peer connection is dead. Does no I/O.
//!
//! Both ends send a keepalive frame every [`INTERVAL`], and close the connection when no byte has
//! arrived for the timeout. Keepalives do not wait for responses, and any byte counts as activity.
//! So a long round trip, a large frame on a slow link and a slow disk all leave a connection open,
//! while a proxy that only acknowledges TCP does not.
//!
//! Releases before 0.2 send no keepalives. As acceptors they respond to ours like any ping; as
//! dialers they ignore ours.

use std::time::Duration;

/// Time between two keepalives, and between two checks.
pub(super) const INTERVAL: Duration = Duration::from_secs(1);
/// The frame ID of keepalives, which no other request has.
pub(super) const FRAME_ID: u64 = 0;
/// Distinguishes an acceptor's own keepalive from an older release's empty response to ours.
pub(super) const ACCEPTOR_BODY: &[u8] = &[1];

const TIMEOUT_MIN: Duration = Duration::from_secs(5);
/// The timeout covers this many times `max_rtt`, which leaves room for TCP's retransmissions.
const TIMEOUT_ROUND_TRIPS: u32 = 8;
/// An older release is silent while it receives a large request, so the timeout is extended by the
/// transfer time at this rate.
const LEGACY_BYTES_PER_SECOND_MIN: usize = 128 * 1024;

pub(super) fn timeout(max_rtt: Duration) -> Duration {
    TIMEOUT_MIN.max(max_rtt.saturating_mul(TIMEOUT_ROUND_TRIPS))
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Side {
    Dialing,
    Accepting,
}

/// Activity on a connection during one interval.
pub(super) struct Activity {
    /// Bytes arrived, or this end was not reading.
    pub is_alive: bool,
    pub peer_sends_keepalives: bool,
}

/// Measures how long the peer has been silent. Counts intervals instead of reading a clock, so that
/// a pause of this process is not mistaken for the peer's silence.
pub(super) struct IdleTimer {
    side: Side,
    timeout: Duration,
    idle: Duration,
}

impl IdleTimer {
    pub(super) fn new(side: Side, timeout: Duration) -> Self {
        let idle = Duration::ZERO;
        IdleTimer {
            side,
            timeout,
            idle,
        }
    }

    /// Returns the idle time if the path is dead. `largest_request` gives the size of the largest
    /// pending request.
    pub(super) fn check(
        &mut self,
        activity: Activity,
        largest_request: impl FnOnce() -> usize,
    ) -> Option<Duration> {
        if activity.is_alive {
            self.idle = Duration::ZERO;
            return None;
        }
        self.idle += INTERVAL;
        let grace_s = match (activity.peer_sends_keepalives, self.side) {
            (true, _) => 0,
            (false, Side::Dialing) => largest_request() / LEGACY_BYTES_PER_SECOND_MIN,
            // An idle connection from an older release is silent. Our keepalives still refresh
            // firewall state, and TCP closes the connection if they are not acknowledged.
            (false, Side::Accepting) => return None,
        };
        let limit = self.timeout + Duration::from_secs(grace_s as u64);
        (self.idle >= limit).then_some(self.idle)
    }
}
