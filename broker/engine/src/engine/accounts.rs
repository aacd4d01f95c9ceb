//! Which accounts have JetStream, what they may use, and what they do.

use std::collections::BTreeMap;

use jetstream::api::account::AccountLimits;

use super::Engine;
use crate::allowance::{self, Allowance, TierUsage};
use crate::api;
use crate::peer::AccountReport;

impl Engine {
    /// Lets an account use JetStream, or changes its limits.
    pub fn enable_account(&self, name: &str, allowance: impl Into<Allowance>) {
        self.set_access(name, Some(allowance.into()), Vec::new());
    }

    /// Takes JetStream away from an account, or refuses it. Its streams stay and come back with it.
    ///
    /// `imports` are the local subjects of its service imports; requests on them are left to the
    /// exporter. If they cover `$JS.API.INFO` the account uses another account's JetStream, and the
    /// rest of the API has no responders, which clients tell apart from "not enabled".
    pub fn disable_account(&self, name: &str, imports: Vec<String>) {
        self.set_access(name, None, imports);
    }

    fn set_access(&self, name: &str, allowance: Option<Allowance>, imports: Vec<String>) {
        let mut accounts = self.shared.accounts.write();
        let account = accounts.entry(name.to_owned()).or_default();
        account.allowance = allowance;
        account.imports = imports;
        if covers(&account.imports, "$JS.API.INFO") {
            for id in account.subscriptions.drain(..) {
                self.shared.env.bus.unsubscribe(id);
            }
        } else if account.subscriptions.is_empty() {
            account.subscriptions = api::subscribe(&self.shared.env, name, &self.shared.requests);
        }
    }

    /// Whether an account without JetStream imports this API subject from another account.
    pub(crate) fn is_imported(&self, account: &str, subject: &str) -> bool {
        let accounts = self.shared.accounts.read();
        accounts
            .get(account)
            .is_some_and(|account| covers(&account.imports, subject))
    }

    /// Serves the calls that only users of the system account may make.
    pub fn enable_system_account(&self, name: &str) {
        self.env().system.set(name.to_owned()).ok();
        // They last as long as the server.
        api::subscribe_system(&self.shared.env, name, &self.shared.requests);
    }

    /// The system account, empty if the server has none.
    pub fn system_account(&self) -> &str {
        self.env().system_account()
    }

    /// Forgets an account that is gone. Its streams stay and come back with it.
    pub fn remove_account(&self, name: &str) {
        if let Some(account) = self.shared.accounts.write().remove(name) {
            for id in account.subscriptions {
                self.shared.env.bus.unsubscribe(id);
            }
        }
    }

    /// The limits that an account has for all its streams alike; none where it has tiers.
    pub fn account_limits(&self, name: &str) -> Option<AccountLimits> {
        self.allowance(name).map(|allowance| match allowance {
            Allowance::Flat(limits) => limits,
            Allowance::Tiered(_) => AccountLimits::default(),
        })
    }

    /// What an account may use; `None` if it has no JetStream.
    pub fn allowance(&self, name: &str) -> Option<Allowance> {
        let accounts = self.shared.accounts.read();
        accounts.get(name)?.allowance.clone()
    }

    /// Whether there is such an account, with or without JetStream.
    pub fn knows_account(&self, name: &str) -> bool {
        self.shared.accounts.read().contains_key(name)
    }

    /// The accounts that have JetStream.
    pub fn account_names(&self) -> Vec<String> {
        let accounts = self.shared.accounts.read();
        let with_jetstream = accounts
            .iter()
            .filter(|(_, account)| account.allowance.is_some());
        with_jetstream.map(|(name, _)| name.clone()).collect()
    }

    /// What an account uses and has asked for on this server.
    pub(crate) fn account_report(&self, account: &str) -> AccountReport {
        let accounts = self.shared.accounts.read();
        let requests = accounts.get(account).map(|account| account.requests.get());
        let (api_total, api_errors) = requests.unwrap_or_default();
        drop(accounts);
        AccountReport {
            usage: self.all_local_usage().remove(account).unwrap_or_default(),
            api_total,
            api_errors,
        }
    }

    /// What every account uses on this server that uses anything, counting the streams it leads.
    pub(crate) fn all_local_usage(&self) -> BTreeMap<String, TierUsage> {
        let mut all: BTreeMap<String, TierUsage> = BTreeMap::new();
        for asset in self.assets() {
            if asset.is_leader() {
                let of_account = all.entry(asset.account()).or_default();
                allowance::add(of_account, &asset.usage());
            }
        }
        all
    }

    /// Requests and refusals of the API since the start.
    pub fn api_counts(&self) -> (u64, u64) {
        self.shared.stats.get()
    }

    /// The same of one account.
    pub fn account_api_counts(&self, account: &str) -> (u64, u64) {
        let accounts = self.shared.accounts.read();
        accounts
            .get(account)
            .map_or((0, 0), |account| account.requests.get())
    }

    /// Counts a request that was answered.
    pub(crate) fn count_request(&self, account: &str, is_refused: bool) {
        self.shared.stats.count(is_refused);
        if let Some(account) = self.shared.accounts.read().get(account) {
            account.requests.count(is_refused);
        }
    }
}

fn covers(filters: &[String], subject: &str) -> bool {
    filters
        .iter()
        .any(|filter| subject::matches(filter.as_bytes(), subject.as_bytes()))
}
