//! Enforces each account's storage quota across the cluster, and this server's own capacity.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use jetstream::config::Storage;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::cluster::Cluster;
use crate::cluster::accounts::Accounts;
use crate::env::Env;
use crate::env::OFFERED_PERCENT;
use crate::federation::Federation;
use crate::meta::allowance::{self, TierUsage, replicas_of};
use crate::peer::rpc;
use crate::replica::Replica;
use crate::replica::quota::{Quota, Share};

/// Intervals of the usage report, after a change and without one.
const REPORT_NEWS: Duration = Duration::from_millis(500);
const REPORT_AGAIN: Duration = Duration::from_secs(15);
/// How long a report may take.
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);

/// The last usage report, and the exhausted media.
#[derive(Default)]
pub(super) struct Watch {
    told: BTreeMap<String, TierUsage>,
    told_at: Option<Instant>,
    /// Storage types whose capacity was exhausted at the last check.
    used_up: Vec<Storage>,
}

impl Watch {
    /// Updates the accounts' remaining quotas, and reports local usage to the peers.
    pub(super) fn look(&mut self, quotas: &Quotas) {
        let here = quotas.cluster.registry.led_usage();
        set_rooms(quotas, &all_usage(quotas, here.clone()));
        self.look_here(quotas);
        self.report(&quotas.cluster, here);
    }

    /// Updates this server's remaining capacity, and logs when it is exhausted.
    fn look_here(&mut self, quotas: &Quotas) {
        let was_used_up = std::mem::take(&mut self.used_up);
        let left_of = |storage| {
            offered(&quotas.cluster.env, storage).map(|offered| {
                let used = bytes_here(&quotas.cluster, storage);
                i64::try_from(offered).unwrap_or(i64::MAX) - i64::try_from(used).unwrap_or(i64::MAX)
            })
        };
        let media = [Storage::File, Storage::Memory].map(|medium| (medium, left_of(medium)));
        for storage in [Storage::File, Storage::Memory] {
            let needed = media
                .iter()
                .filter(|(medium, _)| occupies(&quotas.cluster.env, storage, *medium));
            let left = needed.filter_map(|(_, left)| *left).min();
            quotas.of_server(storage).set(left);
            if left.is_some_and(|left| left < 0) {
                self.used_up.push(storage);
                if !was_used_up.contains(&storage) {
                    tracing::error!(
                        ?storage,
                        "JetStream storage limit of this server exceeded; rejecting publishes"
                    );
                }
            }
        }
    }

    fn report(&mut self, cluster: &Arc<Cluster>, usage: BTreeMap<String, TierUsage>) {
        let since = self.told_at.map(|at| at.elapsed());
        let wait = if usage == self.told {
            REPORT_AGAIN
        } else {
            REPORT_NEWS
        };
        if since.is_some_and(|since| since < wait) || !cluster.env.is_clustered() {
            return;
        }
        let request = rpc::ReportUsage {
            accounts: usage.clone(),
        };
        self.told = usage;
        self.told_at = Some(Instant::now());
        let peers: Vec<_> = cluster.peers_up.lock().iter().copied().collect();
        for peer in peers {
            let call = rpc::call(&*cluster.env.peers, peer, &request, REPORT_TIMEOUT);
            cluster.tasks.spawn(async move {
                call.await;
            });
        }
    }
}

/// Streams share a quota by account, tier and whether they are file streams.
type Key = (String, Option<u64>, bool);

/// The remaining quotas of the streams on this server.
pub(crate) struct Quotas {
    cluster: Arc<Cluster>,
    accounts: Arc<Accounts>,
    federation: Arc<Federation>,
    /// Each peer's last usage report.
    pub(super) elsewhere: Mutex<BTreeMap<consensus::NodeId, BTreeMap<String, TierUsage>>>,
    /// By which limits of accounts they share.
    of_accounts: Mutex<BTreeMap<Key, Arc<Quota>>>,
    files: Arc<Quota>,
    memory: Arc<Quota>,
}

impl Quotas {
    pub(super) fn new(
        cluster: Arc<Cluster>,
        accounts: Arc<Accounts>,
        federation: Arc<Federation>,
    ) -> Arc<Self> {
        Arc::new(Quotas {
            cluster,
            accounts,
            federation,
            elsewhere: Mutex::default(),
            of_accounts: Mutex::default(),
            files: Arc::default(),
            memory: Arc::default(),
        })
    }

    fn of_server(&self, storage: Storage) -> &Arc<Quota> {
        match storage {
            Storage::File => &self.files,
            Storage::Memory => &self.memory,
        }
    }
}

/// Bytes that this server offers to streams; `None` is no limit.
fn offered(env: &Arc<Env>, storage: Storage) -> Option<u64> {
    let offer = env.offer();
    match storage {
        Storage::Memory => Some(offer.max_memory_bytes),
        // What was free on the disk when the server started says nothing of what was stored before.
        Storage::File => Some(offer.ceilings.max_stored_bytes).filter(|limit| *limit > 0),
    }
}

/// Adds stored bytes to a capacity derived from free space, so that it is the same after each start.
pub(super) fn settle_offer(cluster: &Arc<Cluster>) {
    if cluster.env.options.offers_free_space {
        let stored = bytes_here(cluster, Storage::File);
        let mut offer = cluster.env.offer.write();
        let own = stored / 100 * OFFERED_PERCENT;
        offer.max_file_bytes = offer.max_file_bytes.saturating_add(own);
    }
}

