//! When a connection that logged in with a token ends.

use std::time::UNIX_EPOCH;

use super::*;

/// Long enough for several logins on a busy machine.
const SHORT_LIFETIME_S: u64 = 8;

fn now_s() -> u64 {
    UNIX_EPOCH.elapsed().expect("a time after 1970").as_secs()
}

/// A broker that accepts clients, MQTT devices and leafnodes.
struct Site {
    broker: Broker,
    mqtt_port: u16,
    leaf_port: u16,
}

/// One connection of each kind, all with the same token.
struct Connections {
    client: Connection,
    leafnode: Connection,
    device: mqtt::Client,
}

impl Site {
    async fn start(dir: &Path, issuer: &str, options: Value) -> Site {
        let mqtt_port = free_port();
        let leaf_port = free_port();
        let extra = config(issuer, options, &web())
            + &format!("mqtt {{ listen: \"127.0.0.1:{mqtt_port}\" }}\n")
            + &format!("leafnodes {{ listen: \"127.0.0.1:{leaf_port}\" }}\n");
        Site {
            broker: start(dir, extra).await,
            mqtt_port,
            leaf_port,
        }
    }

    async fn client(&self, token: &str) -> Connection {
        let port = self.broker.setup.client_port;
        until("a login", async || login(port, token).await).await
    }

    /// The device has a stored session that subscribes to `orders`, and a retained will on `state`.
    async fn connect_all(&self, token: &str) -> Connections {
        let client = self.client(token).await;
        let mut leafnode = Connection::connect(self.leaf_port).await;
        leafnode.info().await;
        let fields = json!({"name": "edge", "server_id": "edge", "auth_token": token});
        leafnode.send(format!("CONNECT {fields}\r\nPING\r\n")).await;
        leafnode.skip_to("PONG").await.expect("a leafnode login");
        let will = mqtt::Message::new("state", "offline", 1).retained();
        let connect = device("device", token).will(will);
        let (mut device, _) = connect.open(self.mqtt_port).await;
        device.subscribe("orders", 1).await;
        Connections {
            client,
            leafnode,
            device,
        }
    }

    /// Checks that the device of [`Site::connect_all`] gets what was published while it was away.
    async fn assert_session_resumes(&self, token: &str) {
        let (mut sender, _) = device("sender", token).open(self.mqtt_port).await;
        sender.publish(mqtt::Message::new("orders", "1", 1)).await;
        let (mut resumed, answer) = device("device", token).open(self.mqtt_port).await;
        assert!(answer.session_present);
        assert_eq!(resumed.receive().await.text(), "1");
    }
}

fn device(client_id: &str, token: &str) -> Connect {
    let connect = Connect::new(Version::V5, client_id).persistent();
    connect.login("any", token)
}

#[tokio::test]
async fn every_kind_of_connection_ends_when_its_token_expires() {
    let dir = tempfile::tempdir().expect("temporary directories can be made");
    let key = Key::p256("1");
    let site = Site::start(dir.path(), ISSUER, json!({"jwks": jwks(&[&key])})).await;
    let lasting = key.sign(&claims(ISSUER, "web", Value::Null));
    let mut bystander = site.client(&lasting).await;
    let (mut watcher, _) = device("watcher", &lasting).open(site.mqtt_port).await;
    watcher.subscribe("state", 1).await;

    let expires_at_s = now_s() + SHORT_LIFETIME_S;
    let short = key.sign(&claims(ISSUER, "web", json!({"exp": expires_at_s})));
    let mut connections = site.connect_all(&short).await;
    assert_closed_without_error(connections.client).await;
    assert_closed_without_error(connections.leafnode).await;
    let reason = connections.device.closed().await;
    assert_eq!(reason, Some(MAXIMUM_CONNECT_TIME));
    assert!(now_s() + 1 >= expires_at_s, "they ended too early");

    assert_eq!(watcher.receive().await.text(), "offline");
    site.assert_session_resumes(&lasting).await;
    assert!(may_publish(&mut bystander, "a").await);
}

