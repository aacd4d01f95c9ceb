//! Chooses the servers that hold a stream's replicas: pure, so that a choice can be explained.
//!
//! A server qualifies when it is online and not evacuated, carries every required tag and none of the excluded ones
//! (`!tag`), and has space for the stream's `max_bytes` and for its messages, and the memory for its replica. Among those,
//! the server that shares a zone, and then a node, with the fewest replicas of the stream wins. Then ample space, free
//! memory if that is scarce, the fewest replicas, the most free storage and the name decide.
//! For a client's request, only a majority of the chosen servers must be online. The rest may be offline, if there are
//! no better ones.
//!
//! A running replica is not moved if that worsens the spread, as long as the cluster has a server that would preserve
//! the spread.

use std::collections::BTreeSet;
use std::fmt;

use consensus::NodeId;
use jetstream::spread::{Location, Overlap};
use serde::{Deserialize, Serialize};

/// A server with this tag gets no streams.
const EXCLUDE_TAG: &str = "!jetstream";

/// A server as placement sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Candidate {
    pub node: NodeId,
    pub name: String,
    pub tags: Vec<String>,
    pub online: bool,
    /// The server is being evacuated, and gets no new replicas.
    pub evacuating: bool,
    /// Replicas of streams assigned to it.
    pub replicas: usize,
    /// How many of the replicas belong to replicated streams.
    pub replicated: usize,
    /// Storage of the required kind that is not yet promised to other streams, in bytes.
    pub free_bytes: u64,
    pub fit: Fit,
    pub memory: MemoryFit,
}

/// How a server's memory compares with what the replica needs.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct MemoryFit {
    /// The limit that refuses the replica.
    pub shortage: Option<budget::Reason>,
    /// By how many eighths the server would be more than half full.
    pub crowding: u64,
}

/// How a server's free space compares with the messages that the stream has now.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fit {
    /// They take at most half of it.
    Ample,
    /// They take more, or it is not known.
    Tight,
    TooSmall,
}

/// A stream's requirements for its servers.
#[derive(Debug, Clone, Default)]
pub struct Requirements<'a> {
    pub replicas: usize,
    pub tags: &'a [String],
    /// Bytes to reserve: the stream's `max_bytes`, or 0 without a limit.
    pub bytes: u64,
    /// Servers may not share a tag that starts with this prefix (`unique_tag`).
    pub unique_tag: Option<&'a str>,
    /// Replicated streams that a server may hold; 0 without a limit.
    pub max_replicated: usize,
    /// Servers that already hold a replica and are kept when they still qualify, the most preferred first.
    pub keep: &'a [NodeId],
    /// Servers that hold a replica and are to give it up.
    pub leaving: &'a [NodeId],
    /// A minority of the chosen servers may be offline. They get their replicas when they return.
    pub can_wait: bool,
}

/// Why a server was passed over, in the order in which nats-server lists the reasons.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Reason {
    Offline,
    ExcludeTag,
    Storage,
    NotUnique,
    MaxHaAssets,
    MissingTag(String),
    UnwantedTag(String),
    /// The move would reduce the spread. This occurs only for moves, so it is never sent to another cluster.
    LessSpread,
    /// Probes ignore memory, so this is never sent to another cluster either.
    #[serde(skip)]
    Memory(budget::Reason),
}

/// Why no placement was found; the text is nats-server's for error 10005. Empty if there are just too few servers.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Refusal(pub BTreeSet<Reason>);

impl Refusal {
    /// The limit on memory that excluded a server which qualified otherwise.
    pub fn memory_limit(&self) -> Option<budget::Reason> {
        self.0.iter().find_map(|reason| match reason {
            Reason::Memory(limit) => Some(*limit),
            _ => None,
        })
    }
}

