//! Slow disks, and write amplification.

use std::thread;
use std::time::Duration;

use serde_json::json;

use super::lifecycle::{Ledger, RESTART, STOP};
use super::tasks::WORKERS;
use super::{payload, scatter, several};
use crate::client::Client;
use crate::deployment::{VALUE, WINDOW, create_streams, deploy, deploy_on};
use crate::figures::{Figures, LONGEST, Metric, P50, P99, RATE};
use crate::measure::{cost, for_a_round, in_parallel, probe_during, seconds, settle};
use crate::row::Round;
use crate::server::{DEFAULTS, LAZY, Server, Setup, start_again, stop};
use crate::slow_disk::{LATENCY, SlowDisk, delayed_calls};
use crate::target::Target;
use crate::{Outcome, ensure};

const MIB: usize = 1 << 20;
const PROBE_PAUSE: Duration = Duration::from_millis(1);
const DELAYED: Metric = Metric::Neutral("Delayed calls");

/// Publishes `mib` MiB in messages of `bytes`, `window` at a time.
fn upload(
    client: &mut Client,
    subject: &str,
    mib: usize,
    bytes: usize,
    window: usize,
) -> Outcome<usize> {
    let body = payload(0, bytes);
    client.pipeline(0..mib * MIB / bytes, window, |client, _| {
        client.queue_request(subject, &body)
    })
}

/// The streams `T0`, `T1` and so on, on a disk with slow reads.
struct ColdStore {
    servers: [Server; 1],
    streams: usize,
    /// In each stream.
    messages: usize,
    latency: Duration,
}

impl ColdStore {
    fn fill(
        target: &Target,
        mib: usize,
        message_bytes: usize,
        streams: usize,
        workers: usize,
        latency: Duration,
    ) -> Outcome<ColdStore> {
        let setup = Setup {
            workers: Some(workers),
            ..Setup::jetstream(LAZY)
        };
        let servers = [Server::start(target, setup)?];
        let (mut client, mut messages) = (servers[0].requester()?, 0);
        for number in 0..streams {
            let (name, subject) = (format!("T{number}"), format!("t.{number}"));
            let config = json!({"name": name, "subjects": [subject], "allow_direct": true});
            client.api(format_args!("STREAM.CREATE.{name}"), &config)?;
            messages = upload(
                &mut client,
                &subject,
                mib.div_ceil(streams),
                message_bytes,
                WINDOW,
            )?;
        }
        Ok(ColdStore {
            servers,
            streams,
            messages,
            latency,
        })
    }

    /// Restarts the server to empty its caches.
    fn restart(&mut self, target: &Target) -> Outcome<()> {
        stop(target, &self.servers)?;
        let server = &mut self.servers[0];
        server.setup.slow_disk = Some(SlowDisk::reads_of(&server.store(), self.latency)?);
        start_again(target, &mut self.servers)?;
        Ledger::new(self.streams).await_writable(&self.servers[0])?;
        settle(&self.servers)
    }

    /// Gets scattered messages, each at most once. Returns the gets per second and the number of slow reads.
    fn read(&self, target: &Target, readers: usize, window: usize) -> Outcome<(f64, f64)> {
        let mut clients = several(readers, |_| self.servers[0].requester())?;
        let delayed = || delayed_calls(self.servers[0].directory.path());
        let (before, each) = (delayed()?, self.messages / readers);
        let read = |client: &mut Client, reader| {
            client.pipeline(for_a_round(target).take(each), window, |client, number| {
                let sequence = 1 + scatter(number * readers + reader, self.messages);
                let call = format!("DIRECT.GET.T{}", reader % self.streams);
                client.queue_api(call, &json!({"seq": sequence}));
            })
        };
        let cost = cost(&self.servers, || {
            Ok(in_parallel(&mut clients, read)?.iter().sum())
        })?;
        Ok((cost.per_second, (delayed()? - before) as f64))
    }
}

/// The latency of a bystander's PING while as many streams as the server has workers each have 50 gets in flight.
pub fn cold_reads(target: &Target, mib: usize) -> Outcome<Round> {
    const STREAMS: usize = 2;
    let mut store = ColdStore::fill(target, mib, 1024, STREAMS, STREAMS, LATENCY)?;
    Ok(Box::new(move |target| {
        store.restart(target)?;
        let mut bystander = store.servers[0].connect()?;
        let mut ping = || bystander.sync().map(drop);
        let (at_rest, ()) = probe_during(PROBE_PAUSE, &mut ping, || {
            thread::sleep(target.conditions.duration);
            Ok(())
        })?;
        let (waits, (rate, delayed)) =
            probe_during(PROBE_PAUSE, ping, || store.read(target, STREAMS, 50))?;
        Ok(vec![
            (P50, waits.median()),
            (P99, waits.quantile(0.99)),
            (LONGEST, waits.quantile(1.0)),
            (Metric::Lower("p50 at rest, ms"), at_rest.median()),
            (Metric::Lower("p99 at rest, ms"), at_rest.quantile(0.99)),
            (RATE, rate),
            (DELAYED, delayed),
        ])
    }))
}

