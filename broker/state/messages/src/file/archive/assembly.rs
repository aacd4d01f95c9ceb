//! Rebuilds the file of a segment from the shared objects that have its messages.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use storage::encryption::Keys;

use crate::{Compression, Error, StoredMessage};

use super::super::{frames, record};
use super::shared::for_each_record;
use super::{Download, Downloaded, SegmentCopy};

/// A segment that is being rebuilt. Removed messages become zeros.
pub struct Assembly {
    download: Download,
    records: Vec<u8>,
    /// The byte ranges of the live messages that no object has supplied yet.
    missing: BTreeMap<u64, Range<u32>>,
    lost: Vec<StoredMessage>,
}

impl Download {
    pub fn assemble(self) -> Assembly {
        let live = self.records.iter();
        Assembly {
            records: vec![0; self.size_bytes as usize],
            missing: live
                .filter_map(|(range, seq)| Some(((*seq)?, range.clone())))
                .collect(),
            lost: Vec::new(),
            download: self,
        }
    }
}

impl Assembly {
    /// The first message from `from_seq` on that it still lacks.
    pub fn next_missing(&self, from_seq: u64) -> Option<u64> {
        self.missing.range(from_seq..).next().map(|(seq, _)| *seq)
    }

    /// Copies the missing messages from a shared object. Returns false if the object is corrupt.
    pub fn add(&mut self, content: &[u8], keys: Option<&Keys>) -> bool {
        let take = |seq, found: &[u8]| {
            let Some(range) = self.missing.remove(&seq) else {
                return;
            };
            // The index may have lost the size of a corrupt message.
            if range.len() == found.len() {
                self.records[range.start as usize..range.end as usize].copy_from_slice(found);
            }
            if self.download.damaged.binary_search(&seq).is_ok() {
                self.lost
                    .extend(record::decode(Bytes::copy_from_slice(found), seq));
            }
        };
        for_each_record(content, keys, take).is_some()
    }

    /// As [`Download::copy`].
    pub fn copy(mut self) -> Result<SegmentCopy, Error> {
        self.encrypt();
        self.download.copy(&self.records)
    }

    /// As [`Download::restore`].
    pub fn restore(mut self) -> Result<Downloaded, Error> {
        self.encrypt();
        self.download.restore_with(&self.records, self.lost)
    }

    /// Encodes the records like an uncompressed segment file of this store, encrypted if the store has keys.
    fn encrypt(&mut self) {
        let download = &mut self.download;
        download.frames = download.fs.keys().map(|keys| {
            let cuts = frames::cuts_at(0, download.records.iter().map(|(range, _)| range.end));
            let (packed, frames) =
                frames::pack(&self.records, 0, &cuts, 0, Compression::None, Some(keys));
            self.records = packed;
            frames
        });
    }
}
