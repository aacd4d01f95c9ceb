//! What applications do with JetStream. Neither server fsyncs each write.

use std::ops::Range;
use std::time::Instant;

use serde_json::{Value, json};

use super::scatter;
use crate::client::Client;
use crate::deployment::{
    Deployment, SECOND_NS, VALUE, WINDOW, bucket, create_consumers, deploy, durable, fetch_and_ack,
    fill, ordered,
};
use crate::figures::{CPU, Figures, Metric, SECONDS};
use crate::measure::{cost, cpu_seconds, for_a_round, memory, settle};
use crate::row::Round;
use crate::server::{LAZY, Server, Setup, start_again};
use crate::target::Target;
use crate::{Outcome, ensure};

pub const SINGLE: Metric = Metric::Lower("CPU, one at a time, µs");
/// The operations in flight and the most batches of a round, which keep the state near its nominal size.
const PHASES: [(Metric, usize, usize); 2] = [(CPU, 100, 200), (SINGLE, 1, 1500)];
const CHUNK_BYTES: usize = 128 * 1024;
const CHUNKS_IN_FLIGHT: usize = 32;

fn start(target: &Target, replicas: usize, config: Value) -> Outcome<Deployment> {
    deploy(target, Setup::jetstream(LAZY), replicas, config)
}

/// Measures `batch`, which does the operations with these numbers at once.
fn rounds(
    servers: Vec<Server>,
    mut client: Client,
    mut batch: impl FnMut(&mut Client, Range<usize>) -> Outcome<usize> + 'static,
) -> Outcome<Round> {
    let mut done = 0;
    settle(&servers)?;
    Ok(Box::new(move |target| {
        let mut figures = Figures::new();
        for (metric, window, batches_max) in PHASES {
            let step = |_| {
                done += window;
                batch(&mut client, done - window..done)
            };
            let cost = cost(&servers, || {
                for_a_round(target).take(batches_max).map(step).sum()
            })?;
            figures.push((metric, cost.cpu_us));
        }
        figures.push(memory(&servers)?);
        Ok(figures)
    }))
}

/// 100,000 keys and 1,000 watchers of one key each for every size. A put reaches its watcher, and one of all keys.
pub fn registry(target: &Target, replicas: usize, size: usize) -> Outcome<Round> {
    let (servers, mut client) = start(target, replicas, bucket())?;
    let watchers = target.size(1000 * size);
    let put =
        |client: &mut Client, key| client.queue_request(format_args!("s.device.{key}"), VALUE);
    client.pipeline(0..100 * watchers, WINDOW, put)?;
    let mut reader = servers[0].connect()?;
    (0..=watchers).for_each(|number| reader.queue(format_args!("SUB to.{number} {number}")));
    reader.sync()?;
    create_consumers(&mut client, watchers + 1, |number| {
        let filter = match number == watchers {
            true => "s.>".to_owned(),
            false => format!("s.device.{}", number * 100),
        };
        ordered(&format!("to.{number}"), &filter, "new")
    })?;
    rounds(servers, client, move |client, numbers| {
        // A second put of a key could replace the first before it is delivered.
        let keys = numbers
            .take(watchers)
            .map(|number| scatter(number, watchers) * 100);
        let count = client.pipeline(keys, WINDOW, put)?;
        reader.deliveries(2 * count)?;
        Ok(count)
    })
}

/// 100,000 subjects for every size, five for each aggregate. An append expects the aggregate's last sequence.
pub fn events(target: &Target, replicas: usize, size: usize) -> Outcome<Round> {
    const EXPECTED: &str = "Nats-Expected-Last-Subject-Sequence";
    let (servers, mut client) = start(target, replicas, json!({}))?;
    let subjects = 5 * target.size(20_000 * size);
    client.pipeline(0..subjects, WINDOW, |client, n| {
        client.queue_request(format_args!("s.order.{}.{}", n / 5, n % 5), VALUE)
    })?;
    let mut last: Vec<usize> = (5..=subjects).step_by(5).collect();
    rounds(servers, client, move |client, numbers| {
        client.pipeline(numbers, WINDOW, |client, number| {
            let order = scatter(number, last.len());
            let sequence = std::mem::replace(&mut last[order], subjects + number + 1);
            let headers =
                format!("{EXPECTED}: {sequence}\r\n{EXPECTED}-Subject: s.order.{order}.*");
            client.queue_request_with(
                format_args!("s.order.{order}.{}", number % 5),
                &headers,
                VALUE,
            );
        })
    })
}

