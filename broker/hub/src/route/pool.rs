//! Which of the connections between two servers carries which account.
//!
//! The messages of an account stay in order because it has one connection, found by its name. So that
//! requests never overtake the interest in their answers, both servers use the same one: whoever
//! dialled decides, from what both want, and says so on each connection.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::options::ClusterOptions;

/// Most connections between two servers that accounts are spread over.
const SIZE_MAX: u32 = 256;
/// Most accounts with a connection of their own.
const ACCOUNTS_MAX: usize = 1000;

/// The connections of a server to another one, as it wants them or as both have agreed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Pool {
    /// Connections that accounts are spread over; 0 = one connection for everything.
    size: u32,
    /// The account that has the first connection, on which servers also speak about themselves.
    system: String,
    /// Other accounts with a connection of their own.
    accounts: BTreeSet<String>,
}

/// Which connection of a pool one is.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Part {
    #[default]
    First,
    /// For every account that the number is found for.
    Slot(u32),
    Account(String),
}

/// What one connection carries. Servers that know no pools say nothing, which means everything.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Share {
    pool: Pool,
    part: Part,
}

impl Pool {
    pub fn wanted(cluster: &ClusterOptions, system: &str) -> Pool {
        if cluster.pool_size == 0 {
            return Pool::default();
        }
        Pool {
            size: cluster.pool_size,
            system: system.to_owned(),
            accounts: cluster.accounts.iter().cloned().collect(),
        }
    }

    /// What comes of this server's wishes and another's: as many connections as one of them wants,
    /// but one alone if that is what one of them has.
    pub fn agreed(&self, theirs: &Pool) -> Pool {
        if !self.is_on() || !theirs.is_on() {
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
    pub fn is_on(&self) -> bool {
        self.size > 0
    }

    pub fn first(&self) -> Share {
        self.share(Part::First)
    }

    /// The connections beside the first.
    pub fn others(&self) -> impl Iterator<Item = Share> {
        let slots = (0..self.size).map(Part::Slot);
        let accounts = self.accounts.iter().cloned().map(Part::Account);
        slots.chain(accounts).map(|part| self.share(part))
    }

    fn share(&self, part: Part) -> Share {
        Share {
            pool: self.clone(),
            part,
        }
    }
}

impl Share {
    pub fn is_first(&self) -> bool {
        self.part == Part::First
    }

    /// Whether there are other connections to the same server.
    pub fn is_pooled(&self) -> bool {
        self.pool.is_on()
    }

    /// Whether two connections carry other accounts than they should beside each other.
    pub fn conflicts_with(&self, other: &Share) -> bool {
        self.pool != other.pool || self.part == other.part
    }

    /// Whether the account's interest and messages go over this connection. `hash` is that of its name.
    pub fn carries(&self, account: &str, hash: u32) -> bool {
        let pool = &self.pool;
        match &self.part {
            Part::First => !pool.is_on() || account == pool.system,
            Part::Slot(slot) => {
                hash.checked_rem(pool.size) == Some(*slot)
                    && account != pool.system
                    && !pool.accounts.contains(account)
            }
            Part::Account(name) => account == name,
        }
    }

    /// The account that has this connection for itself.
    pub fn account(&self) -> Option<&str> {
        match &self.part {
            Part::First if self.pool.is_on() => Some(&self.pool.system),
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
        let cluster = ClusterOptions {
            pool_size,
            accounts: accounts.collect(),
            ..ClusterOptions::default()
        };
        Pool::wanted(&cluster, "$SYS")
    }

    /// The connections that carry an account.
    fn carriers(pool: &Pool, account: &str) -> Vec<Share> {
        let all = std::iter::once(pool.first()).chain(pool.others());
        all.filter(|share| share.carries(account, hash(account)))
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
                .position(|share| share.carries(&account, hash(&account)));
            counts[slot.unwrap()] += 1;
        }
        assert!(counts.iter().all(|count| *count > 60), "{counts:?}");
    }

    #[test]
    fn who_has_one_connection_has_one_with_everybody() {
        assert!(!wanted(3, &["A"]).agreed(&wanted(0, &[])).is_on());
        assert!(!wanted(0, &[]).agreed(&wanted(3, &["A"])).is_on());
        // As with a server that says nothing of pools.
        let silent: Share = serde_json::from_str("{}").unwrap();
        assert!(silent.is_first() && silent.carries("any", hash("any")));
    }

    #[test]
    fn what_another_server_says_has_limits() {
        let names: Vec<String> = (0..2000).map(|number| format!("A{number}")).collect();
        let greedy = Pool {
            size: u32::MAX,
            system: String::new(),
            accounts: names.into_iter().collect(),
        };
        let agreed = wanted(3, &[]).agreed(&greedy);
        assert_eq!(agreed.others().count(), SIZE_MAX as usize + ACCOUNTS_MAX);
        let nonsense: Share = serde_json::from_str(r#"{"part":{"slot":7}}"#).unwrap();
        assert!(!nonsense.carries("any", hash("any")));
    }
}
