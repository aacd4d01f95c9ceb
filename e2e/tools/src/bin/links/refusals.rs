//! Links that must not come up, and input that must close one.

use e2e::{Connection, DEADLINE, until};
use serde_json::json;
use tokio::time::timeout;

use crate::delivery::Want::{Apart, Each};
use crate::gateways::gateway;
use crate::lab::{Lab, cluster, remote};
use crate::leaves::{hub, leaf};
use crate::proxy::Proxy;
use crate::traffic::{exchange, no_responders};
use crate::{Scenario, certificates};

/// So that a proxy can read the errors.
const READABLE: &str = "compression: off";

pub fn scenarios() -> Vec<Scenario> {
    vec![
        Scenario::new("refused: leaf password", leaf_password),
        Scenario::new("refused: leaf certificate", leaf_certificate),
        Scenario::new("refused: leaf version", min_version),
        Scenario::new("refused: leaf loop", loops),
        Scenario::new("refused: leaf of the same cluster name", same_cluster),
        Scenario::new("refused: leaf input", leaf_input),
        Scenario::new("refused: leaf of the same name", duplicate_leaf),
        Scenario::new("refused: leaf that is silent", silent_leaf),
        Scenario::new("refused: leaf that does not read", stalled_leaf),
        Scenario::new("refused: gateway password", gateway_password),
        Scenario::new("refused: gateway unknown", unknown_gateway),
        Scenario::new("refused: gateway of another name", misnamed_gateway),
        Scenario::new("refused: gateway input", gateway_input),
        Scenario::new("refused: wrong port", wrong_port),
    ]
}

/// Nothing passes between the two, in either direction.
async fn apart(lab: &Lab, one: &str, other: &str) {
    let (here, there) = (
        lab.subscribe(one, "x").await,
        lab.subscribe(other, "x").await,
    );
    lab.delivers(one, "x", [Each(&here), Apart(&there)]).await;
    lab.delivers(other, "x", [Apart(&here), Each(&there)]).await;
}

async fn leaf_password(lab: &Lab) {
    let proxy = Proxy::start(lab, "hub.leaf").await;
    lab.start(lab.a, "hub", &hub("hub", READABLE)).await;
    let config = leaf(&remote("A", "hub.leaf.via", READABLE));
    lab.start(lab.b, "leaf", &config.replace(":p@", ":wrong@"))
        .await;
    proxy.sees("-ERR 'Authorization Violation'").await;
    apart(lab, "a@hub", "a@leaf").await;
}

async fn leaf_certificate(lab: &Lab) {
    let proxy = Proxy::start(lab, "hub.leaf").await;
    let [trusted, foreign] = ["trusted", "foreign"].map(|name| certificates::issue(lab, name));
    lab.start(
        lab.a,
        "hub",
        &hub("hub", &format!("tls {{ {trusted}, verify: true }}")),
    )
    .await;
    let foreign = format!("tls {{ {} }}", foreign.replace("foreign.ca", "trusted.ca"));
    lab.start(lab.b, "leaf", &leaf(&remote("A", "hub.leaf.via", &foreign)))
        .await;
    proxy.sees_redial().await;
    apart(lab, "a@hub", "a@leaf").await;
}

async fn min_version(lab: &Lab) {
    let proxy = Proxy::start(lab, "future.leaf").await;
    lab.start(
        lab.a,
        "future",
        &hub("future", &format!("{READABLE}, min_version: \"99.0.0\"")),
    )
    .await;
    lab.start(lab.a, "hub", &hub("hub", "min_version: \"2.10.0\""))
        .await;
    let remotes = remote("A", "future.leaf.via", READABLE) + &remote("B", "hub.leaf", "");
    lab.start(lab.b, "leaf", &leaf(&remotes)).await;
    proxy
        .sees("connection rejected since minimum version required is \"99.0.0\"")
        .await;
    apart(lab, "a@future", "a@leaf").await;
    exchange(lab, "b@hub", "b@leaf").await;
}

/// Each of three servers dials the next.
async fn loops(lab: &Lab) {
    let mut proxies = Vec::new();
    for (kind, name, next) in [
        (lab.a, "one", "two"),
        (lab.b, "two", "three"),
        (lab.a, "three", "one"),
    ] {
        proxies.push(Proxy::start(lab, &format!("{name}.leaf")).await);
        let remote = remote("A", &format!("{next}.leaf.via"), READABLE);
        lab.start(
            kind,
            name,
            &hub(name, &format!("{READABLE}, remotes: [{remote}]")),
        )
        .await;
    }
    until("a server names the loop", async || {
        let error = "-ERR 'Loop detected for leafnode account=\"A\"";
        proxies
            .iter()
            .find(|it| it.saw(error))
            .map(|_| ())
            .ok_or("none")
    })
    .await;
    let subscriber = lab.subscribe("a@one", "x").await;
    lab.delivers("a@one", "x", [Each(&subscriber)]).await;
}

