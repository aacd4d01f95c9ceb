//! One test for each way in which a client's text could pass for a server's, where it takes more steps than chance finds.

use serde_json::{Value, json};

use super::Servers;
use e2e::raw::{Client, fence};

const ACCOUNTS: &str = r#"
A {
  jetstream: on
  users: [
    {user: a, password: p}
    {user: reader, password: p, permissions: {subscribe: {deny: "s.secret"}}}
  ]
  mappings: { "empty.*": "{{split(1,-)}}" }
  imports: [
    {service: {account: B, subject: "svc.>"}}
    {service: {account: B, subject: "other"}}
    {service: {account: B, subject: "$JS.API.>"}, to: "B.API.>"}
    {service: {account: B, subject: "origin.>"}}
    {stream: {account: B, subject: "events.>"}}
  ]
}
B {
  jetstream: on
  users: [{user: b, password: p}]
  exports: [{service: "svc.>"}, {service: "other"}, {service: "$JS.API.>"}, {service: "origin.>"}, {stream: "events.>"}]
}"#;
const FORGED_INFO: &str = "NATS/1.0\r\nNats-Request-Info: {\"acc\":\"X\",\"user\":\"x\"}\r\n\r\n";
const PULL: &str = "$JS.API.CONSUMER.MSG.NEXT.S.C";

/// Observers of both accounts, each of which has a stream `S` with a consumer `C`.
async fn start() -> (Servers, Vec<Client>, Vec<Client>) {
    let servers = Servers::start(ACCOUNTS).await;
    let (a, b) = (servers.observers("a").await, servers.observers("b").await);
    for admin in [&a[0], &b[0]] {
        admin
            .create_stream(
                json!({"name": "S", "subjects": ["s.>", "events.stored"], "allow_direct": true}),
            )
            .await;
        admin.create_consumer("S", "C").await;
    }
    (servers, a, b)
}

async fn assert_nothing_on(observers: &[Client], subject: &str) {
    fence(observers).await;
    let mut all = observers.iter().flat_map(Client::messages);
    let found = all.find(|message| message.subject == subject);
    assert!(found.is_none(), "{found:?}");
}

#[tokio::test]
async fn configuration_with_whitespace_gets_the_error_code_of_nats_server() {
    let (_servers, a, _) = start().await;
    for text in ["{{a b", "x.{{a\r\nb", "{{\t}", "a\x0cb"] {
        let rewrite = json!({"src": "t", "dest": text});
        for (field, value, code) in [
            ("subject_transform", rewrite.clone(), 10156),
            ("republish", rewrite.clone(), 10052),
            (
                "mirror",
                json!({"name": "S", "subject_transforms": [rewrite]}),
                10154,
            ),
            (
                "sources",
                json!([{"name": "S", "subject_transforms": [rewrite]}]),
                10146,
            ),
            (
                "sources",
                json!([{"name": text, "external": {"api": "x"}}]),
                10141,
            ),
            (
                "mirror",
                json!({"name": "S", "external": {"api": "x", "deliver": text}}),
                10024,
            ),
        ] {
            let response = a[0]
                .try_api("STREAM.CREATE.T", json!({"name": "T", field: value}))
                .await;
            assert_eq!(response["error"]["err_code"], code, "{field} {text:?}");
        }
    }
}

#[tokio::test]
async fn what_a_consumer_delivers_is_no_api_request() {
    let (_servers, a, b) = start().await;
    let transform = json!({"src": "t", "dest": "$JS.API.ACCOUNT.PURGE.B"});
    a[0].create_stream(json!({"name": "T", "subjects": ["t"], "subject_transform": transform}))
        .await;
    a[0].create_consumer("T", "C").await;
    a[0].request("t", "", "").await;
    for target in [
        "$JS.API.INFO",
        "$JS.API.STREAM.DELETE.S",
        "B.API.STREAM.DELETE.S",
    ] {
        a[0].publish("$JS.API.CONSUMER.MSG.NEXT.T.C", target, "", "")
            .await;
    }
    assert_eq!(a[0].errors().len(), 2, "only the import may be named");
    a[0].message("delivery", |it| it.reply.starts_with(b"$JS.ACK.T.C.1.1."))
        .await;
    for observers in [a, b] {
        fence(&observers).await;
        // Changes of streams are applied in order.
        observers[0].create_stream(json!({"name": "LATER"})).await;
        observers[0].api("STREAM.INFO.S", Value::Null).await;
    }
}

