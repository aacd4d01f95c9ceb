//! Where a broker stands, which its node ID encodes in decimal digits.
//!
//! The last digit is the machine, the one before it the cluster ("site"), and the rest counts how often the machine's store was
//! replaced. So 213 is the third store of the third machine in the second cluster.

use consensus::NodeId;

const CLUSTER_NAMES: [&str; 3] = ["C", "D", "E"];
/// The tags of brokers, each with the machines that carry it.
pub const TAGS: [(&str, [u64; 3]); 3] =
    [("low", [1, 2, 3]), ("high", [3, 4, 5]), ("odd", [1, 3, 5])];

/// The first stores of a cluster.
pub fn founders(site: u64, brokers: u64) -> Vec<NodeId> {
    (1..=brokers)
        .map(|machine| NodeId(site * 10 + machine))
        .collect()
}

/// The next store on the same machine.
pub fn successor(node: NodeId) -> NodeId {
    NodeId(node.0 + 100)
}

pub fn site(node: NodeId) -> u64 {
    node.0 % 100 / 10
}

/// Whether two brokers are in the same cluster.
pub fn are_peers(one: NodeId, other: NodeId) -> bool {
    site(one) == site(other)
}

pub fn cluster_name(site: u64) -> &'static str {
    CLUSTER_NAMES[site as usize]
}

/// The server name, which outlasts the store.
pub fn name(node: NodeId) -> String {
    format!("broker-{}", node.0 % 100)
}

pub fn tags(node: NodeId) -> Vec<String> {
    let carried = TAGS
        .iter()
        .filter(|(_, machines)| machines.contains(&(node.0 % 10)));
    carried.map(|(tag, _)| (*tag).to_owned()).collect()
}
