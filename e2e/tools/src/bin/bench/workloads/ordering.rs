//! Per-key order and fairness at R3. An operation is one message that is delivered and acknowledged.
//!
//! Subjects are `s.GROUP.KEY`. The group is a tenant to Weir, and a hand-made partition to nats-server.

use std::sync::atomic::{AtomicUsize, Ordering};

use serde_json::{Value, json};

use super::several;
use crate::client::Client;
use crate::deployment::{
    SECOND_NS, VALUE, WINDOW, create_consumers, delete_consumers, deploy, durable,
};
use crate::figures::{Figures, Metric};
use crate::measure::{Cost, cost, in_parallel, memory, seconds, settle};
use crate::row::Round;
use crate::server::{DEFAULTS, Server, Setup};
use crate::target::Target;
use crate::{Outcome, ensure};

const WORKERS: usize = 64;
/// Messages that one pull asks for.
const BATCH: usize = 50;
/// Above what all workers ask for at once.
const MAX_ACK_PENDING: usize = 10_000;
/// The messages of a key are adjacent, so every one but the first has to wait.
const MESSAGES_PER_KEY: usize = 2;
/// Partitions with one message in flight are slow, so they read this fraction of the stream.
const SERIAL_DIVISOR: usize = 8;
const BACKLOG: usize = 1_000_000;
const BLOCKED: &str = "s.blocked.0";

/// The metadata of a consumer.
pub type Scheduling = &'static [(&'static str, &'static str)];
pub const BY_SUBJECT: Scheduling = &[("weir.dev/order-by", "subject")];
pub const BY_TOKEN: Scheduling = &[("weir.dev/order-by", "3")];
pub const BY_SUBJECT_AND_FAIR: Scheduling =
    &[("weir.dev/order-by", "subject"), ("weir.dev/fair-by", "2")];
const FAIR: Scheduling = &[("weir.dev/fair-by", "2")];
const UNORDERED: Scheduling = &[];

/// Three servers with a filled stream, and a client of its leader.
struct Queue {
    servers: Vec<Server>,
    client: Client,
}

impl Queue {
    fn fill(target: &Target, subjects: impl Iterator<Item = String>) -> Outcome<Queue> {
        let (servers, mut client) = deploy(target, Setup::jetstream(DEFAULTS), 3, json!({}))?;
        let subjects: Vec<String> = subjects.collect();
        client.pipeline(0..subjects.len(), WINDOW, |client, number| {
            client.queue_request(&subjects[number], VALUE)
        })?;
        settle(&servers)?;
        Ok(Queue { servers, client })
    }

    /// Creates `C0`, and measures that together with `begin` and the work on `count` messages. Returns its last info too.
    fn work_off(
        &mut self,
        scheduling: Scheduling,
        count: usize,
        begin: impl FnOnce(&mut Client) -> Outcome<()>,
    ) -> Outcome<(Cost, Value)> {
        let mut workers = several(WORKERS, |_| self.servers[0].requester())?;
        let left = AtomicUsize::new(count);
        let cost = cost(&self.servers, || {
            create(&mut self.client, scheduling)?;
            begin(&mut self.client)?;
            in_parallel(&mut workers, |worker, _| work(worker, 0, &left))?;
            Ok(count)
        })?;
        Ok((cost, info(&mut self.client)?))
    }

    /// The same for a whole stream.
    fn drain(&mut self, scheduling: Scheduling, count: usize) -> Outcome<Cost> {
        let (cost, info) = self.work_off(scheduling, count, |_| Ok(()))?;
        expect_left(&info, 0, 0)?;
        self.delete_consumers(1)?;
        Ok(cost)
    }

    fn delete_consumers(&mut self, count: usize) -> Outcome<()> {
        delete_consumers(&mut self.client, count)?;
        settle(&self.servers)
    }
}

/// The subjects of all messages of so many keys, rounded up to fill the groups evenly.
fn subjects(keys: usize) -> impl ExactSizeIterator<Item = String> {
    (0..keys.next_multiple_of(WORKERS) * MESSAGES_PER_KEY).map(|number| {
        let key = number / MESSAGES_PER_KEY;
        format!("s.{}.{key}", key % WORKERS)
    })
}

