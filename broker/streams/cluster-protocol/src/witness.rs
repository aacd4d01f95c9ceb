//! How far each store has come, as the store itself and its peers remember it. No I/O.
//!
//! A store advances its *mark* as it writes, and announces a mark only once that is in its WAL. So no peer knows a later
//! mark than the store does, unless the store was rolled back or is the lesser of two copies. See "Restored stores" in
//! `docs/internals/replication.md`.

use std::collections::{BTreeMap, BTreeSet};

use consensus::NodeId;
use consensus::formation::ClusterId;
use serde::{Deserialize, Serialize};

/// The number of a store's starts whose last mark is remembered.
const STARTS_MAX: usize = 16;
/// How many of a store's last marks a peer may have missed, and still have seen it to its end.
const UNSEEN_MARKS_MAX: u64 = 3;

/// How a start of a store was let into its cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Entry {
    /// All members had answered, or a serving one had vouched for the store.
    Confirmed,
    /// It went on without servers that may have seen it further ahead.
    Unconfirmed,
    /// The store had been rolled back, and has learned from its peers what it had forgotten.
    Rebuilt,
}

/// The last mark of one start.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct Mark {
    /// The random ID of the start. A copy of the store never runs under the same one.
    start: u64,
    /// Grows through all starts.
    number: u64,
    entry: Entry,
}

/// The progress of one store.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    /// The server name of its last start.
    pub name: String,
    /// The number of its [rebuilt](Entry::Rebuilt) starts. Each covers all that came before, seen or not.
    rebuilds: u64,
    /// The newest first.
    marks: Vec<Mark>,
}

/// The records of several stores.
pub type Records = BTreeMap<NodeId, Record>;

impl Record {
    /// The number of the newest mark; 0 if the store has never served.
    pub fn number(&self) -> u64 {
        self.marks.first().map_or(0, |mark| mark.number)
    }

    /// Adds the first mark of a start.
    pub fn begin(&mut self, name: &str, start: u64, entry: Entry) {
        let mark = Mark {
            start,
            number: self.number() + 1,
            entry,
        };
        name.clone_into(&mut self.name);
        self.rebuilds += u64::from(entry == Entry::Rebuilt);
        self.marks.insert(0, mark);
        self.marks.truncate(STARTS_MAX);
    }

    /// Advances the mark of the current start.
    pub fn advance(&mut self) {
        if let Some(mark) = self.marks.first_mut() {
            mark.number += 1;
        }
    }

    /// Whether this store has passed the newest mark of `other`. That is assumed of a mark from a forgotten start.
    pub fn includes(&self, other: &Record) -> bool {
        let Some(newest) = other.marks.first() else {
            return true;
        };
        match self.mark_of(newest.start) {
            Some(mark) => mark.number >= newest.number,
            None => self.has_forgotten(newest),
        }
    }

    fn mark_of(&self, start: u64) -> Option<&Mark> {
        self.marks.iter().find(|mark| mark.start == start)
    }

    fn has_forgotten(&self, mark: &Mark) -> bool {
        let oldest = self.marks.get(STARTS_MAX - 1);
        oldest.is_some_and(|oldest| mark.number < oldest.number)
    }

    /// Whether `witnessed` continues this record, so that the store has lost what it wrote since.
    pub fn is_behind(&self, witnessed: &Record) -> bool {
        witnessed.includes(self) && !self.includes(witnessed)
    }

    /// Whether the peer that has this record saw the store almost up to `own`, the store's own record.
    pub fn is_close_to(&self, own: &Record) -> bool {
        own.includes(self)
            && own.number() - self.number().min(own.number()) <= UNSEEN_MARKS_MAX
            && self.marks.is_empty() == own.marks.is_empty()
    }

    /// Whether neither record continues the other.
    fn parts_from(&self, other: &Record) -> bool {
        !self.includes(other) && !other.includes(self)
    }

    /// Whether the store has continued from an earlier mark than this record's newest, as `witnessed` shows. The store
    /// that has this record is then from a history that its cluster has left.
    pub fn is_abandoned_by(&self, witnessed: &Record) -> bool {
        self.parts_from(witnessed) && witnessed.rebuilds >= self.rebuilds
    }

    /// Whether another copy of the store has been rebuilt in place of the one that has this record.
    pub fn is_replaced_by(&self, witnessed: &Record) -> bool {
        self.parts_from(witnessed) && witnessed.rebuilds > self.rebuilds
    }

    /// Whether the two records are from two histories of the cluster, which must never be merged. That takes a majority
    /// which was rolled back unnoticed, and so a start that was not confirmed.
    pub fn forks_from(&self, other: &Record) -> bool {
        self.parts_from(other)
            && self.rebuilds == other.rebuilds
            && (self.leaves_unconfirmed(other) || other.leaves_unconfirmed(self))
    }

    /// Whether this record is from the side of a fork that was rolled back, and `other` from the side that was not.
    pub fn is_restored_from(&self, other: &Record) -> bool {
        self.forks_from(other) && !other.leaves_unconfirmed(self)
    }

