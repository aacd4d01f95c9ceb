//! Exports the `Available` condition as a metric. No broker can report that all brokers are gone.

use std::collections::BTreeSet;
use std::time::Duration;

use api::Cluster;
use api::cluster::AVAILABLE;
use api::status::Reported as _;
use kube::ResourceExt as _;
use kube::core::DeserializeGuard;
use kube::runtime::reflector::Store;

use crate::metrics::Metrics;

const EXPORT_INTERVAL: Duration = Duration::from_secs(5);

/// Never returns.
pub async fn export(store: &Store<DeserializeGuard<Cluster>>, metrics: &Metrics) {
    let mut exported = BTreeSet::<(String, String)>::new();
    loop {
        let mut gone = std::mem::take(&mut exported);
        let all = store.state();
        let clusters = all.iter().filter_map(|it| it.0.as_ref().ok());
        for cluster in
            clusters.filter(|it| !it.spec.hibernated && it.metadata.deletion_timestamp.is_none())
        {
            let id = (cluster.namespace().unwrap_or_default(), cluster.name_any());
            metrics.set_cluster(
                [&id.0, &id.1],
                Some(cluster.true_condition(AVAILABLE).is_some()),
            );
            gone.remove(&id);
            exported.insert(id);
        }
        for (namespace, name) in gone {
            metrics.set_cluster([&namespace, &name], None);
        }
        tokio::time::sleep(EXPORT_INTERVAL).await;
    }
}
