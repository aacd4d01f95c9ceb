//! Decides which of the servers that the meta state lists are full members.

use std::collections::BTreeSet;

use consensus::{Group, NodeId};
use replicas::meta::MetaState;

use super::Servers;

/// The voters once any membership change under way has ended.
pub(crate) fn final_voters(group: &Group) -> BTreeSet<NodeId> {
    group.voter_sets().pop().unwrap_or_default()
}

/// The voters and the online servers, from which full membership is derived.
pub struct Standing {
    voters: BTreeSet<NodeId>,
    online: BTreeSet<NodeId>,
}

impl Standing {
    pub fn of(servers: &Servers) -> Standing {
        let online = servers.env.peers.online().into_iter();
        let group = servers.meta.group();
        Standing {
            voters: group.as_ref().map(final_voters).unwrap_or_default(),
            online: online.chain([servers.env.node()]).collect(),
        }
    }

    pub fn is_voter(&self, node: NodeId) -> bool {
        self.voters.contains(&node)
    }

    /// The store that has taken over the server name of `node`, or is being admitted under it.
    pub(crate) fn successor(&self, meta: &MetaState, node: NodeId) -> Option<NodeId> {
        let rank = |node: NodeId| (self.online.contains(&node), self.is_voter(node));
        let namesakes = meta.namesakes(node);
        let best = namesakes.max_by_key(|other| rank(*other))?;
        (self.online.contains(&best) && rank(best) > rank(node)).then_some(best)
    }

    /// Whether the server is listed, and is neither being removed nor being replaced.
    pub fn is_member(&self, meta: &MetaState, node: NodeId) -> bool {
        meta.servers().contains_key(&node)
            && !meta.retiring().contains(&node)
            && self.successor(meta, node).is_none()
    }

    /// The servers to remove, each with the one that takes its replicas.
    pub(crate) fn removals(&self, meta: &MetaState) -> Vec<(NodeId, Option<NodeId>)> {
        let replaced = meta.servers().keys().filter_map(|node| {
            let successor = self.successor(meta, *node)?;
            (self.is_voter(successor) && !self.is_voter(*node)).then_some((*node, Some(successor)))
        });
        let retiring = meta.retiring().iter().map(|node| (*node, None));
        replaced.chain(retiring).collect()
    }
}

#[cfg(test)]
mod tests {
    use replicas::meta::ServerFacts;

    use super::*;
    use replicas::meta::MetaCommand;

    /// Stores 1 and 3 are both called `a`.
    fn next_removal(voters: &[u64], online: &[u64]) -> Option<(u64, u64)> {
        let mut meta = MetaState::default();
        for (node, name) in [(1, "a"), (2, "b"), (3, "a")] {
            let facts = ServerFacts {
                name: name.to_owned(),
                tags: Vec::new(),
                max_file_bytes: 0,
                max_memory_bytes: 0,
                start: 0,
            };
            let node = NodeId(node);
            meta.apply(MetaCommand::PutServer { node, facts });
        }
        let standing = Standing {
            voters: voters.iter().copied().map(NodeId).collect(),
            online: online.iter().copied().map(NodeId).collect(),
        };
        let (node, successor) = *standing.removals(&meta).first()?;
        Some((node.0, successor?.0))
    }

    #[test]
    fn a_store_is_replaced_only_by_an_online_voter_of_its_name() {
        assert_eq!(next_removal(&[2, 3], &[2, 3]), Some((1, 3)));
        assert_eq!(next_removal(&[2, 3], &[1, 2, 3]), Some((1, 3)));
        assert_eq!(next_removal(&[2, 3], &[2]), None);
        // The admission has not changed the voters yet.
        assert_eq!(next_removal(&[1, 2], &[2, 3]), None);
        assert_eq!(next_removal(&[1, 2], &[2]), None);
        assert_eq!(next_removal(&[1, 2], &[1, 2]), Some((3, 1)));
        // Server 2 is rejoining after corruption.
        assert_eq!(next_removal(&[1, 3], &[1, 2, 3]), None);
    }
}
