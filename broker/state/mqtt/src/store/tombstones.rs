//! Remembers the sessions that a full share has ended, so that their devices can be told why.

use std::collections::BTreeMap;

use super::log::{EVICTED, Log, prefixed};
use super::record::{FORMAT, Key};
use super::writer::Writer;

/// Beyond this number, or a sixteenth of the store's share, the oldest are forgotten.
const MAX_TOMBSTONES: u64 = 65_536;
/// About the storage of one, and also its memory.
const TOMBSTONE_BYTES: u64 = 64;

/// Each is a record whose subject has the session's key.
#[derive(Default)]
pub(super) struct Tombstones {
    seqs: BTreeMap<Key, u64>,
    keys: BTreeMap<u64, Key>,
}

impl Tombstones {
    /// Reads only the log's index.
    pub fn load(log: &dyn Log) -> Tombstones {
        let parse = |subject: &[u8]| {
            let digits = subject.strip_prefix(EVICTED.as_bytes())?;
            Key::from_str_radix(str::from_utf8(digits).ok()?, 16).ok()
        };
        let filters = [prefixed(EVICTED, b"*")];
        let found = log.subjects(&filters, 1..log.last_seq() + 1, MAX_TOMBSTONES as usize);
        let keys = found
            .iter()
            .filter_map(|(seq, subject)| Some((*seq, parse(subject)?)));
        let keys = BTreeMap::from_iter(keys);
        Tombstones {
            seqs: keys.iter().map(|(seq, key)| (*key, *seq)).collect(),
            keys,
        }
    }

    pub fn memory_bytes(&self) -> usize {
        TOMBSTONE_BYTES as usize * self.keys.len()
    }

    pub fn add(&mut self, key: Key, share_bytes: u64, writer: &mut Writer) {
        self.take(key, writer);
        let max = MAX_TOMBSTONES.min(share_bytes / 16 / TOMBSTONE_BYTES);
        // Two at a time, so that they shrink after the share has.
        for _ in 0..2 {
            if self.keys.len() as u64 >= max
                && let Some(&oldest) = self.keys.values().next()
            {
                self.take(oldest, writer);
            }
        }
        let seq = writer.put(format!("{EVICTED}{key:x}"), vec![FORMAT], false, None);
        self.seqs.insert(key, seq);
        self.keys.insert(seq, key);
    }

    /// Removes the tombstone of a session. False if it has none.
    pub fn take(&mut self, key: Key, writer: &mut Writer) -> bool {
        let Some(seq) = self.seqs.remove(&key) else {
            return false;
        };
        self.keys.remove(&seq);
        writer.remove(seq);
        true
    }
}
