//! Backups of streams as bytes, the way nats-server 2.15 writes them: entries one after the other
//! (`archive.rs`), compressed with S2 (`s2.rs`). Those of nats-server 2.10 to 2.14 can be read too ([`legacy`]).
//!
//! Both directions work on pieces as they come: whoever writes takes compressed bytes out while adding
//! entries, whoever reads adds bytes as they arrive and takes entries out. So a backup of any size needs
//! little more memory than its largest entry. This crate does not know what entries mean.
//!
//! Start at [`BackupWriter`] and [`BackupReader`]. [`compress`] and [`decompress`] are for other files that
//! nats-server compresses the same way.

mod archive;
mod entry;
mod error;
pub mod legacy;
mod s2;
mod sequences;
mod zigzag;

pub use archive::{BackupReader, BackupWriter, Item};
pub use entry::Entry;
pub use error::Error;
pub use s2::{PADDING, compress, decompress, decompress_block};
pub use sequences::{RETAINED_ENTRY, SequenceSet};
