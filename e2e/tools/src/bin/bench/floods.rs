//! What a client of one account has to wait for while a client of another sends as much as it can.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use crate::Outcome;
use crate::client::Client;
use crate::row::Figures;
use crate::server::Server;
use crate::streams::{STREAM, create, create_as, publishes};

/// The client that is measured has no name, the one that floods is `flood`.
pub const ACCOUNTS: &str = "no_auth_user: quiet
accounts {
  QUIET { jetstream: enabled, users: [ { user: quiet, password: quiet } ] }
  FLOOD { jetstream: enabled, users: [ { user: flood, password: flood } ] }
}";

/// The same with a rate limit on the account that floods.
pub const LIMITED_ACCOUNTS: &str = "no_auth_user: quiet
accounts {
  QUIET { jetstream: enabled, users: [ { user: quiet, password: quiet } ] }
  FLOOD {
    jetstream: enabled, users: [ { user: flood, password: flood } ]
    rate_limits { messages: 1000, api_requests: 20 }
  }
}";

const PUBLISHES: usize = 3000;
/// Requests without an answer, at most.
const WINDOW: usize = 500;
/// A flood ends after this time even if it stops all others.
const FLOOD_MAX: Duration = Duration::from_secs(20);

/// What the flooding client sends.
#[derive(Clone, Copy, PartialEq)]
pub enum Flood {
    Nothing,
    Publishes,
    Pulls,
    Consumers,
    Streams,
}

impl Flood {
    fn request(self, number: usize) -> Vec<u8> {
        let (subject, body) = match self {
            Flood::Nothing => return Vec::new(),
            Flood::Publishes => return publishes(number..number + 1, |_| "js".to_owned()),
            Flood::Pulls => (
                format!("CONSUMER.MSG.NEXT.{STREAM}.c0"),
                r#"{"batch":1,"no_wait":true}"#.to_owned(),
            ),
            Flood::Consumers => (
                format!("CONSUMER.CREATE.{STREAM}.c{number}"),
                format!(
                    r#"{{"stream_name":"{STREAM}","config":{{"name":"c{number}","ack_policy":"explicit"}}}}"#
                ),
            ),
            Flood::Streams => (
                format!("STREAM.CREATE.s{number}"),
                format!(r#"{{"name":"s{number}","subjects":["s.{number}"]}}"#),
            ),
        };
        format!("PUB $JS.API.{subject} inbox.f {}\r\n{body}\r\n", body.len()).into_bytes()
    }
}

/// Measures how long a publish that is synced takes to be acknowledged.
pub fn publish_during(server: &Server, flood: Flood) -> Outcome<Figures> {
    let mut publisher = create(server, "file")?;
    let mut flooding = create_as(Some("flood"), server, "file")?;
    flooding.send(&Flood::Consumers.request(0))?;
    flooding.message()?;
    let is_over = AtomicBool::new(false);
    thread::scope(|scope| {
        let flooded = scope.spawn(|| pour(&mut flooding, flood, &is_over));
        let waits = (0..PUBLISHES).map(|number| {
            let started = Instant::now();
            publisher.send(&publishes(number..number + 1, |_| "js".to_owned()))?;
            publisher.message()?;
            Ok(started.elapsed().as_secs_f64() * 1e3)
        });
        let waits: Outcome<Vec<f64>> = waits.collect();
        is_over.store(true, Ordering::Relaxed);
        let requests = flooded.join().map_err(|_| "the flood failed")??;
        let mut waits = waits?;
        waits.sort_by(f64::total_cmp);
        let quantile = |part: f64| waits[(part * (waits.len() - 1) as f64) as usize];
        Ok(vec![
            ("p50 ms", quantile(0.5)),
            ("p99 ms", quantile(0.99)),
            ("max ms", quantile(1.0)),
            ("requests of the flood", requests as f64),
        ])
    })
}

/// Sends requests until the others are done, and returns how many were answered.
fn pour(client: &mut Client, flood: Flood, is_over: &AtomicBool) -> Outcome<usize> {
    let started = Instant::now();
    let mut answered = 0;
    if flood == Flood::Nothing {
        return Ok(answered);
    }
    let mut next = 1;
    let mut half = || {
        let numbers = next..next + WINDOW / 2;
        next = numbers.end;
        numbers
            .flat_map(|number| flood.request(number))
            .collect::<Vec<u8>>()
    };
    client.send(&half())?;
    while !is_over.load(Ordering::Relaxed) && started.elapsed() < FLOOD_MAX {
        client.send(&half())?;
        for _ in 0..WINDOW / 2 {
            client.message()?;
            answered += 1;
        }
    }
    Ok(answered)
}
