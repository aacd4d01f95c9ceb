//! The clients of the three services.

use std::io;
use std::path::PathBuf;
use std::str::FromStr;
use std::sync::Arc;

use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey, Checksum};
use object_store::azure::{AzureConfigKey, MicrosoftAzureBuilder};
use object_store::gcp::{GoogleCloudStorageBuilder, GoogleConfigKey};
use object_store::{ObjectStore, RetryConfig};

use crate::client::Connector;
use crate::location::Service;
use crate::options::{OPERATION_TIMEOUT, Options};
use crate::profile::Profile;

const RETRIES_MAX: usize = 3;

pub fn open(
    options: &Options,
    service: Service<'_>,
    bucket: &str,
) -> io::Result<Arc<dyn ObjectStore>> {
    if let Some(endpoint) = &options.endpoint {
        let is_http =
            url::Url::parse(endpoint).is_ok_and(|url| matches!(url.scheme(), "http" | "https"));
        if !is_http || endpoint.parse::<http::Uri>().is_err() {
            return Err(invalid(format!(
                "invalid endpoint {endpoint:?}: expected https://host:port"
            )));
        }
    }
    if service != Service::S3 && options.region.is_some() {
        return Err(invalid("a region applies only to s3://"));
    }
    match service {
        Service::S3 => s3(options, bucket),
        Service::Google => google(options, bucket),
        Service::Azure { account } => azure(options, account, bucket),
    }
}

fn s3(options: &Options, bucket: &str) -> io::Result<Arc<dyn ObjectStore>> {
    let mut s3 = variables(options, "AWS_").fold(AmazonS3Builder::new(), |s3, (key, value)| {
        s3.with_config(key, value)
    });
    if let Some(keys) = &options.keys {
        s3 = s3
            .with_access_key_id(&keys.id)
            .with_secret_access_key(&keys.secret);
    } else if let Some(profile) = Profile::selected(&options.environment) {
        s3 = s3.with_credentials(Arc::new(profile));
    }
    let algorithm = options.environment.get("AWS_CHECKSUM_ALGORITHM");
    if options.sends_checksums || algorithm.is_some_and(|it| it.eq_ignore_ascii_case("sha256")) {
        s3 = s3.with_checksum_algorithm(Checksum::SHA256);
    }
    if let Some(region) = &options.region {
        s3 = s3.with_region(region);
    }
    if let Some(endpoint) = &options.endpoint {
        // `with_endpoint` would lose against `AWS_ENDPOINT_URL_S3`.
        s3 = s3.with_config(AmazonS3ConfigKey::S3Endpoint, endpoint);
    }
    let bundle = options.environment.get("AWS_CA_BUNDLE").map(PathBuf::from);
    let connector = Connector::new(
        options.ca_file.clone().or(bundle).as_deref(),
        &options.environment,
    )?;
    let s3 = s3
        .with_bucket_name(bucket)
        .with_http_connector(connector.clone())
        // Not every service can delete many objects at once.
        .with_disable_bulk_delete(true)
        .with_retry(retries(options))
        .build()
        .map_err(invalid)?;
    connector.sign_redirects_with(s3.credentials());
    Ok(Arc::new(s3))
}

fn google(options: &Options, bucket: &str) -> io::Result<Arc<dyn ObjectStore>> {
    if options.keys.is_some() {
        return Err(invalid(
            "gs:// takes no access keys; use workload identity or GOOGLE_APPLICATION_CREDENTIALS",
        ));
    }
    let builder = GoogleCloudStorageBuilder::new();
    let mut google = variables(options, "GOOGLE_").fold(builder, |google, (key, value)| {
        google.with_config(key, value)
    });
    if let Some(endpoint) = &options.endpoint {
        google = google.with_config(GoogleConfigKey::BaseUrl, endpoint.trim_end_matches('/'));
    }
    let connector = Connector::new(options.ca_file.as_deref(), &options.environment)?;
    let google = google
        .with_bucket_name(bucket)
        .with_http_connector(connector)
        // Objects are deleted one at a time, and not every proxy or emulator has the batch endpoint.
        .with_disable_bulk_delete(true)
        .with_retry(retries(options));
    Ok(Arc::new(google.build().map_err(invalid)?))
}

fn azure(
    options: &Options,
    account: Option<&str>,
    container: &str,
) -> io::Result<Arc<dyn ObjectStore>> {
    let builder = MicrosoftAzureBuilder::new();
    let mut azure = variables(options, "AZURE_")
        .fold(builder, |azure, (key, value)| azure.with_config(key, value));
    if let Some(keys) = &options.keys {
        if account.is_some_and(|account| account != keys.id) {
            return Err(invalid(
                "for az://, the access key's ID is the name of the storage account",
            ));
        }
        azure = azure.with_account(&keys.id).with_access_key(&keys.secret);
    }
    // AKS ends it with a slash, and `object_store` appends another.
    if let Some(host) = azure.get_config_value(&AzureConfigKey::AuthorityHost) {
        azure = azure.with_authority_host(host.trim_end_matches('/'));
    }
    if let Some(account) = account {
        azure = azure.with_account(account);
    }
    if let Some(endpoint) = &options.endpoint {
        azure = azure.with_endpoint(endpoint.clone());
    }
    let connector = Connector::new(options.ca_file.as_deref(), &options.environment)?;
    let azure = azure
        .with_container_name(container)
        .with_http_connector(connector)
        .with_retry(retries(options));
    Ok(Arc::new(azure.build().map_err(invalid)?))
}

/// The environment's settings for one service. With explicit keys there are none, since they may belong to other credentials.
fn variables<'a, K: FromStr>(
    options: &'a Options,
    prefix: &'a str,
) -> impl Iterator<Item = (K, &'a String)> {
    let all = options
        .environment
        .iter()
        .filter(|_| options.keys.is_none());
    all.filter(move |(name, _)| name.starts_with(prefix))
        .filter_map(|(name, value)| Some((name.to_ascii_lowercase().parse().ok()?, value)))
}

fn retries(options: &Options) -> RetryConfig {
    RetryConfig {
        max_retries: options.retry_for.map_or(RETRIES_MAX, |_| usize::MAX),
        retry_timeout: options.retry_for.unwrap_or(OPERATION_TIMEOUT),
        ..RetryConfig::default()
    }
}

fn invalid(reason: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidInput, reason)
}
