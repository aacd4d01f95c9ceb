//! Who receives what is published, once interest has settled.
//!
//! A round publishes numbered messages, then a fence to each subscriber. A subscriber subscribes to its fence last, so
//! a fence that arrives shows both that its interest is known and that nothing published earlier is still on that path.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::fmt::Write;
use std::time::{Duration, Instant};

use bytes::Bytes;
use e2e::raw::{Client, unique};
use e2e::{DEADLINE, until};

use crate::lab::Lab;

/// How long a round may take before it is given up, while interest is still settling.
const ROUND_TIMEOUT: Duration = Duration::from_millis(400);
const LOOK_EVERY: Duration = Duration::from_millis(10);
const MESSAGES: usize = 30;
const MISMATCHES_SHOWN: usize = 4;

/// One subscription, on a connection of its own.
pub struct Subscriber {
    pub client: Client,
    /// Subject and queue group.
    interest: String,
    fence: String,
    /// How often each payload arrived, among the first `counted` messages.
    counts: RefCell<HashMap<Bytes, usize>>,
    counted: Cell<usize>,
}

impl Subscriber {
    /// The subscription's id.
    pub const SID: &str = "s";

    pub async fn unsubscribe(&self) {
        self.client.send(format!("UNSUB {}\r\n", Self::SID)).await;
    }

    fn count(&self, payload: &str) -> usize {
        let mut counts = self.counts.borrow_mut();
        for message in self.client.messages_after(self.counted.get()) {
            *counts.entry(message.payload).or_default() += 1;
            self.counted.set(self.counted.get() + 1);
        }
        counts.get(payload.as_bytes()).copied().unwrap_or(0)
    }

    pub fn name(&self) -> String {
        format!("{} ({})", self.client.user, self.interest)
    }
}

pub enum Want<'a> {
    /// Receives each message once.
    Each(&'a Subscriber),
    /// Exactly one of them receives each message.
    OneOf(Vec<&'a Subscriber>),
    /// Receives none, although its fence is reachable.
    Never(&'a Subscriber),
    /// Receives each message once; its fence is not reachable, as through an import.
    Imported(&'a Subscriber),
    /// Receives none, and its fence is not reachable.
    Apart(&'a Subscriber),
}

impl<'a> Want<'a> {
    /// The subscribers, how many copies they get together, and whether fences reach them.
    fn terms(&self) -> (&[&'a Subscriber], usize, bool) {
        use std::slice::from_ref;
        match self {
            Want::Each(one) => (from_ref(one), 1, true),
            Want::OneOf(all) => (all, 1, true),
            Want::Never(one) => (from_ref(one), 0, true),
            Want::Imported(one) => (from_ref(one), 1, false),
            Want::Apart(one) => (from_ref(one), 0, false),
        }
    }
}

pub struct Probe<'a> {
    pub publisher: &'a Client,
    pub subject: &'a str,
    pub wants: Vec<Want<'a>>,
}

impl Lab {
    pub async fn subscribe(&self, place: &str, interest: &str) -> Subscriber {
        let (client, fence, sid) = (self.client(place).await, unique("fence"), Subscriber::SID);
        client
            .send(format!("SUB {interest} {sid}\r\nSUB {fence} f\r\n"))
            .await;
        Subscriber {
            client,
            interest: interest.to_owned(),
            fence,
            counts: RefCell::default(),
            counted: Cell::new(0),
        }
    }

    /// Checks where messages go that are published at `place`.
    pub async fn delivers<const N: usize>(&self, place: &str, subject: &str, wants: [Want<'_>; N]) {
        let publisher = &self.client(place).await;
        let wants = wants.into();
        check(
            &[Probe {
                publisher,
                subject,
                wants,
            }],
            MESSAGES,
        )
        .await;
    }
}

/// Repeats rounds until one is as wanted. The next one, with `count` messages for each probe, must then be so too.
pub async fn check(probes: &[Probe<'_>], count: usize) {
    let attempts = Cell::new(0);
    until("interest settles", async || {
        // Longer and longer, for a loaded machine.
        attempts.set(attempts.get() + 1);
        round(probes, count, ROUND_TIMEOUT * (1 + attempts.get() / 8)).await
    })
    .await;
    if let Err(mismatches) = round(probes, count, DEADLINE / 4).await {
        panic!("after interest had settled: {mismatches}");
    }
}

async fn round(probes: &[Probe<'_>], count: usize, timeout: Duration) -> Result<(), String> {
    let mut payloads = Vec::new();
    for probe in probes {
        let (name, mut operations) = (unique("m"), String::new());
        let mut publish = |subject: &str, payload: &str| {
            write!(
                operations,
                "PUB {subject} {}\r\n{payload}\r\n",
                payload.len()
            )
            .unwrap();
        };
        let messages: Vec<String> = (0..count).map(|n| format!("{name}.{n}")).collect();
        for payload in &messages {
            publish(probe.subject, payload);
        }
        for subscriber in fenced(probe) {
            publish(&subscriber.fence, &name);
        }
        probe.publisher.send(operations).await;
        payloads.push((name, messages));
    }
    let started = Instant::now();
    loop {
        let all = probes.iter().zip(&payloads);
        let found: Vec<String> = all
            .flat_map(|(probe, (fence, messages))| mismatches(probe, fence, messages))
            .take(MISMATCHES_SHOWN)
            .collect();
        if found.is_empty() {
            return Ok(());
        }
        if started.elapsed() > timeout {
            return Err(found.join("; "));
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

fn fenced<'a>(probe: &'a Probe<'_>) -> impl Iterator<Item = &'a Subscriber> {
    let terms = probe.wants.iter().map(Want::terms);
    terms
        .filter(|terms| terms.2)
        .flat_map(|terms| terms.0)
        .copied()
}

fn mismatches(probe: &Probe<'_>, fence: &str, messages: &[String]) -> Vec<String> {
    let from = format!("{} from {}", probe.subject, probe.publisher.user);
    if let Some(missed) = fenced(probe).find(|it| it.count(fence) != 1) {
        let (count, publisher) = (missed.count(fence), &probe.publisher.user);
        return vec![format!(
            "{} got {count} fences from {publisher}",
            missed.name()
        )];
    }
    let mismatch = |want: &Want<'_>| {
        let (subscribers, wanted, _) = want.terms();
        let copies = |payload: &String| subscribers.iter().map(|it| it.count(payload)).sum();
        let copies: Vec<usize> = messages.iter().map(copies).collect();
        let share = |it: &&Subscriber| {
            let count: usize = messages.iter().map(|payload| it.count(payload)).sum();
            format!("{} got {count}", it.name())
        };
        copies.iter().any(|count| *count != wanted).then(|| {
            let shares: Vec<String> = subscribers.iter().map(share).collect();
            let (count, shares) = (messages.len(), shares.join(", "));
            format!("{count} x {from}, wanted {wanted} of each: {shares}")
        })
    };
    probe.wants.iter().filter_map(mismatch).collect()
}
