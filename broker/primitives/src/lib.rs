//! Encodings of single values that several formats share: [`varint`] and Go's [`duration`] syntax.
//!
//! Stored data and replicated state depend on both, so their results must never change.

pub mod duration;
pub mod varint;