async fn same_cluster(lab: &Lab) {
    let proxy = Proxy::start(lab, "hub.leaf").await;
    let named = |own| format!("cluster {{ name: same, listen: \"<{own}.route>\" }}\n");
    lab.start(lab.a, "hub", &(named("hub") + &hub("hub", READABLE)))
        .await;
    lab.start(
        lab.b,
        "leaf",
        &(named("leaf") + &leaf(&remote("A", "hub.leaf.via", READABLE))),
    )
    .await;
    proxy
        .sees("-ERR 'remote leafnode has same cluster name'")
        .await;
    apart(lab, "a@hub", "a@leaf").await;
}

/// Sends `input` after the server's `INFO`, requires that the server closes, and returns its errors.
async fn closes(lab: &Lab, address: &str, what: &str, input: &str) -> Vec<String> {
    let mut link = Connection::connect(lab.port(address)).await;
    let mut errors = Vec::new();
    let talk = async {
        link.line().await;
        link.try_send(input).await.ok();
        while let Some(error) = link.skip_to("-ERR").await {
            errors.push(error.trim().to_owned());
        }
    };
    let is_closed = timeout(DEADLINE / 3, talk).await.is_ok();
    assert!(is_closed, "{address} stays open after {what}");
    errors
}

/// Each case closes its connection. `verb` is that of a message with its account, if any.
async fn malformed(lab: &Lab, address: &str, login: &str, verb: &str, subscribe: &str) {
    let long = "x".repeat(100_000);
    for (what, input) in [
        ("silence", String::new()),
        ("a message before the login", format!("{verb} x 1\r\nx\r\n")),
        ("interest before the login", format!("{subscribe} x\r\n")),
        ("a login that is not JSON", "CONNECT {\r\n".to_owned()),
        ("an unknown verb", format!("{login}WHAT\r\n")),
        ("a negative size", format!("{login}{verb} x -1\r\n")),
        ("an absurd size", format!("{login}{verb} x 9999999999\r\n")),
        (
            "a longer payload than announced",
            format!("{login}{verb} x 1\r\nxyz\r\n"),
        ),
        (
            "interest with too many arguments",
            format!("{login}{subscribe} a b 1 d e\r\n"),
        ),
        ("an endless line", format!("{login}{verb} {long}")),
    ] {
        closes(lab, address, what, &input).await;
    }
}

async fn leaf_input(lab: &Lab) {
    lab.start(lab.a, "hub", &hub("hub", "")).await;
    lab.start(lab.b, "leaf", &leaf(&remote("A", "hub.leaf", "")))
        .await;
    let subscriber = lab.subscribe("a@leaf", "x").await;
    let login =
        json!({"user": "a", "pass": "p", "name": "raw", "server_id": "raw", "headers": true});
    malformed(
        lab,
        "hub.leaf",
        &format!("CONNECT {login}\r\n"),
        "LMSG",
        "LS+",
    )
    .await;
    let oversized = format!("CONNECT {login}\r\nLMSG x 2000000\r\n");
    let errors = closes(lab, "hub.leaf", "more than max_payload", &oversized).await;
    lab.note(format!("oversized: {errors:?}"));
    exchange(lab, "a@hub", "a@leaf").await;
    assert_eq!(subscriber.client.messages().len(), 0);
}

/// A link that has logged in and subscribed to `subject`, and then neither reads nor writes.
async fn raw_leaf(lab: &Lab, subject: &str) -> Connection {
    let login =
        json!({"user": "a", "pass": "p", "name": "raw", "cluster": "raw", "remote_account": "A"});
    let mut link = Connection::connect(lab.port("hub.leaf")).await;
    link.send(format!("CONNECT {login}\r\nLS+ {subject}\r\n"))
        .await;
    link.flush().await;
    link
}

/// A leafnode that reconnects replaces its old link, which the hub may still take for alive.
async fn duplicate_leaf(lab: &Lab) {
    lab.start(lab.a, "hub", &hub("hub", "")).await;
    let _links = [raw_leaf(lab, "old").await, raw_leaf(lab, "new").await];
    no_responders(&lab.client("a@hub").await, "old").await;
}

