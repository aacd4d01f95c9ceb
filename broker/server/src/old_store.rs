//! Keeps a cluster member's store untouched while it is below the floor, until a quorum of its cluster has been upgraded.
//!
//! Such a store cannot work beside the release that wrote it. If this server is the only one to be upgraded, it must be
//! able to go back, so it only reads. It announces that it waits, and counts the peers that do the same.
//! Opening the store proves nothing yet: the engine opens streams only once a quorum has committed the raise.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, bail};
use consensus::NodeId;
use consensus::formation::{ClusterId, Identity};
use engine::StoredMeta;
use engine::level::Level;
use engine::meta::META_GROUP;
use engine::peer::Hello;
use serde_json::json;
use settings::Options;
use sockets::{Hub, RouteEvent};
use storage::fs::FileSystem;
use storage::wal::Peek;

/// The key of a waiting store's node ID in the route INFO. Older releases take the server for one without JetStream.
const WAITING_KEY: &str = "weir_awaits_upgrade";
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The first release that supports [`Level::FLOOR`].
const FLOOR_RELEASE: &str = "0.4.0";

/// Refuses a `max_feature_level` that this release cannot keep.
pub fn refuse_pin(options: &Options) -> anyhow::Result<()> {
    let floor = Level::FLOOR;
    match options.jetstream.max_feature_level.map(Level) {
        Some(pinned) if pinned < floor => bail!(
            "max_feature_level is {pinned}, but this release needs feature level {floor}. Remove the option while \
             all servers run Weir {FLOOR_RELEASE}, or stop all servers and start this release without it"
        ),
        _ => Ok(()),
    }
}

/// Whether a peer belongs to a cluster that is below the floor, whichever release it runs.
pub fn is_announced_by(peer: &RouteEvent) -> bool {
    waiting_node(peer).is_some() || Hello::decode(&peer.extra).is_some_and(|it| it.is_below_floor())
}

fn waiting_node(peer: &RouteEvent) -> Option<NodeId> {
    let digits = peer.extra[WAITING_KEY].as_str()?;
    u64::from_str_radix(digits, 16).ok().map(NodeId)
}

/// A cluster member's store that has not recorded the floor.
#[derive(Debug, Clone)]
pub struct OldStore {
    node: NodeId,
    cluster: ClusterId,
    level: Level,
    /// The last voters of the meta group that it knows.
    voters: BTreeSet<NodeId>,
}

impl OldStore {
    /// `None` if the store has reached the floor, or belongs to no cluster. Changes nothing.
    pub fn inspect(
        fs: &Arc<dyn FileSystem>,
        log_dir: &Path,
        identity: &Identity,
        meta: Option<StoredMeta>,
    ) -> anyhow::Result<Option<OldStore>> {
        let level = meta.as_ref().map_or(Level::BASE, |meta| meta.level);
        let Some(membership) = identity.cluster.as_ref().filter(|_| level < Level::FLOOR) else {
            return Ok(None);
        };
        // The checkpoint alone will not do, because it can be much older than the last change of the voters.
        let log = Peek::open(fs.clone(), log_dir, META_GROUP)
            .with_context(|| format!("cannot read the WAL in {}", log_dir.display()))?;
        let voters = match consensus::stored_voters(&log, meta.map(|meta| meta.seal)) {
            None => membership.founders.clone(),
            // It has continued as a standalone server.
            Some(voters) if voters.is_empty() => [identity.node].into(),
            Some(voters) => voters,
        };
        Ok(Some(OldStore {
            node: identity.node,
            cluster: membership.cluster,
            level,
            voters,
        }))
    }

    pub fn announce(&self, hub: &Arc<Hub>) {
        let node = self.node.to_string();
        hub.routes.set_info_extra(json!({ WAITING_KEY: node }));
    }

    /// Whether a quorum has been upgraded, or a peer has already opened its store. That peer may know of later changes
    /// of the voters, or of a forced recovery that replaces this store. It may also be of a cluster that was founded
    /// while this server was away, and that must learn of this store.
    pub fn may_open(&self, peers: &[RouteEvent]) -> bool {
        let has_opened = |hello: Hello| hello.lineage.cluster.is_some() && !hello.is_below_floor();
        self.upgraded(peers) >= self.quorum()
            || peers
                .iter()
                .any(|peer| Hello::decode(&peer.extra).is_some_and(has_opened))
    }

