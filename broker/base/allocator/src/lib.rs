//! The broker's allocator: mimalloc, fitted to the memory limit.
//!
//! Freed memory stays resident until mimalloc purges it, by default a second later. In that time a busy broker frees
//! more than a small container has to spare.

use std::alloc::{GlobalAlloc, Layout};
use std::ffi::c_long;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};

use mimalloc::MiMalloc;
use mimalloc::sys::{mi_option_purge_delay, mi_option_set_default};

const DEFAULT_DELAY_MS: u64 = 1000;
/// Each millisecond of the delay takes this much of the memory limit: 4 ms at 256 MiB.
const LIMIT_PER_MS_BYTES: u64 = 64 << 20;
/// A block of the memory limit divided by this is purged as it is freed. mimalloc checks the delay only when a thread
/// releases a page of small blocks, so a dead copy of a segment could otherwise stay resident.
const LIMIT_PER_HUGE_BLOCK: u64 = 64;
/// Above the default `max_payload`, so that the buffers of ordinary messages are reused.
const HUGE_BLOCK_BYTES_MIN: usize = 4 << 20;
/// Memory is short when less than this is left, besides an eighth of the limit. A burst of large messages can take that much
/// between two measurements.
const BURST_BYTES: u64 = 80 << 20;

static IS_SHORT: AtomicBool = AtomicBool::new(false);
static HUGE_BLOCK_BYTES: AtomicUsize = AtomicUsize::new(usize::MAX);

/// [`MiMalloc`], which also returns a huge block to the system as soon as it is freed.
pub struct Allocator;

// SAFETY: every call goes to `MiMalloc` with its arguments unchanged.
#[expect(unsafe_code, reason = "the trait is unsafe")]
unsafe impl GlobalAlloc for Allocator {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        unsafe { MiMalloc.alloc(layout) }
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
        mimalloc::collect(true);
    }
}

/// Shortens the purge delay for a small limit, unless `MIMALLOC_PURGE_DELAY` sets it. Call it before starting threads.
pub fn fit_to_limit(limit_bytes: u64) {
    set_purge_delay(usual_delay_ms(limit_bytes));
    HUGE_BLOCK_BYTES.store((limit_bytes / LIMIT_PER_HUGE_BLOCK) as usize, Relaxed);
}

/// Purges without a delay while memory is short. mimalloc purges late when blocks are freed at an uneven rate, and what it
/// keeps is then no longer spare.
pub fn follow_resident(resident_bytes: u64, limit_bytes: u64) {
    let is_short = resident_bytes + BURST_BYTES + limit_bytes / 8 > limit_bytes;
    if IS_SHORT.swap(is_short, Relaxed) == is_short {
        return;
    }
    if is_short {
        // Without a delay, mimalloc would not look at what is scheduled already.
        mimalloc::collect(true);
        set_purge_delay(0);
    } else {
        set_purge_delay(usual_delay_ms(limit_bytes));
    }
}

fn usual_delay_ms(limit_bytes: u64) -> u64 {
    (limit_bytes / LIMIT_PER_MS_BYTES).min(DEFAULT_DELAY_MS)
}

fn set_purge_delay(delay_ms: u64) {
    // SAFETY: the function takes no pointers, and stores the value atomically.
    #[expect(unsafe_code, reason = "the safe wrapper would override the variable")]
    unsafe {
        mi_option_set_default(mi_option_purge_delay, delay_ms as c_long);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[global_allocator]
    static ALLOCATOR: Allocator = Allocator;

    #[test]
    fn the_purge_delay_follows_the_limit_and_what_is_left_of_it() {
        assert_eq!(
            mimalloc::option_get(mi_option_purge_delay) as u64,
            DEFAULT_DELAY_MS
        );
        fit_to_limit(256 << 20);
        assert_eq!(mimalloc::option_get(mi_option_purge_delay), 4);
        for (resident_mib, delay_ms) in [(140, 4), (150, 0), (250, 0), (100, 4)] {
            follow_resident(resident_mib << 20, 256 << 20);
            assert_eq!(mimalloc::option_get(mi_option_purge_delay), delay_ms);
        }
    }

    /// With mimalloc's large pages, each thread would keep one of 4 MiB for every size of buffer from 84 to 512 KiB.
    /// This buffer would then be rounded up to the size class of 448 KiB.
    #[test]
    fn a_large_buffer_has_a_page_of_its_own() {
        assert_eq!(mimalloc::good_size(400 << 10), 400 << 10);
    }
}