impl From<Reason> for Refusal {
    fn from(reason: Reason) -> Refusal {
        Refusal([reason].into())
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("no suitable peers for placement")?;
        let (mut missing, mut excluded) = (Vec::new(), Vec::new());
        for reason in &self.0 {
            match reason {
                Reason::Offline => f.write_str(", peer offline")?,
                Reason::ExcludeTag => f.write_str(", exclude tag set")?,
                Reason::Storage => f.write_str(", insufficient storage")?,
                Reason::NotUnique => f.write_str(", server tag not unique")?,
                Reason::MaxHaAssets => f.write_str(", miscellaneous issue")?,
                Reason::LessSpread => f.write_str(", more replicas would share a zone or node")?,
                Reason::Memory(_) => {}
                Reason::MissingTag(tag) => missing.push(tag.as_str()),
                Reason::UnwantedTag(tag) => excluded.push(tag.as_str()),
            }
        }
        if self.memory_limit().is_some() {
            f.write_str(", insufficient memory")?;
        }
        for (label, tags) in [("not matched", missing), ("excluded", excluded)] {
            if !tags.is_empty() {
                write!(f, ", tags {label} ['{}']", tags.join("', '"))?;
            }
        }
        Ok(())
    }
}

/// Picks `required.replicas` servers, best first.
pub(crate) fn place(
    candidates: &[Candidate],
    required: &Requirements<'_>,
) -> Result<Vec<NodeId>, Refusal> {
    let is_open = |c: &&Candidate| !c.evacuating && !required.leaving.contains(&c.node);
    let open: Vec<&Candidate> = candidates.iter().filter(is_open).collect();
    if open.len() < required.replicas {
        return Err(Refusal::default());
    }
    let (chosen, mut reasons) = select(open, required);
    if chosen.len() < required.replicas {
        return Err(Refusal(reasons));
    }
    let present = chosen
        .iter()
        .filter(|c| c.online || required.keep.contains(&c.node));
    if present.count() <= required.replicas / 2 {
        reasons.insert(Reason::Offline);
    } else if reduces_spread(candidates, required, overlap(chosen.iter().copied())) {
        reasons.insert(Reason::LessSpread);
    } else {
        return Ok(chosen.iter().map(|c| c.node).collect());
    }
    Err(Refusal(reasons))
}

/// Takes the best remaining server until there are enough. Also returns why servers were passed over.
fn select<'a>(
    mut open: Vec<&'a Candidate>,
    required: &Requirements<'_>,
) -> (Vec<&'a Candidate>, BTreeSet<Reason>) {
    let mut spread = Spread::new(required.unique_tag, required.tags);
    let (mut chosen, mut reasons) = (Vec::<&Candidate>::new(), BTreeSet::new());
    while chosen.len() < required.replicas {
        let best = (0..open.len()).min_by_key(|at| rank(open[*at], required.keep, &chosen));
        let Some(candidate) = best.map(|at| open.remove(at)) else {
            break;
        };
        if let Some(reason) = objection(candidate, required) {
            reasons.insert(reason);
        } else if chosen.iter().any(|other| other.name == candidate.name) {
            // Two stores with one name are one server, in the middle of a replacement.
            reasons.insert(Reason::Offline);
        } else if spread.insert(&candidate.tags) {
            chosen.push(candidate);
        } else {
            reasons.insert(Reason::NotUnique);
        }
    }
    (chosen, reasons)
}

/// Whether a move would spread the replicas worse than now, although that is avoidable: by waiting for a server that is
/// offline or full, or by not moving. Replacing a replica that is down takes priority over the spread.
fn reduces_spread(candidates: &[Candidate], required: &Requirements<'_>, after: Overlap) -> bool {
    let holds =
        |c: &&Candidate| required.keep.contains(&c.node) || required.leaving.contains(&c.node);
    let holders: Vec<&Candidate> = candidates.iter().filter(holds).collect();
    let is_lost = |c: &&Candidate| required.leaving.contains(&c.node) && !c.online;
    if required.leaving.is_empty()
        || holders.len() != required.replicas
        || holders.iter().any(is_lost)
        || after <= overlap(holders)
    {
        return false;
    }
    let staying = candidates.iter().filter(|c| !c.evacuating);
    let unhindered = staying.map(|c| Candidate {
        online: true,
        replicated: 0,
        free_bytes: u64::MAX,
        fit: Fit::Ample,
        memory: MemoryFit::default(),
        ..c.clone()
    });
    let unhindered: Vec<Candidate> = unhindered.collect();
    after > overlap(select(unhindered.iter().collect(), required).0)
}

