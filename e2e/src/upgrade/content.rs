//! What an old release writes into every fixture, and how a later release must carry on with it.

use async_nats::jetstream::{self, kv, object_store};
use async_nats::{Client, HeaderMap, Message};
use bytes::Bytes;
use futures::StreamExt as _;
use serde_json::{Value, json};
use tokio::io::AsyncReadExt as _;

use super::{api, try_api};
use crate::{DEADLINE, until};

/// For windows and timeouts that must not run out while a fixture is in use.
pub(super) const FIFTY_YEARS_NS: i64 = 50 * 365 * 86_400 * 1_000_000_000;
const EVENTS: u64 = 12;
/// Accepted at feature level 1, because the token starts like a function.
const UNSAFE_SUBJECT: &str = "odd.{{a b\tc\r\nPING\r\n";
const ESCAPED_SUBJECT: &str = "odd.{{a%20b%09c%0D%0APING%0D%0A";
/// Its replacement in releases that refuse it.
const SAFE_SUBJECT: &str = "odd.safe";
const INVALID_TRANSFORM: &str = r#""err_code":10156"#;

fn object() -> Vec<u8> {
    (0..3000u32).map(|index| (index % 251) as u8).collect()
}

/// Publishes to a stream and returns the acknowledgement. Retries only while no stream listens.
pub async fn publish(
    client: &Client,
    subject: &str,
    headers: &[(&str, &str)],
    payload: impl Into<Bytes>,
) -> Value {
    let mut map = HeaderMap::new();
    for (name, value) in headers {
        map.append(*name, *value);
    }
    let payload = payload.into();
    let request = || {
        async_nats::Request::new()
            .headers(map.clone())
            .payload(payload.clone())
            .timeout(None)
    };
    let ack = until(subject, async || {
        client.send_request(subject.to_owned(), request()).await
    })
    .await;
    let ack: Value = serde_json::from_slice(&ack.payload).expect("an acknowledgement");
    assert!(ack.get("error").is_none(), "{subject}: {ack}");
    ack
}

/// The next message of a pull consumer, named `STREAM.CONSUMER`.
pub(super) async fn pull(client: &Client, consumer: &str) -> Message {
    until(consumer, async || {
        let inbox = client.new_inbox();
        let mut replies = client.subscribe(inbox.clone()).await.expect("subscribed");
        let subject = format!("$JS.API.CONSUMER.MSG.NEXT.{consumer}");
        let request = json!({"batch": 1, "expires": DEADLINE.as_nanos() as u64});
        client
            .publish_with_reply(subject, inbox, request.to_string().into())
            .await
            .expect("sent");
        let message = replies.next().await.expect("a reply");
        message.status.map_or(Ok(message), Err)
    })
    .await
}

pub(super) async fn acknowledge(client: &Client, message: Message, how: &str) {
    let subject = message.reply.expect("an ack subject");
    until("the ack is confirmed", async || {
        client.request(subject.clone(), how.to_owned().into()).await
    })
    .await;
}

pub(super) async fn create_stream(client: &Client, mut config: Value, replicas: usize) {
    config["num_replicas"] = replicas.into();
    let call = format!("STREAM.CREATE.{}", config["name"].as_str().expect("a name"));
    api(client, &call, config).await;
}

pub(super) async fn create_consumer(client: &Client, stream: &str, name: &str, mut config: Value) {
    config["durable_name"] = name.into();
    config["ack_policy"] = "explicit".into();
    config["ack_wait"] = FIFTY_YEARS_NS.into();
    api(
        client,
        &format!("CONSUMER.CREATE.{stream}.{name}"),
        json!({"stream_name": stream, "config": config}),
    )
    .await;
}

pub(super) async fn holds(client: &Client, stream: &str, messages: u64) {
    until(&format!("{stream} holds {messages} messages"), async || {
        let info = try_api(client, &format!("STREAM.INFO.{stream}"), &Value::Null).await?;
        (info["state"]["messages"] == messages)
            .then_some(())
            .ok_or(info.to_string())
    })
    .await;
}

