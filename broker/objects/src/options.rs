//! Where a store is, and how to reach it.

use std::fmt;
use std::io;
use std::path::PathBuf;
use std::time::Duration;

use object_store::RetryConfig;
use object_store::aws::{AmazonS3, AmazonS3Builder, Checksum};

use crate::Environment;
use crate::client::Connector;

/// How long one operation, or one page of a listing, may take, with all its retries and the content.
pub(crate) const OPERATION_TIMEOUT: Duration = Duration::from_secs(120);
const RETRIES_MAX: usize = 3;

#[derive(Debug, Clone)]
pub struct Options {
    /// `s3://bucket/prefix` or `file:///directory`.
    pub url: String,
    /// The URL of a service other than AWS.
    pub endpoint: Option<String>,
    pub region: Option<String>,
    /// Default: the keys or the workload identity in the environment, then instance metadata.
    pub keys: Option<Keys>,
    /// PEM certificates to trust besides the system's. Default: `AWS_CA_BUNDLE`.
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

    pub(crate) fn bucket(&self, name: &str) -> io::Result<AmazonS3> {
        let mut s3 = AmazonS3Builder::new();
        match &self.keys {
            // What the environment has may belong to other credentials.
            Some(keys) => {
                s3 = s3
                    .with_access_key_id(&keys.id)
                    .with_secret_access_key(&keys.secret);
            }
            None => {
                let variables = self.environment.iter();
                for (name, value) in variables.filter(|(name, _)| name.starts_with("AWS_")) {
                    if let Ok(key) = name.to_ascii_lowercase().parse() {
                        s3 = s3.with_config(key, value);
                    }
                }
            }
        }
        let algorithm = self.environment.get("AWS_CHECKSUM_ALGORITHM");
        if self.sends_checksums || algorithm.is_some_and(|it| it.eq_ignore_ascii_case("sha256")) {
            s3 = s3.with_checksum_algorithm(Checksum::SHA256);
        }
        if let Some(region) = &self.region {
            s3 = s3.with_region(region);
        }
        if let Some(endpoint) = &self.endpoint {
            let url = url::Url::parse(endpoint);
            let is_http = url.is_ok_and(|url| matches!(url.scheme(), "http" | "https"));
            if !is_http || endpoint.parse::<http::Uri>().is_err() {
                let text = format!("invalid endpoint {endpoint:?}: expected https://host:port");
                return Err(io::Error::new(io::ErrorKind::InvalidInput, text));
            }
            s3 = s3.with_endpoint(endpoint);
        }
        let bundle = self.environment.get("AWS_CA_BUNDLE").map(PathBuf::from);
        let ca_file = self.ca_file.clone().or(bundle);
        let connector = Connector::new(ca_file.as_deref(), &self.environment)?;
        let s3 = s3
            .with_bucket_name(name)
            .with_http_connector(connector.clone())
            // Not every service can delete many objects at once.
            .with_disable_bulk_delete(true)
            .with_retry(RetryConfig {
                max_retries: self.retry_for.map_or(RETRIES_MAX, |_| usize::MAX),
                retry_timeout: self.retry_for.unwrap_or(OPERATION_TIMEOUT),
                ..RetryConfig::default()
            })
            .build()
            .map_err(|error| io::Error::new(io::ErrorKind::InvalidInput, error))?;
        connector.sign_redirects_with(s3.credentials());
        Ok(s3)
    }
}

impl fmt::Debug for Keys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut keys = f.debug_struct("Keys");
        keys.field("id", &self.id).finish_non_exhaustive()
    }
}
