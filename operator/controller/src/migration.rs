//! One-time changes to what earlier releases left in the API server. Each is idempotent, so an interrupted one is repeated at the
//! next start.

pub mod records;
pub mod storage;
