//! The streams and consumers of both systems, and the link between them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use anyhow::Result;
use client::{ConsumerInfo, Endpoint, StreamInfo, api_prefix};
use jetstream_api::account::AccountInfo;
use jetstream_api::config::Retention;
use jetstream_api::timestamp::Timestamp;
use serde_json::Value;

use crate::redirect::{self, Redirect};
use crate::{MAPPED_DOMAIN, Migration, consumers, placeholder};

const PROBE_TIMEOUT: Duration = Duration::from_secs(3);
/// The most messages of one filter that are searched for a superseded value. A longer backlog is assumed to have one.
const SEARCHED_MAX: usize = 1000;

pub struct Survey {
    pub source: System,
    pub target: System,
    pub link: Link,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Link {
    /// The target reaches the source's JetStream API under this prefix.
    Up {
        api: String,
    },
    Missing,
}

/// One account on a server or cluster.
#[derive(Default)]
pub struct System {
    /// Major and minor.
    pub version: (u32, u32),
    pub domain: Option<String>,
    pub is_clustered: bool,
    pub streams: Vec<StreamInfo>,
    /// The consumers that move, by stream.
    pub consumers: BTreeMap<String, Vec<ConsumerInfo>>,
    /// The streams whose requests this system maps to another. Their consumers cannot be listed.
    pub redirects: BTreeMap<String, Redirect>,
    /// Only of the source; see [`stuck_consumers`].
    pub stuck: BTreeSet<(String, String)>,
    /// Only of the source: the streams and names of the consumers for which [`may_have_exhausted`] holds.
    pub exhausted: BTreeSet<(String, String)>,
    /// Only of the source; see [`reading_last_values`].
    pub reading_last_values: BTreeMap<String, String>,
}

impl System {
    pub fn stream(&self, name: &str) -> Option<&StreamInfo> {
        self.streams.iter().find(|stream| stream.name() == name)
    }

    pub fn consumers_of(&self, stream: &StreamInfo) -> &[ConsumerInfo] {
        self.consumers.get(stream.name()).map_or(&[], Vec::as_slice)
    }

