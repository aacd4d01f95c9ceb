//! The local file that keeps the index and timestamps of an archived segment.

use std::io;
use std::path::Path;

use storage::format::NewerFormat;
use storage::fs::{FileSystem, read_either_copy};

use super::super::codec::{Decoder, checked, put_varint, refuse_newer};
use super::super::segment::means_missing;
use super::super::sidecar::Sidecar;
use super::remains_file;

const MAGIC: &[u8; 8] = b"weirarc1";
const REMAINS_SIZE_BYTES_MAX: u64 = 1 << 30;

/// The index and timestamps of an archived segment.
pub(in super::super) struct Remains {
    pub(in super::super) index: Sidecar,
    pub(in super::super) times: Vec<i64>,
}

pub(super) fn encode_remains(index: &[u8], times: &[i64]) -> Vec<u8> {
    let (head, tail) = envelope(index, times);
    [head.as_slice(), index, tail.as_slice()].concat()
}

/// The bytes of the file before and after the index.
pub(super) fn envelope(index: &[u8], times: &[i64]) -> (Vec<u8>, Vec<u8>) {
    let (mut head, mut tail) = (MAGIC.to_vec(), Vec::new());
    put_varint(&mut head, index.len() as u64);
    let mut previous = 0;
    for time_ns in times {
        let step = time_ns.wrapping_sub(previous);
        // Zigzag encoding keeps small positive and negative deltas short.
        put_varint(&mut tail, ((step << 1) ^ (step >> 63)) as u64);
        previous = *time_ns;
    }
    let mut crc = crc32fast::Hasher::new();
    for part in [head.as_slice(), index, tail.as_slice()] {
        crc.update(part);
    }
    tail.extend_from_slice(&crc.finalize().to_le_bytes());
    (head, tail)
}

impl Remains {
    /// Reads the file. Returns `None` if it is corrupt.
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

    /// Parses the file's content. Returns `None` if it is corrupt.
    pub(super) fn of(bytes: &[u8]) -> Result<Option<Self>, NewerFormat> {
        refuse_newer("archived index", MAGIC, bytes)?;
        let Some((index, times)) = Remains::decode(bytes) else {
            return Ok(None);
        };
        Ok(Sidecar::of(index)?.map(|index| Remains { index, times }))
    }

    /// The encoded index and the times.
    fn decode(bytes: &[u8]) -> Option<(Vec<u8>, Vec<i64>)> {
        let mut from = Decoder::new(checked(bytes)?);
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
