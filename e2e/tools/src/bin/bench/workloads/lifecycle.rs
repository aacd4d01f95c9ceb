//! Creating streams, and stopping, restarting and killing their servers.

use std::collections::BTreeSet;
use std::io;
use std::time::{Duration, Instant};

use serde_json::json;

use crate::deployment::{
    API_WINDOW, VALUE, create_streams, deploy, durable, expect_messages, fill, leader,
    queue_consumer, queue_stream,
};
use crate::figures::{Figures, Metric, SECONDS};
use crate::measure::{come_to_rest, cost, cpu_seconds, idle, memory, seconds, settle};
use crate::row::Round;
use crate::server::{DEFAULTS, FSYNC, Server, Setup, start_again, stop};
use crate::target::Target;
use crate::{Outcome, ensure};

pub const CREATE: Metric = Metric::Lower("Create, s");
pub const FAILOVER: Metric = Metric::Lower("Failover, s");
pub const RESTART: Metric = Metric::Lower("Restart, s");
pub const STOP: Metric = Metric::Lower("Stop, s");
/// Unacknowledged publishes are repeated after this time, plus some for each, so that the retries are no flood.
const RETRY: Duration = Duration::from_millis(10);
const RETRY_PER_STREAM: Duration = Duration::from_micros(250);

/// The last acknowledged sequence of each of the streams `T0`, `T1` and so on.
pub struct Ledger(Vec<u64>);

impl Ledger {
    pub fn new(streams: usize) -> Ledger {
        Ledger(vec![0; streams])
    }

    /// Publishes until every stream has acknowledged a message. Fails if one reuses an acknowledged sequence.
    pub fn await_writable(&mut self, server: &Server) -> Outcome<()> {
        let mut client = server.connect_with(json!({}), Some(RETRY))?.with_inbox()?;
        let mut pending: BTreeSet<usize> = (0..self.0.len()).collect();
        let mut sent_at: Option<Instant> = None;
        while !pending.is_empty() {
            if sent_at
                .is_none_or(|at| at.elapsed() >= RETRY + RETRY_PER_STREAM * pending.len() as u32)
            {
                for stream in &pending {
                    client.queue_request(format_args!("t.{stream}"), VALUE);
                }
                sent_at = Some(Instant::now());
            }
            let answer = match client.message() {
                Ok(message) => message.json(),
                Err(error) => match error.downcast_ref().map(io::Error::kind) {
                    Some(io::ErrorKind::WouldBlock) => continue,
                    _ => {
                        return Err(
                            format!("{} streams are unavailable: {error}", pending.len()).into(),
                        );
                    }
                },
            };
            let Ok(ack) = answer else { continue };
            let (name, sequence) = ack["stream"]
                .as_str()
                .zip(ack["seq"].as_u64())
                .ok_or("not an acknowledgement")?;
            let stream = name.trim_start_matches('T').parse()?;
            if pending.remove(&stream) {
                ensure(sequence > self.0[stream], || {
                    format!("{name} lost an acknowledged message")
                })?;
                self.0[stream] = sequence;
            }
        }
        Ok(())
    }

    /// The seconds from starting stopped servers until every stream is writable.
    pub fn restart(&mut self, target: &Target, servers: &mut [Server]) -> Outcome<f64> {
        seconds(|| {
            start_again(target, servers)?;
            self.await_writable(&servers[0])
        })
    }

    /// The seconds from killing the leader of `T0` until every stream is writable.
    fn fail_over(&mut self, target: &Target, mut servers: Vec<Server>) -> Outcome<f64> {
        settle(&servers)?;
        let mut client = servers[0].requester()?;
        let index =
            target.until(|| leader(&servers, &client.api("STREAM.INFO.T0", &json!({}))?))?;
        let victim = servers.remove(index);
        seconds(|| {
            victim.process.kill();
            self.await_writable(&servers[0])
        })
    }
}

pub fn failover(target: &Target) -> Outcome<Figures> {
    let (servers, mut client) = deploy(target, Setup::jetstream(FSYNC), 3, json!({}))?;
    let mut ledger = Ledger::new(create_streams(&mut client, 1, 3)?);
    ledger.await_writable(&servers[0])?;
    Ok(vec![(FAILOVER, ledger.fail_over(target, servers)?)])
}

/// Streams with three replicas, and consumers spread over them, with each server's default settings.
pub fn many(target: &Target, streams: usize, consumers: usize) -> Outcome<Figures> {
    let (streams, consumers) = (target.size(streams), target.size(consumers));
    let (mut servers, mut client) = deploy(target, Setup::jetstream(DEFAULTS), 3, json!({}))?;
    let mut ledger = Ledger::new(streams);
    let create = seconds(|| {
        create_streams(&mut client, streams, 3)?;
        client.pipeline(0..consumers, API_WINDOW, |client, number| {
            queue_consumer(
                client,
                &format!("T{}", number % streams),
                number,
                durable(number, ""),
            );
        })?;
        ledger.await_writable(&servers[0])
    })?;
    come_to_rest(target);
    // A round can take minutes, so the phases before a timeout are worth seeing.
    let logged = |(metric, value): (Metric, f64)| {
        eprintln!("{}: {}: {value:.2}", target.program, metric.name());
        (metric, value)
    };
    Ok(vec![
        logged((CREATE, create)),
        logged(idle(target, &servers)?),
        logged(memory(&servers)?),
        logged((STOP, seconds(|| stop(target, &servers))?)),
        logged((RESTART, ledger.restart(target, &mut servers)?)),
        logged((FAILOVER, ledger.fail_over(target, servers)?)),
    ])
}

/// Streams with three replicas and one message each, with each server's default settings.
pub fn at_rest(target: &Target, streams: usize) -> Outcome<Round> {
    let (servers, mut client) = deploy(target, Setup::jetstream(DEFAULTS), 3, json!({}))?;
    Ledger::new(create_streams(&mut client, streams, 3)?).await_writable(&servers[0])?;
    come_to_rest(target);
    Ok(Box::new(move |target| {
        Ok(vec![idle(target, &servers)?, memory(&servers)?])
    }))
}

/// An operation creates one stream on a standalone server. All requests are sent at once.
pub fn create_at_once(target: &Target, streams: usize) -> Outcome<Figures> {
    let (servers, mut client) = deploy(target, Setup::jetstream(DEFAULTS), 1, json!({}))?;
    let create = || {
        client.pipeline(0..streams, streams, |client, number| {
            queue_stream(client, number, 1)
        })
    };
    cost(&servers, create)?.with_memory(&servers)
}

/// The time from starting a killed server until its stream reports all messages, and the memory and CPU used by then.
pub fn recover(target: &Target, messages: usize, subjects: usize) -> Outcome<Figures> {
    let (mut servers, mut client) = deploy(target, Setup::jetstream(DEFAULTS), 1, json!({}))?;
    let messages = fill(&mut client, 0..target.size(messages), subjects)?;
    servers[0].process.kill();
    let elapsed = seconds(|| {
        start_again(target, &mut servers)?;
        let mut client = servers[0].requester()?;
        target.until(|| expect_messages(&mut client, messages))
    })?;
    Ok(vec![
        (SECONDS, elapsed),
        memory(&servers)?,
        (Metric::Lower("CPU, s"), cpu_seconds(&servers)?),
    ])
}
