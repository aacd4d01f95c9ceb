//! Encodings of single values that several formats share: [`varint`], Go's [`duration`] syntax and
//! the RFC 3339 [`timestamp`].
//!
//! Stored data and replicated state depend on them, so their results must never change.

pub mod duration;
pub mod timestamp;
pub mod varint;
