//! Finds the resources of a Cluster in all namespaces, and their Events.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::join_all;
use k8s_openapi::api::core::v1::Event;
use kube::api::ListParams;
use kube::{Api, Client};
use serde_json::{Value, json};

use super::pods::in_time;
use crate::kubernetes::{self, Found, KINDS};

const FORBIDDEN: u16 = 403;
/// The limit on each list of Events in a bundle.
const EVENTS_MAX: u32 = 2000;

pub struct Listed {
    /// The resources that belong to the Cluster.
    pub resources: Vec<Found>,
    /// The specs of the ScheduledBackups in the Cluster's namespace. `None` if they cannot be listed.
    pub schedules: Option<Vec<Value>>,
    /// Descriptions of what could not be listed.
    pub unseen: Vec<String>,
}

pub async fn list(client: &Client, namespace: &str, cluster: &str) -> Listed {
    let lists = KINDS.into_iter().chain(["ScheduledBackup", "Backup"]).map(|kind| async move {
        match in_time(kubernetes::list(client, kind, None)).await {
            Err(error) if matches!(error.downcast_ref(), Some(kube::Error::Api(status)) if status.code == FORBIDDEN) => {
                (kind, in_time(kubernetes::list(client, kind, Some(namespace))).await, false)
            }
            all => (kind, all, true),
        }
    });
    let mut resources: Vec<Found> = Vec::new();
    let mut denied = Vec::new();
    let mut unseen = Vec::new();
    let mut sees_all = true;
    for (kind, list, is_cluster_wide) in join_all(lists).await {
        sees_all &= is_cluster_wide;
        match list {
            Ok(list) => resources.extend(list),
            Err(_) => denied.push(kind),
        }
    }
    // A schedule can name only a Cluster of its own namespace.
    let schedules = (!denied.contains(&"ScheduledBackup")).then(|| {
        let is_local = |it: &&Found| it.kind == "ScheduledBackup" && it.namespace == namespace;
        Vec::from_iter(resources.iter().filter(is_local).map(|it| it.spec.clone()))
    });
    let resources = without_settled_backups(resources);
    unseen.extend(
        (!denied.is_empty())
            .then(|| format!("{} resources, which cannot be listed", denied.join(", "))),
    );
    unseen.extend(
        (!sees_all)
            .then(|| format!("resources outside namespace {namespace}, which you may not list")),
    );
    Listed {
        resources: of_cluster(&resources, &format!("{namespace}/{cluster}")),
        schedules,
        unseen,
    }
}

/// Keeps a Backup only if it is the last of its series to end, has failed, and has no schedule that reports that.
fn without_settled_backups(all: Vec<Found>) -> Vec<Found> {
    let series = |it: &Found| {
        let name = it.spec["series"].as_str().unwrap_or(&it.name);
        (it.namespace.clone(), name.to_owned())
    };
    let (mut backups, mut others): (Vec<_>, Vec<_>) =
        all.into_iter().partition(|it| it.kind == "Backup");
    backups.sort_by_cached_key(|it| it.status["completionTime"].as_str().map(str::to_owned));
    let mut last = BTreeMap::from_iter(backups.into_iter().map(|it| (series(&it), it)));
    for schedule in others.iter().filter(|it| it.kind == "ScheduledBackup") {
        last.remove(&series(schedule));
    }
    others.extend(
        last.into_values()
            .filter(|it| it.status["phase"] == "Failed"),
    );
    others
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_backup_counts_until_its_series_has_a_later_one() {
        let all = [
            ("Backup", "repeated", "a", "Completed", "2"),
            ("Backup", "first", "a", "Failed", "1"),
            ("Backup", "incomplete", "b", "Failed", "1"),
            ("Backup", "hourly-1", "hourly", "Failed", "1"),
            ("ScheduledBackup", "schedule", "hourly", "", ""),
        ];
        let all = all.map(|(kind, name, series, phase, time)| Found {
            kind,
            namespace: "host".to_owned(),
            name: name.to_owned(),
            spec: json!({"series": series}),
            status: json!({"phase": phase, "completionTime": time}),
            outdated: None,
            unobserved_since: None,
        });
        let kept = without_settled_backups(all.into()).into_iter();
        assert_eq!(
            Vec::from_iter(kept.map(|it| it.name)),
            ["schedule", "incomplete"]
        );
    }
}
