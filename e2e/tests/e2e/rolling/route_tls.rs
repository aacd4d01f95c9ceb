//! The reloads with which the operator enables mutual TLS on routes and rotates its CA, under load.

use std::path::Path;

use data_encoding::HEXLOWER;
use e2e::{
    Broker, Cluster, Connection, Ledger, Setup, create_stream, read_stream, stream_config, until,
};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair, PublicKeyData};
use serde_json::json;
use sha2::{Digest, Sha256};

struct Certificate {
    /// `cert_file` and `key_file`.
    options: String,
    ca: String,
    pin: String,
}

fn authority() -> CertifiedIssuer<'static, KeyPair> {
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap()
}

fn issue(dir: &Path, ca: &CertifiedIssuer<'_, KeyPair>) -> Certificate {
    let key = KeyPair::generate().unwrap();
    let params = CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
    let certificate = file(dir, &params.signed_by(&key, ca).unwrap().pem());
    let key_file = file(dir, &key.serialize_pem());
    Certificate {
        options: format!("cert_file: {certificate}, key_file: {key_file}"),
        ca: ca.pem(),
        pin: HEXLOWER.encode(&Sha256::digest(key.subject_public_key_info())),
    }
}

/// Writes a file and returns its quoted path.
fn file(dir: &Path, text: &str) -> String {
    let path = dir.join(rand::random::<u64>().to_string());
    std::fs::write(&path, text).unwrap();
    format!("{path:?}")
}

fn tls(dir: &Path, own: &Certificate, pinned: &[&Certificate]) -> String {
    let cas: String = pinned.iter().chain([&own]).map(|one| &*one.ca).collect();
    let pins: Vec<&String> = pinned.iter().map(|one| &one.pin).collect();
    let (own, cas) = (&own.options, file(dir, &cas));
    format!("{own}, ca_file: {cas}, verify: true, pinned_certs: {pins:?}")
}

/// Replaces the `cluster` block of a setup.
fn cluster_block(setup: &Setup, tls: &str) -> String {
    let (port, routes) = setup.routes.as_ref().unwrap();
    let routes: Vec<String> = routes.iter().map(|to| format!("nats://{to}")).collect();
    format!(
        "cluster {{ name: e2e, listen: \"127.0.0.1:{port}\", routes: {routes:?}, tls {{ {tls} }} }}"
    )
}

async fn reload(broker: &mut Broker, tls: &str) {
    let reloads = |broker: &Broker| {
        broker
            .log()
            .matches("Reloaded server configuration")
            .count()
    };
    let before = reloads(broker);
    broker.reconfigure(&cluster_block(&broker.setup, tls));
    until("the broker reloads", async || {
        (reloads(broker) > before).then_some(()).ok_or("not yet")
    })
    .await;
}

/// A plaintext connection to the route port that has read the greeting.
async fn dial(broker: &Broker) -> Connection {
    let port = broker.setup.routes.as_ref().unwrap().0;
    let mut connection = Connection::connect(port).await;
    connection.line().await;
    connection
}

/// Starts a server without JetStream that dials the first broker.
async fn outsider(cluster: &Cluster, dir: &Path, name: &str, tls: Option<&str>) -> Broker {
    let (_, routes) = cluster.broker(0).setup.routes.as_ref().unwrap();
    let mut setup = Setup::alone(name, dir);
    setup.routes = Some((e2e::free_port(), routes[..1].to_vec()));
    let block = tls.map_or_else(String::new, |tls| cluster_block(&setup, tls));
    setup.extra = format!("jetstream: false\n{block}");
    Broker::start(setup).await
}

