//! Logins with the tokens of a trusted issuer: on a standalone server, and under `weir up`.

mod provider;
mod proxy;
mod sessions;

use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Instant;

use async_nats::ConnectOptions;
use e2e::mqtt::{self, Connect, Version};
use e2e::token::{AUDIENCE, Key, claims, jwks};
use e2e::{
    Broker, Capture, Connection, Process, Setup, free_port, free_up_port, until, up_command, weir,
};
use futures::StreamExt as _;
use rustix::process::Signal;
use serde_json::{Value, json};

use self::provider::Provider;
use self::proxy::Proxy;

const ISSUER: &str = "https://id.example";
/// MQTT 5 reason codes.
const NOT_AUTHORIZED: u8 = 0x87;
const MAXIMUM_CONNECT_TIME: u8 = 0xA0;

fn user(name: &str, claims: Value) -> Value {
    let permissions = json!({"publish": {"deny": ["secret.>"]}});
    json!({"user": name, "token": {"issuer": "corp", "claims": claims}, "permissions": permissions})
}

/// One issuer with these further options, and the account `SHOP` with these users.
fn config(issuer: &str, mut options: Value, users: &[Value]) -> String {
    options["name"] = "corp".into();
    options["issuer"] = issuer.into();
    options["audience"] = AUDIENCE.into();
    let accounts = json!({"SHOP": {"jetstream": "enabled", "users": users}});
    format!("token_issuers: [{options}]\naccounts: {accounts}\nauthorization {{ timeout: 50 }}\n")
}

fn web() -> [Value; 1] {
    [user("web", json!({"sub": "web"}))]
}

async fn start(dir: &Path, extra: String) -> Broker {
    let mut setup = Setup::alone("a", dir);
    setup.extra = extra;
    Broker::start(setup).await
}

/// The connection, or the errors with which it was refused.
async fn login(port: u16, token: &str) -> Result<Connection, Vec<String>> {
    login_with(port, json!({"auth_token": token})).await
}

async fn login_with(port: u16, mut fields: Value) -> Result<Connection, Vec<String>> {
    let connection = Connection::open(("127.0.0.1", port)).await;
    let mut connection = connection.map_err(|error| vec![error.to_string()])?;
    connection.info().await;
    fields["verbose"] = false.into();
    match connection.exchange(&format!("CONNECT {fields}\r\n")).await {
        Ok(_) => Ok(connection),
        Err(closed) => Err(closed.errors),
    }
}

async fn assert_refused(port: u16, token: &str) {
    let errors = login(port, token).await.err();
    assert_eq!(
        errors,
        Some(vec!["-ERR 'Authorization Violation'\r\n".to_owned()])
    );
}

/// Some clients never reconnect after an error.
async fn assert_closed_without_error(mut connection: Connection) {
    let rest = connection.rest().await;
    assert!(!rest.contains("-ERR"), "{rest}");
}

async fn may_publish(connection: &mut Connection, subject: &str) -> bool {
    let output = connection
        .exchange(&format!("PUB {subject} 0\r\n\r\n"))
        .await;
    output.expect("the connection stays open").errors.is_empty()
}

