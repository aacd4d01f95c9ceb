//! Two and three servers in one process.

use std::{
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use parking_lot::Mutex;
use sockets::{
    AsyncStream, ClusterOptions, Delivery, Lookup, PeerHello, RouteEvent, RouteUrl, Traffic,
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpListener,
};

use crate::support::{DEADLINE, Server, Users, cluster, cluster_with, eventually, options};

pub async fn meshed(servers: &[&Server]) {
    for server in servers {
        let others = servers.len() - 1;
        let up = || server.hub.routes.peers().len() == others;
        eventually("every server has a route to every other", up).await;
    }
}

pub async fn interest(server: &Server, subject: &str, expected: bool) {
    let account = server.hub.router.account("$G");
    let known = || server.hub.router.has_interest(&account, subject) == expected;
    eventually("interest has spread", known).await;
}

#[tokio::test]
async fn messages_and_interest_cross_a_route() {
    let a = Server::member("NA", &[]).await;
    let b = Server::member("NB", &[&a]).await;
    let mut early = b.connect().await;
    early
        .send("CONNECT {\"verbose\":false}\r\nSUB early 1\r\n")
        .await;
    meshed(&[&a, &b]).await;
    interest(&a, "early", true).await;
    let mut late = b.modern().await;
    late.send("SUB late.> 5\r\nSUB late.> 6\r\n").await;
    interest(&a, "late.x", true).await;
    let mut publisher = a.modern().await;
    publisher
        .send("PUB early 1\r\ne\r\nHPUB late.x r 12 13\r\nNATS/1.0\r\n\r\nl\r\n")
        .await;
    early.expect("MSG early 1 1\r\ne\r\n").await;
    let mut got = Vec::new();
    for _ in 0..2 {
        got.push(late.line().await);
        late.expect("NATS/1.0\r\n\r\nl\r\n").await;
    }
    got.sort();
    assert_eq!(
        got,
        ["HMSG late.x 5 r 12 13\r\n", "HMSG late.x 6 r 12 13\r\n"]
    );
    late.send("UNSUB 5\r\n").await;
    late.sync().await;
    interest(&a, "late.x", true).await;
    late.send("UNSUB 6\r\n").await;
    interest(&a, "late.x", false).await;
    drop(early);
    interest(&a, "early", false).await;
}

#[tokio::test]
async fn a_request_is_answered_across_a_route() {
    let a = Server::member("NA", &[]).await;
    let b = Server::member("NB", &[&a]).await;
    meshed(&[&a, &b]).await;
    let mut service = b.modern().await;
    service.send("SUB svc q 1\r\n").await;
    interest(&a, "svc", true).await;
    let mut client = a.modern().await;
    client.send("SUB inbox.* 1\r\n").await;
    interest(&b, "inbox.1", true).await;
    client.send("PUB svc inbox.1 1\r\nq\r\n").await;
    service.expect("MSG svc 1 inbox.1 1\r\nq\r\n").await;
    service.send("PUB inbox.1 1\r\na\r\n").await;
    client.expect("MSG inbox.1 1 1\r\na\r\n").await;
    // Nobody anywhere: the requester's own server says so.
    drop(service);
    interest(&a, "svc", false).await;
    client.send("PUB svc inbox.2 0\r\n\r\n").await;
    client
        .expect("HMSG inbox.2 1 35 35\r\nNATS/1.0 503\r\n")
        .await;
}

#[tokio::test]
async fn accounts_count_what_crosses_routes() {
    let a = Server::member("NA", &[]).await;
    let b = Server::member("NB", &[&a]).await;
    meshed(&[&a, &b]).await;
    let mut reader = b.modern().await;
    reader.send("SUB news 1\r\n").await;
    interest(&a, "news", true).await;
    let mut writer = a.modern().await;
    writer.send("SUB news 1\r\nPUB news 5\r\nhello\r\n").await;
    reader.expect("MSG news 1 5\r\nhello\r\n").await;
    let one = Traffic {
        messages: 1,
        bytes: 5,
    };
    let (near, far) = [&a, &b]
        .map(|server| server.hub.account_snapshot("$G").unwrap())
        .into();
    // The writer is one of the two who got it.
    assert_eq!((near.routed_out, near.out_messages), (one, 2));
    assert_eq!((near.routed_in, near.in_messages), (Traffic::default(), 1));
    assert_eq!((far.routed_in, far.in_messages), (one, 1));
    assert_eq!((near.subscriptions, far.subscriptions), (2, 2));
}

#[tokio::test]
async fn one_member_of_a_queue_group_in_the_whole_cluster() {
    const MESSAGES: usize = 200;
    let a = Server::member("NA", &[]).await;
    let b = Server::member("NB", &[&a]).await;
    let c = Server::member("NC", &[&a]).await;
    meshed(&[&a, &b, &c]).await;
    let mut on_b = b.modern().await;
    on_b.send("SUB work team 1\r\nSUB work 2\r\n").await;
    let mut on_c = c.modern().await;
    on_c.send("SUB work team 1\r\nSUB work team 2\r\nSUB work team 3\r\n")
        .await;
    on_b.sync().await;
    on_c.sync().await;
    let weight_known = || {
        let members = a.hub.routes.snapshots();
        members
            .iter()
            .map(|route| route.connection.subscriptions)
            .sum::<usize>()
            == 3
    };
    eventually("interest has spread", weight_known).await;
    // Each member raises the weight, and this comes after the last.
    on_c.send("SUB later 4\r\n").await;
    interest(&a, "later", true).await;
    let mut publisher = a.modern().await;
    publisher.send("PUB work 1\r\nj\r\n".repeat(MESSAGES)).await;
    publisher.sync().await;
    let delivered = |server: &Server| server.hub.router.connections()[0].out_messages as usize;
    let all = || delivered(&b) + delivered(&c) == 2 * MESSAGES;
    eventually("every message arrived", all).await;
    let team_b = delivered(&b) - MESSAGES;
    let team_c = delivered(&c);
    assert!(
        team_b > 0 && team_c > team_b,
        "by weight: {team_b} and {team_c}"
    );
    // A member on the publisher's own server gets its share and no more.
    let mut on_a = a.modern().await;
    on_a.send("SUB work team 9\r\n").await;
    on_a.sync().await;
    publisher.send("PUB work 1\r\nk\r\n".repeat(MESSAGES)).await;
    publisher.sync().await;
    let team_a = || a.hub.router.connections()[1].out_messages as usize;
    let all = || team_a() + delivered(&b) + delivered(&c) == 4 * MESSAGES;
    eventually("every message arrived", all).await;
    assert!(
        team_a() > 0 && delivered(&c) - team_c > team_a(),
        "by weight: {} and {}",
        team_a(),
        delivered(&c) - team_c
    );
}

#[tokio::test]
async fn servers_find_each_other_through_one() {
    let a = Server::member("NA", &[]).await;
    let b = Server::member("NB", &[&a]).await;
    let c = Server::member("NC", &[&a]).await;
    let d = Server::member("ND", &[&c]).await;
    meshed(&[&a, &b, &c, &d]).await;
    // A message takes one hop: nobody hears it twice.
    let mut listener = d.modern().await;
    listener.send("SUB foo 1\r\n").await;
    interest(&b, "foo", true).await;
    let mut publisher = b.modern().await;
    publisher.send("PUB foo 1\r\nx\r\n").await;
    publisher.sync().await;
    listener.expect("MSG foo 1 1\r\nx\r\n").await;
    listener.sync().await;
}

#[tokio::test]
async fn servers_that_dial_each_other_and_themselves_keep_one_route() {
    let a = Server::member("NA", &[]).await;
    let b = Server::member("NB", &[]).await;
    a.join(&[&a, &b]);
    b.join(&[&a, &b]);
    meshed(&[&a, &b]).await;
    let mut listener = b.modern().await;
    listener.send("SUB foo 1\r\n").await;
    interest(&a, "foo", true).await;
    // Whatever route was a duplicate is gone once both ends agree.
    let settled = || {
        let (of_a, of_b) = (a.hub.routes.snapshots(), b.hub.routes.snapshots());
        let by_a = of_a.iter().all(|route| route.did_solicit);
        of_a.len() == 4 && of_b.len() == 4 && of_b.iter().all(|route| route.did_solicit != by_a)
    };
    eventually("both ends agree on the route", settled).await;
    interest(&a, "foo", true).await;
    let mut publisher = a.modern().await;
    publisher.send("PUB foo 1\r\nx\r\n").await;
    publisher.sync().await;
    listener.expect("MSG foo 1 1\r\nx\r\n").await;
    listener.sync().await;
}

/// Members that find each other by one name, which leads to the addresses in the list.
async fn behind_one_name(
    ids: &[&str],
    addresses: &Arc<Mutex<Vec<SocketAddr>>>,
) -> (Vec<Server>, RouteUrl) {
    let name = RouteUrl {
        host: "seeds".to_owned(),
        port: 6222,
        user: None,
    };
    let known = addresses.clone();
    let lookup: Lookup = Arc::new(move |address| {
        let found = match address {
            "seeds:6222" => known.lock().clone(),
            address => vec![address.parse().unwrap()],
        };
        Box::pin(std::future::ready(Ok(found)))
    });
    let mut servers = Vec::new();
    for id in ids {
        let mut options = options(id);
        options.cluster = Some(ClusterOptions {
            lookup: lookup.clone(),
            ..cluster()
        });
        servers.push(Server::with(options, Users::default()).await);
    }
    (servers, name)
}

#[tokio::test]
async fn a_name_may_lead_to_several_servers_and_to_this_one_first() {
    let addresses = Arc::default();
    let (servers, name) = behind_one_name(&["NA", "NB", "NC"], &addresses).await;
    *addresses.lock() = servers.iter().filter_map(|server| server.routes).collect();
    // Nobody tells the others anything.
    servers[0].hub.routes.set_routes(&[name]);
    meshed(&servers.iter().collect::<Vec<_>>()).await;
}

#[tokio::test]
async fn a_name_is_looked_up_again_until_somebody_answers() {
    let addresses = Arc::default();
    let (servers, name) = behind_one_name(&["NA", "NB"], &addresses).await;
    let nobody = TcpListener::bind("127.0.0.1:0").await.unwrap();
    *addresses.lock() = vec![nobody.local_addr().unwrap()];
    servers[0].hub.routes.set_routes(&[name]);
    // It has been dialled when the connection is there.
    drop(nobody.accept().await.unwrap());
    drop(nobody);
    *addresses.lock() = servers[1].routes.into_iter().collect();
    meshed(&[&servers[0], &servers[1]]).await;
}

#[tokio::test]
async fn a_route_comes_back_and_watchers_are_told() {
    let a = Server::member("NA", &[]).await;
    let events = Arc::new(Mutex::new(Vec::new()));
    let log = events.clone();
    a.hub.routes.on_change(Arc::new(move |event: &RouteEvent| {
        log.lock()
            .push((event.server_name.clone(), event.up, event.extra.clone()));
    }));
    let b = Server::member("NB", &[]).await;
    b.hub.routes.set_info_extra(serde_json::json!({"node": 7}));
    a.join(&[&b]);
    meshed(&[&a, &b]).await;
    b.hub.routes.set_info_extra(serde_json::json!({"node": 8}));
    eventually("the new fact has arrived", || events.lock().len() == 2).await;
    drop(b);
    eventually("the route is down", || events.lock().len() == 3).await;
    let log = events.lock().clone();
    let name = || "nb".to_owned();
    assert_eq!(
        log,
        [
            (name(), true, serde_json::json!({"node": 7})),
            (name(), true, serde_json::json!({"node": 8})),
            (name(), false, serde_json::json!({"node": 8})),
        ]
    );
}

#[tokio::test]
async fn who_watches_later_hears_of_the_routes_there_are_until_it_stops() {
    let a = Server::member("NA", &[]).await;
    let b = Server::member("NB", &[&a]).await;
    meshed(&[&a, &b]).await;
    let heard = [0; 2].map(|_| Arc::new(Mutex::new(Vec::new())));
    let watches = heard.clone().map(|log| {
        let watcher = move |event: &RouteEvent| log.lock().push(event.up);
        a.hub.routes.on_change(Arc::new(watcher))
    });
    a.hub.routes.unwatch(watches[0]);
    drop(b);
    eventually("the route is down", || *heard[1].lock() == [true, false]).await;
    assert_eq!(*heard[0].lock(), [true]);
}

#[tokio::test]
async fn strangers_are_refused() {
    let mut with_password = options("NA");
    with_password.cluster = Some(sockets::ClusterOptions {
        user: Some(("route".to_owned(), "secret".to_owned())),
        ..cluster()
    });
    let a = Server::with(with_password, Users::default()).await;
    // Each stranger is wrong in one respect only.
    for (pass, cluster, is_authorized) in [
        ("", "test", false),
        ("guess", "test", false),
        ("secret", "elsewhere", true),
    ] {
        let stream = tokio::net::TcpStream::connect(a.routes.unwrap()).await;
        let mut stranger = crate::support::Client::new(stream.unwrap());
        stranger.info().await;
        let connect = serde_json::json!({"user": "route", "pass": pass});
        let info = serde_json::json!({"server_id": "NB", "server_name": "b", "cluster": cluster});
        stranger
            .send(&format!("CONNECT {connect}\r\nPING\r\nINFO {info}\r\n"))
            .await;
        let expected = match is_authorized {
            true => "PONG\r\n",
            false => "-ERR 'Authorization Violation'\r\n",
        };
        assert_eq!(stranger.rest().await, expected);
        assert!(a.hub.routes.peers().is_empty());
    }
    let mut trusted = a.route_url();
    trusted.user = Some(("route".to_owned(), "secret".to_owned()));
    let d = Server::member("ND", &[]).await;
    d.hub.routes.set_routes(&[trusted]);
    eventually("the one with the password is in", || {
        a.hub.routes.peers().len() == 1
    })
    .await;
    assert_eq!(a.hub.routes.peers()[0].server_id, "ND");
}

#[tokio::test]
async fn permissions_keep_subjects_from_crossing() {
    let rules = |publish: &[&str], subscribe_deny: &[&str]| {
        let texts = |subjects: &[&str]| subjects.iter().map(|text| text.to_string()).collect();
        identity::Permissions::new(identity::PermissionRules {
            publish: identity::SubjectRules {
                allow: Some(texts(publish)),
                deny: Vec::new(),
            },
            subscribe: identity::SubjectRules {
                allow: None,
                deny: texts(subscribe_deny),
            },
            allow_responses: None,
            has_private_inboxes: false,
            is_confined: false,
        })
    };
    let guarded = |permissions| sockets::ClusterOptions {
        permissions,
        ..cluster()
    };
    let mut options = options("NA");
    options.cluster = Some(guarded(rules(&["in.>"], &["out.secret"])));
    let a = Server::with(options, Users::default()).await;
    let b = Server::member("NB", &[&a]).await;
    meshed(&[&a, &b]).await;
    let (mut on_a, mut on_b) = (a.modern().await, b.modern().await);
    on_a.send("SUB in.a 1\r\nSUB other 2\r\n").await;
    on_b.send("SUB out.secret 1\r\nSUB out.* 2\r\n").await;
    interest(&b, "in.a", true).await;
    interest(&a, "out.x", true).await;
    interest(&b, "other", false).await;
    let mut writer = a.modern().await;
    writer
        .send("PUB out.secret 1\r\ns\r\nPUB out.x 1\r\nx\r\n")
        .await;
    on_b.expect("MSG out.x 2 1\r\nx\r\n").await;
    let routes = b.hub.routes.snapshots();
    let import = routes[0].import.clone().unwrap();
    assert_eq!(
        (import.allow, import.deny),
        (vec!["in.>".to_owned()], vec![])
    );
    // With other permissions, the same subscriptions.
    a.hub
        .routes
        .reconfigure(guarded(rules(&["other"], &["out.x"])));
    interest(&b, "other", true).await;
    interest(&b, "in.a", false).await;
    let may = || {
        a.hub
            .router
            .has_literal_interest(&a.hub.router.account("$G"), "out.secret")
    };
    eventually("the secret is told", may).await;
    writer
        .send("PUB out.x 1\r\nx\r\nPUB out.secret 1\r\ns\r\n")
        .await;
    let mut got = [on_b.line().await, on_b.line().await, on_b.line().await];
    got.sort();
    assert_eq!(
        got,
        ["MSG out.secret 1 1\r\n", "MSG out.secret 2 1\r\n", "s\r\n"]
    );
}

#[tokio::test]
async fn a_cluster_without_a_name_takes_that_of_others() {
    let nameless = async |id: &str| {
        let mut options = options(id);
        options.cluster = Some(sockets::ClusterOptions {
            name: "weir".to_owned(),
            is_name_dynamic: true,
            ..cluster()
        });
        Server::with(options, Users::default()).await
    };
    let (a, b) = (nameless("NA").await, nameless("NB").await);
    b.join(&[&a]);
    meshed(&[&a, &b]).await;
    let c = Server::member("NC", &[&a]).await;
    meshed(&[&a, &b, &c]).await;
    for server in [&a, &b] {
        let name = || server.hub.routes.options().unwrap().name.clone();
        eventually("the name has spread", || name() == "test").await;
    }
    let stream = tokio::net::TcpStream::connect(b.clients).await.unwrap();
    let info = crate::support::Client::new(stream).info().await;
    assert_eq!(info["cluster"], "test");
}

#[tokio::test]
async fn a_cluster_is_renamed_server_by_server() {
    let a = Server::member("NA", &[]).await;
    let b = Server::member("NB", &[&a]).await;
    meshed(&[&a, &b]).await;
    let renamed = || sockets::ClusterOptions {
        name: "renamed".to_owned(),
        ..cluster()
    };
    a.hub.routes.reconfigure(renamed());
    // What is said next comes over the same connection.
    a.hub.routes.set_info_extra("renamed".into());
    let heard = || {
        b.hub
            .routes
            .peers()
            .iter()
            .any(|peer| peer.extra == "renamed")
    };
    eventually("the route stands", heard).await;
    b.hub.routes.reconfigure(renamed());
    let mut options = options("NC");
    options.cluster = Some(renamed());
    let c = Server::with(options, Users::default()).await;
    c.join(&[&a]);
    meshed(&[&a, &b, &c]).await;
}

#[tokio::test]
async fn a_second_server_of_one_name_is_refused() {
    let a = Server::member("NA", &[]).await;
    let mut namesake = options("NB");
    namesake.server.server_name = "na".to_owned();
    namesake.cluster = Some(cluster());
    let b = Server::with(namesake, Users::default()).await;
    b.join(&[&a]);
    let c = Server::member("NC", &[&a]).await;
    meshed(&[&a, &c]).await;
    // Nobody dials a server that has its own name; this is what one does that does not look.
    let stream = tokio::net::TcpStream::connect(a.routes.unwrap())
        .await
        .unwrap();
    let mut careless = crate::support::Client::new(stream);
    careless.info().await;
    careless.send(introduction("ND", "na")).await;
    careless.expect_end().await;
    assert!(b.hub.routes.peers().is_empty());
}

/// What a server of the same cluster begins with.
pub fn introduction(id: &str, name: &str) -> String {
    let info = serde_json::json!({
        "server_id": id, "server_name": name, "cluster": "test", "host": "127.0.0.1", "port": 1,
    });
    format!("CONNECT {{}}\r\nINFO {info}\r\n")
}

#[tokio::test]
async fn a_server_that_does_not_read_is_given_up_and_slows_nobody() {
    const MESSAGES: usize = 600;
    let mut options = options("NA");
    options.cluster = Some(cluster_with(|it| {
        // Long enough for the other one, however slow the machine is.
        it.timeouts.write_deadline = Some(Duration::from_secs(2));
    }));
    let a = Server::with(options, Users::default()).await;
    let b = Server::member("NB", &[&a]).await;
    meshed(&[&a, &b]).await;
    let arrived = Arc::new(AtomicUsize::new(0));
    let count = arrived.clone();
    let handler = move |_: &Delivery<'_>| {
        count.fetch_add(1, Ordering::Relaxed);
    };
    b.hub
        .router
        .subscribe("$G", "flood", None, Arc::new(handler));
    interest(&a, "flood", true).await;
    let stream = tokio::net::TcpStream::connect(a.routes.unwrap())
        .await
        .unwrap();
    let mut stuck = crate::support::Client::new(stream);
    stuck.info().await;
    stuck.send(introduction("NS", "stuck")).await;
    stuck.send("RS+ $G flood\r\n").await;
    let known = || {
        a.hub
            .routes
            .snapshots()
            .iter()
            .any(|route| route.remote_id == "NS" && route.connection.subscriptions == 1)
    };
    eventually("it is taken for a server", known).await;
    let payload = "x".repeat(32 * 1024);
    let message = format!("PUB flood {}\r\n{payload}\r\n", payload.len());
    let mut publisher = a.modern().await;
    for _ in 0..MESSAGES {
        publisher.send(&message).await;
    }
    eventually("the other server has everything", || {
        arrived.load(Ordering::Relaxed) == MESSAGES
    })
    .await;
    eventually("it is given up", || a.hub.routes.peers().len() == 1).await;
    assert_eq!(a.hub.totals().slow_consumers.routes, 1);
}