    /// Returns once the store may be opened. Until then it logs each change of the reason.
    pub async fn wait(&self, hub: &Hub) {
        let mut logged = String::new();
        loop {
            let peers = hub.routes.peers();
            if self.may_open(&peers) {
                return;
            }
            let reason = self.explain(&peers);
            if reason != logged {
                match older_servers(&peers).is_empty() {
                    true => tracing::warn!("{reason}"),
                    false => tracing::error!("{reason}"),
                }
                logged = reason;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// What the store waits for, and what an administrator can do.
    pub fn explain(&self, peers: &[RouteEvent]) -> String {
        let floor = Level::FLOOR;
        let older = match older_servers(peers).join(", ") {
            names if names.is_empty() => String::new(),
            names => format!(" These servers are below that level: {names}."),
        };
        format!(
            "JetStream is off and its store is untouched: the store is at feature level {}, and this release needs \
             level {floor}.{older} The level rises once {} servers of cluster {} run this release, and {} do. Either \
             stop all servers and start this release on them, or put the previous release back and upgrade release \
             by release, to Weir {FLOOR_RELEASE} at level {floor}",
            self.level,
            self.quorum(),
            self.cluster,
            self.upgraded(peers),
        )
    }

    fn quorum(&self) -> usize {
        self.voters.len() / 2 + 1
    }

    /// Counts the voters that run this release. A founder may do so without knowing yet that its cluster exists.
    fn upgraded(&self, peers: &[RouteEvent]) -> usize {
        let running = |peer: &RouteEvent| {
            let hello = Hello::decode(&peer.extra)?;
            (hello.levels.min >= Level::FLOOR).then_some(hello.node)
        };
        let others = peers
            .iter()
            .filter_map(|peer| waiting_node(peer).or_else(|| running(peer)));
        let nodes = BTreeSet::from_iter(others.chain([self.node]));
        self.voters.intersection(&nodes).count()
    }
}

/// The names of the peers that run JetStream below the floor, sorted.
fn older_servers(peers: &[RouteEvent]) -> Vec<&str> {
    let is_older = |peer: &&RouteEvent| {
        Hello::decode(&peer.extra).is_some_and(|hello| hello.levels.min < Level::FLOOR)
    };
    let mut names = Vec::from_iter(
        peers
            .iter()
            .filter(is_older)
            .map(|it| it.server_name.as_str()),
    );
    names.sort_unstable();
    names
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    const CLUSTER: ClusterId = ClusterId(0xc1);

    #[derive(Debug, Clone, Copy, PartialEq)]
    enum Peer {
        Down,
        Older,
        /// The last release, pinned below the floor.
        Pinned,
        Waiting,
        /// A waiting store that is no voter, such as that of a removed server.
        Removed,
        /// A waiting copy of this server's store.
        Copied,
        /// This release with an empty store, under a node ID that is no voter.
        Empty,
        /// This release, before it has learned that it is a founder.
        Founder,
        Opened,
    }

    fn announcement(node: u64, peer: Peer) -> Option<RouteEvent> {
        let hello = |node: u64, min: Level, max: Level, lineage: Value| {
            let levels = json!({"min": min, "max": max});
            json!({"weir_node": format!("{node:x}"), "weir_levels": levels, "weir_lineage": lineage})
        };
        let floor = Level::FLOOR;
        let below = Level(floor.0 - 1);
        let member = json!([CLUSTER.to_string()]);
        let extra = match peer {
            Peer::Down => return None,
            Peer::Older => hello(node, below, below, member),
            Peer::Pinned => hello(node, below, floor, member),
            Peer::Waiting => json!({ WAITING_KEY: NodeId(node).to_string() }),
            Peer::Removed => json!({ WAITING_KEY: NodeId(node + 100).to_string() }),
            Peer::Copied => json!({ WAITING_KEY: NodeId(0).to_string() }),
            Peer::Empty => hello(node + 100, floor, floor, json!([])),
            Peer::Founder => hello(node, floor, floor, json!([])),
            Peer::Opened => hello(node, floor, floor, member),
        };
        Some(RouteEvent {
            server_id: String::new(),
            server_name: format!("n{node}"),
            extra,
            address: String::new(),
            up: true,
        })
    }

    #[test]
    fn a_store_opens_only_with_an_upgraded_majority_or_after_a_peer() {
        use Peer::*;
        const ALL: [Peer; 9] = [
            Down, Older, Pinned, Waiting, Removed, Copied, Empty, Founder, Opened,
        ];
        for size in 1..=5 {
            let store = OldStore {
                node: NodeId(0),
                cluster: CLUSTER,
                level: Level::BASE,
                voters: (0..size).map(NodeId).collect(),
            };
            for case in 0..ALL.len().pow(size as u32 - 1) {
                let kind = |node: u64| ALL[case / ALL.len().pow(node as u32 - 1) % ALL.len()];
                let kinds = Vec::from_iter((1..size).map(kind));
                let peers =
                    Vec::from_iter((1..size).filter_map(|node| announcement(node, kind(node))));
                let upgraded = 1 + kinds
                    .iter()
                    .filter(|it| matches!(it, Waiting | Founder))
                    .count();
                let expected = kinds.contains(&Opened) || 2 * upgraded as u64 > size;
                assert_eq!(store.may_open(&peers), expected, "{kinds:?}");
            }
        }
    }

    #[test]
    fn the_explanation_names_the_older_servers_and_both_remedies() {
        let store = OldStore {
            node: NodeId(0),
            cluster: CLUSTER,
            level: Level(3),
            voters: (0..5).map(NodeId).collect(),
        };
        let peers = [(3, Peer::Older), (1, Peer::Pinned), (2, Peer::Waiting)];
        let peers = Vec::from_iter(
            peers
                .into_iter()
                .filter_map(|(node, peer)| announcement(node, peer)),
        );
        let text = store.explain(&peers);
        for part in [
            "at feature level 3",
            "below that level: n1, n3.",
            "once 3 servers of cluster ",
            "run this release, and 2 do",
            "stop all servers",
            "release by release",
        ] {
            assert!(text.contains(part), "{text}");
        }
        assert!(peers.iter().all(is_announced_by));
    }
}
