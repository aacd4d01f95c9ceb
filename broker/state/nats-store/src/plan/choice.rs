//! Chooses the replica of a stream that is imported.
//!
//! A replica may lack a message of another only if there is evidence that the message was removed, or if most replicas
//! that have reached its sequence lack it too. If no replica qualifies, the user must choose.

use std::cmp::Reverse;
use std::iter::once;

use jetstream::StreamConfig;
use jetstream::config::{Discard, Retention};

use super::PlannedConsumer;
use crate::consumer::filters;
use crate::inventory::StreamReplica;
use crate::raft::Position;
use crate::sequences::Sequences;

#[derive(Clone, Copy)]
pub(super) struct Candidate<'a> {
    /// The index of its inventory.
    pub(super) store: usize,
    pub(super) replica: &'a StreamReplica,
    /// Of its log, unless that belongs to a group which was replaced.
    pub(super) position: Position,
}

impl Candidate<'_> {
    fn last_seq(&self) -> u64 {
        self.replica.state.last_seq
    }

    /// The last sequence that was certainly committed, because it was applied.
    fn applied_seq(&self) -> u64 {
        self.last_seq().saturating_sub(self.replica.logged_messages)
    }

    pub(super) fn equals(&self, other: &Candidate<'_>) -> bool {
        self.last_seq() == other.last_seq()
            && self.replica.live == other.replica.live
            && !self.contradicts(other)
    }

    /// Whether both have applied the same sequences, with different contents.
    fn contradicts(&self, other: &Candidate<'_>) -> bool {
        let (own, other) = (self.replica, other.replica);
        own.logged_messages + other.logged_messages == 0
            && own.content.digest != other.content.digest
            && own.live == other.live
    }
}

/// What the replicas show together.
struct Evidence<'a> {
    config: &'a StreamConfig,
    candidates: &'a [Candidate<'a>],
    /// For each candidate, the sequences that it has reached and that may have been acknowledged to a publisher.
    reached: Vec<Sequences>,
    /// Deleted in a log, expired, or finished by the consumers.
    removed: Sequences,
}

/// The replica to import and the reason; `None` if they conflict. Among equals the last one is chosen. `is_whole` means
/// that no replica is lost or unreadable.
pub(super) fn choose<'a>(
    candidates: &[Candidate<'a>],
    is_whole: bool,
    config: &StreamConfig,
    consumers: &[PlannedConsumer],
) -> Option<(Candidate<'a>, &'static str)> {
    let last = candidates.iter().max_by_key(|it| it.applied_seq())?;
    match candidates {
        [_] => return Some((*last, "it is the only replica")),
        _ if candidates.iter().all(|it| it.equals(last)) => {
            return Some((*last, "the replicas are equal"));
        }
        _ => {}
    }
    let newest = candidates.iter().map(|it| it.position).max()?;
    let is_current = |it: &Candidate<'_>| it.position.0 == newest.0;
    // Entries that only the log of a former term has were never committed, nor were those that only one of all logs has.
    let reached = |it: &Candidate<'_>| {
        let others = candidates.iter().filter(|other| other.store != it.store);
        let seq = match (is_current(it), is_whole) {
            (false, _) => 0,
            (true, true) => others.map(Candidate::last_seq).max().unwrap_or(0),
            (true, false) => u64::MAX,
        };
        Sequences::of(once(1..=seq.clamp(it.applied_seq(), it.last_seq())))
    };
    let mut removed = Vec::new();
    for it in candidates {
        removed.extend(it.replica.deleted.runs().filter(|_| is_current(it)));
        if it.replica.config["max_age"].as_i64().unwrap_or(0) == config.max_age_ns {
            removed.extend(it.replica.content.expired.runs());
        }
        removed.extend(finished(it.replica, config, consumers).runs());
    }
    let evidence = Evidence {
        config,
        candidates,
        reached: candidates.iter().map(reached).collect(),
        removed: Sequences::of(removed),
    };
    let pending = consumers.iter().flat_map(|it| it.state.pending.keys());
    let pending = Sequences::of(pending.map(|seq| *seq..=*seq));
    let rank = |it: &&Candidate<'_>| {
        // Rebuilt replicas lose unfinished jobs, and can be the majority. A replica that is behind may hold purged ones.
        let kept = it.replica.live.without(&evidence.removed);
        let jobs = match config.retention {
            Retention::Limits => (0, 0),
            _ => (
                kept.within(&pending).count(),
                if it.position == newest {
                    kept.count()
                } else {
                    0
                },
            ),
        };
        (
            jobs,
            it.last_seq(),
            Reverse(it.replica.state.messages),
            it.applied_seq(),
        )
    };
    let committed = candidates
        .iter()
        .filter(|it| is_current(it) || it.replica.logged_messages == 0);
    let best = committed
        .filter(|it| evidence.admits(it))
        .max_by_key(rank)?;
    let is_explained = evidence.explains(best, |_, _| true);
    Some(match is_explained {
        true => (
            *best,
            "it has every message that is not known to be removed",
        ),
        false => (*best, "most replicas lack the messages that it lacks"),
    })
}

