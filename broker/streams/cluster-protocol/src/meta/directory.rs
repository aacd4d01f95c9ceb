//! What a cluster remembers of the streams of the other clusters in its super-cluster.
//!
//! It is part of the meta state, so that a name stays taken while its owner is unreachable, also across restarts.

use std::collections::BTreeMap;

use jetstream::config::{Origin, Storage, StreamSubjects};
use serde::{Deserialize, Serialize};

use super::Promises;

/// The streams of one cluster, by account and name.
pub type Listing = BTreeMap<String, BTreeMap<String, Entry>>;

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Directory {
    /// The other clusters, by name.
    members: BTreeMap<String, Member>,
    /// The token of the last change, by which its proposer detects that it was applied.
    token: u64,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Member {
    /// The cluster counts towards the majority that a new name or subject needs. Leafnodes do not.
    pub votes: bool,
    pub streams: Listing,
}

/// The facts about one stream that other clusters need.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Entry {
    pub state: EntryState,
    /// The stream's creation time, which a move preserves. It is 0 while the name is only claimed.
    pub created_ns: i64,
    pub subjects: Vec<String>,
    /// Subjects that the stream has claimed and may be about to get.
    pub claimed: Vec<String>,
    pub origins: Vec<CopiedOrigin>,
    pub is_mirror: bool,
    pub allow_direct: bool,
    pub max_msg_size: i32,
    pub replicas: u64,
    pub storage: Storage,
    pub max_bytes: u64,
    /// The owning cluster's checksum of the fields above.
    pub digest: u64,
}

/// The state of an entry. If several clusters have an entry with the same name, requests go to the one with the lowest
/// state.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum EntryState {
    Serving,
    Leaving,
    Arriving,
    Suspended,
    /// The name is claimed, but the stream may not exist.
    #[default]
    Claimed,
}

/// A stream that an entry mirrors or sources.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct CopiedOrigin {
    pub name: String,
    pub filter: String,
    pub is_external: bool,
    /// The consumer that the origin keeps for the copying stream, if the origin removes messages once they are read.
    pub consumer: String,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DirectoryChange {
    /// Adds the member if it is new. An entry of `None` is removed.
    Put {
        cluster: String,
        votes: bool,
        entries: Vec<(String, String, Option<Entry>)>,
    },
    Forget {
        cluster: String,
    },
}

impl Directory {
    pub(crate) fn is_unused(&self) -> bool {
        *self == Directory::default()
    }

    pub fn members(&self) -> &BTreeMap<String, Member> {
        &self.members
    }

    pub fn token(&self) -> u64 {
        self.token
    }

    pub(super) fn apply(&mut self, token: u64, change: DirectoryChange) {
        self.token = token;
        match change {
            DirectoryChange::Forget { cluster } => drop(self.members.remove(&cluster)),
            DirectoryChange::Put {
                cluster,
                votes,
                entries,
            } => {
                let member = self.members.entry(cluster).or_default();
                member.votes = votes;
                for (account, name, entry) in entries {
                    let streams = member.streams.entry(account).or_default();
                    match entry {
                        Some(entry) => streams.insert(name, entry),
                        None => streams.remove(&name),
                    };
                }
                member.streams.retain(|_, streams| !streams.is_empty());
            }
        }
    }

    /// Cluster, stream name and entry of all streams of an account.
    pub fn of<'a>(
        &'a self,
        account: &'a str,
    ) -> impl Iterator<Item = (&'a String, &'a String, &'a Entry)> {
        self.members.iter().flat_map(move |(cluster, member)| {
            let streams = member.streams.get(account).into_iter().flatten();
            streams.map(move |(name, entry)| (cluster, name, entry))
        })
    }

    /// The clusters in which a stream of this name exists, with their entries.
    pub fn holders<'a>(
        &'a self,
        account: &'a str,
        name: &'a str,
    ) -> impl Iterator<Item = (&'a String, &'a Entry)> {
        self.members.iter().filter_map(move |(cluster, member)| {
            let entry = member.streams.get(account)?.get(name)?;
            entry.exists().then_some((cluster, entry))
        })
    }

    /// Adds an account's reservations in the other clusters. A moving stream counts in its source cluster.
    pub fn add_promises(&self, account: &str, promises: &mut Promises) {
        for (_, _, entry) in self.of(account) {
            if !entry.exists() || entry.state == EntryState::Arriving {
                continue;
            }
            let tier = promises.entry(entry.replicas).or_default();
            tier.streams += 1;
            *tier.bytes_of(entry.storage) += u128::from(entry.max_bytes);
        }
    }
}

impl Entry {
    pub fn exists(&self) -> bool {
        self.state != EntryState::Claimed
    }

    /// The part of this entry that validation needs.
    pub fn neighbour(&self, name: &str) -> StreamSubjects {
        let origins = self.origins.iter().filter(|origin| !origin.is_external);
        let origins = origins.map(|origin| Origin {
            name: origin.name.clone(),
            filter: origin.filter.clone(),
        });
        StreamSubjects {
            name: name.to_owned(),
            subjects: self.subjects.clone(),
            max_msg_size: self.max_msg_size,
            allow_direct: self.allow_direct,
            is_mirror: self.is_mirror,
            origins: origins.collect(),
        }
    }
}

/// Whether any subject matches a pattern in both lists.
pub fn overlap(ours: &[String], theirs: &[String]) -> bool {
    subject::overlap_between(ours, theirs).is_some()
}
