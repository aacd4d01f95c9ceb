//! Leafnodes and gateways. A hub may have thousands of leafnodes, so their links are summed, never labelled.

use std::collections::BTreeMap;
use std::time::Duration;

use sockets::{AccountSnapshot, GatewaySnapshot, Hub, LeafRemoteStatus, Traffic};

use super::definitions::*;
use super::sheet::Sheet;
use super::{MAX_REMOTES, OTHER};

pub(super) fn has_leafnodes(hub: &Hub) -> bool {
    let options = hub.leaves.options();
    options.listener.is_some() || !options.remotes.is_empty()
}

pub(super) fn fill(hub: &Hub, accounts: &[AccountSnapshot], sheet: &mut Sheet) {
    if has_leafnodes(hub) {
        fill_leafnodes(hub, accounts, sheet);
    }
    for ((account, address), is_up) in remotes(&hub.leaves.remotes(), MAX_REMOTES) {
        sheet.count(&LEAF_REMOTE_UP, &[account, address], u64::from(is_up));
    }
    for (name, cluster) in clusters(&hub.gateways.snapshots(), MAX_REMOTES) {
        let name = [name];
        sheet.count(&GATEWAY_UP, &name, u64::from(!cluster.is_down));
        sheet.count(&GATEWAY_INBOUND, &name, cluster.inbound);
        sheet.count(&GATEWAY_PENDING, &name, cluster.pending_bytes);
        if let Some(rtt) = cluster.rtt {
            sheet.put(&GATEWAY_RTT, &name, rtt.as_secs_f64());
        }
        sheet.count(&GATEWAY_SENT_MESSAGES, &name, cluster.out_messages);
        sheet.count(&GATEWAY_SENT_BYTES, &name, cluster.out_bytes);
    }
    if hub.gateways.options().is_some() {
        // Not by cluster: a sum over inbound links would drop whenever one of them closes.
        let (messages, bytes) = sum(accounts, |account| account.gateway_in);
        sheet.count(&GATEWAY_RECEIVED_MESSAGES, &[], messages);
        sheet.count(&GATEWAY_RECEIVED_BYTES, &[], bytes);
    }
}

fn fill_leafnodes(hub: &Hub, accounts: &[AccountSnapshot], sheet: &mut Sheet) {
    let links = hub.leaves.snapshots();
    let connections = || links.iter().map(|link| &link.connection);
    sheet.count(&LEAFNODES, &[], links.len() as u64);
    let pending = connections().map(|connection| connection.pending_bytes as u64);
    sheet.count(&LEAF_PENDING, &[], pending.sum());
    if let Some(rtt) = connections().filter_map(|connection| connection.rtt).max() {
        sheet.put(&LEAF_RTT, &[], rtt.as_secs_f64());
    }
    let (messages, bytes) = sum(accounts, |account| account.leaf_in);
    sheet.count(&LEAF_RECEIVED_MESSAGES, &[], messages);
    sheet.count(&LEAF_RECEIVED_BYTES, &[], bytes);
    let (messages, bytes) = sum(accounts, |account| account.leaf_out);
    sheet.count(&LEAF_SENT_MESSAGES, &[], messages);
    sheet.count(&LEAF_SENT_BYTES, &[], bytes);
}

/// Messages and bytes.
fn sum(accounts: &[AccountSnapshot], of: fn(&AccountSnapshot) -> Traffic) -> (u64, u64) {
    let add = |(messages, bytes), one: Traffic| (messages + one.messages, bytes + one.bytes);
    accounts.iter().map(of).fold((0, 0), add)
}

/// By account and first address. Remotes that share labels are up only if all of them are.
fn remotes(all: &[LeafRemoteStatus], max: usize) -> BTreeMap<(&str, &str), bool> {
    let mut remotes = BTreeMap::new();
    for (at, remote) in all.iter().enumerate() {
        let labels = match remote.addresses.first().filter(|_| at < max) {
            Some(address) => (remote.account.as_str(), address.as_str()),
            None => (OTHER, OTHER),
        };
        *remotes.entry(labels).or_insert(true) &= remote.is_connected;
    }
    remotes
}

/// The links with one other cluster, or with all beyond the limit.
#[derive(Default)]
struct Cluster {
    is_down: bool,
    inbound: u64,
    rtt: Option<Duration>,
    pending_bytes: u64,
    out_messages: u64,
    out_bytes: u64,
}

fn clusters(all: &[GatewaySnapshot], max: usize) -> BTreeMap<&str, Cluster> {
    let mut all: Vec<_> = all.iter().collect();
    all.sort_unstable_by_key(|gateway| (!gateway.is_configured, &gateway.name));
    let mut clusters: BTreeMap<&str, Cluster> = BTreeMap::new();
    for (at, gateway) in all.into_iter().enumerate() {
        let name = if at < max { &gateway.name } else { OTHER };
        let cluster = clusters.entry(name).or_default();
        cluster.inbound += gateway.inbound.len() as u64;
        let Some(link) = &gateway.outbound else {
            cluster.is_down = true;
            continue;
        };
        cluster.rtt = cluster.rtt.max(link.connection.rtt);
        cluster.pending_bytes += link.connection.pending_bytes as u64;
        cluster.out_messages += link.connection.out_messages;
        cluster.out_bytes += link.connection.out_bytes;
    }
    clusters
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_down_remote_is_not_hidden_by_shared_labels_or_the_limit() {
        let remote = |address: &str, is_connected| LeafRemoteStatus {
            account: "A".to_owned(),
            addresses: vec![address.to_owned()],
            is_connected,
            error: String::new(),
            migrate_after: None,
        };
        let states = [
            ("a", false),
            ("a", true),
            ("b", true),
            ("c", false),
            ("d", true),
        ];
        let all = states.map(|(address, is_up)| remote(address, is_up));
        let wanted = [
            (("A", "a"), false),
            (("A", "b"), true),
            ((OTHER, OTHER), false),
        ];
        assert_eq!(remotes(&all, 3), wanted.into());
    }

    #[test]
    fn configured_clusters_keep_their_names_beyond_the_limit() {
        let cluster = |(name, is_configured): (&str, bool)| GatewaySnapshot {
            name: name.to_owned(),
            is_configured,
            addresses: Vec::new(),
            outbound: None,
            inbound: Vec::new(),
            error: String::new(),
        };
        let all = [("a", false), ("b", false), ("z", true)].map(cluster);
        let names: Vec<_> = clusters(&all, 1).into_keys().collect();
        assert_eq!(names, [OTHER, "z"]);
    }
}
