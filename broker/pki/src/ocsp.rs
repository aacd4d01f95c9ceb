//! Whether certificates are revoked, as their authorities say (OCSP).
//!
//! - `ocsp` (here): staples, with which this server proves that its own certificates are good.
//! - [`message`]: questions to authorities, and their answers.
//! - [`clients`], [`servers`]: checks of certificates that others show; [`cache`] keeps what is known.

#[cfg(test)]
mod authority;
mod cache;
pub mod clients;
mod message;
pub mod servers;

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

use crate::now_s;
use crate::tls;
use crate::web::{Body, Web};
use message::{Answer, Link, Status};

/// How long a responder may take when nobody waits.
const RESPONDER_TIMEOUT: Duration = Duration::from_secs(30);
/// When the next answer is asked for if the present one does not say until when it holds.
const UNTIL_NEXT: Duration = Duration::from_secs(24 * 60 * 60);
/// Pause before an answer is asked for again that should have been here.
const RETRY: Duration = Duration::from_secs(2 * 60);
/// Responders that are asked are given this much time at least.
const MIN_PAUSE: Duration = Duration::from_secs(1);
/// Folder of staples, in the store directory.
const FOLDER: &str = "ocsp";

/// Staples by the certificate that they are about. They belong to certificates, not to listeners:
/// whoever shows a certificate finds its staple here.
static STAPLES: LazyLock<RwLock<HashMap<Fingerprint, Arc<Staple>>>> =
    LazyLock::new(Default::default);

type Fingerprint = [u8; 32];

/// The newest answer about one certificate.
pub struct Staple(ArcSwap<Held>);

struct Held {
    response: Vec<u8>,
    answer: Answer,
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
    /// What clients are shown. Nothing when it is too old: a certificate that demands a staple is then
    /// refused by those who care.
    pub fn response(&self) -> Option<Vec<u8>> {
        let held = self.0.load();
        let holds = held.answer.holds_at(now_s(), 0);
        holds.then(|| held.response.clone())
    }
}

impl Answer {
    /// `skew_s` is by how much clocks may differ.
    fn holds_at(&self, now_s: i64, skew_s: i64) -> bool {
        let ends_s = self.next_update_s.map(|next| next.saturating_add(skew_s));
        self.this_update_s <= now_s.saturating_add(skew_s) && ends_s.is_none_or(|end| end >= now_s)
    }

    /// When to ask again.
    fn pause(&self, now_s: i64) -> Duration {
        match self.next_update_s {
            None => UNTIL_NEXT,
            Some(next) => match u64::try_from(next - now_s) {
                Ok(left_s) => (Duration::from_secs(left_s) / 2).max(MIN_PAUSE),
                Err(_) => RETRY,
            },
        }
    }
}

/// A certificate of this server that has to have a staple.
struct Wanted {
    /// Who is shown the certificate, for people.
    kind: &'static str,
    file: PathBuf,
    certificate: Vec<u8>,
    issuer: Vec<u8>,
    /// The server does not go on with a certificate that is revoked.
    ends_server: bool,
}

/// The staples of one configuration, before they are kept fresh.
#[derive(Default)]
pub struct Staples(Vec<(Wanted, Arc<Staple>, Arc<Responders>)>);

/// Keeps staples fresh until it is dropped.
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
        for one in wanted(options)? {
            if options.ocsp.urls.is_empty() && message::responders(&one.certificate).is_empty() {
                bail!(
                    "no available ocsp servers for certificate at '{}'",
                    one.file.display()
                );
            }
        }
        Ok(())
    }

    /// Gets a staple for each certificate that needs one, from disk or from its authority.
    pub async fn get(options: &Options) -> anyhow::Result<Staples> {
        let mut staples = Staples::default();
        let wanted = wanted(options)?;
        if wanted.is_empty() {
            return Ok(staples);
        }
        let responders = Arc::new(Responders::new(options));
        for one in wanted {
            let held = responders.known_or_new(&one).await.with_context(|| {
                format!(
                    "bad OCSP status update for certificate at '{}'",
                    one.file.display()
                )
            })?;
            if held.answer.status != Status::Good && one.ends_server {
                bail!(
                    "found existing OCSP status for certificate at '{}': {}",
                    one.file.display(),
                    held.answer.status
                );
            }
            let staple = Arc::new(Staple(ArcSwap::from_pointee(held)));
            staples.0.push((one, staple, responders.clone()));
        }
        Ok(staples)
    }

    /// Shows them from now on, and keeps them fresh. `revoked` is notified when the server must not go
    /// on.
    pub fn show(self, revoked: &Arc<Notify>) -> Stapling {
        let by_certificate = self.0.iter().map(|(wanted, staple, _)| {
            let fingerprint = fingerprint(&wanted.certificate);
            (fingerprint, staple.clone())
        });
        *STAPLES.write() = by_certificate.collect();
        let tasks = self.0.into_iter().map(|(wanted, staple, responders)| {
            tracing::info!("OCSP Stapling enabled for {} connections", wanted.kind);
            let revoked = revoked.clone();
            tokio::spawn(async move {
                keep_fresh(&wanted, &staple, &responders).await;
                if wanted.ends_server {
                    revoked.notify_one();
                }
            })
        });
        Stapling(tasks.collect())
    }
}

