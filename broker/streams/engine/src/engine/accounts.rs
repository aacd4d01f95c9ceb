//! Turns JetStream on and off for accounts.

use coordination::accounts::{Accounts, covers};
use replicas::meta::allowance::Allowance;

use super::Engine;
use crate::api;

impl Engine {
    pub fn accounts(&self) -> &Accounts {
        &self.api.accounts
    }

    /// Lets an account use JetStream, or changes its limits.
    pub fn enable_account(&self, name: &str, allowance: impl Into<Allowance>) {
        self.set_access(name, Some(allowance.into()), Vec::new());
    }

    /// Disables JetStream for an account. Its streams remain, but store nothing until JetStream is enabled again.
    ///
    /// `imports` are the local subjects of its service imports; requests on them are left to the
    /// exporter. If they cover `$JS.API.INFO` the account uses another account's JetStream, and the
    /// rest of the API has no responders, which clients tell apart from "not enabled".
    pub fn disable_account(&self, name: &str, imports: Vec<String>) {
        self.set_access(name, None, imports);
    }

    fn set_access(&self, name: &str, allowance: Option<Allowance>, imports: Vec<String>) {
        let mut accounts = self.accounts().by_name.write();
        let has_new_limits = accounts
            .get(name)
            .is_none_or(|it| it.allowance != allowance);
        let account = accounts.entry(name.to_owned()).or_default();
        if has_new_limits && allowance.as_ref().is_some_and(|it| it.of(1).is_none()) {
            tracing::warn!(
                account = name,
                "account has no R1 tier, so its limits do not cover consumers with one replica"
            );
        }
        account.allowance = allowance;
        account.imports = imports;
        if covers(&account.imports, "$JS.API.INFO") {
            for id in account.subscriptions.drain(..) {
                self.cluster.env.bus.unsubscribe(id);
            }
        } else if account.subscriptions.is_empty() {
            account.subscriptions = api::subscribe(&self.api, name, false);
        }
        drop(accounts);
        if has_new_limits {
            self.quotas.apply_limits(name);
        }
    }

    /// Serves the calls that only users of the system account may make.
    pub fn enable_system_account(&self, name: &str) {
        self.env().system.set(name.to_owned()).ok();
        // These subscriptions last as long as the server.
        api::subscribe(&self.api, name, true);
    }

    /// Forgets a removed account. Its streams remain, and are served again if the account returns.
    pub fn remove_account(&self, name: &str) {
        if let Some(account) = self.accounts().by_name.write().remove(name) {
            for id in account.subscriptions {
                self.cluster.env.bus.unsubscribe(id);
            }
        }
        self.quotas.apply_limits(name);
    }
}