fn overlap<'a>(servers: impl IntoIterator<Item = &'a Candidate>) -> Overlap {
    Overlap::of(servers.into_iter().map(|c| Location::of(&c.tags)))
}

/// Why a server cannot hold a replica, regardless of which other servers are chosen.
fn objection(candidate: &Candidate, required: &Requirements<'_>) -> Option<Reason> {
    let mismatch = tag_mismatch(&candidate.tags, required.tags);
    // A server that already holds a replica stays eligible while it is offline, so that a short outage does not rebuild
    // the replica elsewhere.
    if mismatch.is_some() || required.keep.contains(&candidate.node) {
        mismatch
    } else if candidate.free_bytes < required.bytes || candidate.fit == Fit::TooSmall {
        Some(Reason::Storage)
    } else if required.replicas > 1
        && required.max_replicated > 0
        && candidate.replicated >= required.max_replicated
    {
        Some(Reason::MaxHaAssets)
    } else if !candidate.online && !required.can_wait {
        Some(Reason::Offline)
    } else {
        candidate.memory.shortage.map(Reason::Memory)
    }
}

fn rank<'a>(
    candidate: &'a Candidate,
    keep: &[NodeId],
    chosen: &[&'a Candidate],
) -> impl Ord + use<'a> {
    let preference = keep.iter().position(|node| *node == candidate.node);
    (
        preference.is_none(),
        !candidate.online,
        overlap(chosen.iter().copied().chain([candidate])),
        preference,
        candidate.fit,
        candidate.memory.crowding,
        candidate.replicas,
        std::cmp::Reverse(candidate.free_bytes),
        &candidate.name,
    )
}

/// The first reason why a server with the tags `have` may not hold a stream that asks for `required`.
pub fn tag_mismatch(have: &[String], required: &[String]) -> Option<Reason> {
    let has = |tag: &str| have.iter().any(|t| t.eq_ignore_ascii_case(tag));
    if has(EXCLUDE_TAG) {
        return Some(Reason::ExcludeTag);
    }
    required.iter().find_map(|tag| match tag.strip_prefix('!') {
        Some(excluded) => has(excluded).then(|| Reason::UnwantedTag(excluded.to_owned())),
        None => (!has(tag)).then(|| Reason::MissingTag(tag.clone())),
    })
}

/// The values of `unique_tag` that a stream's replicas have taken.
pub(crate) struct Spread<'a> {
    prefix: Option<&'a str>,
    taken: BTreeSet<String>,
}

impl<'a> Spread<'a> {
    /// If the stream's tags require one value of the unique tag, such as one zone, its replicas need not differ in that tag.
    pub(crate) fn new(unique_tag: Option<&'a str>, required: &[String]) -> Self {
        Spread {
            prefix: unique_tag.filter(|prefix| unique_value(required, prefix).is_none()),
            taken: BTreeSet::new(),
        }
    }

    /// Records a server's value of the unique tag. Returns false if it has none, or another replica already has that value.
    pub(crate) fn insert(&mut self, tags: &[String]) -> bool {
        let Some(prefix) = self.prefix else {
            return true;
        };
        unique_value(tags, prefix).is_some_and(|value| self.taken.insert(value))
    }
}

fn unique_value(tags: &[String], prefix: &str) -> Option<String> {
    let mut tags = tags.iter().map(|tag| tag.to_ascii_lowercase());
    tags.find(|tag| tag.starts_with(prefix))
}

#[cfg(test)]
mod spread_tests;

#[cfg(test)]
mod tests {
    use super::*;

    fn server(id: u64, tags: &[&str], replicas: usize, free_bytes: u64) -> Candidate {
        Candidate {
            node: NodeId(id),
            name: format!("s{id}"),
            tags: tags.iter().map(|t| t.to_string()).collect(),
            online: true,
            evacuating: false,
            replicas,
            replicated: replicas,
            free_bytes,
            fit: Fit::Ample,
            memory: MemoryFit::default(),
        }
    }

    fn strings(tags: &[&str]) -> Vec<String> {
        tags.iter().map(|t| t.to_string()).collect()
    }

