//! Announces interest on links, and mirrors it in exporting accounts.

mod announce;
pub(crate) mod shadows;
