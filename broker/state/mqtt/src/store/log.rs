//! The stream that holds a store: how the store reads it, how it changes it, and which subjects it uses.

use std::ops::Range;

use bytes::Bytes;

/// Followed by their subject, a run of messages that sessions find through their subscriptions.
pub const MESSAGES: &str = "$MQTT.m.";
/// A message that only the sessions which name it can find.
pub const IMPORTED: &str = "$MQTT.i";
/// Followed by its subject, a retained message.
pub const RETAINED: &str = "$MQTT.r.";
/// Followed by its key, a session or the group of a shared subscription.
pub const SESSIONS: &str = "$MQTT.s.";
/// Followed by its key, the tombstone of an evicted session.
pub const EVICTED: &str = "$MQTT.e.";
/// The notes of one round.
pub const NOTES: &str = "$MQTT.n";
/// The summary of all subscriptions. A stream has it once an import is complete.
pub const INTEREST: &str = "$MQTT.f";

/// A message of the stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    pub seq: u64,
    pub payload: Bytes,
}

/// The applied state of a store's stream. Filters are NATS subjects with wildcards, and may overlap.
///
/// Reads wait for the disk. One that fails returns nothing, and the driver must then discard the store together with every
/// round that it has not committed yet.
pub trait Log {
    /// The highest sequence that was ever used. Every commit up to it is visible in full.
    fn last_seq(&self) -> u64;
    fn get(&self, seq: u64) -> Option<Record>;
    /// The newest record of a literal subject.
    fn last(&self, subject: &[u8]) -> Option<Record>;
    /// The first records in `seqs` that match, in order. It may stop at either limit, but returns one if there is one.
    fn read(
        &self,
        filters: &[Vec<u8>],
        seqs: Range<u64>,
        max_records: usize,
        max_bytes: usize,
    ) -> Vec<Record>;
    /// The sequences and subjects of the first `max` records in `seqs` that match, or of all if there are fewer. It reads
    /// only the index.
    fn subjects(&self, filters: &[Vec<u8>], seqs: Range<u64>, max: usize) -> Vec<(u64, Bytes)>;
    /// How many records from `from_seq` on match.
    fn count(&self, filters: &[Vec<u8>], from_seq: u64) -> u64;
}

/// The changes of one round. They apply in order, and all or none.
#[derive(Debug, Default)]
pub struct Commit {
    /// The stream's last sequence must be this one. Each [`Change::Put`] then takes the next.
    pub after_seq: u64,
    /// Empty if nothing has changed. Otherwise there is at least one put.
    pub changes: Vec<Change>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// Stores a record. No limit, quota or rule of publishing may refuse it.
    Put {
        subject: Bytes,
        payload: Bytes,
        /// It removes the earlier records of its subject.
        replaces: bool,
        /// The stream removes it after so many seconds, at least 1.
        ttl_seconds: Option<u32>,
    },
    /// Removes the records of a literal subject that are below a sequence.
    Clear { subject: Bytes, before_seq: u64 },
    /// Removes those of these records that still exist.
    Remove(Range<u64>),
}

pub(super) fn prefixed(prefix: &str, subject: &[u8]) -> Vec<u8> {
    [prefix.as_bytes(), subject].concat()
}

/// The filters for the records under a prefix that the subject of a [`Filter`](crate::session::Filter) matches.
pub(super) fn matching(prefix: &'static str, filter: &[u8]) -> impl Iterator<Item = Vec<u8>> {
    let filters = std::iter::once(filter).chain(filter.strip_suffix(b".>"));
    filters.map(move |filter| prefixed(prefix, filter))
}

pub fn session_subject(key: u64) -> Vec<u8> {
    format!("{SESSIONS}{key:x}").into_bytes()
}
