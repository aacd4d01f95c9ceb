//! A delivery stops with its receiver's permission, however it was started, and loses nothing.

use std::collections::BTreeSet;

use e2e::raw::Client;
use e2e::{Broker, Setup, until};
use serde_json::json;

const INBOX: &str = "_INBOX.reader";
const HOUR_NS: u64 = 3_600_000_000_000;

/// How a delivery that outlasts the permission was started.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Start {
    /// The reader subscribes to a push consumer that the owner created.
    Bound,
    /// The same, and the broker restarts after the withdrawal.
    BoundAcrossRestart,
    /// The reader pulls, and the same inbox is subscribed to by another of its connections.
    PullOfAnotherConnection,
    /// The reader pulls with a `+NXT` ack.
    NextAck,
}

#[tokio::test]
async fn a_bound_push_subscriber_stops_and_resumes() {
    check(Start::Bound, "none").await;
    check(Start::Bound, "explicit").await;
}

#[tokio::test]
async fn a_push_subscriber_gets_nothing_after_a_restart() {
    check(Start::BoundAcrossRestart, "none").await;
    check(Start::BoundAcrossRestart, "explicit").await;
}

#[tokio::test]
async fn a_pull_ends_whichever_connection_sent_it() {
    check(Start::PullOfAnotherConnection, "none").await;
    check(Start::PullOfAnotherConnection, "explicit").await;
}

#[tokio::test]
async fn a_pull_made_by_an_ack_ends() {
    check(Start::NextAck, "explicit").await;
}

fn config(publish: &str) -> String {
    let permissions = json!({"publish": [publish], "subscribe": ["_INBOX.>"]});
    let users = json!([
        {"user": "owner", "password": "p"},
        {"user": "reader", "password": "p", "permissions": permissions},
    ]);
    let accounts = json!({"A": {"jetstream": "enabled", "users": users}});
    format!("accounts: {accounts}")
}

async fn check(start: Start, ack_policy: &str) {
    let is_push = matches!(start, Start::Bound | Start::BoundAcrossRestart);
    let files = tempfile::tempdir().unwrap();
    let mut setup = Setup::alone("broker", files.path());
    setup.extra = config("$JS.>");
    let port = setup.client_port;
    let mut broker = Broker::start(setup).await;
    let mut owner = Client::connect(port, "owner").await;
    create_consumer(&owner, is_push, ack_policy).await;
    owner.request("orders", "", "1").await;
    let mut reader = subscribe(port).await;
    match start {
        Start::Bound | Start::BoundAcrossRestart => {}
        Start::PullOfAnotherConnection => pull(&Client::connect(port, "reader").await, "100").await,
        Start::NextAck => pull(&reader, "1").await,
    }
    let first = reader.message("order", |it| it.payload == "1").await;
    if start == Start::NextAck {
        reader.publish(&first.reply, INBOX, "", "+NXT 100").await;
    }

    reload(&mut broker, &reader, "other").await;
    if start == Start::BoundAcrossRestart {
        broker = Broker::start(broker.stop().await).await;
        owner = Client::connect(port, "owner").await;
        wait_for_consumer(&owner).await;
        reader = subscribe(port).await;
    }
    owner.request("orders", "", "2").await;
    broker.logs("Delivery refused").await;
    owner.request("orders", "", "3").await;
    reader.send("").await;
    assert_eq!(later_orders(&reader), 0, "{start:?}, {ack_policy}");

    reload(&mut broker, &reader, "$JS.>").await;
    if !is_push {
        pull(&reader, "100").await;
    }
    until("the reader gets what it has missed", async || {
        let count = later_orders(&reader);
        (count == 2).then_some(()).ok_or((start, ack_policy, count))
    })
    .await;
}

/// Creates the stream and its consumer, which delivers each message only once.
async fn create_consumer(owner: &Client, is_push: bool, ack_policy: &str) {
    let stream = json!({"name": "ORDERS", "subjects": ["orders"]});
    owner.create_stream(stream).await;
    let mut config = json!({"durable_name": "C", "ack_policy": ack_policy});
    if ack_policy == "explicit" {
        config["max_deliver"] = json!(1);
        config["ack_wait"] = json!(HOUR_NS);
    }
    if is_push {
        config["deliver_subject"] = json!(INBOX);
    }
    let request = json!({"stream_name": "ORDERS", "config": config});
    owner.api("CONSUMER.CREATE.ORDERS.C", request).await;
}

async fn wait_for_consumer(owner: &Client) {
    until("the consumer is back", async || {
        let info = owner.try_api("CONSUMER.INFO.ORDERS.C", json!(null)).await;
        let is_back = info["name"] == "C";
        is_back.then_some(()).ok_or(info)
    })
    .await;
}

async fn subscribe(port: u16) -> Client {
    let reader = Client::connect(port, "reader").await;
    reader.send(format!("SUB {INBOX} orders\r\n")).await;
    reader
}

async fn pull(reader: &Client, batch: &str) {
    let subject = "$JS.API.CONSUMER.MSG.NEXT.ORDERS.C";
    reader.publish(subject, INBOX, "", batch).await;
}

/// Lets the reader publish only to `allowed`, and returns when its connection has that permission.
async fn reload(broker: &mut Broker, reader: &Client, allowed: &str) {
    broker.reconfigure(&config(allowed));
    let probe = allowed.replace('>', "probe");
    let refusals = || {
        let errors = reader.errors();
        errors.iter().filter(|it| it.contains("Publish")).count()
    };
    until("the reader has the new permission", async || {
        let before = refusals();
        reader.publish(&probe, "", "", "").await;
        (refusals() == before).then_some(()).ok_or("refused")
    })
    .await;
}

/// The number of distinct orders after the first one that the reader has received.
fn later_orders(reader: &Client) -> usize {
    let payloads = reader.messages().into_iter().map(|it| it.payload);
    let later: BTreeSet<_> = payloads.filter(|it| *it == "2" || *it == "3").collect();
    later.len()
}
