//! MQTT between domains that each have a session store.

use std::path::Path;

use e2e::mqtt::{Client, Connect, Message, Version::V5};
use e2e::upgrade::api;
use e2e::{Broker, Setup, free_port, until};
use futures::StreamExt as _;
use serde_json::json;
use tempfile::TempDir;

use super::Link;

struct Site {
    broker: Broker,
    port: u16,
}

impl Site {
    async fn start(mut setup: Setup) -> Site {
        let port = free_port();
        setup.extra += &format!(
            "mqtt {{ listen: '127.0.0.1:{port}', js_api_timeout: 60s, authorization {{ timeout: 60 }} }}\n"
        );
        let broker = Broker::start(setup).await;
        Site { broker, port }
    }

    /// Also returns the leafnode port.
    async fn hub(dir: &Path) -> (Site, u16) {
        let mut setup = Setup::alone("hub", dir);
        let port = free_port();
        setup.set_jetstream_options("domain: hub");
        setup.extra += &format!("leafnodes {{ listen: '127.0.0.1:{port}', no_advertise: true }}\n");
        (Site::start(setup).await, port)
    }

    /// All edges have the same domain.
    async fn edge(name: &str, dir: &Path, link: &Link, options: &str) -> Site {
        let mut setup = Setup::alone(name, dir);
        link.attach(&mut setup, options);
        Site::start(setup).await
    }

    async fn restarted(self) -> Site {
        let broker = Broker::start(self.broker.kill().await).await;
        let port = self.port;
        Site { broker, port }
    }

    async fn connect(&self, client_id: &str) -> Client {
        let connect = Connect::new(V5, client_id).persistent();
        connect.open(self.port).await.0
    }

    async fn subscriber(&self, client_id: &str, filter: &str) -> Client {
        let mut client = self.connect(client_id).await;
        assert_eq!(client.subscribe(filter, 2).await, 2);
        client
    }

    /// The client ids of bridges in this store, each with its number of subscriptions.
    async fn peers(&self) -> Vec<(String, u64)> {
        let client = self.broker.client().await;
        let body = json!({"filter": "$MQTT.peer."});
        let listing = api(&client, "STREAM.SESSIONS.$MQTT_state", body).await;
        let sessions = listing["sessions"].as_array().unwrap().iter();
        let peers = sessions.map(|it| {
            let client_id = it["client_id"].as_str().unwrap().to_owned();
            (client_id, it["num_subscriptions"].as_u64().unwrap())
        });
        peers.filter(|(id, _)| id.split('.').count() == 3).collect()
    }

    /// Waits until so many stores subscribe here to more than retained messages.
    async fn feeds(&self, count: usize) {
        until("the bridges have subscribed", async || {
            let peers = self.peers().await;
            let subscribed = peers.iter().filter(|(_, filters)| *filters > 1).count();
            (subscribed == count).then_some(()).ok_or(peers)
        })
        .await;
    }

    async fn loses_link(&self) {
        until("the link is down", async || {
            let page = self.broker.setup.json("/leafz").await;
            (page["leafnodes"] == 0).then_some(()).ok_or(page)
        })
        .await;
    }
}

async fn publish_all(device: &mut Client, topic: &str, numbers: std::ops::Range<u32>, qos: u8) {
    for number in numbers {
        let message = Message::new(topic, number.to_string(), qos);
        assert!(device.publish(message).await < 0x80);
    }
}

async fn expect_all(device: &mut Client, numbers: std::ops::Range<u32>) {
    for number in numbers {
        assert_eq!(device.receive().await.text(), number.to_string());
    }
}

