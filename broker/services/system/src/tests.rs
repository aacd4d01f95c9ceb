use std::time::Duration;

use e2e::Connection;
use engine::Running;
use identity::{Login, PermissionRules, Permissions, SubjectRules};
use monitor::ServerFacts;
use serde_json::{Value, json};
use sockets::{AuthFailure, Authenticator, ConnectRequest};
use tokio::net::TcpListener;
use tokio::sync::mpsc::UnboundedReceiver;

use super::*;

/// Timeout for a response or event.
const TIMEOUT: Duration = Duration::from_secs(20);
const SYSTEM: &str = "$SYS";

/// Admits every client to account `A`.
struct AdmitAll;

impl Authenticator for AdmitAll {
    fn auth_required(&self) -> bool {
        false
    }

    fn nonce_required(&self) -> bool {
        false
    }

    fn authenticate(
        &self,
        request: ConnectRequest,
    ) -> futures::future::BoxFuture<'_, Result<Login, AuthFailure>> {
        let mut login = Login::unrestricted("A", &request.options.user);
        login.permissions = Permissions::new(PermissionRules {
            publish: SubjectRules {
                allow: Some(vec!["$SYS.REQ.>".to_owned()]),
                deny: vec![],
            },
            ..PermissionRules::default()
        });
        Box::pin(std::future::ready(Ok(login)))
    }
}

struct Fixture {
    hub: Arc<Hub>,
    services: SystemServices,
    responses: UnboundedReceiver<Vec<u8>>,
}

impl Fixture {
    async fn connect(&self) -> Connection {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let hub = self.hub.clone();
        tokio::spawn(async move { hub.clients.serve(listener).await });
        Connection::connect(address.port()).await
    }

    fn new() -> Fixture {
        Fixture::with_cluster(None)
    }

    fn with_cluster(cluster: Option<sockets::ClusterOptions>) -> Fixture {
        Fixture::with(sockets::Options {
            cluster,
            ..sockets::Options::default()
        })
    }

    fn with(options: sockets::Options) -> Fixture {
        let server = sockets::ServerMetadata {
            server_id: "NTEST".to_owned(),
            server_name: "n1".to_owned(),
            ..sockets::ServerMetadata::default()
        };
        let options = sockets::Options { server, ..options };
        let hub = Hub::new(options, Arc::new(AdmitAll));
        hub.router.account("A");
        let facts = ServerFacts {
            tags: vec!["az:1".to_owned()],
            ..ServerFacts::default()
        };
        let sources = Sources::new(hub.clone(), Running::default(), facts, || Ok(()));
        let services = start(
            sources,
            &hub,
            SYSTEM,
            Box::new(|| Err("no file".to_owned())),
        );
        let (sender, responses) = mpsc::unbounded_channel();
        let handler = move |delivery: &Delivery<'_>| {
            sender.send(delivery.payload().to_vec()).ok();
        };
        hub.router
            .subscribe(SYSTEM, "answers", None, Arc::new(handler));
        Fixture {
            hub,
            services,
            responses,
        }
    }

    /// The next response to a request in the system account.
    async fn next_response(&mut self) -> Value {
        let response = tokio::time::timeout(TIMEOUT, self.responses.recv()).await;
        serde_json::from_slice(&response.unwrap().unwrap()).unwrap()
    }

    fn send(&self, subject: &str, body: &str) -> bool {
        let publish = Publish {
            subject: subject.as_bytes(),
            reply: b"answers",
            payload: body.as_bytes(),
            ..Publish::default()
        };
        self.hub
            .router
            .publish(&self.hub.router.account(SYSTEM), &publish)
    }

    async fn request(&mut self, subject: &str, body: &str) -> Value {
        assert!(self.send(subject, body), "no subscriber on {subject}");
        self.next_response().await
    }
}

fn keys(value: &Value) -> Vec<&str> {
    value
        .as_object()
        .unwrap()
        .keys()
        .map(String::as_str)
        .collect()
}