impl Evidence<'_> {
    fn admits(&self, candidate: &Candidate<'_>) -> bool {
        let all = || self.candidates.iter();
        let has_agreed_content = all().filter(|it| it.contradicts(candidate)).count()
            < all().filter(|it| it.equals(candidate)).count();
        // A replica that is behind may have missed a deletion, so it cannot settle a tie.
        let ties = self.voted(
            &candidate.replica.live.without(&self.removed),
            |have, lack| have == lack,
        );
        let is_outdated = self.config.retention == Retention::Limits
            && ties.count() > 0
            && all().any(|it| {
                it.position > candidate.position
                    && ties.without(&it.replica.live).count() > 0
                    && it.last_seq() <= candidate.last_seq()
            });
        self.reached
            .iter()
            .all(|it| it.last() <= candidate.last_seq())
            && has_agreed_content
            && !is_outdated
            && self.explains(candidate, |have, lack| have >= lack)
    }

    /// The sequences for which `passes` holds. It is given how many replicas have the message, and how many lack it.
    fn voted(&self, sequences: &Sequences, passes: fn(usize, usize) -> bool) -> Sequences {
        let voters = self.candidates.iter().zip(&self.reached);
        let sets = Vec::from_iter(voters.flat_map(|(it, reached)| [reached, &it.replica.live]));
        sequences.select(&sets, |contains| {
            let count = |vote: [bool; 2]| contains.chunks(2).filter(|it| **it == vote).count();
            count([true, true]) > 0 && passes(count([true, true]), count([true, false]))
        })
    }

    /// Whether there is evidence for each message that the candidate lacks and that `passes` the vote.
    fn explains(&self, candidate: &Candidate<'_>, passes: fn(usize, usize) -> bool) -> bool {
        self.candidates.iter().all(|other| {
            let lacking = other
                .replica
                .live
                .without(&candidate.replica.live)
                .without(&self.removed);
            self.may_have_displaced(
                candidate.replica,
                other.replica,
                self.voted(&lacking, passes),
            )
        })
    }

    /// Whether the stream's limits explain that the replica's messages beyond `other` have removed those in `lacking`.
    fn may_have_displaced(
        &self,
        replica: &StreamReplica,
        other: &StreamReplica,
        mut lacking: Sequences,
    ) -> bool {
        let (config, state) = (self.config, &replica.state);
        let after_seq = other.state.last_seq;
        let added = state.last_seq.saturating_sub(after_seq);
        let added_bytes = added.saturating_mul(replica.content.largest_bytes);
        // Messages differ in size, so half of `max_bytes` counts as full if the added ones can have reached the limit.
        let reaches = |limit: i64, amount: u64| limit > 0 && amount >= limit.unsigned_abs();
        let is_full = reaches(config.max_msgs, state.messages.saturating_add(added))
            || reaches(config.max_bytes, state.bytes.saturating_mul(2))
                && reaches(
                    config.max_bytes,
                    other.state.bytes.saturating_add(added_bytes),
                );
        if added > 0 && is_full && config.discard == Discard::Old {
            lacking = lacking.within(&Sequences::of(once(state.first_seq..=u64::MAX)));
        }
        let replaces = config.max_msgs_per_subject > 0 || config.allow_msg_schedules;
        // A rollup does not show which messages it removed, so it cannot excuse the jobs that a rebuilt replica lacks.
        lacking.count() <= added * u64::from(replaces)
            || replica.content.last_rollup_seq > after_seq && config.retention == Retention::Limits
    }
}

/// The messages of a replica that the stream's retention removes, because its consumers have finished with them.
fn finished(
    replica: &StreamReplica,
    config: &StreamConfig,
    consumers: &[PlannedConsumer],
) -> Sequences {
    if config.retention == Retention::Limits {
        return Sequences::default();
    }
    let (mut needed, mut read) = (Vec::new(), Vec::new());
    for consumer in consumers {
        let state = &consumer.state;
        let open = state
            .pending
            .keys()
            .chain(state.redelivered.keys())
            .map(|seq| *seq..=*seq);
        let open = Sequences::of(open.chain(once(
            state.delivered.stream_seq.saturating_add(1)..=u64::MAX,
        )));
        let mut matching =
            Vec::from_iter(filters(&consumer.config).map(|it| replica.content.matching.get(it)));
        if matching.is_empty() {
            matching.push(Some(&replica.live));
        }
        // A filter that the replica's server did not know yet may match anything, and proves nothing.
        for matching in matching {
            needed.extend(open.within(matching.unwrap_or(&replica.live)).runs());
            read.extend(matching.into_iter().flat_map(|it| it.runs()));
        }
    }
    match config.retention {
        Retention::Interest => replica.live.without(&Sequences::of(needed)),
        _ => Sequences::of(read).without(&Sequences::of(needed)),
    }
}
