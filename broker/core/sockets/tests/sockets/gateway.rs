//! Gateways between hubs of this process.

use sockets::{ClusterOptions, GatewayOptions, GatewayRemote, RouteUrl};
use tokio::net::TcpListener;

use crate::support::{DEADLINE, Server, Users, cluster, eventually, options};

pub async fn region(
    id: &str,
    name: &str,
    known: &[&Server],
    change: impl FnOnce(&mut GatewayOptions),
) -> Server {
    region_with(options(id), name, known, change).await
}

pub async fn region_with(
    mut options: sockets::Options,
    name: &str,
    known: &[&Server],
    change: impl FnOnce(&mut GatewayOptions),
) -> Server {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let remote = |server: &&Server| GatewayRemote {
        name: server.hub.gateways.options().unwrap().name.clone(),
        urls: vec![RouteUrl {
            host: "127.0.0.1".to_owned(),
            port: server.hub.gateways.port(),
            user: None,
        }],
        tls: None,
    };
    let mut gateway = GatewayOptions {
        host: "127.0.0.1".to_owned(),
        port: listener.local_addr().unwrap().port(),
        remotes: known.iter().map(remote).collect(),
        ..GatewayOptions::new(name)
    };
    gateway.configured.auth_timeout = Some(DEADLINE);
    change(&mut gateway);
    options.gateway = Some(gateway);
    options.cluster = Some(ClusterOptions {
        name: name.to_owned(),
        ..cluster()
    });
    let server = Server::with(options, Users::default()).await;
    server.hub.router.account("$G");
    let hub = server.hub.clone();
    tokio::spawn(async move { hub.gateways.serve(listener).await });
    server
}

pub async fn connected(servers: &[&Server], clusters: usize) {
    eventually("every server reaches every other cluster", || {
        servers.iter().all(|server| {
            let others = server.hub.gateways.snapshots();
            others
                .iter()
                .filter(|other| other.outbound.is_some())
                .count()
                == clusters - 1
        })
    })
    .await;
}

#[tokio::test]
async fn clusters_find_each_other_and_every_subscriber_gets_a_message_once() {
    let a1 = region("A1", "a", &[], |_| {}).await;
    let a2 = region("A2", "a", &[], |_| {}).await;
    a2.join(&[&a1]);
    let b = region("B", "b", &[&a1], |_| {}).await;
    let c = region("C", "c", &[&b], |_| {}).await;
    let servers = [&a1, &a2, &b, &c];
    connected(&servers, 3).await;
    let heard = servers.map(|server| server.hear("all.*", None));
    // A subscription made later is known only after that one.
    for (number, server) in servers.iter().enumerate() {
        server.hear(&format!("ready.{number}"), None);
    }
    for server in servers {
        for number in 0..servers.len() {
            server.learns(&format!("ready.{number}")).await;
        }
    }
    for (number, server) in servers.iter().enumerate() {
        server.say(&format!("all.{number}"));
        server.say(&format!("all.end{number}"));
    }
    for heard in heard {
        for number in 0..servers.len() {
            heard.until(&format!("all.end{number}")).await;
        }
        assert_eq!(heard.count(), 2 * servers.len());
    }
}

#[tokio::test]
async fn a_queue_group_prefers_its_cluster_and_fails_over() {
    let a = region("A", "a", &[], |_| {}).await;
    let b = region("B", "b", &[&a], |_| {}).await;
    let (far, end) = (b.hear("work", Some("q")), b.hear("end", None));
    a.learns("end").await;
    a.learns("work").await;
    let mut near = a.modern().await;
    near.send("SUB work q 1\r\nUNSUB 1 20\r\n").await;
    near.sync().await;
    for _ in 0..25 {
        a.say("work");
    }
    a.say("end");
    end.until("end").await;
    near.expect("MSG work 1 0\r\n\r\n".repeat(20)).await;
    assert_eq!(far.count(), 5);
}

#[tokio::test]
async fn a_reply_reaches_a_new_inbox_also_from_behind_a_leafnode() {
    let a1 = region("A1", "a", &[], |_| {}).await;
    let a2 = region("A2", "a", &[], |_| {}).await;
    a2.join(&[&a1]);
    let b = region("B", "b", &[&a1], |_| {}).await;
    connected(&[&a1, &a2, &b], 2).await;
    let edge = Server::named("EDGE").await;
    edge.solicit(&[&b.accept_leaves(|_| {}).await]);
    for (subject, server) in [("near", &b), ("far", &edge)] {
        let mut service = server.modern().await;
        service.send(format!("SUB {subject} 1\r\n")).await;
        a2.learns(subject).await;
        let mut requester = a2.modern().await;
        for number in 0..20 {
            let inbox = format!("inbox.{subject}.{number}");
            requester
                .send(format!(
                    "SUB {inbox} {number}\r\nPUB {subject} {inbox} 0\r\n\r\n"
                ))
                .await;
            service
                .expect(format!("MSG {subject} 1 {inbox} 0\r\n\r\n"))
                .await;
            service.send(format!("PUB {inbox} 2\r\nok\r\n")).await;
            requester
                .expect(format!("MSG {inbox} {number} 2\r\nok\r\n"))
                .await;
        }
        requester.sync().await;
    }
}

#[tokio::test]
async fn a_refused_gateway_reports_why() {
    let user = |password: &str| Some(("gateway".to_owned(), password.to_owned()));
    let a = region("A", "a", &[], |options| {
        options.user = user("right");
        options.configured.reject_unknown = true;
    })
    .await;
    let refused = [
        (
            region("B", "b", &[&a], |options| options.user = user("wrong")).await,
            "Authorization Violation",
        ),
        (
            region("C", "c", &[&a], |options| options.user = user("right")).await,
            "Connection to gateway \"a\" rejected",
        ),
        (region("A", "d", &[&a], |_| {}).await, "duplicate name"),
        (
            region("E", "e", &[&a], |options| {
                options.remotes[0].urls[0].port = a.clients.port()
            })
            .await,
            "wrong port",
        ),
        (
            region("F", "f", &[&a], |options| {
                options.remotes[0].name = "x".to_owned()
            })
            .await,
            "name is \"a\"",
        ),
    ];
    for (server, reason) in refused {
        eventually(reason, || {
            server
                .hub
                .gateways
                .snapshots()
                .iter()
                .any(|other| other.error.contains(reason))
        })
        .await;
    }
    assert!(a.hub.gateways.snapshots().is_empty());
}

#[tokio::test]
async fn a_gateway_that_goes_silent_is_closed_as_stale() {
    let a = region("A", "a", &[], |_| {}).await;
    let way = crate::way::Way::to_address(([127, 0, 0, 1], a.hub.gateways.port()).into()).await;
    let b = region("B", "b", &[], |gateway| {
        gateway.remotes.push(GatewayRemote {
            name: "a".to_owned(),
            urls: vec![way.url()],
            tls: None,
        });
    })
    .await;
    // With it, ordinary pings would take longer than the test's deadline.
    for server in [&a, &b] {
        let mut limits = (**server.hub.shared.limits()).clone();
        limits.configured.max_pings_out = 4;
        server.hub.set_limits(limits);
    }
    connected(&[&a, &b], 2).await;
    way.silence_all();
    let stale = |server: &Server| server.hub.totals().stale_connections.gateways;
    eventually("the connection is stale", || stale(&a) + stale(&b) > 0).await;
    connected(&[&a, &b], 2).await;
}