#[tokio::test]
async fn a_client_on_the_cluster_port_is_told_so() {
    let a = Server::member("NA", &[]).await;
    let stream = tokio::net::TcpStream::connect(a.routes.unwrap())
        .await
        .unwrap();
    let mut client = crate::support::Client::new(stream);
    client.info().await;
    client
        .send("CONNECT {\"verbose\":false,\"lang\":\"go\"}\r\n")
        .await;
    client
        .expect("-ERR 'attempted to connect to route port'\r\n")
        .await;
    client.expect_end().await;
}

#[tokio::test]
async fn clients_learn_where_the_other_servers_are() {
    let a = Server::member("NA", &[]).await;
    let mut client = a.modern().await;
    let b = Server::member("NB", &[&a]).await;
    let urls = client.info().await["connect_urls"].clone();
    let expected = serde_json::json!([a.clients.to_string(), b.clients.to_string()]);
    assert_eq!(urls, expected);
    drop(b);
    let urls = client.info().await["connect_urls"].clone();
    assert_eq!(urls, serde_json::json!([a.clients.to_string()]));
}

#[tokio::test]
async fn peers_learn_of_a_reloaded_websocket_address() {
    let a = Server::member("NA", &[]).await;
    let b = Server::member("NB", &[&a]).await;
    meshed(&[&a, &b]).await;
    for address in ["one.example:443", "two.example:443"] {
        let mut websocket = sockets::WebSocketOptions::default();
        websocket.configured.advertise = Some(address.to_owned());
        b.hub.set_websocket(Some(websocket));
        eventually("the peer has the address", || {
            a.hub.routes.websocket_urls() == [address]
        })
        .await;
    }
}

