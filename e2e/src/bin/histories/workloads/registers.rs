//! Clients that read and replace the last messages of subjects, and the keys of a bucket.

use std::cell::Cell;
use std::collections::HashMap;
use std::time::{Duration, Instant};

use async_nats::HeaderMap;
use async_nats::jetstream::context::{PublishError, PublishErrorKind};
use async_nats::jetstream::kv::{self, UpdateErrorKind};
use async_nats::jetstream::stream::{self, LastRawMessageErrorKind};
use async_nats::jetstream::{self, Context};
use bytes::Bytes;
use e2e::linearizability::Timed;
use e2e::until;
use futures::future::join_all;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::Driver;
use super::register_model::{Call, Held, Outcome, Recorder};
use crate::catalog::{BUCKET, REGISTERS};

/// Clients of each of the two.
const CLIENTS_EACH: usize = 4;
/// Subjects that are in use at the same time.
const SUBJECTS: u64 = 4;
/// Calls after which new subjects take the place of the old ones, so that each history is short.
const CALLS_PER_GENERATION: u64 = 600;
/// Time after which each client decides anew whether it also writes. A leader that nobody writes to is the
/// last to notice that it is none any more.
const MOOD: Duration = Duration::from_secs(2);
/// How likely it then does.
const WRITES: f64 = 0.5;
/// Longest pause between two calls of a client.
const PAUSE_MAX_MS: u64 = 200;
/// After this time nobody knows any more what became of a call.
const TIMEOUT: Duration = Duration::from_secs(2);

/// How a client reaches registers.
enum Access {
    Stream(stream::Stream, Context),
    Bucket(kv::Store),
}

impl Access {
    async fn stream(urls: &[String]) -> Self {
        let context = context(urls).await;
        let stream = until("stream is found", async || {
            context.get_stream(REGISTERS).await
        });
        Access::Stream(stream.await, context.clone())
    }

    async fn bucket(urls: &[String]) -> Self {
        let context = context(urls).await;
        let found = until("bucket is found", async || {
            context.get_key_value(BUCKET).await
        });
        Access::Bucket(found.await)
    }

    /// The subject of a register, or its key in the bucket.
    fn name(&self, generation: u64, number: u64) -> String {
        match self {
            Access::Stream(..) => format!("registers.{generation}.{number}"),
            Access::Bucket(_) => format!("{generation}.{number}"),
        }
    }

    async fn write(&self, name: &str, value: u64, expected: u64) -> Outcome {
        let payload = Bytes::from(value.to_string());
        let (sequence, is_refused) = match self {
            Access::Stream(_, context) => {
                let stored = publish(context, name, payload, expected).await;
                let wrong = PublishErrorKind::WrongLastSequence;
                let is_refused = stored.as_ref().is_err_and(|error| error.kind() == wrong);
                (stored.ok(), is_refused)
            }
            // What this says of a key that exists it also says if its own write had no answer.
            Access::Bucket(bucket) if expected == 0 => {
                (bucket.create(name, payload).await.ok(), false)
            }
            Access::Bucket(bucket) => {
                let stored = bucket.update(name, payload, expected).await;
                let wrong = UpdateErrorKind::WrongLastRevision;
                let is_refused = stored.as_ref().is_err_and(|error| error.kind() == wrong);
                (stored.ok(), is_refused)
            }
        };
        match sequence {
            Some(sequence) => Outcome::StoredAs(sequence),
            None if is_refused => Outcome::Refused,
            None => Outcome::Unknown,
        }
    }

    /// `None`: no answer.
    async fn read(&self, name: &str) -> Option<Option<Held>> {
        let (payload, sequence) = match self {
            Access::Stream(stream, _) => match stream.get_last_raw_message_by_subject(name).await {
                Ok(message) => (message.payload, message.sequence),
                Err(error) if error.kind() == LastRawMessageErrorKind::NoMessageFound => {
                    return Some(None);
                }
                Err(_) => return None,
            },
            Access::Bucket(bucket) => match bucket.entry(name).await {
                Ok(Some(entry)) => (entry.value, entry.revision),
                Ok(None) => return Some(None),
                Err(_) => return None,
            },
        };
        let text = std::str::from_utf8(&payload).expect("what was written is text");
        let value = text.parse().expect("what was written is a number");
        Some(Some(Held { value, sequence }))
    }
}

async fn context(urls: &[String]) -> Context {
    let mut context = jetstream::new(e2e::connect(urls).await);
    context.set_timeout(TIMEOUT);
    context
}

