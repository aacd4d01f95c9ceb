//! Detects that JetStream has had no meta leader for some time.
//!
//! Every server of a cluster gets every API request, and the responsible leader responds. A server that cannot serve
//! must not be quick to send an error, because clients accept the first response.

use std::time::Duration;

use consensus::Group;
use tokio::time::Instant;

use super::LocalMember;

/// How long there must be no leader before clients get an error. nats-server waits as long.
const LEADERLESS_AFTER: Duration = Duration::from_secs(10);

impl LocalMember {
    /// Checks for a meta leader. A clustered server calls it periodically.
    pub fn look_for_leader(&self, is_member: bool) {
        let is_led = match self.has_started() {
            true => self.is_in_meta_group() && self.has_meta_leader(),
            // This server's meta replica is not open yet. Assume that there is a leader if it is connected to other members.
            false => is_member && !self.servers.connected().is_empty(),
        };
        let mut since = self.leaderless_since.lock();
        *since = (!is_led).then(|| since.unwrap_or_else(Instant::now));
    }

    fn has_meta_leader(&self) -> bool {
        // A leader stays in its role when it loses its quorum.
        let has_quorum = |group: Group| group.hears_majority() != Some(false);
        self.servers.meta_leader().is_some() && self.servers.meta.group().is_none_or(has_quorum)
    }

    /// Whether to tell clients that JetStream is not available.
    pub fn is_unavailable(&self) -> bool {
        if !self.servers.env.is_clustered() {
            return !self.is_ready();
        }
        let since = *self.leaderless_since.lock();
        let has_lasted = since.is_some_and(|since| since.elapsed() >= LEADERLESS_AFTER);
        // A leader may have been elected since the last periodic check, and health reports would already show it.
        // So check again.
        has_lasted && !(self.is_ready() && self.has_meta_leader()) || self.is_suspended()
    }
}
