//! Chooses between processes that announce one node id, as a store and its copy do.
//!
//! A peer keeps the process that it has while that one responds. Once it has responded after the other arrived, both
//! are known to have run at the same time, and the peer announces that it refuses the other. The two stores have
//! different histories, so the refusal outlasts the chosen process, unless most meta voters have chosen the other.

use std::collections::BTreeSet;
use std::time::Duration;

use consensus::NodeId;
use engine::Engine;
use peers::Peers;

use super::Links;

const POLL: Duration = Duration::from_millis(100);
const PING_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) async fn run(links: Links, engine: Engine, peers: Peers) {
    loop {
        let waiting = links.table.read().waiting.clone();
        if waiting.is_empty() {
            links.has_waiting.notified().await;
            continue;
        }
        for (server_id, (node, _)) in waiting {
            let was_refused = links.refused.borrow().contains(&server_id);
            let is_refused = if was_refused {
                let voters = meta_voters(&engine);
                let table = links.table.read();
                table.connected.contains_key(&node) || !table.is_outvoted_on(&server_id, &voters)
            } else {
                responds(&links, &peers, node).await
            };
            let Some((node, entry)) = links.table.read().waiting.get(&server_id).cloned() else {
                continue;
            };
            if !is_refused {
                links.refused.send_if_modified(|all| all.remove(&server_id));
                links.connect(node, entry, &engine, &peers);
            } else if links.refused.send_if_modified(|all| all.insert(server_id)) {
                tracing::warn!(
                    server = entry.server_name,
                    address = entry.address,
                    "JetStream peer refused: a process with the same store identity is running"
                );
            }
        }
        tokio::time::sleep(POLL).await;
    }
}

/// Whether the process that this server has chosen for a node answers a ping.
async fn responds(links: &Links, peers: &Peers, node: NodeId) -> bool {
    let current = || links.table.read().location(node);
    let pinged = current().filter(|_| !links.detector.is_suspected(node));
    let timeout = PING_TIMEOUT + links.max_rtt;
    pinged.is_some() && peers.ping(node, timeout).await.is_ok() && current() == pinged
}

/// Empty until this server has opened its meta replica.
pub(super) fn meta_voters(engine: &Engine) -> BTreeSet<NodeId> {
    let voters = engine.meta().group().map(|meta| meta.members().voters);
    voters.unwrap_or_default()
}
