//! The Secrets without which a Cluster's volumes are unusable. Pure.

use std::collections::BTreeSet;

use api::Account;
use api::cluster::Cluster;
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt as _;
use kube::core::PartialObjectMeta;

use crate::account::{host_of, seed_place};
use crate::context::MANAGER;
use crate::names::{self, PROTECTED_BY_LABEL, PROTECTED_LABEL};
use crate::secrets::MANAGED_BY;

const ACCOUNT_ENDINGS: [&str; 2] = ["-account", "-account-state"];

type Metadata = PartialObjectMeta<Secret>;

/// The Secrets whose labels do not match the Cluster's `deletionProtection`.
pub fn to_change(cluster: &Cluster, accounts: &[Account], secrets: &[Metadata]) -> Vec<String> {
    let name = cluster.name_any();
    let host = (cluster.namespace().unwrap_or_default(), name.clone());
    let is_here = |account: &&Account| host_of(account).is_none_or(|found| found == host);
    let (here, elsewhere): (Vec<_>, Vec<_>) = accounts.iter().partition(is_here);
    let mut needed: BTreeSet<String> = here.iter().map(|account| seed_place(account).0).collect();
    needed.extend([names::keys_secret(&name), names::client_ca_secret(&name)]);
    let jetstream = serde_json::to_value(&cluster.spec.jetstream).unwrap_or_default();
    needed.extend(
        jetstream["encryption"]["secretName"]
            .as_str()
            .map(str::to_owned),
    );
    // Only the keys of Accounts on other Clusters are excluded. The key of a deleted Account stays protected, because
    // its streams may remain.
    let foreign = elsewhere.iter();
    let foreign =
        foreign.flat_map(|account| ACCOUNT_ENDINGS.map(|ending| account.name_any() + ending));
    let foreign: BTreeSet<String> = foreign.collect();
    let changes = secrets.iter().filter(|secret| {
        let own = secret.name_any();
        let labels = secret.labels();
        if !cluster.spec.deletion_protection {
            return labels.get(PROTECTED_BY_LABEL) == Some(&name);
        }
        !labels.contains_key(PROTECTED_LABEL)
            && (needed.contains(&own)
                || (is_generated_key(cluster, secret) && !foreign.contains(&own)))
    });
    changes.map(|secret| secret.name_any()).collect()
}

/// Whether a new Secret calls for a reconciliation of the Cluster.
pub fn may_need_label(cluster: &Cluster, secret: &Metadata) -> bool {
    cluster.spec.deletion_protection
        && !secret.labels().contains_key(PROTECTED_LABEL)
        && is_generated_key(cluster, secret)
}

/// Whether a Secret is an Account's key or state, or one of the Cluster's ledgers.
/// A User's Secret may have such a name, but it has an owner reference.
fn is_generated_key(cluster: &Cluster, secret: &Metadata) -> bool {
    let name = secret.name_any();
    secret
        .labels()
        .get(MANAGED_BY)
        .is_some_and(|by| by == MANAGER)
        && secret.owner_references().is_empty()
        && (ACCOUNT_ENDINGS.iter().any(|ending| name.ends_with(ending))
            || name.starts_with(&format!("{}-ledger-", cluster.name_any())))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, from_value, json};

    use super::*;

    fn changed(is_protected: bool, secrets: &[(&str, Value)]) -> Vec<String> {
        let spec = json!({"deletionProtection": is_protected, "jetstream": {"encryption": {"secretName": "cipher"}}});
        let cluster =
            from_value(json!({"metadata": {"name": "main", "namespace": "a"}, "spec": spec}));
        let accounts = [
            ("app", json!({})),
            ("own", json!({"keySecretRef": {"name": "seed", "key": "k"}})),
            ("far", json!({"clusterRef": {"name": "other"}})),
        ];
        let accounts = accounts.map(|(name, spec)| {
            from_value(json!({"metadata": {"name": name, "namespace": "a"}, "spec": spec})).unwrap()
        });
        let secrets = secrets.iter().map(|(name, labels)| {
            from_value(json!({"metadata": {"name": name, "labels": labels}})).unwrap()
        });
        to_change(&cluster.unwrap(), &accounts, &secrets.collect::<Vec<_>>())
    }

    #[test]
    fn every_key_that_the_volumes_need_is_protected() {
        let needed = [
            "main-keys",
            "main-managed-client-ca",
            "main-ledger-abc",
            "app-account",
            "own-account-state",
            "retained-account",
            "seed",
            "cipher",
        ];
        let others = ["far-account", "other-ledger-abc", "other-keys", "app"];
        let all = needed.iter().chain(&others);
        let all: Vec<_> = all
            .map(|name| (*name, json!({MANAGED_BY: MANAGER})))
            .collect();
        assert_eq!(changed(true, &all), needed);
    }

    #[test]
    fn only_its_own_labels_are_taken_back() {
        let by = |cluster| json!({PROTECTED_LABEL: "true", PROTECTED_BY_LABEL: cluster});
        let secrets = [
            ("main-keys", by("main")),
            ("gone-account", by("main")),
            ("far-account", by("other")),
            ("seed", json!({PROTECTED_LABEL: "true"})),
        ];
        assert_eq!(changed(false, &secrets), ["main-keys", "gone-account"]);
        assert!(changed(true, &secrets).is_empty());
    }
}
