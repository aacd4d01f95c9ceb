//! Atomic batches: each is stored whole or not at all.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;

use super::Driver;
use crate::api::{Connection, Failure, Stored};
use crate::catalog::{BATCHES, subject};

const MESSAGES: usize = 4;
/// Time between the messages of a batch, so that faults fall between them.
const MESSAGE_PAUSE: Duration = Duration::from_millis(80);

#[derive(Default)]
pub struct Batches {
    /// By batch, the sequence of its last message.
    committed: RefCell<BTreeMap<u64, u64>>,
}

impl Batches {
    pub async fn produce(&self, driver: &Driver<'_>) {
        let mut batch = 0;
        while driver.is_writing() {
            let committed = driver.retry(BATCHES, async |connection| {
                batch += 1;
                publish(connection, batch).await
            });
            let sequence = committed.await;
            self.committed.borrow_mut().insert(batch, sequence);
        }
    }

    pub fn check(&self, stored: &[Stored]) -> Option<String> {
        let mut found = BTreeMap::new();
        for messages in stored.chunks(MESSAGES) {
            let first = String::from_utf8_lossy(&messages[0].payload);
            let batch = first.split('.').next().and_then(|it| it.parse().ok());
            let batch = batch.unwrap_or_default();
            let payloads = messages.iter().map(|message| message.payload.clone());
            if !payloads.eq((1..=MESSAGES).map(|part| payload(batch, part))) {
                return Some(format!("a batch is not whole: {messages:?}"));
            }
            if found
                .insert(batch, messages[MESSAGES - 1].sequence)
                .is_some()
            {
                return Some(format!("batch {batch} is stored twice"));
            }
        }
        let committed = self.committed.borrow();
        let mut committed = committed.iter();
        let (batch, sequence) = committed.find(|(batch, it)| found.get(batch) != Some(it))?;
        Some(format!("batch {batch}, committed at {sequence}, is lost"))
    }
}

fn payload(batch: u64, part: usize) -> Bytes {
    format!("{batch}.{part}").into()
}

async fn publish(connection: &Connection, batch: u64) -> Result<u64, Failure> {
    let subject = subject(BATCHES, 0);
    let headers = |part: usize| {
        vec![
            ("Nats-Batch-Id", batch.to_string()),
            ("Nats-Batch-Sequence", part.to_string()),
        ]
    };
    for part in 1..MESSAGES {
        connection
            .send(&subject, &headers(part), payload(batch, part))
            .await;
        tokio::time::sleep(MESSAGE_PAUSE).await;
    }
    let mut last = headers(MESSAGES);
    last.push(("Nats-Batch-Commit", "1".to_owned()));
    connection
        .publish(&subject, &last, payload(batch, MESSAGES))
        .await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partial_repeated_or_lost_batch_fails() {
        let batches = Batches::default();
        batches.committed.borrow_mut().insert(1, 4);
        let passes = |stored: &[(u64, usize)]| {
            let parts = stored
                .iter()
                .flat_map(|(batch, parts)| (1..=*parts).map(|it| payload(*batch, it)));
            let stored = parts.zip(1..).map(|(payload, sequence)| Stored {
                sequence,
                time_ns: 0,
                subject: String::new(),
                payload,
            });
            batches.check(&stored.collect::<Vec<_>>()).is_none()
        };
        assert!(passes(&[(1, 4), (2, 4)]));
        assert!(!passes(&[(1, 4), (2, 3)]));
        assert!(!passes(&[(1, 4), (2, 4), (2, 4)]));
        assert!(!passes(&[(2, 4)]));
    }
}
