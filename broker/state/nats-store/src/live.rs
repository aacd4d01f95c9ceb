//! Which messages a stream holds, found by repeating its history. Pure.
//!
//! nats-server writes a tombstone for a deletion, but not for what a limit removes. Applying the limits only at the end
//! would bring back a bucket's old value whose successor was deleted. So they are applied after each message.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::RangeInclusive;

use jetstream::StreamConfig;
use jetstream::config::Discard;
use stream_snapshot::Entry;

/// What a record takes besides its subject, headers and payload.
const RECORD_BYTES: usize = 30;

/// The size of a message as nats-server counts it.
pub(crate) fn stored_size(message: &Entry) -> u64 {
    let headers = match message.headers.len() {
        0 => 0,
        length => 4 + length,
    };
    (RECORD_BYTES + message.name.len() + headers + message.payload.len()) as u64
}

#[derive(Clone, Copy, Default)]
pub(crate) struct Limits {
    messages: Option<u64>,
    bytes: Option<u64>,
    per_subject: Option<u64>,
    discards_new: bool,
    discards_new_per_subject: bool,
    allows_rollups: bool,
}

impl Limits {
    pub(crate) fn of(config: &StreamConfig) -> Limits {
        let limit = |value: i64| u64::try_from(value).ok().filter(|value| *value > 0);
        Limits {
            messages: limit(config.max_msgs),
            bytes: limit(config.max_bytes),
            per_subject: limit(config.max_msgs_per_subject),
            discards_new: config.discard == Discard::New,
            discards_new_per_subject: config.discard_new_per_subject,
            allows_rollups: config.allow_rollup_hdrs,
        }
    }
}

/// The subject and size of each message.
#[derive(Default)]
struct Details {
    subject_ids: HashMap<Box<[u8]>, usize>,
    /// By subject ID.
    counts: Vec<u64>,
    by_subject: BTreeSet<(usize, u64)>,
    /// The subject ID and the size, by sequence.
    messages: BTreeMap<u64, (usize, u64)>,
    bytes: u64,
}

impl Details {
    fn oldest(&self, subject: usize) -> Option<u64> {
        let mut own = self.by_subject.range((subject, 0)..=(subject, u64::MAX));
        own.next().map(|(_, seq)| *seq)
    }
}

pub(crate) struct Live {
    limits: Limits,
    /// The last sequence of each run, by its first.
    runs: BTreeMap<u64, u64>,
    count: u64,
    /// Kept only where a rule needs them, because they grow with the messages.
    details: Option<Details>,
}

impl Live {
    pub(crate) fn new(limits: Limits, purges_subjects: bool) -> Live {
        let has_rules = limits.bytes.or(limits.per_subject).is_some() || limits.allows_rollups;
        Live {
            limits,
            runs: BTreeMap::new(),
            count: 0,
            details: (has_rules || purges_subjects).then(Details::default),
        }
    }

    pub(crate) fn runs(&self) -> impl Iterator<Item = RangeInclusive<u64>> {
        self.runs.iter().map(|(first, last)| *first..=*last)
    }

    /// Adds a message that is newer than all others.
    pub(crate) fn add(&mut self, message: &Entry) {
        let seq = message.seq;
        match self.runs.last_entry() {
            Some(mut run) if *run.get() + 1 == seq => *run.get_mut() = seq,
            _ => drop(self.runs.insert(seq, seq)),
        }
        self.count += 1;
        if let Some(details) = &mut self.details {
            let subject = details.subject_ids.get(&*message.name).copied();
            let subject = subject.unwrap_or_else(|| {
                let id = details.counts.len();
                details.subject_ids.insert(message.name[..].into(), id);
                details.counts.push(0);
                id
            });
            details.counts[subject] += 1;
            details.by_subject.insert((subject, seq));
            details
                .messages
                .insert(seq, (subject, stored_size(message)));
            details.bytes += stored_size(message);
        }
    }

