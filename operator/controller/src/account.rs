//! Locates an Account's seed and its Cluster.

use api::Account;
use kube::ResourceExt as _;

use crate::secrets::ACCOUNT_KEY;

/// The name and key of the Secret that holds an account's seed.
pub fn seed_place(account: &Account) -> (String, String) {
    match &account.spec.key_secret_ref {
        Some(reference) => (reference.name.clone(), reference.key.clone()),
        None => (
            format!("{}-account", account.name_any()),
            ACCOUNT_KEY.to_owned(),
        ),
    }
}

/// The namespace and name of an Account's Cluster: the one in `clusterRef`, or else the one that its status records.
pub fn host_of(account: &Account) -> Option<(String, String)> {
    if let Some(reference) = &account.spec.cluster_ref {
        let namespace = reference.namespace.clone().or(account.namespace())?;
        return Some((namespace, reference.name.clone()));
    }
    let (namespace, name) = account.status.as_ref()?.cluster.as_ref()?.split_once('/')?;
    Some((namespace.to_owned(), name.to_owned()))
}
