//! Decides what an ownership record means for this store, without I/O.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use replicas::archive::ownership::Obstacle;
use replicas::archive::record::{Claim, Record};
use tokio::time::Instant;

pub(super) const RENEWAL_INTERVAL_MAX: Duration = Duration::from_secs(10);
/// A record that stays the same for this many of its intervals has no running owner.
const SILENT_INTERVALS: u32 = 3;

/// The claim after an exchange with the cluster's other servers.
pub(super) struct Exchange {
    pub claim: Claim,
    /// Whether a majority of the servers is online, has replied, and has the history on its disks.
    pub is_connected: bool,
    pub is_complete: bool,
    pub is_durable: bool,
    pub has_owning_peer: bool,
}

#[derive(Debug, PartialEq)]
pub(super) enum Step<'a> {
    Keep(&'a Record),
    Renew(&'a Record),
    Acquire,
    TakeBack,
    NeedApproval,
    Wait(Obstacle),
}

#[derive(Default)]
pub(crate) struct State {
    pub interval: Duration,
    /// The store's claim was made at another location.
    pub has_moved: bool,
    /// This process has proven its ownership before.
    pub was_owner: bool,
    /// The record that was read or written last, and since when it has been the same.
    pub seen: Option<(Option<Bytes>, Instant)>,
    /// Since when the record has been that of another store.
    pub foreign_since: Option<Instant>,
    /// The record's generations at the last check.
    pub generations: BTreeSet<u64>,
    /// A check has failed since the last renewal, so a write that some server has given up may still arrive.
    pub had_outage: bool,
}

impl State {
    /// Returns how long the record had been the same when the read began.
    pub(super) fn observe(
        &mut self,
        content: Option<Bytes>,
        read_at: Instant,
        now: Instant,
    ) -> Duration {
        let same = self.seen.take().filter(|(seen, _)| *seen == content);
        let (_, since) = self.seen.insert(same.unwrap_or((content, now)));
        read_at.saturating_duration_since(*since)
    }

    pub(super) fn record_outage(&mut self) {
        self.had_outage = true;
        // A running owner may have had the same trouble, so its silence up to now proves nothing.
        self.seen = self.seen.take().filter(|_| self.was_owner);
    }

    /// The response to a record that has been the same for `age`. `None` is a corrupt record.
    pub(super) fn decide<'a>(
        &mut self,
        record: Option<&'a Record>,
        age: Duration,
        peers: &Exchange,
        start_id: u64,
        (read_at, now): (Instant, Instant),
    ) -> Step<'a> {
        let interval = record.map_or(self.interval, |it| it.interval);
        let silence = SILENT_INTERVALS * interval.min(RENEWAL_INTERVAL_MAX);
        if let Some(record) = record.filter(|it| self.is_own(it, peers)) {
            self.foreign_since = None;
            let is_due = age >= interval.min(self.interval);
            return match self.was_owner {
                true if is_due && peers.is_connected => Step::Renew(record),
                true => Step::Keep(record),
                // A fresh copy knows the record too, until the original renews it.
                false if peers.has_owning_peer || age >= silence => Step::Acquire,
                false => Step::Wait(Obstacle::Unproven),
            };
        }
        if record.is_some_and(|it| self.is_of_own_copy(it, peers, start_id)) {
            return Step::TakeBack;
        }
        let foreign_for = now - *self.foreign_since.get_or_insert(read_at);
        if age >= silence {
            Step::NeedApproval
        } else if peers.is_connected && foreign_for >= silence + age {
            Step::Wait(Obstacle::InUse)
        } else {
            Step::Wait(Obstacle::Unproven)
        }
    }

    fn is_own(&self, record: &Record, peers: &Exchange) -> bool {
        match record.history.is_empty() {
            true => !self.has_moved || peers.has_owning_peer,
            false => peers.claim.history.includes(&record.history),
        }
    }

    /// Whether a foreign record continues the history of this very process, without an approval. Its writer must then
    /// have started from a copy, while this store could not renew the record.
    fn is_of_own_copy(&self, record: &Record, peers: &Exchange, start_id: u64) -> bool {
        self.was_owner
            && peers.is_complete
            && record.takeovers == peers.claim.takeovers
            && record.history.has_start(start_id)
    }

    /// A late write, from before an outage or from the former owner, must not replace the next one.
    pub(super) fn next_generation(&self, is_takeover: bool) -> u64 {
        let step = u64::from(self.had_outage || is_takeover);
        let newest = self.generations.last();
        newest.map_or(0, |it| it.saturating_add(step))
    }
}

/// Updates the counters from which approvals are derived, once a record with this many `takeovers` is accepted.
pub(super) fn count_acceptance(claim: &mut Claim, takeovers: u64) {
    // After a takeover, the approval must still work for peers that have an archive of their own.
    if let Some(at) = claim.missing_at.take()
        && takeovers <= claim.takeovers
    {
        claim.recoveries = claim.recoveries.max(at + 1);
    }
    claim.takeovers = claim.takeovers.max(takeovers);
}

