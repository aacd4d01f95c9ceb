//! When a deleted User keeps its finalizer, and which quotas apply.

use super::*;

/// Whether a User that has credentials but no Account keeps its finalizer. A Cluster without keys cannot revoke anything.
async fn is_held(cluster: &str, phase: &str, deleted_at: &str) -> bool {
    let kubernetes = Kubernetes::default();
    kubernetes.put(
        "/api/v1/namespaces/shop",
        json!({"status": {"phase": phase}}),
    );
    let mut user = deleted(secret::web(""));
    user["metadata"]["deletionTimestamp"] = deleted_at.into();
    user["status"] = json!({"publicKey": "U", "accountKey": "A", "cluster": "shop/main"});
    kubernetes.put(USER, user);
    let world = World {
        clusters: clusters(&[(cluster, json!({}))]),
        ..World::default()
    };
    reconcile::<User>(&topology(&kubernetes, world), &kubernetes, USER)
        .await
        .ok();
    kubernetes.get(USER).expect("it exists")["metadata"]["finalizers"][0] == FINALIZER
}

#[tokio::test]
async fn an_undelivered_revocation_holds_the_user_but_not_its_namespace_for_ever() {
    let (overdue, recent) = ("2000-01-01T00:00:00Z", "3000-01-01T00:00:00Z");
    assert!(is_held("main", "Active", overdue).await);
    assert!(is_held("main", "Terminating", recent).await);
    assert!(!is_held("main", "Terminating", overdue).await);
    assert!(!is_held("other", "Active", recent).await);
}

#[test]
fn the_default_quota_is_for_other_namespaces_without_their_own() {
    let quotas = json!([{"namespace": "*", "streams": 1}, {"namespace": "big", "streams": 9}]);
    let world = World {
        clusters: clusters(&[("main", json!({"namespaceQuotas": quotas}))]),
        ..World::default()
    };
    let cluster = world.cluster("shop", "main").expect("it exists");
    let streams = ["shop", "big", "any"].map(|namespace| cluster.quota(namespace)?.streams);
    assert_eq!(streams, [None, Some(9), Some(1)]);
}

#[test]
fn storage_is_reserved_unless_the_cluster_overcommits_or_is_being_restored() {
    for (spec, expected) in [
        (json!({}), true),
        (json!({"overcommitStorage": true}), false),
        (json!({"bootstrap": {"restoreRef": {"name": "all"}}}), false),
    ] {
        let world = World {
            clusters: clusters(&[("main", spec)]),
            ..World::default()
        };
        let cluster = world.cluster("shop", "main").expect("it exists");
        assert_eq!(cluster.reserves_storage(), expected);
    }
}
