//! Reuses the buffers of large reads.
//!
//! A new buffer has to be zeroed before a read can fill it. Under a memory limit, it also costs a page fault for every
//! 4 KiB.

use std::collections::VecDeque;
use std::mem;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;

/// The allocator reuses smaller buffers, which are also in the processor's cache.
const BUFFER_BYTES_MIN: usize = 32 << 10;
/// The limit of all spare buffers together.
const SPARE_BYTES_MAX: usize = 4 << 20;

/// The read buffers that no message refers to any more.
pub(super) struct Spares {
    limit_bytes: usize,
    /// The latest last. Each keeps its length and content.
    buffers: Mutex<VecDeque<Vec<u8>>>,
}

/// Becomes a spare buffer when it is dropped.
struct InUse {
    buffer: Vec<u8>,
    spares: Arc<Spares>,
}

impl Spares {
    pub(super) fn new(limit_bytes: usize) -> Arc<Spares> {
        Arc::new(Spares {
            limit_bytes: limit_bytes.min(SPARE_BYTES_MAX),
            buffers: Mutex::default(),
        })
    }

    fn keeps(&self, size_bytes: usize) -> bool {
        (BUFFER_BYTES_MIN..=self.limit_bytes).contains(&size_bytes)
    }

    /// A buffer of this length. It may hold what was read for any store, so the caller must cut off what it does not fill.
    pub(super) fn take(&self, len: usize) -> Vec<u8> {
        let spare = self.keeps(len).then(|| {
            let mut buffers = self.buffers.lock();
            let fits = |buffer: &Vec<u8>| (len..=len + len / 8).contains(&buffer.capacity());
            let index = buffers.iter().rposition(fits)?;
            buffers.remove(index)
        });
        let mut buffer = spare.flatten().unwrap_or_else(|| vec![0; len]);
        buffer.resize(len, 0);
        buffer
    }

    /// The content of a buffer, which returns here when its last slice is dropped.
    pub(super) fn share(self: &Arc<Self>, buffer: Vec<u8>) -> Bytes {
        if !self.keeps(buffer.capacity()) {
            return buffer.into();
        }
        let spares = self.clone();
        Bytes::from_owner(InUse { buffer, spares })
    }

    /// Frees all spare buffers, and returns their size.
    pub(super) fn clear(&self) -> usize {
        let buffers = mem::take(&mut *self.buffers.lock());
        size_of_all(&buffers)
    }

    fn put(&self, buffer: Vec<u8>) {
        let mut removed = Vec::new();
        let mut buffers = self.buffers.lock();
        buffers.push_back(buffer);
        while size_of_all(&buffers) > self.limit_bytes {
            removed.extend(buffers.pop_front());
        }
        // Freeing may take a system call, so the lock is released first.
        drop(buffers);
        drop(removed);
    }
}

fn size_of_all(buffers: &VecDeque<Vec<u8>>) -> usize {
    buffers.iter().map(Vec::capacity).sum()
}

impl AsRef<[u8]> for InUse {
    fn as_ref(&self) -> &[u8] {
        &self.buffer
    }
}

impl Drop for InUse {
    fn drop(&mut self) {
        self.spares.put(mem::take(&mut self.buffer));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_buffer_is_reused_once_its_last_slice_is_dropped() {
        let spares = Spares::new(usize::MAX);
        let slice = spares.share(vec![7; 100_000]).slice(..10);
        assert_eq!(spares.take(100_000), vec![0; 100_000]);
        drop(slice);
        assert_eq!(spares.take(50_000), vec![0; 50_000]);
        assert_eq!(spares.take(95_000), vec![7; 95_000]);
        assert_eq!(spares.clear(), 0);
    }

    #[test]
    fn spare_buffers_are_bounded() {
        let spares = Spares::new(1 << 20);
        for len in [100, 256 << 10, 2 << 20] {
            (0..10).for_each(|_| drop(spares.share(vec![0; len])));
        }
        assert_eq!(spares.clear(), 1 << 20);
    }
}
