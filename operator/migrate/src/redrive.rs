//! `weir redrive`: publishes dead letters to their original subjects again.
//!
//! A dead letter is deleted only after its origin has acknowledged it. Its `Nats-Msg-Id` is derived from its place in the
//! dead-letter stream, so the origin drops what a run repeats after an interruption between the two steps.

mod letter;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Context as _, Result, ensure};
use async_nats::HeaderMap;
use bytes::Bytes;
use client::{Endpoint, REDRIVE_AGE_MIN, REDRIVE_ID_PREFIX};
use futures::future::join_all;
use jetstream_api::config::{Retention, StreamConfig};
use serde::Deserialize;

pub use letter::Letter;

/// Dead letters that are published before the first of them is deleted, and the bytes after which no other is added.
const WINDOW_MESSAGES: usize = 64;
const WINDOW_BYTES: usize = 8 * 1024 * 1024;
/// Most distinct origins, and most distinct notes, that a run remembers.
const REMEMBERED_MAX: usize = 1024;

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

/// A dead letter on its way back.
struct Return {
    seq: u64,
    origin: String,
    subject: String,
    headers: HeaderMap,
    payload: Bytes,
}

/// What decides whether a stream would keep a message.
struct Origin {
    config: client::Document<StreamConfig>,
    /// The filters of its consumers, if it keeps only what they want.
    interest: Option<Vec<String>>,
}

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
            tokio::time::sleep(REDRIVE_AGE_MIN).await;
        }
        let mut next_seq = selection.first_seq.unwrap_or(1);
        let mut left = selection.limit.unwrap_or(u64::MAX);
        let (mut origins, mut window, mut bytes) = (BTreeMap::new(), Vec::new(), 0);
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
                Ok(_) if self.dry_run => {
                    list(&letter)?;
                    summary.redriven += 1;
                }
                Ok(one) => window.push(one),
            }
            left -= 1;
            bytes += letter.size();
            if window.len() == WINDOW_MESSAGES || bytes >= WINDOW_BYTES {
                self.send(std::mem::take(&mut window), summary).await?;
                bytes = 0;
            }
        }
        self.send(window, summary).await
    }

    /// The message to publish, or why the dead letter stays.
    async fn prepare(
        &self,
        letter: &Letter,
        origins: &mut BTreeMap<String, Option<Origin>>,
    ) -> Result<Result<Return, String>> {
        let name = letter.field("Stream").filter(|name| is_stream_name(name));
        let (Some(name), Some(subject)) = (name, letter.field("Subject")) else {
            return Ok(Err(match letter.field("Bridge") {
                Some(bridge) => format!("no origin stream: written by the bridge {bridge:?}"),
                None => "no origin stream: the dead-letter headers are missing".to_owned(),
            }));
        };
        if !origins.contains_key(name) {
            if origins.len() == REMEMBERED_MAX {
                origins.clear();
            }
            origins.insert(name.to_owned(), Origin::find(self.endpoint, name).await?);
        }
        let obstacle = match &origins[name] {
            _ if name == self.stream => Some("is the dead-letter stream itself"),
            Some(origin) => origin.obstacle(subject),
            None => Some("does not exist"),
        };
        if let Some(obstacle) = obstacle {
            return Ok(Err(format!("the origin {name} {obstacle}")));
        }
        let Some((original, payload)) = letter.original() else {
            return Ok(Err("the original's headers are not valid text".to_owned()));
        };
        let mut guarded = original.clone();
        guarded.insert("Nats-Expected-Stream", name);
        let id = format!(
            "{REDRIVE_ID_PREFIX}{}:{}:{}",
            self.stream, letter.seq, letter.time
        );
        guarded.insert("Nats-Msg-Id", id);
        let max_msg_size = origins[name]
            .as_ref()
            .and_then(|origin| client::limit(origin.config.max_msg_size.into()));
        let max_msg_size = max_msg_size.unwrap_or(u64::MAX);
        let limit = max_msg_size.min(self.endpoint.client.max_payload() as u64);
        let fits = |headers: &HeaderMap| {
            let size = letter::encoded_size(headers);
            size <= usize::from(u16::MAX) && (size + payload.len()) as u64 <= limit
        };
        // A message at the size limit has no space for the id.
        let Some(headers) = [guarded, original].into_iter().find(fits) else {
            return Ok(Err(format!(
                "larger than the origin {name} or the server accepts"
            )));
        };
        Ok(Ok(Return {
            seq: letter.seq,
            origin: name.to_owned(),
            subject: subject.to_owned(),
            headers,
            payload,
        }))
    }

    /// Finishes all of the window that can be finished before it reports the first failure.
    async fn send(&self, window: Vec<Return>, summary: &mut Summary) -> Result<()> {
        let outcomes = join_all(window.iter().map(|one| async move {
            let (seq, origin) = (one.seq, &one.origin);
            let published = self.publish(one).await;
            published.with_context(|| {
                format!("{origin} did not confirm dead letter {seq}, which stays")
            })?;
            let deleted = self.endpoint.delete_message(self.stream, seq).await;
            deleted.with_context(|| {
                format!("dead letter {seq} is back in {origin}, but was not deleted")
            })
        }))
        .await;
        summary.redriven += outcomes.iter().flatten().count() as u64;
        outcomes.into_iter().collect()
    }

    async fn publish(&self, one: &Return) -> Result<()> {
        match one.headers.get("Nats-Msg-Id") {
            Some(_) => client::retry(|| self.publish_once(one)).await,
            None => self.publish_once(one).await,
        }
    }

    async fn publish_once(&self, one: &Return) -> Result<()> {
        #[derive(Deserialize)]
        struct Ack {
            stream: String,
        }
        let mut request = async_nats::Request::new().payload(one.payload.clone());
        if !one.headers.is_empty() {
            request = request.headers(one.headers.clone());
        }
        let ack: Ack = self.endpoint.send(&one.subject, request).await?;
        ensure!(
            ack.stream == one.origin,
            "the stream {:?} answered",
            ack.stream
        );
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

impl Origin {
    async fn find(endpoint: &Endpoint, name: &str) -> Result<Option<Origin>> {
        let Some(stream) = endpoint.find_stream(name).await? else {
            return Ok(None);
        };
        let mut interest = None;
        if stream.config.retention == Retention::Interest {
            let consumers = endpoint.consumers(name).await?;
            let filters = consumers.iter().flat_map(|consumer| {
                let filters = Vec::from_iter(consumer.config.filters());
                if filters.is_empty() {
                    vec![">"]
                } else {
                    filters
                }
            });
            interest = Some(filters.map(str::to_owned).collect());
        }
        let config = stream.config;
        Ok(Some(Origin { config, interest }))
    }

    /// Why a publish would not put the message back as it was. It also keeps forged headers from making this program
    /// publish to subjects that no stream stores.
    fn obstacle(&self, subject: &str) -> Option<&'static str> {
        let has = |filter: &str| matches(filter, subject);
        let transform = self.config.subject_transform.as_ref();
        if !subject::is_valid_publish(subject.as_bytes())
            || !self.config.subjects.iter().any(|filter| has(filter))
        {
            Some("takes no publishes on the original subject")
        } else if transform.is_some_and(|it| it.src.is_empty() || has(&it.src)) {
            Some("would transform the subject again")
        } else if self.config.no_ack {
            Some("does not acknowledge publishes")
        } else if (self.interest.as_ref())
            .is_some_and(|filters| !filters.iter().any(|filter| has(filter)))
        {
            Some("has interest retention and no consumer for the subject")
        } else {
            None
        }
    }
}

fn matches(filter: &str, subject: &str) -> bool {
    subject::is_subset(subject.as_bytes(), filter.as_bytes())
}

fn is_stream_name(name: &str) -> bool {
    let is_illegal = |c: char| c.is_whitespace() || c.is_control() || ".*>".contains(c);
    (1..=255).contains(&name.len()) && !name.contains(is_illegal)
}
