//! Chooses between processes that announce one node id, as a store and its copy do.
//!
//! A peer keeps the process that it has while that one responds. Once it has responded after the other arrived, both
//! are known to have run at the same time, and the peer announces that it refuses the other. The refusal lasts as
//! long as the route, also after the chosen process has stopped: the two stores have different histories.
//!
//! A process that has not entered its cluster has no such claim. It may be the lesser copy, and then yields by itself.

use std::time::Duration;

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
        for (server_id, (node, entry)) in waiting {
            if links.table.read().is_starting(node) && !links.detector.is_suspected(node) {
                continue;
            }
            let current = || links.table.read().location(node);
            let pinged = current().filter(|_| !links.detector.is_suspected(node));
            let timeout = PING_TIMEOUT + links.max_rtt;
            let is_taken =
                pinged.is_some() && peers.ping(node, timeout).await.is_ok() && current() == pinged;
            if links.table.write().waiting.remove(&server_id).is_none() {
                continue;
            }
            if is_taken {
                tracing::warn!(
                    server = entry.server_name,
                    address = entry.address,
                    "JetStream peer refused: a process with the same store identity is running"
                );
                links.refused.send_if_modified(|all| all.insert(server_id));
            } else {
                links.connect(node, entry, &engine, &peers);
            }
        }
        tokio::time::sleep(POLL).await;
    }
}
