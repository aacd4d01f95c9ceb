//! What applications do with JetStream, with one and three replicas and at several sizes. Neither server fsyncs each write.
//!
//! `us` is the CPU of all servers for one operation with many in flight, `single` the same with one at a time.

use std::time::{Duration, Instant};

use serde_json::json;

use crate::Outcome;
use crate::client::Client;
use crate::deployment::{Deployment, api, request, until};
use crate::row::{Figures, Row};

/// Takes the program, the replica count and the size.
type Workload = fn(&str, usize, usize) -> Outcome<Figures>;

const WORKLOADS: [(&str, Workload); 6] = [
    ("registry", registry),
    ("events", events),
    ("queue", queue),
    ("ingest", ingest),
    ("objects", objects),
    ("catch-up", catch_up),
];
/// The last runs only when it is named.
const SIZES: [(&str, usize); 3] = [("small", 1), ("large", 10), ("huge", 100)];
const VALUE: &[u8] = &[b'x'; 128];
const CHUNK_BYTES: usize = 128 * 1024;
/// Operations in flight, and how many are measured, for `us` and `single`.
const PHASES: [(&str, usize, usize); 2] = [("us", 100, 50_000), ("single", 1, 3_000)];
/// A phase that takes longer ends with fewer operations.
const PHASE_MAX: Duration = Duration::from_secs(4);

pub fn run(programs: [&String; 2], rounds: usize, parts: &[String]) -> Outcome<()> {
    for (workload, run) in WORKLOADS {
        for (replicas, (label, size)) in [1, 3]
            .into_iter()
            .flat_map(|replicas| SIZES.map(|size| (replicas, size)))
        {
            let name = format!("app {workload} R{replicas} {label}");
            let is_named = parts
                .iter()
                .any(|part| name.contains(part) && (label != "huge" || part.contains(label)));
            if !(is_named || parts.is_empty() && label != "huge")
                || (workload, replicas) == ("catch-up", 1)
            {
                continue;
            }
            let mut row = Row::new(&name);
            for at in (0..2 * rounds).map(|turn| turn % 2) {
                match run(programs[at], replicas, size) {
                    Ok(figures) => row.add(at, figures),
                    Err(error) => println!("{name}, {}: {error}", programs[at]),
                }
            }
            println!("{row}");
        }
    }
    Ok(())
}

/// Measures `step`, which does a number of operations at once, counted on from another number.
fn measure(
    mut servers: Deployment,
    mut step: impl FnMut(&mut Deployment, usize, usize) -> Outcome<()>,
) -> Outcome<Figures> {
    let (mut figures, mut done) = (Figures::new(), 0);
    for (name, window, count) in PHASES {
        let (first, started) = (done, Instant::now());
        let total = servers.cost(1, |servers| {
            while done < first + count && started.elapsed() < PHASE_MAX {
                step(servers, done, window)?;
                done += window;
            }
            Ok(())
        })?;
        figures.push((name, total / (done - first) as f64));
    }
    figures.push(("MiB", servers.memory()?));
    Ok(figures)
}

/// Spreads consecutive numbers over a range.
fn scatter(number: usize, range: usize) -> usize {
    number * 7919 % range
}

/// Reads deliveries and answers flow control.
fn receive(client: &mut Client, mut count: usize) -> Outcome<()> {
    while count > 0 {
        let message = client.message()?;
        if !message.body.starts_with(b"NATS/1.0 100") {
            count -= 1;
        } else if let Some(answer) = message
            .reply()
            .map(|reply| format!("PUB {reply} 0\r\n\r\n"))
        {
            client.send(answer.as_bytes())?;
        }
    }
    Ok(())
}

/// 100,000 keys and 1,000 watchers of one key each for every size. A put reaches its watcher, and one of all keys.
fn registry(program: &str, replicas: usize, size: usize) -> Outcome<Figures> {
    let mut servers = Deployment::start(
        program,
        replicas,
        json!({"max_msgs_per_subject": 1, "discard": "new", "allow_direct": true}),
    )?;
    servers.requests(100_000 * size, 1000, |out, key| {
        request(out, &format!("s.device.{key}"), "", VALUE)
    })?;
    let (watchers, mut reader) = (1000 * size, servers.servers[0].connect()?);
    (0..=watchers)
        .try_for_each(|number| reader.send(format!("SUB to.{number} {number}\r\n").as_bytes()))?;
    reader.sync()?;
    servers.consumers(watchers + 1, |number| {
let filter = if number == watchers { "s.>".to_owned() } else { format!("s.device.{}", number * 100) };
        json!({
            "filter_subject": filter, "deliver_subject": format!("to.{number}"), "deliver_policy": "new", "ack_policy": "none",
            "flow_control": true, "idle_heartbeat": 30_000_000_000u64, "mem_storage": true, "num_replicas": 1,
        })
})?;
    measure(servers, |servers, first, count| {
        servers.requests(count, count, |out, at| {
            request(
                out,
                &format!("s.device.{}", scatter(first + at, watchers) * 100),
                "",
                VALUE,
            )
        })?;
        receive(&mut reader, 2 * count)
    })
}

/// 100,000 subjects for every size, five for each aggregate. An append expects the aggregate's last sequence.
fn events(program: &str, replicas: usize, size: usize) -> Outcome<Figures> {
    let (mut servers, subjects) = (
        Deployment::start(program, replicas, json!({}))?,
        100_000 * size,
    );
    servers.requests(subjects, 1000, |out, n| {
        request(out, &format!("s.order.{}.{}", n / 5, n % 5), "", VALUE)
    })?;
    let mut last: Vec<usize> = (5..=subjects).step_by(5).collect();
    measure(servers, |servers, first, count| {
        servers.requests(count, count, |out, at| {
            let (order, name) = (
                scatter(first + at, last.len()),
                "Nats-Expected-Last-Subject-Sequence",
            );
            let expected = std::mem::replace(&mut last[order], subjects + first + at + 1);
            request(
                out,
                &format!("s.order.{order}.{}", at % 5),
                &format!("{name}: {expected}\r\n{name}-Subject: s.order.{order}.*"),
                VALUE,
            );
        })
    })
}

