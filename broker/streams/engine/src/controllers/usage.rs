//! Enforces each account's storage quota across the cluster, and this server's own capacity.
//!
//! Streams adjust a [`Quota`] as they apply commands. It is recomputed for the accounts whose replicas were active, or
//! whose limits or usage elsewhere have changed.

mod ledger;
mod overcommit;
mod reports;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use consensus::NodeId;
use coordination::accounts::Accounts;
use coordination::meta_group::MetaGroup;
use coordination::{Registry, Servers};
use federation::Federation;
use jetstream::ApiError;
use jetstream::config::Storage;
use ledger::{Ledger, StreamUsage};
use overcommit::Overcommit;
use parking_lot::Mutex;
use replicas::activity::Duty;
use replicas::env::{Env, OFFERED_PERCENT};
use replicas::meta::allowance::{self, TierUsage, UsageByAccount, replicas_of};
use replicas::replica::Replica;
use replicas::replica::quota::{Quota, Share};
use replicas::tasks::Tasks;
use reports::{Report, Reporter};

const STORAGES: [Storage; 2] = [Storage::File, Storage::Memory];

/// The streams of an account share a quota by tier, and by whether they are file streams.
type AccountQuotas = BTreeMap<(Option<u64>, bool), Arc<Quota>>;

/// The remaining quotas of the streams on this server.
pub(crate) struct Quotas {
    env: Arc<Env>,
    meta: Arc<MetaGroup>,
    servers: Arc<Servers>,
    registry: Arc<Registry>,
    tasks: Arc<Tasks>,
    accounts: Arc<Accounts>,
    federation: Arc<Federation>,
    ledger: Mutex<Ledger>,
    /// The usage that each peer has reported.
    elsewhere: Mutex<BTreeMap<NodeId, Report>>,
    /// The accounts with a replica here.
    of_accounts: Mutex<BTreeMap<String, AccountQuotas>>,
    /// The accounts whose quotas the next update recomputes.
    stale: Mutex<BTreeSet<String>>,
    /// Whether any limits have changed since the last [`Overcommit::check`].
    has_new_limits: AtomicBool,
    files: Arc<Quota>,
    memory: Arc<Quota>,
}

impl Quotas {
    pub(crate) fn new(api: &crate::api::Api) -> Arc<Self> {
        let cluster = &api.cluster;
        Arc::new(Quotas {
            env: cluster.env.clone(),
            meta: cluster.meta.clone(),
            servers: cluster.servers.clone(),
            registry: cluster.registry.clone(),
            tasks: cluster.tasks.clone(),
            accounts: api.accounts.clone(),
            federation: api.federation.clone(),
            ledger: Mutex::default(),
            elsewhere: Mutex::default(),
            of_accounts: Mutex::default(),
            stale: Mutex::default(),
            has_new_limits: AtomicBool::new(false),
            files: Arc::default(),
            memory: Arc::default(),
        })
    }

    /// Connects a registered replica to the quotas of its account and of this server.
    pub(super) fn connect(&self, replica: &Replica) {
        let account = replica.account();
        let (replicas, storage) =
            replica.read(|it| (replicas_of(it.config()), it.config().storage));
        let credit_bytes = replica.assignment().credit_bytes();
        let is_on_credit =
            credit_bytes > 0 && replica.read(|it| it.store().bytes()) <= credit_bytes;
        let mut all = self.of_accounts.lock();
        let allowance = self.accounts.allowance(&account);
        let tier = allowance.as_ref().and_then(|it| it.tier(replicas));
        let quotas = all.entry(account.clone()).or_default();
        let key = (tier, storage == Storage::File);
        let is_new = !quotas.contains_key(&key);
        let room = quotas.entry(key).or_default().clone();
        replica.set_quotas(Share {
            room: if is_on_credit { Arc::default() } else { room },
            server: self.of_server(storage).clone(),
            replicas,
            account_limit: (allowance.as_ref())
                .and_then(|it| it.left(replicas, storage, &TierUsage::new())),
            prohibition: match allowance {
                Some(allowance) if allowance.of(replicas).is_none() => Some(ApiError::NO_LIMITS),
                None if self.accounts.is_disabled(&account) => {
                    Some(ApiError::NOT_ENABLED_FOR_ACCOUNT)
                }
                _ => None,
            },
        });
        drop(all);
        if is_new {
            self.recount(&account);
        }
    }

    /// Puts an account's new limits into force.
    pub(crate) fn apply_limits(&self, account: &str) {
        self.has_new_limits.store(true, Ordering::Release);
        for local in self.registry.of_account(account) {
            self.connect(&local.replica);
        }
        self.recount(account);
    }

    pub(super) fn invalidate(&self, accounts: impl IntoIterator<Item = String>) {
        self.stale.lock().extend(accounts);
    }

