//! Certificate revocation checks (OCSP).
//!
//! - This module: stapling for this server's own certificates.
//! - [`message`]: encoding of OCSP requests and verification of responses.
//! - [`clients`], [`servers`]: checks of peer certificates.
//! - [`cache`]: cached responses for peer certificates.

mod cache;
pub mod clients;
mod message;
pub mod servers;
#[cfg(test)]
mod test_ca;

use std::collections::HashMap;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use anyhow::{Context, bail};
use arc_swap::ArcSwap;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use parking_lot::RwLock;
use rustls::crypto::{WebPkiSupportedAlgorithms, aws_lc_rs};
use settings::Options;
use settings::options::{OcspMode, Tls};
use sha2::{Digest, Sha256};
use storage::fs::{DiskFs, FileSystem, write_file_atomic};
use tokio::sync::Notify;
use tokio::task::JoinHandle;

use crate::http_client::{Body, HttpClient};
use crate::{now_s, pem, roots};
pub use cache::CacheStats;
use message::{ChainLink, SingleResponse, Status};

/// Responder timeout for staple fetches, which no handshake waits for.
const RESPONDER_TIMEOUT: Duration = Duration::from_secs(30);
/// Refresh interval for a response without `nextUpdate`.
const DEFAULT_REFRESH_INTERVAL: Duration = Duration::from_secs(24 * 60 * 60);
/// Retry interval once the current response has expired.
const RETRY_INTERVAL: Duration = Duration::from_secs(2 * 60);
/// Minimum interval between requests to a responder.
const MIN_REFRESH_INTERVAL: Duration = Duration::from_secs(1);
/// Subdirectory of the store directory that holds the staples.
const STAPLE_DIR: &str = "ocsp";

/// Staples by certificate fingerprint. A staple belongs to a certificate, not to a listener, so
/// every listener that presents the certificate looks it up here.
static STAPLES: LazyLock<RwLock<HashMap<Fingerprint, Arc<Staple>>>> =
    LazyLock::new(Default::default);

type Fingerprint = [u8; 32];

/// The latest OCSP response for one certificate.
pub struct Staple(ArcSwap<StapledResponse>);

struct StapledResponse {
    response: Vec<u8>,
    parsed: SingleResponse,
}

/// The staple of a certificate, if it has one.
pub fn staple(certificate: &[u8]) -> Option<Arc<Staple>> {
    let staples = STAPLES.read();
    match staples.is_empty() {
        true => None,
        false => staples.get(&fingerprint(certificate)).cloned(),
    }
}

impl Staple {
    /// The response to staple, or `None` outside its validity period. Clients that enforce
    /// Must-Staple then reject the certificate.
    pub fn response(&self) -> Option<Vec<u8>> {
        let stapled = self.0.load();
        let is_valid = stapled.parsed.is_valid_at(now_s(), 0);
        is_valid.then(|| stapled.response.clone())
    }
}

impl SingleResponse {
    /// `skew_s` is the allowed clock skew.
    fn is_valid_at(&self, now_s: i64, skew_s: i64) -> bool {
        let ends_s = self.next_update_s.map(|next| next.saturating_add(skew_s));
        self.this_update_s <= now_s.saturating_add(skew_s) && ends_s.is_none_or(|end| end >= now_s)
    }

    /// Time until the next refresh.
    fn refresh_delay(&self, now_s: i64) -> Duration {
        match self.next_update_s {
            None => DEFAULT_REFRESH_INTERVAL,
            Some(next) => match u64::try_from(next - now_s) {
                Ok(remaining_s) => (Duration::from_secs(remaining_s) / 2).max(MIN_REFRESH_INTERVAL),
                Err(_) => RETRY_INTERVAL,
            },
        }
    }
}

/// A certificate of this server that needs a staple.
struct StapleTarget {
    /// The kind of connection that uses the certificate, for log messages.
    kind: &'static str,
    file: PathBuf,
    certificate: Vec<u8>,
    issuer: Vec<u8>,
    /// Whether the server shuts down if the certificate is revoked.
    stops_server: bool,
}

/// The staples fetched for one configuration, not yet installed.
#[derive(Default)]
pub struct Staples(Vec<(StapleTarget, Arc<Staple>, Arc<Responders>)>);

/// Refreshes staples until it is dropped.
#[derive(Default)]
pub struct Stapling(Vec<JoinHandle<()>>);

impl Drop for Stapling {
    fn drop(&mut self) {
        for task in &self.0 {
            task.abort();
        }
    }
}

impl Staples {
    /// Validates the certificates that need a staple without asking a responder.
    pub fn check(options: &Options) -> anyhow::Result<()> {
        for target in staple_targets(options)? {
            if options.ocsp.urls.is_empty() && message::responders(&target.certificate).is_empty() {
                bail!(
                    "no available ocsp servers for certificate at '{}'",
                    target.file.display()
                );
            }
        }
        Ok(())
    }

