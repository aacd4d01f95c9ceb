//! Why a replica cannot be opened, and whether rebuilding it is allowed.

use jetstream::codec::{Cause, Damaged};
use storage::failure::is_shortage;
use storage::format::NewerFormat;

/// A replica's files cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    #[error("message store: {0}")]
    Store(messages::Error),
    #[error("file system: {0}")]
    Io(std::io::Error),
    #[error(
        "stored state is corrupt ({0}); move the directory away to rebuild it from another replica"
    )]
    Damaged(String),
    /// A newer release wrote data that this one cannot read. The files are not corrupt.
    #[error("{0}")]
    Unsupported(String),
}

impl OpenError {
    /// Whether the files will never be usable again.
    pub fn is_corruption(&self) -> bool {
        match self {
            OpenError::Damaged(_) => true,
            OpenError::Store(error) => matches!(error, messages::Error::Manifest { .. }),
            OpenError::Io(_) | OpenError::Unsupported(_) => false,
        }
    }
}

impl From<NewerFormat> for OpenError {
    fn from(newer: NewerFormat) -> Self {
        OpenError::Unsupported(format!("stopped - {newer}"))
    }
}

impl From<std::io::Error> for OpenError {
    fn from(error: std::io::Error) -> Self {
        NewerFormat::of(&error).map_or(OpenError::Io(error), OpenError::from)
    }
}

impl From<messages::Error> for OpenError {
    fn from(error: messages::Error) -> Self {
        match error {
            messages::Error::Newer(newer) => newer.into(),
            error => OpenError::Store(error),
        }
    }
}

impl From<Damaged> for OpenError {
    fn from(error: Damaged) -> Self {
        match error.cause {
            Cause::Damage => OpenError::Damaged(error.to_string()),
            Cause::Newer => OpenError::Unsupported(format!("stopped - unsupported {}", error.what)),
        }
    }
}

/// Converts a store error. A shortage of space or file descriptors is temporary.
pub(super) fn store_error(error: impl Into<messages::Error>) -> consensus::MachineError {
    match error.into() {
        error @ messages::Error::Full => consensus::MachineError::passing(error),
        messages::Error::Io(error) if is_shortage(&error) => {
            consensus::MachineError::passing(error)
        }
        error => consensus::MachineError::new(error),
    }
}

/// Fails with the true cause if a store cannot write.
pub(super) fn check_writable(
    store: &dyn messages::MessageStore,
) -> Result<(), consensus::MachineError> {
    match store.backlog().and_then(|it| it.error()) {
        Some(error) => Err(consensus::MachineError::passing(error)),
        None if store.is_full() => Err(store_error(messages::Error::Full)),
        None => Ok(()),
    }
}
