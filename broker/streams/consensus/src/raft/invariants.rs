//! Raft's safety rules, checked before each change to a replica's log, vote or state machine.
//!
//! A violation means a bug or undetected corruption. The change is refused and the replica stops, so that the
//! other replicas carry on and nothing wrong is stored or served.

use std::io;
use std::sync::Arc;

use parking_lot::Mutex;

use super::types::{LogId, Vote};
use crate::stop::Stop;

/// Shared by the log and the state machine of one replica.
#[derive(Clone)]
pub(crate) struct Invariants {
    /// `None` only under openraft's storage suite, which does not follow the protocol.
    marks: Option<Arc<Mutex<Marks>>>,
    stop: Stop,
}

/// A change that is about to be made.
#[derive(Debug, Clone, Copy)]
pub(super) enum Step {
    Vote {
        stored: Option<Vote>,
        new: Vote,
    },
    Append {
        previous: Option<LogId>,
        entry: LogId,
    },
    Truncate {
        from: u64,
    },
    Commit(Option<LogId>),
    Apply {
        previous: Option<LogId>,
        entry: LogId,
    },
    InstallSnapshot {
        applied: Option<LogId>,
        snapshot: Option<LogId>,
    },
    /// A checkpoint or a received snapshot is durable.
    Checkpointed(Option<LogId>),
    Purge {
        upto: u64,
    },
}

/// The highest indexes so far.
#[derive(Debug, Default)]
struct Marks {
    committed: Option<u64>,
    checkpointed: Option<u64>,
}

impl Invariants {
    pub(crate) fn new(stop: Stop) -> Self {
        let marks = Some(Arc::default());
        Self { marks, stop }
    }

    #[cfg(test)]
    pub(super) fn unchecked(stop: Stop) -> Self {
        Self { marks: None, stop }
    }

    pub(super) fn stop(&self) -> &Stop {
        &self.stop
    }

    /// Stops the replica if the step breaks a rule.
    pub(super) fn check(&self, step: Step) -> io::Result<()> {
        let Some(marks) = &self.marks else {
            return Ok(());
        };
        let mut marks = marks.lock();
        marks.take(step).map_err(|rule| {
            let reason = format!("Raft invariant violated: {rule} ({step:?}, {marks:?})");
            self.stop.fail(&reason);
            io::Error::other(reason)
        })
    }
}

impl Marks {
    /// Records the step, or returns the rule that it breaks.
    fn take(&mut self, step: Step) -> Result<(), &'static str> {
        let require = |holds: bool, rule| if holds { Ok(()) } else { Err(rule) };
        // A snapshot holds only committed entries, and is installed before the commit index is saved.
        let committed = self.committed.max(self.checkpointed);
        match step {
            Step::Vote { stored: None, .. } => Ok(()),
            Step::Vote {
                stored: Some(stored),
                new,
            } => {
                let (was, is) = (stored.leader_id, new.leader_id);
                require(is.term >= was.term, "the term must not decrease")?;
                // A voter whose candidate lost follows the winner. Term 0 has no elections.
                let follows_winner = new.committed && !stored.committed;
                require(
                    is.term > was.term
                        || is.term == 0
                        || is.voted_for == was.voted_for
                        || follows_winner,
                    "a term has one vote and one leader",
                )
            }
            Step::Append { previous, entry } => {
                require(
                    Some(entry.index) > committed,
                    "a committed entry must not be overwritten",
                )?;
                require(
                    previous.is_none() || follows(previous, entry),
                    "log entries must be contiguous, with terms that do not decrease",
                )
            }
            Step::Truncate { from } => require(
                Some(from) > committed,
                "a committed entry must not be truncated",
            ),
            Step::Commit(position) => {
                require(
                    index(position) >= self.committed,
                    "the commit index must not decrease",
                )?;
                self.committed = index(position);
                Ok(())
            }
            Step::Apply { previous, entry } => {
                require(
                    follows(previous, entry),
                    "applied entries must be contiguous, with terms that do not decrease",
                )?;
                require(
                    Some(entry.index) <= committed,
                    "only a committed entry may be applied",
                )
            }
            Step::InstallSnapshot { applied, snapshot } => require(
                index(snapshot) >= index(applied) && term(snapshot) >= term(applied),
                "a snapshot must not be older than the applied state",
            ),
            Step::Checkpointed(position) => {
                require(
                    index(position) >= self.checkpointed,
                    "a checkpoint must not be older than the previous one",
                )?;
                self.checkpointed = index(position);
                Ok(())
            }
            Step::Purge { upto } => require(
                Some(upto) <= self.checkpointed,
                "only entries that a checkpoint covers may be purged",
            ),
        }
    }
}

