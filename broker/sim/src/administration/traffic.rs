//! A light load of publishes, and the probes that show whether a stream serves.

use std::time::Duration;

use bytes::Bytes;
use engine::bus::Outgoing;
use serde_json::{Value, json};

use super::ledger::Ledger;
use crate::client::Client;

const TIMEOUT: Duration = Duration::from_secs(1);
const PAUSE_MAX_MS: u64 = 400;

/// Publishes to the streams in turn, until the task is ended.
pub async fn run(mut client: Client, ledger: Ledger) {
    loop {
        let pause = Duration::from_millis(client.dice().between(1, PAUSE_MAX_MS));
        tokio::time::sleep(pause).await;
        let names: Vec<String> = {
            let records = ledger.lock();
            let present = records.present();
            let listening = present.filter(|(_, stream)| stream.config()["mirror"].is_null());
            listening.map(|(name, _)| name.clone()).collect()
        };
        if !names.is_empty() {
            let name = &names[client.dice().roll(names.len() as u64) as usize];
            // Faults are under way, so it may fail.
            publish(&mut client, &ledger, name).await.ok();
        }
    }
}

/// Publishes one message, and records it if it is acknowledged.
pub async fn publish(client: &mut Client, ledger: &Ledger, stream: &str) -> Result<(), String> {
    let payload = Bytes::from(format!("{:016x}", client.dice().draw()));
    let was_sealed = ledger.lock().stream(stream).config()["sealed"] == true;
    let message = Outgoing::new(stream.to_owned(), payload.clone());
    let answer = client.request(message, TIMEOUT).await;
    let answer = answer.ok_or("no answer to a publish")?;
    let answer: Value = serde_json::from_slice(&answer.payload).unwrap_or_default();
    let seq = answer["seq"]
        .as_u64()
        .filter(|_| answer.get("error").is_none());
    let seq = seq.ok_or_else(|| format!("a publish was answered with {answer}"))?;
    let mut records = ledger.lock();
    let record = records.stream(stream);
    let is_reused = record.messages.insert(seq, payload).is_some();
    if (is_reused || was_sealed) && !record.lost_quorum {
        let why = if is_reused {
            "for the second time"
        } else {
            "although it was sealed"
        };
        records
            .violations
            .push(format!("messages: {stream} acknowledged {seq} {why}"));
    }
    Ok(())
}

/// Asks once for the stream's info, and publishes once if the stream takes messages.
pub async fn probe(client: &mut Client, ledger: &Ledger, stream: &str) -> Result<(), String> {
    let subject = format!("STREAM.INFO.{stream}");
    let info = client.api(&subject, &json!({}), TIMEOUT).await;
    let info = info.ok_or("no answer to a request for its info")?;
    if let Some(error) = info.get("error") {
        return Err(format!("its info is {error}"));
    }
    match info["config"]["sealed"] == true || !info["config"]["mirror"].is_null() {
        true => Ok(()),
        false => publish(client, ledger, stream).await,
    }
}
