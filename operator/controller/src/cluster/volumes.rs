//! Decides which PVCs to expand, which to delete and which need other owners. Pure.

use std::collections::BTreeMap;

use api::cluster::Retention;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, PersistentVolumeClaimCondition, Pod};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use k8s_openapi::jiff::{SignedDuration, Timestamp};

use super::build::Sizes;
use super::validate::ValidCluster;
use crate::names;

/// How long the kubelet gets to grow a file system in use. It tries at a pod's next sync, within about 90 s.
const ONLINE_RESIZE_MAX: SignedDuration = SignedDuration::from_mins(2);

/// The conditions of a PVC that hold the last error of its storage driver.
const RESIZE_ERRORS: [&str; 2] = ["ControllerResizeError", "NodeResizeError"];

/// The changes to make to PVCs.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Changes {
    pub grow: Vec<Growth>,
    /// The PVCs of removed servers, whose data has moved to other servers.
    pub delete: Vec<String>,
    /// The PVCs whose owner references must change, each with its desired owners. A PVC that the Cluster owns is deleted with it.
    pub owners: Vec<(String, Vec<OwnerReference>)>,
    /// The PVCs whose expansion was requested and has not finished.
    pub growing: Vec<String>,
    /// Why the storage driver has failed to expand one of them.
    pub failure: Option<String>,
}

/// A PVC that must be expanded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Growth {
    pub claim: String,
    pub size: String,
    /// The StorageClass, which may not allow expansion.
    pub class: Option<String>,
}

/// The smallest capacity among the servers' volumes, and at most `desired`. It is lower until all volumes have been expanded.
pub fn least(
    claims: &BTreeMap<String, PersistentVolumeClaim>,
    stateful_set: &str,
    servers: u16,
    desired: api::Quantity,
) -> api::Quantity {
    let names = (0..servers).map(|ordinal| names::claim(&names::server(stateful_set, ordinal)));
    let bound = names.filter_map(|name| capacity(claims.get(&name)?));
    let sizes = bound.filter_map(|amount| api::quantity_value(&amount.0));
    sizes.fold(desired, |least, bytes| {
        least.min(api::Quantity::from_bytes(bytes as u64))
    })
}

/// `counted` returns whether a server is still a member of the cluster.
pub fn changes(
    cluster: &ValidCluster,
    sizes: &Sizes,
    claims: &BTreeMap<String, PersistentVolumeClaim>,
    counted: impl Fn(&str) -> bool,
) -> Changes {
    let mut changes = Changes::default();
    for (name, claim) in claims {
        let Some(server) = name
            .strip_prefix(names::DATA_VOLUME)
            .and_then(|name| name.strip_prefix('-'))
        else {
            continue;
        };
        let found = cluster.pools.iter().find_map(|pool| {
            let ordinal = names::ordinal(&pool.stateful_set, server)?;
            Some((pool, ordinal))
        });
        let Some((pool, ordinal)) = found else {
            continue;
        };
        let is_bound = pool.storage.retention.when_deleted == Retention::Delete;
        let owners = claim.metadata.owner_references.as_deref();
        if let Some(owners) = other_owners(&cluster.owner, owners.unwrap_or_default(), is_bound) {
            changes.owners.push((name.clone(), owners));
        }
        if ordinal >= sizes.get(&pool.name).copied().unwrap_or_default() {
            let deletes = pool.storage.retention.when_scaled == Retention::Delete;
            if deletes && claim.metadata.deletion_timestamp.is_none() && !counted(server) {
                changes.delete.push(name.clone());
            }
            continue;
        }
        let desired = pool.storage.size;
        let requested_bytes = requested(claim).and_then(|amount| api::quantity_value(&amount.0));
        if requested_bytes.is_some_and(|requested_bytes| requested_bytes < desired.bytes() as f64) {
            let spec = claim.spec.as_ref();
            changes.grow.push(Growth {
                claim: name.clone(),
                size: desired.to_string(),
                class: spec.and_then(|spec| spec.storage_class_name.clone()),
            });
            continue;
        }
        // An unbound PVC has no capacity yet, and will get a volume of the right size.
        let has = capacity(claim).and_then(|amount| api::quantity_value(&amount.0));
        if requested_bytes
            .zip(has)
            .is_some_and(|(requested_bytes, has)| requested_bytes > has)
        {
            if let Some(error) = resize_error(claim) {
                changes.failure = Some(format!("PVC {name} cannot be expanded: {error}"));
            }
            changes.growing.push(match pending_resize(claim) {
                Some(_) => {
                    format!("{name} (its file system may need a restart of broker {server})")
                }
                None => name.clone(),
            });
        }
    }
    changes
}

/// Whether a pod must restart, because its storage driver grows a file system only when it is mounted. A pod that was created
/// since the resize became pending does not restart again.
pub fn needs_restart(claim: &PersistentVolumeClaim, pod: &Pod, now: Timestamp) -> bool {
    let since = pending_resize(claim).and_then(|it| it.last_transition_time.as_ref());
    let times = since.zip(pod.metadata.creation_timestamp.as_ref());
    times.is_some_and(|(since, created)| {
        created.0 < since.0 && now.duration_since(since.0) >= ONLINE_RESIZE_MAX
    })
}

