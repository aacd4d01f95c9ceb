use std::collections::BTreeMap;

use diagnostics::health::{QuorumReport, StoreAction};
use k8s_openapi::api::apps::v1::{StatefulSet, StatefulSetSpec};
use kube::api::ObjectMeta;

use super::super::build::tests::found;
use super::super::dereference::Found;
use super::super::observe::{Observed, StopSafety};
use super::super::validate::{ValidCluster, ValidPool};
use super::{Next, SERVERS_ANNOTATION, plan};
use api::cluster::ScaleDownPolicy;

fn cluster(replicas: u16) -> ValidCluster {
    let pool = ValidPool {
        template_annotations: None,
        name: "default".into(),
        stateful_set: "shop".into(),
        replicas,
        tags: Vec::new(),
        node_selector: BTreeMap::new(),
        tolerations: Vec::new(),
        resources: Default::default(),
        storage: Default::default(),
        volume: Default::default(),
        template_size: "1Gi".into(),
    };
    ValidCluster {
        extensions: Default::default(),
        pod_defaults: Default::default(),
        name: "shop".into(),
        namespace: "default".into(),
        owner: Default::default(),
        recovery: Default::default(),
        mqtt_waits_by_default: false,
        image: String::new(),
        postponed_update: None,
        hold: Default::default(),
        passes_volume_id: true,
        monitor_token: None,
        pools: vec![pool],
        bootstrap: reconcile::Bootstrap {
            operator_token: String::new(),
            system_account: String::new(),
            system_account_token: String::new(),
        },
        certificates: Default::default(),
        storage_keys: None,
        archive_keys: None,
        archive_approvals: Vec::new(),
        windows: Vec::new(),
        remotes: Vec::new(),
        gateway_login: None,
        logins: Default::default(),
        token_login: Default::default(),
        bridge_namespaces: Vec::new(),
        leftover: Vec::new(),
        spec: Default::default(),
        endpoints: Default::default(),
        assigned: Default::default(),
        nodes: BTreeMap::new(),
        node_labels: BTreeMap::new(),
    }
}

/// A StatefulSet with `servers` servers, of which `running` are running.
fn has(servers: u16, running: i32) -> Found {
    let mut found = found();
    let noted = (SERVERS_ANNOTATION.to_owned(), servers.to_string());
    let set = StatefulSet {
        metadata: ObjectMeta {
            annotations: Some(BTreeMap::from([noted])),
            ..ObjectMeta::default()
        },
        spec: Some(StatefulSetSpec {
            replicas: Some(running),
            ..StatefulSetSpec::default()
        }),
        ..StatefulSet::default()
    };
    found.stateful_sets.insert("shop".to_owned(), set);
    found
}

fn observed(server: &str, stop_safety: StopSafety) -> Observed {
    Observed {
        stop_safety: BTreeMap::from([(server.to_owned(), stop_safety)]),
        ..Observed::default()
    }
}

fn holding(replicas: usize, evacuating: bool) -> Observed {
    let stop_safety = StopSafety {
        safe: true,
        current: true,
        replicas,
        evacuating,
        ..StopSafety::default()
    };
    observed("shop-4", stop_safety)
}

/// The brokers report that this server is not a member.
fn without(server: &str) -> Observed {
    Observed {
        non_members: [server.to_owned()].into(),
        meta_leader: Some("shop-0".into()),
        ..observed("shop-0", StopSafety::default())
    }
}

fn size(plan: &super::Plan) -> u16 {
    plan.sizes["default"]
}

#[test]
fn new_servers_are_added_at_once() {
    let created = plan(&cluster(3), &found(), &Observed::default());
    assert_eq!((size(&created), created.next), (3, Next::Nothing));
    let grown = plan(&cluster(5), &has(3, 3), &Observed::default());
    assert_eq!((size(&grown), grown.next), (5, Next::Growing));
}

#[test]
fn a_server_that_left_comes_back_with_an_empty_volume() {
    let mut found = has(3, 3);
    found
        .claims
        .insert("data-shop-4".to_owned(), Default::default());
    let mut observed = Observed::default();
    // Nothing is done while it is unknown whether the server was removed.
    let unknown = plan(&cluster(5), &found, &observed);
    assert_eq!((size(&unknown), unknown.clear), (3, Vec::new()));
    observed.meta_leader = Some("shop-0".into());
    observed.offline = vec!["shop-4".into()];
    let counted = plan(&cluster(5), &found, &observed);
    assert_eq!((size(&counted), counted.clear), (3, Vec::new()));
    observed.offline.clear();
    let left = plan(&cluster(5), &found, &observed);
    assert_eq!(
        (size(&left), left.clear),
        (3, vec!["data-shop-4".to_owned()])
    );
    assert_eq!(left.next, Next::Growing);
    found.claims.clear();
    assert_eq!(size(&plan(&cluster(5), &found, &observed)), 5);
    // A deleted StatefulSet is recreated with its previous volumes.
    found
        .claims
        .insert("data-shop-4".to_owned(), Default::default());
    found.stateful_sets.clear();
    assert_eq!(size(&plan(&cluster(5), &found, &observed)), 5);
}

