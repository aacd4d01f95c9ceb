//! A bounded list of sessions, for monitoring.

use std::cmp::Reverse;

use memchr::memmem::Finder;

use super::Store;
use super::state::Session;
use crate::limits::Stats;
use crate::session::QoS;
use crate::topic;

const MAX_SESSIONS: usize = 256;
const MAX_SUBSCRIPTIONS: usize = 8;
/// Longer client ids and filters are cut.
const MAX_TEXT_BYTES: usize = 256;

#[derive(Debug)]
pub struct Listing {
    pub stats: Stats,
    /// Sessions that match, listed or not.
    pub total: usize,
    /// Those with the most undelivered messages first, then by client id.
    pub sessions: Vec<SessionSummary>,
}

#[derive(Debug)]
pub struct SessionSummary {
    pub client_id: String,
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
    /// Of the queued messages and those in flight.
    pub bytes: usize,
}

impl Store {
    /// The sessions whose client id contains `filter`.
    pub fn list(&self, filter: &str) -> Listing {
        let finder = Finder::new(filter);
        let mut found: Vec<_> = (self.state.sessions.values())
            .filter(|session| finder.find(&session.client_id).is_some())
            .map(|session| &**session)
            .collect();
        let total = found.len();
        if total > MAX_SESSIONS {
            found.select_nth_unstable_by_key(MAX_SESSIONS, |session| rank(session));
            found.truncate(MAX_SESSIONS);
        }
        found.sort_unstable_by_key(|session| rank(session));
        Listing {
            stats: self.stats(),
            total,
            sessions: found.into_iter().map(summarize).collect(),
        }
    }
}

fn rank(session: &Session) -> (Reverse<usize>, &[u8]) {
    let undelivered = session.queue.len() + session.flights.len();
    (Reverse(undelivered), &session.client_id)
}

fn summarize(session: &Session) -> SessionSummary {
    let status = &session.status;
    let is_offline = status.owner.is_none();
    let subscriptions = session.subscriptions.iter().take(MAX_SUBSCRIPTIONS);
    SessionSummary {
        client_id: shortened(&session.client_id),
        disconnected_ms: is_offline.then_some(status.detached_ms),
        expires_ms: status.expires_ms().filter(|_| is_offline),
        has_will: status.will.is_some(),
        subscription_count: session.subscriptions.len(),
        subscriptions: subscriptions
            .map(|(filter, options)| (shortened(&topic::from_filter(filter)), options.qos))
            .collect(),
        queued: session.queue.len(),
        in_flight: session.flights.len(),
        bytes: session.queued_bytes,
    }
}

fn shortened(text: &[u8]) -> String {
    match text.split_at_checked(MAX_TEXT_BYTES) {
        Some((start, [_, ..])) => format!("{}…", String::from_utf8_lossy(start)),
        _ => String::from_utf8_lossy(text).into_owned(),
    }
}
