//! Backups of streams: sent to a client in chunks, and received from one to make a stream of.
//!
//! What a backup contains and which part comes next is decided by `jetstream::snapshot`; here it
//! moves. Neither direction keeps more than a few chunks and one message in memory.

mod interest;
pub mod listening;
mod pages;
pub mod restore;
pub mod send;

/// Backups that this server sends at the same time. Those that it receives are bounded by memory.
pub const AT_ONCE: u64 = 16;