    #[test]
    fn a_refusal_lists_the_reason_of_each_server() {
        let servers = [
            server(1, &["ssd", "old"], 0, 10),
            server(2, &[], 0, 10),
            server(3, &["ssd"], 0, 1),
            server(4, &["ssd", EXCLUDE_TAG], 0, 10),
        ];
        let required = Requirements {
            replicas: 1,
            tags: &strings(&["ssd", "!old"]),
            bytes: 5,
            ..Requirements::default()
        };
        assert_eq!(
            place(&servers, &required).unwrap_err().to_string(),
            "no suitable peers for placement, exclude tag set, insufficient storage, \
             tags not matched ['ssd'], tags excluded ['old']"
        );
    }

    #[test]
    fn a_stream_that_names_its_zone_is_not_spread() {
        let servers = [server(1, &["az:a"], 0, 10), server(2, &["az:a"], 0, 10)];
        let with_tag = |tag| {
            let required = Requirements {
                replicas: 2,
                tags: &strings(&[tag]),
                unique_tag: Some("az:"),
                ..Requirements::default()
            };
            place(&servers, &required)
        };
        assert!(with_tag("az:a").is_ok());
        assert_eq!(with_tag("!az:b"), Err(Reason::NotUnique.into()));
    }

    #[test]
    fn two_stores_with_one_name_are_one_server() {
        let former = Candidate {
            name: "s1".to_owned(),
            online: false,
            ..server(3, &[], 0, 10)
        };
        let servers = [server(1, &[], 0, 10), server(2, &[], 0, 10), former];
        let required = Requirements {
            replicas: 3,
            can_wait: true,
            ..Requirements::default()
        };
        assert_eq!(place(&servers, &required), Err(Reason::Offline.into()));
    }

    #[test]
    fn the_least_loaded_servers_win() {
        let servers = [
            server(1, &[], 5, 10),
            server(2, &[], 0, 10),
            server(3, &[], 2, 10),
        ];
        let required = Requirements {
            replicas: 2,
            ..Requirements::default()
        };
        assert_eq!(place(&servers, &required), Ok(vec![NodeId(2), NodeId(3)]));
    }

    #[test]
    fn free_memory_wins_over_few_replicas_and_a_shortage_is_named() {
        let mut servers = [server(1, &[], 0, 10), server(2, &[], 9, 10)];
        let required = |replicas| Requirements {
            replicas,
            ..Requirements::default()
        };
        servers[0].memory.crowding = 1;
        assert_eq!(place(&servers, &required(1)), Ok(vec![NodeId(2)]));
        assert!(place(&servers, &required(2)).is_ok());
        servers[0].memory.shortage = Some(budget::Reason::Memory);
        let refusal = place(&servers, &required(2)).unwrap_err().to_string();
        assert_eq!(
            refusal,
            "no suitable peers for placement, insufficient memory"
        );
    }

    #[test]
    fn a_scale_down_keeps_the_preferred_replicas_whatever_their_load() {
        let servers = [
            server(1, &[], 0, 10),
            server(2, &[], 9, 10),
            server(3, &[], 5, 10),
        ];
        let required = Requirements {
            replicas: 2,
            keep: &[2, 3, 1].map(NodeId),
            ..Requirements::default()
        };
        assert_eq!(place(&servers, &required), Ok(vec![NodeId(2), NodeId(3)]));
    }

    #[test]
    fn tags_are_wanted_or_unwanted() {
        let servers = [
            server(1, &["ssd", "az:a"], 0, 10),
            server(2, &["az:b"], 0, 10),
        ];
        let ssd = strings(&["SSD"]);
        let required = Requirements {
            replicas: 1,
            tags: &ssd,
            ..Requirements::default()
        };
        assert_eq!(place(&servers, &required), Ok(vec![NodeId(1)]));
        let not_ssd = strings(&["!ssd"]);
        let required = Requirements {
            replicas: 1,
            tags: &not_ssd,
            ..Requirements::default()
        };
        assert_eq!(place(&servers, &required), Ok(vec![NodeId(2)]));
        let none = strings(&["gpu"]);
        let required = Requirements {
            replicas: 1,
            tags: &none,
            ..Requirements::default()
        };
        assert_eq!(
            place(&servers, &required),
            Err(Reason::MissingTag("gpu".into()).into())
        );
    }

