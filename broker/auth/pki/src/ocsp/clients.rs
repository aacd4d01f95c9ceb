//! Rejects clients whose certificates are revoked (`ocsp_peer`).
//!
//! Every certificate in the chain from the client's to the root is checked if it names a responder.
//! The check blocks the handshake. Responses are cached while they are valid.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, bail};
use parking_lot::Mutex;
use primitives::timestamp::Timestamp;
use rustls::Error;
use rustls::crypto::{WebPkiSupportedAlgorithms, aws_lc_rs};
use rustls::pki_types::CertificateDer;
use settings::Options;
use settings::options::{OcspCache, OcspPeer, Tls};
use tokio::runtime::Handle;

use super::CacheStats;
use super::cache::{self, Cache, CachedResponse};
use super::message::{self, ChainLink, SingleResponse, Status};
use super::{fingerprint, get};
use crate::http_client::HttpClient;
use crate::now_s;
use crate::peer::{CertificateCheck, PeerCertificate};
use crate::{names, roots};

/// Maximum length of a certificate chain.
const MAX_CHAIN_LENGTH: usize = 10;
const NANOSECONDS: i64 = 1_000_000_000;
/// The rejection reason given to the client and in system events.
const REJECTED: &str = "client not OCSP valid";

/// The response cache and the rejection listener, shared by all of a server's TLS listeners.
pub struct Registry {
    cache: Mutex<Cache>,
    listener: Mutex<Option<RejectionListener>>,
}

/// Must return quickly, because it blocks a handshake.
type RejectionListener = Arc<dyn Fn(Rejection) + Send + Sync>;

/// A failed OCSP check. Certificates are in DER.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Rejection {
    /// A certificate in the client's chain failed the check.
    Link {
        link: Vec<u8>,
        client: Vec<u8>,
        reason: String,
    },
    /// The client was rejected.
    Client {
        client: Vec<u8>,
        reason: &'static str,
    },
}

impl Registry {
    pub fn new(options: &Options) -> Arc<Registry> {
        Arc::new(Registry {
            cache: Mutex::new(Cache::open(&cache_config(options))),
            listener: Mutex::default(),
        })
    }

    /// Saves the cache and reopens it with new options.
    pub fn reload(&self, options: &Options) {
        self.save();
        *self.cache.lock() = Cache::open(&cache_config(options));
    }

    pub fn on_rejection(&self, listener: RejectionListener) {
        *self.listener.lock() = Some(listener);
    }

    pub fn stats(&self) -> Option<CacheStats> {
        self.cache.lock().stats()
    }

    /// Writes the cache to disk if it has changed.
    pub fn save(&self) {
        let unsaved = self.cache.lock().take_unsaved();
        if let Some((file, content)) = unsaved
            && let Err(error) = cache::save(&file, &content)
        {
            tracing::error!("Unable to save OCSP peer cache: {error}");
        }
    }

    /// Saves the cache at the configured interval.
    pub async fn save_periodically(&self) {
        loop {
            let interval = self.cache.lock().save_interval();
            tokio::time::sleep(interval).await;
            tokio::task::block_in_place(|| self.save());
        }
    }

    fn notify(&self, rejection: Rejection) {
        let listener = self.listener.lock().clone();
        if let Some(listener) = listener {
            listener(rejection);
        }
    }
}

/// The effective cache configuration: disabled unless some TLS block enables OCSP peer checks.
fn cache_config(options: &Options) -> OcspCache {
    let hubs = options.leafnodes.enabled_remotes().map(|hub| &hub.tls);
    let is_used = [
        &options.tls,
        &options.websocket.tls,
        &options.mqtt.tls,
        &options.leafnodes.tls,
    ]
    .into_iter()
    .chain(hubs)
    .flatten()
    .any(is_enabled);
    let configured = &options.ocsp_cache;
    OcspCache {
        store: configured.store.clone().filter(|_| is_used),
        ..configured.clone()
    }
}

/// Whether OCSP peer checks are enabled.
pub fn is_enabled(tls: &Tls) -> bool {
    tls.ocsp_peer.as_ref().is_some_and(|config| config.verify)
}

/// Checks client certificates with their OCSP responders.
struct Checker {
    config: OcspPeer,
    http: HttpClient,
    authorities: Vec<CertificateDer<'static>>,
    algorithms: WebPkiSupportedAlgorithms,
    registry: Arc<Registry>,
}

/// Requires that no certificate in the client's chain is revoked.
pub fn not_revoked(
    config: &OcspPeer,
    registry: &Arc<Registry>,
    authorities: Vec<CertificateDer<'static>>,
) -> CertificateCheck {
    let checker = Arc::new(Checker {
        http: HttpClient::new(roots::with_system_roots(), config.ca_timeout),
        config: config.clone(),
        authorities,
        algorithms: aws_lc_rs::default_provider().signature_verification_algorithms,
        registry: registry.clone(),
    });
    Box::new(move |peer| {
        let checked = checker.check_chain(peer);
        checked.map_err(|error| {
            tracing::warn!("{REJECTED}: {error:#}");
            checker.registry.notify(Rejection::Client {
                client: peer.certificate.to_vec(),
                reason: REJECTED,
            });
            Error::General(REJECTED.to_owned())
        })
    })
}

