//! Brings a stream into a random state through the API, and describes a state for comparison.
//!
//! Many requests are refused, which is intended. No state changes by itself within an hour.

use bytes::Bytes;
use serde_json::{Value, json};
use wire::headers::Builder;

use crate::dice::Dice;

const STEPS: u64 = 60;
const HOUR_NS: u64 = 3_600_000_000_000;
const CONSUMERS: [&str; 4] = ["A", "b", "c", "worker"];

/// A client of a simulated or a real broker.
pub trait Requester {
    /// The reply subject and the payload of the first response; `None` if there is none.
    fn send(
        &mut self,
        subject: String,
        headers: Bytes,
        payload: String,
    ) -> impl Future<Output = Option<(Option<String>, Bytes)>>;
}

async fn call(client: &mut impl Requester, call: String, body: &Value) -> Value {
    let body = if body.is_null() {
        String::new()
    } else {
        body.to_string()
    };
    let response = client
        .send(format!("$JS.API.{call}"), Bytes::new(), body)
        .await;
    let (_, payload) = response.unwrap_or_else(|| panic!("no response to {call}"));
    serde_json::from_slice(&payload).expect("the API responds with JSON")
}

fn one_of(dice: &mut Dice, values: &[Value]) -> Value {
    values[dice.roll(values.len() as u64) as usize].clone()
}

fn merge(config: &mut Value, changes: Value) {
    for (key, value) in changes.as_object().into_iter().flatten() {
        config[key] = value.clone();
    }
}

/// Creates the stream, and applies random publishes, removals, acknowledgements and changes of configuration.
pub async fn reach(client: &mut impl Requester, stream: &str, replicas: u64, seed: u64) {
    let dice = &mut Dice::of(seed, "state");
    let mut config =
        json!({"name": stream, "subjects": [format!("{stream}.*")], "num_replicas": replicas});
    let kinds = [
        json!({}),
        json!({"storage": "memory"}),
        json!({"retention": "workqueue"}),
        json!({"retention": "interest"}),
        json!({"allow_msg_counter": true}),
        json!({"allow_msg_schedules": true}),
        json!({"max_msgs_per_subject": 2, "allow_rollup_hdrs": true}),
    ];
    merge(&mut config, kinds[seed as usize % kinds.len()].clone());
    let created = call(client, format!("STREAM.CREATE.{stream}"), &config).await;
    assert!(created["error"].is_null(), "{created}");
    for step in 0..STEPS {
        let consumer = CONSUMERS[dice.roll(CONSUMERS.len() as u64) as usize];
        match dice.roll(20) {
            0..8 => publish(client, stream, config["allow_msg_counter"] == true, dice).await,
            8..11 => declare_consumer(client, stream, consumer, dice).await,
            11..16 => work(client, stream, consumer, dice).await,
            16 => drop(
                call(
                    client,
                    format!("STREAM.MSG.DELETE.{stream}"),
                    &json!({"seq": 1 + dice.roll(step + 1)}),
                )
                .await,
            ),
            _ => update(client, stream, stream_change(stream, dice)).await,
        }
    }
    if dice.percent(25) {
        update(client, stream, json!({"sealed": true})).await;
    }
}

fn stream_change(stream: &str, dice: &mut Dice) -> Value {
    let changes = [
        json!({"max_msg_size": 100}),
        json!({"max_consumers": 1}),
        json!({"max_msgs": 12}),
        json!({"subjects": [format!("{stream}.*"), format!("deliver.{stream}.>")]}),
        json!({"subject_delete_marker_ttl": HOUR_NS}),
        json!({"allow_msg_ttl": true}),
        json!({"discard": "new"}),
        json!({"consumer_limits": {"inactive_threshold": 2 * HOUR_NS}}),
        json!({"retention": "interest"}),
        json!({"deny_delete": true}),
        json!({"duplicate_window": 1_000_000_000}),
    ];
    one_of(dice, &changes)
}

async fn update(client: &mut impl Requester, stream: &str, changes: Value) {
    let mut config =
        call(client, format!("STREAM.INFO.{stream}"), &Value::Null).await["config"].take();
    merge(&mut config, changes);
    call(client, format!("STREAM.UPDATE.{stream}"), &config).await;
}