    async fn read(endpoint: &Endpoint) -> Result<System> {
        let account: AccountInfo = endpoint.call("INFO", &Value::Null).await?;
        let streams: Vec<StreamInfo> = endpoint.list("STREAM.LIST", "streams").await?;
        let mut consumers = BTreeMap::new();
        let mut redirects = BTreeMap::new();
        for stream in streams.iter().filter(|it| !placeholder::is_placeholder(it)) {
            let name = stream.name();
            if let Some(redirect) = redirect::check(endpoint, name).await? {
                redirects.insert(name.to_owned(), redirect);
            } else if stream.state.consumer_count > 0 {
                consumers.insert(name.to_owned(), consumers::moving(endpoint, name).await?);
            }
        }
        // A standalone server with leafnode remotes gives its own name as that of its cluster.
        let server = endpoint.client.server_info();
        Ok(System {
            version: endpoint.version(),
            domain: Some(account.domain).filter(|it| !it.is_empty()),
            is_clustered: server.cluster.is_some_and(|it| it != server.server_name),
            streams,
            consumers,
            redirects,
            ..System::default()
        })
    }
}

impl Survey {
    pub async fn take(migration: &Migration) -> Result<Survey> {
        let (mut source, mut target) = tokio::try_join!(
            System::read(&migration.source),
            System::read(&migration.target)
        )?;
        // On the way back, the target may still have the mappings of a stream that it has deleted.
        for name in source.streams.iter().map(StreamInfo::name) {
            if target.stream(name).is_none()
                && let Some(redirect) = redirect::check(&migration.target, name).await?
            {
                target.redirects.insert(name.to_owned(), redirect);
            }
        }
        source.exhausted = exhausted_consumers(&migration.source, &source).await?;
        source.stuck = stuck_consumers(&migration.source, &source).await?;
        source.reading_last_values = reading_last_values(migration, &source).await?;
        Ok(Survey {
            link: find_link(migration, &source).await,
            source,
            target,
        })
    }
}

/// The link works if a prefix leads from the target to the source's own streams.
async fn find_link(migration: &Migration, source: &System) -> Link {
    let domains = match migration.choices.source_domain.as_deref() {
        Some(domain) => [Some(domain), None],
        None => [source.domain.as_deref(), Some(MAPPED_DOMAIN)],
    };
    let Some(stream) = source.streams.first() else {
        return Link::Missing;
    };
    for domain in domains.into_iter().flatten() {
        let api = api_prefix(Some(domain));
        let subject = format!("{api}.STREAM.INFO.{}", stream.name());
        let probe = async_nats::Request::new().timeout(Some(PROBE_TIMEOUT));
        let seen = migration.target.send::<StreamInfo>(&subject, probe).await;
        if seen.is_ok_and(|seen| seen.is_same_as(stream)) {
            return Link::Up { api };
        }
    }
    Link::Missing
}

/// The streams and names of the consumers that have finished messages above an ack floor which stands still.
async fn stuck_consumers(
    endpoint: &Endpoint,
    system: &System,
) -> Result<BTreeSet<(String, String)>> {
    /// Workers that acknowledge out of order are not stuck if the ack floor moves within this time.
    const OBSERVATION: Duration = Duration::from_secs(1);
    let began = Instant::now();
    let mut stuck = BTreeSet::new();
    for (stream, consumers) in &system.consumers {
        for before in consumers
            .iter()
            .filter(|it| it.finished_after_resume_seq() > 0)
        {
            tokio::time::sleep(OBSERVATION.saturating_sub(began.elapsed())).await;
            let now = endpoint.find_consumer(stream, &before.name).await?;
            if now.is_some_and(|now| now.resume_seq() == before.resume_seq()) {
                stuck.insert((stream.clone(), before.name.clone()));
            }
        }
    }
    Ok(stuck)
}

/// By stream, a `last_per_subject` consumer that may still have to skip values which were superseded before its creation.
async fn reading_last_values(
    migration: &Migration,
    system: &System,
) -> Result<BTreeMap<String, String>> {
    let mut found = BTreeMap::new();
    let has_history = |it: &&StreamInfo| it.state.messages > it.state.num_subjects;
    for stream in system.streams.iter().filter(has_history) {
        let consumers = system.consumers_of(stream).iter();
        for consumer in consumers.filter(|it| it.deliver_policy() == "last_per_subject") {
            let next_seq = match migration.choices.rewrite_consumers && consumer.num_ack_pending > 0
            {
                true => consumer.resume_seq(),
                false if consumer.num_pending == 0 => continue,
                false => consumer.delivered.stream_seq + 1,
            };
            if may_skip_values(&migration.source, stream.name(), consumer, next_seq).await? {
                found.insert(stream.name().to_owned(), consumer.name.clone());
            }
        }
    }
    Ok(found)
}

/// Whether a subject of the consumer may have several messages from `next_seq` on that are older than the consumer.
async fn may_skip_values(
    endpoint: &Endpoint,
    stream: &str,
    consumer: &ConsumerInfo,
    next_seq: u64,
) -> Result<bool> {
    for filter in filters(consumer) {
        let (mut seq, mut subjects) = (next_seq, BTreeSet::new());
        while let Some(message) = endpoint.first_matching(stream, filter, seq).await?
            && Timestamp::parse(&message.time) < Some(consumer.created)
        {
            seq = message.seq + 1;
            if !subjects.insert(message.subject) || subjects.len() > SEARCHED_MAX {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

async fn exhausted_consumers(
    endpoint: &Endpoint,
    system: &System,
) -> Result<BTreeSet<(String, String)>> {
    let mut found = BTreeSet::new();
    for stream in &system.streams {
        for consumer in system.consumers_of(stream) {
            if may_have_exhausted(endpoint, stream, consumer).await? {
                found.insert((stream.name().to_owned(), consumer.name.clone()));
            }
        }
    }
    Ok(found)
}

/// Whether an interest stream may hold messages that reached a `max_deliver`, even one that was lifted since. They lie
/// below the ack floor, where a live move drops them, and the API counts them together with pending redeliveries.
pub async fn may_have_exhausted(
    endpoint: &Endpoint,
    stream: &StreamInfo,
    consumer: &ConsumerInfo,
) -> Result<bool> {
    if stream.config.retention != Retention::Interest || consumer.num_redelivered == 0 {
        return Ok(false);
    }
    for filter in filters(consumer) {
        let first = endpoint.first_matching(stream.name(), filter, 1).await?;
        if first.is_some_and(|it| it.seq < consumer.resume_seq()) {
            return Ok(true);
        }
    }
    Ok(false)
}

fn filters(consumer: &ConsumerInfo) -> Vec<&str> {
    let filters = Vec::from_iter(consumer.config.filters());
    if filters.is_empty() {
        vec![">"]
    } else {
        filters
    }
}
