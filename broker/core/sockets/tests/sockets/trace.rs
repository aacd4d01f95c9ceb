//! Messages that are followed on their way.

use std::time::Duration;

use identity::{PermissionRules, SubjectRules};
use serde_json::{Value, json};
use sockets::{
    Access, Destination, Export, Import, Mapping, MessageTrace, ResponseKind, ShareKind, Sharing,
};
use tokio::{
    net::TcpStream,
    sync::mpsc::{self, UnboundedReceiver},
    time::timeout,
};

use crate::support::{Client, DEADLINE, MODERN, Server, Users, eventually, options};

/// What is told of followed messages.
struct Reports(UnboundedReceiver<(String, Value)>);

impl Reports {
    fn of(server: &Server) -> Reports {
        let (sender, reports) = mpsc::unbounded_channel();
        server
            .hub
            .router
            .on_trace(std::sync::Arc::new(move |told: sockets::FinishedTrace| {
                let subject = String::from_utf8(told.subject).unwrap();
                let to = format!("{} {subject}", told.account.name());
                sender
                    .send((to, serde_json::to_value(told.report).unwrap()))
                    .ok();
            }));
        Reports(reports)
    }

    /// The next report: where it goes, and what happened, without times and ids.
    async fn next(&mut self) -> (String, Vec<Value>) {
        let (to, mut report) = timeout(DEADLINE, self.0.recv()).await.unwrap().unwrap();
        let events = report["events"].as_array_mut().unwrap();
        for event in &mut *events {
            let event = event.as_object_mut().unwrap();
            assert!(event.remove("ts").is_some());
            event.remove("cid");
        }
        (to, std::mem::take(events))
    }
}

fn publish(subject: &str, headers: &str, payload: &str) -> String {
    let block = format!("NATS/1.0\r\n{headers}\r\n");
    let (headers, total) = (block.len(), block.len() + payload.len());
    format!("HPUB {subject} {headers} {total}\r\n{block}{payload}\r\n")
}

async fn login(server: &Server, user: &str) -> Client<TcpStream> {
    let mut client = server.connect().await;
    let hello = MODERN.replace(
        "\"protocol\":1",
        &format!("\"protocol\":0,\"echo\":false,\"name\":\"{user}\",\"user\":\"{user}\""),
    );
    client.send(hello).await;
    client.sync().await;
    client
}

#[tokio::test]
async fn who_asks_is_told_who_gets_a_message_and_who_does_not() {
    let rules = PermissionRules {
        publish: SubjectRules {
            allow: None,
            deny: vec!["secret".to_owned()],
        },
        ..PermissionRules::default()
    };
    let users = Users {
        users: vec![("a", "A", rules), ("b", "A", PermissionRules::default())],
    };
    let server = Server::with(options("NTEST"), users).await;
    let mut reports = Reports::of(&server);
    let (mut a, mut b) = (login(&server, "a").await, login(&server, "b").await);
    a.send("SUB x 1\r\n").await;
    b.send("SUB * 1\r\nSUB x q 2\r\n").await;
    a.sync().await;
    b.sync().await;

    let headers = "Nats-Trace-Dest: t\r\n";
    a.send(publish("x", headers, "hi")).await;
    let block = "NATS/1.0\r\nNats-Trace-Dest: t\r\n\r\n";
    b.expect(format!("HMSG x 1 32 34\r\n{block}hi\r\n")).await;
    b.expect(format!("HMSG x 2 32 34\r\n{block}hi\r\n")).await;
    let ingress = json!({"type": "in", "kind": 0, "name": "a", "acc": "A", "subj": "x"});
    let no_echo = "Not delivered because of no echo";
    let (to, mut events) = reports.next().await;
    assert_eq!(to, "A t");
    events[1..].sort_by_key(Value::to_string);
    let expected = [
        ingress,
        json!({"type": "eg", "kind": 0, "name": "a", "sub": "x", "error": no_echo}),
        json!({"type": "eg", "kind": 0, "name": "b", "sub": "x", "queue": "q"}),
        json!({"type": "eg", "kind": 0, "name": "b", "sub": "*"}),
    ];
    assert_eq!(events, expected);

    // Only followed: nobody gets it, and nobody's limit counts it.
    a.send(publish(
        "x",
        "Nats-Trace-Dest: t\r\nNats-Trace-Only: true\r\n",
        "",
    ))
    .await;
    assert_eq!(reports.next().await.1.len(), 4);
    b.sync().await;

    // What may not be published is followed to where it ends.
    a.send(publish("secret", headers, "")).await;
    let denied = "Permissions Violation for Publish to \"secret\"";
    a.expect(format!("-ERR '{denied}'\r\n")).await;
    let refused = json!({"type": "in", "kind": 0, "name": "a", "acc": "A", "subj": "secret", "error": denied});
    assert_eq!(reports.next().await.1, [refused]);

    // Nor is anybody told where its sender may not publish.
    a.send(publish("x", "Nats-Trace-Dest: secret\r\n", ""))
        .await;
    a.expect(format!("-ERR '{denied}'\r\n")).await;
    a.sync().await;
    b.sync().await;
    assert!(reports.0.try_recv().is_err());
}

#[tokio::test]
async fn a_message_too_large_is_told_of() {
    let mut options = options("NTEST");
    options.limits.configured.max_payload = 100;
    let server = Server::with(options, Users::default()).await;
    let mut reports = Reports::of(&server);
    let mut client = server.modern().await;
    client
        .send("HPUB x 32 101\r\nNATS/1.0\r\nNats-Trace-Dest: t\r\n\r\n")
        .await;
    client.expect("-ERR 'Maximum Payload Violation'\r\n").await;
    let error = "maximum payload exceeded";
    let refused = json!({"type": "in", "kind": 0, "acc": "$G", "subj": "x", "error": error});
    assert_eq!(reports.next().await.1, [refused]);
}