#[tokio::test]
async fn nats_and_mqtt_clients_log_in_and_refusals_are_logged_without_the_token() {
    let dir = tempfile::tempdir().expect("temporary directories can be made");
    let (key, mqtt_port) = (Key::rsa("1"), free_port());
    let users = [
        user("web", json!({"sub": "web"})),
        user("admins", json!({"groups": "admin"})),
    ];
    let extra = config(ISSUER, json!({"jwks": jwks(&[&key])}), &users)
        + &format!("debug: true\ntrace: true\nmqtt {{ listen: \"127.0.0.1:{mqtt_port}\" }}");
    let broker = start(dir.path(), extra).await;
    let port = broker.setup.client_port;
    let token = |changes: Value| key.sign(&claims(ISSUER, "web", changes));

    // Longer than `max_control_line`, as tokens with many groups are.
    let valid = token(json!({"groups": vec!["a-long-group-name"; 300]}));
    let options = ConnectOptions::with_token(valid.clone()).connection_timeout(e2e::DEADLINE);
    let client = options.connect(broker.setup.url()).await.expect("a login");
    let mut orders = client.subscribe("orders.new").await.expect("it subscribes");
    let info = client.request("$SYS.REQ.USER.INFO", "".into()).await;
    let info: Value = serde_json::from_slice(&info.expect("a response").payload).expect("JSON");
    assert_eq!(
        [&info["data"]["account"], &info["data"]["user"]],
        ["SHOP", "web"]
    );
    for version in [Version::V311, Version::V5] {
        let connect = Connect::new(version, "device").login("any", &valid);
        let (mut device, _) = connect.open(mqtt_port).await;
        device
            .publish(mqtt::Message::new("orders/new", "1", 1))
            .await;
        assert_eq!(orders.next().await.expect("a message").payload, "1");
    }
    let mut connection = login(port, &valid).await.expect("a login");
    assert!(may_publish(&mut connection, "a").await);
    assert!(!may_publish(&mut connection, "secret.a").await);

    let plain = claims(ISSUER, "web", Value::Null);
    let now_s = plain["iat"].as_u64().expect("a time");
    let unsigned = key.sign_as("none", &plain);
    let refused = [
        (token(json!({"exp": now_s - 1})), "token expired"),
        (token(json!({"exp": null})), "token has no expiry"),
        (
            token(json!({"nbf": now_s + 1800})),
            "token is not valid for",
        ),
        (token(json!({"exp": now_s + 200_000})), "token lifetime of"),
        (
            token(json!({"iss": "a\nb"})),
            r#"issuer "a\nb" is not trusted"#,
        ),
        (token(json!({"aud": "other"})), r#"audience "other" is not"#),
        (
            token(json!({"sub": "lab"})),
            r#"no user matches the token of subject "lab""#,
        ),
        (
            token(json!({"groups": ["admin"]})),
            r#"token of subject "web" is ambiguous"#,
        ),
        (token(json!({"pad": "x".repeat(16 * 1024)})), "token has 22"),
        (Key::rsa("1").sign(&plain), "signature is invalid"),
        (
            Key::p256("2").sign(&plain),
            r#"issuer "corp" has no key "2""#,
        ),
        (key.sign_as("HS256", &plain), r#"algorithm "HS256" is not"#),
        (
            unsigned.trim_end_matches(|c| c != '.').to_owned(),
            r#"algorithm "none" is not"#,
        ),
        (format!("{valid}*"), "token is malformed"),
        (format!("Bearer {valid}"), "token is malformed"),
        (valid[..valid.len() / 2].to_owned(), "token is malformed"),
    ];
    for (token, reason) in &refused {
        let count = || {
            broker
                .log()
                .matches(&format!("token refused: {reason}"))
                .count()
        };
        let before = count();
        assert_refused(port, token).await;
        let connect = Connect::new(Version::V5, "device").login("web", token);
        let (_, answer) = connect.try_open(mqtt_port).await.expect("a CONNACK");
        assert_eq!(answer.reason, NOT_AUTHORIZED, "{reason}");
        until(reason, async || {
            (count() == before + 2).then_some(()).ok_or(count())
        })
        .await;
    }
    // Neither the name alone, nor the token in the place of the name, nor one beyond the longest CONNECT.
    let huge = token(json!({"pad": "x".repeat(64 * 1024)}));
    for fields in [
        json!({"user": "web"}),
        json!({"user": valid}),
        json!({"auth_token": huge}),
    ] {
        assert!(login_with(port, fields).await.is_err());
    }
    let connz = broker
        .page("/connz?auth=true&state=all")
        .await
        .expect("a page");
    assert!(connz.contains(r#""authorized_user": "web""#), "{connz}");
    broker.signal(Signal::TERM);
    broker.logs("Server Exiting").await;
    let shown = broker.log() + &connz;
    assert!(shown.contains("CONNECT {"), "protocol traces are on");
    assert!(!shown.contains("eyJ"), "a token is shown");
    assert!(!shown.contains(valid.rsplit('.').next().expect("a signature")));
}

#[tokio::test]
async fn an_issuer_is_reached_through_https_proxy_unless_it_is_on_loopback() {
    const HOST: &str = "issuer.invalid";
    let key = Key::p256("1");
    let remote = Provider::start_as(HOST, jwks(&[&key])).await;
    let local = Provider::start(jwks(&[&key])).await;
    // One tunnel for the discovery document, and one for the keys.
    for (provider, tunnels) in [(&remote, 2), (&local, 0)] {
        let dir = tempfile::tempdir().expect("temporary directories can be made");
        let proxy = Proxy::start(HOST, remote.address).await;
        let options = json!({"ca": provider.ca, "refresh_interval": "1h"});
        let mut setup = Setup::alone("a", dir.path());
        setup.extra = config(&provider.url, options, &web());
        setup.environment = vec![
            ("HTTPS_PROXY", format!("http://me:p%40ss@{}", proxy.address)),
            ("NO_PROXY", "other.invalid".to_owned()),
        ];
        let broker = Broker::start(setup).await;
        until("the first fetch", async || {
            let issuer = broker.setup.json("/varz").await["token_issuers"][0].take();
            (issuer["keys"] == 1).then_some(()).ok_or(issuer)
        })
        .await;
        let token = key.sign(&claims(&provider.url, "web", Value::Null));
        let port = broker.setup.client_port;
        login(port, &token).await.expect("a login");

        let requests = proxy.requests.lock();
        assert_eq!(requests.len(), tunnels, "{requests:?}");
        for request in requests.iter() {
            // `me:p@ss`.
            assert!(request.contains("Basic bWU6cEBzcw=="), "{request}");
        }
    }
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn discovered_keys_rotate_outlast_an_outage_and_are_not_fetched_per_login() {
    let dir = tempfile::tempdir().expect("temporary directories can be made");
    let [old, new, unknown] = ["old", "new", "unknown"].map(Key::p256);
    let provider = Provider::start(jwks(&[&old])).await;
    let token = |key: &Key| key.sign(&claims(&provider.url, "web", Value::Null));
    let options = json!({"ca": provider.ca, "cache_file": dir.path().join("keys.json")});
    let started = Instant::now();
    let broker = start(dir.path(), config(&provider.url, options, &web())).await;
    let port = broker.setup.client_port;
    let keys = async |broker: &Broker| broker.setup.json("/varz").await["token_issuers"][0].take();
    until("the first fetch", async || match keys(&broker).await {
        found if found["keys"] == 1 => Ok(()),
        found => Err(found),
    })
    .await;
    for _ in 0..50 {
        login(port, &token(&old)).await.expect("a login");
    }
    assert_eq!(provider.fetches(), 1);
    for _ in 0..50 {
        assert_refused(port, &token(&unknown)).await;
    }
    assert!(provider.fetches() as u64 <= 1 + started.elapsed().as_secs() / 5);

    let early = login(port, &token(&old)).await.expect("a login");
    provider.publish(Some(jwks(&[&new])));
    until("the new key works", async || {
        login(port, &token(&new)).await
    })
    .await;
    assert_refused(port, &token(&old)).await;
    assert_closed_without_error(early).await;

    provider.publish(None);
    let broker = Broker::start(broker.stop().await).await;
    broker
        .logs("cannot refresh the keys of a token issuer")
        .await;
    login(port, &token(&new))
        .await
        .expect("the cached key works");
    let error = keys(&broker).await["error"].to_string();
    assert!(error.contains("503"), "{error}");
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn a_new_key_under_the_same_id_is_fetched_but_not_for_every_invalid_signature() {
    let dir = tempfile::tempdir().expect("temporary directories can be made");
    let [old, new] = ["same", "same"].map(Key::p256);
    let provider = Provider::start(jwks(&[&old])).await;
    let token = |key: &Key| key.sign(&claims(&provider.url, "web", Value::Null));
    let options = json!({"ca": provider.ca, "refresh_interval": "1h"});
    let started = Instant::now();
    let broker = start(dir.path(), config(&provider.url, options, &web())).await;
    let port = broker.setup.client_port;
    // A login before the first fetch would start another refresh.
    until("the first fetch", async || {
        let issuer = broker.setup.json("/varz").await["token_issuers"][0].take();
        (issuer["keys"] == 1).then_some(()).ok_or(issuer)
    })
    .await;
    login(port, &token(&old)).await.expect("a login");

    provider.publish(Some(jwks(&[&new])));
    until("the new key works", async || {
        login(port, &token(&new)).await
    })
    .await;
    for _ in 0..50 {
        assert_refused(port, &token(&old)).await;
    }
    assert!(provider.fetches() as u64 <= 1 + started.elapsed().as_secs() / 5);
}

#[tokio::test]
async fn keys_are_not_taken_from_a_server_that_is_not_trusted() {
    let dir = tempfile::tempdir().expect("temporary directories can be made");
    let key = Key::p256("1");
    let provider = Provider::start(jwks(&[&key])).await;
    let other = Provider::start(String::new()).await;
    let url = format!("{}/keys", provider.url);
    let options = |ca: &str| config(ISSUER, json!({"jwks_url": url, "ca": ca}), &web());
    let mut broker = start(dir.path(), options(&other.ca)).await;
    let (port, token) = (
        broker.setup.client_port,
        key.sign(&claims(ISSUER, "web", Value::Null)),
    );
    broker.logs("invalid peer certificate").await;
    assert_refused(port, &token).await;

    broker.reconfigure(&options(&provider.ca));
    until("a login", async || login(port, &token).await).await;
}

#[tokio::test]
async fn fetched_keys_outlast_a_change_of_options_during_an_outage() {
    let dir = tempfile::tempdir().expect("temporary directories can be made");
    let key = Key::p256("1");
    let provider = Provider::start(jwks(&[&key])).await;
    let token = key.sign(&claims(&provider.url, "web", Value::Null));
    let extra = |interval: &str| {
        let options = json!({"ca": provider.ca, "refresh_interval": interval});
        config(&provider.url, options, &web())
    };
    let mut broker = start(dir.path(), extra("5m")).await;
    let port = broker.setup.client_port;
    until("a login", async || login(port, &token).await).await;
    provider.publish(None);
    broker.reconfigure(&extra("6m"));
    broker.logs("Reloaded server configuration").await;
    broker.logs("cannot refresh the keys").await;
    login(port, &token).await.expect("the key is still known");
}

#[tokio::test]
async fn a_reload_reads_the_key_file_and_disconnects_only_removed_users_and_keys() {
    let dir = tempfile::tempdir().expect("temporary directories can be made");
    let file = dir.path().join("jwks.json");
    let [old, kept, new] = ["old", "kept", "new"].map(Key::p256);
    std::fs::write(&file, jwks(&[&old, &kept])).expect("room for a file");
    let users = ["web", "batch"].map(|name| user(name, json!({"sub": name})));
    let extra = |users: &[Value]| config(ISSUER, json!({"jwks_file": file}), users);
    let mut broker = start(dir.path(), extra(&users)).await;
    let port = broker.setup.client_port;
    let token = |key: &Key, subject| key.sign(&claims(ISSUER, subject, Value::Null));
    let mut stays = login(port, &token(&kept, "web")).await.expect("a login");
    let loses_key = login(port, &token(&old, "web")).await.expect("a login");
    let loses_user = login(port, &token(&kept, "batch")).await.expect("a login");

    std::fs::write(&file, jwks(&[&kept, &new])).expect("room for a file");
    broker.signal(Signal::HUP);
    assert_closed_without_error(loses_key).await;
    broker.reconfigure(&extra(&users[..1]));
    assert_closed_without_error(loses_user).await;
    assert!(may_publish(&mut stays, "a").await);
    assert_refused(port, &token(&old, "web")).await;
    assert_refused(port, &token(&new, "batch")).await;

    std::fs::write(&file, "{").expect("room for a file");
    broker.signal(Signal::HUP);
    broker.logs("not a JSON Web Key Set").await;
    login(port, &token(&new, "web"))
        .await
        .expect("the last keys stay");
    let config = dir.path().join("check.conf");
    std::fs::write(&config, extra(&users)).expect("room for a file");
    let check = Command::new(e2e::weir_server())
        .args(["-t", "-c"])
        .arg(config)
        .output();
    let check = check.expect("the broker runs");
    let said = String::from_utf8_lossy(&check.stderr);
    assert!(
        !check.status.success() && said.contains("jwks.json"),
        "{said}"
    );
}

#[tokio::test]
async fn a_session_ends_at_its_maximum_age_without_an_error() {
    let dir = tempfile::tempdir().expect("temporary directories can be made");
    let (key, mqtt_port) = (Key::p256("1"), free_port());
    let extra = |age: &str| {
        config(
            ISSUER,
            json!({"jwks": jwks(&[&key]), "max_session_age": age}),
            &web(),
        ) + &format!("mqtt {{ listen: \"127.0.0.1:{mqtt_port}\" }}")
    };
    let mut broker = start(dir.path(), extra("1h")).await;
    let token = key.sign(&claims(ISSUER, "web", Value::Null));
    let client = login(broker.setup.client_port, &token)
        .await
        .expect("a login");
    let connect = |id| Connect::new(Version::V5, id).login("any", &token);
    let will = mqtt::Message::new("state", "offline", 1).retained();
    let (mut device, _) = connect("device").will(will).open(mqtt_port).await;
    broker.reconfigure(&extra("1s"));
    assert_closed_without_error(client).await;
    assert_eq!(device.closed().await, Some(MAXIMUM_CONNECT_TIME));

    broker.reconfigure(&extra("1h"));
    until("the second reload", async || {
        let count = broker
            .log()
            .matches("Reloaded server configuration")
            .count();
        (count == 2).then_some(()).ok_or(count)
    })
    .await;
    let (mut watcher, _) = connect("watcher").open(mqtt_port).await;
    watcher.subscribe("state", 1).await;
    assert_eq!(watcher.receive().await.text(), "offline");
}

/// A Cluster with an issuer for each of two tenants, whose Users all claim the subject `ann`.
fn write_manifests(file: &Path, provider: &Provider, shop_allows: Option<&str>) {
    let document = |kind: &str, namespace: &str, name: &str, spec: Value| {
        let metadata = json!({"name": name, "namespace": namespace});
        json!({"apiVersion": "weir.dev/v1alpha1", "kind": kind, "metadata": metadata, "spec": spec})
            .to_string()
    };
    let user = |namespace: &str, name: &str, issuer: &str, allowed: &str| {
        let spec = json!({
            "accountRef": {"name": namespace},
            "authMethod": "OIDC",
            "oidc": {"issuer": issuer, "claims": {"sub": "ann"}},
            "permissions": {"publish": {"allow": [allowed]}},
        });
        document("User", namespace, name, spec)
    };
    let issuers = ["shop", "lab"].map(|name| {
        json!({"name": name, "namespace": name, "issuer": provider.url, "audience": name, "caBundle": provider.ca})
    });
    let account = json!({"jetstreamLimits": {"fileStore": "64Mi"}});
    let pod = json!({"accountRef": {"name": "lab"}, "authMethod": "ServiceAccount", "serviceAccountName": "pod"});
    let cluster = json!({"replicas": 1, "tokenLogin": {"serviceAccounts": {}, "oidc": issuers}});
    let mut documents = vec![
        document("Cluster", "infra", "main", cluster),
        document("Account", "shop", "shop", account),
        document("Account", "lab", "lab", json!({})),
        user("lab", "ann", "lab", "lab.>"),
        user("lab", "shadow", "shop", ">"),
        document("User", "lab", "pod", pod),
    ];
    documents.extend(shop_allows.map(|allowed| user("shop", "ann", "shop", allowed)));
    let next = file.with_extension("next");
    std::fs::write(&next, documents.join("\n---\n")).expect("room for a file");
    std::fs::rename(next, file).expect("the file can be replaced");
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn tenants_get_their_own_tokens_and_narrowing_or_deleting_a_user_disconnects() {
    let dir = tempfile::tempdir().expect("temporary directories can be made");
    let (file, key) = (dir.path().join("all.yaml"), Key::p256("1"));
    let provider = Provider::start(jwks(&[&key])).await;
    write_manifests(&file, &provider, Some("orders.>"));
    let (port, mqtt_port) = (free_up_port(), free_port());
    let mut command = up_command(weir(), &dir.path().join("data"), port);
    command.args(["--mqtt-port", &mqtt_port.to_string()]);
    command.arg(&file).stdout(Stdio::null());
    let up = Process::spawn_capturing(
        "weir up",
        &mut command,
        &dir.path().join("log"),
        Capture::Stderr,
    )
    .signal_on_drop(Signal::TERM);

    let [of_shop, of_lab] = ["shop", "lab"]
        .map(|audience| key.sign(&claims(&provider.url, "ann", json!({"aud": audience}))));
    let mut shop = until("a login to shop", async || login(port, &of_shop).await).await;
    let mut lab = until("a login to lab", async || login(port, &of_lab).await).await;
    assert!(may_publish(&mut shop, "orders.old").await && !may_publish(&mut shop, "lab.a").await);
    assert!(may_publish(&mut lab, "lab.a").await && !may_publish(&mut lab, "orders.old").await);
    let connect = Connect::new(Version::V5, "device").login("any", &of_shop);
    let (mut device, _) = connect.open(mqtt_port).await;
    up.logs("User/lab/shadow: the Cluster has no issuer shop for namespace lab")
        .await;
    up.logs("User/lab/pod: ServiceAccount tokens exist only on Kubernetes")
        .await;

    write_manifests(&file, &provider, Some("orders.new"));
    assert_closed_without_error(shop).await;
    assert_eq!(device.closed().await, Some(NOT_AUTHORIZED));
    let mut shop = login(port, &of_shop).await.expect("the same token works");
    assert!(
        may_publish(&mut shop, "orders.new").await && !may_publish(&mut shop, "orders.old").await
    );

    write_manifests(&file, &provider, None);
    assert_closed_without_error(shop).await;
    assert_refused(port, &of_shop).await;
    assert!(may_publish(&mut lab, "lab.a").await);
}
