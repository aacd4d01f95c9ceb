//! Object storage for the archive and for backups: an S3 bucket or a directory.

mod client;
mod connect;
mod options;
mod proxy;
mod store;

pub use options::{Environment, Keys, Options};
pub use store::{Object, Store};