    /// Whether the first start that `other` lacks was unconfirmed.
    fn leaves_unconfirmed(&self, other: &Record) -> bool {
        let is_new =
            |mark: &&Mark| other.mark_of(mark.start).is_none() && !other.has_forgotten(mark);
        let first = self.marks.iter().take_while(is_new).last();
        first.is_some_and(|mark| mark.entry == Entry::Unconfirmed)
    }

    /// Whether this record says more about a store than `known`.
    pub fn supersedes(&self, known: &Record) -> bool {
        known.is_behind(self) || known.is_replaced_by(self)
    }
}

/// How far a server has come in its start.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Stage {
    /// Its replicas are muted until enough peers have answered.
    #[default]
    Starting,
    /// They stay muted, because its store was rolled back.
    RolledBack,
    /// They are released one by one, and catch up.
    Rebuilding,
    Serving,
}

impl Stage {
    /// Whether the store's record has a mark of this start.
    pub fn has_entered(self) -> bool {
        matches!(self, Stage::Rebuilding | Stage::Serving)
    }
}

/// What a server sends to its peers about itself and about them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Statement {
    /// The random ID of its start.
    pub start: u64,
    pub name: String,
    /// `None` until its store belongs to a cluster.
    pub cluster: Option<ClusterId>,
    pub stage: Stage,
    /// It leads the meta group, and a majority responds to it.
    pub leads: bool,
    /// The voters of the meta group, as it knows them.
    pub voters: BTreeSet<NodeId>,
    /// The peers with which it last had a majority. It may have been cut off from them, and have missed what they did.
    pub companions: BTreeSet<NodeId>,
    /// This is its last statement before an orderly stop.
    pub is_stopping: bool,
    /// Its store had another server name before this start.
    pub is_renamed: bool,
    /// Its own record, as far as that is in its WAL.
    pub own: Record,
}

/// A peer's latest statement, with the records of the other stores that it had when it connected.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Testimony {
    pub statement: Statement,
    pub witnessed: Records,
}

impl Testimony {
    /// All records that the peer `node` has, its own included.
    pub fn records(&self, node: NodeId) -> impl Iterator<Item = (NodeId, &Record)> {
        let witnessed = self.witnessed.iter().map(|(node, record)| (*node, record));
        witnessed.chain([(node, &self.statement.own)])
    }
}

/// Another running process whose store has this server's node ID.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Twin {
    pub name: String,
    /// The number of its newest mark while it waits to enter its cluster; `None` once it has.
    pub waits_at: Option<u64>,
}

/// What peers have reported that keeps a store from serving.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fenced {
    /// Every store of this cluster is replaced.
    Cluster(ClusterId),
    /// This store is.
    Store(NodeId),
    /// Another running process has this node ID.
    Duplicate(NodeId),
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The record after more starts, each with its ID, its entry and a number of further marks.
    fn after(from: &Record, starts: &[(u64, Entry, u64)]) -> Record {
        let mut record = from.clone();
        for (start, entry, marks) in starts {
            record.begin("a", *start, *entry);
            (0..*marks).for_each(|_| record.advance());
        }
        record
    }

    /// A snapshot of a running store, and the store ten marks later.
    fn snapshot_and_original() -> (Record, Record) {
        let run = |marks| after(&Record::default(), &[(1, Entry::Confirmed, marks)]);
        (run(5), run(15))
    }

    #[test]
    fn a_snapshot_is_behind_its_original_however_often_that_has_restarted() {
        let (snapshot, mut original) = snapshot_and_original();
        for start in 2..3 * STARTS_MAX as u64 {
            assert!(snapshot.is_behind(&original) && !original.is_behind(&snapshot));
            assert!(!snapshot.forks_from(&original) && !snapshot.is_abandoned_by(&original));
            original.begin("a", start, Entry::Unconfirmed);
        }
    }

    #[test]
    fn only_an_unconfirmed_start_of_a_snapshot_forks_from_the_original() {
        let (snapshot, original) = snapshot_and_original();
        for entry in [Entry::Confirmed, Entry::Unconfirmed, Entry::Rebuilt] {
            for marks in [0, 100] {
                let restored = after(&snapshot, &[(2, entry, marks), (3, Entry::Confirmed, 1)]);
                let is_fork = entry == Entry::Unconfirmed;
                assert_eq!(restored.forks_from(&original), is_fork);
                assert_eq!(original.forks_from(&restored), is_fork);
                assert!(original.is_abandoned_by(&restored));
                assert_eq!(restored.supersedes(&original), entry == Entry::Rebuilt);
            }
        }
    }

    #[test]
    fn a_peer_is_close_only_if_it_saw_the_last_marks() {
        let (snapshot, original) = snapshot_and_original();
        assert!(original.is_close_to(&original));
        assert!(original.is_close_to(&after(&original, &[(2, Entry::Confirmed, 1)])));
        assert!(!snapshot.is_close_to(&original) && !original.is_close_to(&snapshot));
        let young = after(&Record::default(), &[(1, Entry::Confirmed, 0)]);
        assert!(!Record::default().is_close_to(&young));
        assert!(Record::default().is_close_to(&Record::default()));
    }
}