fn resize_error(claim: &PersistentVolumeClaim) -> Option<&str> {
    let mut conditions = claim.status.as_ref()?.conditions.iter().flatten();
    let error =
        conditions.find(|it| RESIZE_ERRORS.contains(&it.type_.as_str()) && it.status == "True")?;
    Some(error.message.as_deref().unwrap_or(&error.type_))
}

fn pending_resize(claim: &PersistentVolumeClaim) -> Option<&PersistentVolumeClaimCondition> {
    let mut conditions = claim.status.as_ref()?.conditions.iter().flatten();
    conditions.find(|it| it.type_ == "FileSystemResizePending" && it.status == "True")
}

/// The owner references with the Cluster added or removed, according to `is_bound`. `None` if they are already correct.
fn other_owners(
    cluster: &OwnerReference,
    found: &[OwnerReference],
    is_bound: bool,
) -> Option<Vec<OwnerReference>> {
    let is_cluster = |owner: &OwnerReference| owner.uid == cluster.uid;
    if found.iter().any(is_cluster) == is_bound {
        return None;
    }
    let others = found.iter().filter(|owner| !is_cluster(owner)).cloned();
    // The Cluster must not be the controller, because the StatefulSet ignores PVCs that have another one.
    let owner = is_bound.then(|| OwnerReference {
        controller: None,
        block_owner_deletion: None,
        ..cluster.clone()
    });
    Some(others.chain(owner).collect())
}

fn requested(claim: &PersistentVolumeClaim) -> Option<&Quantity> {
    let resources = claim.spec.as_ref()?.resources.as_ref()?;
    resources.requests.as_ref()?.get("storage")
}

/// The capacity of a bound PVC.
fn capacity(claim: &PersistentVolumeClaim) -> Option<&Quantity> {
    claim.status.as_ref()?.capacity.as_ref()?.get("storage")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pool_has_the_capacity_of_its_smallest_volume() {
        let claim = |size: &str| -> PersistentVolumeClaim {
            let status = serde_json::json!({"status": {"capacity": {"storage": size}}});
            serde_json::from_value(status).expect("a claim")
        };
        let claims = BTreeMap::from([
            ("data-shop-0".to_owned(), claim("20Gi")),
            ("data-shop-1".to_owned(), claim("10Gi")),
            // The PVC of a removed server.
            ("data-shop-3".to_owned(), claim("1Gi")),
            ("data-shop-fast-0".to_owned(), claim("1Gi")),
        ]);
        let gigabytes = |size: u64| api::Quantity::from_bytes(size << 30);
        let least = |servers, desired| least(&claims, "shop", servers, gigabytes(desired));
        assert_eq!(least(3, 20), gigabytes(10));
        assert_eq!(least(1, 20), gigabytes(20));
        assert_eq!(least(3, 5), gigabytes(5));
    }

    #[test]
    fn a_resize_that_stays_pending_restarts_its_pod_once() {
        let at = |second| Timestamp::from_second(second).expect("a time");
        for (status, created_s, now_s, expected) in [
            ("True", 0, 1119, false),
            ("True", 0, 1120, true),
            ("True", 1130, 9000, false),
            ("False", 0, 9000, false),
        ] {
            let pending = serde_json::json!({
                "type": "FileSystemResizePending", "status": status, "lastTransitionTime": at(1000).to_string(),
            });
            let claim =
                serde_json::from_value(serde_json::json!({"status": {"conditions": [pending]}}));
            let created = at(created_s).to_string();
            let pod = serde_json::from_value(
                serde_json::json!({"metadata": {"creationTimestamp": created}}),
            );
            let is_needed =
                needs_restart(&claim.expect("a claim"), &pod.expect("a pod"), at(now_s));
            assert_eq!(is_needed, expected, "{status}, {created_s}, {now_s}");
        }
    }

    #[test]
    fn only_a_current_error_of_the_driver_is_a_failed_resize() {
        for (type_, status, expected) in [
            ("ControllerResizeError", "True", Some("over quota")),
            ("NodeResizeError", "True", Some("over quota")),
            ("NodeResizeError", "False", None),
            ("FileSystemResizePending", "True", None),
        ] {
            let condition =
                serde_json::json!({"type": type_, "status": status, "message": "over quota"});
            let claim = serde_json::json!({"status": {"conditions": [condition]}});
            let claim: PersistentVolumeClaim = serde_json::from_value(claim).expect("a claim");
            assert_eq!(resize_error(&claim), expected, "{type_}, {status}");
        }
    }

    #[test]
    fn claims_go_with_the_cluster_only_if_they_should() {
        let owner = |uid: &str| OwnerReference {
            uid: uid.to_owned(),
            ..OwnerReference::default()
        };
        let (cluster, set) = (owner("cluster"), owner("set"));
        let bound = [set.clone(), cluster.clone()];
        let unbound = std::slice::from_ref(&set);
        assert_eq!(other_owners(&cluster, unbound, true), Some(bound.to_vec()));
        assert_eq!(other_owners(&cluster, &bound, true), None);
        assert_eq!(
            other_owners(&cluster, &bound, false),
            Some(vec![set.clone()])
        );
        assert_eq!(other_owners(&cluster, unbound, false), None);
    }
}
