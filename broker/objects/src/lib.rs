//! Object storage for the archive and for backups: an S3 bucket or a directory.

mod client;
mod connect;
mod environment;
mod options;
mod proxy;
mod store;

pub use environment::Environment;
pub use options::{Keys, Options};
pub use store::{Object, Store};
