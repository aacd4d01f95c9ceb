//! JetStream domains across a leafnode link. `e2e/compatibility/links/domains` has the pairings with nats-server and the slow cases.

mod acks;
mod mqtt;
mod rewinds;

use std::path::Path;

use async_nats::jetstream::{self, Context, kv, stream};
use e2e::upgrade::api;
use e2e::{
    Broker, Cluster, Ledger, Setup, cluster_info, create_stream, free_port, read_stream,
    stream_config, until,
};
use futures::StreamExt as _;
use serde_json::{Value, json};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

/// A TCP proxy in front of a leafnode port.
pub struct Link {
    pub port: u16,
    is_up: watch::Sender<bool>,
}

impl Link {
    pub async fn to(target: u16) -> Link {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let (is_up, state) = watch::channel(true);
        tokio::spawn(async move {
            while let Ok((mut near, _)) = listener.accept().await {
                let mut state = state.clone();
                tokio::spawn(async move {
                    let carry = async {
                        let mut far = TcpStream::connect(("127.0.0.1", target)).await?;
                        tokio::io::copy_bidirectional(&mut near, &mut far).await
                    };
                    tokio::select! {
                        biased;
                        _ = state.wait_for(|is_up| !is_up) => {}
                        _ = carry => {}
                    }
                });
            }
        });
        Link { port, is_up }
    }

    pub fn set_up(&self, is_up: bool) {
        self.is_up.send_replace(is_up);
    }

    /// Makes a broker part of the domain `edge`, with this link as its remote.
    fn attach(&self, setup: &mut Setup, options: &str) {
        setup.set_jetstream_options("domain: edge");
        let url = format!("nats://127.0.0.1:{}", self.port);
        setup.extra += &format!("leafnodes {{ remotes: [{{ url: {url:?}\n{options} }}] }}\n");
    }
}

/// A hub and its leafnode port.
async fn start_hub(dir: &Path, jetstream: &str) -> (Broker, u16) {
    let (mut setup, port) = (Setup::alone("hub", dir), free_port());
    setup.set_jetstream_options(jetstream);
    setup.extra += &format!("leafnodes {{ listen: \"127.0.0.1:{port}\", no_advertise: true }}\n");
    (Broker::start(setup).await, port)
}

struct Pair {
    hub: Context,
    edge: Context,
    link: Link,
    /// The hub and the edge.
    brokers: [Broker; 2],
    _files: tempfile::TempDir,
}

impl Pair {
    async fn start(hub_jetstream: &str) -> Pair {
        let files = tempfile::tempdir().unwrap();
        let (hub, port) = start_hub(files.path(), hub_jetstream).await;
        let link = Link::to(port).await;
        let mut setup = Setup::alone("edge", files.path());
        link.attach(&mut setup, "");
        let edge = Broker::start(setup).await;
        Pair {
            hub: jetstream::new(hub.client().await),
            edge: jetstream::new(edge.client().await),
            link,
            brokers: [hub, edge],
            _files: files,
        }
    }
}

fn in_edge(name: &str) -> stream::Source {
    stream::Source {
        name: name.into(),
        external: Some(stream::External {
            api_prefix: "$JS.edge.API".into(),
            delivery_prefix: None,
        }),
        ..Default::default()
    }
}

/// Waits until the field of the stream's info at this JSON pointer is accepted.
async fn shows(context: &Context, stream: &str, pointer: &str, accept: impl Fn(&Value) -> bool) {
    until(&format!("{pointer} of {stream}"), async || {
        let info = context
            .request(format!("STREAM.INFO.{stream}"), &json!({}))
            .await;
        let info: Value = info.map_err(|error| error.to_string())?;
        match accept(info.pointer(pointer).unwrap_or(&Value::Null)) {
            true => Ok(()),
            false => Err(info.to_string()),
        }
    })
    .await;
}