async fn publish(client: &mut impl Requester, stream: &str, is_counter: bool, dice: &mut Dice) {
    let mut headers = Builder::extending(b"").add("Origin", "test");
    headers = match dice.roll(10) {
        _ if is_counter => headers.add("Nats-Incr", "+2"),
        0 => headers.add("Nats-Rollup", "sub"),
        1 => headers.add("Nats-TTL", "2h"),
        2 => headers
            .add("Nats-Schedule", "@every 2h")
            .add("Nats-Schedule-Target", format!("{stream}.fired")),
        _ => headers,
    };
    let payload = if is_counter {
        String::new()
    } else {
        "x".repeat(dice.roll(300) as usize)
    };
    let subject = format!("{stream}.{}", dice.roll(4));
    client.send(subject, headers.build().into(), payload).await;
}

async fn declare_consumer(client: &mut impl Requester, stream: &str, name: &str, dice: &mut Dice) {
    let mut config = json!({"durable_name": name, "ack_policy": "explicit", "ack_wait": HOUR_NS});
    let kinds = [
        json!({}),
        json!({"filter_subject": format!("{stream}.{}", dice.roll(4))}),
        json!({"max_deliver": 1}),
        json!({"deliver_subject": format!("deliver.{stream}.{name}")}),
        json!({"metadata": {"weir.dev/order-by": "subject"}}),
    ];
    merge(&mut config, one_of(dice, &kinds));
    let body = json!({"stream_name": stream, "config": config});
    call(client, format!("CONSUMER.CREATE.{stream}.{name}"), &body).await;
}

async fn work(client: &mut impl Requester, stream: &str, name: &str, dice: &mut Dice) {
    let verb = dice.pick(&[
        "+ACK",
        "+ACK",
        "+TERM",
        "+WPI",
        r#"-NAK {"delay":3600000000000}"#,
    ]);
    let info = call(
        client,
        format!("CONSUMER.INFO.{stream}.{name}"),
        &Value::Null,
    )
    .await;
    if !info["error"].is_null() {
        return;
    }
    let pull = format!("$JS.API.CONSUMER.MSG.NEXT.{stream}.{name}");
    let message = client
        .send(pull, Bytes::new(), r#"{"no_wait":true}"#.to_owned())
        .await;
    if let (Some((Some(reply), _)), Some(verb)) = (message, verb) {
        client.send(reply, Bytes::new(), verb.to_owned()).await;
    }
}

/// A stream's configuration without its placement, its messages, and its consumers with their positions.
pub async fn describe(client: &mut impl Requester, stream: &str) -> Value {
    let mut info = call(client, format!("STREAM.INFO.{stream}"), &Value::Null).await;
    assert!(info["error"].is_null(), "{info}");
    info["config"]["placement"] = Value::Null;
    let mut messages = Vec::new();
    for seq in 1..=info["state"]["last_seq"].as_u64().unwrap_or(0) {
        let mut found = call(
            client,
            format!("STREAM.MSG.GET.{stream}"),
            &json!({"seq": seq}),
        )
        .await;
        messages.push(found["message"].take());
    }
    let list = call(client, format!("CONSUMER.LIST.{stream}"), &Value::Null).await;
    let consumers = list["consumers"].as_array().into_iter().flatten();
    let consumers = consumers.map(|it| {
        let position =
            ["num_pending", "num_ack_pending", "num_redelivered"].map(|field| &it[field]);
        let mut config = it["config"].clone();
        // A copy chooses another one each time that it connects.
        if config["sourcing"] == true {
            config["deliver_subject"] = Value::Null;
        }
        let deliveries = &it["delivered"]["consumer_seq"];
        json!({"config": config, "deliveries": deliveries, "position": position})
    });
    json!({"config": info["config"], "messages": messages, "consumers": Vec::from_iter(consumers)})
}

impl Requester for crate::client::Client {
    async fn send(
        &mut self,
        subject: String,
        headers: Bytes,
        payload: String,
    ) -> Option<(Option<String>, Bytes)> {
        let message = engine::bus::Outgoing {
            headers,
            ..engine::bus::Outgoing::new(subject, payload)
        };
        let response = self.request(message, crate::scenario::PATIENCE).await?;
        let reply = response
            .reply
            .map(|reply| String::from_utf8_lossy(&reply).into_owned());
        Some((reply, response.payload))
    }
}