#[tokio::test]
async fn a_peer_may_open_a_stream_of_its_own() {
    let a = Server::member("NA", &[]).await;
    let b = Server::member("NB", &[]).await;
    a.hub.routes.on_peer_stream(Arc::new(
        |hello: PeerHello, mut stream: Box<dyn AsyncStream>| {
            tokio::spawn(async move {
                let mut question = [0; 4];
                stream.read_exact(&mut question).await.unwrap();
                let answer = format!(
                    "{} {} {}",
                    hello.server_id, hello.hello["lane"], question[0]
                );
                stream.write_all(answer.as_bytes()).await.unwrap();
            });
        },
    ));
    let address = a.routes.unwrap().to_string();
    let mut stream = b
        .hub
        .routes
        .dial_peer(&address, "NA", &serde_json::json!({"lane": 3}))
        .await
        .unwrap();
    stream.write_all(b"*abc").await.unwrap();
    let mut answer = String::new();
    tokio::time::timeout(DEADLINE, stream.read_to_string(&mut answer))
        .await
        .unwrap()
        .unwrap();
    assert_eq!(answer, "NB 3 42");
}

#[tokio::test]
async fn no_peer_stream_is_opened_to_another_server_at_the_same_address() {
    let a = Server::member("NA", &[]).await;
    let b = Server::member("NB", &[]).await;
    let (address, hello) = (a.routes.unwrap().to_string(), serde_json::Value::Null);
    let dialed = b.hub.routes.dial_peer(&address, "FORMER", &hello).await;
    let error = dialed.err().expect("a refusal").to_string();
    assert_eq!(error, "a different server responded at this address");
}

