//! A bounded list of sessions, for monitoring.

use super::Log;
use crate::limits::Stats;
use crate::session::QoS;

pub(crate) const MAX_SESSIONS: usize = 256;
pub(crate) const MAX_SUBSCRIPTIONS: usize = 8;
/// Longer client ids and filters are cut.
const MAX_TEXT_BYTES: usize = 256;

#[derive(Clone, Debug)]
pub struct Listing {
    pub stats: Stats,
    /// Sessions that match, listed or not.
    pub total: usize,
    /// Those with the most undelivered messages first, then by client id.
    pub sessions: Vec<SessionSummary>,
}

#[derive(Clone, Debug)]
pub struct SessionSummary {
    /// For a group, its `$share/NAME/FILTER`.
    pub client_id: String,
    /// The identity of its user, once it has one.
    pub user: Option<String>,
    /// It is the backlog of a shared subscription.
    pub is_group: bool,
    /// The subjects whose messages wait for a permission.
    pub withheld_subjects: usize,
    /// `None` while a device is connected.
    pub disconnected_ms: Option<u64>,
    /// `None` while a device is connected, or if it never expires.
    pub expires_ms: Option<u64>,
    pub has_will: bool,
    pub subscription_count: usize,
    /// The first topic filters.
    pub subscriptions: Vec<(String, QoS)>,
    pub queued: usize,
    pub in_flight: usize,
    /// An estimate for the queued messages and those in flight.
    pub bytes: usize,
}

/// Finds the sessions that hold most. It reads every session's record, so it runs apart from its store.
pub struct Survey {}

impl Survey {
    /// Examines the next few sessions. Returns the result after the last.
    pub fn step(&mut self, _log: &dyn Log) -> Option<Listing> {
        unimplemented!()
    }
}

pub(crate) fn shortened(text: &[u8]) -> String {
    match text.split_at_checked(MAX_TEXT_BYTES) {
        Some((start, [_, ..])) => format!("{}…", String::from_utf8_lossy(start)),
        _ => String::from_utf8_lossy(text).into_owned(),
    }
}
