//! Reads a segment in pieces. Segments are large and mostly unused at startup, and the process may never return memory
//! that it has touched.

use std::io;
use std::ops::Range;

use crate::fs::{File, read_exact_at};

/// Bytes read at once, unless one record is longer.
pub(super) const PIECE_BYTES: usize = 128 << 10;

/// A buffered view of the start of a file, with one range of it in memory.
pub(super) struct Window<'a> {
    file: &'a dyn File,
    len: usize,
    start: usize,
    bytes: Vec<u8>,
}

impl<'a> Window<'a> {
    pub(super) fn new(file: &'a dyn File, len: usize) -> Window<'a> {
        Window {
            file,
            len,
            start: 0,
            bytes: Vec::new(),
        }
    }

    /// How many bytes there are.
    pub(super) fn len(&self) -> usize {
        self.len
    }

    /// The `len` bytes from `at` on, or as many as there are. Forward access is fast.
    pub(super) fn get(&mut self, at: usize, len: usize) -> io::Result<&[u8]> {
        let at = at.min(self.len);
        let len = len.min(self.len - at);
        if at < self.start || at + len > self.start + self.bytes.len() {
            let piece = len.max(PIECE_BYTES).min(self.len - at);
            self.bytes.resize(piece, 0);
            self.start = at;
            read_exact_at(self.file, &mut self.bytes, at as u64)?;
        }
        Ok(&self.bytes[at - self.start..][..len])
    }
}

/// Writes a stretch of a file once more.
pub(super) fn rewrite(file: &dyn File, stretch: Range<u32>) -> io::Result<()> {
    let end = stretch.end as usize;
    let mut bytes = Window::new(file, end);
    for start in (stretch.start as usize..end).step_by(PIECE_BYTES) {
        file.write_all_at(bytes.get(start, PIECE_BYTES)?, start as u64)?;
    }
    Ok(())
}
