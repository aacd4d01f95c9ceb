//! What has to work between any two connected places.

use std::time::Duration;

use e2e::raw::{Client, Message, unique};
use e2e::until;
use serde_json::{Value, json};
use tokio::time::timeout;

use crate::delivery::Subscriber;
use crate::delivery::Want::{Each, Never, OneOf};
use crate::lab::Lab;

const REQUESTS: usize = 5;
/// More than one block of compression and one WebSocket frame.
const LARGE_BYTES: usize = 300_000;
const HEADERS: &str = "NATS/1.0\r\nOne: 1\r\nOne: again\r\nTwo: 2\r\n\r\n";
/// Until a request is repeated that met stale interest.
const RETRY: Duration = Duration::from_millis(250);

/// Every kind of traffic, in both directions.
pub async fn exchange(lab: &Lab, one: &str, other: &str) {
    for (from, to) in [(one, other), (other, one)] {
        publish(lab, from, to).await;
        let service = unique("service");
        request(lab, from, &service, &lab.subscribe(to, &service).await).await;
        let service = unique("service");
        let member = lab.subscribe(to, &format!("{service} q")).await;
        request(lab, from, &service, &member).await;
        member.unsubscribe().await;
        no_responders(&lab.client(from).await, &service).await;
    }
}

async fn publish(lab: &Lab, from: &str, to: &str) {
    let root = unique("t");
    let subject = format!("{root}.x");
    let literal = lab.subscribe(to, &subject).await;
    let wildcard = lab.subscribe(to, &format!("{root}.>")).await;
    let local = lab.subscribe(from, &subject).await;
    let other = lab.subscribe(to, &format!("{root}.y")).await;
    let first = lab.subscribe(to, &format!("{root}.* q")).await;
    let second = lab.subscribe(to, &format!("{subject} q")).await;
    let group = OneOf(vec![&first, &second]);
    let wants = [
        Each(&literal),
        Each(&wildcard),
        Each(&local),
        Never(&other),
        group,
    ];
    lab.delivers(from, &subject, wants).await;

    let publisher = lab.client(from).await;
    let large: String = (0..LARGE_BYTES / 6).map(|n| format!("{n:05} ")).collect();
    for (headers, payload) in [
        (HEADERS, "text"),
        (HEADERS, ""),
        ("", ""),
        (HEADERS, &large),
    ] {
        publisher.publish(&subject, "", headers, payload).await;
        let is_it = |it: &Message| it.headers == headers && it.payload == payload;
        let message = literal.client.message("the same message", is_it).await;
        assert_eq!(message.subject, subject);
    }
}

/// Waits until `responder` is reachable. Then no reply may be lost, although each inbox is as new as its request.
/// Returns the last request as the responder saw it.
pub async fn request(lab: &Lab, from: &str, subject: &str, responder: &Subscriber) -> Message {
    let responder = &responder.client;
    let round_trip = async |requester: &Client| {
        let inbox = unique("_INBOX");
        let size = inbox.len();
        let ask = requester.send(format!(
            "SUB {inbox} {inbox}\r\nPUB {subject} {inbox} {size}\r\n{inbox}\r\n"
        ));
        let answer = async {
            let request = responder.message("request", |it| it.payload == inbox).await;
            responder.publish(&request.reply, "", "", "reply").await;
            request
        };
        let ((), request) = tokio::join!(ask, answer);
        let reply = requester.message("reply", |it| it.sid == inbox).await;
        assert!(
            reply.subject == inbox && reply.payload == "reply",
            "{reply:?}"
        );
        request
    };
    let what = format!("{} answers {subject} from {from}", responder.user);
    let mut patience = RETRY;
    let mut last = until(&what, async || {
        let requester = lab.client(from).await;
        patience += RETRY / 4;
        timeout(patience, round_trip(&requester)).await
    })
    .await;
    let requester = lab.client(from).await;
    for _ in 0..REQUESTS {
        last = round_trip(&requester).await;
    }
    assert_eq!(requester.messages().len(), REQUESTS, "replies to {from}");
    last
}

/// Waits until the requester's server knows that nobody listens.
pub async fn no_responders(requester: &Client, subject: &str) {
    let what = format!("{} learns that {subject} has no responders", requester.user);
    let status = until(&what, async || {
        timeout(RETRY, requester.request(subject, "", "")).await
    })
    .await;
    assert!(status.headers.starts_with(b"NATS/1.0 503"), "{status:?}");
}

/// Notes the reports of a traced message that passes `servers` servers on its way to `to`.
pub async fn trace(lab: &Lab, from: &str, to: &str, servers: usize) {
    let reports = lab.subscribe(from, "reports").await;
    let subscriber = lab.subscribe(to, "traced").await;
    lab.delivers(from, "traced", [Each(&subscriber)]).await;
    lab.delivers(to, "reports", [Each(&reports)]).await;
    let publisher = lab.client(from).await;
    for only in ["", "Nats-Trace-Only: true\r\n"] {
        let before = reports.client.messages().len();
        let headers = format!("NATS/1.0\r\nNats-Trace-Dest: reports\r\n{only}\r\n");
        publisher.publish("traced", "", headers, "traced").await;
        let mut all = until("every server reports", async || {
            let all: Vec<String> = reports
                .client
                .messages_after(before)
                .iter()
                .map(summary)
                .collect();
            if all.len() == servers {
                Ok(all)
            } else {
                Err(all)
            }
        })
        .await;
        all.sort();
        all.into_iter().for_each(|report| lab.note(report));
    }
    lab.delivers(from, "traced", [Each(&subscriber)]).await;
    let mut delivered = subscriber.client.messages();
    delivered.retain(|it| it.payload == "traced");
    assert_eq!(delivered.len(), 1, "{delivered:?}");
}

/// A trace report without times and connection numbers.
fn summary(message: &Message) -> String {
    let report = message.json();
    let step = |it: &Value| {
        json!([
            it["type"], it["kind"], it["name"], it["acc"], it["subj"], it["hop"], it["sub"]
        ])
    };
    let steps: Vec<Value> = report["events"]
        .as_array()
        .into_iter()
        .flatten()
        .map(step)
        .collect();
    let hop = &report["request"]["header"]["Nats-Trace-Hop"];
    json!([report["server"]["name"], report["hops"], hop, steps]).to_string()
}
