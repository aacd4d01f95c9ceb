//! A stream is not deleted behind the back of a quorum of its replicas.

use serde_json::{Value, json};
use sim::broker::ACCOUNT;
use sim::plan::Plan;
use sim::scenario::{ask, client, perform, play_plan, until, until_ready};

#[test]
fn a_deletion_waits_for_most_replicas_also_before_a_partition_is_noticed() {
    for (replicas, cut_off, is_deleted) in
        [(3, 2, false), (3, 1, true), (1, 1, false), (2, 1, true)]
    {
        play_plan(&Plan::administration_of(1, 5), async |cluster| {
            cluster.heal().await;
            until_ready(cluster).await;
            let mut client = client(cluster, "user");
            let leader = cluster.meta_leader(0).expect("there is a leader");
            let engine = cluster.brokers[&leader].engine().expect("it runs").clone();
            let (mut name, mut minority) = (String::new(), Vec::new());
            for number in 0.. {
                name = format!("S{number}");
                let config = json!({ "name": name, "num_replicas": replicas });
                perform(&mut client, &format!("STREAM.CREATE.{name}"), &config).await;
                minority = engine
                    .meta()
                    .read(|meta| meta.stream(ACCOUNT, &name).unwrap().replicas.clone());
                minority.retain(|node| *node != leader);
                if minority.len() >= cut_off {
                    break;
                }
            }
            minority.truncate(cut_off);
            while client.broker() != Some(leader) {
                client.turn_away();
            }
            let mut majority = cluster.nodes();
            majority.retain(|node| !minority.contains(node));
            for node in &minority {
                cluster.world.network.isolate(*node, &majority);
            }
            let delete = format!("STREAM.DELETE.{name}");
            let response = ask(&mut client, &delete, &Value::Null).await;
            assert_eq!(response["success"] == true, is_deleted, "{response}");
            if !is_deleted {
                cluster.heal().await;
                let is_back = || {
                    minority
                        .iter()
                        .all(|node| engine.env().peers.is_online(*node))
                };
                until("the replicas are back", || is_back().then_some(())).await;
                perform(&mut client, &delete, &Value::Null).await;
            }
        });
    }
}

#[test]
fn a_deletion_succeeds_only_after_a_hung_replica_has_stopped() {
    play_plan(&Plan::administration_of(1, 3), async |cluster| {
        cluster.heal().await;
        until_ready(cluster).await;
        let (mut client, mut name) = (client(cluster, "user"), String::new());
        while name.is_empty() || cluster.leader_of(&name) == cluster.meta_leader(0) {
            name.push('S');
            perform(
                &mut client,
                &format!("STREAM.CREATE.{name}"),
                &json!({ "name": name }),
            )
            .await;
        }
        let holder = &cluster.brokers[&cluster.leader_of(&name).unwrap()];
        let delete = format!("STREAM.DELETE.{name}");
        holder.pace.hang();
        let deletion = async {
            perform(&mut client, &delete, &Value::Null).await;
            assert!(holder.engine().unwrap().replica(ACCOUNT, &name).is_none());
        };
        let recovery = async {
            tokio::time::sleep(sim::scenario::PATIENCE / 2).await;
            holder.pace.set_longest(sim::disk::QUICK);
        };
        tokio::join!(deletion, recovery);
    });
}
