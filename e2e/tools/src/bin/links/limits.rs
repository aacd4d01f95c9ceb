//! Links at their limits: of connections, of bandwidth and of patience.

use std::time::Duration;

use e2e::{Connection, until};
use tokio::net::TcpListener;

use crate::Scenario;
use crate::gateways::gateway;
use crate::lab::Kind::Weir;
use crate::lab::{Lab, remote};
use crate::leaves::{hub, leaf};
use crate::proxy::{Options, Proxy};
use crate::traffic::exchange;

pub fn scenarios() -> Vec<Scenario> {
    vec![
        Scenario::new("leaf in its account's connection limit", connections),
        Scenario::new("leaf on a thin link", thin_link).only([Weir, Weir]),
        Scenario::new("gateway with a silent address", silent_address).only([Weir, Weir]),
    ]
}

async fn connections(lab: &Lab) {
    let accounts =
        "accounts { A { users: [{user: a, password: p}], limits { max_connections: 2 } } }";
    lab.start(lab.a, "hub", &(hub("hub", "") + accounts)).await;
    lab.start(lab.b, "leaf", &leaf(&remote("A", "hub.leaf", "")))
        .await;
    until("the link is up", async || {
        let leafz = lab.monitor("hub", "leafz").await;
        (leafz["leafnodes"] == 1).then_some(()).ok_or(leafz)
    })
    .await;
    let _admitted = lab.client("a@hub").await;
    let mut refused = Connection::connect(lab.port("hub")).await;
    refused.info().await;
    let login = b"CONNECT {\"verbose\":false,\"user\":\"a\",\"pass\":\"p\"}\r\nPING\r\n";
    refused.send(login).await;
    refused
        .expect("-ERR 'maximum account active connections exceeded'\r\n")
        .await;
}

/// The backlog takes at least 12 s to cross, twice as long as pings may stay unanswered.
async fn thin_link(lab: &Lab) {
    const MESSAGES: usize = 8;
    const PINGS: &str = "ping_interval: 2s, ping_max: 2";
    let options = Options {
        delay: Duration::from_millis(100),
        is_http: false,
    };
    let _proxy = Proxy::start_with(lab, "hub.leaf", options).await;
    lab.start(lab.a, "hub", &(hub("hub", "") + PINGS)).await;
    let remote = remote("A", "hub.leaf.via", "compression: off");
    lab.start(lab.b, "leaf", &(leaf(&remote) + PINGS)).await;
    let (subscriber, publisher) = (lab.client("a@hub").await, lab.client("a@leaf").await);
    subscriber.send("SUB x 1\r\n").await;
    until("the interest has crossed", async || {
        publisher.publish("x", "", "", "").await;
        subscriber.messages().pop().ok_or("not yet")
    })
    .await;
    let padding = "x".repeat(1_000_000);
    for number in 0..MESSAGES {
        publisher
            .publish("x", "", "", &format!("{number}{padding}"))
            .await;
    }
    // A reconnect would lose some.
    for number in (0..MESSAGES).map(|number| number.to_string()) {
        subscriber
            .message(&number, |it| it.payload.starts_with(number.as_bytes()))
            .await;
    }
}

/// The only configured address accepts its first connection and never answers it.
async fn silent_address(lab: &Lab) {
    let silent = TcpListener::bind(("127.0.0.1", lab.port("west.gateway"))).await;
    let silent = silent.unwrap();
    let config = gateway("east", "east", &[("west", "west.gateway")], "");
    lab.start(lab.a, "east", &config).await;
    let _held = silent.accept().await.unwrap();
    drop(silent);
    lab.start(lab.b, "west", &gateway("west", "west", &[], ""))
        .await;
    exchange(lab, "a@east", "a@west").await;
}
