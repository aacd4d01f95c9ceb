//! One stream of many messages with random sizes and subjects.

use std::fs;
use std::ops::Range;
use std::path::Path;

use serde_json::{Value, json};

use super::lifecycle::RESTART;
use super::reads::{Reader, pull};
use crate::client::Client;
use crate::deployment::{WINDOW, deploy, expect_messages, leader};
use crate::figures::{CPU, Figures, Metric};
use crate::measure::{cost, memory, seconds, settle};
use crate::server::{LAZY, Server, Setup, start_again, stop};
use crate::target::Target;
use crate::{Outcome, ensure};
use std::time::Duration;

pub const RECOVERY: Metric = Metric::Lower("Restart after `kill -9`, s");
const PAYLOAD_BYTES_MAX: usize = 40;
/// The messages near the end whose writes are counted, and those at the start, which are replayed.
const SAMPLE: usize = 1_000_000;
/// Subjects are `s.GROUP.NUMBER`.
const GROUPS: usize = 10;
const MEMORY_LIMIT_BYTES: u64 = 256 << 20;
/// The cost of a start and of a checkpoint depends on how full the last segment and the log happen to be. So each is the
/// mean of so many times, with a part of the sample appended before each.
const PHASES: usize = 8;

/// A number below `end` that looks random, and is always the same for one message.
fn draw(number: usize, end: usize) -> usize {
    let mixed = (number as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    ((mixed ^ mixed >> 29).wrapping_mul(0xbf58_476d_1ce4_e5b9) >> 32) as usize % end
}

fn append(client: &mut Client, numbers: Range<usize>, subjects: usize) -> Outcome<usize> {
    client.pipeline(numbers, WINDOW, |client, number| {
        let (subject, bytes) = (draw(number, subjects), draw(!number, PAYLOAD_BYTES_MAX));
        client.queue_request(
            format_args!("s.{}.{subject}", subject % GROUPS),
            &[b'x'; PAYLOAD_BYTES_MAX][..=bytes],
        )
    })
}

/// The size of the largest file below a directory in which a server checkpoints a stream's index.
fn checkpoint_bytes(dir: &Path) -> Outcome<u64> {
    let mut largest = 0;
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        largest = largest.max(match entry.file_name().to_str() {
            _ if entry.file_type()?.is_dir() => checkpoint_bytes(&entry.path())?,
            Some("manifest.0" | "manifest.1" | "index.db") => entry.metadata()?.len(),
            _ => 0,
        });
    }
    Ok(largest)
}

fn heap_mib(servers: &[Server]) -> Outcome<f64> {
    servers.iter().map(|it| it.process.anonymous_mib()).sum()
}

/// A client for requests that are repeated. A nats-server cluster does not respond while a stream has no leader.
fn poller(server: &Server) -> Outcome<Client> {
    const POLL_TIMEOUT: Duration = Duration::from_millis(500);
    server
        .connect_with(json!({}), Some(POLL_TIMEOUT))?
        .with_inbox()
}

/// Starts stopped servers, and returns the seconds until the stream has all its messages, with a client of its leader.
fn restart(target: &Target, servers: &mut [Server], messages: usize) -> Outcome<(f64, Client)> {
    let elapsed = seconds(|| {
        start_again(target, servers)?;
        target.until(|| expect_messages(&mut poller(&servers[0])?, messages))
    })?;
    let at = target.until(|| {
        leader(
            servers,
            &poller(&servers[0])?.api("STREAM.INFO.S", &json!({}))?,
        )
    })?;
    servers.swap(0, at);
    settle(servers)?;
    Ok((elapsed, servers[0].requester()?))
}

/// Creates a consumer and deletes it. Returns the CPU milliseconds of that, after checking its count of pending messages.
fn create(
    servers: &[Server],
    client: &mut Client,
    config: Value,
    expected: Range<usize>,
) -> Outcome<f64> {
    let cost = cost(servers, || {
        let info = client.api(
            "CONSUMER.CREATE.S.NEW",
            &json!({"stream_name": "S", "config": config}),
        )?;
        let pending = info["num_pending"].as_u64().unwrap_or_default() as usize;
        ensure(expected.contains(&pending), || {
            format!("{pending} are pending, not {expected:?}")
        })?;
        client.api("CONSUMER.DELETE.S.NEW", &json!({})).map(|_| 1)
    })?;
    Ok(cost.cpu_us / 1e3)
}

