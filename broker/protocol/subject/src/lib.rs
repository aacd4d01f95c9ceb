//! Subjects, wildcards and the two indexes every message passes through.
//!
//! - [`pattern`]: is a subject valid, does a filter match it, do two filters overlap.
//! - [`Sublist`]: who is interested in a subject. [`MatchCache`] remembers recent answers until [`Changes`] affect them.
//! - [`FilterIndex`]: which of many filters match a subject or overlap with a filter.
//! - [`PatternMap`]: finds the patterns that overlap with another one. [`overlap_between`] compares whole lists.
//! - [`Transform`]: rewrites subjects. [`Renaming`]: one that can be undone.
//!
//! Subjects are plain bytes: tokens separated by `.`, where the token `*` matches one token and a
//! last token `>` matches one or more. This crate knows nothing of accounts, clients or streams.
//! Start with [`pattern::matches`]; everything else is a faster way to ask the same question.

mod cache;
mod changes;
mod filter_index;
mod lists;
pub mod pattern;
mod patterns;
mod sublist;
mod transform;
pub mod work;

pub use cache::{CacheTally, Cached, MatchCache};
pub use changes::Changes;
pub use filter_index::FilterIndex;
pub use lists::{overlap_between, overlap_within};
pub use pattern::{
    intersection, is_literal, is_subset, is_valid_publish, is_valid_subscribe, matches, overlaps,
    tokens,
};
pub use patterns::PatternMap;
pub use sublist::{Location, Matches, QueueMatch, Sublist};
pub use transform::{Renaming, Transform, TransformError};
