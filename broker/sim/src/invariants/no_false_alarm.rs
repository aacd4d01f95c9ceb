//! No replica is reported to differ from another, unless a majority has lost what it acknowledged.

use crate::cluster::Cluster;
use crate::plan::Plan;

pub fn false_alarms(plan: &Plan, cluster: &Cluster) -> Vec<String> {
    let brokers = cluster.brokers.values().filter(|_| !plan.may_diverge);
    let alarmed = brokers.filter(|broker| broker.differences() > 0);
    let describe = |node: u64| format!("no false alarm: a replica of broker {node} differs");
    alarmed.map(|broker| describe(broker.node().0)).collect()
}
