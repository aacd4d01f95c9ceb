//! Brings the keys of a Cluster's backup up to date with those that were saved later. Pure.

use std::collections::BTreeSet;

use backups::keys::Bundle;
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use reconcile::SavedLedger;
use serde_json::json;

use super::{INDEX, Index, Role, parse, secret_path};
use crate::backup::ledgers::entry;
use crate::secrets::{ACCOUNT_KEY, LEDGER_KEY};

/// A bundle's index, with the Secrets in the same order.
struct Unpacked {
    index: Index,
    secrets: Vec<Secret>,
}

/// When the operator read the Secrets of a Cluster's bundle. `None` for that of an Account.
pub fn collected_ns(bundle: &Bundle) -> Option<i64> {
    let index: Index = parse(bundle, INDEX).ok()?;
    index.cluster().and(index.collected_ns)
}

/// Applies the updates of the same Cluster, and of those that were restored in its place. A copy that ran beside it does
/// not count. `started_ns` is the time of a backup whose keys record none.
pub fn apply(mut bundle: Bundle, started_ns: i64, updates: &[Bundle]) -> Result<Bundle, String> {
    if !bundle.contains_key(INDEX) {
        return Ok(bundle);
    }
    let mut current = Unpacked::of(&bundle)?;
    let mut updates = updates
        .iter()
        .map(Unpacked::of)
        .collect::<Result<Vec<_>, _>>()?;
    updates.sort_by_key(|it| (it.index.restored_ns, it.index.collected_ns));
    let mut home = current.index.cluster();
    let mut time_ns = current.index.collected_ns.unwrap_or(started_ns);
    for update in updates {
        let index = &update.index;
        let is_heir = index.cluster() == home || index.restored_ns >= Some(time_ns);
        if let Some(collected_ns) = index.collected_ns.filter(|it| *it > time_ns)
            && is_heir
            && current.shares_key(&update, &Role::ClusterKeys)
        {
            (home, time_ns) = (index.cluster(), collected_ns);
            current.replace_with(&update)?;
        }
    }
    bundle.retain(|path, _| !path.starts_with("secrets/"));
    for ((name, _), secret) in current.index.secrets.iter().zip(&current.secrets) {
        bundle.insert(secret_path(name), json!(secret).to_string());
    }
    bundle.insert(INDEX.to_owned(), json!(current.index).to_string());
    Ok(bundle)
}

impl Index {
    /// The namespace and name of the Secret with the Cluster's keys.
    fn cluster(&self) -> Option<(String, String)> {
        let (name, _) = self
            .secrets
            .iter()
            .find(|(_, role)| *role == Role::ClusterKeys)?;
        Some((self.namespace.clone(), name.clone()))
    }
}

impl Unpacked {
    fn of(bundle: &Bundle) -> Result<Unpacked, String> {
        let index: Index = parse(bundle, INDEX)?;
        let secrets = index
            .secrets
            .iter()
            .map(|(name, _)| parse(bundle, &secret_path(name)));
        let secrets = secrets.collect::<Result<_, _>>()?;
        Ok(Unpacked { index, secrets })
    }

    fn all(&self) -> impl Iterator<Item = (&(String, Role), &Secret)> {
        self.index.secrets.iter().zip(&self.secrets)
    }

    fn entry(&self, role: &Role, name: &str) -> Option<&[u8]> {
        entry(self.all().find(|((_, own), _)| own == role)?.1, name)
    }

    /// Whether this is the role of a seed, and both have the same one.
    fn shares_key(&self, other: &Unpacked, role: &Role) -> bool {
        let name = match role {
            Role::SeedCopy { .. } => Some(ACCOUNT_KEY),
            _ => role.identity(),
        };
        let own = name.and_then(|name| self.entry(role, name));
        own.is_some() && own == name.and_then(|name| other.entry(role, name))
    }

