//! Many consumers of one stream, with a policy for each or with none.

use std::time::Duration;

use serde_json::{Value, json};

use super::lifecycle::RESTART;
use super::scatter;
use crate::client::Client;
use crate::deployment::{
    API_WINDOW, JOBS_IN_FLIGHT, create_consumers, deploy, durable, publish_fetch_and_ack,
};
use crate::figures::{Figures, Metric};
use crate::measure::{cost, memory, repeat, seconds, settle};
use crate::server::{DEFAULTS, Server, Setup, start_again, stop};
use crate::target::Target;
use crate::{Outcome, ensure};

const POLICY: &str = "weir.dev/policy";
const RETRY_MIN: &str = "weir.dev/retry-min";
/// The policy that matches all consumers.
const SHARED: &str = "shared";
/// A cluster that has just started may drop a request.
const START_TIMEOUT: Duration = Duration::from_millis(100);

/// The names of a phase's duration, and of the servers' CPU time for each of its items.
type Phase = [&'static str; 2];
const PUT: Phase = ["Put policies, s", "CPU per put, µs"];
const CREATE: Phase = ["Create consumers, s", "CPU per creation, µs"];
const LIST_POLICIES: Phase = ["List policies, s", "CPU per listed policy, µs"];
const LIST_CONSUMERS: Phase = ["List consumers, s", "CPU per listed consumer, µs"];
const CHANGE: Phase = ["Change a policy, s", "CPU per changed consumer, µs"];

/// Each consumer has a policy of its own at first. Later one policy takes over all of them.
pub fn with_policies(target: &Target, replicas: usize, count: usize) -> Outcome<Figures> {
    let (mut servers, mut client) =
        deploy(target, Setup::jetstream(DEFAULTS), replicas, json!({}))?;
    // A new cluster takes policies once it has committed its feature level.
    target.until(|| client.api("POLICY.PUT.P0", &policy("S*", "C0", "1s")))?;
    let mut figures = timed(&servers, PUT, count, || {
        let puts = client.pipeline(0..count, API_WINDOW, |client, number| {
            let policy = policy("S*", &format!("C{number}"), "1s");
            client.queue_api(format_args!("POLICY.PUT.P{number}"), &policy);
        });
        puts.map(drop)
    })?;
    figures.extend(timed(&servers, LIST_POLICIES, count, || {
        list(&mut client, "POLICY.LIST", "policies", count).map(drop)
    })?);
    figures.extend(use_consumers(target, &servers, &mut client, count)?);
    expect_metadata(&mut client, count, POLICY, |name| name.replace('C', "P"))?;

    put_shared(target, &mut client, count, "2s")?;
    figures.extend(timed(&servers, CHANGE, count, || {
        put_shared(target, &mut client, count, "3s")
    })?);
    settle(&servers)?;
    expect_metadata(&mut client, count, RETRY_MIN, |_| "3s".to_owned())?;

    figures.push((RESTART, restart(target, &mut servers)?));
    let mut client = servers[0].requester()?;
    list(&mut client, "POLICY.LIST", "policies", count + 1)?;
    expect_metadata(&mut client, count, POLICY, |_| SHARED.to_owned())?;
    Ok(figures)
}

/// The phases of [`with_policies`] that need no policy.
pub fn without_policies(target: &Target, replicas: usize, count: usize) -> Outcome<Figures> {
    let (mut servers, mut client) =
        deploy(target, Setup::jetstream(DEFAULTS), replicas, json!({}))?;
    let mut figures = use_consumers(target, &servers, &mut client, count)?;
    figures.push((RESTART, restart(target, &mut servers)?));
    list_consumers(&mut servers[0].requester()?, count)?;
    Ok(figures)
}

fn policy(streams: &str, consumers: &str, retry_min: &str) -> Value {
    let settings = json!({RETRY_MIN: retry_min, "weir.dev/retry-max": "5m"});
    json!({"streams": streams, "consumers": consumers, "settings": settings})
}

/// Measures `work` on `count` items, once the servers have finished what came before.
fn timed(
    servers: &[Server],
    [duration, cpu]: Phase,
    count: usize,
    work: impl FnOnce() -> Outcome<()>,
) -> Outcome<Figures> {
    settle(servers)?;
    let cost = cost(servers, || work().map(|()| count))?;
    Ok(vec![
        (Metric::Lower(duration), count as f64 / cost.per_second),
        (Metric::Lower(cpu), cost.cpu_us),
    ])
}

/// Creates and lists the consumers, and then passes jobs through them for the time of a round.
fn use_consumers(
    target: &Target,
    servers: &[Server],
    client: &mut Client,
    count: usize,
) -> Outcome<Figures> {
    let create = timed(servers, CREATE, count, || {
        let config = |number: usize| durable(number, &format!("s.{number}"));
        create_consumers(client, count, config).map(drop)
    })?;
    let listing = timed(servers, LIST_CONSUMERS, count, || {
        list_consumers(client, count).map(drop)
    })?;
    settle(servers)?;
    let jobs = repeat(target, servers, |batch| {
        let numbers = batch * JOBS_IN_FLIGHT..(batch + 1) * JOBS_IN_FLIGHT;
        let consumers = Vec::from_iter(numbers.map(|number| scatter(number, count)));
        publish_fetch_and_ack(client, &consumers)
    })?;
    Ok([jobs.figures(), vec![memory(servers)?], create, listing].concat())
}

/// Puts a policy that is more specific than the consumers' own ones, and waits until the last consumer follows it.
fn put_shared(target: &Target, client: &mut Client, count: usize, retry_min: &str) -> Outcome<()> {
    let call = format!("POLICY.PUT.{SHARED}");
    client.api(call, &policy("S", "*", retry_min))?;
    // Consumers are updated in the order of their names.
    let names = (0..count).map(|number| format!("C{number}"));
    let last = names.max().ok_or("no consumers")?;
    target.until(|| {
        let info = client.api(format_args!("CONSUMER.INFO.S.{last}"), &json!({}))?;
        ensure(info["config"]["metadata"][RETRY_MIN] == retry_min, || {
            format!("{last} does not follow its policy")
        })
    })
}

/// Stops the servers, and returns the seconds from their start until the account and a consumer respond.
fn restart(target: &Target, servers: &mut [Server]) -> Outcome<f64> {
    stop(target, servers)?;
    seconds(|| {
        start_again(target, servers)?;
        target.until(|| {
            let mut client = servers[0]
                .connect_with(json!({}), Some(START_TIMEOUT))?
                .with_inbox()?;
            client.api("STREAM.NAMES", &json!({}))?;
            client.api("CONSUMER.INFO.S.C0", &json!({}))
        })
    })
}

/// The items in `field` of all pages. Fails unless there are `count`.
fn list(client: &mut Client, call: &str, field: &str, count: usize) -> Outcome<Vec<Value>> {
    let mut all = Vec::new();
    loop {
        let mut page = client.api(call, &json!({"offset": all.len()}))?;
        match page[field].take() {
            Value::Array(items) if !items.is_empty() => all.extend(items),
            _ => break,
        }
    }
    ensure(all.len() == count, || {
        format!("{} of {count} {field} are listed", all.len())
    })?;
    Ok(all)
}

fn list_consumers(client: &mut Client, count: usize) -> Outcome<Vec<Value>> {
    list(client, "CONSUMER.LIST.S", "consumers", count)
}

/// Checks one metadata key of every consumer. `expected` takes the consumer's name.
fn expect_metadata(
    client: &mut Client,
    count: usize,
    key: &str,
    expected: impl Fn(&str) -> String,
) -> Outcome<()> {
    for info in list_consumers(client, count)? {
        let name = info["name"].as_str().ok_or("a consumer has no name")?;
        let found = &info["config"]["metadata"][key];
        ensure(*found == expected(name), || {
            format!("{key} of {name} is {found}")
        })?;
    }
    Ok(())
}
