//! Connects `object_store` with reqwest. Its own connector cannot sign a redirected request again, or scale a timeout to
//! the size of an upload.

use std::error::Error;
use std::fmt;
use std::io;
use std::path::Path;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use futures::future::BoxFuture;
use http::header::{AUTHORIZATION, LOCATION};
use http::{HeaderMap, StatusCode, Uri};
use http_body_util::BodyExt;
use http_client::{Proxies, roots, with_causes};
use object_store::aws::{AwsAuthorizer, AwsCredential, AwsCredentialProvider};
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse,
    HttpResponseBody, HttpService,
};
use object_store::{ClientConfigKey, ClientOptions, CredentialProvider};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::{ClientConfig, RootCertStore};

use crate::Environment;

/// Applies unless `object_store` (for instance metadata) or `AWS_CONNECT_TIMEOUT` sets another.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// How long the service may take to respond, not counting the upload.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
/// The slowest upload that is waited for.
const UPLOAD_BYTES_PER_SECOND_MIN: u64 = 256 << 10;
const REDIRECTS_MAX: usize = 5;
/// Connections that are kept for the next request.
const IDLE_CONNECTIONS_MAX: usize = 8;
const REGION_HEADER: &str = "x-amz-bucket-region";

/// Weak, because a credential provider has a client of its own from the same connector.
type Signer = Weak<dyn CredentialProvider<Credential = AwsCredential>>;

#[derive(Clone)]
pub struct Connector {
    tls: ClientConfig,
    proxies: Proxies,
    signer: Arc<OnceLock<Signer>>,
}

impl Connector {
    /// Trusts the system's CAs and those in `ca_file`.
    pub fn new(ca_file: Option<&Path>, environment: &Environment) -> io::Result<Connector> {
        let mut trusted = roots::system();
        if let Some(path) = ca_file {
            add_roots(&mut trusted, path).map_err(|error| {
                let text = format!("cannot use the CA file {}: {error}", path.display());
                io::Error::new(io::ErrorKind::InvalidInput, text)
            })?;
        }
        Ok(Connector {
            tls: roots::trusting(trusted),
            proxies: Proxies::new(|name| environment.get(name).map(str::to_owned)),
            signer: Arc::default(),
        })
    }

    pub fn sign_redirects_with(&self, credentials: &AwsCredentialProvider) {
        self.signer.get_or_init(|| Arc::downgrade(credentials));
    }
}

impl fmt::Debug for Connector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connector").finish_non_exhaustive()
    }
}

fn add_roots(roots: &mut RootCertStore, path: &Path) -> Result<(), Box<dyn Error>> {
    let certificates: Result<Vec<_>, _> = CertificateDer::pem_file_iter(path)?.collect();
    match roots.add_parsable_certificates(certificates?) {
        (0, _) => Err("it contains no valid PEM certificate".into()),
        _ => Ok(()),
    }
}

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let timeout = options
            .get_config_value(&ClientConfigKey::ConnectTimeout)
            .and_then(|text| primitives::duration::parse(&text.replace(' ', "")))
            .and_then(|nanoseconds| u64::try_from(nanoseconds).ok());
        let client = http_client::builder(self.tls.clone())
            .proxy(self.proxies.clone().into())
            .connect_timeout(timeout.map_or(CONNECT_TIMEOUT, Duration::from_nanos))
            .pool_max_idle_per_host(IDLE_CONNECTIONS_MAX)
            .build()
            .map_err(|error| object_store::Error::Generic {
                store: "HTTP client",
                source: error.into(),
            })?;
        Ok(HttpClient::new(Requests {
            client,
            signer: self.signer.clone(),
        }))
    }
}

#[derive(Debug)]
struct Requests {
    client: reqwest::Client,
    signer: Arc<OnceLock<Signer>>,
}

impl Requests {
    /// Only signed requests follow redirects. The others fetch credentials and carry bearer tokens.
    async fn follow(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let Some(mut region) = signed_region(request.headers()) else {
            return self.send(request).await;
        };
        for _ in 0..=REDIRECTS_MAX {
            let response = self.send(request.clone()).await?;
            let status = response.status();
            if !status.is_redirection() || status == StatusCode::NOT_MODIFIED {
                return Ok(response);
            }
            let actual = text(response.headers(), REGION_HEADER);
            let Some(location) = text(response.headers(), LOCATION.as_str()) else {
                return match actual {
                    Some(actual) => Err(fatal(format!(
                        "the bucket is in region {actual}, but the configured region is {region}"
                    ))),
                    None => Ok(response),
                };
            };
            region = actual.map_or(region, str::to_owned);
            *request.uri_mut() = redirect_target(request.uri(), location)?;
            self.sign(&mut request, &region).await?;
        }
        Err(fatal(format!("more than {REDIRECTS_MAX} redirects")))
    }

