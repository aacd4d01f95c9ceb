//! `weir redrive`: gives dead letters back to the consumers that failed on them.
//!
//! A dead letter is deleted only after its consumer has committed a copy. The consumer recognizes it by its place in the
//! dead-letter stream, and so ignores what a run repeats after an interruption between the two steps.

mod letter;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use client::{Endpoint, REDRIVE_AGE_MIN, RequestError};
use jetstream_api::consumer::config::{AckPolicy, ConsumerConfig};
use serde::de::IgnoredAny;
use tokio::time::{Instant, sleep};

pub use letter::Letter;

/// Most distinct origins, and most distinct notes, that a run remembers.
const REMEMBERED_MAX: usize = 1024;
/// How long a run waits for a full consumer to finish a message, and how often it tries meanwhile.
const FULL_WAIT_MAX: Duration = Duration::from_secs(60);
const FULL_RETRY_DELAY: Duration = Duration::from_millis(100);
/// The longest subject of a request. It leaves space for the rest of a control line of the default size.
const SUBJECT_BYTES_MAX: usize = 3968;

/// Which dead letters to send back. All conditions must hold.
#[derive(Clone, Debug, Default)]
pub struct Selection {
    pub origin: Option<String>,
    pub consumer: Option<String>,
    /// A filter for the original subject.
    pub subject: Option<String>,
    pub reason: Option<String>,
    pub first_seq: Option<u64>,
    pub last_seq: Option<u64>,
    pub limit: Option<u64>,
}

/// What a run has done so far.
#[derive(Debug, Default)]
pub struct Summary {
    /// Sent back and deleted; in a dry run, those that would be.
    pub redriven: u64,
    /// How many selected messages stay, by reason.
    pub skipped: BTreeMap<String, u64>,
}

pub struct Redrive<'a> {
    pub endpoint: &'a Endpoint,
    /// The dead-letter stream.
    pub stream: &'a str,
    pub selection: Selection,
    pub dry_run: bool,
    /// Once set, the run ends after the dead letters in flight.
    pub stop: &'a AtomicBool,
}

/// The request that sends a dead letter back.
struct Return {
    subject: String,
    body: Bytes,
}

/// The consumers of a stream by name; `None` if the stream does not exist.
type Origin = Option<BTreeMap<String, ConsumerConfig>>;

impl Selection {
    fn includes(&self, letter: &Letter) -> bool {
        let exact = [
            (&self.origin, "Stream"),
            (&self.consumer, "Consumer"),
            (&self.reason, "Reason"),
        ];
        let is_equal = |(wanted, name): (&Option<String>, &str)| {
            wanted.is_none() || wanted.as_deref() == letter.field(name)
        };
        let subject = letter.field("Subject");
        exact.into_iter().all(is_equal)
            && (self.subject.as_deref())
                .is_none_or(|filter| subject.is_some_and(|subject| matches(filter, subject)))
    }
}

