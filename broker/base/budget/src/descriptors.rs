//! Divides the process's file descriptors between connections and the store.

/// The reserve is at least this large, unless that is more than a quarter of the limit.
const RESERVE_MIN: u64 = 1024;

/// How many descriptors clients cannot take. They are for the store, links between servers, and monitoring.
pub fn reserved_descriptors(limit: u64) -> u64 {
    RESERVE_MIN.clamp(limit / 16, limit / 4)
}
