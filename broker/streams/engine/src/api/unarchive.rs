//! Prepares the updates that take a stream out of the archive.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use consensus::NodeId;
use coordination::Registry;
use futures::future::join_all;
use jetstream::config::Storage;
use jetstream::{ApiError, StreamConfig};
use replicas::archive::{AFTER_KEY, may_archive, reads_content};
use replicas::env::StorageEnv;
use replicas::meta::Assignment;
use replicas::peer::rpc;
use replicas::replica::archive::{self, recall};

/// How long a peer may take, apart from its downloads.
const RPC_TIMEOUT: Duration = Duration::from_millis(1500);

/// What must be prepared before an update is proposed.
#[derive(PartialEq, Eq)]
pub(super) struct Preparation {
    pub group: u64,
    /// The servers that have a replica before or after the update.
    pub nodes: BTreeSet<NodeId>,
    /// How many of them have one before.
    pub holders: usize,
    pub needs_recall: bool,
}

pub(super) fn is_needed(old: &StreamConfig, new: &StreamConfig) -> bool {
    may_archive(old) && !may_archive(new)
        || new.storage == Storage::File && !reads_content(old) && reads_content(new)
}

impl Preparation {
    /// Checks that every server has space for the stream, and recalls the segments if the update depends on them.
    pub(crate) async fn run(&self, env: &StorageEnv, registry: &Registry) -> Result<(), ApiError> {
        let (peers, group) = (&*env.peers, self.group);
        let ask = async |node| match node == env.node() {
            true => Some(capacity(env, registry, group)),
            false if !peers.is_online(node) => None,
            false => rpc::call(peers, node, &rpc::StreamCapacity { group }, RPC_TIMEOUT).await,
        };
        let replies = join_all(self.nodes.clone().into_iter().map(ask)).await;
        let (mut nodes, mut capacities) = (Vec::new(), Vec::new());
        for (node, reply) in self.nodes.iter().zip(replies) {
            nodes.extend(reply.is_some().then_some(*node));
            capacities.extend(reply);
        }
        if nodes.is_empty() {
            return Err(ApiError::CLUSTER_NOT_AVAIL);
        }
        self.check_space(&capacities)?;
        let timeout = recall::WAIT_MAX + RPC_TIMEOUT;
        let ask = async |node| match node == env.node() {
            true => recall_segments(registry, group).await,
            false => {
                rpc::call(peers, node, &rpc::RecallSegments { group }, timeout).await == Some(true)
            }
        };
        if self.needs_recall && join_all(nodes.into_iter().map(ask)).await.contains(&false) {
            return Err(ApiError::stream_general_error(explain(
                "their download has not finished; repeat the update, and run weir doctor if weir_archive_bytes does not fall",
            )));
        }
        Ok(())
    }

    fn check_space(&self, capacities: &[rpc::Capacity]) -> Result<(), ApiError> {
        if !capacities.iter().any(|it| it.uses_archive) {
            return Ok(());
        }
        let all = || capacities.iter();
        let needed = all().map(|it| it.stream_bytes).fold(0, u64::max);
        let available = all().map(|it| it.available_bytes).fold(needed, u64::min);
        if available < needed {
            let error = ApiError::STORAGE_RESOURCES_EXCEEDED;
            let mib = (needed - available).div_ceil(1 << 20);
            let reason = explain(&format!("a replica's volume lacks {mib} MiB for that"));
            let description = format!("{}: {reason}", error.description).into();
            return Err(ApiError {
                description,
                ..error
            });
        }
        let open = capacities.iter().filter(|it| it.has_replica).count();
        if open < self.holders || capacities.len() < self.nodes.len() {
            return Err(ApiError::stream_general_error(explain(
                "a replica does not respond; start, upgrade or remove its server",
            )));
        }
        Ok(())
    }
}

/// Prepares updates that change no replicas, for a controller that has no access to storage.
pub(crate) struct Unarchiver {
    storage: Arc<StorageEnv>,
    registry: Arc<Registry>,
}

impl Unarchiver {
    pub(crate) fn new(storage: &Arc<StorageEnv>, registry: &Arc<Registry>) -> Self {
        Unarchiver {
            storage: storage.clone(),
            registry: registry.clone(),
        }
    }

    pub(crate) fn is_needed(&self, old: &StreamConfig, new: &StreamConfig) -> bool {
        self.storage.archive.is_some() && is_needed(old, new)
    }

    /// Succeeds at once unless the new configuration takes the stream out of the archive.
    pub(crate) async fn prepare(
        &self,
        old: &Assignment,
        new: &StreamConfig,
    ) -> Result<(), ApiError> {
        if !self.is_needed(&old.config, new) {
            return Ok(());
        }
        let work = Preparation {
            group: old.group,
            nodes: old.holders().collect(),
            holders: old.holders().count(),
            needs_recall: reads_content(new),
        };
        work.run(&self.storage, &self.registry).await
    }
}

fn explain(obstacle: &str) -> String {
    format!(
        "schedules, delete markers and \"{AFTER_KEY}: never\" need all archived messages on disk, and {obstacle}"
    )
}

/// Answers [`rpc::StreamCapacity`].
pub(crate) fn capacity(env: &StorageEnv, registry: &Registry, group: u64) -> rpc::Capacity {
    let (local, all) = (registry.of_group(group), registry.all());
    let others = all
        .iter()
        .map(|it| &*it.replica)
        .filter(|it| it.id() != group);
    archive::capacity(env, local.as_ref().map(|it| &*it.replica), others)
}

/// Answers [`rpc::RecallSegments`].
pub(crate) async fn recall_segments(registry: &Registry, group: u64) -> bool {
    match registry.of_group(group) {
        Some(local) => recall::request(&local.replica).await,
        None => true,
    }
}