/// 100 tenants for every size, each with a consumer and 100 waiting jobs. A job is published, fetched and acknowledged.
fn queue(program: &str, replicas: usize, size: usize) -> Outcome<Figures> {
    let (mut servers, tenants) = (
        Deployment::start(program, replicas, json!({"retention": "workqueue"}))?,
        100 * size,
    );
    let job = |out: &mut Vec<u8>, n| {
        request(
            out,
            &format!("s.{}.{}", scatter(n, tenants), n / tenants % 5),
            "",
            VALUE,
        )
    };
    servers.requests(100 * tenants, 1000, job)?;
    servers.consumers(tenants, |n| json!({"durable_name": format!("C{n}"), "filter_subject": format!("s.{n}.>"), "ack_policy": "explicit"}))?;
    measure(servers, |servers, first, count| {
        servers.requests(count, count, |out, at| job(out, first + at))?;
        let (mut pulls, mut acks) = (Vec::new(), Vec::new());
        for n in first..first + count {
            request(
                &mut pulls,
                &format!("$JS.API.CONSUMER.MSG.NEXT.S.C{}", scatter(n, tenants)),
                "",
                b"1",
            );
        }
        servers.client.send(&pulls)?;
        for _ in 0..count {
            acks.push(
                servers
                    .client
                    .message()?
                    .reply()
                    .ok_or("no job")?
                    .to_owned(),
            );
        }
        servers.requests(count, count, |out, at| request(out, &acks[at], "", b""))
    })
}

/// 100,000 remembered message ids for every size. Every tenth publish is a duplicate.
fn ingest(program: &str, replicas: usize, size: usize) -> Outcome<Figures> {
    let (mut servers, ids) = (
        Deployment::start(
            program,
            replicas,
            json!({"duplicate_window": 3_600_000_000_000u64}),
        )?,
        100_000 * size,
    );
    let event = |out: &mut Vec<u8>, id: usize| {
        request(out, "s.event", &format!("Nats-Msg-Id: {id:036}"), VALUE)
    };
    servers.requests(ids, 1000, event)?;
    measure(servers, |servers, first, count| {
        servers.requests(count, count, |out, at| {
            event(
                out,
                match first + at {
                    n if n % 10 == 0 => scatter(n, ids),
                    n => ids + n,
                },
            )
        })
    })
}

fn upload(servers: &mut Deployment, chunks: usize) -> Outcome<()> {
    let chunk = vec![b'x'; CHUNK_BYTES];
    servers.requests(chunks, 32, |out, _| request(out, "s.chunk", "", &chunk))
}

/// An object of 100 MiB for every size is written and read. An operation is one chunk.
fn objects(program: &str, replicas: usize, size: usize) -> Outcome<Figures> {
    let (mut servers, chunks) = (Deployment::start(program, replicas, json!({}))?, 800 * size);
    let mut reader = servers.servers[0].connect()?;
    reader.send(b"SUB to 1\r\n")?;
    let put = servers.cost(chunks, |servers| upload(servers, chunks))?;
    let get = servers.cost(chunks, |servers| {
        let ordered = json!({
            "deliver_subject": "to", "ack_policy": "none", "flow_control": true, "idle_heartbeat": 5_000_000_000u64,
            "mem_storage": true, "num_replicas": 1,
        });
servers.consumers(1, |_| ordered.clone())?;
receive(&mut reader, chunks) })?;
    Ok(vec![
        ("put us", put),
        ("get us", get),
        ("MiB", servers.memory()?),
    ])
}

/// A follower of a stream of 100,000 messages for every size is killed, misses 200,000 and is started again.
fn catch_up(program: &str, replicas: usize, size: usize) -> Outcome<Figures> {
    const MISSED: usize = 200_000;
    let mut servers = Deployment::start(program, replicas, json!({}))?;
    let event = |out: &mut Vec<u8>, n: usize| request(out, &format!("s.{}", n % 1000), "", VALUE);
    let caught_up = |servers: &mut Deployment| {
        until(|| {
            let info = api(&mut servers.client, "STREAM.INFO.S", &json!({}))?;
            let mut followers = info["cluster"]["replicas"]
                .as_array()
                .ok_or("no followers")?
                .iter();
            followers
                .all(|one| one["current"] == true && one["lag"].as_u64().unwrap_or(0) == 0)
                .then_some(())
                .ok_or("a follower is behind".into())
        })
    };
    servers.requests(100_000 * size, 1000, event)?;
    caught_up(&mut servers)?;
    servers.servers[1].kill()?;
    servers.requests(MISSED, 1000, event)?;
    let (started, mut seconds) = (servers.servers[1].restart()?, 0.0);
    let cost = servers.cost(MISSED, |servers| {
        caught_up(servers)?;
        seconds = started.elapsed().as_secs_f64();
        // A follower is called current before it has applied everything.
        until(|| {
            let before = servers.servers[1].cpu_s()?;
            std::thread::sleep(Duration::from_millis(500));
            (servers.servers[1].cpu_s()? - before < 0.02)
                .then_some(())
                .ok_or("it is busy".into())
        })
    })?;
    Ok(vec![
        ("us", cost),
        ("s", seconds),
        ("MiB", servers.memory()?),
    ])
}
