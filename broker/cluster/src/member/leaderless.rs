//! Detects that JetStream has had no meta leader for some time.
//!
//! Every server of a cluster gets every API request, and the responsible leader responds. A server that cannot serve
//! must not be quick to send an error, because clients accept the first response.

use std::time::Duration;

use consensus::Group;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::LocalMember;

/// How long there must be no leader before clients get an error. nats-server waits as long.
const LEADERLESS_AFTER: Duration = Duration::from_secs(10);

/// The time since which no leader has been known.
#[derive(Default)]
pub struct Leaderless(Mutex<Option<Instant>>);

impl Leaderless {
    fn note(&self, is_led: bool) {
        let mut since = self.0.lock();
        match is_led {
            true => *since = None,
            false => {
                since.get_or_insert_with(Instant::now);
            }
        }
    }

    fn lasts(&self) -> bool {
        let since = *self.0.lock();
        since.is_some_and(|since| since.elapsed() >= LEADERLESS_AFTER)
    }
}

impl LocalMember {
    /// Checks for a meta leader. A clustered server calls it periodically.
    pub fn look_for_leader(&self, is_member: bool) {
        let is_led = match self.is_ready() {
            true => self.has_meta_leader(),
            // This server's meta replica is not open yet. Assume that there is a leader if it is connected to other members.
            false => is_member && !self.servers.connected().is_empty(),
        };
        self.leaderless.note(is_led);
    }

    fn has_meta_leader(&self) -> bool {
        // A leader stays in its role when it loses its quorum.
        let has_quorum = |group: Group| group.hears_majority() != Some(false);
        self.servers.meta_leader().is_some() && self.servers.meta.group().is_none_or(has_quorum)
    }

    /// Whether to tell clients that JetStream is not available.
    pub fn is_unavailable(&self) -> bool {
        match self.servers.env.is_clustered() {
            // A leader may have been elected since the last periodic check, and health reports would already show it.
            // So check again.
            true => {
                self.leaderless.lasts() && !(self.is_ready() && self.has_meta_leader())
                    || self.suspension().is_some()
            }
            false => !self.is_ready(),
        }
    }
}