fn index(position: Option<LogId>) -> Option<u64> {
    position.map(|position| position.index)
}

fn term(position: Option<LogId>) -> Option<u64> {
    position.map(|position| position.leader_id.term)
}

fn follows(previous: Option<LogId>, entry: LogId) -> bool {
    index(previous) == entry.index.checked_sub(1) && term(previous) <= term(Some(entry))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{GroupId, NodeId};

    fn at(term: u64, index: u64) -> LogId {
        LogId::new_term_index(term, index)
    }

    fn vote(stored: Vote, new: Vote) -> Step {
        let stored = Some(stored);
        Step::Vote { stored, new }
    }

    fn append(previous: Option<LogId>, entry: LogId) -> Step {
        Step::Append { previous, entry }
    }

    fn apply(previous: LogId, entry: LogId) -> Step {
        let previous = Some(previous);
        Step::Apply { previous, entry }
    }

    fn install(applied: LogId, snapshot: LogId) -> Step {
        let (applied, snapshot) = (Some(applied), Some(snapshot));
        Step::InstallSnapshot { applied, snapshot }
    }

    /// The failure after a step of a replica with a checkpoint at 5 and a commit index of 10.
    fn failure(step: Step) -> Option<String> {
        let stop = Stop::new(GroupId(1));
        let invariants = Invariants::new(stop.clone());
        for step in [
            Step::Checkpointed(Some(at(2, 5))),
            Step::Commit(Some(at(2, 10))),
        ] {
            invariants.check(step).unwrap();
        }
        let outcome = invariants.check(step);
        assert_eq!(outcome.is_err(), stop.is_raised());
        stop.failure().map(str::to_owned)
    }

    #[test]
    fn each_rule_allows_its_boundary_and_stops_the_replica_beyond_it() {
        let cast = |term, node| Vote::new(term, NodeId(node));
        let won = |term, node| Vote::new_committed(term, NodeId(node));
        let commit = |index| Step::Commit(Some(at(2, index)));
        let checkpoint = |index| Step::Checkpointed(Some(at(2, index)));
        let last = Some(at(2, 11));
        #[rustfmt::skip]
        let cases = [
            (vote(won(3, 1), cast(4, 2)), vote(cast(3, 1), won(2, 1)), "term must not decrease"),
            (vote(cast(3, 1), won(3, 2)), vote(cast(3, 1), cast(3, 2)), "one vote"),
            (vote(won(3, 1), cast(3, 1)), vote(won(3, 1), won(3, 2)), "one leader"),
            (append(None, at(3, 11)), append(None, at(3, 10)), "overwritten"),
            (append(last, at(2, 12)), append(last, at(2, 13)), "contiguous"),
            (append(last, at(3, 12)), append(last, at(1, 12)), "terms"),
            (Step::Truncate { from: 11 }, Step::Truncate { from: 10 }, "truncated"),
            (commit(10), commit(9), "commit index"),
            (apply(at(2, 7), at(2, 8)), apply(at(2, 7), at(2, 9)), "contiguous"),
            (apply(at(1, 7), at(2, 8)), apply(at(2, 7), at(2, 7)), "contiguous"),
            (apply(at(2, 9), at(2, 10)), apply(at(2, 10), at(2, 11)), "only a committed"),
            (install(at(2, 7), at(2, 7)), install(at(2, 7), at(2, 6)), "snapshot"),
            (checkpoint(5), checkpoint(4), "checkpoint must not"),
            (Step::Purge { upto: 5 }, Step::Purge { upto: 6 }, "purged"),
        ];
        for (allowed, forbidden, rule) in cases {
            assert_eq!(failure(allowed), None);
            let failure = failure(forbidden).unwrap_or_default();
            assert!(failure.contains(rule), "{forbidden:?}: {failure}");
        }
    }
}