async fn publish(
    context: &Context,
    subject: &str,
    payload: Bytes,
    expected: u64,
) -> Result<u64, PublishError> {
    let mut headers = HeaderMap::new();
    headers.insert("Nats-Expected-Last-Subject-Sequence", expected.to_string());
    let ack = context.publish_with_headers(subject.to_owned(), headers, payload);
    Ok(ack.await?.await?.sequence)
}

/// The clients and their history.
pub struct Registers {
    clients: Vec<Access>,
    recorder: Recorder,
    seed: u64,
    next_value: Cell<u64>,
    calls: Cell<u64>,
}

impl Registers {
    pub async fn connect(urls: &[String], seed: u64) -> Self {
        let mut clients = Vec::new();
        for _ in 0..CLIENTS_EACH {
            clients.extend([Access::stream(urls).await, Access::bucket(urls).await]);
        }
        Registers {
            clients,
            recorder: Recorder::new(Instant::now()),
            seed,
            next_value: Cell::default(),
            calls: Cell::default(),
        }
    }

    pub async fn produce(&self, driver: &Driver<'_>) {
        join_all((0..self.clients.len()).map(|client| self.work(driver, client))).await;
    }

    /// Reads every register once more, and checks that its history is linearizable.
    pub async fn check(&self) -> Vec<String> {
        let mut violations = Vec::new();
        for name in self.recorder.subjects() {
            let client = usize::from(!name.starts_with("registers."));
            let held = read(client, &self.clients[client], &self.recorder, &name).await;
            if held.is_none() {
                violations.push(format!("register {name} cannot be read"));
            }
        }
        violations.extend(self.recorder.violations());
        violations
    }

    async fn work(&self, driver: &Driver<'_>, client: usize) {
        let access = &self.clients[client];
        let workload = match access {
            Access::Stream(..) => "registers",
            Access::Bucket(_) => "bucket",
        };
        driver.journal.expect(workload);
        let mut rng = StdRng::seed_from_u64(self.seed.wrapping_add(client as u64));
        // The last sequences that this client knows of.
        let mut known: HashMap<String, u64> = HashMap::new();
        let (mut writes, mut mood_ends) = (true, Duration::ZERO);
        while driver.is_writing() {
            let generation = self.calls.replace(self.calls.get() + 1) / CALLS_PER_GENERATION;
            let name = access.name(generation, rng.random_range(0..SUBJECTS));
            if self.recorder.now() > mood_ends {
                mood_ends = self.recorder.now() + MOOD;
                // One client of each kind always writes, so that the time of a recovery is not that of a pause.
                writes = client < 2 || rng.random_bool(WRITES);
            }
            let began = Instant::now();
            let sequence = match known.get(&name).copied() {
                Some(expected) if writes && rng.random_bool(0.6) => {
                    let stored = self.write(client, &name, expected).await;
                    stored.inspect(|_| driver.journal.served(workload, began))
                }
                _ => {
                    let held = read(client, access, &self.recorder, &name).await;
                    held.map(|held| held.map_or(0, |held| held.sequence))
                }
            };
            match sequence {
                Some(sequence) => known.insert(name, sequence),
                None => known.remove(&name),
            };
            let pause_ms = rng.random_range(0..PAUSE_MAX_MS);
            tokio::time::sleep(Duration::from_millis(pause_ms)).await;
        }
    }

    /// Writes a new value; its sequence, if it is known.
    async fn write(&self, client: usize, name: &str, expected: u64) -> Option<u64> {
        let value = self.next_value.replace(self.next_value.get() + 1);
        let began = self.recorder.now();
        let outcome = self.clients[client].write(name, value, expected).await;
        let timed = Timed {
            client,
            began,
            ended: (outcome != Outcome::Unknown).then(|| self.recorder.now()),
            call: Call::Write {
                value,
                expected,
                outcome,
            },
        };
        self.recorder.add(name, timed);
        match outcome {
            Outcome::StoredAs(sequence) => Some(sequence),
            Outcome::Refused | Outcome::Unknown => None,
        }
    }
}

/// Reads a register, if there is an answer. One without tells nothing and is not recorded.
async fn read(
    client: usize,
    access: &Access,
    recorder: &Recorder,
    name: &str,
) -> Option<Option<Held>> {
    let began = recorder.now();
    let held = access.read(name).await?;
    let timed = Timed {
        client,
        began,
        ended: Some(recorder.now()),
        call: Call::Read(held),
    };
    recorder.add(name, timed);
    Some(held)
}
