//! The file system abstraction, and the write-ahead log that all streams share.
//!
//! [`fs`] is the only way in which any crate of the broker reaches a disk. It is a small object-safe trait with a real
//! implementation ([`fs::DiskFs`]) and a simulated one ([`fs::SimFs`]) that can crash, tear writes, fill up and corrupt
//! data. [`wal`] is the one log per server through which every durable change passes, so that a thousand busy groups
//! cost one `fdatasync` per batch and not a thousand.
//!
//! [`encryption`] encrypts both at rest, with the keys from the [`key_file`].
//!
//! This crate must not know what a stream, a vote or a message is: it stores bytes for numbered groups. Only
//! [`wal::Wal::run_writer`] starts threads, and only the real disk reads a clock that the caller did not provide.
//!
//! Start with [`fs::FileSystem`], then [`wal::Wal`] and [`wal::Log`].

pub mod encryption;
pub mod failure;
pub mod format;
pub mod fs;
pub mod key_file;
pub mod wal;

/// Monotonic time since any fixed moment. This crate reads no clock of its own.
pub type Now = std::sync::Arc<dyn Fn() -> std::time::Duration + Send + Sync>;