#[tokio::test]
async fn streams_of_peers_end_when_they_are_not_served_any_more() {
    let a = Server::member("NA", &[]).await;
    let b = Server::member("NB", &[]).await;
    a.hub.routes.on_peer_stream(Arc::new(
        |_: PeerHello, mut stream: Box<dyn AsyncStream>| {
            tokio::spawn(async move {
                stream.write_all(b"!").await.unwrap();
                let ended = stream.read_u8().await;
                assert!(ended.is_err());
            });
        },
    ));
    let address = a.routes.unwrap().to_string();
    let hello = serde_json::Value::Null;
    let mut stream = b
        .hub
        .routes
        .dial_peer(&address, "NA", &hello)
        .await
        .unwrap();
    assert_eq!(stream.read_u8().await.unwrap(), b'!');
    a.hub.routes.end_peer_streams();
    for mut stream in [
        stream,
        b.hub
            .routes
            .dial_peer(&address, "NA", &hello)
            .await
            .unwrap(),
    ] {
        let ended = tokio::time::timeout(DEADLINE, stream.read_u8()).await;
        assert!(ended.unwrap().is_err());
    }
}

#[tokio::test]
async fn a_connection_that_never_introduces_itself_is_dropped() {
    let mut options = options("NA");
    options.cluster = Some(cluster_with(|it| {
        it.authorization.timeout = Some(Duration::from_millis(50))
    }));
    let a = Server::with(options, Users::default()).await;
    for words in ["", "PING\r\n"] {
        let stream = tokio::net::TcpStream::connect(a.routes.unwrap())
            .await
            .unwrap();
        let mut client = crate::support::Client::new(stream);
        client.info().await;
        client.send(words).await;
        // The time may be up before the PING is read.
        let rest = client.rest().await;
        let error = rest.strip_prefix("PONG\r\n").unwrap_or(&rest);
        assert_eq!(error, "-ERR 'Authentication Timeout'\r\n");
    }
}

#[tokio::test]
async fn routes_can_be_changed_while_the_servers_run() {
    let a = Server::member("NA", &[]).await;
    let b = Server::member("NB", &[]).await;
    let c = Server::member("NC", &[&a]).await;
    eventually("the first route is up", || c.hub.routes.peers().len() == 1).await;
    c.join(&[&b]);
    eventually("only the second route is up", || {
        let peers = c.hub.routes.peers();
        peers.len() == 1 && peers[0].server_id == "NB"
    })
    .await;
    eventually("the other side knows", || a.hub.routes.peers().is_empty()).await;
    c.join(&[&a, &b]);
    eventually("all routes are up", || c.hub.routes.peers().len() == 2).await;
}