#[tokio::test]
async fn every_server_endpoint_responds_to_ping_and_to_the_server_id() {
    let mut fixture = Fixture::new();
    for (name, service) in ServerEndpoint::ALL {
        for target in ["PING", "NTEST"] {
            let response = fixture
                .request(&format!("$SYS.REQ.SERVER.{target}.{name}"), "")
                .await;
            match service {
                ServerEndpoint::Idz => {
                    assert_eq!(
                        response,
                        json!({"name": "n1", "host": "0.0.0.0", "id": "NTEST"})
                    );
                }
                // The request names no profile.
                ServerEndpoint::Profilez => assert_eq!(response["data"]["profile"], Value::Null),
                ServerEndpoint::Statsz => assert!(response["statsz"]["cores"].as_u64() > Some(0)),
                _ => {
                    assert_eq!(response["server"]["id"], "NTEST", "{name}");
                    assert!(response["data"].is_object(), "{name}: {response}");
                    assert_eq!(response.get("error"), None, "{name}");
                }
            }
        }
    }
}

#[tokio::test]
async fn the_ping_response_has_the_fields_that_tools_expect() {
    let mut fixture = Fixture::new();
    let response = fixture.request("$SYS.REQ.SERVER.PING", "").await;
    let server = [
        "feature_flags",
        "flags",
        "host",
        "id",
        "jetstream",
        "name",
        "seq",
        "tags",
        "time",
        "ver",
    ];
    let mut server_keys = keys(&response["server"]);
    server_keys.sort_unstable();
    assert_eq!(server_keys, server);
    let statistics = [
        "active_accounts",
        "active_servers",
        "connections",
        "cores",
        "cpu",
        "gomaxprocs",
        "mem",
        "received",
        "received_from_clients",
        "sent",
        "sent_to_clients",
        "slow_consumers",
        "start",
        "subscriptions",
        "total_connections",
        "weir_version",
    ];
    let mut statsz_keys = keys(&response["statsz"]);
    statsz_keys.sort_unstable();
    assert_eq!(statsz_keys, statistics);
    let again = fixture.request("$SYS.REQ.SERVER.PING", "").await;
    assert!(again["server"]["seq"].as_u64() > response["server"]["seq"].as_u64());
}

