//! What the log says about misconfigured servers and links. Alerts match these texts.

use e2e::raw::Client;
use e2e::{Broker, Connection, Setup, free_port, until};
use nkeys::KeyPair;
use rustix::process::Signal;
use serde_json::json;

use super::credentials::{Authority, jwt};
use super::{Site, listener, remote, without_jetstream};

fn cluster(port: u16, seed: u16) -> String {
    format!(
        "cluster {{ name: c, listen: '127.0.0.1:{port}', routes: ['nats://127.0.0.1:{seed}'] }}\n"
    )
}

fn gateway(name: &str, port: u16, remotes: &str) -> String {
    format!("gateway {{ name: {name}, listen: '127.0.0.1:{port}', gateways: [{remotes}] }}\n")
}

#[tokio::test]
async fn unreachable_servers_are_errors_at_every_nth_attempt() {
    let (site, down) = (Site::new(), free_port());
    let address = format!("127.0.0.1:{down}");
    let config = "debug: true\nconnect_error_reports: 3\n".to_owned()
        + &cluster(free_port(), down)
        + &remote(&format!("nats://{address}"), "")
        + &gateway(
            "c",
            free_port(),
            &format!("{{name: far, url: 'nats://{address}'}}"),
        );
    let broker = site.broker("lonely", &config).await;
    for what in [
        "Error trying to connect to route".to_owned(),
        format!("Error trying to connect as leafnode to remote server {address:?}"),
        format!("Error connecting to explicit gateway \"far\" ({address}) at {address}"),
    ] {
        for (attempt, level) in [(1, "ERR"), (2, "DBG"), (3, "ERR")] {
            broker
                .logs(&format!("[{level}] {what} (attempt {attempt}): "))
                .await;
        }
    }
}

#[tokio::test]
async fn a_failed_handshake_is_logged_after_the_hub_was_down() {
    let (site, port) = (Site::new(), free_port());
    let url = |scheme| format!("{scheme}://127.0.0.1:{port}");
    let plain = site.broker("plain", &remote(&url("nats"), "")).await;
    let web = site.broker("web", &remote(&url("ws"), "")).await;
    for leaf in [&plain, &web] {
        leaf.logs("(attempt 1)").await;
    }
    let _hub = site.broker("hub", &gateway("g", port, "")).await;
    plain.logs("attempted to connect to wrong port").await;
    web.logs("Error soliciting websocket connection").await;
}

#[tokio::test]
async fn both_sides_name_an_untrusted_certificate() {
    let (site, other, port) = (Site::new(), Site::new(), free_port());
    let tls = |site: &Site| {
        let files = Authority::new(site.0.path()).issue("server", "server.test");
        format!("tls {{ {files}, timeout: 60 }}\n")
    };
    let own = tls(&site);
    let hub = site.broker("hub", &(listener(port, &own) + &own)).await;
    hub.logs("TLS required for client connections").await;
    let config = remote(&format!("tls://127.0.0.1:{port}"), &tls(&other));
    let leaf = site.broker("leaf", &config).await;
    leaf.logs("tls: failed to verify certificate: x509: certificate signed by unknown authority")
        .await;
    hub.logs("TLS handshake error: remote error: tls: unknown certificate authority")
        .await;
}

#[tokio::test]
async fn both_sides_of_a_route_name_a_duplicate_server() {
    let (site, seed) = (Site::new(), free_port());
    let first = site.broker("twin", &cluster(seed, seed)).await;
    let second = site.broker("twin", &cluster(free_port(), seed)).await;
    for broker in [first, second] {
        broker
            .logs("Remote server has a duplicate name: \"twin\"")
            .await;
    }
}

#[tokio::test]
async fn a_server_notices_that_only_its_peers_have_gateways() {
    let (site, seed, far) = (Site::new(), free_port(), free_port());
    let _far = site.broker("far", &gateway("far", far, "")).await;
    let remotes = format!("{{name: far, url: 'nats://127.0.0.1:{far}'}}");
    let config = cluster(seed, seed) + &gateway("c", free_port(), &remotes);
    let _peer = site.broker("peer", &config).await;
    let broker = site.broker("without", &cluster(free_port(), seed)).await;
    broker
        .logs("about gateway \"far\" from a route, but gateway is not configured")
        .await;
}

