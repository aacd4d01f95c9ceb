//! What Weir's HTTP clients share: reqwest's settings, the trusted CAs and the choice of a proxy.

mod proxy;
pub mod roots;

use std::error::Error;

use bytes::Bytes;
use http_body_util::{BodyExt, Limited};
use reqwest::redirect::Policy;
use reqwest::{Body, Client, ClientBuilder, Response};
use rustls::ClientConfig;

pub use proxy::Proxies;

/// Starts a client that connects directly, whatever the environment says, and follows no redirect.
pub fn builder(tls: ClientConfig) -> ClientBuilder {
    Client::builder()
        .tls_backend_preconfigured(tls)
        .no_proxy()
        .redirect(Policy::none())
        .referer(false)
}

/// Reads the body of a response.
///
/// # Errors
/// If the body is cut off, or is longer than `max_bytes`.
pub async fn read_body(
    response: Response,
    max_bytes: usize,
) -> Result<Bytes, Box<dyn Error + Send + Sync>> {
    let body = Limited::new(Body::from(response), max_bytes);
    Ok(body.collect().await?.to_bytes())
}

/// Joins an error and its causes, because reqwest's own message names only the step that failed.
pub fn with_causes(error: &(dyn Error + 'static)) -> String {
    let causes = std::iter::successors(Some(error), |&error| error.source());
    let texts: Vec<String> = causes.map(ToString::to_string).collect();
    texts.join(": ")
}
