//! The only way in which a get reads messages: as if the expired ones had been removed already.

use bytes::Bytes;
use messages::{Error, Filters, MessageStore, StoredMessage};

use super::filter;
use crate::deadlines::{Deadlines, Moment};
use crate::stream::{StreamMachine, Timeline};

/// A stream's messages without those that have expired.
#[derive(Clone, Copy)]
pub struct Unexpired<'a> {
    store: &'a dyn MessageStore,
    timeline: &'a Timeline,
    deadlines: Option<Deadlines<'a>>,
}

impl StreamMachine {
    /// The messages that a get may return. See [`StreamMachine::deadlines`] for `moment`.
    pub fn unexpired(&self, moment: impl FnOnce() -> Moment) -> Unexpired<'_> {
        Unexpired {
            store: self.store(),
            timeline: self.timeline(),
            deadlines: self.deadlines(moment),
        }
    }
}

impl<'a> Unexpired<'a> {
    #[cfg(test)]
    pub(super) fn all(store: &'a dyn MessageStore, timeline: &'a Timeline) -> Unexpired<'a> {
        Unexpired {
            store,
            timeline,
            deadlines: None,
        }
    }

    pub(super) fn last_seq(&self) -> u64 {
        self.store.last_seq()
    }

    /// See [`Timeline::seq_at_time`]. The message there may have expired.
    pub(super) fn seq_at_time(&self, time_ns: i64) -> Result<u64, Error> {
        self.timeline.seq_at_time(self.store, time_ns)
    }

    /// The message with this sequence.
    pub(super) fn get(&self, seq: u64) -> Result<Option<StoredMessage>, Error> {
        let Some(deadlines) = &self.deadlines else {
            return self.store.get(seq);
        };
        if deadlines.is_past_ttl(seq) {
            return Ok(None);
        }
        match self.store.get(seq)? {
            Some(message) if !deadlines.is_expired(&message)? => Ok(Some(message)),
            _ => Ok(None),
        }
    }

    /// The first matching message at or after `from_seq`.
    pub(super) fn first(
        &self,
        filters: &Filters,
        mut from_seq: u64,
    ) -> Result<Option<StoredMessage>, Error> {
        while let Some(seq) = self.store.next_matching(filters, from_seq) {
            if let Some(message) = self.get(seq)? {
                return Ok(Some(message));
            }
            from_seq = match self.deadlines.filter(|it| it.is_past_ttl(seq)) {
                Some(deadlines) => deadlines.run_around(seq).end,
                None => self.skip_aged(seq + 1)?,
            };
        }
        Ok(None)
    }

    /// The newest message of a subject or filter.
    pub(super) fn last(&self, subject: &str) -> Result<Option<StoredMessage>, Error> {
        let newest_seq = match subject::is_literal(subject.as_bytes()) {
            true => self.store.last_for(subject.as_bytes()),
            false => self.store.last_matching(&filter(subject), u64::MAX),
        };
        let Some(seq) = newest_seq else {
            return Ok(None);
        };
        match self.get(seq)? {
            Some(message) => Ok(Some(message)),
            None => self.last_before(&filter(subject), seq),
        }
    }

    /// How many messages at or after `from_seq` match. Of the expired ones, only the oldest are left out.
    pub(super) fn count(&self, filters: &Filters, from_seq: u64) -> Result<u64, Error> {
        Ok(self
            .store
            .count_matching(filters, self.skip_aged(from_seq)?))
    }

    /// The last sequence at or before `up_to_seq` of each matching subject, ascending. `None` if the store has more
    /// than `subjects_max` such subjects.
    pub(super) fn last_per_subject(
        &self,
        filters: &Filters,
        up_to_seq: u64,
        subjects_max: usize,
    ) -> Result<Option<Vec<u64>>, Error> {
        let newest = self.store.last_per_subject(filters, up_to_seq);
        if newest.len() > subjects_max as u64 {
            return Ok(None);
        }
        let Some(deadlines) = &self.deadlines else {
            return Ok(Some(Vec::from_iter(newest.iter())));
        };
        let aged_below = deadlines.aged_below(self.store)?;
        let mut seqs = Vec::new();
        for seq in newest.iter() {
            let is_aged = seq < aged_below && deadlines.exempt(seq, seq + 1).next().is_none();
            if !is_aged && !deadlines.is_past_ttl(seq) {
                seqs.push(seq);
            } else if let Some(subject) = self.store.subject_of(seq) {
                let own = Filters::one(Bytes::copy_from_slice(subject));
                seqs.extend(self.last_before(&own, seq)?.map(|older| older.seq));
            }
        }
        seqs.sort_unstable();
        Ok(Some(seqs))
    }

    /// The newest matching message before one that has expired.
    fn last_before(
        &self,
        filters: &Filters,
        mut expired_seq: u64,
    ) -> Result<Option<StoredMessage>, Error> {
        let Some(deadlines) = &self.deadlines else {
            return Ok(None);
        };
        loop {
            // If a message has reached `max_age`, so have all before it.
            let up_to_seq = match deadlines.is_past_ttl(expired_seq) {
                true => deadlines.run_around(expired_seq).start.checked_sub(1),
                false => deadlines.exempt(0, expired_seq).next_back(),
            };
            let Some(seq) = up_to_seq.and_then(|it| self.store.last_matching(filters, it)) else {
                return Ok(None);
            };
            if let Some(message) = self.get(seq)? {
                return Ok(Some(message));
            }
            expired_seq = seq;
        }
    }

    /// The first sequence at or after `from_seq` that `max_age` does not remove.
    fn skip_aged(&self, from_seq: u64) -> Result<u64, Error> {
        let Some(deadlines) = &self.deadlines else {
            return Ok(from_seq);
        };
        let aged_below = deadlines.aged_below(self.store)?;
        let exempt_seq = deadlines.exempt(from_seq, aged_below).next();
        Ok(exempt_seq.unwrap_or(aged_below.max(from_seq)))
    }
}