#[cfg(test)]
mod tests {
    use replicas::archive::record::History;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);
    const START: u64 = 1;

    /// A record that these server starts have renewed in turn.
    fn renewed_by(starts: &[u64], takeovers: u64) -> Record {
        let mut history = History::default();
        for start in starts {
            history.renew(*start);
        }
        Record {
            history,
            takeovers,
            interval: SECOND,
            nonce: 0,
        }
    }

    /// Every combination of flags and record age, for a store that knows one renewal of its own.
    fn situations() -> impl Iterator<Item = (State, Exchange, Duration)> {
        (0..5 * 32u32).map(|case| {
            let flag = |bit: u32| (case >> bit) & 1 == 1;
            let state = State {
                interval: SECOND,
                was_owner: flag(0),
                has_moved: flag(1),
                ..State::default()
            };
            let peers = Exchange {
                claim: Claim {
                    history: renewed_by(&[START], 0).history,
                    ..Claim::default()
                },
                is_connected: flag(2),
                is_complete: flag(3),
                is_durable: true,
                has_owning_peer: flag(4),
            };
            (state, peers, SECOND * (case / 32))
        })
    }

    #[test]
    fn a_foreign_or_corrupt_record_needs_silence_and_an_approval() {
        let (unrelated, taken_over) = (renewed_by(&[2], 0), renewed_by(&[START, 2], 1));
        let now = Instant::now();
        for record in [None, Some(&unrelated), Some(&taken_over)] {
            for (mut state, peers, age) in situations() {
                for at in [now, now + 60 * SECOND] {
                    let expected = match age >= 3 * SECOND {
                        true => Step::NeedApproval,
                        false if at > now && peers.is_connected => Step::Wait(Obstacle::InUse),
                        false => Step::Wait(Obstacle::Unproven),
                    };
                    assert_eq!(state.decide(record, age, &peers, START, (at, at)), expected);
                }
            }
        }
    }

    #[test]
    fn only_the_running_owner_with_a_majority_takes_the_archive_back_from_its_copy() {
        let (record, now) = (renewed_by(&[START, 2], 0), Instant::now());
        for (mut state, peers, age) in situations() {
            let step = state.decide(Some(&record), age, &peers, START, (now, now));
            assert_eq!(step == Step::TakeBack, state.was_owner && peers.is_complete);
        }
    }

    #[test]
    fn a_known_record_is_acquired_after_silence_and_renewed_with_a_majority() {
        let (record, now) = (renewed_by(&[START], 0), Instant::now());
        for (mut state, peers, age) in situations() {
            let step = state.decide(Some(&record), age, &peers, START, (now, now));
            let is_free = peers.has_owning_peer || age >= 3 * SECOND;
            assert_eq!(step == Step::Acquire, !state.was_owner && is_free);
            let is_due = peers.is_connected && age >= SECOND;
            assert_eq!(step == Step::Renew(&record), state.was_owner && is_due);
            assert_eq!(step == Step::Keep(&record), state.was_owner && !is_due);
        }
    }

    #[test]
    fn a_moved_store_cannot_claim_a_record_without_a_history_by_itself() {
        let (record, now) = (renewed_by(&[], 0), Instant::now());
        for (mut state, peers, _) in situations() {
            let step = state.decide(Some(&record), 3 * SECOND, &peers, START, (now, now));
            assert_eq!(
                step == Step::NeedApproval,
                state.has_moved && !peers.has_owning_peer
            );
        }
    }

    #[test]
    fn silence_starts_again_after_a_change_or_an_outage() {
        let (mut state, start) = (State::default(), Instant::now());
        let age = |state: &mut State, content: &'static str, seconds: u32| {
            let at = start + SECOND * seconds;
            state.observe(Some(Bytes::from(content)), at, at).as_secs()
        };
        assert_eq!([age(&mut state, "a", 0), age(&mut state, "a", 2)], [0, 2]);
        assert_eq!(age(&mut state, "b", 3), 0);
        state.record_outage();
        assert_eq!(age(&mut state, "b", 9), 0);
    }

    #[test]
    fn a_takeover_or_an_outage_starts_a_new_generation() {
        let mut state = State::default();
        assert_eq!(state.next_generation(true), 0);
        state.generations.extend([3, 4]);
        assert_eq!([false, true].map(|it| state.next_generation(it)), [4, 5]);
        state.record_outage();
        assert_eq!(state.next_generation(false), 5);
    }

    #[test]
    fn a_missing_archive_counts_as_recovered_unless_it_was_taken_over() {
        for (takeovers, recoveries) in [(0, 1), (1, 0)] {
            let mut claim = Claim {
                missing_at: Some(0),
                ..Claim::default()
            };
            count_acceptance(&mut claim, takeovers);
            assert_eq!(
                claim,
                Claim {
                    takeovers,
                    recoveries,
                    ..Claim::default()
                }
            );
        }
    }
}
