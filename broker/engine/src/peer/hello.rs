//! The peer handshake: what a JetStream server says in its route INFO and when it dials a peer.

use consensus::NodeId;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::level::LevelRange;

/// The node id as 16 hex digits, because not every JSON reader keeps 64-bit numbers.
const NODE_KEY: &str = "weir_node";
/// Absent at level 1.
const LEVELS_KEY: &str = "weir_levels";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Hello {
    pub node: NodeId,
    pub levels: LevelRange,
}

impl Hello {
    pub fn encode(&self) -> Value {
        json!({ NODE_KEY: self.node.to_string(), LEVELS_KEY: self.levels })
    }

    /// `None` for a server without JetStream, and for a malformed hello.
    pub fn decode(hello: &Value) -> Option<Hello> {
        let node = u64::from_str_radix(hello.get(NODE_KEY)?.as_str()?, 16).ok()?;
        let levels = hello.get(LEVELS_KEY).map(LevelRange::deserialize);
        Some(Hello {
            node: NodeId(node),
            levels: levels.transpose().ok()?.unwrap_or_default(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::level::Level;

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
        assert_eq!(Hello::decode(&hello.encode()), Some(hello));
        assert!(!hello.levels.overlaps(range(1, 2)));
    }

    #[test]
    fn malformed_levels_are_not_taken_for_level_1() {
        assert_eq!(
            Hello::decode(&json!({"weir_node": "1", "weir_levels": "3"})),
            None
        );
    }
}
