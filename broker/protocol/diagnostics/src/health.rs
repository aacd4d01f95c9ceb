//! The pages `/safez` and `/quorumz`, on which the operator bases restarts, removals and forced recoveries.
//!
//! A missing number or flag is an error, because 0 could permit a removal. A field that a release lacks is an `Option`.

use std::collections::BTreeSet;

use primitives::timestamp::Timestamp;
use serde::{Deserialize, Serialize};

/// Blockers that are listed; the rest is only counted.
const BLOCKERS_MAX: usize = 100;

/// The result of the check for one server.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StopSafety {
    pub server: String,
    /// The server's node ID.
    pub peer: String,
    /// The server can be stopped: every replicated stream it holds, and the meta group, has a
    /// quorum of current replicas without it. Streams of one or two replicas do not count, see
    /// [`StopSafety::unreplicated`] and [`StopSafety::paired`].
    pub safe: bool,
    /// The server votes in all its groups, and has everything that they had committed when the check began.
    pub current: bool,
    pub online: bool,
    /// The server's replicas and leaderships are moving away, or have moved.
    pub evacuating: bool,
    /// The server's disk is full, so it acknowledges nothing.
    pub full: bool,
    /// Replicas of streams that it holds.
    pub replicas: usize,
    /// The number of groups that the server leads, including the meta group.
    pub leaders: usize,
    /// Streams with their only replica here, which are unavailable while it is stopped.
    pub unreplicated: usize,
    /// Streams with two current replicas. They pause while it is stopped, and lose nothing.
    pub paired: usize,
    /// The number of groups in which the server's replica is not current, or that have no leader to confirm it.
    pub behind: usize,
    /// The number of groups that prevent stopping the server.
    pub blocked: usize,
    /// The first hundred of those groups.
    pub blockers: Vec<Blocker>,
}

/// A group that relies on the server.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Blocker {
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub account: String,
    /// `_meta_` for the meta group.
    pub stream: String,
    pub reason: String,
}

impl StopSafety {
    /// The result for a server that nothing relies on.
    pub fn unconstrained(server: String) -> StopSafety {
        StopSafety {
            server,
            safe: true,
            current: true,
            online: true,
            ..StopSafety::default()
        }
    }

    pub fn block(&mut self, account: &str, stream: &str, reason: String) {
        self.safe = false;
        self.blocked += 1;
        if self.blockers.len() < BLOCKERS_MAX {
            self.blockers.push(Blocker {
                account: account.to_owned(),
                stream: stream.to_owned(),
                reason,
            });
        }
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuorumReport {
    pub server: String,
    /// The store's node ID. Empty while JetStream is off.
    pub peer: String,
    /// Empty until the server has joined a cluster.
    pub cluster_id: String,
    /// The former cluster IDs that forced recoveries have fenced.
    pub fenced: Vec<String>,
    /// The peer IDs of former members that streams have continued without.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub fenced_stores: Vec<String>,
    /// A description of each server whose store belongs to another cluster.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub conflicts: Vec<String>,
    /// Whether the store may serve. Absent before 0.5.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub store: Option<StoreVerdict>,
    /// This server leads the meta group and is in contact with a majority.
    pub leads: bool,
    /// The index of the last entry in its meta log.
    pub meta_index: u64,
    /// The voters of the meta group.
    pub members: Vec<Member>,
    /// The other clusters of the super-cluster that this server cannot reach.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unreachable_clusters: Vec<String>,
    /// Streams that have fewer replicas than configured, or are still adding some.
    pub under_replicated: usize,
    /// Absent before 0.2.0.
    pub zones: Option<ZoneReport>,
    /// The number of streams with a replica on this server, and the number without one.
    pub held_count: u32,
    pub missing_count: u32,
    /// The lists are filled only on request.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub held: Vec<StreamReport>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub missing: Vec<StreamReport>,
    /// Only the meta leader knows this.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lost_quorum: Option<LostQuorum>,
    /// The replicas and stores that this server has set aside.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub set_aside: Vec<crate::set_aside::Item>,
}

/// What a server does with its store, and why.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoreVerdict {
    pub action: StoreAction,
    /// Empty while the store serves.
    pub reason: String,
    /// What an administrator can do. Empty while the store serves.
    pub remedy: String,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StoreAction {
    #[default]
    Serve,
    /// The store takes no part in its cluster until other servers have answered, or an administrator has acted.
    Wait,
    /// The store was rolled back, and is catching up with its peers.
    Rebuild,
    /// The store is moved aside with its data, and the server joins with an empty one.
    SetAside,
    /// The store is left as it is, and JetStream stays off.
    Refuse,
}

/// The streams that have permanently lost their quorum, and what fencing their lost stores would do.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LostQuorum {
    pub peer_ids: BTreeSet<String>,
    /// The number of streams that would continue from their newest remaining replica, and the number that have none and
    /// would be removed.
    pub kept_count: u32,
    pub removed_count: u32,
    /// The number of streams whose fate is unknown until the servers listed here have responded.
    pub undecided_count: usize,
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub waiting_for: BTreeSet<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub kept: Vec<StreamReport>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub removed: Vec<StreamReport>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    pub name: String,
    pub peer: String,
    pub online: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StreamReport {
    pub account: String,
    pub name: String,
    /// The last message that this server has applied. Its log may hold more.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_seq: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_ts: Option<Timestamp>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ZoneReport {
    /// The zones of the cluster's servers.
    pub names: BTreeSet<String>,
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub servers_without_zone: BTreeSet<String>,
    /// Groups that one zone can stop: the meta group, and streams of three or more replicas. Always 0 in a cluster with
    /// fewer than two zones.
    pub dependent_count: usize,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub dependent: Vec<ZoneDependency>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ZoneDependency {
    pub account: String,
    pub name: String,
    pub zone: String,
}

#[cfg(test)]
mod tests {
    use serde::de::DeserializeOwned;
    use serde_json::{Value, json};

    use super::*;

    fn assert_needs_exactly<T: DeserializeOwned>(mut report: Value) {
        for field in report.as_object().unwrap().keys() {
            let mut partial = report.clone();
            partial.as_object_mut().unwrap().remove(field);
            assert!(T::deserialize(partial).is_err(), "{field}");
        }
        report["of_a_newer_release"] = true.into();
        T::deserialize(report).unwrap();
    }

    #[test]
    fn a_report_needs_exactly_the_fields_of_the_first_release_that_made_it() {
        assert_needs_exactly::<StopSafety>(json!({
            "server": "a", "peer": "1", "safe": false, "current": true, "online": true, "evacuating": false,
            "full": false, "replicas": 1, "leaders": 0, "unreplicated": 0, "paired": 0, "behind": 0, "blocked": 1,
            "blockers": [{"stream": "_meta_", "reason": "no leader"}],
        }));
        assert_needs_exactly::<QuorumReport>(json!({
            "server": "a", "peer": "1", "cluster_id": "aa", "fenced": [], "leads": true, "meta_index": 7,
            "members": [{"name": "a", "peer": "1", "online": true}],
            "under_replicated": 0, "held_count": 1, "missing_count": 0,
        }));
        assert_needs_exactly::<LostQuorum>(
            json!({"peer_ids": ["2"], "kept_count": 1, "removed_count": 0, "undecided_count": 0}),
        );
        assert_needs_exactly::<ZoneReport>(json!({"names": ["a"], "dependent_count": 0}));
    }
}
