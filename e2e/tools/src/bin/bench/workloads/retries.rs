//! Every message of a consumer fails once and waits for its retry, beside a healthy consumer of the same stream.

use std::thread;
use std::time::{Duration, Instant};

use serde_json::json;

use crate::client::Client;
use crate::deployment::{
    JOBS_IN_FLIGHT, create_consumers, deploy, durable, fill, publish_fetch_and_ack,
};
use crate::figures::{Figures, Metric};
use crate::measure::{cost, memory, probe_during, repeat, seconds, settle};
use crate::server::{DEFAULTS, Server, Setup};
use crate::target::Target;
use crate::{Outcome, ensure};

pub const NAK_CPU: Metric = Metric::Lower("CPU per NAK, µs");
pub const GROWTH: Metric = Metric::Lower("Memory growth, MiB");
pub const BYSTANDER_RATE: Metric = Metric::Higher("Bystander, per second");
pub const REDELIVERY: Metric = Metric::Lower("Redeliver, s");

/// The number of the healthy consumer. The failing one is `C0`.
const BYSTANDER: usize = 1;
/// Messages that one pull requests. It is below the default `max_ack_pending`.
const BATCH: usize = 500;
/// All NAKs must be sent within this time, so that all messages wait at once.
const DELAY: Duration = Duration::from_secs(30);
/// Jitter lengthens a delay by up to a quarter.
const DELAY_MAX: Duration = Duration::from_millis(37_500);
const PROBE_PAUSE: Duration = Duration::from_millis(10);

/// What sets the delay of a retry.
#[derive(Clone, Copy, PartialEq)]
pub enum Delay {
    Policy,
    /// Each NAK names it. A waiting message then keeps its slot, so `max_ack_pending` is unlimited.
    Nak,
}

pub fn delayed(target: &Target, replicas: usize, count: usize, delay: Delay) -> Outcome<Figures> {
    let (servers, mut client) = deploy(target, Setup::jetstream(DEFAULTS), replicas, json!({}))?;
    fill(&mut client, 0..count, 1)?;
    let nak = prepare_consumers(target, &mut client, delay)?;
    let usual_rate = bystander_rate(target, &servers)?;
    let (_, memory_before) = memory(&servers)?;

    let mut bystander = servers[0].requester()?;
    let (waits, naks) = probe_during(
        PROBE_PAUSE,
        || publish_fetch_and_ack(&mut bystander, &[BYSTANDER]).map(drop),
        || cost(&servers, || respond_to_all(&mut client, count, 1, &nak)),
    )?;
    let all_due = Instant::now() + DELAY_MAX;
    expect_unacknowledged(&mut client, count)?;
    client.queue_api(
        "CONSUMER.MSG.NEXT.S.C0",
        &json!({"batch": 1, "no_wait": true}),
    );
    ensure(client.message()?.has_status("404"), || {
        "a message is due before all have begun to wait".into()
    })?;
    let (_, memory_after) = memory(&servers)?;
    let rate = bystander_rate(target, &servers)?;

    let mut redelivery_seconds = 0.0;
    let redeliveries = cost(&servers, || {
        thread::sleep(all_due.saturating_duration_since(Instant::now()));
        redelivery_seconds = seconds(|| respond_to_all(&mut client, count, 2, "+ACK"))?;
        Ok(count)
    })?;
    expect_unacknowledged(&mut client, 0)?;
    Ok(vec![
        (NAK_CPU, naks.cpu_us),
        (GROWTH, memory_after - memory_before),
        (BYSTANDER_RATE, rate),
        (REDELIVERY, redelivery_seconds),
        (Metric::Higher("NAKs per second"), naks.per_second),
        (Metric::Lower("CPU per redelivery, µs"), redeliveries.cpu_us),
        (Metric::Neutral("Bystander before, per second"), usual_rate),
        (
            Metric::Lower("Bystander's p99 during NAKs, ms"),
            waits.quantile(0.99),
        ),
    ])
}

/// Creates both consumers, and returns the payload of a NAK.
fn prepare_consumers(target: &Target, client: &mut Client, delay: Delay) -> Outcome<String> {
    if delay == Delay::Policy {
        let min = format!("{}s", DELAY.as_secs());
        let settings = json!({"weir.dev/retry-min": min, "weir.dev/retry-max": "1h"});
        let policy = json!({"streams": "S", "consumers": "C0", "settings": settings});
        // A new cluster takes policies once it has committed its feature level.
        target.until(|| client.api("POLICY.PUT.retry", &policy))?;
    }
    create_consumers(client, 2, |number| {
        let mut config = durable(number, &format!("s.{number}"));
        if delay == Delay::Nak && number != BYSTANDER {
            config["max_ack_pending"] = json!(-1);
        }
        config
    })?;
    Ok(match delay {
        Delay::Policy => "-NAK".to_owned(),
        Delay::Nak => format!(r#"-NAK {{"delay": {}}}"#, DELAY.as_nanos()),
    })
}

/// The jobs per second that pass through the healthy consumer.
fn bystander_rate(target: &Target, servers: &[Server]) -> Outcome<f64> {
    settle(servers)?;
    let mut client = servers[0].requester()?;
    let cost = repeat(target, servers, |_| {
        publish_fetch_and_ack(&mut client, &[BYSTANDER; JOBS_IN_FLIGHT])
    })?;
    Ok(cost.per_second)
}

/// Fetches the stream's first `count` messages and responds to each. Each must arrive once, with this delivery count.
fn respond_to_all(
    client: &mut Client,
    count: usize,
    deliveries: usize,
    response: &str,
) -> Outcome<usize> {
    let mut is_missing = vec![true; count];
    for index in 0..count {
        if index.is_multiple_of(BATCH) {
            let pull = json!({"batch": BATCH.min(count - index)});
            client.queue_api("CONSUMER.MSG.NEXT.S.C0", &pull);
        }
        let message = client.message()?;
        message.check()?;
        let reply = message.reply_subject().ok_or("no reply subject")?;
        let (found, sequence) = parse_ack_subject(&reply).ok_or("not an ack subject")?;
        let slot = is_missing.get_mut(sequence.wrapping_sub(1));
        let was_missing = slot.is_some_and(std::mem::take);
        ensure(was_missing && found == deliveries, || {
            format!("an unexpected delivery: {reply}")
        })?;
        // The confirmation of the last response shows that the server has processed all of them.
        match index + 1 == count {
            true => client.request(reply, response.as_bytes())?,
            false => client.queue_publish(reply, response.as_bytes()),
        }
    }
    Ok(count)
}

/// The delivery count and the stream sequence of a message of `C0`.
fn parse_ack_subject(subject: &str) -> Option<(usize, usize)> {
    let mut numbers = subject.split_once(".S.C0.")?.1.split('.');
    Some((numbers.next()?.parse().ok()?, numbers.next()?.parse().ok()?))
}

fn expect_unacknowledged(client: &mut Client, expected: usize) -> Outcome<()> {
    let found = &client.api("CONSUMER.INFO.S.C0", &json!({}))?["num_ack_pending"];
    ensure(*found == expected, || {
        format!("{found} messages are unacknowledged, and not {expected}")
    })
}