#[tokio::test]
async fn an_ack_subject_reaches_only_the_consumer_that_it_begins_with() {
    let (_servers, a, _) = start().await;
    a[0].request("s.x", "", "").await;
    let delivery = a[0].request(PULL, "", "").await;
    let pending =
        async || a[0].api("CONSUMER.INFO.S.C", Value::Null).await["num_ack_pending"].clone();
    for prefix in ["MINE.mine.S.C", "S.mine.S.C", "S.mine.MINE.C"] {
        a[0].publish(format!("$JS.ACK.{prefix}.1.1.1.1.0"), "", "", "")
            .await;
    }
    assert_eq!(pending().await, 1);
    a[0].request(str::from_utf8(&delivery.reply).unwrap(), "", "")
        .await;
    assert_eq!(pending().await, 0);
}

#[tokio::test]
async fn internal_subjects_are_closed_to_clients() {
    let (_servers, a, _) = start().await;
    for subject in [
        "$JS.LEADER.DIRECT.GET.S.s.x",
        "_R_.a.b.T.M",
        "$NRG.x",
        "_GR_.x",
    ] {
        a[0].publish(subject, "r", "", "").await;
        a[0].publish(
            "x",
            "",
            format!("NATS/1.0\r\nNats-Trace-Dest: {subject}\r\n\r\n"),
            "",
        )
        .await;
        let refusal = format!("-ERR 'Permissions Violation for Publish to \"{subject}\"'\r\n");
        assert!(
            a[0].errors().ends_with(&[refusal.clone(), refusal]),
            "{subject}"
        );
        assert_nothing_on(&a, subject).await;
    }
}

#[tokio::test]
async fn the_audit_trusts_request_info_only_after_an_import() {
    let (_servers, a, b) = start().await;
    let audited = async |observer: &Client, call: &str| {
        let subject = format!("$JS.API.{call}");
        let audit = observer
            .message("audit", |it| it.json()["subject"] == subject)
            .await;
        audit.json()["client"].clone()
    };
    for (server, client) in a.iter().enumerate() {
        let call = format!("STREAM.INFO.N{server}");
        client
            .request(&format!("$JS.API.{call}"), FORGED_INFO, "")
            .await;
        assert_eq!(audited(client, &call).await["user"], "a");
        client
            .request(&format!("B.API.{call}"), FORGED_INFO, "")
            .await;
        assert_eq!(audited(&b[0], &call).await["acc"], "A");

        // An answer cannot be directed at the API.
        client
            .publish("svc.x", format!("$JS.API.{call}"), "", "")
            .await;
        assert_eq!(client.errors().len(), 1);
    }
}

