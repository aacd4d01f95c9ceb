//! Which accounts have JetStream, their quotas, and their use of the API.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use jetstream::api::account::AccountLimits;
use jetstream::config::Storage;
use parking_lot::RwLock;
use replicas::bus::SubscriptionId;
use replicas::meta::allowance::Allowance;
use replicas::peer::AccountReport;

use super::Registry;

#[derive(Default)]
pub struct Accounts {
    pub by_name: RwLock<BTreeMap<String, Account>>,
    stats: ApiCounters,
}

#[derive(Default)]
pub struct Account {
    /// The account's quotas. `None` without JetStream, in which case its requests get an error.
    pub allowance: Option<Allowance>,
    /// Without JetStream: the subjects of the services it imports.
    pub imports: Vec<String>,
    pub subscriptions: Vec<SubscriptionId>,
    requests: ApiCounters,
}

/// API requests since the start.
#[derive(Default)]
pub(crate) struct ApiCounters {
    total: AtomicU64,
    errors: AtomicU64,
}

impl ApiCounters {
    fn count(&self, is_refused: bool) {
        self.total.fetch_add(1, Ordering::Relaxed);
        self.errors
            .fetch_add(u64::from(is_refused), Ordering::Relaxed);
    }

    /// The counts of all requests and of refused requests.
    fn get(&self) -> (u64, u64) {
        (
            self.total.load(Ordering::Relaxed),
            self.errors.load(Ordering::Relaxed),
        )
    }
}

impl Accounts {
    /// Whether an account without JetStream imports this API subject from another account.
    pub fn is_imported(&self, account: &str, subject: &str) -> bool {
        let accounts = self.by_name.read();
        accounts
            .get(account)
            .is_some_and(|account| covers(&account.imports, subject))
    }

    /// The account's flat limits. An account with tiers gets the default, unlimited ones.
    pub fn account_limits(&self, name: &str) -> Option<AccountLimits> {
        self.allowance(name).map(|allowance| match allowance {
            Allowance::Flat(limits) => limits,
            Allowance::Tiered(_) => AccountLimits::default(),
        })
    }

    /// An account's quotas; `None` if it has no JetStream.
    pub fn allowance(&self, name: &str) -> Option<Allowance> {
        let accounts = self.by_name.read();
        accounts.get(name)?.allowance.clone()
    }

    /// Whether an account is known to have no JetStream. False for an account whose JWT has not arrived yet.
    pub fn is_disabled(&self, name: &str) -> bool {
        let accounts = self.by_name.read();
        accounts.get(name).is_some_and(|it| it.allowance.is_none())
    }

    /// The sum of all quotas for a storage type. Unlimited ones count as zero.
    pub fn total_quota(&self, storage: Storage) -> u64 {
        let bytes = |limits: &AccountLimits| u64::try_from(limits.max_bytes(storage)).unwrap_or(0);
        let accounts = self.by_name.read();
        let quotas = accounts.values().map(|account| match &account.allowance {
            None => 0,
            Some(Allowance::Flat(limits)) => bytes(limits),
            Some(Allowance::Tiered(tiers)) => {
                tiers.values().map(bytes).fold(0, u64::saturating_add)
            }
        });
        quotas.fold(0, u64::saturating_add)
    }

    /// Whether there is such an account, with or without JetStream.
    pub fn knows_account(&self, name: &str) -> bool {
        self.by_name.read().contains_key(name)
    }

    /// The accounts that have JetStream.
    pub fn account_names(&self) -> Vec<String> {
        let accounts = self.by_name.read();
        let with_jetstream = accounts
            .iter()
            .filter(|(_, account)| account.allowance.is_some());
        with_jetstream.map(|(name, _)| name.clone()).collect()
    }

    /// An account's usage and API request counts on this server.
    pub fn account_report(&self, registry: &Registry, account: &str) -> AccountReport {
        let (api_total, api_errors) = self.account_api_counts(account);
        AccountReport {
            usage: registry.account_usage(account),
            api_total,
            api_errors,
        }
    }

    /// Requests and refusals of the API since the start.
    pub fn api_counts(&self) -> (u64, u64) {
        self.stats.get()
    }

    /// One account's counts of all API requests and of refused ones.
    pub fn account_api_counts(&self, account: &str) -> (u64, u64) {
        let accounts = self.by_name.read();
        accounts
            .get(account)
            .map_or((0, 0), |account| account.requests.get())
    }

    /// Counts a request that was answered.
    pub fn count_request(&self, account: &str, is_refused: bool) {
        self.stats.count(is_refused);
        if let Some(account) = self.by_name.read().get(account) {
            account.requests.count(is_refused);
        }
    }
}

pub fn covers(filters: &[String], subject: &str) -> bool {
    filters
        .iter()
        .any(|filter| subject::matches(filter.as_bytes(), subject.as_bytes()))
}
