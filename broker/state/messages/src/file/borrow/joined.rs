//! Shows a segment with borrowed payloads as the plain file that it would otherwise be.

use std::io;
use std::sync::Arc;

use parking_lot::RwLock;
use storage::fs::File;

use super::map::Map;
use crate::file::read_only::Source;

/// A read-only view that never reports end of file. Bytes that a truncated file lacks read as zeros, which fail their
/// record's checksum.
pub(super) struct Joined {
    pub own: Arc<dyn File>,
    /// The segment's links when the view was opened. They cover every record written until then.
    pub links: Vec<Arc<dyn File>>,
    pub map: Arc<RwLock<Map>>,
}

impl Joined {
    /// Splits a read into one read per underlying file.
    fn pieces<'a>(
        &self,
        mut buf: &'a mut [u8],
        mut offset: u64,
    ) -> impl Iterator<Item = (Option<&Arc<dyn File>>, &'a mut [u8], u64)> {
        std::iter::from_fn(move || {
            let piece = self.map.read().piece_at(offset);
            let len = piece.len.min(buf.len() as u64);
            let part = buf.split_off_mut(..len as usize).filter(|_| len > 0)?;
            offset += len;
            let file = piece
                .link
                .map_or(Some(&self.own), |link| self.links.get(link));
            Some((file, part, piece.offset))
        })
    }
}

impl Source for Joined {
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        for (file, part, offset) in self.pieces(buf, offset) {
            let len = file.map_or(Ok(0), |file| file.read_at(part, offset))?;
            part[len..].fill(0);
        }
        Ok(buf.len())
    }

    fn read_cached_at(&self, buf: &mut [u8], offset: u64) -> bool {
        self.pieces(buf, offset)
            .all(|(file, part, offset)| file.is_some_and(|file| file.read_cached_at(part, offset)))
    }

    fn len(&self) -> io::Result<u64> {
        Ok(u64::MAX)
    }
}