    /// Replaces all that a peer has reported.
    pub(crate) fn set_report(&self, peer: NodeId, usage: UsageByAccount) {
        let mut elsewhere = self.elsewhere.lock();
        let known = elsewhere.entry(peer).or_default();
        self.invalidate(allowance::differing(&known.usage, &usage));
        *known = Report { serial: 0, usage };
    }

    /// Applies a peer's incremental report. Returns false if the peer must send a full report.
    pub(crate) fn amend_report(&self, peer: NodeId, serial: u64, changes: &UsageByAccount) -> bool {
        let mut elsewhere = self.elsewhere.lock();
        self.invalidate(changes.keys().cloned());
        elsewhere
            .get_mut(&peer)
            .is_some_and(|known| known.amend(serial, changes))
    }

    pub(crate) fn forget_report(&self, peer: NodeId) {
        let known = self.elsewhere.lock().remove(&peer);
        self.invalidate(known.unwrap_or_default().usage.into_keys());
    }

    /// The usage of all accounts in this cluster.
    pub(crate) fn cluster_usage(&self) -> UsageByAccount {
        let mut here = self.ledger.lock().led().clone();
        for report in self.elsewhere.lock().values() {
            for account in report.usage.keys() {
                here.entry(account.clone()).or_default();
            }
        }
        for (account, usage) in &mut here {
            *usage = self.in_cluster(account, std::mem::take(usage));
        }
        here
    }

    /// The usage of one account that its quotas count, including other clusters.
    pub(crate) fn usage_of(&self, account: &str) -> TierUsage {
        self.everywhere(account, self.registry.account_usage(account))
    }

    fn everywhere(&self, account: &str, here: TierUsage) -> TierUsage {
        let mut used = self.in_cluster(account, here);
        self.federation.add_usage(account, &mut used);
        used
    }

    fn of_server(&self, storage: Storage) -> &Arc<Quota> {
        match storage {
            Storage::File => &self.files,
            Storage::Memory => &self.memory,
        }
    }

    /// Recomputes an account's quotas directly from its replicas, for use between two updates of the ledger.
    fn recount(&self, account: &str) {
        self.recompute(account, self.registry.account_usage(account));
        // The recount may have overwritten the result of a concurrent update, so the next update recomputes it.
        self.invalidate([account.to_owned()]);
    }

    fn recompute(&self, account: &str, here: TierUsage) {
        let used = self.everywhere(account, here);
        let mut all = self.of_accounts.lock();
        if !self.registry.has_account(account) {
            all.remove(account);
        }
        // Read under the lock, so that an old limit never overwrites a new one.
        let allowance = self.accounts.allowance(account);
        for ((tier, is_file), quota) in all.get(account).into_iter().flatten() {
            let storage = match is_file {
                true => Storage::File,
                false => Storage::Memory,
            };
            quota.set(match &allowance {
                Some(allowance) => allowance.left(tier.unwrap_or(1), storage, &used),
                None => self.accounts.is_disabled(account).then_some(Quota::NOTHING),
            });
        }
    }

    /// Adds the peers' reports to an account's usage `here`.
    ///
    /// Just after a leader change or a deletion, a stale report may still include a stream. If the reports add up to
    /// more streams than exist, only local usage counts until the next report, so that nothing within the quota is
    /// refused.
    fn in_cluster(&self, account: &str, here: TierUsage) -> TierUsage {
        let mut used = here.clone();
        for report in self.elsewhere.lock().values() {
            if let Some(reported) = report.usage.get(account) {
                allowance::add(&mut used, reported);
            }
        }
        let tiers = self.meta.read(|meta| meta.streams().promises(account));
        let existing: usize = tiers.values().map(|tier| tier.streams).sum();
        if allowance::total(&used).streams <= existing as u64 {
            return used;
        }
        // The meta state may be what lags instead of the reports, so recompute at the next update.
        self.invalidate([account.to_owned()]);
        here
    }
}

/// The state of the periodic update.
#[derive(Default)]
pub(super) struct UsageTracker {
    reporter: Reporter,
    overcommit: Overcommit,
    /// The other clusters whose usage counted at the last update.
    clusters: Vec<String>,
    /// Storage types whose capacity was exhausted at the last update.
    exhausted: Vec<Storage>,
}

