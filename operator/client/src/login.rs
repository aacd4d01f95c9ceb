//! The settings of a connection.

use std::path::PathBuf;

/// How to connect. A user and password, or a token, can also be part of the first URL.
#[derive(Clone, Debug, Default)]
pub struct Login {
    pub urls: Vec<String>,
    pub creds: Option<PathBuf>,
    pub ca: Option<PathBuf>,
    /// Certificate and key.
    pub identity: Option<(PathBuf, PathBuf)>,
    /// The JetStream domain, if it is not the server's own.
    pub domain: Option<String>,
}
