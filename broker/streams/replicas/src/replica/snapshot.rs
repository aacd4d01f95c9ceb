//! Brings a replica that is far behind up to date, without stopping the stream.
//!
//! The reader copies messages while commands are still being applied. At the end it captures the exact state: the set
//! of live messages, the machine's state, and the applied index. The receiver then removes the messages that were
//! removed during the transfer, and skips the commands up to that index when the log sends them again. So a snapshot
//! may be newer than the position that consensus assigned to it, but it never reflects half of a command.
//!
//! For a message that is corrupt on the sender, only its metadata is sent. The receiver keeps its own copy if it has
//! one. Otherwise the message is corrupt there too, until it is repaired from another replica.
//!
//! Archived messages are sent as references: their index, without their content.
//!
//! Messages that the receiver already has are left out. It collects the others in a staging store, which survives a
//! broken transfer. It changes its own store only when the transfer is complete, because until then another leader may
//! still send it the log instead.
//!
//! The receiver never holds much of its state twice. When memory is short, it closes the staging store and continues in
//! another, and message IDs wait on disk. The install frees the former state before it builds the new one.

mod charge;
mod ids;
mod install;
mod parts;
mod reader;
mod record;
mod references;
mod writer;

pub use reader::Reader;
pub use writer::Writer;
pub(super) use writer::{Staging, resume_point};

#[cfg(test)]
mod tests;
