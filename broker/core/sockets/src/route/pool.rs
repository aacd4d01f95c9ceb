//! The assignment of accounts to the connections between two servers.
//!
//! An account's messages stay in order because it uses one connection, chosen by its name. Both servers use the same
//! one, so that requests never overtake the interest in their replies: the server that dialled negotiates the pool from
//! both configurations, and announces it on each connection.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use settings::options::{Cluster, RoutePool};

/// Most connections between two servers that accounts are spread over.
const SIZE_MAX: u32 = 256;
/// Most accounts with a connection of their own.
const ACCOUNTS_MAX: usize = 1000;

/// The connections between two servers, as configured by one or as negotiated by both.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Pool {
    /// Connections that accounts are spread over; 0 = one connection for everything.
    size: u32,
    /// The account of the first connection, which also carries INFO updates.
    system: String,
    /// Other accounts with a connection of their own.
    accounts: BTreeSet<String>,
}

/// The position of a connection in a pool.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Part {
    #[default]
    First,
    /// Carries the accounts whose names hash to this slot.
    Slot(u32),
    Account(String),
}

/// The accounts that one connection carries. Servers without pool support send none, which means all accounts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Assignment {
    pool: Pool,
    part: Part,
}

impl Pool {
    pub fn wanted(cluster: &Cluster, system: &str) -> Pool {
        let RoutePool::Connections(size) = cluster.pool else {
            return Pool::default();
        };
        Pool {
            size,
            system: system.to_owned(),
            accounts: cluster.accounts.iter().cloned().collect(),
        }
    }

    /// Negotiates the pool: the larger size and the dedicated accounts of both, or a single connection if either side
    /// has pooling disabled.
    pub fn agreed(&self, theirs: &Pool) -> Pool {
        if !self.is_enabled() || !theirs.is_enabled() {
            return Pool::default();
        }
        let accounts = self.accounts.union(&theirs.accounts);
        let accounts = accounts.filter(|account| **account != self.system);
        Pool {
            size: self.size.max(theirs.size).min(SIZE_MAX),
            system: self.system.clone(),
            accounts: accounts.take(ACCOUNTS_MAX).cloned().collect(),
        }
    }

    /// Whether there is more than one connection.
    pub fn is_enabled(&self) -> bool {
        self.size > 0
    }

    pub fn first(&self) -> Assignment {
        self.assignment(Part::First)
    }

    /// The assignments of the additional connections.
    pub fn others(&self) -> impl Iterator<Item = Assignment> {
        let slots = (0..self.size).map(Part::Slot);
        let accounts = self.accounts.iter().cloned().map(Part::Account);
        slots.chain(accounts).map(|part| self.assignment(part))
    }

    fn assignment(&self, part: Part) -> Assignment {
        Assignment {
            pool: self.clone(),
            part,
        }
    }
}

impl Assignment {
    pub fn is_first(&self) -> bool {
        self.part == Part::First
    }

    /// Whether there are other connections to the same server.
    pub fn is_pooled(&self) -> bool {
        self.pool.is_enabled()
    }

    /// Whether two connections cannot coexist: they belong to different pools or have the same position.
    pub fn conflicts_with(&self, other: &Assignment) -> bool {
        self.pool != other.pool || self.part == other.part
    }

    /// Whether the account's interest and messages go over this connection. `hash` is that of its name.
    pub fn carries(&self, account: &str, hash: u32) -> bool {
        let pool = &self.pool;
        match &self.part {
            Part::First => !pool.is_enabled() || account == pool.system,
            Part::Slot(slot) => {
                hash.checked_rem(pool.size) == Some(*slot)
                    && account != pool.system
                    && !pool.accounts.contains(account)
            }
            Part::Account(name) => account == name,
        }
    }

    /// The account to which this connection is dedicated.
    pub fn account(&self) -> Option<&str> {
        match &self.part {
            Part::First if self.pool.is_enabled() => Some(&self.pool.system),
            Part::Account(name) => Some(name),
            Part::First | Part::Slot(_) => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use routing::account::name_hash as hash;

    use super::*;

    fn wanted(pool_size: u32, accounts: &[&str]) -> Pool {
        let accounts = accounts.iter().map(|account| account.to_string());
        let cluster = Cluster {
            pool: match pool_size {
                0 => RoutePool::Disabled,
                size => RoutePool::Connections(size),
            },
            accounts: accounts.collect(),
            ..Cluster::default()
        };
        Pool::wanted(&cluster, "$SYS")
    }

    /// The connections that carry an account.
    fn carriers(pool: &Pool, account: &str) -> Vec<Assignment> {
        let all = std::iter::once(pool.first()).chain(pool.others());
        all.filter(|assignment| assignment.carries(account, hash(account)))
            .collect()
    }

    #[test]
    fn every_account_has_one_connection() {
        let pools = [
            wanted(0, &[]),
            wanted(1, &[]),
            wanted(3, &["A7", "A9"]).agreed(&wanted(5, &["A9", "$SYS"])),
        ];
        for pool in &pools {
            let accounts = (0..100).map(|number| format!("A{number}"));
            for account in accounts.chain(["$SYS".to_owned(), "$G".to_owned()]) {
                assert_eq!(carriers(pool, &account).len(), 1, "{account} in {pool:?}");
            }
        }
        let agreed = &pools[2];
        assert_eq!(agreed.others().count(), 7);
        for account in ["A7", "A9", "$SYS"] {
            assert_eq!(carriers(agreed, account)[0].account(), Some(account));
        }
        assert_eq!(carriers(agreed, "A8")[0].account(), None);
    }

    #[test]
    fn accounts_are_spread() {
        let pool = wanted(3, &[]);
        let mut counts = [0; 3];
        for number in 0..300 {
            let account = format!("ACCOUNT{number}");
            let slot = pool
                .others()
                .position(|assignment| assignment.carries(&account, hash(&account)));
            counts[slot.unwrap()] += 1;
        }
        assert!(counts.iter().all(|count| *count > 60), "{counts:?}");
    }

    #[test]
    fn pooling_is_off_if_either_side_disables_it() {
        assert!(!wanted(3, &["A"]).agreed(&wanted(0, &[])).is_enabled());
        assert!(!wanted(0, &[]).agreed(&wanted(3, &["A"])).is_enabled());
        // As from a server without pool support.
        let silent: Assignment = serde_json::from_str("{}").unwrap();
        assert!(silent.is_first() && silent.carries("any", hash("any")));
    }

    #[test]
    fn a_pool_from_a_peer_is_bounded() {
        let names: Vec<String> = (0..2000).map(|number| format!("A{number}")).collect();
        let greedy = Pool {
            size: u32::MAX,
            system: String::new(),
            accounts: names.into_iter().collect(),
        };
        let agreed = wanted(3, &[]).agreed(&greedy);
        assert_eq!(agreed.others().count(), SIZE_MAX as usize + ACCOUNTS_MAX);
        let nonsense: Assignment = serde_json::from_str(r#"{"part":{"slot":7}}"#).unwrap();
        assert!(!nonsense.carries("any", hash("any")));
    }
}