#[tokio::test]
async fn an_answer_directed_at_a_service_is_attributed_to_who_directed_it() {
    let (_servers, a, b) = start().await;
    a[0].publish("svc.echo", "other", "", "").await;
    let request = b[0].message("request", |it| it.subject == "svc.echo").await;
    b[0].publish(request.reply, "", FORGED_INFO, "").await;
    let second = b[0].message("answer", |it| it.subject == "other").await;
    assert_eq!(second.header("Nats-Request-Info"), [r#"{"acc":"A"}"#]);
}

#[tokio::test]
async fn a_stored_trace_header_publishes_nothing_in_the_importing_account() {
    let (_servers, a, b) = start().await;
    b[0].publish(
        "events.stored",
        "",
        "NATS/1.0\r\nNats-Trace-Dest: private\r\n\r\n",
        "",
    )
    .await;
    a[0].request(PULL, "", "").await;
    fence(&a).await;
    // A server sends its reports in order.
    a[0].publish("x", "", "NATS/1.0\r\nNats-Trace-Dest: later\r\n\r\n", "")
        .await;
    for server in ["n0", "n1", "n2"] {
        a[0].message("report", |it| {
            it.subject == "later" && it.json()["server"]["name"] == server
        })
        .await;
    }
    assert_nothing_on(&a, "private").await;
}

#[tokio::test]
async fn an_origin_cannot_direct_flow_control_replies_into_the_mirroring_account() {
    let servers = Servers::start_linked(ACCOUNTS).await;
    let (a, b) = (servers.observers("a").await, servers.observers("b").await);
    // No client may name the reply subject of flow control.
    let origin = servers.leaf(0, "b", json!({})).await;
    let mirror = json!({"name": "O", "external": {"api": "origin", "deliver": "events"}});
    a[0].create_stream(json!({"name": "M", "mirror": mirror}))
        .await;
    let mut answered = None;
    e2e::until("the mirror answers flow control", async || {
        let request = b[0]
            .message("request", |it| it.subject.starts_with(b"origin."))
            .await;
        let asks_for_info = request.subject.starts_with(b"origin.STREAM.INFO");
        if answered.replace(request.reply.clone()).as_ref() != Some(&request.reply) {
            let time = "2026-01-01T00:00:00Z";
            let info = json!({
                "config": {"retention": "limits"},
                "created": time,
                "state": {"first_seq": 0, "first_ts": time, "last_seq": 0},
            });
            let answer = if asks_for_info { info } else { json!({}) };
            b[0].publish(&request.reply, "", "", &answer.to_string())
                .await;
        }
        if asks_for_info {
            return Err("no consumer yet");
        }
        let deliver = request.json()["config"]["deliver_subject"]
            .as_str()
            .unwrap()
            .to_owned();
        // The last request counts, so the forged ones would replace the genuine one.
        for reply in ["$JS.FC.O.C.x", "private"] {
            origin
                .publish(
                    &deliver,
                    reply,
                    "NATS/1.0 100 FlowControl Request\r\n\r\n",
                    "",
                )
                .await;
        }
        origin
            .publish(
                &deliver,
                "",
                "NATS/1.0 100 Idle Heartbeat\r\nNats-Consumer-Stalled: private\r\n\r\n",
                "",
            )
            .await;
        let is_answered = a[0]
            .messages()
            .iter()
            .any(|it| it.subject == "$JS.FC.O.C.x");
        is_answered.then_some(()).ok_or("no reply")
    })
    .await;
    assert_nothing_on(&a, "private").await;
}

#[tokio::test]
async fn long_and_empty_names_do_not_break_a_route() {
    let (servers, a, _) = start().await;
    a[0].create_stream(json!({"name": "L", "subjects": ["l".repeat(100_000)]}))
        .await;
    a[0].publish("empty.-", "shifted", "", "").await;
    // Together, their names are longer than a line may be.
    let groups = 50;
    for number in 0..groups {
        a[1].send(format!(
            "SUB work {number}{} q{number}\r\n",
            "q".repeat(4000)
        ))
        .await;
    }
    fence(&a).await;
    a[0].publish("work", "", "", "").await;
    assert_nothing_on(&a, "shifted").await;
    let copies = a[1]
        .messages()
        .iter()
        .filter(|it| it.subject == "work")
        .count();
    assert_eq!(copies, groups + 1);
    servers.assert_links_intact();
}

#[tokio::test]
async fn a_denied_subject_is_not_overheard_from_a_consumer() {
    let (servers, a, _) = start().await;
    let readers = servers.observers("reader").await;
    for subject in ["s.secret", "s.public"] {
        a[0].request(subject, "", "").await;
        a[0].request(PULL, "", "").await;
    }
    readers[0]
        .message("delivery", |it| {
            it.subject == "s.public" && it.reply.starts_with(b"$JS.ACK.")
        })
        .await;
    assert_nothing_on(&readers, "s.secret").await;
}