    /// A signature covers the host and the path, so it does not survive a redirect.
    async fn sign(&self, request: &mut HttpRequest, region: &str) -> Result<(), HttpError> {
        let headers = request.headers_mut();
        headers.remove(AUTHORIZATION);
        headers.remove("x-amz-date");
        headers.remove("x-amz-security-token");
        let digest = headers.remove("x-amz-content-sha256");
        let query = request.uri().query().unwrap_or_default();
        let is_presigned = query.contains("X-Amz-Signature=");
        let signer = self.signer.get().and_then(Weak::upgrade);
        let Some(signer) = signer.filter(|_| !is_presigned) else {
            return Ok(());
        };
        let digest = digest.and_then(|hex| data_encoding::HEXLOWER.decode(hex.as_bytes()).ok());
        let credential = signer.get_credential().await.map_err(fatal)?;
        AwsAuthorizer::new(&credential, "s3", region)
            .with_sign_payload(digest.is_some())
            .try_authorize(request, digest.as_deref())
            .map_err(fatal)
    }

    async fn send(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let upload = request.body().content_length() as u64 / UPLOAD_BYTES_PER_SECOND_MIN;
        let timeout = RESPONSE_TIMEOUT + Duration::from_secs(upload);
        let request = request
            .map(reqwest::Body::wrap)
            .try_into()
            .map_err(failed)?;
        let response = tokio::time::timeout(timeout, self.client.execute(request)).await;
        let response = response.map_err(|late| HttpError::new(HttpErrorKind::Timeout, late))?;
        let response: http::Response<reqwest::Body> = response.map_err(failed)?.into();
        Ok(response.map(|body| {
            let interrupted = |error| HttpError::new(HttpErrorKind::Interrupted, error);
            HttpResponseBody::new(body.map_err(interrupted))
        }))
    }
}

impl HttpService for Requests {
    // As the attribute `async_trait` of the trait writes it.
    fn call<'a, 'b>(
        &'a self,
        request: HttpRequest,
    ) -> BoxFuture<'b, Result<HttpResponse, HttpError>>
    where
        'a: 'b,
        Self: 'b,
    {
        Box::pin(self.follow(request))
    }
}

/// The region in `AWS4-HMAC-SHA256 Credential=ID/DATE/REGION/s3/aws4_request, ...`.
fn signed_region(headers: &HeaderMap) -> Option<String> {
    let signature = text(headers, AUTHORIZATION.as_str())?.strip_prefix("AWS4-HMAC-SHA256 ")?;
    let (scope, _) = signature.split_once("/s3/aws4_request")?;
    scope.rsplit('/').next().map(str::to_owned)
}

fn redirect_target(from: &Uri, location: &str) -> Result<Uri, HttpError> {
    let scheme = from.scheme_str().unwrap_or_default();
    let url = match from.authority() {
        _ if location.starts_with("//") => format!("{scheme}:{location}"),
        Some(host) if location.starts_with('/') => format!("{scheme}://{host}{location}"),
        _ => location.to_owned(),
    };
    // The signer panics on a URL that its own parser rejects.
    let target = url::Url::parse(&url).ok();
    let target = target.and_then(|url| url.as_str().parse::<Uri>().ok());
    match target {
        Some(target) if [Some("https"), Some(scheme)].contains(&target.scheme_str()) => Ok(target),
        Some(_) => Err(fatal("refusing a redirect to a URL without TLS")),
        None => Err(fatal("redirect to an invalid URL")),
    }
}

fn text<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name)?.to_str().ok()
}

/// An error that a retry would not cure.
fn fatal(error: impl Into<Box<dyn Error + Send + Sync>>) -> HttpError {
    HttpError::new(HttpErrorKind::Unknown, io::Error::other(error))
}

/// The kind decides whether `object_store` retries. The URL is left out, because its query may hold a token.
fn failed(error: reqwest::Error) -> HttpError {
    let kind = if error.is_builder() {
        HttpErrorKind::Unknown
    } else if error.is_connect() {
        HttpErrorKind::Connect
    } else {
        HttpErrorKind::Request
    };
    HttpError::new(kind, io::Error::other(with_causes(&error.without_url())))
}
