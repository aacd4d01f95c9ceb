//! Reads one message from a part of a shared object.
//!
//! An object has no index. Without compression, the sizes in the local index bound the message's position: each removed
//! message before it may or may not be in the object.

use std::ops::Range;

use bytes::Bytes;
use storage::encryption::Keys;

use crate::store::Records;
use crate::{Error, StoredMessage};

use super::super::record::{self, Head};
use super::super::{FileStore, frames};

/// The heads and the encryption of frames take less than their content divided by this, plus the constant.
const CONTENT_PER_OVERHEAD: u64 = 128;
const OVERHEAD_BYTES: u64 = 512;

/// The part of an object that has the frame of one message.
pub struct Excerpt {
    /// It may reach beyond the object's end.
    pub range: Range<u64>,
    seq: u64,
    time_ns: i64,
    size_bytes: usize,
}

pub(super) fn plan(store: &FileStore, first_seq: u64, seq: u64) -> Result<Option<Excerpt>, Error> {
    let index = &store.index;
    let first_seq = index
        .live
        .next(first_seq)
        .map_or(seq, |first| first.min(seq));
    let (Some(first), Some(found)) = (index.locate(first_seq)?, index.locate(seq)?) else {
        return Ok(None);
    };
    let (mut distance, mut removed) = (u64::from(found.offset), 0);
    let blocks = first.at.block..=found.at.block;
    for (at, block) in blocks.map(|at| (at, &index.blocks[at])) {
        let record_bytes = u64::from(block.end_offset);
        distance += if at < found.at.block { record_bytes } else { 0 };
        removed += record_bytes - u64::from(block.live_bytes);
    }
    distance -= u64::from(first.offset);
    let margin = removed + u64::from(frames::CONTENT_SIZE_BYTES);
    let end = distance + u64::from(found.size_bytes) + margin;
    Ok(Some(Excerpt {
        range: distance.saturating_sub(margin)..end + end / CONTENT_PER_OVERHEAD + OVERHEAD_BYTES,
        seq,
        time_ns: store.records.time(index, found)?,
        size_bytes: found.size_bytes as usize,
    }))
}

impl Excerpt {
    /// Finds the message in the bytes of the range.
    pub fn message(&self, bytes: &[u8], keys: Option<&Keys>) -> Option<StoredMessage> {
        frames::unpack_part(bytes, keys).find_map(|records| {
            let mut rest = Bytes::from(records);
            loop {
                let head = Head::parse(&rest)?;
                let one = rest.split_to(head.size);
                if (head.seq, head.time_ns, head.size) == (self.seq, self.time_ns, self.size_bytes)
                {
                    return record::is_intact(&one).then(|| record::decode(one, self.seq))?;
                }
            }
        })
    }
}
