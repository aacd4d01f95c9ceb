//! Stream backups: sends them to a client in chunks, and restores a stream from a client's chunks.
//!
//! `jetstream::snapshot` defines the content and order of a backup; this module transfers it. A backup holds its
//! consumers in memory, compressed. Apart from that, neither direction keeps more than a few chunks and one message.

mod interest;
mod merge;
mod pages;
pub mod restore;
pub mod send;
pub(super) mod slots;
