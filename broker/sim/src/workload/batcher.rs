//! A publisher of events that sends them in fast batches.

use std::time::Duration;

use bytes::Bytes;
use engine::bus::Outgoing;
use tokio::time::Instant;

use super::{PATIENCE, pause, payload};
use crate::client::{Client, Inbox};
use crate::history::{Batch, Recorder};

const MESSAGES_MAX: u64 = 12;
/// The publisher wants to be told after so many messages.
const PACE: u64 = 3;
/// How long it waits for a word before it asks for one.
const SILENCE_MAX: Duration = Duration::from_millis(600);

// Operations of messages in fast batches.
const START: u8 = 0;
const APPEND: u8 = 1;
const COMMIT: u8 = 2;
const PING: u8 = 4;

/// Publishes one batch after the other, and notes how much of each was promised to be stored.
pub async fn run(mut client: Client, history: Recorder) {
    for number in 0..u64::MAX {
        let Some(broker) = client.broker() else {
            pause(&mut client, &history).await;
            continue;
        };
        let size = 1 + client.dice().roll(MESSAGES_MAX);
        let payloads = (0..size).map(|one| payload(&mut client, number * MESSAGES_MAX + one));
        let payloads: Vec<Bytes> = payloads.collect();
        let index = history.write(|history| {
            history.batches.push(Batch {
                payloads: payloads.clone(),
                promised: 0,
            });
            history.batches.len() - 1
        });
        let id = format!("{}.{number}", client.name());
        let mut inbox = client.listen(broker, format!("{id}.>"));
        let mut dialogue = Dialogue {
            inbox: &mut inbox,
            history: &history,
            index,
            told: 0,
            is_over: false,
        };
        for (payload, sequence) in payloads.iter().zip(1..) {
            let operation = match sequence {
                last if last == size => COMMIT,
                1 => START,
                _ => APPEND,
            };
            let send = |operation, payload| {
                let message = message(&id, sequence, operation, payload);
                client.publish(broker, &message);
            };
            send(operation, payload.clone());
            let deadline = Instant::now() + PATIENCE;
            while dialogue.must_wait(sequence, operation == COMMIT) && Instant::now() < deadline {
                if !dialogue.listen().await {
                    send(PING, Bytes::new());
                }
            }
            if dialogue.must_wait(sequence, operation == COMMIT) || dialogue.is_over {
                break;
            }
        }
        if !dialogue.is_over {
            client.turn_away();
        }
        pause(&mut client, &history).await;
    }
}

fn message(id: &str, sequence: u64, operation: u8, payload: Bytes) -> Outgoing {
    let message_id = format!("{id}.{sequence}");
    let headers = wire::headers::Builder::new().add("Nats-Msg-Id", message_id);
    let reply = format!("{id}.{PACE}.fail.{sequence}.{operation}.$FI");
    Outgoing {
        headers: Bytes::from(headers.build()),
        reply: Some(Bytes::from(reply)),
        ..Outgoing::new("events.batches".to_owned(), payload)
    }
}

/// What the stream says while a batch is sent.
struct Dialogue<'a> {
    inbox: &'a mut Inbox,
    history: &'a Recorder,
    /// Of the batch in the history.
    index: usize,
    told: u64,
    is_over: bool,
}

impl Dialogue<'_> {
    fn must_wait(&self, sequence: u64, is_last: bool) -> bool {
        !self.is_over && (is_last || self.told + 2 * PACE <= sequence)
    }

    /// Waits for the next word; whether there was one.
    async fn listen(&mut self) -> bool {
        let deadline = Instant::now() + SILENCE_MAX;
        let Some(word) = self.inbox.next(deadline).await else {
            // An inbox of a broker that is gone ends at once.
            tokio::time::sleep_until(deadline).await;
            return false;
        };
        let word: serde_json::Value = serde_json::from_slice(&word.payload).unwrap_or_default();
        let promised = match word["type"].as_str() {
            Some("ack") => word["seq"].as_u64(),
            Some(_) => None,
            None => {
                self.is_over = true;
                word["count"].as_u64()
            }
        };
        let promised = promised.unwrap_or_default();
        self.told = self.told.max(promised);
        self.history.write(|history| {
            let batch = &mut history.batches[self.index];
            batch.promised = batch.promised.max(promised as usize);
        });
        true
    }
}
