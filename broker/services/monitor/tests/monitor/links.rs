//! Leafnodes and gateways between live servers, on every page that shows them.

use std::time::{Duration, Instant};

use serde_json::{Value, json};
use sockets::{
    GatewayOptions, GatewayRemote, LeafListener, LeafOptions, LeafRemote, LeafUrl, RemoteSettings,
    RouteUrl,
};
use tokio::net::TcpListener;

use crate::pages::check;
use crate::support::{Server, TIMEOUT, named};

const HOST: &str = "127.0.0.1";
const PASSWORD: &str = "s3cret";

async fn listener() -> (TcpListener, u16) {
    let listener = TcpListener::bind((HOST, 0)).await.unwrap();
    let port = listener.local_addr().unwrap().port();
    (listener, port)
}

/// The page, once it meets the condition.
async fn page_when(server: &Server, path: &str, is_met: impl Fn(&Value) -> bool) -> Value {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let page = server.page(path).await;
        if is_met(&page) {
            return page;
        }
        assert!(Instant::now() < deadline, "{path} stays {page:#}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

fn has(list: &Value, subject: &str) -> bool {
    let list = list.as_array();
    list.is_some_and(|list| list.contains(&json!(subject)))
}

async fn assert_metrics(server: &Server, lines: &[&str]) {
    let (_, _, page) = server.get("/metrics").await;
    for line in lines {
        assert!(page.lines().any(|one| one == *line), "no {line} in\n{page}");
    }
}

async fn assert_no_password(server: &Server) {
    for path in ["/varz", "/leafz", "/gatewayz", "/connz?auth=1", "/metrics"] {
        let (_, _, page) = server.get(path).await;
        assert!(!page.contains(PASSWORD), "{path}: {page}");
    }
}

async fn leaf_hub() -> (Server, u16) {
    let (listener, port) = listener().await;
    let mut options = named("NHUB", "hub");
    options.leafnodes.listener = Some(LeafListener::default());
    options.leafnodes.configured.port = Some(settings::options::Port::Fixed(port));
    options.leafnodes.configured.compression = sockets::Compression::Off;
    let server = Server::start_with(options).await;
    let hub = server.hub.clone();
    tokio::spawn(async move { hub.leaves.serve(listener).await });
    (server, port)
}

async fn spoke(name: &str, port: u16) -> Server {
    let server = Server::start_with(named(&format!("N{name}"), name)).await;
    let url = LeafUrl {
        host: HOST.to_owned(),
        port,
        user: Some(("edge".to_owned(), Some(PASSWORD.to_owned()))),
        websocket_path: None,
    };
    let mut settings = RemoteSettings {
        urls: vec![url],
        dial_timeout: std::time::Duration::from_secs(1),
        ..RemoteSettings::default()
    };
    settings.configured.account = "A".to_owned();
    settings.configured.compression = sockets::Compression::Off;
    settings.configured.deny_exports = vec!["private.>".to_owned()];
    server.hub.leaves.set_options(LeafOptions {
        remotes: vec![LeafRemote {
            settings,
            tls: None,
            proxy_tls: None,
            signer: None,
            migrate_after: None,
        }],
        ..LeafOptions::default()
    });
    server
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leafnode_and_its_traffic_show_on_the_hub() {
    let (hub, port) = leaf_hub().await;
    let edge = spoke("edge", port).await;
    let mut subscriber = edge.client().await;
    subscriber.send("SUB orders 1\r\n").await;
    let is_subscribed = |page: &Value| has(&page["leafs"][0]["subscriptions_list"], "orders");
    page_when(&hub, "/leafz?subs=1", is_subscribed).await;
    assert_eq!(hub.page("/accstatz").await["account_statz"][0]["conns"], 0);
    let mut publisher = hub.client().await;
    publisher.send("PUB orders 5\r\nhello\r\n").await;
    publisher.flush().await;

    let leafz = hub.page("/leafz?subs=1&acc=A").await;
    check(&leafz, include_str!("golden/leafz_linked.txt"), &[]);
    let link = &leafz["leafs"][0];
    let shown = ["name", "account", "is_spoke", "out_msgs", "out_bytes"].map(|key| &link[key]);
    assert_eq!(json!(shown), json!(["edge", "A", false, 1, 5]));
    assert_eq!(hub.page("/leafz?acc=B").await["leafs"], json!([]));

    let varz = hub.page("/varz").await;
    let shown = ["leafnodes", "connections", "out_msgs", "out_client_msgs"].map(|key| &varz[key]);
    assert_eq!(json!(shown), json!([1, 1, 1, 0]));
    assert_eq!(varz["leaf"]["port"], port);
    let stat = &hub.page("/accstatz").await["account_statz"][0];
    assert_eq!(
        json!([stat["leafnodes"], stat["total_conns"]]),
        json!([1, 2])
    );
    assert_eq!(stat["sent"]["leafs"], json!({"msgs": 1, "bytes": 5}));
    let account = hub.page("/accountz?acc=A").await;
    assert_eq!(account["account_detail"]["leafnode_connections"], 1);
    let connz = hub.page(&format!("/connz?subs=1&cid={}", link["id"])).await;
    assert_eq!(connz["total"], 1);
    assert_eq!(connz["connections"][0]["kind"], "Leafnode");
    assert!(has(
        &connz["connections"][0]["subscriptions_list"],
        "orders"
    ));
    let lines = [
        "weir_leafnodes_open 1",
        "weir_account_leafnodes_open{account=\"A\"} 1",
        "weir_leafnode_sent_bytes_total 5",
    ];
    assert_metrics(&hub, &lines).await;
    assert_no_password(&hub).await;

    drop(edge);
    let is_closed = |page: &Value| page["connections"][0]["kind"] == "Leafnode";
    page_when(&hub, "/connz?state=closed", is_closed).await;
    assert_metrics(&hub, &["weir_leafnode_sent_bytes_total 5"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn more_leafnodes_add_no_series() {
    let (hub, port) = leaf_hub().await;
    let (mut edges, mut counts) = (Vec::new(), Vec::new());
    for count in 1..=3 {
        edges.push(spoke(&format!("edge{count}"), port).await);
        page_when(&hub, "/leafz", |page| page["leafnodes"] == count).await;
        let (_, _, page) = hub.get("/metrics").await;
        // The RTT appears with its first measurement.
        let series = page.lines().filter(|line| !line.contains("round_trip"));
        // Tasks are counted for the whole process, in which other tests start kinds of their own.
        counts.push(series.filter(|line| !line.contains("_task")).count());
    }
    assert_eq!(counts, [counts[0]; 3]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_remote_says_why_and_fails_only_the_opt_in_health_check() {
    const CHECK: &str = "/healthz?leaf-remotes-connected=true";
    let (hub, port) = leaf_hub().await;
    let edge = spoke("edge", port).await;
    let address = format!("{HOST}:{port}");
    let leafz = page_when(&edge, "/leafz", |page| {
        page["remotes"][0]["connected"] == true
    })
    .await;
    let remote = json!({"account": "A", "urls": [address], "connected": true});
    assert_eq!(leafz["remotes"], json!([remote]));
    assert_eq!(edge.page("/leafz?acc=B").await["remotes"], Value::Null);
    let configured =
        json!({"local_account": "A", "urls": [address], "deny": {"exports": ["private.>"]}});
    assert_eq!(
        edge.page("/varz").await["leaf"],
        json!({"remotes": [configured]})
    );
    assert_eq!(edge.get(CHECK).await.0, 200);

    drop(hub);
    let leafz = page_when(&edge, "/leafz", |page| {
        page["remotes"][0]["error"].is_string()
    })
    .await;
    assert_eq!(leafz["remotes"][0]["connected"], false);
    assert_eq!(edge.get("/healthz").await.0, 200);
    assert_eq!(edge.get(CHECK).await.0, 503);
    let error =
        format!("leafnode remote for account \"A\" (urls=[\"{address}\"]) is not connected");
    let health = json!({"status": "error", "errors": [{"type": "CONNECTION", "error": error}]});
    assert_eq!(edge.page(&format!("{CHECK}&details=1")).await, health);
    let down = format!("weir_leafnode_remote_up{{account=\"A\",remote=\"{address}\"}} 0");
    assert_metrics(&edge, &[&down]).await;
    assert_no_password(&edge).await;
}

/// A cluster of one server, which is configured with the port of `west` if there is one.
async fn cluster(name: &str, west: Option<u16>) -> (Server, u16) {
    let (listener, port) = listener().await;
    let user = Some(("gateway".to_owned(), PASSWORD.to_owned()));
    let remote = west.map(|port| GatewayRemote {
        name: "west".to_owned(),
        urls: vec![RouteUrl {
            host: HOST.to_owned(),
            port,
            user: user.clone(),
        }],
        tls: None,
    });
    let mut options = named(&format!("N{name}"), name);
    options.gateway = Some(GatewayOptions {
        host: HOST.to_owned(),
        port,
        user,
        remotes: remote.into_iter().collect(),
        ..GatewayOptions::new(name)
    });
    let server = Server::start_with(options).await;
    let hub = server.hub.clone();
    tokio::spawn(async move { hub.gateways.serve(listener).await });
    (server, port)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_gateway_shows_its_interest_its_traffic_and_its_loss() {
    let (west, port) = cluster("west", None).await;
    let (east, _) = cluster("east", Some(port)).await;
    let mut subscriber = west.client().await;
    subscriber.send("SUB orders 1\r\nSUB work q 2\r\n").await;
    let gatewayz = page_when(&east, "/gatewayz?acc_name=A&subs=1", |page| {
        let list = &page["outbound_gateways"]["west"]["accounts"][0]["subscriptions_list"];
        has(list, "orders") && has(list, "work") && page["remotes"][0]["inbound"] == 1
    })
    .await;
    let outbound = &gatewayz["outbound_gateways"]["west"];
    assert_eq!(outbound["configured"], true);
    assert_eq!(outbound["connection"]["kind"], "Gateway");
    assert_eq!(outbound["accounts"][0]["num_queue_subs"], 1);
    assert_eq!(
        gatewayz["inbound_gateways"]["west"][0]["accounts"][0]["name"],
        "A"
    );
    let other = east.page("/gatewayz?gw_name=north").await;
    assert_eq!(other["outbound_gateways"], Value::Null);
    assert_eq!(other["inbound_gateways"], json!({}));
    assert_eq!(
        west.page("/gatewayz").await["remotes"][0]["configured"],
        false
    );
    let configured = json!([{"name": "west", "urls": [format!("{HOST}:{port}")]}]);
    assert_eq!(east.page("/varz").await["gateway"]["gateways"], configured);

    let mut publisher = east.client().await;
    publisher.send("PUB orders 5\r\nhello\r\n").await;
    publisher.flush().await;
    let lines = [
        "weir_gateway_up{gateway=\"west\"} 1",
        "weir_gateway_sent_bytes_total{gateway=\"west\"} 5",
    ];
    assert_metrics(&east, &lines).await;
    let stat = &east.page("/accstatz").await["account_statz"][0];
    assert_eq!(stat["sent"]["gateways"], json!({"msgs": 1, "bytes": 5}));

    drop(west);
    let gatewayz = page_when(&east, "/gatewayz", |page| {
        page["remotes"][0]["error"].is_string()
    })
    .await;
    assert_eq!(gatewayz["outbound_gateways"], json!({}));
    assert_metrics(&east, &["weir_gateway_up{gateway=\"west\"} 0"]).await;
    assert_no_password(&east).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_leafnode_limit_counts_links_on_other_servers() {
    let (hub, port) = leaf_hub().await;
    let limits = sockets::AccountLimits {
        max_leafnodes: 1,
        ..sockets::AccountLimits::default()
    };
    hub.hub.update_account("A", &limits);
    hub.hub.set_remote_leafnodes("A", "NOTHER", 1);
    let _refused = spoke("refused", port).await;
    page_when(&hub, "/connz?state=closed", |page| page["total"] != 0).await;
    assert_eq!(hub.page("/leafz").await["leafnodes"], 0);
    hub.hub.clear_remote_counts("NOTHER");
    let _admitted = spoke("admitted", port).await;
    page_when(&hub, "/leafz", |page| page["leafnodes"] == 1).await;
}