fn says(text: &str) -> impl Fn(&Value) -> bool {
    move |error| error.to_string().contains(text)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bucket_is_used_through_its_domain() {
    let pair = Pair::start("domain: hub").await;
    let remote = jetstream::with_domain(pair.edge.client(), "hub");
    let config = kv::Config {
        bucket: "B".into(),
        ..Default::default()
    };
    let bucket = until("the bucket is created", async || {
        remote.create_key_value(config.clone()).await
    })
    .await;
    let mut changes = bucket.watch_with_history("key").await.unwrap();
    bucket.put("key", "value".into()).await.unwrap();
    assert_eq!(bucket.get("key").await.unwrap().unwrap(), "value");
    let change = tokio::time::timeout(e2e::DEADLINE, changes.next()).await;
    assert_eq!(change.unwrap().unwrap().unwrap().value, "value");
    assert!(pair.hub.get_key_value("B").await.is_ok());
    assert!(pair.edge.get_key_value("B").await.is_err());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: .ci/full test-slow"]
async fn an_edge_stores_while_offline_and_forwards_to_a_hub_without_a_domain() {
    let Pair {
        hub, edge, link, ..
    } = &Pair::start("").await;
    let outbox = stream::Config {
        retention: stream::RetentionPolicy::WorkQueue,
        ..stream_config("OUTBOX", 1)
    };
    create_stream(edge, &outbox).await;
    let all = stream::Config {
        sources: Some(vec![in_edge("OUTBOX")]),
        ..stream_config("ALL", 1)
    };
    create_stream(hub, &all).await;
    let ledger = Ledger::default();
    ledger.publish_all(edge, "outbox", 50).await;
    shows(hub, "ALL", "/state/messages", |count| count == 50).await;

    link.set_up(false);
    shows(
        hub,
        "ALL",
        "/sources/0/error",
        says("link to the origin is down"),
    )
    .await;
    // Any change of a stream makes the edge look for consumers whose copy is gone.
    create_stream(edge, &stream_config("OTHER", 1)).await;
    ledger.publish_all(edge, "outbox", 50).await;
    shows(edge, "OUTBOX", "/state/consumer_count", |count| count == 1).await;
    link.set_up(true);
    shows(edge, "OUTBOX", "/state/messages", |count| count == 0).await;
    ledger.check(&read_stream(hub, "ALL").await);
    shows(hub, "ALL", "/sources/0/error", Value::is_null).await;

    hub.update_stream(stream_config("ALL", 1)).await.unwrap();
    shows(edge, "OUTBOX", "/state/consumer_count", |count| count == 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mirror_reports_that_its_origin_was_recreated() {
    let Pair {
        hub, edge, link, ..
    } = &Pair::start("domain: hub").await;
    create_stream(edge, &stream_config("ORIGIN", 1)).await;
    let mirror = stream::Config {
        name: "MIRROR".into(),
        mirror: Some(in_edge("ORIGIN")),
        ..Default::default()
    };
    create_stream(hub, &mirror).await;
    Ledger::default().publish_all(edge, "origin", 5).await;
    shows(hub, "MIRROR", "/state/last_seq", |seq| seq == 5).await;

    link.set_up(false);
    shows(hub, "MIRROR", "/mirror/error", says("link")).await;
    edge.delete_stream("ORIGIN").await.unwrap();
    create_stream(edge, &stream_config("ORIGIN", 1)).await;
    Ledger::default().publish_all(edge, "origin", 9).await;
    link.set_up(true);
    shows(hub, "MIRROR", "/mirror/error", says("recreated")).await;
    assert_eq!(read_stream(hub, "MIRROR").await.messages.len(), 5);
}

#[tokio::test(flavor = "multi_thread")]
async fn copies_report_what_their_origin_removed_during_an_outage() {
    let pair = Pair::start("domain: hub").await;
    let (hub, edge) = (&pair.hub, pair.edge.client());
    let origins = [
        json!({"name": "TRIMMED", "max_msgs": 3}),
        json!({"name": "HISTORY", "max_msgs_per_subject": 1}),
        json!({"name": "DELETED"}),
    ];
    let sources = origins
        .each_ref()
        .map(|origin| json!({"name": origin["name"], "external": {"api": "$JS.edge.API"}}));
    let publish = async |count: usize| {
        for name in ["TRIMMED", "HISTORY", "DELETED"].repeat(count) {
            edge.request(name, "x".into()).await.unwrap();
        }
    };
    for origin in origins {
        let call = format!("STREAM.CREATE.{}", origin["name"].as_str().unwrap());
        api(&edge, &call, origin).await;
    }
    publish(1).await;
    let mut mirror = json!({"name": "MIRROR", "mirror": sources[0]});
    api(&hub.client(), "STREAM.CREATE.MIRROR", mirror.clone()).await;
    let all = json!({"name": "ALL", "sources": sources});
    api(&hub.client(), "STREAM.CREATE.ALL", all).await;
    shows(hub, "MIRROR", "/state/messages", |count| count == 1).await;
    shows(hub, "ALL", "/state/messages", |count| count == 3).await;

    pair.link.set_up(false);
    shows(hub, "MIRROR", "/mirror/error", says("link")).await;
    publish(9).await;
    api(&edge, "STREAM.MSG.DELETE.DELETED", json!({"seq": 2})).await;
    pair.link.set_up(true);
    shows(hub, "MIRROR", "/state/messages", |count| count == 4).await;
    shows(hub, "ALL", "/state/messages", |count| count == 4 + 2 + 9).await;

    let [hub, _edge] = pair.brokers;
    let broker = Broker::start(hub.kill().await).await;
    let hub = &broker.jetstream().await;
    let gap = json!({"first_seq": 2, "last_seq": 7, "missing": 6});
    shows(hub, "MIRROR", "/mirror/gap", |it| *it == gap).await;
    shows(hub, "ALL", "/sources", |sources| {
        let gaps = sources.as_array().into_iter().flatten();
        let gaps = gaps.filter_map(|it| Some((it["name"].as_str()?, it.get("gap")?)));
        gaps.eq([("TRIMMED", &gap)])
    })
    .await;
    let metrics = broker.page("/metrics").await.unwrap();
    let series =
        r#"weir_stream_origin_missing_messages{account="$G",stream="MIRROR",origin="TRIMMED"} 6"#;
    assert!(metrics.contains(series), "{metrics}");

    mirror["metadata"] = json!({"weir.clear-gaps": "1"});
    api(&hub.client(), "STREAM.UPDATE.MIRROR", mirror).await;
    shows(hub, "MIRROR", "/mirror", |it| {
        it.is_object() && it["gap"].is_null()
    })
    .await;
}

/// Waits until the broker has looked for consumers whose mirror or source is gone.
async fn await_sweep(context: &Context) {
    let client = context.client();
    let origin = json!({"name": "PROBE", "retention": "interest"});
    api(&client, "STREAM.CREATE.PROBE", origin).await;
    let mirror = json!({"name": "GONE", "mirror": {"name": "PROBE"}});
    api(&client, "STREAM.CREATE.GONE", mirror).await;
    shows(context, "PROBE", "/state/consumer_count", |it| it == 1).await;
    api(&client, "STREAM.DELETE.GONE", Value::Null).await;
    shows(context, "PROBE", "/state/consumer_count", |it| it == 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_origin_keeps_messages_for_a_leafnode_when_neither_has_a_domain() {
    let files = tempfile::tempdir().unwrap();
    let (mut hub, port) = (Setup::alone("hub", files.path()), free_port());
    hub.extra += &format!("leafnodes {{ listen: \"127.0.0.1:{port}\", no_advertise: true }}\n");
    hub.extra += "mappings { \"$JS.hub.API.>\": \"$JS.API.>\" }\n";
    let hub = Broker::start(hub).await;
    let link = Link::to(port).await;
    let mut edge = Setup::alone("edge", files.path());
    let url = format!("nats://127.0.0.1:{}", link.port);
    edge.extra += &format!("leafnodes {{ remotes: [{{ url: {url:?} }}] }}\n");
    let edge = Broker::start(edge).await;
    let (hub, edge) = (&hub.jetstream().await, &edge.jetstream().await);
    let origin = json!({"name": "O", "subjects": ["o"], "retention": "interest"});
    api(&hub.client(), "STREAM.CREATE.O", origin).await;
    let mirror = json!({"name": "M", "mirror": {"name": "O", "external": {"api": "$JS.hub.API"}}});
    api(&edge.client(), "STREAM.CREATE.M", mirror).await;
    shows(hub, "O", "/state/consumer_count", |count| count == 1).await;

    link.set_up(false);
    await_sweep(hub).await;
    Ledger::default().publish_all(hub, "o", 5).await;
    link.set_up(true);
    shows(edge, "M", "/state/messages", |count| count == 5).await;
    api(&edge.client(), "STREAM.DELETE.M", Value::Null).await;
    shows(hub, "O", "/state/consumer_count", |count| count == 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_origin_keeps_messages_for_a_copy_that_is_restored_later() {
    let pair = Pair::start("domain: hub").await;
    let (hub, client) = (&pair.hub, &pair.hub.client());
    let origin = json!({"name": "O", "subjects": ["o"], "retention": "interest"});
    api(client, "STREAM.CREATE.O", origin).await;
    let mirror = json!({"name": "M", "mirror": {"name": "O"}});
    api(client, "STREAM.CREATE.M", mirror.clone()).await;
    shows(hub, "O", "/state/consumer_count", |count| count == 1).await;
    let mut chunks = client.subscribe("backup").await.unwrap();
    let backup = api(
        client,
        "STREAM.SNAPSHOT.O",
        json!({"deliver_subject": "backup"}),
    )
    .await;
    let mut parts = Vec::new();
    while parts
        .last()
        .is_none_or(|last: &bytes::Bytes| !last.is_empty())
    {
        let chunk = tokio::time::timeout(e2e::DEADLINE, chunks.next()).await;
        let chunk = chunk.unwrap().unwrap();
        if let Some(reply) = chunk.reply {
            client.publish(reply, "".into()).await.unwrap();
        }
        parts.push(chunk.payload);
    }
    for name in ["O", "M"] {
        api(client, &format!("STREAM.DELETE.{name}"), Value::Null).await;
    }

    let request = json!({"config": backup["config"], "state": backup["state"]});
    let restore = api(client, "STREAM.RESTORE.O", request).await;
    let subject = restore["deliver_subject"].as_str().unwrap();
    for part in parts {
        client.request(subject.to_owned(), part).await.unwrap();
    }
    await_sweep(hub).await;
    Ledger::default().publish_all(hub, "o", 5).await;
    api(client, "STREAM.CREATE.M", mirror).await;
    shows(hub, "M", "/state/messages", |count| count == 5).await;
    api(client, "STREAM.DELETE.M", Value::Null).await;
    shows(hub, "O", "/state/consumer_count", |count| count == 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn leadership_moves_to_the_server_whose_remote_is_up() {
    let files = tempfile::tempdir().unwrap();
    let (_hub, port) = start_hub(files.path(), "domain: hub").await;
    let mut setups = Cluster::setups(3, files.path());
    let mut links = Vec::new();
    for setup in &mut setups {
        let link = Link::to(port).await;
        link.attach(setup, "jetstream_cluster_migrate: true");
        links.push(link);
    }
    let cluster = Cluster::start_with(setups).await;
    let context = cluster.jetstream().await;
    create_stream(&context, &stream_config("S", 3)).await;
    let linked = (cluster.settled(&context, "S").await + 1) % 3;
    for (number, link) in links.iter().enumerate() {
        link.set_up(number == linked);
    }
    until("the linked server leads", async || {
        let leader = cluster_info(&context, "S").await?.leader;
        match leader
            .as_deref()
            .filter(|name| !name.is_empty())
            .map(|name| cluster.number(name))
        {
            Some(number) if number == linked => Ok(()),
            _ => Err(format!("{leader:?} leads")),
        }
    })
    .await;

    links[linked].set_up(false);
    Ledger::default().publish_all(&context, "s", 10).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_oversized_message_stalls_a_mirror_whose_consumer_has_no_acks() {
    let mut pair = Pair::start("domain: hub").await;
    let original = pair.brokers[0].setup.extra.clone();
    pair.brokers[0].reconfigure(&format!("{original}max_payload: 4096"));
    pair.brokers[0].logs("Reloaded server configuration").await;
    let (hub, edge) = (&pair.hub, &pair.edge);
    create_stream(edge, &stream_config("LOG", 1)).await;
    for size in [1, 100_000, 1] {
        let ack = edge.publish("log", vec![0; size].into()).await;
        ack.unwrap().await.unwrap();
    }
    let mirror = stream::Config {
        name: "COPY".into(),
        mirror: Some(in_edge("LOG")),
        ..Default::default()
    };
    create_stream(hub, &mirror).await;
    let names_size = says("message 2 of the origin has 100000 bytes");
    shows(hub, "COPY", "/mirror/error", names_size).await;
    shows(hub, "COPY", "/state/last_seq", |seq| seq == 1).await;

    pair.brokers[0].reconfigure(&original);
    shows(hub, "COPY", "/state/messages", |count| count == 3).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_oversized_message_stalls_its_source_until_the_hub_accepts_it() {
    let mut pair = Pair::start("domain: hub").await;
    let original = pair.brokers[0].setup.extra.clone();
    pair.brokers[0].reconfigure(&format!("{original}max_payload: 4096"));
    pair.brokers[0].logs("Reloaded server configuration").await;
    let (hub, edge) = (&pair.hub, &pair.edge);
    let outbox = stream::Config {
        retention: stream::RetentionPolicy::WorkQueue,
        ..stream_config("OUTBOX", 1)
    };
    create_stream(edge, &outbox).await;
    for size in [1, 100_000, 1] {
        let ack = edge.publish("outbox", vec![0; size].into()).await;
        ack.unwrap().await.unwrap();
    }
    let all = stream::Config {
        sources: Some(vec![in_edge("OUTBOX")]),
        ..stream_config("ALL", 1)
    };
    create_stream(hub, &all).await;
    shows(
        hub,
        "ALL",
        "/sources/0/error",
        says("message 2 of the origin has 100000 bytes"),
    )
    .await;
    shows(hub, "ALL", "/state/messages", |count| count == 1).await;

    pair.brokers[0].reconfigure(&original);
    shows(hub, "ALL", "/state/messages", |count| count == 3).await;
    shows(edge, "OUTBOX", "/state/messages", |count| count == 0).await;
    shows(hub, "ALL", "/sources/0/error", Value::is_null).await;
    assert!(!pair.brokers[0].log().contains("Leafnode connection closed"));
}
