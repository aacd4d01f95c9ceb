//! Many subscriptions: their memory, and the cost of changing and matching them.

use super::several;
use crate::deployment::{bucket, create_consumers, deploy, ordered};
use crate::figures::Figures;
use crate::measure::{cost, repeat, settle};
use crate::row::Round;
use crate::server::{LAZY, Server, Setup};
use crate::target::Target;
use crate::{Outcome, ensure};

/// Tokens of the subjects, each of which a subscription may have a wildcard for: 2^14 patterns.
const TOKENS: usize = 14;

/// An operation adds one of a million subscriptions, each to a subject of its own.
pub fn many(target: &Target) -> Outcome<Figures> {
    const CONNECTIONS: usize = 100;
    let servers = [Server::start(target, Setup::default())?];
    let mut clients = several(CONNECTIONS, |_| servers[0].connect())?;
    let each = target.size(10_000);
    let cost = cost(&servers, || {
        for (number, client) in clients.iter_mut().enumerate() {
            (0..each).for_each(|sid| client.queue(format_args!("SUB many.{number}.{sid} {sid}")));
            client.sync()?;
        }
        Ok(CONNECTIONS * each)
    })?;
    cost.with_memory(&servers)
}

/// An operation publishes to a new subject that 10,000 different wildcards match.
pub fn wide(target: &Target) -> Outcome<Figures> {
    const CONNECTIONS: usize = 10;
    let servers = [Server::start(target, Setup::default())?];
    let each = target.size(1000);
    let mut readers = several(CONNECTIONS, |number| {
        let mut client = servers[0].connect()?;
        for pattern in (number..).step_by(CONNECTIONS).take(each) {
            client.queue(format_args!("SUB {}.* {pattern}", subject(pattern)));
        }
        client.sync()?;
        Ok(client)
    })?;
    let mut publisher = servers[0].connect()?;
    let cost = repeat(target, &servers, |number| {
        publisher.queue_publish(format_args!("{}.{number}", subject(0)), b"ok");
        publisher.flush()?;
        readers
            .iter_mut()
            .try_for_each(|reader| reader.deliveries(each))?;
        Ok(1)
    })?;
    cost.with_memory(&servers)
}

/// An operation subscribes to a client's reply inbox and unsubscribes, beside the watchers of a bucket.
pub fn inbox(target: &Target, watchers: usize) -> Outcome<Round> {
    const BATCH: usize = 20;
    let (servers, mut client) = deploy(target, Setup::jetstream(LAZY), 1, bucket())?;
    let mut reader = servers[0].connect()?;
    (0..watchers).for_each(|number| reader.queue(format_args!("SUB _INBOX.w{number} {number}")));
    reader.sync()?;
    create_consumers(&mut client, watchers, |number| {
        ordered(&format!("_INBOX.w{number}"), &format!("s.{number}"), "new")
    })?;
    settle(&servers)?;
    Ok(Box::new(move |target| {
        let cost = repeat(target, &servers, |batch| {
            for number in 0..BATCH {
                client.queue(format_args!("SUB _INBOX.{batch:020}{number:02}.* 1"));
                client.queue("UNSUB 1");
            }
            client.sync()?;
            Ok(BATCH)
        })?;
        client.request("s.0", b"still watched")?;
        reader.deliveries(1)?;
        cost.with_memory(&servers)
    }))
}

/// An operation is a message from one of 500 publishers, on one of 200 subjects, to a queue group.
pub fn queue_group(target: &Target, members: usize) -> Outcome<Figures> {
    const SUBJECTS: usize = 200;
    const BURST: usize = 3 * SUBJECTS;
    let servers = [Server::start(target, Setup::default())?];
    let mut workers = servers[0].connect()?;
    (0..members).for_each(|sid| workers.queue(format_args!("SUB orders.* q {sid}")));
    workers.sync()?;
    let mut publishers = several(target.size(500), |_| servers[0].connect())?;
    let cost = cost(&servers, || {
        for publisher in &mut publishers {
            for number in 0..BURST {
                publisher.queue_publish(format_args!("orders.{}", number % SUBJECTS), b"");
            }
            publisher.flush()?;
            workers.deliveries(BURST)?;
        }
        Ok(publishers.len() * BURST)
    })?;
    ensure(workers.sync()? == 0, || "a message arrived twice".into())?;
    cost.with_memory(&servers)
}

/// The subject with a wildcard for each bit of `pattern`.
fn subject(pattern: usize) -> String {
    let token = |at: usize| match pattern >> at & 1 {
        0 => format!("t{at}"),
        _ => "*".to_owned(),
    };
    (0..TOKENS).map(token).collect::<Vec<_>>().join(".")
}