async fn publish_event(client: &Client, number: u64) -> Value {
    let id = format!("id-{number}");
    let mut headers = vec![("Nats-Msg-Id", id.as_str()), ("Tag", "one"), ("Tag", "two")];
    headers.extend(number.is_multiple_of(4).then_some(("Nats-TTL", "400000h")));
    publish(
        client,
        &format!("events.{}", number % 3),
        &headers,
        format!("event {number}"),
    )
    .await
}

/// Creates streams of every kind, consumers in mid-delivery, a KV bucket and an object store.
pub async fn write(client: &Client, replicas: usize) {
    let streams = [
        json!({"name": "EVENTS", "subjects": ["events.*"], "description": "Grüße", "metadata": {"team": "a"},
            "duplicate_window": FIFTY_YEARS_NS, "allow_msg_ttl": true, "max_msgs": 1000}),
        json!({"name": "JOBS", "subjects": ["jobs"], "retention": "workqueue"}),
        json!({"name": "COUNTS", "subjects": ["counts"], "allow_msg_counter": true}),
        json!({"name": "ORIGIN", "subjects": ["origin"]}),
        json!({"name": "MIRROR", "mirror": {"name": "ORIGIN"}}),
        json!({"name": "SOURCED", "sources": [{"name": "ORIGIN"}]}),
    ];
    for config in streams {
        create_stream(client, config, replicas).await;
    }
    create_odd_stream(client, replicas).await;
    write_events(client).await;
    for payload in [&b"first"[..], b"\0\xff\r\n", b""] {
        for subject in ["jobs", "origin", "odd"] {
            publish(client, subject, &[], payload).await;
        }
        publish(client, "counts", &[("Nats-Incr", "+7")], "").await;
    }
    create_consumer(client, "ODD", "reader", json!({})).await;
    create_consumer(client, "JOBS", "worker", json!({})).await;
    acknowledge(client, pull(client, "JOBS.worker").await, "+ACK").await;
    write_buckets(client, replicas).await;
    for (stream, messages) in [("JOBS", 2), ("MIRROR", 3), ("SOURCED", 3)] {
        holds(client, stream, messages).await;
    }
}

async fn create_odd_stream(client: &Client, replicas: usize) {
    let config = |dest| json!({"name": "ODD", "subjects": ["odd"], "subject_transform": {"src": "odd", "dest": dest}, "num_replicas": replicas});
    if let Err(error) = try_api(client, "STREAM.CREATE.ODD", &config(UNSAFE_SUBJECT)).await {
        assert!(error.contains(INVALID_TRANSFORM), "{error}");
        api(client, "STREAM.CREATE.ODD", config(SAFE_SUBJECT)).await;
    }
}

/// Leaves the consumer `reader` with events 2 and 4 acknowledged, 3 pending and 5 redelivered.
async fn write_events(client: &Client) {
    for number in 1..=EVENTS {
        publish_event(client, number).await;
    }
    api(client, "STREAM.PURGE.EVENTS", json!({"seq": 2})).await;
    api(client, "STREAM.MSG.DELETE.EVENTS", json!({"seq": 7})).await;
    api(
        client,
        "STREAM.MSG.DELETE.EVENTS",
        json!({"seq": 9, "no_erase": true}),
    )
    .await;
    let paused = json!({"deliver_subject": "pushed", "filter_subjects": ["events.1", "events.2"], "pause_until": "2100-01-01T00:00:00Z"});
    create_consumer(client, "EVENTS", "paused", paused).await;
    create_consumer(client, "EVENTS", "reader", json!({"max_deliver": 9})).await;
    for how in ["+ACK", "+WPI", "+ACK", "-NAK", "+WPI"] {
        acknowledge(client, pull(client, "EVENTS.reader").await, how).await;
    }
}