#[tokio::test]
async fn only_the_withdrawal_of_its_key_ends_a_connection_with_a_valid_token() {
    let dir = tempfile::tempdir().expect("temporary directories can be made");
    let [old, new] = ["old", "new"].map(Key::p256);
    let provider = Provider::start(jwks(&[&old])).await;
    let options = json!({"ca": provider.ca, "refresh_interval": "1s"});
    let site = Site::start(dir.path(), &provider.url, options).await;
    let token = |key: &Key| key.sign(&claims(&provider.url, "web", Value::Null));
    let mut connections = site.connect_all(&token(&old)).await;

    // An outage, a broken key set, an empty one, and the start of a rotation.
    for published in [
        None,
        Some("<html>".to_owned()),
        Some(jwks(&[])),
        Some(jwks(&[&new, &old])),
    ] {
        provider.publish(published);
        // The second fetch begins after the broker has acted on the first.
        let enough = provider.fetches() + 2;
        until("two fetches", async || {
            let fetches = provider.fetches();
            (fetches >= enough).then_some(()).ok_or(fetches)
        })
        .await;
        assert!(may_publish(&mut connections.client, "a").await);
        connections.device.ping().await;
    }
    connections.leafnode.send("PING\r\n").await;
    let pong = connections.leafnode.skip_to("PONG").await;
    assert!(pong.is_some(), "the leafnode was closed");

    let mut bystander = site.client(&token(&new)).await;
    let (mut watcher, _) = device("watcher", &token(&new)).open(site.mqtt_port).await;
    watcher.subscribe("state", 1).await;
    provider.publish(Some(jwks(&[&new])));
    assert_closed_without_error(connections.client).await;
    let refusal = connections.leafnode.skip_to("-ERR").await;
    assert_eq!(
        refusal.as_deref(),
        Some("-ERR 'Authorization Violation'\r\n")
    );
    assert_eq!(connections.device.closed().await, Some(NOT_AUTHORIZED));

    site.assert_session_resumes(&token(&new)).await;
    watcher
        .publish(mqtt::Message::new("state", "no will", 1))
        .await;
    assert_eq!(watcher.receive().await.text(), "no will");
    assert!(may_publish(&mut bystander, "a").await);
}

#[tokio::test]
async fn a_waiting_pull_ends_when_its_token_expires() {
    let dir = tempfile::tempdir().expect("temporary directories can be made");
    let key = Key::p256("1");
    let site = Site::start(dir.path(), ISSUER, json!({"jwks": jwks(&[&key])})).await;
    let lasting = key.sign(&claims(ISSUER, "web", Value::Null));
    let options = ConnectOptions::with_token(lasting).connection_timeout(e2e::DEADLINE);
    let owner = options
        .connect(site.broker.setup.url())
        .await
        .expect("a login");
    let api = async |call: &str, body: String| -> Value {
        let response = owner.request(format!("$JS.API.{call}"), body.into()).await;
        response.map_or(Value::Null, |response| {
            serde_json::from_slice(&response.payload).expect("JSON")
        })
    };
    let stream = json!({"name": "S"});
    let consumer =
        json!({"stream_name": "S", "config": {"durable_name": "C", "ack_policy": "explicit"}});
    until("the consumer exists", async || {
        api("STREAM.CREATE.S", stream.to_string()).await;
        let info = api("CONSUMER.CREATE.S.C", consumer.to_string()).await;
        (info["name"] == "C").then_some(()).ok_or(info)
    })
    .await;
    let expect_waiting = async |count: u64| {
        until("the expected pulls wait", async || {
            let info = api("CONSUMER.INFO.S.C", String::new()).await;
            (info["num_waiting"] == count).then_some(()).ok_or(info)
        })
        .await;
    };

    let expires_at_s = now_s() + SHORT_LIFETIME_S;
    let short = key.sign(&claims(ISSUER, "web", json!({"exp": expires_at_s})));
    let mut puller = site.client(&short).await;
    puller
        .send("SUB inbox 1\r\nPUB $JS.API.CONSUMER.MSG.NEXT.S.C inbox 1\r\n9\r\n")
        .await;
    expect_waiting(1).await;
    assert_closed_without_error(puller).await;
    expect_waiting(0).await;
}
