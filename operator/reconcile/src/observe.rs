//! Reads the observed state from servers: one stream or consumer at a time, or all streams of an account at once.

mod matched;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use client::{ConsumerInfo, Pager, StreamInfo};
use jetstream_api::policy::{Policy, PolicyList};
use k8s_openapi::jiff::Timestamp;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::broker::{Broker, Caller, RequestError, call};
use crate::validate::Address;

/// After this many requests for single streams within the maximum age of a listing, all streams are listed instead.
const REQUESTS_BEFORE_LIST: u32 = 16;
/// The most pages of one listing. A page holds 256 streams.
const PAGES_MAX: usize = 64;

/// Reads assets as one caller within one JetStream domain.
#[derive(Clone, Copy)]
pub(crate) struct Observer<'a> {
    pub(crate) broker: &'a dyn Broker,
    pub(crate) caller: &'a Caller,
    pub(crate) domain: Option<&'a str>,
    pub(crate) listings: &'a Listings,
    pub(crate) now: Timestamp,
}

/// A server's description of an asset.
pub(crate) enum Info {
    Stream(Box<StreamInfo>),
    Consumer(ConsumerInfo),
}

impl Info {
    /// The creation time, which distinguishes the asset from others of the same name.
    pub(crate) fn created(&self) -> String {
        match self {
            Info::Stream(info) => info.created.clone(),
            Info::Consumer(info) => info.created.to_string(),
        }
    }

    pub(crate) fn decode(address: &Address, info: Value) -> Result<Info, RequestError> {
        match address {
            Address::Stream(_) => client::decode("STREAM.INFO", info).map(Info::Stream),
            Address::Consumer { .. } => {
                let counts = ["num_pending", "num_ack_pending"];
                client::decode_with_counts("CONSUMER.INFO", info, &counts).map(Info::Consumer)
            }
        }
    }
}

/// How stale an observation may be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Freshness {
    /// The observation may come from a cached listing of all streams.
    Listed,
    Now,
}

/// Cached stream listings, so that comparing thousands of streams takes few requests.
pub(crate) struct Listings {
    age_max: Duration,
    /// The listings by caller and domain. The map grows with the number of accounts.
    accounts: Mutex<HashMap<(String, String), SharedListing>>,
}

/// Locked while the listing is requested, so that other tasks wait for the result.
type SharedListing = Arc<tokio::sync::Mutex<Listing>>;

#[derive(Default)]
struct Listing {
    since: Option<Timestamp>,
    requests: u32,
    /// What the consumers of each stream, and under `None` the streams, report about their policies.
    assets: HashMap<Option<String>, matched::Listed>,
    /// Stream infos by name. They are kept as JSON text, because a parsed value takes several times as much memory.
    streams: Option<HashMap<String, Box<str>>>,
}

impl Listings {
    /// Listings are cached for `age_max`. Zero disables the cache.
    pub(crate) fn new(age_max: Duration) -> Listings {
        Listings {
            age_max,
            accounts: Mutex::new(HashMap::new()),
        }
    }
}

impl Observer<'_> {
    pub(crate) fn subject(&self, request: &str) -> String {
        format!("{}.{request}", client::api_prefix(self.domain))
    }

    /// The server's info for an asset, or `None` if it does not exist.
    pub(crate) async fn info(
        &self,
        address: &Address,
        freshness: Freshness,
    ) -> Result<Option<Info>, RequestError> {
        if let (Address::Stream(name), Freshness::Listed) = (address, freshness)
            && let Some(info) = self.listed(name).await?
        {
            return Info::decode(address, info).map(Some);
        }
        let request = match address {
            Address::Stream(name) => format!("STREAM.INFO.{name}"),
            Address::Consumer { stream, name } => format!("CONSUMER.INFO.{stream}.{name}"),
        };
        match call(
            self.broker,
            self.caller,
            &self.subject(&request),
            &Value::Null,
        )
        .await
        {
            Ok(info) => Info::decode(address, info).map(Some),
            Err(error) if error.is_not_found() => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Removes a stream from the cached listing, because it or one of its consumers is about to change.
    pub(crate) async fn invalidate(&self, address: &Address) {
        let (Address::Stream(stream) | Address::Consumer { stream, .. }) = address;
        let listing = self.listing();
        if let Some(streams) = &mut listing.lock().await.streams {
            streams.remove(stream);
        }
    }

    /// The policy of this name, or `None` if there is none.
    pub(crate) async fn policy(&self, name: &str) -> Result<Option<Policy>, RequestError> {
        let request = client::policies::LIST;
        let filter = json!({ "name": name });
        let page = call(self.broker, self.caller, &self.subject(request), &filter).await?;
        let page: PolicyList = client::decode(request, page)?;
        Ok(page.policies.into_iter().find(|it| it.name == name))
    }

    async fn listed(&self, name: &str) -> Result<Option<Value>, RequestError> {
        let age_max = self.listings.age_max;
        if age_max.is_zero() {
            return Ok(None);
        }
        let listing = self.listing();
        let mut listing = listing.lock().await;
        let age = listing
            .since
            .map(|since| self.now.duration_since(since).unsigned_abs());
        if age.is_none_or(|age| age > age_max) {
            *listing = Listing {
                since: Some(self.now),
                ..Listing::default()
            };
        }
        listing.requests = listing.requests.saturating_add(1);
        if listing.requests == REQUESTS_BEFORE_LIST {
            let all: Vec<Value> = self.list("STREAM.LIST", "streams").await?;
            let named = |info: &Value| {
                Some((
                    info["config"]["name"].as_str()?.to_owned(),
                    info.to_string().into_boxed_str(),
                ))
            };
            listing.streams = Some(all.iter().filter_map(named).collect());
        }
        let streams = listing.streams.as_ref();
        let found = streams.and_then(|streams| streams.get(name));
        Ok(found.and_then(|info| serde_json::from_str(info).ok()))
    }

    /// The items in `field` of a paged listing, from at most [`PAGES_MAX`] pages.
    pub(crate) async fn list<T: DeserializeOwned>(
        &self,
        request: &str,
        field: &str,
    ) -> Result<Vec<T>, RequestError> {
        self.list_pages(request, field, PAGES_MAX).await
    }

    pub(crate) async fn list_pages<T: DeserializeOwned>(
        &self,
        request: &str,
        field: &str,
        pages_max: usize,
    ) -> Result<Vec<T>, RequestError> {
        let (mut pager, mut items) = (Pager::new(pages_max), Vec::new());
        while let Some(offset) = pager.offset() {
            let from = json!({ "offset": offset });
            let page = call(self.broker, self.caller, &self.subject(request), &from).await?;
            for item in pager.read(page, field) {
                items.push(client::decode(request, item)?);
            }
        }
        Ok(items)
    }

    fn listing(&self) -> SharedListing {
        let key = (self.caller.id(), self.domain.unwrap_or_default().to_owned());
        Arc::clone(self.listings.accounts.lock().entry(key).or_default())
    }
}
