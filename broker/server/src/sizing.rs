//! Divides the memory limit and the volume among buffers, caches and the write-ahead log. See `docs/reference/limits.md`.

use consensus::Limits;
use engine::memory::{Memory, ReadCache};
use storage::wal;

const MIB: u64 = 1 << 20;
/// Longest command of any release. Followers accept it whatever their own volume is.
const COMMAND_BYTES_MAX: u64 = 30 * MIB;

#[derive(Debug, Clone, Copy)]
pub struct Sizing {
    pub memory_bytes: u64,
    pub volume_bytes: u64,
    pub max_file_store: Option<u64>,
}

/// For connections and subscriptions, operations that are still arriving, and unsent bytes.
pub fn connections(memory_bytes: u64) -> hub::Memory {
    hub::Memory::new(memory_bytes / 8, memory_bytes / 16, memory_bytes / 6)
}

impl Sizing {
    pub fn size_wal(&self, options: &mut wal::Options) {
        let segment = (self.volume_bytes / 32).clamp(MIB / 4, options.segment_size_bytes);
        // A power of two, so that segments are reused although the reported size of the volume varies.
        options.segment_size_bytes = 1 << segment.ilog2();
        let by_store = self.max_file_store.map_or(u64::MAX, |bytes| bytes / 4);
        options.size_limit_bytes = by_store
            .min(self.volume_bytes / 16)
            .clamp(2 * options.segment_size_bytes, options.size_limit_bytes);
        options.entry_limit_bytes = COMMAND_BYTES_MAX + 2 * MIB;
        options.cache_limit_bytes = options.cache_limit_bytes.min(self.memory_bytes / 64);
        options.queue_limit_bytes = options.queue_limit_bytes.min(self.memory_bytes / 16);
    }

    pub fn consensus(&self) -> Limits {
        let usual = Limits::default();
        let share = |divisor: u64| (self.memory_bytes / divisor) as usize;
        Limits {
            command_bytes_max: (self.volume_bytes.min(self.memory_bytes) / 8)
                .clamp(2 * MIB, COMMAND_BYTES_MAX) as usize,
            in_flight_bytes_max: usual
                .in_flight_bytes_max
                .min(share(64))
                .min((self.volume_bytes / 32) as usize),
            append_bytes_max: usual.append_bytes_max.min(share(1024)),
            snapshot_window: usual.snapshot_window.min(share(32 * MIB)),
            ..usual
        }
    }

    /// The limit on the bytes queued for one connection to a peer.
    pub fn peer_queue_bytes(&self) -> usize {
        (self.memory_bytes / 16).min(256 * MIB) as usize
    }

    pub fn engine(&self) -> Memory {
        // The rest is for the buffers above, their copies and the program, which do not grow beyond a point.
        let reserved = (self.memory_bytes / 8 * 5).min(self.memory_bytes / 5 + 256 * MIB);
        let read_cache = ReadCache::new((self.memory_bytes / 32).min(1024 * MIB) as usize);
        Memory::new(
            self.memory_bytes / 8,
            self.memory_bytes - reserved,
            read_cache,
        )
    }
}
