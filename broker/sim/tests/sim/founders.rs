//! A broker is missing at the bootstrap. A founder that is lost before the meta state has its record does not keep its vote.

use std::collections::BTreeSet;
use std::time::Duration;

use consensus::NodeId;
use serde_json::json;
use sim::cluster::Cluster;
use sim::plan::Plan;
use sim::scenario::{client, perform, play_plan, system_client, until, until_ready};

/// How long a removed server is not admitted.
const KEPT_OUT: Duration = Duration::from_secs(300);

/// Plays a scenario in which the given founder has crashed, and the other two have a leader.
fn play(scenario: impl AsyncFnOnce(&mut Cluster, NodeId)) {
    let plan = Plan {
        is_founded: false,
        ..Plan::administration_of(1, 3)
    };
    play_plan(&plan, async |cluster| {
        let nodes = cluster.nodes();
        for node in &nodes {
            cluster.start(*node);
        }
        let has_joined = |cluster: &Cluster| {
            let mut engines = cluster.engines_at(0);
            engines.any(|engine| engine.lineage().borrow().cluster.is_some())
        };
        until("the cluster is founded", || {
            has_joined(cluster).then_some(())
        })
        .await;
        // The others have voted for it, and have received no entry.
        let lost = nodes[2];
        cluster.crash(lost).await;
        let has_both = || {
            let leader = cluster.brokers[&cluster.meta_leader(0)?].engine()?;
            let servers = leader.meta().read(|meta| meta.servers().len());
            (servers == 2).then_some(())
        };
        until("the others have their records", has_both).await;
        assert_eq!(voters(cluster), Some(nodes.into_iter().collect()));
        until_ready(cluster).await;
        scenario(cluster, lost).await;
    });
}

fn voters(cluster: &Cluster) -> Option<BTreeSet<NodeId>> {
    let leader = cluster.brokers[&cluster.meta_leader(0)?].engine()?;
    Some(leader.meta().group()?.members().voters)
}

async fn until_only_the_running_vote(cluster: &Cluster) {
    let running = cluster.running().into_iter().collect();
    let is_so = || (voters(cluster)? == running).then_some(());
    until("only the running brokers vote", is_so).await;
    until_ready(cluster).await;
}

#[test]
fn an_empty_store_of_its_name_takes_its_place() {
    play(async |cluster, lost| {
        let successor = cluster.replace_store(lost).await;
        cluster.start(successor);
        until_only_the_running_vote(cluster).await;
    });
}

#[test]
fn an_administrator_removes_it_by_its_id_and_it_may_join_again_later() {
    play(async |cluster, lost| {
        let request = json!({ "peer_id": lost.to_string() });
        perform(&mut system_client(cluster), "SERVER.REMOVE", &request).await;
        until_only_the_running_vote(cluster).await;
        cluster.start(lost);
        tokio::time::sleep(KEPT_OUT).await;
        until_only_the_running_vote(cluster).await;
    });
}

#[test]
fn a_creation_waits_for_a_broker_that_is_still_starting() {
    let plan = Plan {
        is_founded: false,
        ..Plan::administration_of(1, 3)
    };
    play_plan(&plan, async |cluster| {
        let nodes = cluster.nodes();
        cluster.start(nodes[0]);
        cluster.start(nodes[1]);
        until_ready(cluster).await;
        let mut client = client(cluster, "creator");
        let config = json!({"name": "S", "num_replicas": 3});
        tokio::join!(perform(&mut client, "STREAM.CREATE.S", &config), async {
            tokio::time::sleep(Duration::from_millis(200)).await;
            cluster.start(nodes[2]);
        });
    });
}
