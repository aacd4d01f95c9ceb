//! Finds the resources of a Cluster in all namespaces, and their Events.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::join_all;
use k8s_openapi::api::core::v1::Event;
use kube::api::ListParams;
use kube::{Api, Client};
use serde_json::json;

use super::pods::in_time;
use crate::kubernetes::{self, Found, KINDS};

const FORBIDDEN: u16 = 403;
/// The limit on each list of Events in a bundle.
const EVENTS_MAX: u32 = 2000;

/// The resources that belong to the Cluster, and the kinds that could not be listed.
pub async fn list(client: &Client, namespace: &str, cluster: &str) -> (Vec<Found>, Vec<String>) {
    let lists = KINDS.into_iter().chain(["ScheduledBackup"]).map(|kind| async move {
        match in_time(kubernetes::list(client, kind, None)).await {
            Err(error) if matches!(error.downcast_ref(), Some(kube::Error::Api(status)) if status.code == FORBIDDEN) => {
                (kind, in_time(kubernetes::list(client, kind, Some(namespace))).await, false)
            }
            all => (kind, all, true),
        }
    });
    let (mut resources, mut denied, mut unseen, mut sees_all) =
        (Vec::new(), Vec::new(), Vec::new(), true);
    for (kind, list, is_cluster_wide) in join_all(lists).await {
        sees_all &= is_cluster_wide;
        match list {
            Ok(list) => resources.extend(list),
            Err(_) => denied.push(kind),
        }
    }
    unseen.extend(
        (!denied.is_empty())
            .then(|| format!("{} resources, which cannot be listed", denied.join(", "))),
    );
    unseen.extend(
        (!sees_all)
            .then(|| format!("resources outside namespace {namespace}, which you may not list")),
    );
    (
        of_cluster(&resources, &format!("{namespace}/{cluster}")),
        unseen,
    )
}

/// The `namespace/name` of a resource's Cluster. `None` if its references lead to none.
fn cluster_of(resource: &Found, all: &BTreeMap<String, &Found>) -> Option<String> {
    let target = |field: &str| {
        let reference = &resource.spec[field];
        let namespace = reference["namespace"]
            .as_str()
            .unwrap_or(&resource.namespace);
        Some(format!("{namespace}/{}", reference["name"].as_str()?))
    };
    let through =
        |field, kind: &str| cluster_of(all.get(&format!("{kind}/{}", target(field)?))?, all);
    if resource.kind == "Cluster" {
        return Some(format!("{}/{}", resource.namespace, resource.name));
    }
    let reported = resource.status["cluster"].as_str().map(str::to_owned);
    reported
        .or_else(|| target("clusterRef"))
        .or_else(|| through("accountRef", "Account"))
        .or_else(|| through("streamRef", "Stream"))
}

/// A resource with a broken reference counts if the Cluster has other resources in its namespace.
fn of_cluster(all: &[Found], id: &str) -> Vec<Found> {
    let by_id = BTreeMap::from_iter(all.iter().map(|it| (it.id(), it)));
    let clusters = Vec::from_iter(all.iter().map(|it| (it, cluster_of(it, &by_id))));
    let own = clusters
        .iter()
        .filter(|(_, cluster)| cluster.as_deref() == Some(id));
    let namespaces = BTreeSet::from_iter(own.map(|(it, _)| &it.namespace));
    let belonging = clusters.iter().filter(|(it, cluster)| match cluster {
        Some(cluster) => cluster == id,
        None => namespaces.contains(&it.namespace),
    });
    belonging.map(|(it, _)| (*it).clone()).collect()
}

/// The Events about Weir's resources in a namespace, and about the objects with the Cluster's name in theirs, as JSON lines.
pub async fn events(client: &Client, namespace: &str, cluster: &str) -> anyhow::Result<String> {
    let api = Api::<Event>::namespaced(client.clone(), namespace);
    let events = in_time(api.list(&ListParams::default().limit(EVENTS_MAX))).await?;
    let lines = events.iter().filter_map(|it| {
        let about = &it.involved_object;
        let line = json!({
            "time": it.metadata.creation_timestamp, "kind": about.kind, "name": about.name,
            "type": it.type_, "reason": it.reason, "message": it.message,
        });
        (api::is_served(about.api_version.as_ref()?) || about.name.as_ref()?.contains(cluster))
            .then(|| format!("{line}\n"))
    });
    Ok(lines.collect())
}