async fn write_buckets(client: &Client, num_replicas: usize) {
    let context = jetstream::new(client.clone());
    let config = kv::Config {
        bucket: "config".into(),
        history: 2,
        num_replicas,
        ..Default::default()
    };
    let bucket = context.create_key_value(config).await.expect("created");
    for (key, value) in [
        ("colour", "red"),
        ("colour", "green"),
        ("colour", "blue"),
        ("deleted", "x"),
        ("purged", "x"),
    ] {
        bucket.put(key, value.into()).await.expect("stored");
    }
    bucket.delete("deleted").await.expect("deleted");
    bucket.purge("purged").await.expect("purged");
    let config = object_store::Config {
        bucket: "files".into(),
        num_replicas,
        ..Default::default()
    };
    let store = context.create_object_store(config).await.expect("created");
    let metadata = object_store::ObjectMetadata {
        name: "report".into(),
        chunk_size: Some(1024),
        ..Default::default()
    };
    store
        .put(metadata, &mut &object()[..])
        .await
        .expect("stored");
}

/// Uses the state that no API call shows, and writes more to every stream.
pub async fn resume(client: &Client) {
    for number in 1..=EVENTS {
        let ack = publish_event(client, number).await;
        assert!(ack["duplicate"] == true && ack["seq"] == number, "{ack}");
    }
    resume_restored(client).await;
}

/// The same after a restore or an import, which do not keep the ids of deleted messages.
pub async fn resume_restored(client: &Client) {
    resume_events(client).await;

    assert_eq!(publish(client, "jobs", &[], "more").await["seq"], 4);
    let job = pull(client, "JOBS.worker").await;
    assert_eq!(job.payload, b"\0\xff\r\n"[..]);
    acknowledge(client, job, "+ACK").await;
    assert_eq!(
        publish(client, "counts", &[("Nats-Incr", "+1")], "").await["val"],
        "22"
    );
    publish(client, "origin", &[], "more").await;
    for (stream, messages) in [("JOBS", 2), ("MIRROR", 4), ("SOURCED", 4)] {
        holds(client, stream, messages).await;
    }

    assert_eq!(publish(client, "odd", &[], "more").await["seq"], 4);
    let odd = api(client, "STREAM.INFO.ODD", Value::Null).await;
    let subject = match odd["config"]["subject_transform"]["dest"] == SAFE_SUBJECT {
        true => SAFE_SUBJECT,
        false => ESCAPED_SUBJECT,
    };
    for payload in [&b"first"[..], b"\0\xff\r\n", b"", b"more"] {
        let message = pull(client, "ODD.reader").await;
        assert_eq!(
            (message.subject.as_str(), &message.payload[..]),
            (subject, payload)
        );
        acknowledge(client, message, "+ACK").await;
    }
    resume_buckets(client).await;
}

/// The stream `EVENTS` and its consumer continue where they stopped.
pub async fn resume_events(client: &Client) {
    assert_eq!(publish_event(client, EVENTS + 1).await["seq"], EVENTS + 1);
    for number in [6, 8, 10, 11, 12, 13] {
        let message = pull(client, "EVENTS.reader").await;
        assert_eq!(message.payload, format!("event {number}"));
        acknowledge(client, message, "+ACK").await;
    }
}

async fn resume_buckets(client: &Client) {
    let mut context = jetstream::new(client.clone());
    context.set_timeout(DEADLINE);
    let bucket = context.get_key_value("config").await.expect("a bucket");
    for (key, value) in [
        ("colour", Some("blue")),
        ("deleted", None),
        ("purged", None),
    ] {
        assert_eq!(bucket.get(key).await.expect("read"), value.map(Bytes::from));
    }
    assert!(bucket.update("colour", "stale".into(), 2).await.is_err());
    assert_eq!(
        bucket
            .update("colour", "black".into(), 3)
            .await
            .expect("updated"),
        8
    );
    let store = context.get_object_store("files").await.expect("a store");
    store.put("copy", &mut &object()[..]).await.expect("stored");
    for name in ["report", "copy"] {
        let mut content = Vec::new();
        let mut stored = store.get(name).await.expect("an object");
        stored
            .read_to_end(&mut content)
            .await
            .expect("its digest matches");
        assert_eq!(content, object());
    }
}