    /// Takes the later ledgers and CA, and the later Secrets of each account that has kept its key. What `later` lacks stays.
    fn replace_with(&mut self, later: &Unpacked) -> Result<(), String> {
        let roles = self.index.secrets.iter().map(|(_, role)| role);
        let renewed = roles
            .filter(|role| self.shares_key(later, role))
            .filter_map(Role::account);
        let renewed: BTreeSet<&str> = renewed.collect();
        let is_renewed = |role: &Role| role.account().is_some_and(|it| renewed.contains(it));
        let mut next = Vec::new();
        for (item @ (_, role), secret) in later.all() {
            let mut secret = secret.clone();
            if let (Role::Ledger(_), Some(earlier)) = (role, self.entry(role, LEDGER_KEY)) {
                let mut ledger =
                    SavedLedger::decode(entry(&secret, LEDGER_KEY).unwrap_or(earlier))?;
                ledger.add_revocations(&SavedLedger::decode(earlier)?);
                let data = secret.data.get_or_insert_default();
                data.insert(LEDGER_KEY.to_owned(), ByteString(ledger.encode().into()));
            }
            if is_renewed(role) || matches!(role, Role::Ledger(_) | Role::ClientCa) {
                next.push((item.clone(), secret));
            }
        }
        let is_replaced = |(name, role): &(String, Role)| {
            is_renewed(role)
                || next
                    .iter()
                    .any(|((other, its), _)| other == name || its == role)
        };
        let kept = self.all().filter(|(item, _)| !is_replaced(item));
        let kept = Vec::from_iter(kept.map(|(item, secret)| (item.clone(), secret.clone())));
        // The Cluster's keys stay last.
        (self.index.secrets, self.secrets) = next.into_iter().chain(kept).unzip();
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;
    use crate::secrets::OPERATOR_KEY;

    /// The keys of a Cluster with the account `shop`.
    #[derive(Clone, Copy)]
    struct Keys {
        namespace: &'static str,
        collected_ns: Option<i64>,
        restored_ns: Option<i64>,
        root: &'static str,
        seed: Option<&'static str>,
        /// Each User, and its credentials.
        users: &'static [(&'static str, &'static str)],
        revoked: &'static str,
    }

    const BACKUP: Keys = Keys {
        namespace: "host",
        collected_ns: Some(10),
        restored_ns: None,
        root: "root",
        seed: Some("seed"),
        users: &[("kept", "k"), ("rotated", "r1"), ("deleted", "d")],
        revoked: "UOLD",
    };
    const UPDATE: Keys = Keys {
        collected_ns: Some(20),
        users: &[("kept", "k"), ("rotated", "r2"), ("new", "n")],
        revoked: "UR1",
        ..BACKUP
    };

    fn bundle(keys: Keys) -> Bundle {
        let ledger = json!({"version": 1, "revocations": {keys.revoked: [1, null]}}).to_string();
        let account = || "shop".to_owned();
        let mut all = vec![(
            "main-ledger-a",
            Role::Ledger("-ledger-a".to_owned()),
            LEDGER_KEY,
            &*ledger,
        )];
        all.extend(keys.seed.map(|seed| {
            let entry = ACCOUNT_KEY.to_owned();
            (
                "shop-account",
                Role::AccountSeed {
                    account: account(),
                    entry,
                },
                ACCOUNT_KEY,
                seed,
            )
        }));
        all.extend(keys.users.iter().map(|&(name, creds)| {
            let user = name.to_owned();
            (
                name,
                Role::Credentials {
                    account: account(),
                    user,
                },
                "user.creds",
                creds,
            )
        }));
        all.push(("main-keys", Role::ClusterKeys, OPERATOR_KEY, keys.root));
        let mut bundle = Bundle::from_iter(all.iter().map(|&(name, _, entry, value)| {
            let secret =
                json!({"metadata": {"name": name}, "data": {entry: ByteString(value.into())}});
            (secret_path(name), secret.to_string())
        }));
        let index = Index {
            namespace: keys.namespace.to_owned(),
            secrets: all
                .into_iter()
                .map(|(name, role, ..)| (name.to_owned(), role))
                .collect(),
            collected_ns: keys.collected_ns,
            restored_ns: keys.restored_ns,
        };
        bundle.insert(INDEX.to_owned(), json!(index).to_string());
        bundle
    }

    /// The credentials that a restore puts into Secrets, and then the revoked keys.
    fn restored(backup: Keys, updates: &[Keys]) -> String {
        let updates = Vec::from_iter(updates.iter().copied().map(bundle));
        let found = Unpacked::of(&apply(bundle(backup), 11, &updates).unwrap()).unwrap();
        assert!(found.index.secrets.last().unwrap().1 == Role::ClusterKeys);
        let creds = found
            .secrets
            .iter()
            .filter_map(|it| entry(it, "user.creds"));
        let mut words = Vec::from_iter(creds.map(|it| String::from_utf8_lossy(it).into_owned()));
        let ledger = found.entry(&Role::Ledger("-ledger-a".to_owned()), LEDGER_KEY);
        let ledger: Value = serde_json::from_slice(ledger.unwrap()).unwrap();
        words.extend(ledger["revocations"].as_object().unwrap().keys().cloned());
        words.join(" ")
    }

    #[test]
    fn withdrawn_credentials_stay_revoked_and_all_others_come_back() {
        assert_eq!(restored(BACKUP, &[]), "k r1 d UOLD");
        assert_eq!(restored(BACKUP, &[UPDATE]), "k r2 n UOLD UR1");
        let released = Keys {
            collected_ns: None,
            ..BACKUP
        };
        assert_eq!(restored(released, &[UPDATE]), "k r2 n UOLD UR1");
    }

    #[test]
    fn an_account_that_is_gone_or_another_one_comes_from_the_backup_with_the_later_revocations() {
        for seed in [None, Some("other")] {
            assert_eq!(
                restored(BACKUP, &[Keys { seed, ..UPDATE }]),
                "k r1 d UOLD UR1"
            );
        }
    }

    #[test]
    fn only_the_cluster_and_its_successors_count() {
        let successor = Keys {
            namespace: "new",
            collected_ns: Some(40),
            restored_ns: Some(30),
            users: &[("kept", "k2")],
            revoked: "UK",
            ..UPDATE
        };
        assert_eq!(restored(BACKUP, &[successor, UPDATE]), "k2 UK UOLD UR1");
        for other in [
            Keys {
                restored_ns: Some(15),
                ..successor
            },
            Keys {
                restored_ns: None,
                ..successor
            },
            Keys {
                root: "other",
                ..successor
            },
            Keys {
                namespace: "host",
                collected_ns: Some(5),
                ..successor
            },
        ] {
            assert_eq!(restored(BACKUP, &[other, UPDATE]), "k r2 n UOLD UR1");
        }
    }
}
