//! The replicas of an MQTT session store follow the size of the cluster.

use serde_json::json;
use sim::broker::ACCOUNT;
use sim::scenario::{client, perform, play, until, until_ready, until_serving};

const STREAM: &str = "$MQTT_state";

#[test]
fn a_store_with_too_few_replicas_grows_and_then_outlives_a_broker() {
    for replicas in [1, 2] {
        play(async |cluster| {
            let nodes = cluster.nodes();
            let mut admin = client(cluster, "admin");
            until_ready(cluster).await;
            for (name, subject) in [("OTHER", "other"), (STREAM, "$MQTT.state")] {
                let config = json!({"name": name, "subjects": [subject], "num_replicas": replicas});
                perform(&mut admin, &format!("STREAM.CREATE.{name}"), &config).await;
            }
            until("every broker is a voter of the store", || {
                let is_voter = |node| {
                    let local = cluster.brokers[node].engine()?.replica(ACCOUNT, STREAM)?;
                    let is_complete =
                        local.replica.group()?.voter_sets() == [nodes.iter().copied().collect()];
                    is_complete.then_some(())
                };
                nodes.iter().try_for_each(is_voter)
            })
            .await;
            for (name, expected) in [("OTHER", replicas), (STREAM, 3)] {
                let info = perform(&mut admin, &format!("STREAM.INFO.{name}"), &json!({})).await;
                assert_eq!(info["config"]["num_replicas"], expected, "{info}");
            }
            cluster.crash(nodes[0]).await;
            until_serving(cluster, STREAM).await;
        });
    }
}
