//! Latency at a fixed offered load, which does not slow down when the server does.

use std::sync::OnceLock;
use std::thread;
use std::time::{Duration, Instant};

use serde_json::json;

use crate::Outcome;
use crate::client::Client;
use crate::deployment::{VALUE, deploy, expect_messages, fill};
use crate::figures::{CPU, Metric, P50, P99, P999, Sample};
use crate::measure::{cost, for_a_round, join, settle};
use crate::row::{Row, shared};
use crate::server::{FSYNC, Setup};

/// The share of the reference's highest rate that both servers are offered.
const LOAD: f64 = 0.5;
/// A round lasts this many times the usual, for enough samples in the tail.
const ROUND_FACTOR: u32 = 6;
/// The publisher sends what is due at this interval.
const SEND_INTERVAL: Duration = Duration::from_millis(1);

/// R3 with fsync. The reference is set up first, and its rate of asynchronous publishes sets the load.
pub fn row(name: &str) -> Row {
    let offered = OnceLock::new();
    shared(name, move |target| {
        let (servers, mut client) = deploy(target, Setup::jetstream(FSYNC), 3, json!({}))?;
        let mut stored = 0;
        let highest = cost(&servers, || {
            fill(&mut client, for_a_round(target), 1).inspect(|count| stored = *count)
        })?;
        let per_second = *offered.get_or_init(|| LOAD * highest.per_second);
        let mut publisher = servers[0].connect()?;
        Ok(Box::new(move |target| {
            settle(&servers)?;
            let count =
                (per_second * (ROUND_FACTOR * target.conditions.duration).as_secs_f64()) as usize;
            let mut latencies = Vec::new();
            let cost = cost(&servers, || {
                latencies = publish_on_schedule(&mut publisher, &mut client, count, per_second)?;
                Ok(count)
            })?;
            stored += count;
            expect_messages(&mut client, stored)?;
            let latencies = Sample::new(latencies).ok_or("nothing was published")?;
            Ok(vec![
                (CPU, cost.cpu_us),
                (P50, latencies.median()),
                (P99, latencies.quantile(0.99)),
                (P999, latencies.quantile(0.999)),
                (Metric::Neutral("Offered per second"), per_second),
            ])
        }))
    })
}

/// Returns the milliseconds from when each message was due until `reader` had its acknowledgement, which come in order.
fn publish_on_schedule(
    publisher: &mut Client,
    reader: &mut Client,
    count: usize,
    per_second: f64,
) -> Outcome<Vec<f64>> {
    let (started, inbox) = (Instant::now(), reader.inbox().to_owned());
    let due = |number: usize| started + Duration::from_secs_f64(number as f64 / per_second);
    thread::scope(|scope| {
        let sender = scope.spawn(|| {
            let mut next = 0;
            while next < count {
                let now = Instant::now();
                while next < count && due(next) <= now {
                    publisher.queue_publish(format_args!("s.0 {inbox}"), VALUE);
                    next += 1;
                }
                publisher.flush()?;
                thread::sleep(SEND_INTERVAL);
            }
            // Also answers the server's pings.
            publisher.sync()
        });
        let latency = |number| {
            reader.message()?.check()?;
            Ok(due(number).elapsed().as_secs_f64() * 1e3)
        };
        let latencies = (0..count).map(latency).collect();
        join(sender)?;
        latencies
    })
}