#[tokio::test]
async fn only_servers_that_match_the_filter_respond() {
    let mut fixture = Fixture::new();
    assert!(fixture.send("$SYS.REQ.SERVER.PING.VARZ", r#"{"server_name":"other"}"#));
    assert!(fixture.send("$SYS.REQ.SERVER.PING.JSZ", r#"{"leader_only":true}"#));
    let response = fixture
        .request("$SYS.REQ.SERVER.PING.IDZ", r#"{"tags":["az:1"]}"#)
        .await;
    assert_eq!(
        response["name"], "n1",
        "the requests before were for other servers"
    );
    assert!(!fixture.send("$SYS.REQ.SERVER.NOTHER.VARZ", ""));
}

#[tokio::test]
async fn statsz_without_a_reply_subject_is_broadcast() {
    let fixture = Fixture::new();
    let (sender, mut events) = mpsc::unbounded_channel();
    let handler = move |delivery: &Delivery<'_>| {
        let event: Value = serde_json::from_slice(delivery.payload()).unwrap();
        sender.send(event["statsz"]["subscriptions"].as_u64()).ok();
    };
    let broadcast = "$SYS.SERVER.*.STATSZ";
    fixture
        .hub
        .router
        .subscribe(SYSTEM, broadcast, None, Arc::new(handler));
    let publish = Publish {
        subject: b"$SYS.REQ.SERVER.PING.STATSZ",
        ..Publish::default()
    };
    fixture
        .hub
        .router
        .publish(&fixture.hub.router.account(SYSTEM), &publish);
    let event = tokio::time::timeout(TIMEOUT, events.recv()).await;
    assert!(event.unwrap().flatten() > Some(0));
}

#[tokio::test]
async fn profiles_queues_and_subscriber_counts_are_served() {
    let mut fixture = Fixture::new();
    let body = r#"{"name":"goroutine","debug":1}"#;
    let response = fixture.request("$SYS.REQ.SERVER.PING.PROFILEZ", body).await;
    let profile = response["data"]["profile"].as_str().unwrap();
    let decoded = base64::Engine::decode(&base64::engine::general_purpose::STANDARD, profile);
    assert!(
        String::from_utf8(decoded.unwrap())
            .unwrap()
            .contains(" threads\n")
    );
    let heap = r#"{"name":"heap"}"#;
    let response = fixture.request("$SYS.REQ.SERVER.PING.PROFILEZ", heap).await;
    assert!(
        response["data"]["error"]
            .as_str()
            .unwrap()
            .contains("not found")
    );
    let queues = r#"{"all":true,"filter":"recvQ"}"#;
    let response = fixture
        .request("$SYS.REQ.SERVER.PING.IPQUEUESZ", queues)
        .await;
    assert_eq!(response["data"], json!({"System recvQ": {"pending": 0}}));
    // The server's internal subscriptions do not count as clients.
    let count = fixture.request("$SYS.DEBUG.SUBSCRIBERS", "answers").await;
    assert_eq!(count, 0);
}

#[tokio::test]
async fn errors_have_a_code_and_a_description() {
    let mut fixture = Fixture::new();
    let cases = [
        ("SERVER.NTEST.CONNZ", "{\"sort\":", 400),
        ("SERVER.NTEST.CONNZ", r#"{"sort":"foo"}"#, 500),
        ("SERVER.NTEST.ACCOUNTZ", r#"{"account":"NO"}"#, 500),
        ("SERVER.NTEST.KICK", r#"{"cid":99}"#, 500),
        ("SERVER.NTEST.LDM", r#"{"cid":99}"#, 500),
        ("SERVER.NTEST.RELOAD", "", 500),
        ("ACCOUNT.NO.INFO", "", 500),
    ];
    for (service, body, code) in cases {
        let response = fixture.request(&format!("$SYS.REQ.{service}"), body).await;
        assert_eq!(response["error"]["code"], code, "{service}: {response}");
        assert!(response["error"]["description"].is_string(), "{service}");
    }
}

#[tokio::test]
async fn account_endpoints_respond() {
    let mut fixture = Fixture::new();
    let info = fixture.request("$SYS.REQ.ACCOUNT.A.INFO", "").await;
    assert_eq!(info["data"]["account_name"], "A");
    let connections = fixture.request("$SYS.REQ.ACCOUNT.A.CONNS", "").await;
    assert_eq!(
        connections["type"],
        "io.nats.server.advisory.v1.account_connections"
    );
    assert_eq!(connections["acc"], "A");
    let subscriptions = fixture.request("$SYS.REQ.ACCOUNT.A.SUBSZ", "").await;
    assert!(subscriptions["data"]["total"].as_u64() > Some(0));
    let body = r#"{"include_unused":true}"#;
    let all = fixture.request("$SYS.REQ.ACCOUNT.PING.STATZ", body).await;
    assert_eq!(
        all["data"]["account_statz"].as_array().map(Vec::len),
        Some(2)
    );
    // Only `STATZ` treats `PING` as all accounts. Elsewhere it is an unknown account name.
    let none = fixture.request("$SYS.REQ.ACCOUNT.PING.CONNZ", "null").await;
    assert_eq!(none["data"]["num_connections"], 0);
    let none = fixture.request("$SYS.REQ.ACCOUNT.PING.INFO", "").await;
    assert_eq!(none["error"]["description"], "Account PING does not exist");
}

#[tokio::test]
async fn users_see_only_their_own_info_and_account() {
    let fixture = Fixture::new();
    let mut client = fixture.connect().await;
    let hello = b"CONNECT {\"user\":\"a\",\"verbose\":false}\r\nSUB inbox 1\r\n";
    client.send(hello).await;
    let user = client.request_json("$SYS.REQ.USER.INFO", "").await;
    let expected = json!({
        "user": "a",
        "account": "A",
        "account_name": "A",
        "permissions": {"publish": {"allow": ["$SYS.REQ.>"]}, "subscribe": {}},
    });
    assert_eq!(user["data"], expected);
    let own = client
        .request_json("$SYS.REQ.ACCOUNT.PING.CONNZ", r#"{"acc":"$SYS"}"#)
        .await;
    assert_eq!(own["data"]["num_connections"], 1);
    let statz = client
        .request_json("$SYS.REQ.ACCOUNT.PING.STATZ", r#"{"accounts":["$SYS"]}"#)
        .await;
    assert_eq!(statz["data"]["account_statz"][0]["acc"], "A");
}

#[tokio::test]
async fn shutdown_is_announced_and_drop_unsubscribes() {
    let mut fixture = Fixture::new();
    let (sender, mut events) = mpsc::unbounded_channel();
    let handler = move |delivery: &Delivery<'_>| {
        sender
            .send(String::from_utf8_lossy(delivery.subject).into_owned())
            .ok();
    };
    fixture
        .hub
        .router
        .subscribe(SYSTEM, "$SYS.SERVER.*.*", None, Arc::new(handler));
    fixture.services.announce_lame_duck();
    fixture.services.announce_shutdown();
    assert_eq!(
        events.recv().await.as_deref(),
        Some("$SYS.SERVER.NTEST.LAMEDUCK")
    );
    assert_eq!(
        events.recv().await.as_deref(),
        Some("$SYS.SERVER.NTEST.SHUTDOWN")
    );
    fixture.request("$SYS.REQ.SERVER.PING.IDZ", "").await;
    let hub = fixture.hub.clone();
    drop(fixture);
    let account = hub.router.account(SYSTEM);
    assert!(
        !hub.router
            .has_interest(&account, "$SYS.REQ.SERVER.PING.IDZ")
    );
}

#[tokio::test]
async fn connects_and_disconnects_are_published() {
    let fixture = Fixture::new();
    let (sender, mut events) = mpsc::unbounded_channel();
    let handler = move |delivery: &Delivery<'_>| {
        let event: Value = serde_json::from_slice(delivery.payload()).unwrap();
        let subject = String::from_utf8_lossy(delivery.subject).into_owned();
        sender.send((subject, event)).ok();
    };
    fixture
        .hub
        .router
        .subscribe(SYSTEM, "$SYS.ACCOUNT.>", None, Arc::new(handler));
    let mut next = async || {
        tokio::time::timeout(TIMEOUT, events.recv())
            .await
            .unwrap()
            .unwrap()
    };
    let mut client = fixture.connect().await;
    let hello =
        b"CONNECT {\"user\":\"a\",\"name\":\"tester\",\"verbose\":false}\r\nPUB x 2\r\nhi\r\n";
    client.send(hello).await;
    let (subject, event) = next().await;
    assert_eq!(subject, "$SYS.ACCOUNT.A.SERVER.CONNS");
    assert_eq!(event["conns"], 1);
    let (subject, event) = next().await;
    assert_eq!(subject, "$SYS.ACCOUNT.A.CONNECT");
    assert_eq!(event["type"], "io.nats.server.advisory.v1.client_connect");
    assert_eq!(event["client"]["user"], "a");
    assert_eq!(event["client"]["name"], "tester");
    drop(client);
    let (subject, event) = next().await;
    assert_eq!(subject, "$SYS.ACCOUNT.A.DISCONNECT");
    assert_eq!(event["reason"], "Client Closed");
    assert_eq!(event["sent"], json!({"msgs": 1, "bytes": 2}));
    let (subject, event) = next().await;
    assert_eq!(subject, "$SYS.ACCOUNT.A.SERVER.CONNS");
    assert_eq!(event["conns"], 0);
}

#[tokio::test]
async fn the_limit_of_an_account_counts_clients_of_other_servers() {
    let fixture = Fixture::with_cluster(Some(sockets::ClusterOptions::default()));
    let limits = sockets::AccountLimits {
        max_connections: 1,
        ..sockets::AccountLimits::default()
    };
    fixture.hub.update_account("A", &limits);
    let event = r#"{"server":{"id":"NOTHER"},"acc":"A","conns":1}"#;
    let delivered = async {
        while !fixture.send("$SYS.ACCOUNT.A.SERVER.CONNS", event) {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, delivered).await.unwrap();
    let mut client = fixture.connect().await;
    let hello = b"CONNECT {\"verbose\":false}\r\n";
    client.send(hello).await;
    let line = client.skip_to("-ERR").await.expect("an error");
    assert!(line.contains("maximum account active connections exceeded"));
}

#[tokio::test]
async fn servers_behind_links_count_until_they_shut_down() {
    let mut fixture = Fixture::with(sockets::Options {
        gateway: Some(sockets::GatewayOptions::new("east")),
        ..sockets::Options::default()
    });
    for (event, servers) in [("STATSZ", 2), ("SHUTDOWN", 1)] {
        let counted = async {
            loop {
                fixture.send(&format!("$SYS.SERVER.NOTHER.{event}"), "{}");
                let response = fixture.request("$SYS.REQ.SERVER.PING", "").await;
                if response["statsz"]["active_servers"] == servers {
                    return response;
                }
            }
        };
        let response = tokio::time::timeout(TIMEOUT, counted).await.unwrap();
        assert_eq!(response["server"]["cluster"], "east");
    }
}