impl UsageTracker {
    /// Updates the remaining quotas, and reports local usage to the peers.
    pub(super) fn update(&mut self, quotas: &Quotas) {
        // Take the invalidated accounts first, so that the ledger is at least as new as each invalidation.
        let mut stale = std::mem::take(&mut *quotas.stale.lock());
        for (group, local) in quotas.registry.changes(Duty::CountUsage) {
            let usage = local.map(|local| {
                // An update of the stream may have changed its tier.
                quotas.connect(&local.replica);
                StreamUsage::of(&local.replica)
            });
            stale.extend(quotas.ledger.lock().set(group, usage));
        }
        stale.extend(quotas.federation.take_usage_changes());
        let clusters = quotas.federation.members();
        if self.clusters != clusters {
            self.clusters = clusters;
            stale.extend(quotas.of_accounts.lock().keys().cloned());
        }
        for account in stale {
            let here = quotas.ledger.lock().led_by(&account);
            quotas.recompute(&account, here);
        }
        self.update_capacity(quotas);
        self.overcommit.check(quotas);
        self.reporter.report(quotas);
    }

    /// Updates this server's remaining capacity, and logs when it is exhausted.
    fn update_capacity(&mut self, quotas: &Quotas) {
        let env = &quotas.env;
        let was_exhausted = std::mem::take(&mut self.exhausted);
        let signed = |bytes: u64| i64::try_from(bytes).unwrap_or(i64::MAX);
        let left_of = |medium| {
            let kinds = STORAGES
                .into_iter()
                .filter(|storage| occupies(env, *storage, medium));
            let used = kinds.map(|storage| quotas.ledger.lock().stored(storage));
            Some(signed(offered(env, medium)?) - signed(used.sum()))
        };
        for storage in STORAGES {
            let media = STORAGES
                .into_iter()
                .filter(|medium| occupies(env, storage, *medium));
            let left = media.filter_map(left_of).min();
            quotas.of_server(storage).set(left);
            if left.is_some_and(|left| left < 0) {
                self.exhausted.push(storage);
                if !was_exhausted.contains(&storage) {
                    tracing::error!(
                        ?storage,
                        "JetStream storage limit of this server exceeded; rejecting publishes"
                    );
                }
            }
        }
    }
}

/// Bytes that this server offers to streams; `None` is no limit.
fn offered(env: &Env, storage: Storage) -> Option<u64> {
    let offer = env.offer();
    match storage {
        Storage::Memory => Some(offer.max_memory_bytes),
        // The free disk space at startup excludes the data already stored, so it is no limit on the total.
        Storage::File => Some(offer.ceilings.max_stored_bytes).filter(|limit| *limit > 0),
    }
}

/// Adds the bytes already stored to a capacity that was derived from free space, so that the capacity does not shrink
/// with each restart.
pub(crate) fn settle_offer(env: &Env, registry: &Registry) {
    if env.options.offers_free_space {
        let stored = bytes_here(env, registry, Storage::File);
        let mut offer = env.offer.write();
        let own = stored / 100 * OFFERED_PERCENT;
        offer.max_file_bytes = offer.max_file_bytes.saturating_add(own);
    }
}

/// Whether streams of a storage type take space on a medium. In a cluster, memory streams are on disk too.
fn occupies(env: &Env, storage: Storage, medium: Storage) -> bool {
    storage == medium || medium == Storage::File && env.is_clustered()
}

/// Bytes of messages that the replicas on this server have on a medium.
fn bytes_here(env: &Env, registry: &Registry, medium: Storage) -> u64 {
    let mut sum = 0;
    for local in registry.all() {
        local.replica.read(|machine| {
            if occupies(env, machine.config().storage, medium) {
                sum += machine.store().bytes();
            }
        });
    }
    sum
}

#[cfg(test)]
mod tests {
    use jetstream::StreamConfig;
    use jetstream::api::account::AccountLimits;
    use replicas::leader::LocalStream;
    use replicas::meta::MetaCommand;
    use replicas::meta::allowance::Usage;
    use replicas::peer::{Rpc, rpc};

    use super::*;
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
        let (quotas, reported) = (&engine.quotas, &usage[testing::ACCOUNT]);
        assert_eq!(
            quotas.in_cluster(testing::ACCOUNT, TierUsage::new()),
            *reported
        );
        // Its leadership has moved here since the report.
        assert_eq!(
            quotas.in_cluster(testing::ACCOUNT, reported.clone()),
            *reported
        );
    }

    #[tokio::test]
    async fn a_new_limit_holds_at_once() {
        let (engine, _start) = testing::lone_server();
        let stream = testing::assignment(StreamConfig::default());
        let replica = Replica::open(engine.env().clone(), stream).unwrap();
        engine
            .cluster
            .registry
            .insert(&LocalStream::new(replica.clone()));
        engine.quotas.connect(&replica);
        for max_storage in [100, 200] {
            let limits = AccountLimits {
                max_storage,
                ..AccountLimits::default()
            };
            engine.enable_account(testing::ACCOUNT, limits);
            assert_eq!(replica.quotas().room.left(), Some(max_storage));
        }
    }
}
