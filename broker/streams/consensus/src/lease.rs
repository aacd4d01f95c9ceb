//! How long a leader may act as the only one.

use tokio::time::Instant;

/// Whether a replica is guaranteed to be its group's only leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Lease {
    /// The replica does not lead, or another one may lead already.
    Over,
    /// No other replica can lead before this time.
    Until(Instant),
    /// The group has no other replica that could lead.
    Endless,
}

impl Lease {
    /// Whether the lease is valid now.
    pub fn holds(&self) -> bool {
        match self {
            Lease::Over => false,
            Lease::Until(end) => Instant::now() < *end,
            Lease::Endless => true,
        }
    }
}