#[tokio::test]
async fn messages_and_retained_values_cross_an_outage_in_both_directions() {
    let files = TempDir::new().unwrap();
    let (hub, port) = Site::hub(files.path()).await;
    let link = Link::to(port).await;
    let edge = Site::edge("edge", files.path(), &link, "").await;
    let mut backend = hub.subscriber("backend", "readings/#").await;
    let mut door = edge.subscriber("door", "commands/#").await;
    edge.feeds(1).await;
    hub.feeds(1).await;
    publish_all(&mut door, "readings/1", 0..10, 1).await;
    expect_all(&mut backend, 0..10).await;

    link.set_up(false);
    edge.loses_link().await;
    door.publish(Message::new("state", "open", 1).retained())
        .await;
    publish_all(&mut door, "readings/1", 10..30, 1).await;
    publish_all(&mut backend, "commands/1", 0..20, 2).await;
    link.set_up(true);
    publish_all(&mut door, "readings/1", 30..40, 1).await;
    expect_all(&mut backend, 10..40).await;
    expect_all(&mut door, 0..20).await;
    let mut dashboard = hub.subscriber("dashboard", "state").await;
    let state = dashboard.receive().await;
    assert_eq!((state.text(), state.retain), ("open", true));
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn a_backlog_crosses_once_and_in_order_after_both_sides_were_killed() {
    let files = TempDir::new().unwrap();
    let (hub, port) = Site::hub(files.path()).await;
    let link = Link::to(port).await;
    let edge = Site::edge("edge", files.path(), &link, "").await;
    let mut backend = hub.subscriber("backend", "readings/#").await;
    let mut door = edge.connect("door").await;
    edge.feeds(1).await;
    publish_all(&mut door, "readings/1", 0..10, 2).await;
    expect_all(&mut backend, 0..10).await;
    backend.disconnect().await;

    link.set_up(false);
    edge.loses_link().await;
    publish_all(&mut door, "readings/1", 10..100, 2).await;
    let hub = hub.restarted().await;
    let edge = edge.restarted().await;
    let mut door = edge.connect("door").await;
    link.set_up(true);
    publish_all(&mut door, "readings/1", 100..200, 2).await;
    expect_all(&mut hub.connect("backend").await, 10..200).await;
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn edges_are_bridged_through_their_hub_only_if_messages_flow_between_them() {
    let files = TempDir::new().unwrap();
    let (hub, port) = Site::hub(files.path()).await;
    let link = Link::to(port).await;
    let steady = Link::to(port).await;
    let north = Site::edge("north", files.path(), &link, "").await;
    let south = Site::edge("south", files.path(), &steady, "").await;
    let unrelated = Site::edge("unrelated", files.path(), &steady, "").await;
    let _backend = hub.subscriber("backend", "other").await;
    let _idle = unrelated.connect("idle").await;
    let mut reader = south.subscriber("reader", "readings/#").await;
    let mut door = north.connect("door").await;

    // The hub fetches from the start, and the other edge once a message has reached it.
    until("both stores fetch", async || {
        door.publish(Message::new("readings/1", "first", 1)).await;
        let peers = north.peers().await;
        let is_fetched = peers.len() == 2 && peers.iter().all(|(_, filters)| *filters > 1);
        is_fetched.then_some(()).ok_or(peers)
    })
    .await;
    link.set_up(false);
    north.loses_link().await;
    door.publish(Message::new("readings/1", "outage", 1)).await;
    publish_all(&mut door, "readings/1", 0..20, 1).await;
    link.set_up(true);
    while reader.receive().await.text() != "outage" {}
    expect_all(&mut reader, 0..20).await;
    unrelated.feeds(1).await;
    assert_eq!(unrelated.peers().await.len(), 1);
    assert_eq!(south.peers().await.len(), 1);
}

#[tokio::test]
async fn a_bridge_obeys_the_link_and_is_invisible_to_clients() {
    let files = TempDir::new().unwrap();
    let (hub, port) = Site::hub(files.path()).await;
    let link = Link::to(port).await;
    let edge = Site::edge("edge", files.path(), &link, "deny_exports: 'up.secret'").await;
    let watcher = hub.broker.client().await;
    let mut watched = watcher.subscribe(">").await.unwrap();
    watcher.flush().await.unwrap();
    let mut backend = hub.subscriber("backend", "up/#").await;
    let mut door = edge.connect("door").await;
    edge.feeds(1).await;
    for topic in ["up/secret", "up/open"] {
        door.publish(Message::new(topic, "x", 1).retained()).await;
    }
    door.publish(Message::new("up/last", "x", 1)).await;
    assert_eq!(backend.receive().await.topic, "up/open");
    assert_eq!(backend.receive().await.topic, "up/last");

    let mut dashboard = hub.subscriber("dashboard", "up/#").await;
    assert_eq!(dashboard.receive().await.topic, "up/open");
    backend.publish(Message::new("up/end", "x", 1)).await;
    assert_eq!(dashboard.receive().await.topic, "up/end");
    loop {
        let subject = watched.next().await.unwrap().subject;
        assert!(!subject.starts_with("$MQTT."), "{subject}");
        if subject.as_str() == "up.end" {
            break;
        }
    }
}
