//! How a leafnode connects: compression, TLS, WebSocket, proxies and credentials.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use nkeys::KeyPair;
use serde_json::{Value, json};

use crate::lab::{Lab, remote};
use crate::leaves::{hub, leaf};
use crate::proxy::{Options, Proxy};
use crate::traffic::exchange;
use crate::{Scenario, certificates};

/// The mode of the hub, that of the remote, and whether they result in S2 framing.
const COMPRESSIONS: [(&str, &str, bool); 9] = [
    ("off", "off", false),
    ("off", "s2_fast", false),
    ("s2_fast", "off", false),
    ("accept", "accept", false),
    ("accept", "s2_fast", true),
    ("s2_better", "accept", true),
    ("s2_best", "s2_better", true),
    ("s2_fast", "s2_best", true),
    ("s2_auto", "s2_auto", true),
];

pub fn scenarios() -> Vec<Scenario> {
    let mut all = vec![
        Scenario::new("leaf TLS", async |lab| tls(lab, "verify: true", "").await),
        Scenario::new("leaf TLS first", async |lab| {
            tls(lab, "handshake_first: true", "handshake_first: true").await
        }),
        Scenario::new("leaf TLS certificate as user", mapped_certificate),
        Scenario::new("leaf WebSocket with TLS", secure_websocket),
        Scenario::new("leaf HTTP proxy", http_proxy),
        Scenario::new("leaf login with its own users", own_users),
        Scenario::new("leaf login with an nkey", nkey),
        Scenario::new("leaf login with a JWT", jwt),
    ];
    for modes @ (on_hub, on_leaf, _) in COMPRESSIONS {
        let name = format!("leaf compression {on_hub}, {on_leaf}");
        all.push(Scenario::new(name, async move |lab| {
            compression(lab, modes).await
        }));
    }
    for options in [
        "compression: off",
        "ws_no_masking: true",
        "ws_compression: true",
    ] {
        let name = format!("leaf WebSocket, {options}");
        all.push(Scenario::new(name, async move |lab| {
            websocket(lab, options).await
        }));
    }
    all
}

/// Starts both servers and exchanges traffic in account `A`.
async fn connects(lab: &Lab, hub: &str, remote: &str) {
    lab.start(lab.a, "hub", hub).await;
    lab.start(lab.b, "leaf", &leaf(remote)).await;
    exchange(lab, "a@hub", "a@leaf").await;
}

async fn compression(lab: &Lab, (on_hub, on_leaf, is_framed): (&str, &str, bool)) {
    let proxy = Proxy::start(lab, "hub.leaf").await;
    let remote = remote("A", "hub.leaf.via", &format!("compression: {on_leaf}"));
    connects(lab, &hub("hub", &format!("compression: {on_hub}")), &remote).await;
    assert_eq!(proxy.saw("S2sTwO"), is_framed, "S2 framing");
}

async fn tls(lab: &Lab, on_hub: &str, on_leaf: &str) {
    let (files, proxy) = (
        certificates::issue(lab, "a"),
        Proxy::start(lab, "hub.leaf").await,
    );
    let remote = remote(
        "A",
        "hub.leaf.via",
        &format!("tls {{ {files}\n{on_leaf} }}"),
    );
    connects(
        lab,
        &hub("hub", &format!("tls {{ {files}\n{on_hub} }}")),
        &remote,
    )
    .await;
    assert!(!proxy.saw("CONNECT {"), "the login is not encrypted");
    assert_eq!(
        proxy.saw("INFO {"),
        on_leaf.is_empty(),
        "INFO before the handshake"
    );
}

async fn mapped_certificate(lab: &Lab) {
    let files = certificates::issue(lab, "edge");
    let options = format!(
        "tls {{ {files}, verify_and_map: true }}\nauthorization {{ users: [{{user: \"CN=edge\", account: A}}] }}"
    );
    let remote = format!("{{ url: \"tls://<hub.leaf>\", account: A, tls {{ {files} }} }}");
    connects(lab, &hub("hub", &options), &remote).await;
}

fn websocket_hub(options: &str) -> String {
    hub("hub", "") + &format!("websocket {{ listen: \"<hub.ws>\", compression: true, {options} }}")
}

