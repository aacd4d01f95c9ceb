//! Incremental backups of JetStream accounts to object storage or a directory, as an ordinary NATS client.
//!
//! - [`mod@format`]: what is stored. [`Repository`]: reading and writing it, with checksums.
//!   With a passphrase, `cipher` encrypts every object, and `envelope` the manifests.
//! - [`create()`]: one backup; `rounds` reads its streams in the `order` in which messages move, and `capture` copies one.
//!   `history` links it to earlier ones. `scrub` verifies what it reuses, and `checks` records the results of verifications.
//!   `ownership` keeps a copy of a cluster out of the original's series.
//! - `batches` decides how many small streams a backup or restore transfers at once.
//! - [`Import`] writes a backup from the files of a stopped nats-server.
//! - `catalog` chooses a backup. [`verify`], then [`Restore`]; `safety` saves what it replaces, and `replay` sends one stream.
//!   `interruption` lets it put a deleted stream back before a signal ends the process.
//! - [`prove`] restores a backup into a `scratch` broker and compares.
//! - [`prune()`]: retention, and deletion of what no backup needs. `lock` keeps that away from running backups.
//! - [`keys`]: encryption of the keys that a backup carries. `key_updates` holds later ones.
//!
//! Start at [`mod@format`].

mod account;
mod batches;
mod capture;
mod catalog;
mod checks;
mod cipher;
mod consumer;
mod create;
mod detached;
mod envelope;
pub mod format;
mod history;
mod import;
mod incarnation;
mod interruption;
mod key_updates;
pub mod keys;
mod lock;
mod order;
mod ownership;
mod policies;
mod proof;
mod prune;
mod replay;
mod repository;
mod restore;
mod rounds;
mod safety;
mod scratch;
mod scrub;
mod segment;
mod selection;
mod storage;

pub use account::Account;
pub use catalog::{Chosen, Selector, Summary};
pub use cipher::PassphraseError;
pub use client::Login;
pub use create::{Request, create};
pub use import::Import;
pub use key_updates::KeyUpdate;
pub use ownership::ForeignSeries;
pub use proof::prove;
pub use prune::{Expiry, Pruned, Retention, prune};
pub use repository::{Repository, verify};
pub use restore::{
    Conflict, Existing, Overrides, Plan, Planned, Restore, RestoreOptions, Restored, Until,
};
pub use scratch::{ScratchOptions, exit_with_parent};
pub use selection::{Wanted, listed};