/// Waits until every broker has routes to the other two and to nobody else.
async fn only_members_are_routed(cluster: &Cluster) {
    for asked in 0..3 {
        until("only members have routes", async || {
            let filter = json!({"server_name": format!("n{asked}")});
            let page = cluster
                .system_request(asked, "$SYS.REQ.SERVER.PING.ROUTEZ", filter)
                .await?;
            let routes = page["data"]["routes"].as_array().into_iter().flatten();
            let mut names: Vec<_> = routes
                .filter_map(|route| route["remote_name"].as_str())
                .collect();
            names.sort_unstable();
            names.dedup();
            let mut members = vec!["n0", "n1", "n2"];
            members.remove(asked);
            (names == members).then_some(()).ok_or(format!("{names:?}"))
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: .ci/full test-slow"]
async fn reloads_enable_and_rotate_route_tls_and_expel_outsiders() {
    let files = tempfile::tempdir().unwrap();
    let dir = files.path();
    let ca = authority();
    let (old, new) = (issue(dir, &ca), issue(dir, &authority()));
    let mut cluster = Cluster::start(3).await;
    let context = cluster.jetstream().await;
    create_stream(&context, &stream_config("SAFE", 3)).await;
    let ledger = Ledger::default();
    let load = ledger.steady_load(context.clone(), "safe", super::PACE);
    cluster.settled(&context, "SAFE").await;
    ledger.grows(5).await;
    let step = async |cluster: &mut Cluster, own, pinned: &[&Certificate]| {
        ledger.longest_pause();
        for broker in cluster.brokers.iter_mut().flatten() {
            reload(broker, &tls(dir, own, pinned)).await;
            ledger.grows(5).await;
        }
        eprintln!("longest pause of publishing: {:?}", ledger.longest_pause());
    };

    let plaintext = outsider(&cluster, dir, "plaintext", None).await;
    plaintext.logs("Route connection created").await;
    step(&mut cluster, &old, &[]).await;
    step(&mut cluster, &old, &[&old]).await;
    only_members_are_routed(&cluster).await;

    let sibling = tls(dir, &issue(dir, &ca), &[]);
    let sibling = outsider(&cluster, dir, "sibling", Some(&sibling)).await;
    sibling.logs("Error trying to connect to route").await;
    let leaked = outsider(&cluster, dir, "leaked", Some(&tls(dir, &old, &[]))).await;
    leaked.logs("Route connection created").await;
    step(&mut cluster, &old, &[&old, &new]).await;
    step(&mut cluster, &new, &[&old, &new]).await;
    step(&mut cluster, &new, &[&new]).await;
    only_members_are_routed(&cluster).await;
    assert!(!sibling.log().contains("Route connection created"));

    load.end().await;
    ledger.check(&read_stream(&context, "SAFE").await);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_plaintext_handshake_cannot_outlast_the_reload_that_pins_certificates() {
    let files = tempfile::tempdir().unwrap();
    let dir = files.path();
    let own = issue(dir, &authority());
    let mut broker = Broker::start(Cluster::setups(1, dir).remove(0)).await;
    let (mut route, mut peer) = (dial(&broker).await, dial(&broker).await);
    reload(&mut broker, &tls(dir, &own, &[&own])).await;
    let as_route = "CONNECT {}\r\nINFO {\"server_id\":\"LATE\",\"server_name\":\"late\",\"cluster\":\"e2e\"}\r\n";
    let as_peer = "PEER {\"cluster\":\"e2e\",\"hello\":{\"weir_node\":\"0000000000000007\"}}\r\n";
    for (stream, text) in [(&mut route, as_route), (&mut peer, as_peer)] {
        // A reset is as good as an orderly close.
        stream.try_send(text).await.ok();
        let closed = tokio::time::timeout(e2e::DEADLINE, stream.rest()).await;
        assert!(closed.is_ok(), "still connected after {text}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn servers_that_disagree_about_tls_both_name_the_remedy() {
    let files = tempfile::tempdir().unwrap();
    let dir = files.path();
    let own = issue(dir, &authority());
    let start = async |name: &str, port: u16, other: u16, options: &str| {
        let mut setup = Setup::alone(name, dir);
        setup.extra = format!(
            "jetstream: false\ncluster {{ name: e2e, listen: \"127.0.0.1:{port}\", \
             routes: [\"nats://127.0.0.1:{other}\"], {options} }}\n\
             connect_error_reports: 1"
        );
        Broker::start(setup).await
    };
    let plain_port = e2e::free_port();
    let tls_port = e2e::free_port();
    let tls_block = format!("tls {{ {} }}", tls(dir, &own, &[]));
    let short_timeout = "authorization { timeout: 1 }";
    let encrypted = start("encrypted", tls_port, plain_port, &tls_block).await;
    let plain = start("plain", plain_port, tls_port, short_timeout).await;
    encrypted.logs("has no TLS: add a tls block").await;
    plain.logs("if it requires TLS, add a tls block").await;
}