    /// Adds a placeholder for an erased message, and removes what it displaced. Returns false, and does nothing, if there
    /// is no such limit or if the result would depend on the subject, which was erased too.
    pub(crate) fn add_erased(&mut self, seq: u64, bytes: usize) -> bool {
        let limits = &self.limits;
        if limits.messages.or(limits.bytes).is_none()
            || limits.per_subject.is_some()
            || limits.allows_rollups
        {
            return false;
        }
        self.add(&Entry {
            seq,
            payload: vec![0; bytes.saturating_sub(RECORD_BYTES)].into(),
            ..Entry::default()
        });
        self.trim_stream();
        true
    }

    /// Removes what a message that was just added has displaced.
    pub(crate) fn apply_limits(&mut self, message: &Entry) {
        let rollup = wire::headers::get(&message.headers, "Nats-Rollup");
        let rollup = rollup.filter(|_| self.limits.allows_rollups);
        let is_rollup = |kind: &[u8]| rollup.is_some_and(|it| it.eq_ignore_ascii_case(kind));
        let subject_max = is_rollup(b"sub").then_some(1).or(self.limits.per_subject);
        if let (Some(max), Some(details)) = (subject_max, &self.details) {
            self.trim_subject(details.subject_ids[&*message.name], max);
        }
        self.trim_stream();
        if is_rollup(b"all") {
            self.purge("", message.seq - 1);
        }
    }

    /// Applies the limits to the whole stream, as nats-server does when they change and when it starts.
    pub(crate) fn trim(&mut self) {
        if let (Some(max), Some(details)) = (self.limits.per_subject, &self.details) {
            (0..details.counts.len()).for_each(|subject| self.trim_subject(subject, max));
        }
        self.trim_stream();
    }

    /// Whether a stream that discards new messages has space for this one.
    pub(crate) fn admits(&self, message: &Entry) -> bool {
        let (limits, details) = (&self.limits, self.details.as_ref());
        let subject = details.and_then(|it| Some((it, *it.subject_ids.get(&*message.name)?)));
        let is_full = |(details, id): &(&Details, usize)| {
            limits
                .per_subject
                .is_some_and(|max| details.counts[*id] >= max)
        };
        let replaced = subject.filter(is_full);
        let replaced =
            replaced.and_then(|(details, id)| details.messages.get(&details.oldest(id)?));
        let count = self.count + u64::from(replaced.is_none());
        let bytes = details.map_or(0, |it| it.bytes) + stored_size(message);
        let bytes = bytes - replaced.map_or(0, |(_, size)| *size);
        !limits.discards_new
            || !(replaced.is_some() && limits.discards_new_per_subject)
                && limits.messages.is_none_or(|max| count <= max)
                && limits.bytes.is_none_or(|max| bytes <= max)
    }

    /// The first and last sequence of the run that contains a live message.
    pub(crate) fn run_of(&self, seq: u64) -> Option<(u64, u64)> {
        let (first, last) = self.runs.range(..=seq).next_back()?;
        (*last >= seq).then_some((*first, *last))
    }

    pub(crate) fn remove(&mut self, seq: u64) {
        let Some((first, last)) = self.run_of(seq) else {
            return;
        };
        match first < seq {
            true => self.runs.insert(first, seq - 1),
            false => self.runs.remove(&first),
        };
        if seq < last {
            self.runs.insert(seq + 1, last);
        }
        self.count -= 1;
        if let Some(details) = &mut self.details
            && let Some((subject, size)) = details.messages.remove(&seq)
        {
            details.by_subject.remove(&(subject, seq));
            details.counts[subject] -= 1;
            details.bytes -= size;
        }
    }

    /// An empty filter matches all subjects.
    pub(crate) fn purge(&mut self, filter: &str, through_seq: u64) {
        if filter.is_empty() {
            while let Some(seq) = self.first().filter(|seq| *seq <= through_seq) {
                self.remove(seq);
            }
        } else if let Some(details) = &self.details {
            let ids = &details.subject_ids;
            let subjects: Vec<usize> = match ids.get(filter.as_bytes()) {
                Some(id) if subject::is_literal(filter.as_bytes()) => vec![*id],
                _ => Vec::from_iter(ids.iter().filter_map(|(name, id)| {
                    subject::matches(filter.as_bytes(), name).then_some(*id)
                })),
            };
            let ranges = subjects.into_iter().map(|id| (id, 0)..=(id, through_seq));
            let matched = ranges.flat_map(|range| details.by_subject.range(range));
            for seq in Vec::from_iter(matched.map(|(_, seq)| *seq)) {
                self.remove(seq);
            }
        }
    }