/// 100 tenants for every size, each with a consumer and 100 waiting jobs. A job is published, fetched and acknowledged.
pub fn queue(target: &Target, replicas: usize, size: usize) -> Outcome<Round> {
    let (servers, mut client) = start(target, replicas, json!({"retention": "workqueue"}))?;
    let tenants = target.size(100 * size);
    let job = move |client: &mut Client, n| {
        client.queue_request(
            format_args!("s.{}.{}", scatter(n, tenants), n / tenants % 5),
            VALUE,
        )
    };
    client.pipeline(0..100 * tenants, WINDOW, job)?;
    create_consumers(&mut client, tenants, |n| durable(n, &format!("s.{n}.>")))?;
    rounds(servers, client, move |client, numbers| {
        client.pipeline(numbers.clone(), WINDOW, job)?;
        let consumers = Vec::from_iter(numbers.map(|number| scatter(number, tenants)));
        fetch_and_ack(client, &consumers)
    })
}

/// 100,000 remembered message ids for every size. Every tenth publish is a duplicate.
pub fn ingest(target: &Target, replicas: usize, size: usize) -> Outcome<Round> {
    let (servers, mut client) = start(
        target,
        replicas,
        json!({"duplicate_window": 3600 * SECOND_NS}),
    )?;
    let event = |client: &mut Client, id: usize| {
        client.queue_request_with("s.event", &format!("Nats-Msg-Id: {id:036}"), VALUE)
    };
    let known = client.pipeline(0..target.size(100_000 * size), WINDOW, event)?;
    rounds(servers, client, move |client, numbers| {
        let ids = numbers.map(|n| {
            if n % 10 == 0 {
                scatter(n, known)
            } else {
                known + n
            }
        });
        client.pipeline(ids, WINDOW, event)
    })
}

/// An object of 100 MiB for every size is written and read. An operation is one chunk, with the background work that it causes.
pub fn objects(target: &Target, replicas: usize, size: usize) -> Outcome<Figures> {
    let (servers, mut client) = start(target, replicas, json!({}))?;
    let (chunks, chunk) = (target.size(800 * size), vec![b'x'; CHUNK_BYTES]);
    let mut reader = servers[0].requester()?;
    reader.sync()?;
    let put = cost(&servers, || {
        client.pipeline(0..chunks, CHUNKS_IN_FLIGHT, |client, _| {
            client.queue_request("s.chunk", &chunk)
        })?;
        settle(&servers)?;
        Ok(chunks)
    })?;
    let get = cost(&servers, || {
        create_consumers(&mut client, 1, |_| ordered(reader.inbox(), "", "all"))?;
        reader.deliveries(chunks)?;
        Ok(chunks)
    })?;
    Ok(vec![
        (CPU, put.cpu_us),
        (Metric::Lower("CPU of a get, µs"), get.cpu_us),
        memory(&servers)?,
    ])
}

/// A follower of a stream of 100,000 messages for every size is killed, misses 200,000 and is started again.
pub fn catch_up(target: &Target, size: usize) -> Outcome<Figures> {
    const SUBJECTS: usize = 1000;
    let (mut servers, mut client) = start(target, 3, json!({}))?;
    let await_follower = |follower: &Server, messages: usize| {
        target.until(|| {
            let report: Value = serde_json::from_str(&follower.monitor("/jsz")?)?;
            ensure(report["messages"] == messages, || {
                "a follower is behind".into()
            })
        })
    };
    let stored = fill(&mut client, 0..target.size(100_000 * size), SUBJECTS)?;
    await_follower(&servers[2], stored)?;
    servers[2].process.kill();
    let missed = fill(&mut client, 0..target.size(200_000), SUBJECTS)?;
    let (before, started) = (cpu_seconds(&servers[..2])?, Instant::now());
    start_again(target, &mut servers[2..])?;
    await_follower(&servers[2], stored + missed)?;
    let seconds = started.elapsed().as_secs_f64();
    settle(&servers)?;
    let cpu_us = (cpu_seconds(&servers)? - before) * 1e6 / missed as f64;
    Ok(vec![(CPU, cpu_us), (SECONDS, seconds), memory(&servers)?])
}