/// Whether streams of a storage type take space on a medium. In a cluster, memory streams are on disk too.
fn occupies(env: &Env, storage: Storage, medium: Storage) -> bool {
    storage == medium || medium == Storage::File && env.is_clustered()
}

/// Bytes of messages that the replicas on this server have on a medium.
fn bytes_here(cluster: &Arc<Cluster>, medium: Storage) -> u64 {
    let replicas = cluster.registry.all();
    let sizes = replicas.iter().map(|local| {
        local.replica.read(|machine| {
            match occupies(&cluster.env, machine.config().storage, medium) {
                true => machine.store().bytes(),
                false => 0,
            }
        })
    });
    sizes.sum()
}

/// Connects a replica to its account's quota.
pub(super) fn share_room(quotas: &Quotas, replica: &Replica) {
    let (key, share, is_new) = share_of(quotas, replica);
    if is_new {
        let used = all_usage(quotas, quotas.cluster.registry.led_usage());
        set_room(&quotas.accounts, &key, share.replicas, &share.room, &used);
    }
    replica.set_share(share);
}

fn share_of(quotas: &Quotas, replica: &Replica) -> (Key, Share, bool) {
    let account = replica.account();
    let (replicas, storage) = replica.read(|machine| {
        let config = machine.config();
        (replicas_of(config), config.storage)
    });
    let tier = quotas
        .accounts
        .allowance(&account)
        .and_then(|allowance| allowance.tier(replicas));
    let key = (account, tier, storage == Storage::File);
    let server = quotas.of_server(storage).clone();
    let mut rooms = quotas.of_accounts.lock();
    let is_new = !rooms.contains_key(&key);
    let room = rooms.entry(key.clone()).or_default().clone();
    let share = Share {
        room,
        server,
        replicas,
    };
    (key, share, is_new)
}

fn set_rooms(quotas: &Quotas, used: &BTreeMap<String, TierUsage>) {
    let mut seen = BTreeSet::new();
    for local in quotas.cluster.registry.all() {
        let (key, share, _) = share_of(quotas, &local.replica);
        if !seen.contains(&key) {
            set_room(&quotas.accounts, &key, share.replicas, &share.room, used);
            seen.insert(key);
        }
        local.replica.set_share(share);
    }
    let mut rooms = quotas.of_accounts.lock();
    rooms.retain(|key, _| seen.contains(key));
}

fn set_room(
    accounts: &Accounts,
    (account, _, is_file): &Key,
    replicas: u64,
    room: &Quota,
    used: &BTreeMap<String, TierUsage>,
) {
    let storage = match is_file {
        true => Storage::File,
        false => Storage::Memory,
    };
    let nothing = TierUsage::new();
    let used = used.get(account).unwrap_or(&nothing);
    let allowance = accounts.allowance(account);
    room.set(allowance.and_then(|allowance| allowance.left(replicas, storage, used)));
}

/// What is used in all clusters by the accounts that use anything in this one.
fn all_usage(quotas: &Quotas, here: BTreeMap<String, TierUsage>) -> BTreeMap<String, TierUsage> {
    let mut used = cluster_usage(quotas, here);
    for (account, usage) in &mut used {
        quotas.federation.add_usage(account, usage);
    }
    used
}

pub(super) fn of_cluster(quotas: &Quotas) -> BTreeMap<String, TierUsage> {
    cluster_usage(quotas, quotas.cluster.registry.led_usage())
}

/// What is used here and on the other servers of this cluster.
///
/// Just after a leader change or a deletion, a stale report counts a stream once too often. Only local usage counts for
/// that account until the next report, so that nothing within its quota is refused.
fn cluster_usage(
    quotas: &Quotas,
    mut here: BTreeMap<String, TierUsage>,
) -> BTreeMap<String, TierUsage> {
    let mut used = here.clone();
    for elsewhere in quotas.elsewhere.lock().values() {
        for (account, usage) in elsewhere {
            allowance::add(used.entry(account.clone()).or_default(), usage);
        }
    }
    for (account, usage) in &mut used {
        let tiers = quotas
            .cluster
            .meta
            .read(|meta| meta.streams().promises(account));
        let existing: usize = tiers.values().map(|tier| tier.streams).sum();
        let counted: u64 = usage.values().map(|tier| tier.streams).sum();
        if counted > existing as u64 {
            *usage = here.remove(account).unwrap_or_default();
        }
    }
    used
}

#[cfg(test)]
mod tests {
    use consensus::{Machine, NodeId};
    use jetstream::StreamConfig;

    use super::*;
    use crate::meta::MetaCommand;
    use crate::meta::allowance::Usage;
    use crate::peer::Rpc;
    use crate::testing;

    #[tokio::test]
    async fn a_stream_that_a_peer_reports_counts_once() {
        let (engine, _start) = testing::lone_server();
        let stream = Box::new(testing::assignment(StreamConfig::default()));
        engine.meta().apply(
            1,
            MetaCommand::AddStream {
                stream,
                reply: None,
            }
            .encode(),
        );
        let stream = Usage {
            file_bytes: 100,
            streams: 1,
            ..Usage::default()
        };
        let usage = BTreeMap::from([(testing::ACCOUNT.to_owned(), TierUsage::from([(1, stream)]))]);
        let report = rpc::ReportUsage {
            accounts: usage.clone(),
        };
        engine
            .handle_peer(NodeId(2), report.encode())
            .await
            .unwrap();
        assert_eq!(all_usage(&engine.quotas, BTreeMap::new()), usage);
        // Its leadership has moved here since the report.
        assert_eq!(all_usage(&engine.quotas, usage.clone()), usage);
    }
}