#[tokio::test]
async fn a_hub_logs_what_it_refuses_or_replaces() {
    let (site, port) = (Site::new(), free_port());
    let users =
        "accounts { A { users: [{user: a, password: p, permissions: {publish: open}}] } }\n";
    let hub = site
        .broker("hub", &(users.to_owned() + &listener(port, "")))
        .await;

    let leaf = Client::connect_leaf(port, "a", json!({})).await;
    leaf.publish(
        "open",
        "",
        "NATS/1.0\r\nNats-Trace-Dest: closed\r\n\r\n",
        "",
    )
    .await;
    hub.logs("Publish Violation - Subject \"closed\"").await;
    let legacy = "NATS/1.0\r\nNats-Trace-Dest: open\r\nNats-Trace-Origin-Account: B\r\n\r\n";
    leaf.publish("open", "", legacy, "").await;
    hub.logs("tracing disabled because of header \"Nats-Trace-Origin-Account\"")
        .await;
    leaf.send_until_closed("LMSG closed 0\r\n\r\n").await;
    hub.logs("Publish Violation on \"closed\"").await;

    let login = json!({"user": "a", "pass": "p", "name": "edge", "remote_account": "$G"});
    let mut links = Vec::new();
    for _ in 0..2 {
        let mut link = Connection::connect(port).await;
        link.send(format!("CONNECT {login}\r\nPING\r\n")).await;
        link.skip_to("PONG").await.expect("it is admitted");
        links.push(link);
    }
    hub.logs("Replacing connection from same server").await;
}

#[tokio::test]
async fn an_operator_that_needs_a_newer_server_names_the_versions() {
    let (site, key) = (Site::new(), KeyPair::new_operator());
    let claims = json!({"type": "operator", "assert_server_version": "2.99.0"});
    let mut setup = Setup::alone("old", site.0.path());
    setup.extra = without_jetstream(&format!(
        "accounts {{}}\nresolver: MEMORY\noperator: {:?}",
        jwt(&key, &key, claims)
    ));
    let mut broker = Broker::spawn(setup);
    assert!(!broker.exited().await.success());
    broker
        .logs("expected minor version 99 > server minor version")
        .await;
}

#[tokio::test]
async fn lame_duck_mode_is_announced_once() {
    let (site, seed) = (Site::new(), free_port());
    let leaving = site.broker("leaving", &cluster(seed, seed)).await;
    let other = site.broker("other", &cluster(free_port(), seed)).await;
    leaving.logs("Route connection created").await;
    let mut client = Connection::connect(leaving.setup.client_port).await;
    client
        .send("CONNECT {\"verbose\":false,\"protocol\":1}\r\nPING\r\n")
        .await;
    client.skip_to("PONG").await.expect("it is admitted");
    leaving.signal(Signal::USR2);
    while client.info().await["ldm"] != true {}
    other.kill().await;
    let update = client.info().await;
    assert_ne!(update["ldm"], true, "{update}");
}

#[tokio::test]
async fn the_protocol_log_keeps_reads_short() {
    const PAIRS: usize = 2000;
    let site = Site::new();
    let broker = site.broker("tracing", "trace: true").await;
    let mut client = Connection::connect(broker.setup.client_port).await;
    let operations = "PUB a 0\r\n\r\nPING\r\n".repeat(PAIRS);
    client
        .send(format!("CONNECT {{\"verbose\":false}}\r\n{operations}"))
        .await;
    let log = until("every operation is logged", async || {
        let log = broker.log();
        let count = log.matches("<<- [PUB a 0]").count();
        (count == PAIRS).then_some(log).ok_or(count)
    })
    .await;
    // The pongs are written after each read.
    let reads = log.split("->> [PONG]");
    let longest = reads.map(|read| read.matches("<<- [PUB").count()).max();
    assert!(longest < Some(PAIRS / 4), "{longest:?}");
}
