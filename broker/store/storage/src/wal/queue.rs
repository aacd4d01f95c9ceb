//! The queue of records that wait to be written.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;

use super::group::{Place, Releases};
use super::record::{Body, Header, Kind, record_len};
use super::{Error, GroupId};
use crate::encryption::Keys;

/// Called once, when it is known whether the record is durable.
pub(super) type Done = Box<dyn FnOnce(Result<(), Error>) + Send>;

/// Values queued without a commit of their own start one when this many bytes wait.
const LAZY_LIMIT_BYTES: u64 = 1 << 20;

/// Lists that are reused for each batch free their capacity beyond this.
pub(super) const KEEP_RECORDS: usize = 256;

/// A record on its way to the disk.
pub(super) struct Pending {
    pub kind: Kind,
    pub key: u8,
    pub group: GroupId,
    pub index: u64,
    pub body: Body,
    /// Length of the body as it will be written.
    pub stored_len: usize,
    /// Distinguishes this record from others with the same index.
    pub ticket: u32,
    pub releases: Releases,
    /// Where the entry was copied from, if it was.
    pub from: Option<Place>,
    pub done: Option<Done>,
    /// Whether its batch is fsynced under every sync policy.
    pub is_synced: bool,
}

/// One group commit.
pub(super) struct Batch {
    pub bytes: u64,
    /// When the batch's first record was queued.
    pub since: Duration,
}

/// An entry as readers get it, and as it is written.
pub(super) struct NewEntry {
    pub plain: Bytes,
    pub body: Body,
}

#[derive(Default)]
pub(super) struct Queue {
    records: VecDeque<Pending>,
    /// Encoded size of what is queued or being written.
    bytes: u64,
    since: Duration,
    /// Whether a caller waits for the next commit.
    urgent: bool,
    tickets: u32,
}

impl NewEntry {
    pub(super) fn new(keys: Option<&Keys>, group: GroupId, index: u64, plain: Bytes) -> NewEntry {
        let header = Pending::new(Kind::Entry, group, index).header(0);
        let body = Body::prepare(keys, &header, plain.clone());
        NewEntry { plain, body }
    }
}

impl Pending {
    pub(super) fn new(kind: Kind, group: GroupId, index: u64) -> Pending {
        Pending {
            kind,
            key: 0,
            group,
            index,
            body: Body::Plain(Bytes::new()),
            stored_len: 0,
            ticket: 0,
            releases: Releases::default(),
            from: None,
            done: None,
            is_synced: false,
        }
    }

    /// The record's header, without the body's length and checksum, which encoding fills in.
    pub(super) fn header(&self, synced_to: u32) -> Header {
        Header {
            kind: self.kind,
            key: self.key,
            is_encrypted: false,
            group: self.group,
            index: self.index,
            body_len: 0,
            body_crc: 0,
            synced_to,
        }
    }

    pub(super) fn encoded_len(&self) -> u64 {
        record_len(self.stored_len) as u64
    }
}

impl Queue {
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(super) fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    /// The size of the next record with its companions.
    pub(super) fn front_bytes(&self) -> u64 {
        self.unit_at(0).map_or(0, |(_, bytes)| bytes)
    }

    /// The count and size of a record and its companions.
    fn unit_at(&self, at: usize) -> Option<(usize, u64)> {
        let first = self.records.get(at)?;
        let count = 1 + first.kind.companions(first.key);
        let unit = self.records.range(at..at + count);
        Some((count, unit.map(Pending::encoded_len).sum()))
    }

    pub(super) fn last_mut(&mut self) -> Option<&mut Pending> {
        self.records.back_mut()
    }

    pub(super) fn is_urgent(&self) -> bool {
        self.urgent
    }

    /// The ticket for the next record. Tickets wrap after 2^32 records, by which time no old one is left.
    pub(super) fn ticket(&mut self) -> u32 {
        self.tickets = self.tickets.wrapping_add(1);
        self.tickets
    }

    pub(super) fn push(&mut self, record: Pending, now: impl FnOnce() -> Duration) {
        if self.records.is_empty() {
            self.since = now();
        }
        self.bytes += record.encoded_len();
        self.records.push_back(record);
    }

    /// Requests a commit. Returns `true` if none had been requested yet.
    pub(super) fn hurry(&mut self) -> bool {
        !std::mem::replace(&mut self.urgent, true)
    }

    /// As [`Queue::hurry`], but only when much is waiting.
    pub(super) fn hurry_if_long(&mut self) -> bool {
        self.bytes > LAZY_LIMIT_BYTES && self.hurry()
    }

    /// Moves records from the front to `taken`, up to `limit` bytes (but at least one) and `room` bytes.
    pub(super) fn take(
        &mut self,
        limit: u64,
        room: u64,
        taken: &mut Vec<Pending>,
        now: impl FnOnce() -> Duration,
    ) -> Option<Batch> {
        let mut bytes = 0;
        let mut count = 0;
        while let Some((unit_count, unit_bytes)) = self.unit_at(count) {
            let total = bytes + unit_bytes;
            if total > room || (count > 0 && total > limit) {
                break;
            }
            bytes = total;
            count += unit_count;
        }
        if count == 0 {
            self.urgent = !self.records.is_empty();
            return None;
        }
        taken.extend(self.records.drain(..count));
        let since = self.since;
        self.urgent = !self.records.is_empty();
        match self.urgent {
            true => self.since = now(),
            false => self.records.shrink_to(KEEP_RECORDS),
        }
        Some(Batch { bytes, since })
    }

    /// The bytes of a batch were written.
    pub(super) fn written(&mut self, bytes: u64) {
        self.bytes -= bytes;
    }

    /// Gives up everything that waits.
    pub(super) fn abandon(&mut self) -> Vec<Pending> {
        self.bytes = 0;
        self.urgent = false;
        std::mem::take(&mut self.records).into()
    }
}
