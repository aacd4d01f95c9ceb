//! Stops a replica that has applied entries which its leader's log lacks.
//!
//! That happens only if a majority has lost what it acknowledged: in a power cut with a sync interval, or when volumes
//! are restored. openraft takes committed entries to match without comparing them, and would append to the wrong history.

use std::cmp::Ordering;

use super::super::log_store::key;
use super::super::record::decode_vote;
use super::*;

impl Replica {
    /// Whether the request shows that this replica has diverged. It is then stopped.
    pub(super) fn stop_if_diverged(&self, rpc: &AppendEntriesRequest<Types>) -> bool {
        let term = rpc.vote.leader_id.term;
        let applied = self.applied.position();
        let Some(applied) = applied.filter(|it| it.leader_id.term < term) else {
            return false;
        };
        let entries = rpc.entries.iter().map(|entry| entry.log_id);
        let mut positions = rpc.prev_log_id.into_iter().chain(entries);
        if !positions.any(|position| contradict(position, applied)) {
            return false;
        }
        // A deposed leader may have entries that were never committed.
        let vote = self.log.state(key::VOTE).map(decode_vote);
        if vote.is_some_and(|vote| vote.is_ok_and(|vote| vote.leader_id.term > term)) {
            return false;
        }
        self.stop_diverged();
        true
    }

    /// Stops this replica, and keeps it from being opened again.
    pub(in crate::raft) fn stop_diverged(&self) {
        self.diverged.lock().insert(self.group);
        self.stop.fail(DIVERGED);
    }
}

/// Whether no log can hold both positions, since terms never decrease along a log.
fn contradict(one: LogId, other: LogId) -> bool {
    let terms = one.leader_id.term.cmp(&other.leader_id.term);
    terms != Ordering::Equal && terms != one.index.cmp(&other.index)
}
