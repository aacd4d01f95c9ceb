//! The streams and consumers of a cluster, as one server's replica of the meta group has them.
//!
//! The folders alone do not say what exists: a server that was down keeps those of deleted streams, and a memory stream
//! has none.

use std::collections::{BTreeMap, BTreeSet};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use stream_snapshot::{decompress, decompress_block};

use crate::raft::{Item, Position, UNKNOWN_COMMAND};

const JSON_BYTES_MAX: usize = 1 << 30;
/// Assignments have random names, so they never compress this much. A corrupt size is refused before it is allocated.
const COMPRESSION_MAX: usize = 10_000;

const ASSIGN_STREAM: u8 = 0;
const ASSIGN_CONSUMER: u8 = 1;
const REMOVE_STREAM: u8 = 2;
const REMOVE_CONSUMER: u8 = 3;
const ASSIGN_COMPRESSED_CONSUMER: u8 = 9;
const UPDATE_STREAM: u8 = 11;

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Catalog {
    /// Each system account has a meta group of its own, and their positions cannot be compared.
    pub(crate) system_account: String,
    /// Whether the user has named that account.
    pub(crate) is_configured: bool,
    pub(crate) position: Position,
    /// Each `ACCOUNT/STREAM` that the log removes.
    pub(crate) removed: BTreeSet<String>,
    /// How many servers the meta group has.
    pub(crate) servers: usize,
    /// By account and name.
    pub(crate) streams: BTreeMap<String, BTreeMap<String, AssignedStream>>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct AssignedStream {
    pub(crate) assignment: Assignment,
    pub(crate) consumers: BTreeMap<String, Assignment>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Assignment {
    /// The creation time, which distinguishes it from an earlier stream or consumer of the same name.
    pub(crate) created: String,
    pub(crate) config: Value,
    pub(crate) group: Group,
}

impl Assignment {
    /// Whether both are the same stream or consumer. Scaling changes the group, and on 2.10 declaring it again changes
    /// the creation time.
    pub(crate) fn is_same(&self, other: &Assignment) -> bool {
        self.created == other.created
            || !self.group.name.is_empty() && self.group.name == other.group.name
    }
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Group {
    pub(crate) name: String,
    pub(crate) peers: Option<Vec<String>>,
    pub(crate) cluster: String,
}

/// The JSON of a stream's or a consumer's assignment. A consumer's `stream` is a name, and a stream's its configuration.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Encoded {
    client: Value,
    created: String,
    name: String,
    stream: Value,
    consumer: Value,
    group: Option<Group>,
    #[serde(rename = "Consumers")]
    consumers: Option<Vec<Encoded>>,
}

impl Encoded {
    /// A request that came through a service import belongs to the exporting account.
    fn account(&self) -> String {
        let account = self.client["svc"].as_str().or(self.client["acc"].as_str());
        account.unwrap_or_default().to_owned()
    }

    fn stream_name(&self) -> String {
        let name = self.stream.as_str().or(self.stream["name"].as_str());
        name.unwrap_or_default().to_owned()
    }

    fn into_consumer(self) -> (String, Assignment) {
        let assignment = Assignment {
            created: self.created,
            config: self.consumer,
            group: self.group.unwrap_or_default(),
        };
        (self.name, assignment)
    }
}

pub(crate) fn several_system_accounts(accounts: &[String]) -> String {
    format!(
        "nats-server has run with the system accounts {}; name the last one in `system_account`, or with \
         `weir import --system-account`",
        accounts.join(" and ")
    )
}

fn json<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    serde_json::from_slice(bytes).map_err(|error| format!("invalid assignment: {error}"))
}

impl Catalog {
    pub(crate) fn stream(&self, account: &str, name: &str) -> Option<&AssignedStream> {
        self.streams.get(account)?.get(name)
    }

    /// Applies the next item of the meta group's log.
    pub fn apply(&mut self, item: Item<'_>) -> Result<(), String> {
        let corrupt = |error: stream_snapshot::Error| error.to_string();
        match item {
            Item::Snapshot([]) => self.streams.clear(),
            Item::Snapshot(packed) => {
                let bytes_max = JSON_BYTES_MAX.min(packed.len().saturating_mul(COMPRESSION_MAX));
                let text = decompress_block(packed, bytes_max).map_err(corrupt)?;
                self.streams.clear();
                let streams: Option<Vec<Encoded>> = json(&text)?;
                streams
                    .into_iter()
                    .flatten()
                    .for_each(|it| self.assign_stream(it));
            }
            Item::Command([ASSIGN_STREAM | UPDATE_STREAM, text @ ..]) => {
                self.assign_stream(json(text)?)
            }
            Item::Command([REMOVE_STREAM, text @ ..]) => {
                let stream: Encoded = json(text)?;
                self.removed
                    .insert(format!("{}/{}", stream.account(), stream.stream_name()));
                if let Some(streams) = self.streams.get_mut(&stream.account()) {
                    streams.remove(&stream.stream_name());
                }
            }
            Item::Command([ASSIGN_CONSUMER, text @ ..]) => self.assign_consumer(json(text)?),
            Item::Command([ASSIGN_COMPRESSED_CONSUMER, packed @ ..]) => {
                let text = decompress(packed, JSON_BYTES_MAX).map_err(corrupt)?;
                self.assign_consumer(json(&text)?);
            }
            Item::Command([REMOVE_CONSUMER, text @ ..]) => self.remove_consumer(json(text)?),
            Item::Command(_) => return Err(UNKNOWN_COMMAND.to_owned()),
        }
        Ok(())
    }

    fn assign_stream(&mut self, encoded: Encoded) {
        let streams = self.streams.entry(encoded.account()).or_default();
        let stream = streams.entry(encoded.stream_name()).or_default();
        let consumers = encoded.consumers.into_iter().flatten();
        stream
            .consumers
            .extend(consumers.map(Encoded::into_consumer));
        stream.assignment = Assignment {
            created: encoded.created,
            config: encoded.stream,
            group: encoded.group.unwrap_or_default(),
        };
    }

    fn consumers_of(&mut self, consumer: &Encoded) -> Option<&mut BTreeMap<String, Assignment>> {
        let streams = self.streams.get_mut(&consumer.account())?;
        Some(&mut streams.get_mut(&consumer.stream_name())?.consumers)
    }

    fn assign_consumer(&mut self, encoded: Encoded) {
        if let Some(consumers) = self.consumers_of(&encoded) {
            consumers.extend([encoded.into_consumer()]);
        }
    }

    /// A removal that names another group is a late one, for an earlier consumer of this name.
    fn remove_consumer(&mut self, encoded: Encoded) {
        if let Some(consumers) = self.consumers_of(&encoded)
            && let Some(consumer) = consumers.get(&encoded.name)
            && encoded
                .group
                .is_none_or(|group| group.name == consumer.group.name)
        {
            consumers.remove(&encoded.name);
        }
    }
}