    /// Gets a staple for each certificate that needs one, from disk or from its responder.
    pub async fn get(options: &Options) -> anyhow::Result<Staples> {
        let mut staples = Staples::default();
        let targets = staple_targets(options)?;
        if targets.is_empty() {
            return Ok(staples);
        }
        let responders = Arc::new(Responders::new(options));
        for target in targets {
            let stapled = responders.load_or_fetch(&target).await.with_context(|| {
                format!(
                    "bad OCSP status update for certificate at '{}'",
                    target.file.display()
                )
            })?;
            if stapled.parsed.status != Status::Good && target.stops_server {
                bail!(
                    "found existing OCSP status for certificate at '{}': {}",
                    target.file.display(),
                    stapled.parsed.status
                );
            }
            let staple = Arc::new(Staple(ArcSwap::from_pointee(stapled)));
            staples.0.push((target, staple, responders.clone()));
        }
        Ok(staples)
    }

    /// Starts serving and refreshing the staples. `revoked` is notified when the server must shut
    /// down.
    pub fn install(self, revoked: &Arc<Notify>) -> Stapling {
        let by_certificate = self.0.iter().map(|(target, staple, _)| {
            let fingerprint = fingerprint(&target.certificate);
            (fingerprint, staple.clone())
        });
        *STAPLES.write() = by_certificate.collect();
        let tasks = self.0.into_iter().map(|(target, staple, responders)| {
            tracing::info!("OCSP Stapling enabled for {} connections", target.kind);
            let revoked = revoked.clone();
            task_cpu::spawn("ocsp", async move {
                refresh_staple(&target, &staple, &responders).await;
                if target.stops_server {
                    revoked.notify_one();
                }
            })
        });
        Stapling(tasks.collect())
    }
}

/// Refreshes a staple until the certificate's status is no longer good.
async fn refresh_staple(target: &StapleTarget, staple: &Staple, responders: &Responders) {
    let (kind, file) = (target.kind, target.file.display());
    loop {
        let parsed = staple.0.load().parsed;
        if parsed.status != Status::Good {
            tracing::error!(
                "Found OCSP status for {kind} certificate at '{file}': {}",
                parsed.status
            );
            return;
        }
        let delay = parsed.refresh_delay(now_s());
        tracing::info!(
            "Found OCSP status for {kind} certificate at '{file}': good, checking again in {delay:?}"
        );
        tokio::time::sleep(delay).await;
        while let Err(error) = responders.refresh(target, staple).await {
            let delay = staple.0.load().parsed.refresh_delay(now_s());
            tracing::error!(
                "Bad OCSP status update for certificate '{file}': {error:#}, trying again in {delay:?}"
            );
            tokio::time::sleep(delay).await;
        }
    }
}

/// Fetches OCSP responses for this server's certificates and stores them on disk.
struct Responders {
    client: HttpClient,
    /// Overrides the responder URLs in the certificates.
    urls: Vec<String>,
    directory: Option<PathBuf>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Responders {
    fn new(options: &Options) -> Responders {
        let store_dir = options.jetstream.store_dir.as_ref();
        Responders {
            client: HttpClient::new(roots::with_system_roots(), RESPONDER_TIMEOUT),
            urls: options.ocsp.urls.clone(),
            directory: store_dir.map(|store_dir| store_dir.join(STAPLE_DIR)),
            algorithms: aws_lc_rs::default_provider().signature_verification_algorithms,
        }
    }

    /// Returns the response stored before a restart or reload if it is still valid, or fetches a
    /// new one.
    async fn load_or_fetch(&self, target: &StapleTarget) -> anyhow::Result<StapledResponse> {
        let stored = self.directory.as_ref().and_then(|directory| {
            let response = load(directory, &target.certificate)?;
            self.validate(target, response).ok()
        });
        match stored {
            Some(stored) => Ok(stored),
            None => self.fetch(target).await,
        }
    }

    async fn refresh(&self, target: &StapleTarget, staple: &Staple) -> anyhow::Result<()> {
        let stapled = self.fetch(target).await?;
        staple.0.store(Arc::new(stapled));
        Ok(())
    }

    fn validate(
        &self,
        target: &StapleTarget,
        response: Vec<u8>,
    ) -> anyhow::Result<StapledResponse> {
        let link = target.link();
        let parsed = link.verify_response(&response, &self.algorithms)?;
        if !parsed.is_valid_at(now_s(), 0) {
            bail!("OCSP response is expired or not yet valid");
        }
        Ok(StapledResponse { response, parsed })
    }

    async fn fetch(&self, target: &StapleTarget) -> anyhow::Result<StapledResponse> {
        let request = target.link().encode_request()?;
        let urls = match self.urls.is_empty() {
            true => message::responders(&target.certificate),
            false => self.urls.clone(),
        };
        let mut failure = anyhow::anyhow!("no available ocsp servers");
        for url in urls {
            let url = url.trim_end_matches('/');
            let fetched = match post(&self.client, url, &request).await {
                Ok(fetched) => Ok(fetched),
                Err(_) => get(&self.client, url, &request).await,
            };
            match fetched.and_then(|response| self.validate(target, response)) {
                Ok(stapled) => {
                    if let Some(directory) = &self.directory {
                        save(directory, &target.certificate, &stapled.response)
                            .context("cannot save OCSP response")?;
                    }
                    return Ok(stapled);
                }
                Err(error) => failure = error,
            }
        }
        Err(failure.context("exhausted ocsp servers"))
    }
}

async fn post(client: &HttpClient, url: &str, request: &[u8]) -> anyhow::Result<Vec<u8>> {
    let body = Body {
        bytes: request,
        content_type: "application/ocsp-request",
        accept: "application/ocsp-response",
    };
    Ok(client.post(url, &body).await?.to_vec())
}

async fn get(client: &HttpClient, url: &str, request: &[u8]) -> anyhow::Result<Vec<u8>> {
    let mut escaped = String::new();
    for char in STANDARD.encode(request).chars() {
        match char {
            '+' => escaped.push_str("%2B"),
            '/' => escaped.push_str("%2F"),
            '=' => escaped.push_str("%3D"),
            other => escaped.push(other),
        }
    }
    Ok(client.get(&format!("{url}/{escaped}")).await?.to_vec())
}

impl StapleTarget {
    fn link(&self) -> ChainLink<'_> {
        ChainLink {
            certificate: &self.certificate,
            issuer: &self.issuer,
        }
    }
}

