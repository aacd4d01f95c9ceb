//! What a bridge writes down before it publishes, so that its successor can tell what arrived.
//!
//! Each message of an attempt is conditional on its predecessor, so a stream holds a prefix of the attempt, at known
//! sequences. The IDs of those messages name their positions at the source.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::position::{Position, Positions};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Checkpoint {
    pub positions: Positions,
    pub in_doubt: Option<InDoubt>,
    #[serde(default)]
    pub receipts: Receipts,
}

/// Where a stream has stored the last message of each log. They show whether it still has what it confirmed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Receipts {
    pub stream: String,
    pub stream_created: i64,
    /// If the exact sequence is not known, that of a later message of the bridge.
    pub sequences: BTreeMap<Arc<str>, u64>,
    /// No message of a log is before this sequence.
    #[serde(default)]
    pub firsts: BTreeMap<Arc<str>, u64>,
}

/// Messages of the bridge that `positions` lacks may be, or may yet arrive, after `base` and up to `horizon`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InDoubt {
    /// Tells the stream from an earlier one.
    pub stream_created: i64,
    pub base: u64,
    pub horizon: u64,
    /// A subject that the stream captures.
    pub subject: String,
    /// The end of each log in the attempt, in publishing order. Empty if several attempts can write to the range.
    pub runs: Vec<Position>,
}

impl Checkpoint {
    pub fn forget(&mut self, log: &str) {
        self.positions.remove(log);
        self.receipts.sequences.remove(log);
        self.receipts.firsts.remove(log);
    }

    /// Records that the stream has stored a message at `sequence` or before. Without that receipt, its loss would go
    /// unnoticed.
    pub fn stored(&mut self, position: &Position, sequence: u64) {
        self.positions.include(position);
        let receipt = self
            .receipts
            .sequences
            .entry(position.log.clone())
            .or_default();
        *receipt = sequence.max(*receipt);
    }

    /// Records that the stream has no later message of this log.
    pub fn go_back_to(&mut self, position: &Position, sequence: u64) {
        self.positions.remove(&position.log);
        self.receipts.sequences.remove(&position.log);
        self.stored(position, sequence);
    }

    /// Records an attempt to publish `positions`. The `runs` of `attempt` are filled in here.
    pub fn begin<'a>(
        &mut self,
        mut attempt: InDoubt,
        positions: impl Iterator<Item = &'a Position>,
    ) {
        for position in positions {
            match attempt
                .runs
                .last_mut()
                .filter(|run| run.log == position.log)
            {
                Some(run) => {
                    (run.offset, run.time) = (position.offset, run.time.max(position.time))
                }
                None => {
                    if self.positions.get(&position.log).is_none() {
                        let first = self.receipts.firsts.entry(position.log.clone());
                        first.or_insert(attempt.base + 1);
                    }
                    self.positions.forget_if_restarted(position);
                    attempt.runs.push(position.clone());
                }
            }
        }
        if let Some(earlier) = self.in_doubt.take() {
            attempt.base = attempt.base.min(earlier.base);
            attempt.horizon = attempt.horizon.max(earlier.horizon);
            attempt.runs.clear();
        }
        self.in_doubt = Some(attempt);
    }

    /// Records a message of the bridge that the stream has stored after `base`. It proves all before it in its
    /// attempt, also those that a work queue has already removed. Returns whether those are known now.
    pub fn found(&mut self, position: &Position, sequence: u64) -> bool {
        self.stored(position, sequence);
        let runs = self
            .in_doubt
            .as_ref()
            .map_or(&[][..], |in_doubt| &in_doubt.runs);
        let Some(index) = runs.iter().position(|run| run.log == position.log) else {
            return false;
        };
        let mut proven = runs[..=index].to_vec();
        proven[index].offset = position.offset;
        proven.iter().for_each(|run| self.stored(run, sequence));
        true
    }

    /// Records that `positions` has every message of the bridge up to `sequence`.
    pub fn settle_through(&mut self, sequence: u64) {
        self.in_doubt.take_if(|in_doubt| {
            in_doubt.base = sequence;
            sequence >= in_doubt.horizon
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(log: &str, offset: u128) -> Position {
        Position {
            log: log.into(),
            offset,
            time: 0,
        }
    }

    fn attempt(base: u64, horizon: u64) -> InDoubt {
        InDoubt {
            stream_created: 0,
            base,
            horizon,
            subject: "s".to_owned(),
            runs: Vec::new(),
        }
    }

    #[test]
    fn the_last_stored_message_proves_its_predecessors_and_no_more() {
        let batch = [at("a", 4), at("a", 5), at("b", 0), at("b", 1), at("c", 9)];
        for stored in 1..=batch.len() {
            let mut checkpoint = Checkpoint::default();
            checkpoint.begin(attempt(10, 15), batch.iter());
            assert!(checkpoint.found(&batch[stored - 1], 10 + stored as u64));
            let covered = batch
                .iter()
                .filter(|position| checkpoint.positions.covers(position));
            assert!(covered.eq(&batch[..stored]));
            let logs = checkpoint.positions.iter().map(|position| position.log);
            assert!(logs.eq(checkpoint.receipts.sequences.keys().cloned()));
        }
    }

    #[test]
    fn nothing_is_inferred_while_an_earlier_attempt_can_arrive() {
        let mut checkpoint = Checkpoint::default();
        checkpoint.begin(attempt(10, 12), [at("b", 0), at("c", 0)].iter());
        checkpoint.begin(attempt(10, 11), [at("a", 0), at("b", 0)].iter());
        assert!(!checkpoint.found(&at("b", 0), 11));
        assert!(!checkpoint.positions.covers(&at("a", 0)));
        checkpoint.settle_through(11);
        assert!(checkpoint.in_doubt.is_some());
        checkpoint.settle_through(12);
        assert!(checkpoint.in_doubt.is_none());
    }
}
