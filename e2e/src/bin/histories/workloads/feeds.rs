//! Publishers that repeat each message under its id until it is acknowledged.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;

use super::{Driver, difference};
use crate::api::Stored;
use crate::catalog::subject;

const PAUSE: Duration = Duration::from_millis(200);
const SUBJECTS: u64 = 7;

pub struct Feed {
    stream: &'static str,
    publishers: usize,
    next: Cell<u64>,
    /// Payloads by the sequence in their acknowledgement.
    acknowledged: RefCell<BTreeMap<u64, Bytes>>,
}

impl Feed {
    pub fn new(stream: &'static str, publishers: usize) -> Feed {
        Feed {
            stream,
            publishers,
            next: Cell::default(),
            acknowledged: RefCell::default(),
        }
    }

    pub async fn produce(&self, driver: &Driver<'_>) {
        join_all((0..self.publishers).map(|_| self.publish(driver))).await;
    }

    async fn publish(&self, driver: &Driver<'_>) {
        let stream = self.stream;
        while driver.is_writing() {
            let number = self.next.replace(self.next.get() + 1);
            let (subject, id) = (
                subject(stream, number % SUBJECTS),
                format!("{stream} {number}"),
            );
            let (payload, headers) = (Bytes::from(id.clone()), [("Nats-Msg-Id", id)]);
            let published = driver.retry(stream, async |it| {
                it.publish(&subject, &headers, payload.clone()).await
            });
            let sequence = published.await;
            let other = self.acknowledged.borrow_mut().insert(sequence, payload);
            if let Some(other) = other {
                let violation =
                    format!("{stream} {number} got the sequence {sequence} of {other:?}");
                driver.journal.violation(violation);
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Sequences and payloads, in order.
    pub fn acknowledged(&self) -> Vec<(u64, Bytes)> {
        self.acknowledged.borrow().clone().into_iter().collect()
    }

    fn payloads(&self) -> Vec<Bytes> {
        self.acknowledged.borrow().values().cloned().collect()
    }

    /// Exactly the acknowledged messages are stored, each under its sequence.
    pub fn check_sequences(&self, stored: &[Stored]) -> Option<String> {
        difference(self.acknowledged(), numbered(stored))
    }

    /// The same for as many messages as are stored.
    pub fn check_prefix(&self, stored: &[Stored]) -> Option<String> {
        let mut expected = self.acknowledged();
        expected.truncate(stored.len());
        difference(expected, numbered(stored))
    }

    /// Exactly the acknowledged messages are stored, in their order.
    pub fn check_order(&self, stored: &[Stored]) -> Option<String> {
        difference(self.payloads(), payloads(stored))
    }

    /// Exactly the acknowledged messages are stored, in any order.
    pub fn check_each_once(&self, stored: &[Stored]) -> Option<String> {
        let (mut expected, mut found) = (self.payloads(), payloads(stored));
        expected.sort();
        found.sort();
        difference(expected, found)
    }
}

fn numbered(stored: &[Stored]) -> Vec<(u64, Bytes)> {
    stored
        .iter()
        .map(|it| (it.sequence, it.payload.clone()))
        .collect()
}

fn payloads(stored: &[Stored]) -> Vec<Bytes> {
    stored.iter().map(|it| it.payload.clone()).collect()
}
