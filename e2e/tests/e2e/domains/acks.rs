//! Two edges mirror one origin under the same names, so their deliveries have the same sequences and timestamps. Workers at
//! the edges and at the hub respond to them at random, and a model says what each consumer still has pending.

use std::collections::BTreeSet;
use std::path::Path;

use e2e::raw::{Client, fence};
use e2e::{Broker, Setup, until};
use rand::{RngExt, SeedableRng, rngs::StdRng};
use serde_json::{Value, json};

use super::start_hub;

const DOMAINS: [&str; 2] = ["a", "b"];
/// The position of the hub's client, after those of the edges.
const HUB: usize = 2;
const MESSAGES: u64 = 12;
const HOUR_NS: u64 = 3_600_000_000_000;
/// Each response, and whether it finishes its message.
const RESPONSES: [(&str, bool); 5] = [
    ("+ACK", true),
    ("+TERM", true),
    (r#"+NXT {"batch":1,"no_wait":true}"#, true),
    ("+WPI", false),
    ("-NAK 1h", false),
];

async fn start_edge(domain: &str, dir: &Path, hub_port: u16) -> Broker {
    let mut setup = Setup::alone(domain, dir);
    setup.set_jetstream_options(&format!("domain: {domain}"));
    let url = format!("nats://127.0.0.1:{hub_port}");
    setup.extra += &format!("leafnodes {{ remotes: [{{ url: {url:?} }}] }}\n");
    let edge = Broker::start(setup).await;
    until("the newest feature level", async || {
        let level = edge.metric("weir_feature_level").await;
        let supported = edge.metric("weir_feature_level_supported").await;
        level.filter(|_| level == supported).ok_or(level)
    })
    .await;
    edge
}

/// A client of each edge and one of the hub, once all links are up.
async fn connect(edges: &[Broker], hub: &Broker) -> Vec<Client> {
    let mut clients = Vec::new();
    for broker in edges.iter().chain([hub]) {
        let client = Client::connect(broker.setup.client_port, "").await;
        client.send("SUB fence.* fence\r\n").await;
        clients.push(client);
    }
    fence(&clients).await;
    clients
}

/// Waits until a field of an API response has this value.
async fn reports(client: &Client, call: &str, pointer: &str, expected: u64) {
    until(&format!("{pointer} is {expected}"), async || {
        let info = client.try_api(call, Value::Null).await;
        match info.pointer(pointer).and_then(Value::as_u64) == Some(expected) {
            true => Ok(()),
            false => Err(info),
        }
    })
    .await;
}

async fn ignored_acks(edge: &Broker) -> u64 {
    let page = edge.page("/metrics").await.unwrap();
    let series = page
        .lines()
        .filter(|line| line.starts_with("weir_consumer_ignored_acks_total{"));
    let values = series.map(|line| line.rsplit(' ').next().unwrap().parse::<u64>());
    values.map(Result::unwrap).sum()
}

/// Responds to a delivery, and waits until its own consumer has replied and the other edge's has ignored it.
async fn respond(worker: &Client, other: &Broker, subject: &str, response: &str) {
    let before = ignored_acks(other).await;
    let reply = worker.request(subject, "", response).await;
    assert!(!reply.headers.starts_with(b"NATS/1.0 503"), "{subject}");
    until("the other edge has ignored the ack", async || {
        let count = ignored_acks(other).await;
        (count == before + 1).then_some(()).ok_or(count)
    })
    .await;
}

/// Creates the mirror and its consumer at an edge.
async fn declare(client: &Client, ack_policy: &str) {
    let origin = json!({"name": "ORIGIN", "external": {"api": "$JS.hub.API"}});
    let mirror = json!({"name": "M", "mirror": origin});
    client.create_stream(mirror).await;
    reports(client, "STREAM.INFO.M", "/state/messages", MESSAGES).await;
    let config = json!({"durable_name": "c", "ack_policy": ack_policy, "ack_wait": HOUR_NS});
    let body = json!({"stream_name": "M", "config": config});
    client.api("CONSUMER.CREATE.M.c", body).await;
}

async fn play(seed: u64, ack_policy: &str, restarts: bool) {
    let mut rng = StdRng::seed_from_u64(seed);
    let files = tempfile::tempdir().unwrap();
    let (hub, port) = start_hub(files.path(), "domain: hub").await;
    let mut edges = Vec::new();
    for domain in DOMAINS {
        edges.push(start_edge(domain, files.path(), port).await);
    }
    let mut clients = connect(&edges, &hub).await;
    clients[HUB].create_stream(json!({"name": "ORIGIN"})).await;
    for _ in 0..MESSAGES {
        clients[HUB].request("ORIGIN", "", "job").await;
    }
    for client in &clients[..HUB] {
        declare(client, ack_policy).await;
    }
    fence(&clients).await;

    let mut deliveries = Vec::new();
    for (site, domain) in DOMAINS.into_iter().enumerate() {
        for seq in 1..=MESSAGES {
            let worker = if rng.random_bool(0.5) { site } else { HUB };
            let api = match worker {
                HUB => format!("$JS.{domain}.API"),
                _ => "$JS.API".to_owned(),
            };
            let pull = format!("{api}.CONSUMER.MSG.NEXT.M.c");
            let delivery = clients[worker].request(&pull, "", "1").await;
            let subject = String::from_utf8(delivery.reply.to_vec()).unwrap();
            assert!(subject.starts_with("$JS.ACK.M.c."), "{subject}");
            if seq == MESSAGES {
                // The confirmation shows that the deliveries are stored.
                respond(&clients[worker], &edges[1 - site], &subject, "+WPI").await;
            }
            deliveries.push((site, worker, seq, subject));
        }
    }
    if restarts {
        for edge in std::mem::take(&mut edges) {
            edges.push(Broker::start(edge.kill().await).await);
        }
        clients = connect(&edges, &hub).await;
        for client in &clients[..HUB] {
            reports(client, "CONSUMER.INFO.M.c", "/num_ack_pending", MESSAGES).await;
        }
        fence(&clients).await;
    }

    let mut pending = DOMAINS.map(|_| BTreeSet::from_iter(1..=MESSAGES));
    while !deliveries.is_empty() {
        let chosen = rng.random_range(0..deliveries.len());
        let (site, worker, seq, subject) = deliveries.swap_remove(chosen);
        let (response, finishes) = RESPONSES[rng.random_range(0..RESPONSES.len())];
        respond(&clients[worker], &edges[1 - site], &subject, response).await;
        if finishes {
            pending[site].retain(|it| *it > seq || (*it < seq && ack_policy == "explicit"));
        }
        for (client, expected) in clients.iter().zip(&pending) {
            let count = expected.len() as u64;
            reports(client, "CONSUMER.INFO.M.c", "/num_ack_pending", count).await;
        }
    }

    fence(&clients).await;
    for client in &clients {
        let mut inboxes = BTreeSet::new();
        for reply in client.messages().into_iter().filter(|it| it.sid != "fence") {
            let is_first = inboxes.insert(reply.sid.to_vec());
            assert!(is_first, "seed {seed}: a second reply: {:?}", reply.headers);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_ack_reaches_only_the_mirror_that_delivered_its_message() {
    play(0, "explicit", false).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: .ci/full test-slow"]
async fn acks_stay_with_their_mirror_under_each_policy_and_across_restarts() {
    for seed in 1..=3 {
        for ack_policy in ["explicit", "all"] {
            play(seed, ack_policy, seed > 1).await;
        }
    }
}
