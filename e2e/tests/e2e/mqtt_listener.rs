//! The `mqtt` block: transports, authentication, reloads and monitoring.

mod transports;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use e2e::mqtt::{Client, Connect, Message, Version};
use e2e::{Broker, DEADLINE, Setup, free_port, until};
use futures::StreamExt as _;
use rustix::process::Signal;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::link_config::credentials::Authority;

const NOT_AUTHORIZED_V3: u8 = 5;
const UNAVAILABLE_V3: u8 = 3;

/// A broker's directory and MQTT port.
struct Site {
    files: TempDir,
    port: u16,
}

impl Site {
    fn new() -> Site {
        Site {
            files: tempfile::tempdir().expect("temporary directories can be made"),
            port: free_port(),
        }
    }

    fn block(&self, options: &str) -> String {
        format!(
            "mqtt {{ listen: '127.0.0.1:{}', js_api_timeout: '1m'\n{options}\n}}\n",
            self.port
        )
    }

    async fn broker(&self, name: &str, config: &str) -> Broker {
        let mut setup = Setup::alone(name, self.files.path());
        setup.extra = config.to_owned();
        Broker::start(setup).await
    }

    /// The CONNACK's return code for these credentials.
    async fn verdict(&self, login: Option<(&str, &str)>) -> Option<u8> {
        let connect = Connect::new(Version::V311, "probe");
        let connect = match login {
            Some((user, password)) => connect.login(user, password),
            None => connect,
        };
        Some(connect.try_open(self.port).await?.1.reason)
    }
}

/// Reloads and waits until it is done.
async fn reload(broker: &mut Broker, config: &str) {
    let count = |broker: &Broker| broker.log().matches("Reloaded server").count();
    let before = count(broker);
    broker.reconfigure(config);
    until("the reload", async || {
        (count(broker) > before).then_some(()).ok_or(broker.log())
    })
    .await;
}

async fn json_page(broker: &Broker, path: &str) -> Value {
    serde_json::from_str(&broker.page(path).await.expect("it answers")).expect("JSON")
}

/// The only connection that `connz` lists for a query.
async fn connection(broker: &Broker, query: &str) -> Value {
    until(query, async || {
        let connz = json_page(broker, &format!("/connz?{query}")).await;
        match connz["connections"].as_array().map(Vec::as_slice) {
            Some([only]) => Ok(only.clone()),
            _ => Err(connz),
        }
    })
    .await
}

async fn next(messages: &mut async_nats::Subscriber) -> async_nats::Message {
    let message = tokio::time::timeout(DEADLINE, messages.next()).await;
    message.ok().flatten().expect("a message arrives")
}

/// Publishes with QoS 1 to the client's own subscription.
async fn echo(client: &mut Client) {
    assert_eq!(client.subscribe("echo", 1).await, 1);
    assert_eq!(client.publish(Message::new("echo", "hello", 1)).await, 0);
    assert_eq!(client.receive().await.payload, b"hello");
}

