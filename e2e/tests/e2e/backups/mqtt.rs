//! A restore after devices have found the empty broker, and have created MQTT's stream again.

use std::path::Path;

use e2e::mqtt::{Client, Connect, Message, Version::V5};
use e2e::{Broker, Cluster, Setup, free_port};

use super::{assert_says, run_in};

/// Returns the MQTT port.
fn listen(setup: &mut Setup) -> u16 {
    let port = free_port();
    setup.extra += &format!(
        "mqtt {{ listen: '127.0.0.1:{port}', js_api_timeout: 60s, authorization {{ timeout: 60 }} }}\n"
    );
    port
}

async fn connect(port: u16, client_id: &str) -> Client {
    let connect = Connect::new(V5, client_id).persistent();
    connect.open(port).await.0
}

/// Leaves sessions that subscribe to `commands`, a message for them, and retained messages.
async fn use_site(port: u16, sessions: [&str; 2], text: &str) {
    for client_id in sessions {
        let mut device = connect(port, client_id).await;
        assert_eq!(device.subscribe("commands", 1).await, 1);
        device.disconnect().await;
    }
    let mut backend = connect(port, "backend").await;
    backend.publish(Message::new("commands", text, 1)).await;
    for topic in ["config/both", &format!("config/{text}")] {
        backend
            .publish(Message::new(topic, text, 1).retained())
            .await;
    }
    backend.disconnect().await;
}

async fn back_up_lost_site(dir: &Path) {
    let mut setup = Setup::alone("lost", dir);
    let port = listen(&mut setup);
    let broker = Broker::start(setup).await;
    use_site(port, ["valve", "pump"], "before").await;
    let command = format!("backup create repo -s {}", broker.setup.url());
    run_in(dir, &command).await.unwrap();
    broker.kill().await;
}

async fn restore_keeps_both_states(dir: &Path, url: &str, port: u16) {
    use_site(port, ["pump", "boiler"], "after").await;
    let mut connected = connect(port, "connected").await;
    let command = format!("restore repo -s {url}");
    assert_says(
        &run_in(dir, &command).await.unwrap(),
        "merged with its backup",
    );
    connected.closed().await;

    let mut backend = connect(port, "backend").await;
    backend.publish(Message::new("commands", "last", 1)).await;
    for (client_id, expected) in [
        ("valve", &["before", "last"][..]),
        ("pump", &["before", "after", "last"][..]),
        ("boiler", &["after", "last"][..]),
    ] {
        let mut device = connect(port, client_id).await;
        for text in expected {
            assert_eq!(device.receive().await.text(), *text, "{client_id}");
        }
    }
    for (topic, text) in [("before", "before"), ("both", "after"), ("after", "after")] {
        backend.subscribe(&format!("config/{topic}"), 1).await;
        assert_eq!(backend.receive().await.text(), text, "{topic}");
    }
    // A second merge would deliver the backup's messages again.
    assert_says(&run_in(dir, &command).await.unwrap_err(), "$MQTT_state");
}

#[tokio::test]
async fn a_restore_merges_what_devices_did_since_the_disaster() {
    let dir = tempfile::tempdir().unwrap();
    back_up_lost_site(dir.path()).await;
    let mut setup = Setup::alone("new", dir.path());
    let port = listen(&mut setup);
    let broker = Broker::start(setup).await;
    restore_keeps_both_states(dir.path(), &broker.setup.url(), port).await;
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn a_cluster_merges_them_on_the_servers_of_the_live_stream() {
    let dir = tempfile::tempdir().unwrap();
    back_up_lost_site(dir.path()).await;
    let mut setups = Cluster::setups(5, dir.path());
    let port = listen(&mut setups[0]);
    let cluster = Cluster::start_with(setups).await;
    e2e::upgrade::level_is_raised(&cluster).await;
    restore_keeps_both_states(dir.path(), &cluster.urls()[0], port).await;
}
