//! A copy of an API request that reaches a new leader late must not undo what was acknowledged since.

use engine::bus::Outgoing;
use serde_json::{Value, json};
use sim::cluster::Cluster;
use sim::network::{Kind, Way};
use sim::plan::Plan;
use sim::scenario::{
    PATIENCE, client, perform, play, play_plan, publish, system_client, until_ready, until_serving,
};
use tokio::time::Instant;

fn config(max_msgs: u64) -> Value {
    json!({ "name": "S", "subjects": ["s"], "num_replicas": 3, "max_msgs": max_msgs })
}

/// Has the meta leader, which also leads the stream, execute a request that no other broker hears. Then crashes it, runs
/// `meanwhile`, and delivers the request to the others. Returns the stream's info.
async fn deliver_late(
    cluster: &mut Cluster,
    call: &str,
    body: Value,
    meanwhile: impl AsyncFnOnce(&Cluster),
) -> Value {
    let mut asker = client(cluster, "asker");
    perform(&mut asker, "STREAM.CREATE.S", &config(10)).await;
    let leader = cluster.meta_leader(0).expect("the cluster is ready");
    if cluster.leader_of("S") != Some(leader) {
        let preferred = json!({ "placement": { "preferred": sim::topology::name(leader) } });
        perform(&mut asker, "STREAM.LEADER.STEPDOWN.S", &preferred).await;
    }
    until_serving(cluster, "S").await;
    let mut others = cluster.nodes();
    others.retain(|node| *node != leader);
    for to in others.iter().copied() {
        let (from, kind) = (leader, Kind::Bus);
        cluster
            .world
            .network
            .drop_connection(Way { from, to, kind });
    }
    let mut answers = asker.inbox(leader);
    let request = Outgoing {
        reply: Some(answers.subject.clone().into()),
        ..Outgoing::new(format!("$JS.API.{call}"), body.to_string())
    };
    asker.publish(leader, &request);
    let answer = answers
        .next(Instant::now() + PATIENCE)
        .await
        .expect("it is answered");
    assert!(
        !String::from_utf8_lossy(&answer.payload).contains("\"error\""),
        "{answer:?}"
    );

    cluster.crash(leader).await;
    until_ready(cluster).await;
    until_serving(cluster, "S").await;
    meanwhile(cluster).await;
    let mut answers = asker.listen(others[0], answers.subject.clone());
    asker.publish(others[0], &request);
    let answer = answers.next(Instant::now() + PATIENCE).await;
    assert!(answer.is_none(), "it was executed again: {answer:?}");
    perform(&mut asker, "STREAM.INFO.S", &json!({})).await
}

#[test]
fn a_late_purge_removes_no_newer_message() {
    play(async |cluster| {
        let newer = async |cluster: &Cluster| _ = publish(&mut client(cluster, "publisher")).await;
        let info = deliver_late(cluster, "STREAM.PURGE.S", json!({}), newer).await;
        assert_eq!(info["state"]["messages"], 1);
    });
}

#[test]
fn a_late_update_reverts_no_newer_one() {
    play(async |cluster| {
        let newer = async |cluster: &Cluster| {
            perform(
                &mut client(cluster, "other"),
                "STREAM.UPDATE.S",
                &config(30),
            )
            .await;
        };
        let info = deliver_late(cluster, "STREAM.UPDATE.S", config(20), newer).await;
        assert_eq!(info["config"]["max_msgs"], 30);
    });
}

/// The client's cluster relays a request a second time if its meta leader changes.
#[test]
fn an_update_that_another_cluster_relays_twice_reverts_no_newer_one() {
    let plan = Plan {
        clusters: 2,
        ..Plan::administration_of(1, 3)
    };
    play_plan(&plan, async |cluster| {
        for node in cluster.nodes() {
            cluster.start(node);
        }
        until_ready(cluster).await;
        let mut near = client(cluster, "near").at_site(1);
        perform(&mut near, "STREAM.CREATE.S", &config(10)).await;
        until_serving(cluster, "S").await;
        let (system, broker) = (system_client(cluster), cluster.nodes_at(1)[0]);
        let mut relayed = system.listen(broker, "$JS.FED.API.*".to_owned());
        tokio::time::sleep(sim::network::PROPAGATION).await;
        let mut far = client(cluster, "far").at_site(0);
        perform(&mut far, "STREAM.UPDATE.S", &config(20)).await;
        let copy = relayed.next(Instant::now() + PATIENCE).await;
        let copy = copy.expect("the update is relayed");

        perform(&mut near, "STREAM.UPDATE.S", &config(30)).await;
        system.publish(broker, &Outgoing::new(copy.subject, copy.payload));
        tokio::time::sleep(PATIENCE).await;
        let info = perform(&mut near, "STREAM.INFO.S", &json!({})).await;
        assert_eq!(info["config"]["max_msgs"], 30);
    });
}