#[tokio::test(flavor = "multi_thread")]
async fn certificates_name_users_and_are_reloaded() {
    let site = Site::new();
    let dir = site.files.path();
    let authority = Authority::new(dir);
    authority.issue("device", "device.test");
    authority.issue("stranger", "stranger.test");
    let config = |files: &str, pins: &str| {
        site.block(&format!(
            "tls {{ {files}, timeout: 60, verify_and_map: true\n{pins} }}"
        )) + "authorization { users: [{user: device.test}] }"
    };
    let files = authority.issue("server", "first.test");
    let mut broker = site.broker("tls", &config(&files, "")).await;
    let line = format!(
        "Listening for MQTT clients on tls://127.0.0.1:{}",
        site.port
    );
    broker.logs(&line).await;

    let open = async |server: &str, stem: Option<&str>| {
        let mut client = transports::tls(site.port, dir, server, stem).await?;
        let reason = transports::greet(&mut client, stem.unwrap_or("none")).await?;
        Some((client, reason))
    };
    let (mut device, reason) = open("first.test", Some("device")).await.expect("a CONNACK");
    assert_eq!(reason, 0);
    echo(&mut device).await;
    let shown = connection(&broker, "mqtt_client=device&auth=1").await;
    assert_eq!(shown["authorized_user"], "device.test");
    assert_eq!(shown["tls_version"], "1.3");
    let refused = open("first.test", Some("stranger")).await;
    assert_eq!(refused.map(|(_, reason)| reason), Some(NOT_AUTHORIZED_V3));
    assert!(open("first.test", None).await.is_none());
    let mut plain = Client::dial(site.port, Version::V311)
        .await
        .expect("it listens");
    plain
        .send(Connect::new(Version::V311, "plain").encode())
        .await;
    broker
        .logs("TLS handshake error: received corrupt message")
        .await;
    // The user has no password, so its name alone must not admit anybody on another port.
    let by_name =
        async_nats::ConnectOptions::with_user_and_password("device.test".into(), "".into());
    assert!(by_name.connect(broker.setup.url()).await.is_err());

    authority.issue("server", "second.test");
    reload(&mut broker, &config(&files, "")).await;
    device.ping().await;
    let (mut device, reason) = open("second.test", Some("device"))
        .await
        .expect("a CONNACK");
    assert_eq!(reason, 0);

    let pins = format!("pinned_certs: ['{}']", "a".repeat(64));
    reload(&mut broker, &config(&files, &pins)).await;
    device.closed().await;
    assert!(open("second.test", Some("device")).await.is_none());
}