/// Asks again and again until the certificate is not good any more.
async fn keep_fresh(wanted: &Wanted, staple: &Staple, responders: &Responders) {
    let (kind, file) = (wanted.kind, wanted.file.display());
    loop {
        let answer = staple.0.load().answer;
        if answer.status != Status::Good {
            tracing::error!(
                "Found OCSP status for {kind} certificate at '{file}': {}",
                answer.status
            );
            return;
        }
        let pause = answer.pause(now_s());
        tracing::info!(
            "Found OCSP status for {kind} certificate at '{file}': good, checking again in {pause:?}"
        );
        tokio::time::sleep(pause).await;
        while let Err(error) = responders.renew(wanted, staple).await {
            let pause = staple.0.load().answer.pause(now_s());
            tracing::error!(
                "Bad OCSP status update for certificate '{file}': {error:#}, trying again in {pause:?}"
            );
            tokio::time::sleep(pause).await;
        }
    }
}

/// Who is asked about this server's certificates, and where answers are kept.
struct Responders {
    web: Web,
    /// In place of those that certificates name.
    urls: Vec<String>,
    directory: Option<PathBuf>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Responders {
    fn new(options: &Options) -> Responders {
        let store_dir = options.jetstream.store_dir.as_ref();
        Responders {
            web: Web::new(tls::for_web(), RESPONDER_TIMEOUT),
            urls: options.ocsp.urls.clone(),
            directory: store_dir.map(|store_dir| store_dir.join(FOLDER)),
            algorithms: aws_lc_rs::default_provider().signature_verification_algorithms,
        }
    }

    /// The answer from before the server started, or from before the configuration was read again, if
    /// it still holds.
    async fn known_or_new(&self, wanted: &Wanted) -> anyhow::Result<Held> {
        let known = self.directory.as_ref().and_then(|directory| {
            let response = load(directory, &wanted.certificate)?;
            self.read(wanted, response).ok()
        });
        match known {
            Some(known) => Ok(known),
            None => self.ask(wanted).await,
        }
    }

    async fn renew(&self, wanted: &Wanted, staple: &Staple) -> anyhow::Result<()> {
        let held = self.ask(wanted).await?;
        staple.0.store(Arc::new(held));
        Ok(())
    }

    fn read(&self, wanted: &Wanted, response: Vec<u8>) -> anyhow::Result<Held> {
        let link = wanted.link();
        let answer = link.read(&response, &self.algorithms)?;
        if !answer.holds_at(now_s(), 0) {
            bail!("OCSP response is expired or not yet valid");
        }
        Ok(Held { response, answer })
    }

    async fn ask(&self, wanted: &Wanted) -> anyhow::Result<Held> {
        let question = wanted.link().question()?;
        let named = match self.urls.is_empty() {
            true => message::responders(&wanted.certificate),
            false => self.urls.clone(),
        };
        let mut failure = anyhow::anyhow!("no available ocsp servers");
        for url in named {
            let url = url.trim_end_matches('/');
            let answer = match post(&self.web, url, &question).await {
                Ok(answer) => Ok(answer),
                Err(_) => get(&self.web, url, &question).await,
            };
            match answer.and_then(|response| self.read(wanted, response)) {
                Ok(held) => {
                    if let Some(directory) = &self.directory {
                        save(directory, &wanted.certificate, &held.response)
                            .context("cannot save OCSP response")?;
                    }
                    return Ok(held);
                }
                Err(error) => failure = error,
            }
        }
        Err(failure.context("exhausted ocsp servers"))
    }
}

async fn post(web: &Web, url: &str, question: &[u8]) -> anyhow::Result<Vec<u8>> {
    let body = Body {
        bytes: question,
        content_type: "application/ocsp-request",
        accept: "application/ocsp-response",
    };
    Ok(web.post(url, &body).await?.to_vec())
}

async fn get(web: &Web, url: &str, question: &[u8]) -> anyhow::Result<Vec<u8>> {
    let mut escaped = String::new();
    for char in STANDARD.encode(question).chars() {
        match char {
            '+' => escaped.push_str("%2B"),
            '/' => escaped.push_str("%2F"),
            '=' => escaped.push_str("%3D"),
            other => escaped.push(other),
        }
    }
    Ok(web.get(&format!("{url}/{escaped}")).await?.to_vec())
}

impl Wanted {
    fn link(&self) -> Link<'_> {
        Link {
            certificate: &self.certificate,
            issuer: &self.issuer,
        }
    }
}

/// The certificates of the configuration that have to have a staple.
fn wanted(options: &Options) -> anyhow::Result<Vec<Wanted>> {
    let websocket = &options.websocket;
    let (cluster, leafnodes, gateway) = (&options.cluster, &options.leafnodes, &options.gateway);
    let blocks = [
        ("Client", "tls", options.tls.as_ref()),
        (
            "Client",
            "websocket tls",
            websocket
                .tls
                .as_ref()
                .filter(|_| websocket.port.is_some() && !websocket.no_tls),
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
    let mut wanted = Vec::new();
    for (kind, block, tls) in blocks {
        let Some(tls) = tls else { continue };
        for file in tls::certificate_files(tls) {
            let chain = tls::certificates(file).context(block)?;
            let demands = message::must_staple(&chain[0]);
            let ends_server = match (options.ocsp.mode, demands) {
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
            wanted.push(Wanted {
                kind,
                file: file.to_owned(),
                issuer: issuer(tls, &chain)?,
                certificate: chain[0].to_vec(),
                ends_server,
            });
        }
    }
    Ok(wanted)
}

/// The authority of the first certificate: the next one in the file, or one that is trusted.
fn issuer(tls: &Tls, chain: &[rustls::pki_types::CertificateDer<'_>]) -> anyhow::Result<Vec<u8>> {
    let trusted = tls::authorities(tls)?;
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

/// The file with the answer about a certificate.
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
