//! Incremental backups of JetStream accounts to object storage or a directory, as an ordinary NATS client.
//!
//! - [`format`]: what is stored. [`Repository`]: reading and writing it, with checksums.
//! - [`create`]: one backup; `capture` copies one stream.
//! - [`verify`], then [`Restore`]; `replay` sends one stream.
//! - [`prune`]: retention, and deletion of what no backup needs. `lock` keeps that away from running backups.
//! - [`keys`]: encryption of the keys that a backup carries.
//!
//! Start at [`format`].

mod account;
mod capture;
mod create;
pub mod format;
pub mod keys;
mod lock;
mod prune;
mod replay;
mod repository;
mod restore;

pub use account::Account;
pub use create::{Request, create};
pub use migrate::Login;
pub use prune::{Pruned, Retention, prune};
pub use repository::{Repository, Selector, verify};
pub use restore::{Conflict, Existing, Restore, RestoreOptions, Restored, Until};