async fn websocket(lab: &Lab, options: &str) {
    let proxy = Proxy::start(lab, "hub.ws").await;
    let remote = remote("A", "hub.ws.via", options).replace("nats://", "ws://");
    connects(lab, &websocket_hub("no_tls: true"), &remote).await;
    assert!(proxy.saw("GET /leafnode HTTP/1.1"));
    assert_eq!(
        proxy.saw("permessage-deflate"),
        options.starts_with("ws_compression")
    );
    // Unmasked frames are readable.
    assert_eq!(proxy.saw("CONNECT {"), options.starts_with("ws_no_masking"));
}

async fn secure_websocket(lab: &Lab) {
    let tls = format!("tls {{ {} }}", certificates::issue(lab, "a"));
    let remote = remote("A", "hub.ws", &tls).replace("nats://", "wss://");
    connects(lab, &websocket_hub(&tls), &remote).await;
}

async fn http_proxy(lab: &Lab) {
    let options = Options {
        is_http: true,
        ..Options::default()
    };
    let proxy = Proxy::start_with(lab, "hub.ws", options).await;
    let options = r#"proxy { url: "http://<hub.ws.via>", username: u, password: p }"#;
    let remote = remote("A", "hub.ws", options).replace("nats://", "ws://");
    connects(lab, &websocket_hub("no_tls: true"), &remote).await;
    assert!(proxy.saw(&format!(
        "CONNECT 127.0.0.1:{} HTTP/1.1",
        lab.port("hub.ws")
    )));
    assert!(proxy.saw("Proxy-Authorization: Basic dTpw"));
}

/// The account has another name on each side.
async fn own_users(lab: &Lab) {
    let users = "authorization { users: [{user: edge, password: secret, account: B}] }";
    lab.start(lab.a, "hub", &hub("hub", users)).await;
    let remote = r#"{ url: "nats://edge:secret@<hub.leaf>", account: A }"#;
    lab.start(lab.b, "leaf", &leaf(remote)).await;
    exchange(lab, "b@hub", "a@leaf").await;
}

async fn nkey(lab: &Lab) {
    let key = KeyPair::new_user();
    let options = format!("authorization {{ nkey: {}, account: A }}", key.public_key());
    let remote = format!(
        "{{ url: \"nats://<hub.leaf>\", account: A, nkey: {} }}",
        key.seed().unwrap()
    );
    connects(lab, &hub("hub", &options), &remote).await;
}

async fn jwt(lab: &Lab) {
    let (operator, account) = (KeyPair::new_operator(), KeyPair::new_account());
    let (client, edge) = (KeyPair::new_user(), KeyPair::new_user());
    let limits = json!({"subs": -1, "data": -1, "payload": -1, "conn": -1, "leaf": -1});
    let user = |key, bearer: bool| {
        let claims =
            json!({"type": "user", "subs": -1, "data": -1, "payload": -1, "bearer_token": bearer});
        sign(&account, key, claims)
    };
    lab.write("a.jwt", &user(&client, true));
    let credentials = format!(
        "-----BEGIN NATS USER JWT-----\n{}\n------END NATS USER JWT------\n\n\
         -----BEGIN USER NKEY SEED-----\n{}\n------END USER NKEY SEED------\n",
        user(&edge, false),
        edge.seed().unwrap()
    );
    let trust = format!(
        "operator: {:?}\nresolver: MEMORY\nresolver_preload: {{ {}: {:?} }}",
        sign(&operator, &operator, json!({"type": "operator"})),
        account.public_key(),
        sign(
            &operator,
            &account,
            json!({"type": "account", "limits": limits})
        ),
    );
    let credentials = lab.write("edge.creds", &credentials);
    let remote =
        format!("{{ url: \"nats://<hub.leaf>\", account: A, credentials: {credentials:?} }}");
    connects(lab, &(hub("hub", "") + &trust), &remote).await;
}

fn sign(issuer: &KeyPair, subject: &KeyPair, mut nats: Value) -> String {
    nats["version"] = json!(2);
    let claims = json!({"jti": "1", "iat": 1, "iss": issuer.public_key(), "sub": subject.public_key(), "nats": nats});
    let parts = [json!({"typ": "JWT", "alg": "ed25519-nkey"}), claims];
    let signed = parts
        .map(|part| URL_SAFE_NO_PAD.encode(part.to_string()))
        .join(".");
    let signature = URL_SAFE_NO_PAD.encode(issuer.sign(signed.as_bytes()).unwrap());
    format!("{signed}.{signature}")
}
