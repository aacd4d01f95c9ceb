//! The clients of a run. Each keeps a record of what was acknowledged, and checks the final contents against it.

mod batches;
mod consumers;
mod feeds;
mod lifecycle;
mod locks;
mod mqtt;
mod objects;
mod register_model;
mod registers;

use std::cell::Cell;
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::time::{Duration, Instant};

use futures::future::join_all;

use crate::api::{Api, Connection, Failure};
use crate::catalog::{
    BATCHES, Catalog, DEAD, EVENTS, FAILING, FANOUT, JOBS, LOCKS, MEMORY, MIRROR, OBJECTS, OUTBOX,
    SOURCED, STANDBY, subject,
};
use crate::journal::Journal;
use crate::machine::Machine;
use crate::replicas::Contents;
use consumers::{Consumers, Policy};
use feeds::Feed;

const RETRY_PAUSE: Duration = Duration::from_millis(200);
/// Differences that a violation lists.
const SHOWN_MAX: usize = 5;

/// What all workloads use.
pub struct Driver<'a> {
    api: &'a Api,
    journal: &'a Journal,
    is_writing: Cell<bool>,
    /// Set while the run waits for convergence, which a stream that is being created would put off.
    pub is_creation_paused: Cell<bool>,
}

impl<'a> Driver<'a> {
    pub fn new(api: &'a Api, journal: &'a Journal) -> Self {
        Driver {
            api,
            journal,
            is_writing: Cell::new(true),
            is_creation_paused: Cell::new(false),
        }
    }

    /// Has each producer end after its current operation.
    pub fn stop_writing(&self) {
        self.is_writing.set(false);
    }

    fn is_writing(&self) -> bool {
        self.is_writing.get()
    }

    /// Repeats an operation, each time through a random broker, until it succeeds.
    async fn retry<T>(
        &self,
        workload: &str,
        mut attempt: impl AsyncFnMut(&Connection) -> Result<T, Failure>,
    ) -> T {
        self.journal.expect(workload);
        loop {
            let began = Instant::now();
            match attempt(self.api.any()).await {
                Ok(outcome) => {
                    self.journal.served(workload, began);
                    return outcome;
                }
                Err(failure) => self.journal.failed(workload, &failure),
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }
}

pub struct Workloads<'a> {
    catalog: &'a Catalog,
    feeds: BTreeMap<&'static str, Feed>,
    consumers: Vec<Consumers>,
    registers: registers::Registers,
    batches: batches::Batches,
    objects: objects::Objects,
    mqtt: mqtt::Devices,
}

impl<'a> Workloads<'a> {
    pub async fn new(machine: &Machine, catalog: &'a Catalog, seed: u64) -> Self {
        let names = catalog.names();
        let fed = [EVENTS, MEMORY, JOBS, FANOUT, OUTBOX, FAILING].into_iter();
        let fed = fed.filter(|stream| names.iter().any(|name| name == stream));
        let publishers = |stream| if stream == EVENTS { 4 } else { 1 };
        let consumers = catalog
            .consumers()
            .into_iter()
            .map(|(stream, name, _)| match stream {
                FAILING => Consumers::new(stream, name, Policy::Reject),
                _ => Consumers::new(stream, name, Policy::Acknowledge),
            });
        Workloads {
            catalog,
            feeds: fed.map(|it| (it, Feed::new(it, publishers(it)))).collect(),
            consumers: consumers.collect(),
            registers: registers::Registers::connect(&machine.urls(), seed).await,
            batches: Default::default(),
            objects: Default::default(),
            mqtt: mqtt::Devices::new(machine.mqtt_addresses()),
        }
    }

    /// Ends after [`Driver::stop_writing`].
    pub async fn produce(&self, driver: &Driver<'_>) {
        futures::join!(
            join_all(self.feeds.values().map(|feed| feed.produce(driver))),
            self.registers.produce(driver),
            self.batches.produce(driver),
            self.objects.produce(driver),
            self.mqtt.produce(driver),
            locks::produce(driver),
            lifecycle::produce(driver),
            self.watch_copy(driver, MIRROR),
            self.watch_copy(driver, SOURCED),
            self.watch_copy(driver, DEAD),
        );
    }

    /// Runs until it is dropped.
    pub async fn consume(&self, driver: &Driver<'_>) {
        let consumers = join_all(self.consumers.iter().map(|it| it.consume(driver)));
        futures::join!(consumers, self.mqtt.consume(driver));
    }