/// The configured certificates that need a staple.
fn staple_targets(options: &Options) -> anyhow::Result<Vec<StapleTarget>> {
    let websocket = &options.websocket;
    let (cluster, leafnodes, gateway) = (&options.cluster, &options.leafnodes, &options.gateway);
    let blocks = [
        ("Client", "tls", options.tls.as_ref()),
        (
            "Client",
            "websocket tls",
            websocket.port.and(websocket.tls.as_ref()),
        ),
        (
            "Client",
            "mqtt tls",
            options.mqtt.port.and(options.mqtt.tls.as_ref()),
        ),
        (
            "Router",
            "cluster tls",
            cluster.tls.as_ref().filter(|_| cluster.port.is_some()),
        ),
        (
            "Leafnode",
            "leafnodes tls",
            leafnodes.tls.as_ref().filter(|_| leafnodes.port.is_some()),
        ),
        (
            "Gateway",
            "gateway tls",
            gateway.tls.as_ref().filter(|_| gateway.port.is_some()),
        ),
    ];
    let mut targets = Vec::new();
    for (kind, block, tls) in blocks {
        let Some(tls) = tls else { continue };
        for file in pem::certificate_files(tls) {
            let chain = pem::certificates(file).context(block)?;
            let must_staple = message::must_staple(&chain[0]);
            let stops_server = match (options.ocsp.mode, must_staple) {
                (OcspMode::Never, true) => {
                    tracing::warn!(
                        "Certificate at '{}' has MustStaple but OCSP is disabled",
                        file.display()
                    );
                    continue;
                }
                (OcspMode::Always, _) | (OcspMode::Must, true) => true,
                (OcspMode::Auto, true) => false,
                _ => continue,
            };
            targets.push(StapleTarget {
                kind,
                file: file.to_owned(),
                issuer: issuer(tls, &chain)?,
                certificate: chain[0].to_vec(),
                stops_server,
            });
        }
    }
    Ok(targets)
}

/// The issuer of the leaf certificate, from the rest of the chain or from the trusted CAs.
fn issuer(tls: &Tls, chain: &[rustls::pki_types::CertificateDer<'_>]) -> anyhow::Result<Vec<u8>> {
    let trusted = pem::authorities(tls)?;
    let candidates = chain[1..].iter().chain(&trusted).map(|der| &**der);
    let algorithms = aws_lc_rs::default_provider().signature_verification_algorithms;
    let issuer = message::issuer(&chain[0], candidates, &algorithms);
    let issuer = issuer.context(
        "no issuers found: append the CA certificate to the server certificate, or set ca_file",
    )?;
    Ok(issuer.to_vec())
}

fn fingerprint(certificate: &[u8]) -> Fingerprint {
    Sha256::digest(certificate).into()
}

/// The path of the stored response for a certificate.
fn file(directory: &Path, certificate: &[u8]) -> PathBuf {
    let mut name = String::new();
    for byte in fingerprint(certificate) {
        // Writing to a string cannot fail.
        let _ = write!(name, "{byte:02x}");
    }
    directory.join(name)
}

fn load(directory: &Path, certificate: &[u8]) -> Option<Vec<u8>> {
    std::fs::read(file(directory, certificate)).ok()
}

fn save(directory: &Path, certificate: &[u8], response: &[u8]) -> std::io::Result<()> {
    DiskFs.create_dir_all(directory)?;
    write_file_atomic(&DiskFs, &file(directory, certificate), response)
}

#[cfg(test)]
mod tests;