/// Compares one reader with one for each worker, at 1 ms a read. Weir reads messages of more than 16 KiB one by one, and
/// smaller ones by regions.
pub fn parallel_reads(target: &Target, mib: usize, message_bytes: usize) -> Outcome<Round> {
    let mut store = ColdStore::fill(
        target,
        mib,
        message_bytes,
        1,
        WORKERS,
        Duration::from_millis(1),
    )?;
    Ok(Box::new(move |target| {
        store.restart(target)?;
        let (one, _) = store.read(target, 1, 1)?;
        store.restart(target)?;
        let (all, delayed) = store.read(target, WORKERS, 1)?;
        Ok(vec![
            (RATE, all),
            (Metric::Higher("Times one reader"), all / one),
            (DELAYED, delayed),
        ])
    }))
}

/// The latency of small publishes to an R1 stream in a cluster, while large ones fill the WAL and force a checkpoint.
pub fn checkpoints(target: &Target, options: &str, mib: usize) -> Outcome<Figures> {
    // Weir's WAL is a quarter of the store.
    let options = format!("{options}\nmax_file_store: {}", mib * MIB * 7 / 2);
    let setup = Setup {
        slow_disk: Some(SlowDisk::everywhere()),
        ..Setup::jetstream(&options)
    };
    let (servers, mut client) =
        deploy_on(target, Server::start_all(target, setup, 3)?, 1, json!({}))?;
    let mut prober = servers[0].requester()?;
    let (waits, elapsed) = probe_during(
        PROBE_PAUSE,
        || prober.request("s.0", VALUE),
        || {
            let elapsed = seconds(|| upload(&mut client, "s.0", mib, MIB / 2, 4))?;
            // The checkpoint may outlast the upload.
            thread::sleep(target.conditions.duration);
            Ok(elapsed)
        },
    )?;
    let fsyncs = waits.quantile(0.999) / LATENCY.as_millis() as f64;
    Ok(vec![
        (P50, waits.median()),
        (P99, waits.quantile(0.99)),
        (LONGEST, waits.quantile(1.0)),
        (Metric::Lower("p99.9, in fsync times"), fsyncs),
        (Metric::Higher("MiB per second"), mib as f64 / elapsed),
    ])
}

/// Starts a server, publishes one message to each stream and stops it.
pub fn start_and_stop(target: &Target, streams: usize) -> Outcome<Round> {
    let (mut servers, mut client) = deploy(target, Setup::jetstream(DEFAULTS), 1, json!({}))?;
    let mut ledger = Ledger::new(create_streams(&mut client, streams, 1)?);
    ledger.await_writable(&servers[0])?;
    stop(target, &servers)?;
    servers[0].setup.slow_disk = Some(SlowDisk::everywhere());
    Ok(Box::new(move |target| {
        let restart = ledger.restart(target, &mut servers)?;
        let delayed = || delayed_calls(servers[0].directory.path());
        let before = delayed()?;
        Ok(vec![
            (RESTART, restart),
            (STOP, seconds(|| stop(target, &servers))?),
            (
                Metric::Lower("Fsyncs and reads of the stop"),
                (delayed()? - before) as f64,
            ),
        ])
    }))
}

/// The bytes that a standalone server writes for chunks of objects, spread evenly over the streams, until it has settled.
pub fn amplification(target: &Target, streams: usize, mib: usize) -> Outcome<Figures> {
    let (servers, mut client) = deploy(target, Setup::jetstream(LAZY), 1, json!({}))?;
    create_streams(&mut client, streams, 1)?;
    let (before, chunk) = (servers[0].process.written_bytes()?, payload(0, MIB / 8));
    client.pipeline(0..mib * MIB / chunk.len(), 32, |client, number| {
        client.queue_request(format_args!("t.{}", number % streams), &chunk)
    })?;
    settle(&servers)?;
    let written = servers[0].process.written_bytes()? - before;
    ensure(written > 0.0, || {
        "no writes were counted; TMPDIR must be on a disk".into()
    })?;
    Ok(vec![(
        Metric::Lower("Bytes written per byte stored"),
        written / (mib * MIB) as f64,
    )])
}
