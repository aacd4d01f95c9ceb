//! The consumers that a stream keeps for mirrors and sources: makes them when it begins to remove what was read, and ends
//! those of mirrors and sources that are no more.
//!
//! Such a consumer keeps messages however long they stay unread. So it ends when the stream that copies is
//! deleted, or copies something else, and never only because it is away. The meta state knows that, once it is as
//! new here as it was in the cluster when the consumer was looked at. It knows nothing of a stream behind a leafnode link,
//! which deletes its consumer itself, nor of one whose consumer came from a backup and that has not asked for it since.

use std::sync::Arc;
use std::time::Duration;

use cluster::accounts::Accounts;
use cluster::meta_group::MetaGroup;
use cluster::{Cluster, Registry, Servers, read_index};
use federation::Federation;
use federation::wire::Refresh;
use jetstream::command::Action;
use jetstream::config::Retention;
use jetstream::consumer::{ConsumerConfig, StreamFacts, config};
use replicas::activity::Duty;
use replicas::env::Env;
use replicas::leader::LocalStream;
use replicas::replica::Replica;
use tokio::sync::Notify;

use crate::api::readers;

/// How often to look without a reason: what was due may have been missed while another server led.
const LOOK: Duration = Duration::from_secs(10);

/// A consumer for a stream that does not copy this one any more.
struct Abandoned {
    local: Arc<LocalStream>,
    name: String,
    /// A new request for the consumer changes its deliver subject.
    deliver_subject: String,
}

/// Deletes the consumers that no mirror or source needs.
pub(crate) struct CopyConsumers {
    env: Arc<Env>,
    meta: Arc<MetaGroup>,
    servers: Arc<Servers>,
    registry: Arc<Registry>,
    accounts: Arc<Accounts>,
    federation: Arc<Federation>,
}

impl CopyConsumers {
    pub(crate) fn new(
        cluster: &Cluster,
        accounts: Arc<Accounts>,
        federation: Arc<Federation>,
    ) -> CopyConsumers {
        CopyConsumers {
            env: cluster.env.clone(),
            meta: cluster.meta.clone(),
            servers: cluster.servers.clone(),
            registry: cluster.registry.clone(),
            accounts,
            federation,
        }
    }

    /// Looks after each change of a stream, and now and then. Never ends.
    pub(crate) async fn run(self, streams_changed: Arc<Notify>) {
        loop {
            let changed = streams_changed.notified();
            let origins = origins(&self.registry);
            self.end_abandoned(&origins).await;
            self.end_short_lived(origins).await;
            let _ = tokio::time::timeout(LOOK, changed).await;
        }
    }

    /// Has mirrors and sources that go on with a consumer from before the stream removed what was read ask for the one
    /// that is kept: they do when they hear nothing more.
    async fn end_short_lived(&self, origins: Vec<Arc<LocalStream>>) {
        for local in origins {
            if !local.replica.is_leader() || local.replica.config().retention == Retention::Limits {
                continue;
            }
            let short_lived: Vec<String> = local.replica.read(|machine| {
                let consumers = machine.consumers().copying();
                let short_lived =
                    consumers.filter(|(_, one)| one.config.kept_successor().is_some());
                short_lived.map(|(name, _)| name.clone()).collect()
            });
            if !short_lived.is_empty() {
                keep_for_copies(&self.env, &self.accounts, &local.replica).await;
            }
            for name in short_lived {
                local.replica.request(Action::DeleteConsumer { name }).await;
            }
        }
    }

    async fn end_abandoned(&self, origins: &[Arc<LocalStream>]) {
        let seen = abandoned(&self.env, &self.meta, origins);
        if seen.is_empty()
            || !is_directory_current(&self.federation).await
            || !read_index::catch_up(&self.servers).await
        {
            return;
        }
        for Abandoned {
            local,
            name,
            deliver_subject,
        } in abandoned(&self.env, &self.meta, origins)
        {
            let is_same = |seen: &Abandoned| {
                Arc::ptr_eq(&seen.local, &local)
                    && (&seen.name, &seen.deliver_subject) == (&name, &deliver_subject)
            };
            if seen.iter().any(is_same) {
                let (account, stream) = local.replica.key();
                tracing::info!(
                    account,
                    stream,
                    name,
                    "deleting consumer whose mirror or source no longer exists"
                );
                local.replica.request(Action::DeleteConsumer { name }).await;
            }
        }
    }
}

/// The streams that are led here and have consumers of mirrors or sources. They stay due, because it is a change of
/// another stream that ends such a consumer.
fn origins(registry: &Registry) -> Vec<Arc<LocalStream>> {
    registry.due_while(Duty::CheckCopies, |replica| {
        replica.is_leader() && replica.read(|it| it.consumers().copying().next().is_some())
    })
}

/// Keeps what mirrors and sources have not stored, if they read this stream with consumers that end by themselves.
pub(super) async fn keep_for_copies(env: &Env, accounts: &Accounts, replica: &Replica) {
    let limits = crate::api::consumer_limits(env, accounts, replica, 1, false);
    let kept: Vec<ConsumerConfig> = replica.read(|machine| {
        let facts = StreamFacts {
            config: machine.config(),
            consumer_count: 0,
            others: &[],
        };
        let consumers = machine.consumers().copying().map(|(_, consumer)| consumer);
        let successors = consumers.filter_map(|consumer| consumer.config.kept_successor());
        let successors = successors.filter(|kept| !machine.consumers().contains_key(&kept.name));
        let successors = successors.map(|kept| config::validate_create(kept, &facts, &limits));
        successors.filter_map(Result::ok).collect()
    });
    for config in kept {
        let (name, config) = (config.name.clone(), Box::new(config));
        replica
            .request(Action::CreateConsumer { name, config })
            .await;
    }
}

/// Whether the directory has what every other cluster has now. A reader may be in any of them.
async fn is_directory_current(federation: &Arc<Federation>) -> bool {
    !federation.is_active() || federation.call(&federation.name(), Refresh).await == Some(true)
}

/// As far as this server knows.
fn abandoned(env: &Env, meta: &MetaGroup, origins: &[Arc<LocalStream>]) -> Vec<Abandoned> {
    let mut found = Vec::new();
    for local in origins {
        if !local.replica.is_leader() {
            continue;
        }
        let kept: Vec<ConsumerConfig> = local.replica.read(|machine| {
            let configs = machine
                .consumers()
                .copying()
                .map(|(_, consumer)| consumer)
                .map(|consumer| &consumer.config);
            let kept = configs.filter(|config| config.is_kept_for_copying());
            kept.cloned().collect()
        });
        for consumer in kept
            .iter()
            .filter(|one| !is_in_use(env, meta, &local.replica, one, &kept))
        {
            found.push(Abandoned {
                local: local.clone(),
                name: consumer.name.clone(),
                deliver_subject: consumer.deliver_subject.clone(),
            });
        }
    }
    found
}

/// Whether the stream for which the consumer is kept copies this one. If it asks for consumers of other names
/// now, this one stays until they are there.
fn is_in_use(
    env: &Env,
    meta: &MetaGroup,
    replica: &Replica,
    consumer: &ConsumerConfig,
    kept: &[ConsumerConfig],
) -> bool {
    if !consumer.has_local_reader() {
        return true;
    }
    let desired = readers::expected_names(env, meta, replica, consumer);
    let is_there = |name: &String| kept.iter().any(|other| other.name == *name);
    desired.contains(&consumer.name) || !desired.iter().all(is_there)
}