#[tokio::test(flavor = "multi_thread")]
async fn websocket_frames_need_not_match_packets() {
    let (site, port) = (Site::new(), free_port());
    // The WebSocket block's credentials are for NATS clients only.
    let config = format!(
        "accounts {{}}\nwebsocket {{ listen: '127.0.0.1:{port}', no_tls: true, authorization {{ token: t }} }}\n{}",
        site.block("")
    );
    let broker = site.broker("websocket", &config).await;
    let (mut client, head) = transports::websocket(port).await;
    assert!(
        head.contains("\r\nSec-WebSocket-Protocol: mqtt\r\n"),
        "{head}"
    );
    assert_eq!(transports::greet(&mut client, "page").await, Some(0));
    echo(&mut client).await;
    assert_eq!(
        connection(&broker, "mqtt_client=page").await["type"],
        "mqtt"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn the_block_has_its_own_credentials_and_reloads_them() {
    let site = Site::new();
    let config = |options: &str| site.block(options) + "accounts {}, authorization { token: nats }";
    let first = config("authorization { token: first }");
    let mut broker = site.broker("token", &first).await;
    for login in [None, Some(("any", "nats"))] {
        assert_eq!(site.verdict(login).await, Some(NOT_AUTHORIZED_V3));
    }
    let connect = Connect::new(Version::V5, "device").login("any", "first");
    let (mut device, _) = connect.open(site.port).await;

    let tuned = config("authorization { token: first }, ack_wait: '1m', max_ack_pending: 7");
    reload(&mut broker, &tuned).await;
    broker.logs("Reloaded: MQTT max_ack_pending = 7").await;
    echo(&mut device).await;
    let expected = json!({"host": "127.0.0.1", "port": site.port, "tls_timeout": 2,
        "ack_wait": 60_000_000_000_u64, "max_ack_pending": 7, "wait_for_streams": true});
    assert_eq!(json_page(&broker, "/varz").await["mqtt"], expected);

    reload(
        &mut broker,
        &config("authorization { user: u, password: p }"),
    )
    .await;
    device.closed().await;
    assert_eq!(site.verdict(Some(("u", "p"))).await, Some(0));
    reload(&mut broker, &config("")).await;
    assert_eq!(site.verdict(Some(("any", "nats"))).await, Some(0));

    broker.reconfigure(&config("js_domain: hub"));
    broker.logs("reload not supported for mqtt js_domain").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn users_need_the_connection_type_and_jetstream() {
    let site = Site::new();
    let config = site.block("no_auth_user: device")
        + "accounts {
            A { jetstream: true, users: [
                {user: device, password: p, allowed_connection_types: [MQTT]}
                {user: service, password: p, allowed_connection_types: [STANDARD]}
            ] }
            B { users: [{user: core, password: p}] }
        }";
    let broker = site.broker("users", &config).await;
    assert_eq!(site.verdict(None).await, Some(0));
    assert!(async_nats::connect(broker.setup.url()).await.is_err());
    assert_eq!(
        site.verdict(Some(("service", "p"))).await,
        Some(NOT_AUTHORIZED_V3)
    );
    assert_eq!(
        site.verdict(Some(("core", "p"))).await,
        Some(UNAVAILABLE_V3)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_callout_service_is_told_the_client_id() {
    let site = Site::new();
    let config = format!(
        "{}authorization {{ timeout: 60, users: [{{user: auth, password: p}}]
            auth_callout {{ issuer: {}, auth_users: [auth] }} }}",
        site.block(""),
        nkeys::KeyPair::new_account().public_key()
    );
    let broker = site.broker("callout", &config).await;
    let service = async_nats::ConnectOptions::with_user_and_password("auth".into(), "p".into());
    let service = service
        .connect(broker.setup.url())
        .await
        .expect("it is admitted");
    let mut requests = service
        .subscribe("$SYS.REQ.USER.AUTH")
        .await
        .expect("it subscribes");
    service
        .request("$JS.API.INFO", "".into())
        .await
        .expect("the subscription is in place");

    let mut device = Client::dial(site.port, Version::V5)
        .await
        .expect("it listens");
    device
        .send(
            Connect::new(Version::V5, "sensor")
                .login("u", "secret")
                .encode(),
        )
        .await;
    let request = next(&mut requests).await;
    let claims = request.payload.split(|byte| *byte == b'.').nth(1);
    let claims = URL_SAFE_NO_PAD
        .decode(claims.expect("a JWT"))
        .expect("base64");
    let claims: Value = serde_json::from_slice(&claims).expect("JSON");
    assert_eq!(claims["nats"]["client_info"]["type"], "mqtt");
    assert_eq!(claims["nats"]["client_info"]["mqtt_id"], "sensor");
    assert_eq!(claims["nats"]["connect_opts"]["pass"], "secret");
}

#[tokio::test(flavor = "multi_thread")]
async fn monitoring_shows_devices_and_their_sessions() {
    let site = Site::new();
    let config = |max: usize| {
        site.block(&format!("no_auth_user: a, max_sessions: {max}"))
            + "accounts { $SYS { users: [{user: sys, password: sys}] }
            A { jetstream: true, users: [{user: a, password: a}] } }"
    };
    let mut broker = site.broker("monitored", &config(1)).await;
    let system = broker.system_client().await;
    let mut connects = system
        .subscribe("$SYS.ACCOUNT.A.CONNECT")
        .await
        .expect("it subscribes");
    let mut disconnects = system
        .subscribe("$SYS.ACCOUNT.A.DISCONNECT")
        .await
        .expect("it subscribes");
    system
        .request("$SYS.REQ.SERVER.PING.IDZ", "".into())
        .await
        .expect("the subscriptions are in place");
    let is_of_sensor = async |events: &mut async_nats::Subscriber| {
        let event = next(events).await;
        let event: Value = serde_json::from_slice(&event.payload).expect("JSON");
        assert_eq!(event["client"]["client_type"], "mqtt");
        assert_eq!(event["client"]["client_id"], "sensor");
    };

    let (mut sensor, _) = Connect::new(Version::V311, "sensor")
        .persistent()
        .open(site.port)
        .await;
    is_of_sensor(&mut connects).await;
    sensor.subscribe("rooms/+", 1).await;
    sensor
        .publish(Message::new("status", "up", 1).retained())
        .await;
    let shown = connection(&broker, "mqtt_client=sensor&subs=1").await;
    assert_eq!(shown["type"], "mqtt");
    assert_eq!(shown["subscriptions_list"], json!(["rooms.*"]));
    let metrics = broker.page("/metrics").await.expect("it answers");
    assert!(
        metrics.contains("weir_mqtt_connections{account=\"A\"} 1\n"),
        "{metrics}"
    );

    sensor.disconnect().await;
    is_of_sensor(&mut disconnects).await;
    let closed = connection(&broker, "mqtt_client=sensor&state=closed").await;
    assert_eq!(closed["reason"], "Client Closed");
    assert_eq!(site.verdict(None).await, Some(UNAVAILABLE_V3));
    for line in [
        "weir_mqtt_sessions{account=\"A\"} 1",
        "weir_mqtt_subscriptions{account=\"A\"} 1",
        "weir_mqtt_retained_messages{account=\"A\"} 1",
        "weir_mqtt_refused_total{account=\"A\",kind=\"session\"} 1",
    ] {
        until(line, async || {
            let metrics = broker.page("/metrics").await.expect("it answers");
            let is_there = metrics.lines().any(|one| one == line);
            is_there.then_some(()).ok_or(metrics)
        })
        .await;
    }
    reload(&mut broker, &config(2)).await;
    assert_eq!(site.verdict(None).await, Some(0));
}

#[tokio::test(flavor = "multi_thread")]
async fn max_connections_and_lame_duck_mode_apply() {
    const SHUTTING_DOWN: u8 = 0x8B;
    let site = Site::new();
    let config = |max: usize| {
        site.block("")
            + &format!(
                "max_connections: {max}, lame_duck_grace_period: '1ms', lame_duck_duration: '30s'"
            )
    };
    let mut broker = site.broker("full", &config(100)).await;
    until("earlier clients are gone", async || {
        let open = broker.metric("weir_connections_open").await;
        (open == Some(0)).then_some(()).ok_or(format!("{open:?}"))
    })
    .await;
    let mut device = Client::connect(site.port, Version::V5, "first").await;
    reload(&mut broker, &config(1)).await;
    assert_ne!(site.verdict(None).await, Some(0));
    device.ping().await;

    broker.signal(Signal::USR2);
    assert_eq!(device.closed().await, Some(SHUTTING_DOWN));
    drop(device);
    assert!(broker.exited().await.success());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leafnode_without_jetstream_keeps_sessions_on_its_hub() {
    let (hub_site, link) = (Site::new(), free_port());
    let hub = format!(
        "{}leafnodes {{ listen: '127.0.0.1:{link}' }}\njetstream {{ domain: hub, store_dir: {:?} }}",
        hub_site.block(""),
        hub_site.files.path().join("hub")
    );
    let _hub = hub_site.broker("hub", &hub).await;
    for (name, options) in [("named", "js_domain: hub"), ("implied", "")] {
        let site = Site::new();
        let config = format!(
            "{}jetstream: false\nleafnodes {{ remotes: [{{url: 'nats://127.0.0.1:{link}'}}] }}",
            site.block(options)
        );
        let _leaf = site.broker(name, &config).await;
        let connect = Connect::new(Version::V311, name).persistent();
        let mut device = until("the leafnode reaches the store", async || {
            match connect.try_open(site.port).await {
                Some((device, answer)) if answer.reason == 0 => Ok(device),
                _ => Err("refused"),
            }
        })
        .await;
        echo(&mut device).await;
        device.disconnect().await;
        assert!(
            connect.open(hub_site.port).await.1.session_present,
            "{name}"
        );
    }
}

#[tokio::test]
async fn a_client_of_another_protocol_is_logged_as_nats_server_does() {
    let site = Site::new();
    let broker = site.broker("one", &site.block("")).await;
    for (input, text) in [
        ("PING\r\n", "the first packet should be a CONNECT"),
        (
            "GET /mqtt HTTP/1.1\r\n\r\n",
            "must connect to the Websocket port",
        ),
    ] {
        let mut client = Client::dial(site.port, Version::V311)
            .await
            .expect("it listens");
        client.send(input).await;
        broker.logs(text).await;
    }
}
