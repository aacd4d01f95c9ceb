//! Rebuilds the file of a segment from the shared objects that have its messages.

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
    lost: Vec<StoredMessage>,
}

impl Download {
    pub fn assemble(self) -> Assembly {
        Assembly {
            records: vec![0; self.size_bytes as usize],
            lost: Vec::new(),
            download: self,
        }
    }
}

impl Assembly {
    /// The first message from `from_seq` on that it still lacks.
    pub fn next_missing(&self, from_seq: u64) -> Option<u64> {
        let missing = &self.download.missing;
        let at = missing.partition_point(|(seq, _)| *seq < from_seq);
        missing.get(at).map(|(seq, _)| *seq)
    }

    /// Copies the missing messages from a shared object. Returns false if the object is corrupt.
    pub fn add(&mut self, content: &[u8], keys: Option<&Keys>) -> bool {
        let missing = &mut self.download.missing;
        let mut is_missing = vec![true; missing.len()];
        let take = |seq: u64, found: &[u8]| {
            let at = missing.binary_search_by_key(&seq, |it| it.0).ok();
            let Some(at) = at.filter(|at| std::mem::take(&mut is_missing[*at])) else {
                return;
            };
            let range = &missing[at].1;
            // The index may have lost the size of a corrupt message.
            if range.len() == found.len() {
                self.records[range.start as usize..range.end as usize].copy_from_slice(found);
            }
            if self.download.damaged.binary_search(&seq).is_ok() {
                self.lost
                    .extend(record::decode(Bytes::copy_from_slice(found), seq));
            }
        };
        let is_intact = for_each_record(content, keys, take).is_some();
        let mut is_missing = is_missing.into_iter();
        missing.retain(|_| is_missing.next() == Some(true));
        missing.shrink_to_fit();
        is_intact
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
            let cuts = &download.cuts;
            let (packed, frames) =
                frames::pack(&self.records, 0, cuts, 0, Compression::None, Some(keys));
            self.records = packed;
            frames
        });
    }
}
