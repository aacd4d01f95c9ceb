//! Backups of streams: sent to a client in chunks, and received from one to make a stream of.
//!
//! What a backup contains and which part comes next is decided by `jetstream::snapshot`; here it
//! moves. Neither direction keeps more than a few chunks and one message in memory.

mod interest;
mod pages;
pub mod restore;
pub mod send;
pub(super) mod slots;
