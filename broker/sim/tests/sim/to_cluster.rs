//! What becomes of streams when a server that stood alone is started in a cluster.

use serde_json::json;
use sim::backup::Backup;
use sim::broker::ACCOUNT;
use sim::plan::Plan;
use sim::scenario::{
    PATIENCE, ask, client, perform, play_plan, publish, until, until_ready, until_serving,
};

fn strangers() -> Plan {
    Plan {
        is_founded: false,
        ..Plan::new(1)
    }
}

#[test]
fn its_streams_are_those_of_the_cluster_and_get_replicas() {
    play_plan(&strangers(), async |cluster| {
        let nodes = cluster.nodes();
        let first = nodes[1];
        let broker = cluster.broker(first).expect("it is there");
        broker.start_alone().await.expect("it starts");
        let mut client = client(cluster, "one");
        let mut config = json!({ "name": "S", "subjects": ["s"], "num_replicas": 1 });
        ask(&mut client, "STREAM.CREATE.S", &config).await;
        for (name, storage) in [("MEMORY", "memory"), ("EMPTY", "file")] {
            let config = json!({ "name": name, "subjects": [name], "storage": storage });
            ask(&mut client, &format!("STREAM.CREATE.{name}"), &config).await;
        }
        for seq in 1..=5 {
            assert_eq!(publish(&mut client).await, seq);
        }
        // Twice: what was brought stays.
        for life in 0..2 {
            for node in &nodes {
                cluster.crash(*node).await;
            }
            for node in &nodes {
                cluster.start(*node);
            }
            until_ready(cluster).await;
            until_serving(cluster, "S").await;
            assert_eq!(publish(&mut client).await, 6 + life);
        }

        config["num_replicas"] = json!(3);
        for name in ["S", "MEMORY", "EMPTY"] {
            config["name"] = json!(name);
            config["subjects"] = json!([name.to_lowercase()]);
            config["storage"] = json!(if name == "MEMORY" { "memory" } else { "file" });
            let updated = ask(&mut client, &format!("STREAM.UPDATE.{name}"), &config).await;
            assert_eq!(updated["config"]["num_replicas"], 3, "{updated}");
        }
        until("all replicas have the messages", || {
            let has_all = |node| {
                let replica = cluster.brokers[node].engine()?.replica(ACCOUNT, "S")?;
                let is_complete = replica.replica.group()?.voter_sets()
                    == [nodes.iter().copied().collect()]
                    && replica.replica.read(|machine| machine.store().last_seq()) == 7;
                is_complete.then_some(())
            };
            nodes.iter().try_for_each(has_all)
        })
        .await;
        cluster.crash(first).await;
        until_serving(cluster, "S").await;
        let left = ask(&mut client, "STREAM.INFO.S", &json!({})).await;
        assert_eq!(left["state"]["messages"], 7, "{left}");
        assert_eq!(publish(&mut client).await, 8);
    });
}

#[test]
fn servers_without_streams_form_a_cluster_as_if_they_were_fresh() {
    play_plan(&strangers(), async |cluster| {
        for node in cluster.nodes() {
            let broker = cluster.broker(node).expect("it is there");
            broker.start_alone().await.expect("it starts");
            // There was something, which is in a checkpoint.
            let mut client = client(cluster, "one");
            let config = json!({ "name": "S", "subjects": ["s"] });
            ask(&mut client, "STREAM.CREATE.S", &config).await;
            ask(&mut client, "STREAM.DELETE.S", &json!({})).await;
            cluster.crash(node).await;
        }
        for node in cluster.nodes() {
            cluster.start(node);
        }
        until_ready(cluster).await;
        let mut client = client(cluster, "two");
        let config = json!({ "name": "S", "subjects": ["s"], "num_replicas": 3 });
        ask(&mut client, "STREAM.CREATE.S", &config).await;
        assert_eq!(publish(&mut client).await, 1);
    });
}

#[test]
fn two_stores_with_streams_stay_apart_and_both_keep_serving() {
    play_plan(&strangers(), async |cluster| {
        let stores = [(cluster.nodes()[0], "A"), (cluster.nodes()[1], "B")];
        for (node, name) in stores {
            let broker = cluster.broker(node).expect("it is there");
            broker.start_alone().await.expect("it starts");
            let (subject, config) = (format!("STREAM.CREATE.{name}"), json!({ "name": name }));
            perform(&mut client(cluster, name), &subject, &config).await;
            cluster.crash(node).await;
        }
        for (node, _) in stores {
            cluster.start(node);
        }
        // Each asks the other whether it is still a member, more than once.
        tokio::time::sleep(PATIENCE * 3).await;
        for (node, name) in stores {
            let engine = cluster.brokers[&node].engine().expect("it runs");
            assert_eq!(engine.exclusion(), None);
            assert!(engine.replica(ACCOUNT, name).is_some());
        }
    });
}

#[test]
fn a_memory_stream_that_came_from_a_backup_stays() {
    play_plan(&strangers(), async |cluster| {
        let first = cluster.nodes()[0];
        let broker = cluster.broker(first).expect("it is there");
        broker.start_alone().await.expect("it starts");
        let mut client = client(cluster, "one");
        let config = json!({ "name": "S", "subjects": ["s"], "storage": "memory" });
        perform(&mut client, "STREAM.CREATE.S", &config).await;
        let backup = Backup::take(&mut client, "S").await.expect("a backup");
        perform(&mut client, "STREAM.DELETE.S", &json!({})).await;
        let restored = backup.restore(&mut client).await.expect("an answer");
        assert!(restored.get("error").is_none(), "{restored}");

        cluster.crash(first).await;
        for node in cluster.nodes() {
            cluster.start(node);
        }
        until_ready(cluster).await;
        until_serving(cluster, "S").await;
        assert_eq!(publish(&mut client).await, 1);
    });
}