/// Creates `C0`. A message is delivered once, so that a NAK blocks its key.
fn create(client: &mut Client, scheduling: Scheduling) -> Outcome<()> {
    let mut config = durable(0, "");
    (config["max_ack_pending"], config["max_deliver"]) = (json!(MAX_ACK_PENDING), json!(1));
    config["ack_wait"] = json!(300 * SECOND_NS);
    for (name, value) in scheduling {
        config["metadata"][name] = json!(value);
    }
    let request = json!({"stream_name": "S", "config": config});
    let info = client.api("CONSUMER.CREATE.S.C0", &request)?;
    ensure(
        scheduling.is_empty() || info["scheduling"].is_object(),
        || "the server ignores the consumer's metadata".into(),
    )
}

fn info(client: &mut Client) -> Outcome<Value> {
    client.api("CONSUMER.INFO.S.C0", &json!({}))
}

fn expect_left(info: &Value, undelivered: usize, unacknowledged: usize) -> Outcome<()> {
    let (pending, ack_pending) = (&info["num_pending"], &info["num_ack_pending"]);
    ensure(
        *pending == undelivered && *ack_pending == unacknowledged,
        || format!("{pending} messages are undelivered and {ack_pending} unacknowledged"),
    )
}

/// Pulls one batch and acknowledges each message. Returns the last ack subject, and whether a message had this body.
fn fetch(
    client: &mut Client,
    consumer: usize,
    batch: usize,
    body: &[u8],
) -> Outcome<(String, bool)> {
    client.queue_api(
        format_args!("CONSUMER.MSG.NEXT.S.C{consumer}"),
        &json!({"batch": batch}),
    );
    let (mut reply, mut is_found) = (String::new(), false);
    for _ in 0..batch {
        let message = client.message()?;
        message.check()?;
        is_found |= message.body == body;
        reply = message.reply_subject().ok_or("no reply subject")?;
        client.queue_publish(&reply, b"+ACK");
    }
    Ok((reply, is_found))
}

/// Fetches batches while messages are `left`, then waits until the server has processed the acknowledgements.
fn work(client: &mut Client, consumer: usize, left: &AtomicUsize) -> Outcome<()> {
    let take = |left: usize| (left > 0).then(|| left.saturating_sub(BATCH));
    let mut last = None;
    while let Ok(before) = left.try_update(Ordering::Relaxed, Ordering::Relaxed, take) {
        last = Some(fetch(client, consumer, before.min(BATCH), b"")?.0);
    }
    last.map_or(Ok(()), |reply| client.request(reply, b"+ACK"))
}

/// All workers share one consumer, which reads the whole stream. With `compares`, an unordered one then does the same.
pub fn keys(
    target: &Target,
    keys: usize,
    scheduling: Scheduling,
    compares: bool,
) -> Outcome<Round> {
    let subjects = subjects(target.size(keys));
    let count = subjects.len();
    let mut queue = Queue::fill(target, subjects)?;
    Ok(Box::new(move |_| {
        let ordered = queue.drain(scheduling, count)?;
        let mut figures = ordered.figures();
        if compares {
            let unordered = queue.drain(UNORDERED, count)?;
            figures.push((Metric::Neutral("CPU unordered, µs"), unordered.cpu_us));
            figures.push((
                Metric::Lower("CPU / unordered"),
                ordered.cpu_us / unordered.cpu_us,
            ));
        }
        Ok(figures)
    }))
}

/// Each worker has a consumer of its own group. Only if that `is_serial`, with one message in flight, does a failure keep the order.
pub fn partitions(target: &Target, keys: usize, is_serial: bool) -> Outcome<Round> {
    let subjects = subjects(target.size(keys));
    let (each, max_ack_pending) = match is_serial {
        true => ((subjects.len() / WORKERS).div_ceil(SERIAL_DIVISOR), 1),
        false => (subjects.len() / WORKERS, MAX_ACK_PENDING),
    };
    let mut queue = Queue::fill(target, subjects)?;
    Ok(Box::new(move |_| {
        create_consumers(&mut queue.client, WORKERS, |number| {
            let mut config = durable(number, &format!("s.{number}.*"));
            config["max_ack_pending"] = json!(max_ack_pending);
            config
        })?;
        settle(&queue.servers)?;
        let mut workers = several(WORKERS, |_| queue.servers[0].requester())?;
        let cost = cost(&queue.servers, || {
            in_parallel(&mut workers, |worker, number| {
                work(worker, number, &AtomicUsize::new(each))
            })?;
            Ok(each * WORKERS)
        })?;
        queue.delete_consumers(WORKERS)?;
        Ok(cost.figures())
    }))
}

