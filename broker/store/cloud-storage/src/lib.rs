//! Object storage for the archive and for backups: Amazon S3, Google Cloud Storage, Azure Blob Storage or a directory.

mod client;
mod environment;
mod location;
mod options;
mod profile;
mod services;
mod store;

pub use environment::Environment;
pub use options::{Keys, Options};
pub use store::{Object, Store};
