//! Removes the messages that no session needs any more. Only those are examined that a claim or a pin has released.

use super::claims::Release;
use super::log::{IMPORTED, Log, MESSAGES, matching};
use super::{READ_STEPS, Store};

/// The sessions that have made progress release messages at each tick, and when so much has been written, or a sixteenth of
/// the store's share.
const REFRESH_BYTES: u64 = 4 << 20;
/// A session with many claims releases less often: this many of them delay it by a millisecond.
const CLAIMS_PER_MS: usize = 10;
/// The work that a round spends on each of the two steps. It exceeds the messages that a round can store.
const ROUND_STEPS: usize = 32_768;
/// The records that are examined for one release before the next has its turn.
const TURN_RECORDS: usize = 4096;

impl Store {
    pub(super) fn refresh_stale(&mut self, is_tick: bool) {
        let max_bytes = REFRESH_BYTES.min(self.resources.share_bytes / 16);
        self.unrefreshed_bytes += self.writer.bytes as u64;
        if is_tick || self.unrefreshed_bytes >= max_bytes {
            self.unrefreshed_bytes = 0;
            self.due_refreshes = self.changes.stale.len();
        }
        let max_steps = self.steps + ROUND_STEPS;
        while self.due_refreshes > 0 && self.steps < max_steps {
            self.due_refreshes -= 1;
            let key = self.changes.stale.pop_front();
            let Some(loaded) = key.and_then(|key| self.sessions.get_mut(&key)) else {
                continue;
            };
            let pause_ms = (loaded.footprint.claims.len() / CLAIMS_PER_MS) as u64;
            let key = loaded.key;
            if loaded.is_present && self.now_ms < loaded.refreshed_ms + pause_ms {
                self.changes.stale.push_back(key);
            } else if std::mem::take(&mut loaded.is_stale) && loaded.is_present {
                loaded.shrink();
                // Otherwise every later note would repeat them.
                if !loaded.session.progress.subscribed.is_empty() {
                    self.changes.save(loaded);
                }
                self.refresh(key);
            }
        }
    }

    /// Every session that has gained a message in this round must have claimed or pinned it.
    pub(super) fn remove_released(&mut self, log: &dyn Log) {
        if self.rebuild.is_some() {
            return;
        }
        let mut unfinished = Vec::new();
        let max_steps = self.steps + ROUND_STEPS;
        let max_bytes = self.writer.bytes + self.round_bytes() / 2;
        while self.steps < max_steps
            && self.writer.bytes < max_bytes
            && let Some(mut release) = self.index.claims.releases.pop()
        {
            self.examine(log, &mut release, max_bytes);
            if release.seqs.is_empty() {
                continue;
            }
            match release.seqs.start > self.writer.applied_seq {
                true => unfinished.push(release),
                false => self.index.claims.releases.push(release),
            }
        }
        for release in unfinished {
            self.index.claims.releases.push(release);
        }
    }

    /// Removes what it can of the first records of a release, and leaves the others in it.
    fn examine(&mut self, log: &dyn Log, release: &mut Release, max_bytes: usize) {
        let seqs = &mut release.seqs;
        seqs.end = seqs.end.min(self.writer.next_seq());
        let applied = seqs.start..seqs.end.min(self.writer.applied_seq + 1);
        if applied.is_empty() {
            return;
        }
        let filters = match release.filters.as_slice() {
            [] => vec![b">".to_vec()],
            filters => Vec::from_iter(filters.iter().flat_map(|it| matching(MESSAGES, it))),
        };
        let found = log.subjects(&filters, applied.clone(), TURN_RECORDS);
        self.steps += READ_STEPS + filters.len() + found.len();
        let max_steps = self.steps + ROUND_STEPS;
        subject::work::add(found.len());
        let claims = &self.index.claims;
        let mut last: Option<(&[u8], Option<u64>)> = None;
        for (seq, subject) in &found {
            if self.writer.bytes >= max_bytes || self.steps >= max_steps {
                return;
            }
            seqs.start = seq + 1;
            let is_needed = match subject.strip_prefix(MESSAGES.as_bytes()) {
                Some(subject) => {
                    last.take_if(|(known, _)| *known != subject);
                    let (_, first) = last.get_or_insert_with(|| {
                        self.steps += claims.lookup_steps();
                        (subject, claims.first_claimed(subject))
                    });
                    first.is_some_and(|first| first <= *seq)
                }
                None => subject != IMPORTED,
            };
            if !is_needed && !claims.is_pinned(*seq) {
                self.writer.remove(*seq);
            }
        }
        if found.len() < TURN_RECORDS {
            seqs.start = applied.end;
        }
    }
}