    /// A stream that the brokers fill serves when it grows.
    async fn watch_copy(&self, driver: &Driver<'_>, stream: &str) {
        if !self.catalog.names().iter().any(|name| name == stream) {
            return;
        }
        driver.journal.expect(stream);
        let mut before = None;
        while driver.is_writing() {
            let asked = Instant::now();
            match state(driver, stream, "last_seq").await {
                Ok(last) => match before.replace((asked, last)) {
                    Some((since, former)) if last > former => driver.journal.served(stream, since),
                    _ => driver.journal.failed(stream, &format!("stays at {last}")),
                },
                Err(failure) => driver.journal.failed(stream, &failure),
            }
            tokio::time::sleep(2 * RETRY_PAUSE).await;
        }
    }

    /// Fails while something is still to be delivered, copied or expired.
    pub async fn is_drained(&self, driver: &Driver<'_>) -> Result<(), String> {
        let count = |stream| self.feeds[stream].acknowledged().len() as u64;
        let mut expected = vec![(JOBS, 0), (FANOUT, 0), (OUTBOX, 0), (LOCKS, 0)];
        expected.extend([
            (MIRROR, count(EVENTS)),
            (SOURCED, count(MEMORY) + count(OUTBOX)),
        ]);
        if self.feeds.contains_key(FAILING) {
            expected.extend([(FAILING, 0), (DEAD, count(FAILING))]);
        }
        if self.catalog.current(STANDBY)["mirror"].is_object() {
            expected.push((STANDBY, count(MEMORY)));
        }
        for (stream, expected) in expected {
            let messages = state(driver, stream, "messages").await?;
            if messages != expected {
                return Err(format!("{stream} has {messages} messages, not {expected}"));
            }
        }
        for consumers in &self.consumers {
            consumers.is_drained(driver).await?;
        }
        self.mqtt.is_drained()
    }

    /// Returns the violations.
    pub async fn check(&self, stored: &Contents) -> Vec<String> {
        let mut violations = self.registers.check().await;
        for consumers in &self.consumers {
            violations.extend(consumers.check(&self.feeds[consumers.stream()]));
        }
        let mut report = |name: &str, found: Option<String>| {
            violations.extend(found.map(|violation| format!("{name}: {violation}")));
        };
        for (stream, origin) in [(EVENTS, EVENTS), (MEMORY, MEMORY), (MIRROR, EVENTS)] {
            report(stream, self.feeds[origin].check_sequences(&stored[stream]));
        }
        for origin in [MEMORY, OUTBOX] {
            let mut copies = stored[SOURCED].clone();
            copies.retain(|message| message.subject.starts_with(&subject(origin, "")));
            report(SOURCED, self.feeds[origin].check_order(&copies));
        }
        if let Some(feed) = self.feeds.get(FAILING) {
            report(DEAD, feed.check_each_once(&stored[DEAD]));
        }
        let mut mirrored = stored[STANDBY].clone();
        mirrored.retain(|message| message.subject != subject(STANDBY, 0));
        report(STANDBY, self.feeds[MEMORY].check_prefix(&mirrored));
        report(BATCHES, self.batches.check(&stored[BATCHES]));
        report(OBJECTS, self.objects.check(&stored[OBJECTS]));
        report("MQTT", self.mqtt.check_retained().await);
        violations
    }
}

/// A number in a stream's state.
async fn state(driver: &Driver<'_>, stream: &str, field: &str) -> Result<u64, Failure> {
    let info = driver
        .api
        .any()
        .get(&format!("STREAM.INFO.{stream}"))
        .await?;
    let number = info["state"][field].as_u64();
    number.ok_or_else(|| Failure::new(format_args!("{stream} has no {field}: {info}")))
}

/// Describes how two lists differ, if they do.
fn difference<T: Ord + Debug>(expected: Vec<T>, found: Vec<T>) -> Option<String> {
    if expected == found {
        return None;
    }
    let mut surplus: BTreeMap<&T, i64> = BTreeMap::new();
    for (items, weight) in [(&expected, -1), (&found, 1)] {
        for item in items {
            *surplus.entry(item).or_default() += weight;
        }
    }
    let with_sign = |sign: i64| {
        let items = surplus.iter().filter(|(_, count)| count.signum() == sign);
        items
            .map(|(item, _)| *item)
            .take(SHOWN_MAX)
            .collect::<Vec<_>>()
    };
    let (lost, extra) = (with_sign(-1), with_sign(1));
    let (expected, found) = (expected.len(), found.len());
    Some(match lost.is_empty() && extra.is_empty() {
        true => format!("the {found} messages are out of order"),
        false => format!("{found} of {expected}; lost: {lost:?}; duplicated or unknown: {extra:?}"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn losses_duplicates_and_reorderings_are_differences() {
        let of = |found: &[u8]| difference(vec![1, 2], found.to_vec()).unwrap_or_default();
        assert_eq!(of(&[1, 2]), "");
        assert!(of(&[1]).contains("lost: [2]"));
        assert!(of(&[1, 2, 2]).contains("unknown: [2]"));
        assert!(of(&[2, 1]).contains("out of order"));
    }
}
