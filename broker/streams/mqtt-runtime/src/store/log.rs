//! Reads a session store's stream.
//!
//! Each record is a query of its own, so the stream's lock is held only briefly, and not while the disk is read.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use messages::{Error, Filters, MessageStore};
use mqtt::store::log::{IMPORTED, MESSAGES, RETAINED};
use mqtt::store::{Log, Record};
use parking_lot::Mutex;
use replicas::replica::Replica;
use replicas::replica::repair::repair_if_corrupt;

use super::failure::Failure;

pub(crate) struct StreamLog {
    replica: Arc<Replica>,
    /// Those of the last search. The next one often continues it, and then uses the matches that they remember.
    filters: Mutex<Arc<Filters>>,
    /// The first read that failed.
    failure: Mutex<Option<Error>>,
}

impl StreamLog {
    pub(crate) fn new(replica: &Arc<Replica>) -> StreamLog {
        StreamLog {
            replica: replica.clone(),
            filters: Mutex::default(),
            failure: Mutex::default(),
        }
    }

    /// Fails if a read since the last call has returned too little. Nothing that depends on such a read may be used. It
    /// starts the repair of a corrupt record.
    pub(crate) fn check(&self) -> Result<(), Failure> {
        let failure = self.failure.lock().take();
        let check_index = || self.replica.read(|it| it.store().check_index()).err();
        match failure.or_else(check_index) {
            Some(error) => {
                repair_if_corrupt(&self.replica, &error);
                Err(error.into())
            }
            None => Ok(()),
        }
    }

    pub(super) fn query<T>(&self, read: impl Fn(&dyn MessageStore) -> T) -> T {
        self.replica.query(|machine| read(machine.store()))
    }

    fn fail(&self, error: Error) {
        self.failure.lock().get_or_insert(error);
    }

    /// `None` for an empty list, which matches nothing.
    fn filters(&self, patterns: &[Vec<u8>]) -> Option<Arc<Filters>> {
        if patterns.is_empty() {
            return None;
        }
        let mut last = self.filters.lock();
        if last.patterns() != patterns {
            let patterns = patterns.iter().map(|it| Bytes::copy_from_slice(it));
            *last = Arc::new(Filters::new(patterns));
        }
        Some(Arc::clone(&last))
    }

    /// The sequences of the matching records.
    fn search(&self, patterns: &[Vec<u8>], mut seqs: Range<u64>) -> impl Iterator<Item = u64> {
        let filters = self.filters(patterns);
        std::iter::from_fn(move || {
            let filters = filters.as_ref().filter(|_| !seqs.is_empty())?;
            let next = self.query(|store| store.try_next_matching(filters, seqs.start));
            let next = next.map_err(|error| self.fail(error)).ok()?;
            let seq = next.filter(|seq| *seq < seqs.end)?;
            seqs.start = seq + 1;
            Some(seq)
        })
    }

    /// Whether a corrupt record has a message of which no replica has a copy. Sessions and notes are never skipped, because
    /// the messages that wait for them would be removed too.
    fn is_lost_message(&self, seq: u64) -> bool {
        self.replica.query(|machine| {
            let store = machine.store();
            let is_message = store.subject_of(seq).is_some_and(|subject| {
                let prefixes = [MESSAGES, RETAINED, IMPORTED];
                prefixes.iter().any(|it| subject.starts_with(it.as_bytes()))
            });
            is_message && (machine.config().num_replicas <= 1 || store.is_given_up(seq))
        })
    }
}

impl Log for StreamLog {
    fn last_seq(&self) -> u64 {
        self.replica.read(|machine| machine.store().last_seq())
    }

    fn get(&self, seq: u64) -> Option<Record> {
        match self.query(|store| store.get(seq)) {
            Ok(message) => message.map(|it| Record {
                seq,
                payload: it.payload,
            }),
            Err(error) if error.corrupt_seq() == Some(seq) && self.is_lost_message(seq) => {
                let account = self.replica.account();
                tracing::error!(
                    account,
                    seq,
                    "skipping a corrupt MQTT message: no replica has a copy"
                );
                None
            }
            Err(error) => {
                self.fail(error);
                None
            }
        }
    }

    fn last(&self, subject: &[u8]) -> Option<Record> {
        // A reader beside the store can find a record that is replaced before it is read.
        let mut seq = self.query(|store| store.last_for(subject))?;
        loop {
            if let Some(record) = self.get(seq) {
                return Some(record);
            }
            let last_seq = self.query(|store| store.last_for(subject));
            seq = last_seq.filter(|last_seq| *last_seq > seq)?;
        }
    }

    fn read(
        &self,
        filters: &[Vec<u8>],
        seqs: Range<u64>,
        max_records: usize,
        max_bytes: usize,
    ) -> Vec<Record> {
        let mut records = Vec::new();
        let mut bytes = 0;
        for seq in self.search(filters, seqs) {
            match self.get(seq) {
                Some(record) => {
                    bytes += record.payload.len();
                    records.push(record);
                }
                None if self.failure.lock().is_some() => break,
                None => continue,
            }
            if records.len() >= max_records || bytes >= max_bytes {
                break;
            }
        }
        records
    }

    fn subjects(&self, filters: &[Vec<u8>], seqs: Range<u64>, max: usize) -> Vec<(u64, Bytes)> {
        let with_subject = |seq: u64| {
            let subject = self.query(|store| store.subject_of(seq).map(Bytes::copy_from_slice));
            Some((seq, subject?))
        };
        let found = self.search(filters, seqs).filter_map(with_subject);
        found.take(max).collect()
    }

    fn count(&self, filters: &[Vec<u8>], from_seq: u64) -> u64 {
        let filters = self.filters(filters);
        filters.map_or(0, |it| {
            self.query(|store| store.count_matching(&it, from_seq))
        })
    }
}
