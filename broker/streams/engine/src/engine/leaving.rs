//! Graceful shutdown: transfers leaderships and writes checkpoints.

use std::sync::{Arc, Weak};
use std::time::Duration;

use coordination::leader_transfer;
use coordination::meta_group::MetaGroup;
use replicas::env::Env;
use replicas::peer::rpc;

use super::Engine;

/// How long a server that stops waits for acknowledgements of what it proposed.
const SETTLE_MAX: Duration = Duration::from_secs(1);
const SETTLE_POLL: Duration = Duration::from_millis(5);
/// Timeout of the announcement to peers.
const LEAVING_TIMEOUT: Duration = Duration::from_millis(250);

impl Engine {
    /// Tells the other servers that this one is about to stop, and hands over all leaderships.
    pub async fn leave(&self) {
        self.announce_leaving().await;
        leader_transfer::hand_over_all(&self.cluster.servers, &self.cluster.registry, true).await;
    }

    /// Hands over all leaderships and stops all groups.
    pub async fn shutdown(&self) {
        // Transfer the leaderships first, while everything still runs, so that publishers continue with the next leaders.
        self.leave().await;
        // Publishers to the remaining streams get "no responders" instead of a timeout.
        self.env().bus.stop_listening();
        let settled = async {
            for local in self.cluster.registry.all() {
                local.commit_progress().await;
                while !local.is_drained() {
                    tokio::time::sleep(SETTLE_POLL).await;
                }
            }
        };
        tokio::time::timeout(SETTLE_MAX, settled).await.ok();
        self.end_tasks().await;
        for local in self.cluster.registry.all() {
            local.end_leadership(jetstream::consumer::End::ServerShutdown);
            // A pending archive operation must not touch the files of the next start.
            local.replica.end();
        }
        crate::controllers::checkpoints::Checkpointer::new(&self.env, &self.cluster)
            .before_stop()
            .await;
        self.cluster.env.consensus.shutdown().await;
        self.witness.close().await;
    }

    /// Ends all tasks, at a moment when none has a blocking write in progress.
    async fn end_tasks(&self) {
        let replicas = self.cluster.registry.all();
        let mut paused = Vec::new();
        for local in &replicas {
            paused.push(local.replica.pause_repacking().await);
        }
        let mut tasks = self.cluster.tasks.close();
        tasks.shutdown().await;
    }

    /// A guard that shows when this engine has released its store.
    pub fn remains(&self) -> ShutdownGuard {
        ShutdownGuard {
            env: Arc::downgrade(&self.env.common),
            meta: Arc::downgrade(self.meta()),
        }
    }

    /// Tells the other servers that this one stops, so that servers that stop together do not wait
    /// for each other to take their leaderships.
    async fn announce_leaving(&self) {
        let call = |peer| rpc::call(&*self.env.peers, peer, &rpc::Leaving {}, LEAVING_TIMEOUT);
        for call in Vec::from_iter(self.cluster.servers.connected().into_iter().map(call)) {
            call.await;
        }
    }

    /// Stops at once, without handing over or storing anything, as if the server had died.
    pub async fn halt(&self) {
        let mut tasks = self.cluster.tasks.close();
        tasks.abort_all();
        // A pending archive operation must not touch the files of the next start.
        for local in self.cluster.registry.all() {
            local.replica.end();
        }
        self.cluster.env.consensus.halt().await;
    }
}

/// Tracks the references to an engine that was shut down, any of which may still write its files.
#[derive(Clone, Default)]
pub struct ShutdownGuard {
    env: Weak<Env>,
    meta: Weak<MetaGroup>,
}

impl ShutdownGuard {
    /// Whether all references are gone, so that another engine may open the store directory.
    pub fn are_gone(&self) -> bool {
        self.env.strong_count() == 0 && self.meta.strong_count() == 0
    }

    /// Waits until all references are gone.
    pub async fn gone(&self) {
        while !self.are_gone() {
            tokio::time::sleep(SETTLE_POLL).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::testing;

    #[tokio::test]
    async fn a_start_that_overlaps_the_shutdown_leaves_nothing_running() {
        let (engine, start) = testing::lone_server();
        engine.shutdown().await;
        engine.run_meta(start.changes).await;
        let remains = engine.remains();
        drop(engine);
        assert!(remains.are_gone());
    }
}