#[test]
fn a_scale_down_does_not_give_up_a_zone_that_streams_need() {
    let next = |zones: &str, replicas, is_allowed| {
        let mut cluster = cluster(replicas);
        cluster.spec.scale_down.allow_fewer_zones = is_allowed;
        for (ordinal, zone) in zones.chars().enumerate() {
            let labels = [("topology.kubernetes.io/zone".to_owned(), zone.to_string())];
            let server = format!("shop-{ordinal}");
            cluster.node_labels.insert(server, labels.into());
        }
        plan(&cluster, &has(5, 5), &holding(7, false)).next
    };
    let refused = next("aabcb", 3, false);
    let names_it = matches!(&refused, Next::Refused { why, .. } if why.contains("in zone c"));
    assert!(names_it, "{refused:?}");
    for (zones, replicas, is_allowed) in [
        ("aabcb", 3, true),
        ("aabcb", 4, false),
        ("abcde", 3, false),
        ("aabab", 3, false),
        ("abcab", 1, false),
    ] {
        let next = next(zones, replicas, is_allowed);
        assert!(matches!(next, Next::Evacuate { .. }), "{zones} {replicas}");
    }
}

#[test]
fn a_server_leaves_when_nothing_is_on_it() {
    let planned = plan(&cluster(3), &has(5, 5), &holding(7, false));
    let server = "shop-4".to_owned();
    assert_eq!(size(&planned), 5);
    assert_eq!(planned.next, Next::Evacuate { server });
    let moving = plan(&cluster(3), &has(5, 5), &holding(2, true));
    assert_eq!(size(&moving), 5);
    assert!(
        matches!(moving.next, Next::Wait { .. }),
        "{:?}",
        moving.next
    );
    assert!(moving.keep.is_empty());
    let empty = plan(&cluster(3), &has(5, 5), &holding(0, true));
    let server = "shop-4".to_owned();
    assert_eq!((size(&empty), empty.next), (5, Next::Remove { server }));
    let removed = plan(&cluster(3), &has(5, 5), &without("shop-4"));
    assert_eq!(size(&removed), 4);
}

#[test]
fn servers_of_a_deleted_stateful_set_leave_properly_too() {
    let mut found = found();
    found.members = (0..5).map(|ordinal| format!("shop-{ordinal}")).collect();
    let mut observed = holding(7, false);
    observed.offline = vec!["shop-3".into()];
    let planned = plan(&cluster(3), &found, &observed);
    assert_eq!((size(&planned), planned.forget.len()), (5, 0));
    let server = "shop-4".to_owned();
    assert_eq!(planned.next, Next::Evacuate { server });
}

#[test]
fn a_recreated_cluster_starts_every_server_that_has_a_volume() {
    let claim = serde_json::json!({"metadata": {}, "spec": {"volumeName": "bound"}});
    let (mut found, mut observed) = (found(), without("other-0"));
    for volumes in 1..=5_u16 {
        let server = format!("shop-{}", volumes - 1);
        let claim = serde_json::from_value(claim.clone()).expect("a PVC");
        found.claims.insert(format!("data-{server}"), claim);
        observed.offline.push(server);
        for replicas in 1..=6 {
            let planned = plan(&cluster(replicas), &found, &observed);
            assert_eq!(size(&planned), volumes.max(replicas));
            assert!(planned.forget.is_empty() && planned.clear.is_empty());
        }
    }
}

#[test]
fn a_server_with_nothing_on_it_gets_nothing_before_it_leaves() {
    let planned = plan(&cluster(4), &has(5, 5), &holding(0, false));
    let server = "shop-4".to_owned();
    assert_eq!(
        (size(&planned), planned.next),
        (5, Next::Evacuate { server })
    );
}

#[test]
fn the_next_server_leaves_when_the_one_before_is_gone() {
    let mut found = has(4, 4);
    found.pods.insert("shop-4".to_owned(), Default::default());
    let mut observed = without("shop-3");
    let waits =
        |plan: &super::Plan| matches!(&plan.next, Next::Wait { server, .. } if server == "shop-4");
    let stopping = plan(&cluster(3), &found, &observed);
    assert!(size(&stopping) == 4 && waits(&stopping), "{stopping:?}");
    found.pods.clear();
    observed.offline = vec!["shop-4".into()];
    let counted = plan(&cluster(3), &found, &observed);
    assert!(size(&counted) == 4 && waits(&counted), "{counted:?}");
    observed.offline.clear();
    assert_eq!(size(&plan(&cluster(3), &found, &observed)), 3);
}

