//! Derives the subjects that a User's grants allow. Pure.
//!
//! The result depends only on the User and on its [`Targets`], so no other change in the account affects its credentials.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use api::user::{BucketGrant, ConsumerGrant, Grants, StreamGrant};
use serde::{Deserialize, Serialize};

/// The account's usage and limits. The JavaScript client requests them to check that JetStream is enabled.
const ACCOUNT_INFO: &str = "$JS.API.INFO";
/// The Python client and Go's older API look up a stream by subject before they subscribe.
const STREAM_NAMES: &str = "$JS.API.STREAM.NAMES";
/// The starts of the subjects that the brokers, buckets and inboxes use.
const RESERVED_STARTS: [&str; 4] = ["$", "_INBOX", "_R_.", "_GR_."];

/// What the brokers last reported about a User's streams and consumers. It is stored in the ledger.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Targets {
    /// By name, the subjects of each stream that its grant uses.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) streams: BTreeMap<String, Vec<String>>,
    /// By [`consumer_path`], the deliver subject of each consumer. It is empty for a pull consumer.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) consumers: BTreeMap<String, String>,
}

impl Targets {
    pub(crate) fn bytes(&self) -> usize {
        // Serializing plain data cannot fail.
        serde_json::to_vec(self).unwrap_or_default().len()
    }

    /// Drops whatever `latest` does not confirm, and adds nothing.
    pub(crate) fn retain_confirmed(&mut self, latest: &Targets) {
        self.streams.retain(|name, subjects| {
            let confirmed = latest.streams.get(name).map_or(&[][..], Vec::as_slice);
            subjects.retain(|subject| is_within(subject, confirmed));
            !subjects.is_empty()
        });
        self.consumers
            .retain(|path, subject| latest.consumers.get(path) == Some(&*subject));
    }
}

/// Two allow lists. Neither is empty, because an empty one would allow everything.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Subjects {
    pub(crate) publish: BTreeSet<String>,
    pub(crate) subscribe: BTreeSet<String>,
}

/// The subjects that grants allow. `inbox_prefix` is the User's private one.
pub(crate) fn subjects(grants: &Grants, targets: &Targets, inbox_prefix: &str) -> Subjects {
    let own_inboxes = format!("{inbox_prefix}.>");
    // A User may publish to its own inboxes. That reaches no other client, and keeps the list from being empty.
    let mut publish = BTreeSet::from([own_inboxes.clone()]);
    let mut subscribe = BTreeSet::from([own_inboxes, "_INBOX.>".to_owned()]);
    for grant in &grants.streams {
        if let Some(captured) = targets.streams.get(&grant.name) {
            let allowed = requested(grant, captured)
                .iter()
                .filter(|subject| is_grantable(subject) && is_within(subject, captured));
            publish.extend(allowed.cloned());
        }
    }
    for grant in &grants.consumers {
        publish.extend(of_consumer(grant));
        let deliver_subject = targets.consumers.get(&consumer_path(grant));
        subscribe.extend(deliver_subject.filter(|it| is_grantable(it)).cloned());
    }
    for grant in &grants.buckets {
        publish.extend(of_bucket(grant));
    }
    Subjects { publish, subscribe }
}

/// The subjects that a grant requests of a stream that captures these.
pub(crate) fn requested<'a>(grant: &'a StreamGrant, captured: &'a [String]) -> &'a [String] {
    grant.subjects.as_deref().unwrap_or(captured)
}

/// Whether a subject is valid and matches no reserved one. A wildcard as its first token would match some.
pub(crate) fn is_grantable(subject: &str) -> bool {
    let (first, _) = subject::pattern::split_token(subject.as_bytes());
    let mut reserved = RESERVED_STARTS.iter();
    subject::is_valid_subscribe(subject.as_bytes())
        && subject::is_literal(first)
        && !reserved.any(|start| subject.starts_with(start))
}

/// Whether one of the filters matches everything that a subject does.
pub(crate) fn is_within(subject: &str, filters: &[String]) -> bool {
    let mut filters = filters.iter();
    filters.any(|filter| subject::is_subset(subject.as_bytes(), filter.as_bytes()))
}

/// `STREAM.CONSUMER`, as it appears in subjects.
pub(crate) fn consumer_path(grant: &ConsumerGrant) -> String {
    format!("{}.{}", grant.stream, grant.name)
}

/// The name of the stream behind a bucket.
pub(crate) fn bucket_stream(grant: &BucketGrant) -> String {
    format!("KV_{}", grant.name)
}

/// These are the same for pull and push consumers, so that they need nothing from the brokers.
fn of_consumer(grant: &ConsumerGrant) -> [String; 8] {
    let path = consumer_path(grant);
    [
        ACCOUNT_INFO.to_owned(),
        STREAM_NAMES.to_owned(),
        // The Go and Rust clients and the nats CLI reach a consumer through its stream.
        format!("$JS.API.STREAM.INFO.{}", grant.stream),
        format!("$JS.API.CONSUMER.INFO.{path}"),
        format!("$JS.API.CONSUMER.MSG.NEXT.{path}"),
        // The long form starts with a domain and an account hash. The number of tokens keeps each pattern from matching
        // another consumer's subjects of the other form.
        format!("$JS.ACK.{path}.*.*.*.*.*"),
        format!("$JS.ACK.*.*.{path}.*.*.*.*.>"),
        format!("$JS.FC.{path}.*"),
    ]
}

fn of_bucket(grant: &BucketGrant) -> Vec<String> {
    let stream = bucket_stream(grant);
    let subject_of = |keys: &String| format!("$KV.{}.{keys}", grant.name);
    let mut allowed = vec![
        ACCOUNT_INFO.to_owned(),
        format!("$JS.API.STREAM.INFO.{stream}"),
    ];
    allowed.extend(grant.write.iter().map(subject_of));
    for subject in grant.read.iter().chain(&grant.write).map(subject_of) {
        allowed.push(format!("$JS.API.DIRECT.GET.{stream}.{subject}"));
    }
    // Clients watch, list keys and read histories through a temporary consumer with a random name.
    for subject in grant.read.iter().map(subject_of) {
        allowed.push(format!("$JS.API.CONSUMER.CREATE.{stream}.*.{subject}"));
    }
    if !grant.read.is_empty() {
        allowed.extend([
            STREAM_NAMES.to_owned(),
            format!("$JS.API.CONSUMER.INFO.{stream}.*"),
            format!("$JS.API.CONSUMER.DELETE.{stream}.*"),
            format!("$JS.FC.{stream}.*.*"),
        ]);
    }
    // The remaining requests name their keys in the payload. A server that ignores `confined` would allow every key, so they
    // are listed only for the whole bucket. A broker admits them for fewer keys because of the entries above.
    let has_all = |patterns: &[String]| patterns.iter().any(|keys| keys == ">");
    if has_all(&grant.read) || has_all(&grant.write) {
        allowed.extend([
            format!("$JS.API.DIRECT.GET.{stream}"),
            format!("$JS.API.STREAM.MSG.GET.{stream}"),
        ]);
    }
    if has_all(&grant.read) {
        allowed.extend([
            format!("$JS.API.CONSUMER.CREATE.{stream}"),
            format!("$JS.API.CONSUMER.CREATE.{stream}.*"),
        ]);
    }
    allowed
}