    fn first(&self) -> Option<u64> {
        self.runs.keys().next().copied()
    }

    fn trim_subject(&mut self, subject: usize, max: u64) {
        while let Some(details) = self.details.as_ref().filter(|it| it.counts[subject] > max)
            && let Some(seq) = details.oldest(subject)
        {
            self.remove(seq);
        }
    }

    fn trim_stream(&mut self) {
        let exceeds = |limit: Option<u64>, amount: u64| limit.is_some_and(|max| amount > max);
        while let Some(seq) = self.first()
            && (exceeds(self.limits.messages, self.count)
                || exceeds(
                    self.limits.bytes,
                    self.details.as_ref().map_or(0, |it| it.bytes),
                ))
        {
            self.remove(seq);
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn message(seq: u64, subject: u8, size: usize) -> Entry {
        Entry {
            name: format!("s.{subject}").into(),
            seq,
            payload: vec![0; size].into(),
            ..Entry::default()
        }
    }

    #[test]
    fn a_replaced_value_stays_removed_when_its_successor_is_deleted() {
        let limits = Limits {
            per_subject: Some(1),
            ..Limits::default()
        };
        let mut live = Live::new(limits, false);
        for message in [message(1, 0, 0), message(2, 1, 0), message(3, 0, 0)] {
            live.add(&message);
            live.apply_limits(&message);
        }
        live.remove(3);
        live.trim();
        assert_eq!(Vec::from_iter(live.runs().flatten()), [2]);
    }

    #[test]
    fn a_full_stream_that_discards_new_messages_admits_only_a_replacement() {
        let limits = Limits {
            messages: Some(1),
            per_subject: Some(1),
            discards_new: true,
            ..Limits::default()
        };
        let mut live = Live::new(limits, false);
        live.add(&message(1, 0, 0));
        assert!(live.admits(&message(2, 0, 0)) && !live.admits(&message(2, 1, 0)));
    }

    proptest! {
        #[test]
        fn it_agrees_with_a_list(
            limits in proptest::array::uniform3(proptest::option::of(1..8u64)),
            steps in proptest::collection::vec((0..5u8, 0..3u8, 0..60u64), 0..60),
        ) {
            let [messages, bytes, per_subject] = limits;
            let bytes = bytes.map(|it| it * 100);
            let mut live = Live::new(Limits { messages, bytes, per_subject, ..Limits::default() }, true);
            let mut list: Vec<Entry> = Vec::new();
            for ((kind, subject, number), seq) in steps.into_iter().zip(1..) {
                let new = message(seq, subject, number as usize);
                if kind == 0 {
                    live.remove(number);
                    list.retain(|it| it.seq != number);
                } else if kind == 1 {
                    live.purge(&format!("*.{subject}"), number);
                    list.retain(|it| it.seq > number || it.name != new.name);
                } else {
                    live.add(&new);
                    live.apply_limits(&new);
                    list.push(new.clone());
                    let own = Vec::from_iter(list.iter().filter(|it| it.name == new.name).map(|it| it.seq));
                    if per_subject.is_some_and(|max| own.len() as u64 > max) {
                        list.retain(|it| it.seq != own[0]);
                    }
                    while messages.is_some_and(|max| list.len() as u64 > max)
                        || bytes.is_some_and(|max| list.iter().map(stored_size).sum::<u64>() > max)
                    {
                        list.remove(0);
                    }
                }
                prop_assert_eq!(Vec::from_iter(live.runs().flatten()), Vec::from_iter(list.iter().map(|it| it.seq)));
            }
        }
    }
}
