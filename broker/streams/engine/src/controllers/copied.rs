//! Manages the durable consumers that a stream keeps for its mirrors and sources. They are created when the stream's
//! retention begins to remove messages that were read, and deleted when their mirror or source is gone.
//!
//! Such a consumer retains messages however long they stay unread. So it is deleted only when the copying stream is
//! deleted or stops copying this origin, never because that stream is offline. The meta state decides this, after it
//! has caught up with the cluster. The meta state cannot decide for a stream behind a leafnode link, which deletes its
//! consumer itself. Nor can it for a consumer restored from a backup, until its mirror or source requests it again.

use std::sync::Arc;
use std::time::Duration;

use coordination::accounts::Accounts;
use coordination::meta_group::MetaGroup;
use coordination::{Registry, Servers, read_index};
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

use crate::api::{Api, readers};

/// The interval of periodic checks. They catch changes that happened while another server led the stream.
const LOOK: Duration = Duration::from_secs(10);

/// A consumer whose mirror or source no longer copies this stream.
struct Abandoned {
    local: Arc<LocalStream>,
    name: String,
    /// Identifies this use of the consumer, because a new request for it changes its deliver subject.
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
    pub(crate) fn new(api: &Api) -> Self {
        let cluster = &api.cluster;
        CopyConsumers {
            env: cluster.env.clone(),
            meta: cluster.meta.clone(),
            servers: cluster.servers.clone(),
            registry: cluster.registry.clone(),
            accounts: api.accounts.clone(),
            federation: api.federation.clone(),
        }
    }

    /// Checks the consumers after each change of a stream, and periodically. Never returns.
    pub(crate) async fn run(self, streams_changed: Arc<Notify>) {
        loop {
            let changed = streams_changed.notified();
            let origins = origins(&self.registry);
            self.end_abandoned(&origins).await;
            self.end_short_lived(origins).await;
            let _ = tokio::time::timeout(LOOK, changed).await;
        }
    }

    /// Deletes the ephemeral consumers that mirrors and sources created while the stream had limits retention. Their
    /// deliveries stop, so the mirrors and sources request the durable consumers that replace them.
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
        for found in abandoned(&self.env, &self.meta, origins) {
            let (local, name) = (found.local, found.name);
            let is_same = |seen: &Abandoned| {
                Arc::ptr_eq(&seen.local, &local)
                    && (&seen.name, &seen.deliver_subject) == (&name, &found.deliver_subject)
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

/// The streams led by this server that have consumers of mirrors or sources. They are visited every time, because such
/// a consumer is abandoned through a change of another stream.
fn origins(registry: &Registry) -> Vec<Arc<LocalStream>> {
    registry.due_while(Duty::CheckCopies, |replica| {
        replica.is_leader() && replica.read(|it| it.consumers().copying().next().is_some())
    })
}

/// Creates a durable successor for each ephemeral consumer of a mirror or source, so that the stream retains the
/// messages that are not copied yet.
pub(super) async fn keep_for_copies(env: &Env, accounts: &Accounts, replica: &Replica) {
    let limits = crate::api::consumer_limits(env, accounts, &replica.account(), 1, false);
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

/// Refreshes the directory from all other clusters, because a mirror or source may be in any of them. Returns whether
/// that succeeded.
async fn is_directory_current(federation: &Arc<Federation>) -> bool {
    !federation.is_active() || federation.call(&federation.name(), Refresh).await == Some(true)
}

/// The consumers that no mirror or source needs, according to this server's possibly stale meta state.
fn abandoned(env: &Env, meta: &MetaGroup, origins: &[Arc<LocalStream>]) -> Vec<Abandoned> {
    let mut found = Vec::new();
    for local in origins.iter().filter(|local| local.replica.is_leader()) {
        let kept: Vec<ConsumerConfig> = local.replica.read(|machine| {
            let configs = machine.consumers().copying().map(|(_, it)| &it.config);
            let kept = configs.filter(|config| config.is_kept_for_copying());
            kept.cloned().collect()
        });
        for consumer in kept.iter().filter(|it| it.has_local_reader()) {
            let desired = readers::expected_names(env, meta, &local.replica, consumer);
            if is_in_use(consumer, &desired, &kept) {
                continue;
            }
            found.push(Abandoned {
                local: local.clone(),
                name: consumer.name.clone(),
                deliver_subject: consumer.deliver_subject.clone(),
            });
        }
    }
    found
}

/// Whether the stream for which the consumer is kept still copies this origin. If that stream now uses other consumer
/// names, this consumer stays until those consumers exist.
fn is_in_use(consumer: &ConsumerConfig, desired: &[String], kept: &[ConsumerConfig]) -> bool {
    let is_there = |name: &String| kept.iter().any(|other| other.name == *name);
    desired.contains(&consumer.name) || !desired.iter().all(is_there)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_consumer_stays_until_its_reader_is_gone_or_has_its_successors() {
        let kept = ["old", "new"].map(|name| ConsumerConfig {
            name: name.into(),
            ..ConsumerConfig::default()
        });
        assert!(is_in_use(&kept[0], &["old".into()], &kept));
        assert!(is_in_use(&kept[0], &["new".into()], &kept[..1]));
        assert!(!is_in_use(&kept[0], &["new".into()], &kept));
        assert!(!is_in_use(&kept[0], &[], &kept));
    }
}
