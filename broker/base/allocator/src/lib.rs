//! The broker's allocator: mimalloc, fitted to the memory limit.
//!
//! Freed memory stays resident until mimalloc purges it, by default a second later. In that time a busy broker frees
//! more than a small container has to spare.
//!
//! `.cargo/config.toml` builds mimalloc without its large pages. Each thread would keep one of 4 MiB for every size of
//! buffer from 84 to 512 KiB.

use std::alloc::{GlobalAlloc, Layout};
use std::ffi::{c_int, c_long, c_void};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use mimalloc::MiMalloc;

/// `mi_option_purge_delay` of `mimalloc.h`, in milliseconds.
const PURGE_DELAY: c_int = 15;
const DEFAULT_DELAY_MS: u64 = 1000;
/// Each millisecond of the delay takes this much of the memory limit: 4 ms at 256 MiB.
const LIMIT_PER_MS_BYTES: u64 = 64 << 20;
/// A block of the memory limit divided by this is purged as it is freed. mimalloc checks the delay only when a thread
/// releases a page of small blocks, so a dead copy of a segment could otherwise stay resident.
const LIMIT_PER_HUGE_BLOCK: u64 = 64;
/// Above the default `max_payload`, so that the buffers of ordinary messages are reused.
const HUGE_BLOCK_BYTES_MIN: usize = 4 << 20;

static HUGE_BLOCK_BYTES: AtomicUsize = AtomicUsize::new(usize::MAX);

// SAFETY: the signatures are those of `mimalloc.h`. The functions take no pointers, and ignore an unknown option.
#[expect(unsafe_code, reason = "the mimalloc crate has no wrapper for them")]
unsafe extern "C" {
    safe fn mi_malloc(size: usize) -> *mut c_void;
    safe fn mi_collect(force: bool);
    safe fn mi_option_set_default(option: c_int, value: c_long);
    #[cfg(test)]
    safe fn mi_option_get(option: c_int) -> c_long;
    #[cfg(test)]
    safe fn mi_good_size(size: usize) -> usize;
}

/// [`MiMalloc`] requests every block with an explicit alignment. For most sizes that takes a slow path and pads the
/// block, although all blocks are aligned to a word.
pub struct Allocator;

// SAFETY: every block comes from mimalloc with at least the requested alignment. It frees and resizes blocks regardless
// of the function that allocated them.
#[expect(unsafe_code, reason = "the trait is unsafe")]
unsafe impl GlobalAlloc for Allocator {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        match layout.align() <= size_of::<usize>() {
            true => mi_malloc(layout.size()).cast(),
            false => unsafe { MiMalloc.alloc(layout) },
        }
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        unsafe { MiMalloc.alloc_zeroed(layout) }
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        unsafe { MiMalloc.dealloc(block, layout) }
        purge_if_huge(layout);
    }

    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        let resized = unsafe { MiMalloc.realloc(block, layout, size) };
        if resized != block {
            purge_if_huge(layout);
        }
        resized
    }
}

#[inline]
fn purge_if_huge(freed: Layout) {
    if freed.size() >= HUGE_BLOCK_BYTES_MIN && freed.size() >= HUGE_BLOCK_BYTES.load(Relaxed) {
        mi_collect(true);
    }
}

/// Shortens the purge delay for a small limit, unless `MIMALLOC_PURGE_DELAY` sets it. Call it before starting threads.
pub fn fit_to_limit(limit_bytes: u64) {
    let delay_ms = (limit_bytes / LIMIT_PER_MS_BYTES).min(DEFAULT_DELAY_MS);
    mi_option_set_default(PURGE_DELAY, delay_ms as c_long);
    HUGE_BLOCK_BYTES.store((limit_bytes / LIMIT_PER_HUGE_BLOCK) as usize, Relaxed);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[global_allocator]
    static ALLOCATOR: Allocator = Allocator;

    #[test]
    fn blocks_of_every_size_are_aligned() {
        let blocks = Vec::from_iter((1..1000).map(|len| (vec![1u64; len], vec![1u128; len])));
        for (words, wide) in &blocks {
            assert!(words.as_ptr().is_aligned() && wide.as_ptr().is_aligned());
        }
    }

    /// The default also shows that a new mimalloc has not renumbered its options.
    #[test]
    fn a_small_limit_shortens_the_purge_delay() {
        assert_eq!(mi_option_get(PURGE_DELAY) as u64, DEFAULT_DELAY_MS);
        fit_to_limit(256 << 20);
        assert_eq!(mi_option_get(PURGE_DELAY), 4);
    }

    /// In a large page it would be rounded up to the size class of 448 KiB.
    #[test]
    fn a_large_buffer_has_a_page_of_its_own() {
        assert_eq!(mi_good_size(400 << 10), 400 << 10);
    }
}
