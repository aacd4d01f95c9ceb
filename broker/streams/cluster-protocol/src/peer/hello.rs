//! The peer handshake: what a JetStream server says in its route INFO and when it dials a peer.

use std::collections::BTreeSet;

use consensus::NodeId;
use consensus::formation::{ClusterId, Identity};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::foreign::StoreState;
use crate::level::{Level, LevelRange};

/// The node id as 16 hex digits, because not every JSON reader keeps 64-bit numbers.
const NODE_KEY: &str = "weir_node";
/// The key of the supported feature levels. It is omitted at level 1.
const LEVELS_KEY: &str = "weir_levels";

/// The key of the store's lineage.
const LINEAGE_KEY: &str = "weir_lineage";
/// The key of the fenced stores. It is omitted if there are none.
const FENCED_STORES_KEY: &str = "weir_fenced_stores";
/// The keys of the store's state flags. Each is omitted unless it is true.
const EMPTY_KEY: &str = "weir_empty";
const RECOVERED_KEY: &str = "weir_recovered";
/// The key of the store's newest mark. It is omitted once the store has entered its cluster.
const WAITS_AT_KEY: &str = "weir_waits_at";
/// The key of the refused duplicates. It is omitted if there are none.
const DUPLICATES_KEY: &str = "weir_duplicates";

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Hello {
    pub node: NodeId,
    pub levels: LevelRange,
    pub lineage: Lineage,
    pub store: StoreState,
    /// The server ids of processes that are refused, because another running process has their node id.
    pub duplicates: BTreeSet<String>,
}

/// The cluster that a store belongs to, and the earlier clusters that it replaced through forced recoveries.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Lineage {
    pub cluster: Option<ClusterId>,
    pub fenced: BTreeSet<ClusterId>,
    /// Former members that streams have continued without.
    pub fenced_stores: BTreeSet<NodeId>,
}

impl Lineage {
    pub fn of(identity: &Identity) -> Lineage {
        let membership = identity.cluster.as_ref();
        membership.map_or_else(Lineage::default, |membership| Lineage {
            cluster: Some(membership.cluster),
            fenced: membership.fenced.clone(),
            fenced_stores: BTreeSet::new(),
        })
    }

    /// Whether the other store belongs to a cluster that this one replaced.
    pub fn fences(&self, other: &Lineage) -> bool {
        other.cluster.is_some_and(|id| self.fenced.contains(&id))
    }

    /// Adds the lineage to a hello. The store's own cluster comes first, and the list is empty until it has one.
    fn encode(&self, hello: &mut Value) {
        let ids = self.cluster.iter().chain(&self.fenced);
        hello[LINEAGE_KEY] = ids.map(ClusterId::to_string).collect();
        if !self.fenced_stores.is_empty() {
            hello[FENCED_STORES_KEY] = self.fenced_stores.iter().map(NodeId::to_string).collect();
        }
    }

    fn decode(hello: &Value) -> Option<Lineage> {
        let ids = |key: &str| -> Option<Vec<u64>> {
            let id = |id: &Value| u64::from_str_radix(id.as_str()?, 16).ok();
            hello.get(key)?.as_array()?.iter().map(id).collect()
        };
        let mut clusters = ids(LINEAGE_KEY)?.into_iter().map(ClusterId);
        let stores = ids(FENCED_STORES_KEY).unwrap_or_default();
        Some(Lineage {
            cluster: clusters.next(),
            fenced: clusters.collect(),
            fenced_stores: stores.into_iter().map(NodeId).collect(),
        })
    }
}

impl Hello {
    pub fn encode(&self) -> Value {
        let mut hello = json!({ NODE_KEY: self.node.to_string(), LEVELS_KEY: self.levels });
        self.lineage.encode(&mut hello);
        if self.store.is_empty {
            hello[EMPTY_KEY] = true.into();
        }
        if self.store.is_recovered {
            hello[RECOVERED_KEY] = true.into();
        }
        if let Some(number) = self.store.waits_at {
            hello[WAITS_AT_KEY] = number.into();
        }
        if !self.duplicates.is_empty() {
            hello[DUPLICATES_KEY] = json!(self.duplicates);
        }
        hello
    }

    /// Whether the server belongs to a cluster that it has not seen reach the floor.
    pub fn is_below_floor(&self) -> bool {
        self.lineage.cluster.is_some() && self.levels.min < Level::FLOOR
    }

    /// `None` for a server without JetStream, and for a malformed hello.
    pub fn decode(hello: &Value) -> Option<Hello> {
        let node = u64::from_str_radix(hello.get(NODE_KEY)?.as_str()?, 16).ok()?;
        let levels = hello.get(LEVELS_KEY).map(LevelRange::deserialize);
        Some(Hello {
            node: NodeId(node),
            levels: levels.transpose().ok()?.unwrap_or_default(),
            lineage: Lineage::decode(hello).unwrap_or_default(),
            store: StoreState {
                is_empty: hello[EMPTY_KEY] == true,
                is_recovered: hello[RECOVERED_KEY] == true,
                waits_at: hello[WAITS_AT_KEY].as_u64(),
            },
            duplicates: Deserialize::deserialize(&hello[DUPLICATES_KEY]).unwrap_or_default(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn range(min: u32, max: u32) -> LevelRange {
        LevelRange {
            min: Level(min),
            max: Level(max),
        }
    }

    #[test]
    fn a_hello_without_levels_is_level_1() {
        let hello = Hello::decode(&json!({"weir_node": "00000000000000ff"})).unwrap();
        assert_eq!((hello.node, hello.levels), (NodeId(255), range(1, 1)));
        assert!(hello.levels.overlaps(range(1, 2)));
        assert!(!hello.levels.overlaps(range(2, 2)));
    }

    #[test]
    fn later_releases_may_add_fields() {
        let hello = json!({"weir_node": "1", "weir_levels": {"min": 3, "max": 4, "x": 0}, "y": 0});
        let hello = Hello::decode(&hello).unwrap();
        assert_eq!(hello.levels, range(3, 4));
        assert_eq!(Hello::decode(&hello.encode()).as_ref(), Some(&hello));
        assert!(!hello.levels.overlaps(range(1, 2)));
    }

    #[test]
    fn a_recovered_cluster_fences_only_those_that_it_replaced() {
        let lineage = |ids: &[&str]| {
            let hello = Hello::decode(&json!({"weir_node": "1", "weir_lineage": ids})).unwrap();
            assert_eq!(Hello::decode(&hello.encode()).as_ref(), Some(&hello));
            hello.lineage
        };
        let (old, new) = (lineage(&["a"]), lineage(&["b", "a"]));
        assert!(new.fences(&old) && !old.fences(&new));
        for other in [&[][..], &["b", "a"], &["c"]] {
            assert!(!new.fences(&lineage(other)), "{other:?}");
        }
    }

    #[test]
    fn malformed_levels_are_not_taken_for_level_1() {
        assert_eq!(
            Hello::decode(&json!({"weir_node": "1", "weir_levels": "3"})),
            None
        );
    }
}
