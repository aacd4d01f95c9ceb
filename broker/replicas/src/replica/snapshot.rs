//! Brings a far-behind replica up to date without stopping the stream.
//!
//! The reader copies messages while commands go on being applied, and takes the exact state at the
//! end: which messages are alive, the machine's state, and the index it stands at. What was removed
//! in between is removed at the receiver then, and commands up to that index, which the log sends
//! again, are skipped by it. So the picture may be later than the position consensus gave it, never
//! in between two commands.
//!
//! A message that is corrupt here goes as what is known of it. The receiver keeps its own copy, if it has one; else the
//! message is corrupt there, too, until another replica helps.
//!
//! Messages in the stream's archive go as references: their index, without their content.
//!
//! Messages that the receiver has are left out. It collects the others in a staging store, which outlives a broken
//! transfer, and changes its own only when all is there: until then another leader may still send it the log instead.

mod reader;
mod record;
mod references;
mod writer;

pub use reader::Reader;
pub use writer::Writer;
pub(super) use writer::{Staging, resume_point};

#[cfg(test)]
mod tests;