    #[test]
    fn replicas_spread_over_a_unique_tag() {
        let servers = [
            server(1, &["az:a"], 0, 10),
            server(2, &["az:a"], 0, 10),
            server(3, &["az:b"], 9, 10),
        ];
        let required = Requirements {
            replicas: 2,
            unique_tag: Some("az:"),
            ..Requirements::default()
        };
        assert_eq!(place(&servers, &required), Ok(vec![NodeId(1), NodeId(3)]));
        let required = Requirements {
            replicas: 3,
            unique_tag: Some("az:"),
            ..Requirements::default()
        };
        assert_eq!(place(&servers, &required), Err(Reason::NotUnique.into()));
    }

    #[test]
    fn room_and_presence_are_needed_and_kept_servers_stay() {
        let mut servers = [
            server(1, &[], 0, 5),
            server(2, &[], 0, 50),
            server(3, &[], 0, 50),
        ];
        let required = Requirements {
            replicas: 3,
            bytes: 10,
            ..Requirements::default()
        };
        assert_eq!(place(&servers, &required), Err(Reason::Storage.into()));
        let keep = [NodeId(1)];
        let required = Requirements {
            replicas: 2,
            bytes: 10,
            keep: &keep,
            ..Requirements::default()
        };
        assert_eq!(place(&servers, &required), Ok(vec![NodeId(1), NodeId(2)]));
        servers[2].online = false;
        let required = Requirements {
            replicas: 3,
            ..Requirements::default()
        };
        assert_eq!(place(&servers, &required), Err(Reason::Offline.into()));
    }

    #[test]
    fn who_can_wait_needs_a_majority_of_the_servers() {
        let mut servers = [
            server(1, &[], 0, 50),
            server(2, &[], 1, 50),
            server(3, &[], 2, 50),
        ];
        let required = |replicas| Requirements {
            replicas,
            can_wait: true,
            ..Requirements::default()
        };
        servers[0].online = false;
        let all = vec![NodeId(2), NodeId(3), NodeId(1)];
        assert_eq!(place(&servers, &required(3)), Ok(all));
        assert_eq!(place(&servers, &required(1)), Ok(vec![NodeId(2)]));
        let more = Requirements {
            keep: &[NodeId(3)],
            ..required(3)
        };
        let kept_first = vec![NodeId(3), NodeId(2), NodeId(1)];
        assert_eq!(place(&servers, &more), Ok(kept_first));
        servers[1].online = false;
        let refusal = Refusal::from(Reason::Offline);
        assert_eq!(place(&servers, &required(3)), Err(refusal));
        assert_eq!(place(&servers, &required(1)), Ok(vec![NodeId(3)]));
    }

    #[test]
    fn servers_hold_so_many_replicated_streams_at_most() {
        let servers = [
            server(1, &[], 5, 10),
            server(2, &[], 4, 10),
            server(3, &[], 5, 10),
        ];
        let required = |replicas, keep| Requirements {
            replicas,
            max_replicated: 5,
            keep,
            ..Requirements::default()
        };
        assert_eq!(
            place(&servers, &required(2, &[])),
            Err(Reason::MaxHaAssets.into())
        );
        let kept = place(&servers, &required(2, &[NodeId(3)]));
        assert_eq!(kept, Ok(vec![NodeId(3), NodeId(2)]));
        assert_eq!(place(&servers, &required(1, &[])), Ok(vec![NodeId(2)]));
    }

    #[test]
    fn an_evacuated_server_gets_nothing_and_a_kept_one_may_be_away() {
        let mut servers = [
            server(1, &[], 0, 50),
            server(2, &[], 1, 50),
            server(3, &[], 2, 50),
        ];
        servers[0].evacuating = true;
        servers[2].online = false;
        let keep = [NodeId(1), NodeId(3)];
        let required = Requirements {
            replicas: 2,
            keep: &keep,
            ..Requirements::default()
        };
        assert_eq!(place(&servers, &required), Ok(vec![NodeId(3), NodeId(2)]));
        let required = Requirements {
            replicas: 3,
            ..Requirements::default()
        };
        let refused = place(&servers, &required);
        assert_eq!(refused, Err(Refusal::default()));
    }
}