#[test]
fn of_two_servers_one_is_removed_although_both_are_needed_until_then() {
    let mut both = holding(0, true);
    let mut stop_safety = both.stop_safety.remove("shop-4").expect("it is there");
    stop_safety.safe = false;
    let of_two = plan(
        &cluster(1),
        &has(2, 2),
        &observed("shop-1", stop_safety.clone()),
    );
    let server = "shop-1".to_owned();
    assert_eq!(of_two.next, Next::Remove { server });
    let of_five = plan(&cluster(4), &has(5, 5), &observed("shop-4", stop_safety));
    assert!(matches!(of_five.next, Next::Wait { .. }));
}

#[test]
fn a_server_of_unknown_state_stays() {
    let unknown = plan(&cluster(3), &has(5, 5), &Observed::default());
    assert_eq!(size(&unknown), 5);
    let mut non_member = Observed::default();
    non_member.non_members.insert("shop-4".into());
    assert_eq!(size(&plan(&cluster(3), &has(5, 5), &non_member)), 5);
    // A server that the brokers report as a non-member can go.
    non_member.meta_leader = Some("shop-0".into());
    assert_eq!(size(&plan(&cluster(3), &has(5, 5), &non_member)), 5);
    non_member
        .stop_safety
        .insert("shop-0".into(), StopSafety::default());
    assert_eq!(size(&plan(&cluster(3), &has(5, 5), &non_member)), 4);
    let leading = StopSafety {
        safe: true,
        leaders: 1,
        evacuating: true,
        ..StopSafety::default()
    };
    let leading = plan(&cluster(3), &has(5, 5), &observed("shop-4", leading));
    assert_eq!(size(&leading), 5);
    let needed = plan(
        &cluster(3),
        &has(5, 5),
        &observed("shop-4", StopSafety::default()),
    );
    assert_eq!(size(&needed), 5);
}

#[test]
fn a_policy_and_the_last_server_can_refuse() {
    let mut strict = cluster(3);
    strict.spec.scale_down.policy = ScaleDownPolicy::Refuse;
    let refused = plan(&strict, &has(5, 5), &holding(7, false));
    assert_eq!(size(&refused), 5);
    assert!(matches!(refused.next, Next::Refused { .. }));
    let allowed = plan(&strict, &has(5, 5), &holding(0, true));
    assert!(matches!(allowed.next, Next::Remove { .. }));
    let last = plan(&cluster(0), &has(1, 1), &Observed::default());
    assert!(matches!(last.next, Next::Refused { .. }));
}

#[test]
fn an_obsolete_evacuation_is_cancelled() {
    let back = plan(&cluster(5), &has(5, 5), &holding(2, true));
    assert_eq!((size(&back), back.keep), (5, vec!["shop-4".to_owned()]));
}

#[test]
fn the_removal_of_an_offline_broker_is_not_cancelled() {
    let mut observed = holding(2, true);
    observed.offline.push("shop-4".to_owned());
    assert!(plan(&cluster(5), &has(5, 5), &observed).keep.is_empty());
}

#[test]
fn a_hibernated_cluster_does_not_scale_down() {
    let mut cluster = cluster(3);
    cluster.spec.hibernated = true;
    let hibernated = plan(&cluster, &has(5, 0), &Observed::default());
    assert_eq!((size(&hibernated), &hibernated.next), (5, &Next::Nothing));
    // After hibernation ends, the servers are removed properly.
    cluster.spec.hibernated = false;
    let awake = plan(&cluster, &has(5, 0), &Observed::default());
    assert_eq!(size(&awake), 5);
}

#[test]
fn servers_that_left_are_forgotten_by_the_brokers() {
    let mut observed = holding(0, false);
    observed.offline = vec!["shop-4".into(), "shop-1".into(), "other-9".into()];
    let plan = plan(&cluster(4), &has(4, 4), &observed);
    assert_eq!(plan.forget, ["shop-4"]);
}

#[test]
fn no_server_is_evacuated_or_removed_while_a_store_needs_its_peers() {
    for (action, waits) in [
        (StoreAction::Wait, true),
        (StoreAction::Rebuild, true),
        (StoreAction::Refuse, false),
        (StoreAction::Serve, false),
    ] {
        for mut observed in [holding(2, false), holding(0, true)] {
            let report = QuorumReport {
                store: crate::cluster::stores::verdict(action),
                ..QuorumReport::default()
            };
            observed.quorum.insert("shop-0".to_owned(), report);
            let plan = plan(&cluster(3), &has(5, 5), &observed);
            assert_eq!(matches!(plan.next, Next::Wait { .. }), waits, "{plan:?}");
            assert_eq!(size(&plan), 5);
        }
    }
}
