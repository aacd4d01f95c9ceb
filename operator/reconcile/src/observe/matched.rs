//! Finds the streams and consumers to which the brokers have applied a policy.

use std::sync::Arc;
use std::time::Duration;

use client::{ConsumerInfo, StreamInfo};
use jetstream_api::keys::{DEAD_LETTER_STREAM, POLICY, POLICY_ERROR, POLICY_OVERRIDDEN};
use jetstream_api::policy::{Policy, pattern};
use k8s_openapi::jiff::Timestamp;

use super::{Freshness, Observer};
use crate::broker::RequestError;
use crate::validate::Address;

/// How long the policies of an account share a listing.
const AGE_MAX: Duration = Duration::from_secs(60);
/// The most streams whose consumers are listed for the status of one policy.
const CONSUMER_LISTS_MAX: usize = 256;
/// The most pages of one listing. A page holds 256 streams or consumers.
const PAGES_MAX: usize = 10_000;

/// What a stream or consumer reports about its policy.
#[derive(Clone)]
pub(crate) struct Asset {
    pub(crate) address: Address,
    policy: Option<String>,
    /// Why some settings of the policy are not in effect.
    pub(crate) error: Option<String>,
    /// The dead letters that a consumer has yet to copy, unless it has a dead-letter stream of its own to return to.
    pub(crate) dependent_dead_letters: u64,
    has_consumers: bool,
}

/// A listing of streams or of one stream's consumers, and when it was made.
pub(super) type Listed = (Timestamp, Arc<[Asset]>);

impl Asset {
    fn of_stream(info: &StreamInfo) -> Asset {
        let metadata = &info.config.metadata;
        Asset {
            address: Address::Stream(info.name().to_owned()),
            policy: metadata.get(POLICY).cloned(),
            error: metadata.get(POLICY_ERROR).cloned(),
            dependent_dead_letters: 0,
            has_consumers: info.state.consumer_count > 0,
        }
    }

    fn of_consumer(stream: &str, info: &ConsumerInfo) -> Asset {
        let metadata = &info.config.metadata;
        let overridden = metadata.get(POLICY_OVERRIDDEN);
        let has_own_target = overridden.is_some_and(|it| it.contains(DEAD_LETTER_STREAM));
        let dependent = info.dead_letter.as_ref().filter(|_| !has_own_target);
        Asset {
            address: Address::Consumer {
                stream: stream.to_owned(),
                name: info.name.clone(),
            },
            policy: metadata.get(POLICY).cloned(),
            error: metadata.get(POLICY_ERROR).cloned(),
            dependent_dead_letters: dependent.map_or(0, |it| it.pending),
            has_consumers: false,
        }
    }

    fn follows(&self, policy: &Policy) -> bool {
        self.policy.as_ref() == Some(&policy.name)
    }
}

impl Observer<'_> {
    /// The streams or consumers that follow a policy. Only [`Freshness::Now`] is sure to find all of them.
    pub(crate) async fn matched_by(
        &self,
        policy: &Policy,
        freshness: Freshness,
    ) -> Result<Vec<Asset>, RequestError> {
        let streams = self.assets(None, freshness).await?;
        let mut found = Vec::from_iter(streams.iter().filter(|it| it.follows(policy)).cloned());
        if policy.consumers.is_empty() {
            return Ok(found);
        }
        let mut names = Vec::new();
        for stream in streams.iter().filter(|it| it.has_consumers) {
            if let Address::Stream(name) = &stream.address
                && pattern::matches(&policy.streams, name)
            {
                names.push(name.clone());
            }
        }
        if freshness == Freshness::Listed {
            names.truncate(CONSUMER_LISTS_MAX);
        }
        for name in names {
            let consumers = self.assets(Some(name), freshness).await?;
            found.extend(consumers.iter().filter(|it| it.follows(policy)).cloned());
        }
        Ok(found)
    }

    /// The consumers of `stream`, or without one the account's streams.
    async fn assets(
        &self,
        stream: Option<String>,
        freshness: Freshness,
    ) -> Result<Arc<[Asset]>, RequestError> {
        let listing = self.listing();
        let cached = listing.lock().await.assets.get(&stream).cloned();
        if let Some((since, assets)) = cached
            && freshness == Freshness::Listed
            && self.now.duration_since(since).unsigned_abs() < AGE_MAX
        {
            return Ok(assets);
        }
        let assets: Arc<[Asset]> = match &stream {
            None => {
                let infos: Vec<StreamInfo> =
                    self.list_pages("STREAM.LIST", "streams", PAGES_MAX).await?;
                infos.iter().map(Asset::of_stream).collect()
            }
            Some(stream) => {
                let request = format!("CONSUMER.LIST.{stream}");
                let infos: Vec<ConsumerInfo> =
                    self.list_pages(&request, "consumers", PAGES_MAX).await?;
                infos
                    .iter()
                    .map(|it| Asset::of_consumer(stream, it))
                    .collect()
            }
        };
        let mut listing = listing.lock().await;
        // This also drops the consumers of deleted streams.
        if stream.is_none() {
            listing.assets.clear();
        }
        listing
            .assets
            .insert(stream, (self.now, Arc::clone(&assets)));
        Ok(assets)
    }
}
