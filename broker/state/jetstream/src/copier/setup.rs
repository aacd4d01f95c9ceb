//! Describes a copying stream and one of its origins, and derives the subjects and the consumer name from them.

use std::collections::BTreeSet;

use crate::timestamp::Timestamp;

use super::request;
use crate::config::source::short_hash;
use crate::config::{StreamConfig, StreamSource};

/// A copying stream and one of its origins.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Setup {
    pub account: String,
    /// The local JetStream domain; empty if there is none.
    pub domain: String,
    pub stream: String,
    pub source: StreamSource,
    /// The stream is a mirror of the origin.
    pub is_mirror: bool,
    /// Another source of the stream has an origin of the same name.
    pub is_repeated: bool,
}

impl Setup {
    /// Returns one setup for each of a stream's origins, in the order of its configuration.
    pub fn all(account: &str, domain: &str, config: &StreamConfig) -> Vec<Setup> {
        let mut names = BTreeSet::new();
        let sources = config.sources.iter().map(|source| &source.name);
        let repeated: BTreeSet<_> = sources.filter(|name| !names.insert(*name)).collect();
        let mirror = config.mirror.iter().map(|source| (source, true));
        let origins = mirror.chain(config.sources.iter().map(|source| (source, false)));
        let setups = origins.map(|(source, is_mirror)| Setup {
            account: account.to_owned(),
            domain: domain.to_owned(),
            stream: config.name.clone(),
            source: source.clone(),
            is_mirror,
            is_repeated: repeated.contains(&source.name),
        });
        setups.collect()
    }

    /// Makes a source that has no position start no earlier than this time.
    pub fn start_after(&mut self, start_ns: i64) {
        self.source.opt_start_seq = 0;
        self.source.opt_start_time = self.source.opt_start_time.max(Some(Timestamp(start_ns)));
    }

    /// Whether the origin is in another domain or account.
    pub fn is_external(&self) -> bool {
        self.source.external.is_some()
    }

    /// The subject of a call of the origin's API.
    pub fn api_subject(&self, call: &str) -> String {
        match &self.source.external {
            Some(external) if !external.api.is_empty() => {
                format!("{}.{call}", external.api.trim_end_matches('.'))
            }
            _ => format!("$JS.API.{call}"),
        }
    }

    /// The API subject for requesting the consumer from the origin.
    pub fn request_subject(&self) -> String {
        request::subject(self, &self.consumer_name())
    }

    /// The name of the consumer at the origin. It is stable, so that an origin with a durable consumer can recognize
    /// the reader.
    pub fn consumer_name(&self) -> String {
        let mut id = format!("{} {}", self.stream, self.account);
        if !self.domain.is_empty() {
            id = format!("{id} {}", self.domain);
        }
        let mut hash = short_hash(id.as_bytes());
        if self.is_mirror {
            return format!("JS_MIRROR_{hash}");
        }
        if self.is_repeated {
            hash = format!("{hash} {}", self.source.key());
        }
        format!("JS_SRC_{}", short_hash(hash.as_bytes()))
    }
}
