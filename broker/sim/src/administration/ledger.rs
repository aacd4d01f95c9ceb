//! What the administrator requested, and what of it was acknowledged.
//!
//! Only success is certain. A request that timed out may be executed later, and one that a deposed leader refused may also have
//! reached its successor.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use jetstream::StreamConfig;
use parking_lot::Mutex;
use serde_json::{Value, json};

pub type Ledger = Arc<Mutex<Records>>;

#[derive(Default)]
pub struct Records {
    /// A name is used for one stream only.
    pub streams: BTreeMap<String, Stream>,
    pub requests_in_flight: usize,
    /// Violations that were noticed while the run went on.
    pub violations: Vec<String>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Existence {
    #[default]
    Unknown,
    Present,
    Deleted,
}

#[derive(Default)]
pub struct Stream {
    pub existence: Existence,
    /// Every configuration that was requested. Each has its position here as its description.
    revisions: Vec<Revision>,
    /// The acknowledged messages, by sequence.
    pub messages: BTreeMap<u64, Bytes>,
    /// A request for it awaits its answer. Changes to one stream are sent one at a time, which orders the acknowledged ones.
    pub is_busy: bool,
    /// It lost more stores than its quorum tolerates, so it may lose messages or be removed.
    pub lost_quorum: bool,
    /// A move may have been cancelled, which takes back the placement and the number of replicas.
    pub may_be_cancelled: bool,
    /// Its retention, if it is created for an ordered consumer.
    pub ordered_retention: Option<&'static str>,
}

struct Revision {
    config: Value,
    is_acknowledged: bool,
}

impl Records {
    pub fn stream(&mut self, name: &str) -> &mut Stream {
        self.streams.entry(name.to_owned()).or_default()
    }

    /// The streams that are known to exist.
    pub fn present(&self) -> impl Iterator<Item = (&String, &Stream)> {
        let streams = self.streams.iter();
        streams.filter(|(_, stream)| stream.existence == Existence::Present)
    }

    pub fn acknowledged_messages(&self) -> usize {
        self.streams.values().map(|it| it.messages.len()).sum()
    }
}

/// The revision that a configuration stems from.
pub fn revision_of(config: &StreamConfig) -> Option<usize> {
    config.description.parse().ok()
}

impl Stream {
    /// Numbers a configuration that is about to be sent.
    pub fn request(&mut self, config: &mut Value) -> usize {
        let revision = self.revisions.len();
        config["description"] = json!(revision.to_string());
        self.revisions.push(Revision {
            config: config.clone(),
            is_acknowledged: false,
        });
        revision
    }

    pub fn acknowledge(&mut self, revision: usize) {
        self.revisions[revision].is_acknowledged = true;
    }

    pub fn is_acknowledged(&self, revision: usize) -> bool {
        (self.revisions.get(revision)).is_some_and(|it| it.is_acknowledged)
    }

    fn last_acknowledged(&self) -> usize {
        let last = self.revisions.iter().rposition(|it| it.is_acknowledged);
        last.unwrap_or(0)
    }

    /// The last acknowledged configuration.
    pub fn config(&self) -> &Value {
        &self.revisions[self.last_acknowledged()].config
    }

    /// What the next update starts from: the last acknowledged configuration, with every irreversible change that may be in force.
    pub fn next_config(&self) -> Value {
        let mut config = self.config().clone();
        for Revision { config: sent, .. } in &self.revisions {
            for flag in ["sealed", "deny_purge", "deny_delete"]
                .into_iter()
                .filter(|it| sent[it] == true)
            {
                config[flag] = json!(true);
            }
            if sent["mirror"].is_null() && !config["mirror"].is_null() {
                config["mirror"] = Value::Null;
                config["subjects"] = sent["subjects"].clone();
            }
        }
        config
    }

    /// Why the stream must not end up with this configuration, if so.
    pub fn objection(&self, config: &StreamConfig) -> Option<String> {
        let known = revision_of(config).filter(|it| *it < self.revisions.len());
        let Some(revision) = known else {
            return Some("has a configuration that nobody requested".to_owned());
        };
        let last = self.last_acknowledged();
        if revision < last && self.is_acknowledged(revision) {
            return Some(format!(
                "has revision {revision}, but {last} was acknowledged"
            ));
        }
        let requested = &self.revisions[revision].config;
        let tags = config.placement.iter().flat_map(|it| &it.tags);
        let is_placed = requested["num_replicas"] == config.num_replicas
            && requested["placement"]["tags"] == json!(tags.collect::<Vec<_>>());
        let is_as_requested = requested["subjects"] == json!(config.subjects)
            && requested["max_msgs"] == config.max_msgs
            && requested["sealed"] == config.sealed
            && requested["deny_purge"] == config.deny_purge
            && requested["mirror"].is_null() == config.mirror.is_none()
            && (is_placed || self.may_be_cancelled);
        (!is_as_requested).then(|| format!("differs from the request {requested}: {config:?}"))
    }
}