#[tokio::test]
async fn an_account_may_follow_what_is_traced_elsewhere() {
    let server = Server::start().await;
    let mut reports = Reports::of(&server);
    let mut client = server.modern().await;
    let sampled = publish("x", "Traceparent: 00-a-b-01\r\n", "");
    client.send(&sampled).await;
    client.sync().await;
    let setting = MessageTrace {
        destination: "t".to_owned(),
        sampling_percent: 100,
    };
    server.hub.router.set_message_trace("$G", Some(setting));
    client.send(&sampled).await;
    let (to, events) = reports.next().await;
    assert_eq!(to, "$G t");
    assert_eq!(
        events,
        [json!({"type": "in", "kind": 0, "acc": "$G", "subj": "x"})]
    );
    client
        .send(publish("x", "Traceparent: 00-a-b-00\r\n", ""))
        .await;
    client.sync().await;
    assert!(reports.0.try_recv().is_err());
}

#[tokio::test]
async fn a_message_is_followed_into_accounts_that_allow_it() {
    let user = |user, account| (user, account, PermissionRules::default());
    let users = Users {
        users: vec![user("a", "A"), user("b", "B")],
    };
    let server = Server::with(options("NTEST"), users).await;
    let export = |subject: &str, allow_trace| Export {
        kind: ShareKind::Service,
        subject: subject.to_owned(),
        access: Access::Public,
        responses: ResponseKind::Singleton,
        response_threshold: Duration::from_secs(1),
        latency: None,
        allow_trace,
    };
    let import = |subject: &str| Import {
        kind: ShareKind::Service,
        account: "B".to_owned(),
        subject: subject.to_owned(),
        local: None,
        share: false,
        allow_trace: false,
        activation: None,
    };
    let exports = Sharing {
        exports: vec![export("open", true), export("closed", false)],
        ..Sharing::default()
    };
    let imports = Sharing {
        imports: vec![import("open"), import("closed")],
        ..Sharing::default()
    };
    server.hub.router.set_sharing("B", exports);
    server.hub.router.set_sharing("A", imports);
    let to_closed = Mapping {
        source: "mapped".to_owned(),
        destinations: vec![Destination {
            subject: "closed".to_owned(),
            weight_percent: 100,
            cluster: None,
        }],
    };
    server.hub.router.set_mappings("A", &[to_closed]).unwrap();
    let mut reports = Reports::of(&server);
    let (mut a, mut b) = (login(&server, "a").await, login(&server, "b").await);
    b.send("SUB > 1\r\n").await;
    b.sync().await;

    a.send(publish("open", "Nats-Trace-Dest: t\r\n", "")).await;
    let import = |from: &str, to: &str| json!({"type": "si", "acc": "B", "from": from, "to": to});
    let events = reports.next().await.1;
    let egress = json!({"type": "eg", "kind": 0, "name": "b", "acc": "B", "sub": ">"});
    assert_eq!(events[1..], [import("open", "open"), egress]);

    a.send(publish("mapped", "Nats-Trace-Dest: t\r\n", ""))
        .await;
    let events = reports.next().await.1;
    let mapping = json!({"type": "sm", "to": "closed"});
    assert_eq!(events[1..], [mapping, import("closed", "closed")]);
    for (subject, destination) in [("open", "_R_."), ("closed", "trace disabled")] {
        assert!(b.line().await.starts_with(&format!("HMSG {subject} 1 ")));
        b.expect("NATS/1.0\r\n").await;
        assert!(b.line().await.starts_with("Nats-Request-Info: "));
        let line = b.line().await;
        assert!(
            line.starts_with(&format!("Nats-Trace-Dest: {destination}")),
            "{line}"
        );
        b.expect("\r\n\r\n").await;
    }
}

#[tokio::test]
async fn every_server_on_the_way_tells_its_part() {
    let first = Server::member("NA", &[]).await;
    let second = Server::member("NB", &[&first]).await;
    for server in [&first, &second] {
        let up = || server.hub.routes.peers().len() == 1;
        eventually("a route", up).await;
    }
    let (mut here, mut there) = (Reports::of(&first), Reports::of(&second));
    let mut reader = second.modern().await;
    reader.send("SUB x 1\r\n").await;
    reader.sync().await;
    let account = first.hub.router.account("$G");
    eventually("the other server's interest", || {
        first.hub.router.has_interest(&account, "x")
    })
    .await;
    let mut client = first.modern().await;
    let only = "Nats-Trace-Dest: t\r\nNats-Trace-Only: 1\r\n";
    for (headers, is_delivered) in [("Nats-Trace-Dest: t\r\n", true), (only, false)] {
        client.send(publish("x", headers, "hi")).await;
        let events = here.next().await.1;
        assert_eq!(
            events[1..],
            [json!({"type": "eg", "kind": 1, "name": "nb", "hop": "1"})]
        );
        let (to, events) = there.next().await;
        assert_eq!(to, "$G t");
        let expected = [
            json!({"type": "in", "kind": 1, "name": "na", "acc": "$G", "subj": "x"}),
            json!({"type": "eg", "kind": 0, "sub": "x"}),
        ];
        assert_eq!(events, expected);
        if is_delivered {
            reader
                .expect("HMSG x 1 51 53\r\nNATS/1.0\r\nNats-Trace-Dest: t\r\nNats-Trace-Hop: 1\r\n\r\nhi\r\n")
                .await;
        }
        reader.sync().await;
    }
}