impl Redrive<'_> {
    /// Goes through the messages that the stream has now: those that fail again are left for another run. In a dry run,
    /// `list` is called with each one that would be sent.
    pub async fn run(
        &self,
        summary: &mut Summary,
        mut list: impl FnMut(&Letter) -> Result<()>,
    ) -> Result<()> {
        let (name, selection) = (self.stream, &self.selection);
        ensure!(is_stream_name(name), "{name:?} is not a stream name");
        if let Some(filter) = &selection.subject {
            ensure!(
                subject::is_valid_subscribe(filter.as_bytes()),
                "{filter:?} is not a subject filter"
            );
        }
        let stream = self.endpoint.find_stream(name).await?;
        let stream = stream.with_context(|| format!("stream {name} does not exist"))?;
        ensure!(
            self.dry_run || !stream.config.deny_delete,
            "stream {name} does not allow deleting messages, so every run would send them again"
        );
        let last_seq = stream
            .state
            .last_seq
            .min(selection.last_seq.unwrap_or(u64::MAX));
        if !self.dry_run && stream.state.messages > 0 {
            sleep(REDRIVE_AGE_MIN).await;
        }
        let mut next_seq = selection.first_seq.unwrap_or(1);
        let mut left = selection.limit.unwrap_or(u64::MAX);
        let mut origins = BTreeMap::new();
        while left > 0
            && !self.stop.load(Ordering::Relaxed)
            && let Some(stored) = self.endpoint.first_from(name, next_seq).await?
            && stored.seq <= last_seq
        {
            next_seq = stored.seq + 1;
            let letter = Letter::new(stored)?;
            if !selection.includes(&letter) {
                continue;
            }
            match self.prepare(&letter, &mut origins).await? {
                Err(why) => {
                    summary.skip(why);
                    continue;
                }
                Ok(_) if self.dry_run => list(&letter)?,
                Ok(request) => self.send_back(letter.seq, &request).await?,
            }
            summary.redriven += 1;
            left -= 1;
        }
        Ok(())
    }

    /// The request to send, or why the dead letter stays.
    async fn prepare(
        &self,
        letter: &Letter,
        origins: &mut BTreeMap<String, Origin>,
    ) -> Result<Result<Return, String>> {
        let stream = letter.field("Stream").filter(|name| is_stream_name(name));
        let (Some(stream), Some(name), Some((request, body))) =
            (stream, letter.field("Consumer"), letter.original())
        else {
            return Ok(Err(match letter.field("Bridge") {
                Some(bridge) => format!("no origin stream: written by the bridge {bridge:?}"),
                None => "the dead-letter headers are missing or invalid".to_owned(),
            }));
        };
        if !origins.contains_key(stream) {
            if origins.len() == REMEMBERED_MAX {
                origins.clear();
            }
            origins.insert(stream.to_owned(), self.find_origin(stream).await?);
        }
        let Some(consumers) = &origins[stream] else {
            return Ok(Err(format!("the origin {stream} does not exist")));
        };
        if let Some(obstacle) = obstacle(consumers.get(name), request.subject) {
            return Ok(Err(format!("the consumer {name:?} of {stream} {obstacle}")));
        }
        let api = &self.endpoint.api;
        let subject = format!("{api}.CONSUMER.REDRIVE.{stream}.{name}.{request}");
        if subject.len() > SUBJECT_BYTES_MAX || body.len() > self.endpoint.client.max_payload() {
            return Ok(Err("larger than the server accepts".to_owned()));
        }
        Ok(Ok(Return { subject, body }))
    }

    async fn find_origin(&self, stream: &str) -> Result<Origin> {
        if self.endpoint.find_stream(stream).await?.is_none() {
            return Ok(None);
        }
        let consumers = self.endpoint.consumers(stream).await?.into_iter();
        let configs =
            consumers.map(|info| (info.name.clone(), ConsumerConfig::clone(&info.config)));
        Ok(Some(configs.collect()))
    }

    async fn send_back(&self, seq: u64, request: &Return) -> Result<()> {
        let submitted = self.submit(request).await;
        submitted
            .with_context(|| format!("its consumer did not take dead letter {seq}, which stays"))?;
        let deleted = self.endpoint.delete_message(self.stream, seq).await;
        deleted.with_context(|| {
            format!("dead letter {seq} is back with its consumer, but was not deleted")
        })
    }

    /// Repeats the request during an outage, and while the consumer is full.
    async fn submit(&self, request: &Return) -> Result<()> {
        let deadline = Instant::now() + FULL_WAIT_MAX;
        loop {
            let Err(error) = client::retry(|| self.submit_once(request)).await else {
                return Ok(());
            };
            let may_wait = Instant::now() < deadline && !self.stop.load(Ordering::Relaxed);
            match error.downcast_ref::<RequestError>() {
                Some(refused @ RequestError::Refused { .. })
                    if refused.is_transient() && may_wait => {}
                Some(RequestError::Refused { .. }) => return Err(error),
                _ => {
                    return Err(error.context(
                        "a redrive needs Weir brokers at feature level 6, and permission for CONSUMER.REDRIVE",
                    ));
                }
            }
            sleep(FULL_RETRY_DELAY).await;
        }
    }

    async fn submit_once(&self, request: &Return) -> Result<()> {
        let message = async_nats::Request::new().payload(request.body.clone());
        let _: IgnoredAny = self.endpoint.send(&request.subject, message).await?;
        Ok(())
    }
}

impl Summary {
    fn skip(&mut self, why: String) {
        let is_listed = self.skipped.len() < REMEMBERED_MAX || self.skipped.contains_key(&why);
        let why = if is_listed {
            why
        } else {
            "other reasons".to_owned()
        };
        *self.skipped.entry(why).or_default() += 1;
    }
}

/// Why a consumer cannot take a message with this subject.
fn obstacle(consumer: Option<&ConsumerConfig>, subject: &str) -> Option<&'static str> {
    let Some(config) = consumer else {
        return Some("does not exist");
    };
    let is_selected =
        config.filters().next().is_none() || config.filters().any(|it| matches(it, subject));
    if !is_selected || !subject::is_valid_publish(subject.as_bytes()) {
        Some("does not select the original subject")
    } else if config.ack_policy != AckPolicy::Explicit {
        Some("has no explicit acks")
    } else {
        None
    }
}

fn matches(filter: &str, subject: &str) -> bool {
    subject::is_subset(subject.as_bytes(), filter.as_bytes())
}

fn is_stream_name(name: &str) -> bool {
    let is_illegal = |c: char| c.is_whitespace() || c.is_control() || ".*>".contains(c);
    (1..=255).contains(&name.len()) && !name.contains(is_illegal)
}
