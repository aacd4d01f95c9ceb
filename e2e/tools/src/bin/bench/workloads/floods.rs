//! The latency of one account's synchronous publishes, with fsync, while another account sends as much as it can.

use std::time::{Duration, Instant};

use serde_json::json;

use crate::Outcome;
use crate::client::Client;
use crate::deployment::{VALUE, WINDOW, deploy, durable, queue_consumer, queue_stream};
use crate::figures::{Figures, LONGEST, Metric, P50, P99};
use crate::measure::probe_during;
use crate::server::{FSYNC, Setup};
use crate::target::Target;

pub const FLOOD_RATE: Metric = Metric::Neutral("Flood, answers per second");
pub const RATE_LIMITS: &str = "rate_limits { messages: 1000, api_requests: 20 }";
/// A flood lasts this many times `--seconds`, to outlast the burst that rate limits allow.
const DURATION_FACTOR: u32 = 3;

#[derive(Clone, Copy, PartialEq)]
pub enum Flood {
    Nothing,
    Publishes,
    Pulls,
    Consumers,
    Streams,
}

impl Flood {
    fn queue(self, client: &mut Client, number: usize) {
        match self {
            Flood::Nothing => {}
            Flood::Publishes => client.queue_request("t.0", VALUE),
            Flood::Pulls => client.queue_request(
                "$JS.API.CONSUMER.MSG.NEXT.T0.C0",
                br#"{"batch":1,"no_wait":true}"#,
            ),
            Flood::Consumers => queue_consumer(client, "T0", number, durable(number, "")),
            Flood::Streams => queue_stream(client, number, 1),
        }
    }

    /// Returns the answers per second, refusals included.
    fn run(self, target: &Target, client: &mut Client) -> Outcome<f64> {
        let duration = DURATION_FACTOR * target.conditions.duration;
        if self == Flood::Nothing {
            std::thread::sleep(duration);
            return Ok(0.0);
        }
        let (started, mut sent, mut answered) = (Instant::now(), 0, 0);
        while started.elapsed() < duration {
            if sent - answered <= WINDOW / 2 {
                (sent..answered + WINDOW).for_each(|number| self.queue(client, number + 1));
                client.flush()?;
                sent = answered + WINDOW;
            }
            client.message()?;
            answered += 1;
        }
        Ok(answered as f64 / started.elapsed().as_secs_f64())
    }
}

/// `limits` is configuration of the flooding account.
pub fn publish_during(target: &Target, flood: Flood, limits: &str) -> Outcome<Figures> {
    let accounts = format!(
        "no_auth_user: quiet
        accounts {{
          QUIET {{ jetstream: enabled, users: [ {{ user: quiet, password: quiet }} ] }}
          FLOOD {{
            jetstream: enabled, users: [ {{ user: flood, password: flood }} ]
            {limits}
          }}
        }}"
    );
    let (servers, mut client) = deploy(
        target,
        Setup::jetstream(FSYNC).with(&accounts),
        1,
        json!({}),
    )?;
    let mut flooder = servers[0].requester_as("flood")?;
    for first in [Flood::Streams, Flood::Consumers] {
        first.queue(&mut flooder, 0);
        flooder.message()?.check()?;
    }
    let (waits, rate) = probe_during(
        Duration::ZERO,
        || client.request("s.0", VALUE),
        || flood.run(target, &mut flooder),
    )?;
    Ok(vec![
        (P50, waits.median()),
        (P99, waits.quantile(0.99)),
        (LONGEST, waits.quantile(1.0)),
        (FLOOD_RATE, rate),
    ])
}
