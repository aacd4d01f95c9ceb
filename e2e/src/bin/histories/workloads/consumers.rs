//! Clients that share a consumer. It owes them each message at least once, and none again after a confirmed ack.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::future::join_all;
use serde_json::json;

use super::Driver;
use super::feeds::Feed;
use crate::api::{Connection, Delivered};

const CLIENTS: usize = 2;
/// Messages asked for at a time.
const BATCH: usize = 20;
const BATCH_EXPIRES: Duration = Duration::from_millis(500);
const PULL_PAUSE: Duration = Duration::from_millis(100);
/// The first delivery of each message with a multiple of this as its sequence gets no answer.
const IGNORED_EVERY: u64 = 7;

/// A delivery and the time at which the request that it answers was made.
#[derive(Clone, Copy, Debug)]
struct Delivery {
    asked: Instant,
    client: usize,
}

/// What the clients got and acknowledged, by sequence in the stream.
#[derive(Default)]
struct Book {
    payloads: BTreeMap<u64, Bytes>,
    deliveries: BTreeMap<u64, Vec<Delivery>>,
    confirmed: BTreeMap<u64, Instant>,
}

impl Book {
    /// Deliveries that answer a request made after the acknowledgement had been confirmed. Others may
    /// have been on their way.
    fn violations(&self) -> Vec<String> {
        let confirmed = self.confirmed.iter().flat_map(|(sequence, confirmed)| {
            let deliveries = self.deliveries.get(sequence).into_iter().flatten();
            let late = deliveries.filter(|delivery| delivery.asked > *confirmed);
            late.map(move |delivery| {
                let after = delivery.asked - *confirmed;
                let client = delivery.client;
                format!(
                    "message {sequence} was delivered to client {client}, who asked {after:?} after \
                     its acknowledgement had been confirmed"
                )
            })
        });
        confirmed.collect()
    }
}

/// How clients answer a delivery.
#[derive(Clone, Copy)]
pub enum Policy {
    Acknowledge,
    /// Terminates some messages and refuses the others, so that all become dead letters.
    Reject,
}

pub struct Consumers {
    stream: &'static str,
    consumer: &'static str,
    policy: Policy,
    book: RefCell<Book>,
}

impl Consumers {
    pub fn new(stream: &'static str, consumer: &'static str, policy: Policy) -> Self {
        Consumers {
            stream,
            consumer,
            policy,
            book: RefCell::default(),
        }
    }

    pub fn stream(&self) -> &'static str {
        self.stream
    }

    fn name(&self) -> String {
        format!("consumer {}.{}", self.stream, self.consumer)
    }

    pub async fn consume(&self, driver: &Driver<'_>) {
        driver.journal.expect(&self.name());
        join_all((0..CLIENTS).map(|client| self.work(driver, client))).await;
    }

    async fn work(&self, driver: &Driver<'_>, client: usize) {
        let request = json!({"batch": BATCH, "expires": BATCH_EXPIRES.as_nanos() as u64});
        loop {
            let (connection, asked) = (driver.api.any(), Instant::now());
            let (messages, failure) = connection.pull(self.stream, self.consumer, &request).await;
            if let Some(failure) = failure {
                driver.journal.failed(&self.name(), &failure);
            }
            let delivery = Delivery { asked, client };
            let answer = |message| self.answer(driver, connection, message, delivery);
            join_all(messages.into_iter().map(answer)).await;
            tokio::time::sleep(PULL_PAUSE).await;
        }
    }

    /// Records a delivery, answers it and waits for the confirmation.
    async fn answer(
        &self,
        driver: &Driver<'_>,
        connection: &Connection,
        message: Delivered,
        delivery: Delivery,
    ) {
        let sequence = message.stored.sequence;
        {
            let mut book = self.book.borrow_mut();
            book.payloads.insert(sequence, message.stored.payload);
            book.deliveries.entry(sequence).or_default().push(delivery);
        }
        let answer = match self.policy {
            _ if sequence.is_multiple_of(IGNORED_EVERY) && message.deliveries == 1 => return,
            Policy::Acknowledge => "+ACK",
            Policy::Reject if sequence.is_multiple_of(2) => "+TERM",
            Policy::Reject => "-NAK",
        };
        match connection.request(&message.reply, &[], answer.into()).await {
            Ok(_) => driver.journal.served(&self.name(), delivery.asked),
            Err(failure) => return driver.journal.failed(&self.name(), &failure),
        }
        if answer != "-NAK" {
            let confirmed = &mut self.book.borrow_mut().confirmed;
            confirmed.entry(sequence).or_insert_with(Instant::now);
        }
    }

    /// Fails while messages are undelivered or unacknowledged.
    pub async fn is_drained(&self, driver: &Driver<'_>) -> Result<(), String> {
        let call = format!("CONSUMER.INFO.{}.{}", self.stream, self.consumer);
        let info = driver.api.any().get(&call).await?;
        match info["num_pending"] == 0 && info["num_ack_pending"] == 0 {
            true => Ok(()),
            false => Err(format!("{} has work left: {info}", self.name())),
        }
    }

    pub fn check(&self, feed: &Feed) -> Vec<String> {
        let book = self.book.borrow();
        let mut violations = book.violations();
        // Faults can use up the few deliveries that a rejected message has.
        if let Policy::Acknowledge = self.policy {
            let delivered = book.payloads.clone().into_iter().collect();
            violations.extend(super::difference(feed.acknowledged(), delivered));
        }
        let named = |violation| format!("{}: {violation}", self.name());
        violations.into_iter().map(named).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn book(asked_ms: u64) -> Book {
        let start = Instant::now();
        let delivery = |ms| Delivery {
            asked: start + Duration::from_millis(ms),
            client: 1,
        };
        Book {
            deliveries: [(7, vec![delivery(0), delivery(asked_ms)])].into(),
            confirmed: [(7, start + Duration::from_millis(100))].into(),
            ..Default::default()
        }
    }

    #[test]
    fn a_delivery_that_was_asked_for_before_the_confirmation_passes() {
        assert_eq!(book(99).violations(), Vec::<String>::new());
    }

    #[test]
    fn a_delivery_that_was_asked_for_after_the_confirmation_fails() {
        let violations = book(101).violations();
        assert!(violations[0].contains("message 7"), "{violations:?}");
        assert_eq!(violations.len(), 1);
    }
}
