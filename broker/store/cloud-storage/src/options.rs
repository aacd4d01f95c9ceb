//! Where a store is, and how to reach it.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use crate::Environment;

/// How long one operation, or one page of a listing, may take, with all its retries and the content.
pub(crate) const OPERATION_TIMEOUT: Duration = Duration::from_secs(120);

#[derive(Debug, Clone)]
pub struct Options {
    /// `s3://bucket/prefix`, `gs://bucket/prefix`, `az://container@account/prefix` or `file:///directory`.
    pub url: String,
    /// The URL of the service. Default: that of the public cloud.
    pub endpoint: Option<String>,
    pub region: Option<String>,
    /// For Azure, the storage account and its key.
    /// Default: the keys or the workload identity in the environment, then instance metadata.
    pub keys: Option<Keys>,
    /// PEM certificates to trust besides the system's. Default for S3: `AWS_CA_BUNDLE`.
    pub ca_file: Option<PathBuf>,
    pub environment: Environment,
    /// Retry transient errors for this long. Default: three times, for callers that try again themselves.
    pub retry_for: Option<Duration>,
    /// Send a SHA-256 checksum with each upload, as a bucket with Object Lock requires.
    pub sends_checksums: bool,
}

#[derive(Clone, PartialEq, Eq)]
pub struct Keys {
    pub id: String,
    pub secret: String,
}

impl Options {
    pub fn new(url: impl Into<String>) -> Options {
        Options {
            url: url.into(),
            endpoint: None,
            region: None,
            keys: None,
            ca_file: None,
            environment: Environment::of_process(),
            retry_for: None,
            sends_checksums: false,
        }
    }
}

impl fmt::Debug for Keys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut keys = f.debug_struct("Keys");
        keys.field("id", &self.id).finish_non_exhaustive()
    }
}