/// Two clusters have the same keys and a blocked one. In the first, that one's backlog is spread among the other messages.
pub fn blocked(target: &Target, keys: usize) -> Outcome<Round> {
    let (keys, backlog) = (target.size(keys), target.size(BACKLOG));
    let count = subjects(keys).len();
    let fill = |backlog: usize| {
        let spread = subjects(keys).enumerate().flat_map(|(number, subject)| {
            let behind = (number + 1) * backlog / count - number * backlog / count;
            std::iter::repeat_n(BLOCKED.to_owned(), behind).chain([subject])
        });
        Queue::fill(target, [BLOCKED.to_owned()].into_iter().chain(spread))
    };
    let (mut with, mut without) = (fill(backlog)?, fill(0)?);
    Ok(Box::new(move |_| {
        let (cost, growth, lanes) = pass_blocked(&mut with, count, backlog)?;
        let (usual, usual_growth, _) = pass_blocked(&mut without, count, 0)?;
        let others = vec![
            (
                Metric::Higher("Rate / without the backlog"),
                cost.per_second / usual.per_second,
            ),
            (Metric::Lower("Memory growth, MiB"), growth),
            (
                Metric::Neutral("Memory growth without it, MiB"),
                usual_growth,
            ),
            (Metric::Lower("Lanes"), lanes),
        ];
        Ok([cost.figures(), others].concat())
    }))
}

/// Blocks the first message's key and works off the others. Returns the cost, the growth of memory in MiB, and the lanes left.
fn pass_blocked(queue: &mut Queue, count: usize, backlog: usize) -> Outcome<(Cost, f64, f64)> {
    let (_, before) = memory(&queue.servers)?;
    let (cost, info) = queue.work_off(BY_SUBJECT, count, |client| {
        client.queue_api("CONSUMER.MSG.NEXT.S.C0", &json!({"batch": 1}));
        let reply = client.message()?.reply_subject().ok_or("no message")?;
        client.request(reply, b"-NAK")
    })?;
    let (_, after) = memory(&queue.servers)?;
    expect_left(&info, backlog, 1)?;
    let scheduling = &info["scheduling"];
    ensure(scheduling["blocked_keys"] == 1, || {
        format!("the key is not blocked: {scheduling}")
    })?;
    queue.delete_consumers(1)?;
    Ok((
        cost,
        after - before,
        scheduling["lanes"].as_f64().ok_or("no lanes")?,
    ))
}

/// One worker fetches behind one tenant's backlog. A new tenant publishes before the consumer is created, and another afterwards.
pub fn new_tenant(target: &Target) -> Outcome<Round> {
    let backlog = (0..target.size(BACKLOG).max(10 * BATCH))
        .map(|number| format!("s.large.{}", number % 1000));
    let mut queue = Queue::fill(target, backlog)?;
    let mut tenants = 0;
    Ok(Box::new(move |_| {
        let mut figures = Figures::new();
        let phases = [
            (true, "Batches, new consumer", "Wait, new consumer, ms"),
            (
                false,
                "Batches, running consumer",
                "Wait, running consumer, ms",
            ),
        ];
        for (is_new, batches_name, wait_name) in phases {
            tenants += 1;
            let (client, name) = (&mut queue.client, format!("tenant{tenants}"));
            client.request(format_args!("s.{name}.0"), name.as_bytes())?;
            let mut batches = 1.0;
            let wait = seconds(|| {
                if is_new {
                    create(client, FAIR)?;
                }
                while !fetch(client, 0, BATCH, name.as_bytes())?.1 {
                    batches += 1.0;
                }
                Ok(())
            })?;
            figures.extend([
                (Metric::Lower(batches_name), batches),
                (Metric::Lower(wait_name), wait * 1e3),
            ]);
        }
        queue.delete_consumers(1)?;
        Ok(figures)
    }))
}