/// Why a certificate failed the check. The texts match nats-server's events.
#[derive(Debug, thiserror::Error)]
enum Reason {
    #[error("Failed OCSP response fetch")]
    Fetch,
    #[error("Failed OCSP response parse")]
    Parse,
    #[error("Invalid OCSP response delegation: {0}")]
    Delegation(String),
    #[error("OCSP response not in effectivity window")]
    NotCurrent,
    #[error("Invalid OCSP response status: {0}")]
    Status(Status),
}

impl Checker {
    fn check_chain(&self, peer: &PeerCertificate<'_>) -> anyhow::Result<()> {
        let candidates = || {
            let all = peer.intermediates.iter().chain(&self.authorities);
            all.map(|certificate| &**certificate)
        };
        let mut certificate: &[u8] = peer.certificate;
        for _ in 0..MAX_CHAIN_LENGTH {
            if message::is_root(certificate) {
                return Ok(());
            }
            let issuer = message::issuer(certificate, candidates(), &self.algorithms);
            let issuer = issuer.context("certificate issuer is unknown")?;
            let link = ChainLink {
                certificate,
                issuer,
            };
            self.check_link(&link).inspect_err(|reason| {
                self.registry.notify(Rejection::Link {
                    link: certificate.to_vec(),
                    client: peer.certificate.to_vec(),
                    reason: reason.to_string(),
                });
            })?;
            certificate = issuer;
        }
        bail!("certificate chain is too long")
    }

    fn check_link(&self, link: &ChainLink<'_>) -> Result<(), Reason> {
        let responders = message::responders(link.certificate);
        if responders.is_empty() {
            return Ok(());
        }
        let subject = names::subject_and_issuer(link.certificate).0;
        let (current, was_revoked) = self.cached_response(link);
        let parsed = match current {
            Some(parsed) => Ok(parsed),
            None => self.fetch(link, &responders, &subject),
        };
        let reason = match parsed {
            Ok(parsed) if self.is_good(parsed.status) => return Ok(()),
            Ok(parsed) => Reason::Status(parsed.status),
            Err(reason) => reason,
        };
        let is_unreachable = matches!(reason, Reason::Fetch);
        let is_allowed = self.config.warn_only
            || is_unreachable && self.config.allow_when_ca_unreachable && !was_revoked;
        if is_allowed {
            tracing::warn!("OCSP verify fail for [{subject}], allowed by configuration: {reason}");
            return Ok(());
        }
        Err(reason)
    }

    /// The cached response if it is still valid, and whether it says revoked, even if expired.
    fn cached_response(&self, link: &ChainLink<'_>) -> (Option<SingleResponse>, bool) {
        let fingerprint = fingerprint(link.certificate);
        let Some(cached) = self.registry.cache.lock().get(&fingerprint) else {
            return (None, false);
        };
        let parsed = link
            .verify_response(&cached.response, &self.algorithms)
            .ok();
        let current = parsed.filter(|parsed| self.is_current(parsed));
        if current.is_none() {
            self.registry.cache.lock().invalidate(&fingerprint);
        }
        let was_revoked = parsed.is_some_and(|parsed| parsed.status == Status::Revoked);
        (current, was_revoked)
    }

    fn is_good(&self, status: Status) -> bool {
        status == Status::Good || status == Status::Unknown && self.config.unknown_is_good
    }

    fn is_current(&self, parsed: &SingleResponse) -> bool {
        let seconds = |time: Duration| i64::try_from(time.as_secs()).unwrap_or(i64::MAX);
        let ttl_s = seconds(self.config.cache_ttl_when_next_update_unset);
        let ends_s = parsed.this_update_s.saturating_add(ttl_s);
        let parsed = SingleResponse {
            next_update_s: parsed.next_update_s.or(Some(ends_s)),
            ..*parsed
        };
        parsed.is_valid_at(now_s(), seconds(self.config.allowed_clock_skew))
    }

    /// Tries the responders in order. Blocks this handshake, but not other connections.
    fn fetch(
        &self,
        link: &ChainLink<'_>,
        responders: &[String],
        subject: &str,
    ) -> Result<SingleResponse, Reason> {
        let fetching = async {
            let request = link.encode_request()?;
            let mut failure = anyhow::anyhow!("no responder");
            for url in responders {
                match get(&self.http, url.trim_end_matches('/'), &request).await {
                    Ok(response) => return Ok(response),
                    Err(error) => failure = error,
                }
            }
            Err(failure)
        };
        let response = tokio::task::block_in_place(|| Handle::current().block_on(fetching));
        let response = response.map_err(|error| {
            tracing::warn!(
                "Attempt to obtain OCSP response from CA responder for [{subject}] failed: {error:#}"
            );
            Reason::Fetch
        })?;
        let parsed = link.verify_response(&response, &self.algorithms);
        let parsed = parsed.map_err(|error| match error {
            message::Error::Delegation => Reason::Delegation(subject.to_owned()),
            _ => Reason::Parse,
        })?;
        if !self.is_current(&parsed) {
            return Err(Reason::NotCurrent);
        }
        let cached = CachedResponse {
            subject: subject.to_owned(),
            cached_at: Timestamp(now_s().saturating_mul(NANOSECONDS)),
            status: parsed.status,
            expires: parsed.next_update_s.map_or(Timestamp::UNSET, |end| {
                Timestamp(end.saturating_mul(NANOSECONDS))
            }),
            response,
        };
        let mut cache = self.registry.cache.lock();
        cache.put(fingerprint(link.certificate), cached);
        Ok(parsed)
    }
}
