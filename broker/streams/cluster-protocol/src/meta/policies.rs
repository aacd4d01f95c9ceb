//! The policies of all accounts.

use std::collections::BTreeMap;

use jetstream::policy::{Policy, PolicySet};
use serde::{Deserialize, Serialize};

/// A change of one account's policies.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PolicyChange {
    Put(Box<Policy>),
    Delete(String),
    DeleteAll,
}

/// An account without policies has no entry.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Policies(BTreeMap<String, PolicySet>);

impl Policies {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The accounts that have policies.
    pub fn accounts(&self) -> impl Iterator<Item = &String> {
        self.0.keys()
    }

    pub fn of(&self, account: &str) -> Option<&PolicySet> {
        self.0.get(account)
    }

    /// See [`PolicySet::find`].
    pub fn find(&self, account: &str, stream: &str, consumer: Option<&str>) -> Option<&Policy> {
        self.of(account)?.find(stream, consumer)
    }

    pub(super) fn apply(&mut self, account: &str, change: PolicyChange) {
        let set = self.0.entry(account.to_owned()).or_default();
        match change {
            PolicyChange::Put(policy) => set.insert(*policy),
            PolicyChange::Delete(name) => set.remove(&name),
            PolicyChange::DeleteAll => *set = PolicySet::default(),
        }
        if set.is_empty() {
            self.0.remove(account);
        }
    }
}
