//! The publisher, the workers and the operator of an ordered consumer.

use std::time::Duration;

use bytes::Bytes;
use engine::bus::Outgoing;
use jetstream::consumer::ack::AckSubject;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::settings::CLASSES;
use crate::client::{Client, Received};
use crate::history::{Recorder, Sent};
use crate::key_order::KeyOrder;
use crate::names::CONSUMER;
use crate::workload::{Outcome, PATIENCE, consumer, publish, rest};

/// Few, so that most messages wait behind their key.
const TENANTS: u64 = 2;
const IDS: u64 = 3;
const BURST_MAX: u64 = 5;
const PAUSE_MAX_MS: u64 = 600;
const BATCH_MAX: u64 = 4;
const PULL_EXPIRES: Duration = Duration::from_secs(1);
/// A worker that hears nothing for so long connects to another broker.
const SILENCE_MAX: Duration = Duration::from_millis(1500);
const INSPECTION_INTERVAL: Duration = Duration::from_millis(700);

#[derive(Clone, Copy)]
enum Reaction {
    ConfirmedAck,
    Reply(&'static str),
    Silence,
}

const REACTIONS: &[(Reaction, u64)] = &[
    (Reaction::ConfirmedAck, 30),
    (Reaction::Reply("+ACK"), 35),
    (Reaction::Reply("+TERM"), 4),
    (Reaction::Reply("-NAK"), 20),
    (Reaction::Reply(r#"-NAK {"delay": 300000000}"#), 8),
    (Reaction::Silence, 3),
];

/// Publishes bursts of messages, each once.
pub async fn publisher(
    mut client: Client,
    history: Recorder,
    model: KeyOrder,
    stream: &'static str,
) {
    loop {
        let mut id = client.dice().roll(IDS);
        for _ in 0..client.dice().between(1, BURST_MAX) {
            let dice = client.dice();
            if dice.percent(30) {
                id = dice.roll(IDS);
            }
            let class = dice.pick(&CLASSES).unwrap_or_default();
            let subject = format!("{stream}.{class}.{}.{id}", dice.roll(TENANTS));
            let name = format!("{:016x}", dice.draw());
            let payload = Bytes::from(name.clone());
            if let Outcome::Stored { seq } = publish(&mut client, &subject, &[], &payload).await {
                model.stored(stream, seq, &subject);
                let sent = Sent {
                    subject,
                    payload,
                    acked_seq: Some(seq),
                    expected_seq: None,
                };
                history.write(|history| history.published(stream).insert(name, sent));
            }
        }
        let pause = Duration::from_millis(client.dice().between(1, PAUSE_MAX_MS));
        rest(&history, pause).await;
    }
}

/// Pulls small batches, and reacts to each message as it arrives.
pub async fn puller(mut client: Client, history: Recorder, stream: &'static str) {
    loop {
        let Some(broker) = client.broker() else {
            sleep(SILENCE_MAX).await;
            continue;
        };
        let mut inbox = client.inbox(broker);
        let batch = client.dice().between(1, BATCH_MAX);
        let body = json!({ "batch": batch, "expires": PULL_EXPIRES.as_nanos() as u64 });
        let subject = format!("$JS.API.CONSUMER.MSG.NEXT.{stream}.{CONSUMER}");
        let pull = Outgoing {
            reply: Some(Bytes::from(inbox.subject.clone())),
            ..Outgoing::new(subject, body.to_string())
        };
        client.publish(broker, &pull);
        let deadline = Instant::now() + SILENCE_MAX;
        for _ in 0..batch {
            match inbox.next(deadline).await {
                Some(message) if message.reply.is_some() => {
                    react(&mut client, &history, stream, &message).await;
                    continue;
                }
                // A status may come at once, and again for each pull.
                Some(_) => sleep(PULL_EXPIRES / 10).await,
                None => client.turn_away(),
            }
            break;
        }
    }
}

/// Reacts to what a push consumer sends to `subject`.
pub async fn listener(
    mut client: Client,
    history: Recorder,
    stream: &'static str,
    subject: String,
) {
    loop {
        let Some(broker) = client.broker() else {
            sleep(SILENCE_MAX).await;
            continue;
        };
        let mut inbox = client.listen(broker, subject.clone());
        while let Some(message) = inbox.next(Instant::now() + SILENCE_MAX).await {
            react(&mut client, &history, stream, &message).await;
        }
        client.turn_away();
    }
}

async fn react(client: &mut Client, history: &Recorder, stream: &'static str, message: &Received) {
    let (Some(subject), Some(broker)) = (&message.reply, client.broker()) else {
        return;
    };
    match client.dice().weighted(REACTIONS) {
        Some(Reaction::ConfirmedAck) => {
            consumer::acknowledge(client, history, stream, message).await
        }
        Some(Reaction::Reply(verb)) => {
            if let Some(ack) = AckSubject::parse(subject).filter(|_| verb.starts_with('+')) {
                history.write(|history| {
                    let reading = history.readings.entry(stream).or_default();
                    reading.acknowledged.insert(ack.token.stream_seq);
                });
            }
            client.publish(broker, &Outgoing::new(subject.clone(), verb));
        }
        Some(Reaction::Silence) | None => {}
    }
}

/// Watches the ack floor, and has blocked messages retried. It skips none, so a blocked key may not continue.
pub async fn operator(
    mut client: Client,
    model: KeyOrder,
    stream: &'static str,
    on_release: impl Fn(),
) {
    loop {
        sleep(INSPECTION_INTERVAL).await;
        let Some(info) = info(&mut client, &model, stream).await else {
            continue;
        };
        if info["scheduling"]["blocked_keys"].as_u64() > Some(0) {
            let subject = format!("CONSUMER.RELEASE.{stream}.{CONSUMER}");
            let body = json!({ "all": true, "retry": true });
            let answer = client.api(&subject, &body, PATIENCE).await;
            if answer.is_some_and(|it| it["released"].as_u64() > Some(0)) {
                on_release();
            }
        }
    }
}

/// Asks for the consumer's info, and reports its ack floor to the model.
pub async fn info(client: &mut Client, model: &KeyOrder, stream: &str) -> Option<Value> {
    let subject = format!("CONSUMER.INFO.{stream}.{CONSUMER}");
    let info = client.api(&subject, &json!({}), PATIENCE).await?;
    if let Some(floor) = info["ack_floor"]["stream_seq"].as_u64() {
        model.ack_floor(stream, floor);
    }
    Some(info)
}
