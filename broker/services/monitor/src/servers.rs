//! The servers that share the system account, known from their heartbeats. Those behind gateways and leafnodes cannot
//! be counted from this server's own links.

use std::collections::{HashMap, VecDeque};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// Servers that are remembered at most; further ones are not counted.
const MAX_SERVERS: usize = 65_536;
/// A longer server ID is ignored. A server's nkey has 56 characters.
const MAX_ID_BYTES: usize = 128;

/// Shutdowns that are remembered.
const MAX_SHUTDOWNS: usize = 64;

#[derive(Default)]
pub struct KnownServers {
    /// When each server was last heard, by ID.
    heard: Mutex<HashMap<String, Instant>>,
    /// The names and IDs of the servers that announced a shutdown, and when; the latest last.
    shutdowns: Mutex<VecDeque<(String, String, Instant)>>,
}

impl KnownServers {
    /// Records a heartbeat. Returns whether the server is new.
    pub fn hear(&self, id: &str, now: Instant) -> bool {
        let mut known = self.heard.lock();
        if let Some(heard) = known.get_mut(id) {
            *heard = now;
            return false;
        }
        let fits = known.len() < MAX_SERVERS && id.len() <= MAX_ID_BYTES;
        fits && known.insert(id.to_owned(), now).is_none()
    }

    pub fn note_shutdown(&self, name: String, id: String, now: Instant) {
        let mut shutdowns = self.shutdowns.lock();
        if shutdowns.len() == MAX_SHUTDOWNS {
            shutdowns.pop_front();
        }
        shutdowns.push_back((name, id, now));
    }

    /// Forgets the shutdown of a server that runs again, so that a later crash is not mistaken for a shutdown.
    pub fn note_running(&self, name: &str, id: &str) {
        self.shutdowns
            .lock()
            .retain(|(other, stopped_id, _)| other != name || stopped_id == id);
    }

    /// When the server of this name announced its shutdown, unless it has run since.
    pub(crate) fn shutdown_of(&self, name: &str) -> Option<Instant> {
        let shutdowns = self.shutdowns.lock();
        shutdowns
            .iter()
            .rfind(|(other, ..)| other == name)
            .map(|(.., at)| *at)
    }

    pub fn forget(&self, id: &str) {
        self.heard.lock().remove(id);
    }

    /// Forgets and returns the servers that have been silent for longer than `timeout`.
    pub fn expire(&self, now: Instant, timeout: Duration) -> Vec<String> {
        let mut known = self.heard.lock();
        let silent = known.extract_if(|_, heard| now.duration_since(*heard) > timeout);
        silent.map(|(id, _)| id).collect()
    }

    /// The number of known servers, including `peers` whose heartbeat has not arrived yet.
    pub(crate) fn count_with<'a>(&self, peers: impl Iterator<Item = &'a str>) -> usize {
        let known = self.heard.lock();
        known.len() + peers.filter(|id| !known.contains_key(*id)).count()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_counts_once_until_it_falls_silent() {
        let (servers, start) = (KnownServers::default(), Instant::now());
        let after = |seconds| start + Duration::from_secs(seconds);
        assert!(servers.hear("A", start) && servers.hear("B", start));
        assert!(!servers.hear("B", after(8)));
        assert_eq!(servers.count_with(["B", "C"].into_iter()), 3);
        assert_eq!(servers.expire(after(11), Duration::from_secs(10)), ["A"]);
        assert_eq!(servers.count_with([].into_iter()), 1);
    }
}