pub fn large_stream(
    target: &Target,
    messages: usize,
    subjects: usize,
    replicas: usize,
) -> Outcome<Figures> {
    let setup = Setup {
        memory_limit_bytes: Some(MEMORY_LIMIT_BYTES),
        ..Setup::jetstream(LAZY)
    };
    let (mut servers, mut client) = deploy(target, setup, replicas, json!({}))?;
    let sample = target.size(SAMPLE);
    let step = sample / PHASES;
    let mut stored = messages - 2 * sample - 2 * PHASES * step;
    append(&mut client, 0..stored, subjects)?;
    let mut extend = |client: &mut Client, count: usize| {
        stored += append(client, stored..stored + count, subjects)?;
        Outcome::Ok(stored)
    };

    let written_before = servers[0].process.written_bytes()?;
    let appended = cost(&servers, || extend(&mut client, sample).map(|_| sample))?;
    let written = servers[0].process.written_bytes()? - written_before;
    let mut figures = vec![(CPU, appended.cpu_us), memory(&servers)?];
    let (mut heap, mut checkpoint_kib) = (0.0, 0.0);
    for phase in 0..PHASES {
        extend(&mut client, step + usize::from(phase < sample % PHASES))?;
        heap += heap_mib(&servers)?;
        checkpoint_kib += checkpoint_bytes(&servers[0].store())? as f64 / 1024.0;
    }
    // Read before the restarts, so that no cache has these messages.
    let time_of = |phase| {
        let seq = 1 + (2 * phase + 1) * (messages - 2 * sample) / (2 * PHASES);
        let message = &client.api("STREAM.MSG.GET.S", &json!({"seq": seq}))?["message"];
        Ok((messages + 1 - seq, message["time"].clone()))
    };
    let times = (0..PHASES).map(time_of).collect::<Outcome<Vec<_>>>()?;
    let mut starts = [0.0; 2];
    for phase in 0..2 * PHASES {
        let (stored, is_orderly) = (extend(&mut client, step)?, phase >= PHASES);
        match is_orderly {
            true => stop(target, &servers)?,
            false => servers.iter().for_each(|server| server.process.kill()),
        }
        let elapsed;
        (elapsed, client) = restart(target, &mut servers, stored)?;
        starts[usize::from(is_orderly)] += elapsed;
    }
    let sums = [
        (RECOVERY, starts[0]),
        (RESTART, starts[1]),
        (Metric::Lower("Heap while appending, MiB"), heap),
        (Metric::Lower("Checkpoint file, KiB"), checkpoint_kib),
    ];
    figures.extend(sums.map(|(metric, sum)| (metric, sum / PHASES as f64)));
    figures.push((
        Metric::Lower("Heap after a restart, MiB"),
        heap_mib(&servers)?,
    ));

    figures.push((
        Metric::Lower("Bytes written per message"),
        written / sample as f64,
    ));
    figures.extend(reads(
        &servers,
        &mut client,
        (messages, subjects),
        sample,
        times,
    )?);
    Ok(figures)
}

/// Measures consumers of a stream with so many messages and subjects. `times` are start times, each with the number of
/// messages from there on.
fn reads(
    servers: &[Server],
    client: &mut Client,
    (messages, subjects): (usize, usize),
    sample: usize,
    times: Vec<(usize, Value)>,
) -> Outcome<Figures> {
    let middle = messages / 2;
    let count = |numbers: Range<usize>, matches: fn(usize) -> bool| {
        numbers.filter(|it| matches(draw(*it, subjects))).count()
    };
    let (of_subject, of_group) = (
        count(0..messages, |it| it == 7),
        count(middle..messages, |it| it % GROUPS == 7),
    );
    let from_middle = json!({"deliver_policy": "by_start_sequence", "opt_start_seq": middle + 1, "filter_subject": "s.7.*"});
    let counted = create(servers, client, from_middle, of_group..of_group + 1)?;
    let mut found = 0.0;
    for (pending, time) in times {
        let by_time = json!({"deliver_policy": "by_start_time", "opt_start_time": time});
        // The messages of one batch may have one time.
        let expected = pending..pending + WINDOW + 1;
        found += create(servers, client, by_time, expected)? / PHASES as f64;
    }
    let replayed = cost(servers, || pull(client, Reader::Ordered, "", sample))?;
    let filtered = cost(servers, || {
        pull(client, Reader::Ordered, "s.7.7", of_subject)
    })?;
    Ok(vec![
        (
            Metric::Lower("Pending count from the middle, CPU ms"),
            counted,
        ),
        (Metric::Lower("Start by time, CPU ms"), found),
        (Metric::Lower("Replay, CPU µs"), replayed.cpu_us),
        (
            Metric::Lower("Replay of one subject, CPU µs"),
            filtered.cpu_us,
        ),
        (
            Metric::Lower("Memory after the reads, MiB"),
            memory(servers)?.1,
        ),
    ])
}
