//! What stays of an archived segment beside the store.

use std::collections::VecDeque;
use std::io;
use std::path::Path;

use storage::format::NewerFormat;
use storage::fs::{FileSystem, read_either_copy};

use crate::Error;

use super::super::codec::{Decoder, checked, put_bytes, put_checksum, put_varint, refuse_newer};
use super::super::segment::means_missing;
use super::super::sidecar::Sidecar;
use super::remains_file;

const MAGIC: &[u8; 8] = b"weirarc1";
const REMAINS_SIZE_BYTES_MAX: u64 = 1 << 30;
/// Archived segments whose times are kept in memory, until nobody asks for them.
const TIMES_MAX: usize = 2;

/// What stays of an archived segment.
pub(in super::super) struct Remains {
    pub(in super::super) index: Sidecar,
    pub(in super::super) times: Vec<i64>,
}

/// Times of messages in archived segments, as they were last asked for.
#[derive(Default)]
pub(in super::super) struct Times {
    /// By block. `None` if a cold read failed, which is then repeated with access to the store.
    whole: VecDeque<(u64, Option<Vec<i64>>)>,
}

pub(super) fn encode_remains(index: &[u8], times: &[i64]) -> Vec<u8> {
    let mut out = MAGIC.to_vec();
    put_bytes(&mut out, index);
    let mut previous = 0;
    for time_ns in times {
        let step = time_ns.wrapping_sub(previous);
        // Small steps in either direction take few bytes.
        put_varint(&mut out, ((step << 1) ^ (step >> 63)) as u64);
        previous = *time_ns;
    }
    put_checksum(&mut out);
    out
}

impl Remains {
    /// Reads them; `None` if they are damaged.
    pub(in super::super) fn read(
        fs: &dyn FileSystem,
        dir: &Path,
        object: &str,
    ) -> io::Result<Option<Self>> {
        let path = dir.join(remains_file(object));
        match read_either_copy(fs, &path, REMAINS_SIZE_BYTES_MAX) {
            Ok(bytes) => Ok(Remains::of(&bytes)?),
            Err(error) if means_missing(&error) => Ok(None),
            Err(error) if error.kind() == io::ErrorKind::InvalidData => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// `None` if they are corrupt.
    pub(super) fn of(bytes: &[u8]) -> Result<Option<Self>, NewerFormat> {
        refuse_newer("archived index", MAGIC, bytes)?;
        let Some((index, times)) = Remains::decode(bytes) else {
            return Ok(None);
        };
        Ok(Sidecar::of(index)?.map(|index| Remains { index, times }))
    }

    /// The encoded index and the times.
    fn decode(bytes: &[u8]) -> Option<(Vec<u8>, Vec<i64>)> {
        let mut from = Decoder {
            rest: checked(bytes)?,
        };
        if from.take(MAGIC.len())? != MAGIC {
            return None;
        }
        let index = from.bytes()?.to_vec();
        let (mut times, mut time_ns) = (Vec::new(), 0i64);
        while !from.rest.is_empty() {
            let step = from.varint()?;
            time_ns = time_ns.wrapping_add((step >> 1) as i64 ^ -((step & 1) as i64));
            times.push(time_ns);
        }
        Some((index, times))
    }
}

impl Times {
    pub(super) fn get(
        &mut self,
        block_id: u64,
        entry: usize,
        read: impl FnOnce() -> io::Result<Option<Vec<i64>>>,
    ) -> Result<Option<i64>, Error> {
        if let Some((_, Some(times))) = self.whole.iter().find(|(id, _)| *id == block_id) {
            return Ok(times.get(entry).copied());
        }
        let Some(times) = read()? else {
            return Ok(None);
        };
        let time_ns = times.get(entry).copied();
        self.insert(block_id, Some(times));
        Ok(time_ns)
    }

    pub(super) fn has(&self, block_id: u64) -> bool {
        self.whole.iter().any(|(id, _)| *id == block_id)
    }

    pub(super) fn insert(&mut self, block_id: u64, times: Option<Vec<i64>>) {
        self.whole.retain(|(id, _)| *id != block_id);
        if self.whole.len() == TIMES_MAX {
            self.whole.pop_front();
        }
        self.whole.push_back((block_id, times));
    }
}
