use serde_json::json;

use super::*;
use crate::cluster::build::tests::{built, valid};

/// The decision for brokers that are each described by words. A broker is ready, online and safe to stop, unless they say otherwise.
fn decide(cluster: &ValidCluster, descriptions: &[&str]) -> Evictable {
    let mut observed = Observed::default();
    let mut catching_up = CatchingUp::default();
    let mut brokers = Vec::new();
    for (ordinal, description) in descriptions.iter().enumerate() {
        let name = format!("shop-{ordinal}");
        let is = |word: &str| description.split(' ').any(|it| it == word);
        let mut safety = StopSafety::unconstrained(name.clone());
        safety.online = !is("down");
        for stream in [META_GROUP, "ORDERS"].into_iter().filter(|it| is(it)) {
            safety.block("", stream, String::new());
        }
        if is("removed") {
            observed.non_members.insert(name.clone());
        } else if !is("unknown") {
            observed.stop_safety.insert(name.clone(), safety);
        }
        if is("leader") {
            observed.meta_leader = Some(name.clone());
        }
        if is("behind") {
            catching_up.still.push((name.clone(), Default::default()));
        }
        let pod = match (is("down"), is("unready")) {
            (true, _) => PodState::Down,
            (_, true) => PodState::Starting,
            _ => PodState::Ready,
        };
        brokers.push((name, pod));
    }
    Evictable::of(cluster, &brokers, &observed, &catching_up)
}

/// The ordinals that the API server lets a drain evict under the resulting budget, if the brokers are then as in `later`.
fn evicted(descriptions: &[&str], later: &[&str]) -> Vec<usize> {
    let mut objects = built("minimal").objects;
    objects.allow_evictions(decide(&valid("minimal"), descriptions));
    let budget = &json!(objects.disruption_budget)["spec"];
    let is_ready = |it: &str| !it.contains("down") && !it.contains("unready");
    let healthy = later.iter().filter(|it| is_ready(it)).count() as u64;
    let desired = later.len() as u64 - budget["maxUnavailable"].as_u64().unwrap();
    let is_exempt =
        budget["unhealthyPodEvictionPolicy"] == "AlwaysAllow" || healthy >= desired && desired > 0;
    let may_go = |ordinal: &usize| healthy > desired || !is_ready(later[*ordinal]) && is_exempt;
    (0..later.len()).filter(may_go).collect()
}

#[test]
fn a_drain_takes_no_broker_that_a_replicated_stream_needs() {
    let rows: [(&[&str], &[usize]); 17] = [
        (&["leader", "", ""], &[0, 1, 2]),
        (&["leader", "ORDERS", ""], &[]),
        (&["leader", "unknown", ""], &[]),
        (&["leader", "behind", ""], &[]),
        (&["leader ORDERS", "ORDERS", "down"], &[2]),
        (&["leader ORDERS", "ORDERS", "unready behind"], &[2]),
        (&["leader", "", "unready ORDERS"], &[]),
        (&["unready _meta_", "down _meta_", "down _meta_"], &[]),
        (&["unready", "down unknown", "down unknown"], &[]),
        (&["unready leader", "unready", "unready"], &[]),
        (&["leader", "", "", "down", "down"], &[3, 4]),
        (&["leader", "", "", "down removed"], &[3]),
        (&["leader _meta_", "_meta_"], &[0, 1]),
        (&["leader _meta_ ORDERS", "_meta_"], &[]),
        (&["unready _meta_", "down _meta_"], &[]),
        (&["leader"], &[0]),
        (&["down unknown"], &[0]),
    ];
    for (brokers, expected) in rows {
        assert_eq!(evicted(brokers, brokers), expected, "{brokers:?}");
    }
}

#[test]
fn the_last_survivor_stays_although_the_operator_has_not_seen_the_failure() {
    for seen in [["leader", "", ""], ["leader ORDERS", "ORDERS", "down"]] {
        assert!(evicted(&seen, &["unready", "down", "down"]).is_empty());
    }
}

#[test]
fn without_require_quorum_only_a_broker_that_catches_up_is_awaited() {
    let mut cluster = valid("minimal");
    cluster.spec.update.require_quorum = false;
    assert_eq!(decide(&cluster, &["leader", "ORDERS", ""]), Evictable::One);
    assert_eq!(
        decide(&cluster, &["leader", "behind", ""]),
        Evictable::NoBroker
    );
}
