//! Decides when the path of a peer connection is dead. Pure.
//!
//! Both ends send a keepalive frame every [`INTERVAL`], and close the connection when no byte has arrived for the
//! timeout. Keepalives do not wait for answers, and every byte counts. So a long round trip, a large frame on a
//! narrow link and a slow disk all leave a connection open, while a proxy that only acknowledges TCP does not.
//!
//! Releases before 0.2 send no keepalives. Accepting, they answer ours like any ping. Dialing, they ignore ours.

use std::time::Duration;

/// Time between two keepalives, and between two checks.
pub(super) const INTERVAL: Duration = Duration::from_secs(1);
/// The frame ID of keepalives, which no other request has.
pub(super) const FRAME_ID: u64 = 0;
/// Tells an accepting end's own keepalive from an older release's empty answer to ours.
pub(super) const ACCEPTOR_BODY: &[u8] = &[1];

const TIMEOUT_MIN: Duration = Duration::from_secs(5);
/// The timeout covers this many times `max_rtt`, which leaves room for TCP's retransmissions.
const TIMEOUT_ROUND_TRIPS: u32 = 8;
/// An older release is silent while it receives a large request. It is given time for this rate.
const LEGACY_BYTES_PER_SECOND_MIN: usize = 128 * 1024;

pub(super) fn timeout(max_rtt: Duration) -> Duration {
    TIMEOUT_MIN.max(max_rtt.saturating_mul(TIMEOUT_ROUND_TRIPS))
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Side {
    Dialing,
    Accepting,
}

/// What happened on a connection during one interval.
pub(super) struct Observed {
    /// Bytes arrived, or this end was not reading.
    pub is_alive: bool,
    pub peer_sends_keepalives: bool,
}

/// Counts intervals instead of reading a clock, so that a pause of this process is not taken for the peer's silence.
pub(super) struct Silence {
    side: Side,
    timeout: Duration,
    lasted: Duration,
}

impl Silence {
    pub(super) fn new(side: Side, timeout: Duration) -> Self {
        let lasted = Duration::ZERO;
        Silence {
            side,
            timeout,
            lasted,
        }
    }

    /// Returns how long the silence has lasted if the path is dead. `largest_request` gives the size of the largest
    /// unanswered one.
    pub(super) fn check(
        &mut self,
        observed: Observed,
        largest_request: impl FnOnce() -> usize,
    ) -> Option<Duration> {
        if observed.is_alive {
            self.lasted = Duration::ZERO;
            return None;
        }
        self.lasted += INTERVAL;
        let allowance = match (observed.peer_sends_keepalives, self.side) {
            (true, _) => 0,
            (false, Side::Dialing) => largest_request() / LEGACY_BYTES_PER_SECOND_MIN,
            // An idle connection of an older release is silent. Our keepalives still keep firewalls from
            // forgetting it, and TCP ends it if they are not acknowledged.
            (false, Side::Accepting) => return None,
        };
        let limit = self.timeout + Duration::from_secs(allowance as u64);
        (self.lasted >= limit).then_some(self.lasted)
    }
}
