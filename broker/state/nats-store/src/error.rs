//! Why a file cannot be read.

use std::path::{Path, PathBuf};

#[derive(Debug, Clone, thiserror::Error)]
#[error("{}: {reason}", path.display())]
pub struct Error {
    pub path: PathBuf,
    pub reason: String,
}

impl Error {
    pub(crate) fn new(path: &Path, reason: impl ToString) -> Error {
        Error {
            path: path.to_owned(),
            reason: reason.to_string(),
        }
    }

    /// For a state that a killed server left, and that only nats-server itself can complete.
    pub(crate) fn needs_recovery(path: &Path, problem: &str) -> Error {
        let remedy = "start nats-server on this store and stop it cleanly";
        Error::new(path, format!("{problem}; {remedy}"))
    }
}

/// Adds the path to an error.
pub(crate) trait AtPath<T> {
    fn at(self, path: &Path) -> Result<T, Error>;
}

impl<T, E: ToString> AtPath<T> for Result<T, E> {
    fn at(self, path: &Path) -> Result<T, Error> {
        self.map_err(|reason| Error::new(path, reason))
    }
}
