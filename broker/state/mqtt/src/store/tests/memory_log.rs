//! A stream in memory. It counts the records that it returns as work.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use bytes::Bytes;

use crate::store::{Change, Commit, Log, Record};

const OVERHEAD_BYTES: usize = 30;

#[derive(Default)]
pub struct MemoryLog {
    last_seq: u64,
    /// Subjects and payloads.
    records: BTreeMap<u64, (Bytes, Bytes)>,
    by_subject: BTreeMap<Bytes, BTreeSet<u64>>,
    deadlines: BTreeSet<(u64, u64)>,
    pub bytes: u64,
    /// All that was ever put.
    pub written_bytes: u64,
}

impl MemoryLog {
    /// Returns the size of the commit.
    pub fn apply(&mut self, commit: Commit, now_ms: u64) -> usize {
        assert_eq!(commit.after_seq, self.last_seq);
        let is_empty = commit.changes.is_empty();
        let mut bytes = 0;
        for change in commit.changes {
            match change {
                Change::Put {
                    subject,
                    payload,
                    replaces,
                    ttl_seconds,
                } => {
                    assert!(subject::is_valid_publish(&subject));
                    assert!(subject.len() <= usize::from(u16::MAX));
                    if replaces {
                        self.clear(&subject, u64::MAX);
                    }
                    self.last_seq += 1;
                    let seq = self.last_seq;
                    let deadline = ttl_seconds.map(|it| now_ms + u64::from(it) * 1000);
                    self.deadlines.extend(deadline.map(|at| (at, seq)));
                    let size = OVERHEAD_BYTES + subject.len() + payload.len();
                    bytes += size;
                    self.bytes += size as u64;
                    self.by_subject
                        .entry(subject.clone())
                        .or_default()
                        .insert(seq);
                    self.records.insert(seq, (subject, payload));
                }
                Change::Clear {
                    subject,
                    before_seq,
                } => self.clear(&subject, before_seq),
                Change::Remove(seqs) => seqs.for_each(|seq| self.remove(seq)),
            }
        }
        assert_eq!(is_empty, bytes == 0);
        self.written_bytes += bytes as u64;
        bytes
    }

    pub fn expire(&mut self, now_ms: u64) {
        while let Some(&(at, seq)) = self.deadlines.first()
            && at <= now_ms
        {
            self.deadlines.pop_first();
            self.remove(seq);
        }
    }

    /// Changes the payload of one record.
    pub fn spoil(&mut self, index: usize, spoil: impl Fn(&[u8]) -> Vec<u8>) {
        let index = index % self.records.len();
        let (_, payload) = self.records.values_mut().nth(index).unwrap();
        *payload = spoil(payload).into();
    }

    fn clear(&mut self, subject: &[u8], before_seq: u64) {
        let seqs = self.by_subject.get(subject).into_iter();
        let seqs = Vec::from_iter(seqs.flat_map(|it| it.range(..before_seq)).copied());
        seqs.into_iter().for_each(|seq| self.remove(seq));
    }

    fn remove(&mut self, seq: u64) {
        if let Some((subject, payload)) = self.records.remove(&seq) {
            self.bytes -= (OVERHEAD_BYTES + subject.len() + payload.len()) as u64;
            self.by_subject.get_mut(&subject).unwrap().remove(&seq);
        }
    }

    fn matching(&self, filters: &[Vec<u8>], seqs: Range<u64>, max: usize) -> Vec<u64> {
        assert!(!filters.is_empty() && seqs.start <= seqs.end);
        let mut found = BTreeSet::new();
        for filter in filters {
            if subject::is_literal(filter) {
                let all = self.by_subject.get(&filter[..]).into_iter();
                found.extend(all.flat_map(|it| it.range(seqs.clone())).take(max));
            } else {
                let all = self.records.range(seqs.clone());
                let all = all.filter(|(_, (subject, _))| subject::matches(filter, subject));
                found.extend(all.map(|(seq, _)| *seq).take(max));
            }
        }
        found.into_iter().take(max).collect()
    }
}

impl Log for MemoryLog {
    fn last_seq(&self) -> u64 {
        self.last_seq
    }

    fn get(&self, seq: u64) -> Option<Record> {
        subject::work::add(1);
        let payload = self.records.get(&seq)?.1.clone();
        Some(Record { seq, payload })
    }

    fn last(&self, subject: &[u8]) -> Option<Record> {
        self.get(*self.by_subject.get(subject)?.last()?)
    }

    fn read(
        &self,
        filters: &[Vec<u8>],
        seqs: Range<u64>,
        max_records: usize,
        max_bytes: usize,
    ) -> Vec<Record> {
        let mut bytes = 0;
        let seqs = self.matching(filters, seqs, max_records).into_iter();
        let records = seqs.filter_map(|seq| self.get(seq));
        let records = records.take_while(|record| {
            let before = bytes;
            bytes += record.payload.len();
            before < max_bytes
        });
        records.collect()
    }

    fn subjects(&self, filters: &[Vec<u8>], seqs: Range<u64>, max: usize) -> Vec<(u64, Bytes)> {
        let seqs = self.matching(filters, seqs, max).into_iter();
        seqs.map(|seq| (seq, self.records[&seq].0.clone()))
            .collect()
    }

    fn count(&self, filters: &[Vec<u8>], from_seq: u64) -> u64 {
        self.matching(filters, from_seq..u64::MAX, usize::MAX).len() as u64
    }
}