async fn silent_leaf(lab: &Lab) {
    lab.start(
        lab.a,
        "hub",
        &(hub("hub", "") + "ping_interval: 1s, ping_max: 2"),
    )
    .await;
    let _link = raw_leaf(lab, "x").await;
    no_responders(&lab.client("a@hub").await, "x").await;
}

async fn stalled_leaf(lab: &Lab) {
    let limits = "max_pending: 2MB, write_deadline: 1s";
    lab.start(lab.a, "hub", &(hub("hub", "write_timeout: close") + limits))
        .await;
    let _link = raw_leaf(lab, "x").await;
    let (publisher, payload) = (lab.client("a@hub").await, "x".repeat(1_000_000));
    // More than the socket buffers hold.
    for _ in 0..24 {
        publisher.publish("x", "", "", &payload).await;
    }
    no_responders(&publisher, "x").await;
}

async fn gateway_input(lab: &Lab) {
    let options = "authorization { user: g, password: p }";
    lab.start(lab.a, "east", &gateway("east", "east", &[], options))
        .await;
    let subscriber = lab.subscribe("a@east", "x").await;
    let login = json!({"user": "g", "pass": "p", "name": "raw", "gateway": "raw", "headers": true});
    let info = json!({"server_id": "raw", "server_name": "raw", "gateway": "raw", "headers": true, "gateway_nrp": true});
    let login = format!("CONNECT {login}\r\nINFO {info}\r\n");
    malformed(lab, "east.gateway", &login, "RMSG A", "RS+ A").await;
    subscriber.client.send("").await;
    assert_eq!(subscriber.client.messages().len(), 0);
}

async fn gateway_password(lab: &Lab) {
    let proxy = Proxy::start(lab, "east.gateway").await;
    let options = "authorization { user: g, password: p }";
    lab.start(lab.a, "east", &gateway("east", "east", &[], options))
        .await;
    let block = gateway("west", "west", &[("east", "east.gateway.via")], "");
    lab.start(lab.b, "west", &block.replace("nats://", "nats://g:wrong@"))
        .await;
    proxy.sees("-ERR 'Authorization Violation'").await;
    apart(lab, "a@east", "a@west").await;
}

async fn unknown_gateway(lab: &Lab) {
    let proxy = Proxy::start(lab, "east.gateway").await;
    lab.start(
        lab.a,
        "east",
        &gateway("east", "east", &[], "reject_unknown_cluster: true"),
    )
    .await;
    lab.start(
        lab.b,
        "west",
        &gateway("west", "west", &[("east", "east.gateway.via")], ""),
    )
    .await;
    proxy
        .sees("-ERR 'Connection to gateway \"east\" rejected'")
        .await;
    apart(lab, "a@east", "a@west").await;
}

async fn misnamed_gateway(lab: &Lab) {
    let proxy = Proxy::start(lab, "east.gateway").await;
    lab.start(lab.a, "east", &gateway("east", "east", &[], ""))
        .await;
    lab.start(
        lab.b,
        "west",
        &gateway("west", "west", &[("south", "east.gateway.via")], ""),
    )
    .await;
    proxy
        .sees(r#"Connection from "west" rejected, wanted to connect to "south", this is "east""#)
        .await;
}

async fn wrong_port(lab: &Lab) {
    let accounts =
        "system_account: SYS\naccounts { SYS {}, A { users: [{user: a, password: p}] } }";
    let config = hub("hub1", "") + &cluster("hub", 1, "hub1") + &gateway("hub", "hub1", &[], "");
    lab.start(lab.a, "hub1", &(config + accounts)).await;
    let client = json!({"user": "a", "pass": "p", "lang": "rust", "verbose": false});
    let gateway = json!({"user": "a", "pass": "p", "name": "raw", "gateway": "hub"});
    for (who, login, address) in [
        ("client", &client, "hub1.leaf"),
        ("client", &client, "hub1.gateway"),
        ("gateway", &gateway, "hub1.leaf"),
        ("gateway", &gateway, "hub1.route"),
    ] {
        let errors = closes(lab, address, who, &format!("CONNECT {login}\r\n")).await;
        lab.note(format!("{who} at {address}: {errors:?}"));
    }
    for (name, address) in [
        ("one", "hub1"),
        ("two", "hub1.route"),
        ("three", "hub1.gateway"),
    ] {
        let proxy = Proxy::start(lab, address).await;
        lab.start(
            lab.b,
            name,
            &leaf(&remote("A", &format!("{address}.via"), "")),
        )
        .await;
        proxy.sees_redial().await;
        apart(lab, "a@hub1", &format!("a@{name}")).await;
    }
}
