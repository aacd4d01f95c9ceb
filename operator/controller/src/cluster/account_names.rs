//! Adds Account names to the streams in a Cluster's status. Brokers know accounts only by their keys.

use std::collections::BTreeMap;

use api::Account;
use api::cluster::{Cluster, ClusterStatus};
use kube::ResourceExt;
use kube::api::ListParams;
use kube::core::DeserializeGuard;

use crate::context::Context;
use crate::explain::chain;

/// Fills in the names. Accounts are listed only if the previous status lacks the name of a key.
/// If that fails, the names are omitted.
pub async fn fill(context: &Context, cluster: &Cluster, status: &mut ClusterStatus) {
    let mut before = cluster.status.clone().unwrap_or_default();
    let named = accounts(&mut before).filter_map(|(key, name)| Some((key.clone(), name.take()?)));
    let mut names: BTreeMap<String, String> = named.collect();
    if accounts(status).any(|(key, _)| !key.is_empty() && !names.contains_key(key)) {
        match list(context, cluster).await {
            Ok(found) => names.extend(found),
            Err(error) => tracing::debug!(error = chain(&error), "cannot list Accounts"),
        }
    }
    for (key, name) in accounts(status) {
        *name = names.get(key).cloned();
    }
}

/// The account key of each listed stream, and the field for its name.
fn accounts(status: &mut ClusterStatus) -> impl Iterator<Item = (&String, &mut Option<String>)> {
    let of_cluster = status.recovery.iter_mut();
    let of_cluster = of_cluster.flat_map(|it| [&mut it.kept_streams, &mut it.lost_streams]);
    let of_streams = status.stream_recovery.iter_mut();
    let of_streams = of_streams.flat_map(|it| [&mut it.kept_streams, &mut it.lost_streams]);
    let recovered = of_cluster.chain(of_streams).flatten();
    let dependent = status.zone_dependent_streams.iter_mut();
    recovered
        .map(|it| (&it.account, &mut it.account_name))
        .chain(dependent.map(|it| (&it.account, &mut it.account_name)))
}

/// The Cluster's Accounts by their public keys.
async fn list(context: &Context, cluster: &Cluster) -> kube::Result<BTreeMap<String, String>> {
    let mut names = BTreeMap::new();
    for api in context.watched::<DeserializeGuard<Account>>() {
        let found = api.list(&ListParams::default()).await?.items;
        for account in found.into_iter().filter_map(|account| account.0.ok()) {
            let status = account.status.as_ref();
            let status = status.filter(|status| status.cluster == Some(id(cluster)));
            let key = status.and_then(|status| status.public_key.clone());
            names.extend(key.map(|key| (key, id(&account))));
        }
    }
    Ok(names)
}

fn id(object: &impl ResourceExt) -> String {
    let namespace = object.namespace().unwrap_or_default();
    format!("{namespace}/{}", object.name_any())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::kubernetes::Kubernetes;

    #[tokio::test]
    async fn streams_get_the_names_of_this_clusters_accounts() {
        let kubernetes = Kubernetes::default();
        for (name, cluster) in [("shop", "sales/main"), ("standby", "sales/other")] {
            let account = json!({
                "apiVersion": "weir.dev/v1", "kind": "Account", "spec": {},
                "metadata": {"name": name, "namespace": "team"},
                "status": {"publicKey": "A", "cluster": cluster},
            });
            let path = format!("/apis/weir.dev/v1/namespaces/team/accounts/{name}");
            kubernetes.put(&path, account);
        }
        let mut cluster = Cluster::new("main", Default::default());
        cluster.metadata.namespace = Some("sales".to_owned());
        let streams = json!([{"account": "A"}, {"account": "B"}]);
        let status = json!({"recovery": {"lostStreams": streams}, "zoneDependentStreams": streams});
        let mut status: ClusterStatus = serde_json::from_value(status).unwrap();
        fill(&kubernetes.context(), &cluster, &mut status).await;
        let names = accounts(&mut status).map(|(_, name)| name.as_deref());
        let shop = Some("team/shop");
        assert_eq!(names.collect::<Vec<_>>(), [shop, None, shop, None]);
    }
}
