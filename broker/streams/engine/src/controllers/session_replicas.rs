//! Adds replicas to MQTT session stores as the cluster grows. A store that a device created beside fewer servers would
//! otherwise stop with the loss of one of them.

use std::sync::Arc;
use std::time::Duration;

use coordination::accounts::Accounts;
use coordination::candidates::{Candidates, desired_replicas};
use coordination::meta_group::MetaGroup;
use coordination::sizes::Sizes;
use coordination::{Cluster, Registry, Servers};
use jetstream::StreamConfig;
use mqtt::limits::STREAM;
use replicas::env::Env;
use replicas::meta::{Assignment, MetaCommand, Origin};

const INTERVAL: Duration = Duration::from_secs(2);
/// The stores are checked after this many rounds even if nothing else has changed, because space may have been freed.
const ROUNDS_PER_RECHECK: u32 = 15;
/// The limit on running moves, at which no store starts to grow.
const MOVES_AT_ONCE: usize = 32;

pub(crate) struct SessionReplicas {
    env: Arc<Env>,
    meta: Arc<MetaGroup>,
    servers: Arc<Servers>,
    registry: Arc<Registry>,
    accounts: Arc<Accounts>,
}

impl SessionReplicas {
    pub(crate) fn new(cluster: &Cluster, accounts: Arc<Accounts>) -> Self {
        SessionReplicas {
            env: cluster.env.clone(),
            meta: cluster.meta.clone(),
            servers: cluster.servers.clone(),
            registry: cluster.registry.clone(),
            accounts,
        }
    }

    /// Never returns in a cluster.
    pub(crate) async fn run(self) {
        if !self.env.is_clustered() {
            return;
        }
        let mut checked = None;
        for round in (0..ROUNDS_PER_RECHECK).cycle() {
            tokio::time::sleep(INTERVAL).await;
            if !self.meta.is_leader() {
                continue;
            }
            let configured = self.env.offer().ceilings.mqtt_replicas;
            let online_peers = self.servers.online_members().len();
            let target = configured.min(online_peers + 1);
            let inputs = Some((self.meta.applied_index(), target));
            if checked != inputs || round == 0 {
                checked = inputs;
                self.grow_to(target).await;
            }
        }
    }

    async fn grow_to(&self, target: usize) {
        let accounts = self.accounts.account_names();
        let stores = accounts
            .iter()
            .filter_map(|account| self.meta.stream(account, STREAM));
        let mut stores = Vec::from_iter(stores);
        stores.retain(|stream| {
            desired_replicas(&stream.config) < target
                && stream.moving.is_none()
                && stream.ownership.is_none()
                && stream.unsupported().is_none()
        });
        // An account with tiers may store nothing at another number of replicas.
        stores.retain(|store| {
            let quota = self.accounts.allowance(&store.account);
            quota.is_some_and(|quota| quota.of(target as u64).is_some())
        });
        if stores.is_empty() {
            return;
        }
        let groups = Vec::from_iter(stores.iter().map(|store| store.group));
        let sizes = Sizes::measure(&self.servers, &self.registry, &groups).await;
        stores.retain(|store| sizes.has_stream(store.group));
        self.propose(stores, target, sizes);
    }

    fn propose(&self, stores: Vec<Assignment>, target: usize, sizes: Sizes) {
        let mut plan = self.meta.plan();
        let mut moving = self.meta.streams(|stream| stream.moving.is_some()).len();
        let mut candidates = Candidates::new(&self.servers, &plan, sizes);
        for store in stores {
            if moving >= MOVES_AT_ONCE {
                break;
            }
            if plan.stream(&store.account, STREAM).as_ref() != Some(&store) {
                continue;
            }
            let config = StreamConfig {
                num_replicas: target as i64,
                ..store.config.clone()
            };
            let Ok(replicas) = candidates.place_updated(&store, &config, &store.replicas) else {
                continue;
            };
            let keeps_all = store.replicas.iter().all(|node| replicas.contains(node));
            if !keeps_all || !replicas.iter().all(|node| self.servers.is_online(*node)) {
                continue;
            }
            tracing::info!(
                account = store.account,
                stream = STREAM,
                replicas = target,
                "adding replicas to the stream for MQTT sessions"
            );
            let origin = Some(Origin::of(&store));
            let grown = Assignment { config, ..store };
            let grown = grown.moved_to(replicas, self.env.now_ns(), origin);
            if plan.propose(&MetaCommand::update(grown, None)).is_err() {
                break;
            }
            moving += 1;
        }
    }
}
