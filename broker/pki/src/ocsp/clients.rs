//! Clients whose certificates are revoked are not let in (`ocsp_peer`).
//!
//! Every certificate on the way from the client's to the root is asked about, if it names a responder.
//! That happens in the handshake, which waits; answers are kept as long as they hold.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, bail};
use jetstream::timestamp::Timestamp;
use parking_lot::Mutex;
use rustls::Error;
use rustls::crypto::{WebPkiSupportedAlgorithms, aws_lc_rs};
use rustls::pki_types::CertificateDer;
use settings::Options;
use settings::options::{OcspCache, OcspPeer, Tls};
use tokio::runtime::Handle;

use super::cache::{self, Cache, Kept};
use super::message::{self, Answer, Link, Status};
use super::{fingerprint, get};
use crate::now_s;
use crate::tls::{self, Condition, Shown};
use crate::web::Web;

/// The longest way to a root that is followed.
const MAX_CHAIN: usize = 10;
const NANOSECONDS: i64 = 1_000_000_000;
/// What a client is told that is not let in, and those who watch the server.
const REFUSED: &str = "client not OCSP valid";

/// What is known of clients' certificates, and who hears of those that are refused. One for all
/// listeners of a server.
pub struct Registry {
    cache: Mutex<Cache>,
    hears: Mutex<Option<Listener>>,
}

/// Must not take its time: a handshake waits.
type Listener = Arc<dyn Fn(Refused) + Send + Sync>;

/// A certificate that is not good, in DER.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Refused {
    /// One on the way from a client's to the root.
    Link {
        link: Vec<u8>,
        client: Vec<u8>,
        reason: String,
    },
    /// A client's, which is not let in.
    Client {
        client: Vec<u8>,
        reason: &'static str,
    },
}

impl Registry {
    pub fn new(options: &Options) -> Arc<Registry> {
        Arc::new(Registry {
            cache: Mutex::new(Cache::open(&rules(options))),
            hears: Mutex::default(),
        })
    }

    /// Begins anew with other options.
    pub fn reload(&self, options: &Options) {
        self.save();
        *self.cache.lock() = Cache::open(&rules(options));
    }

    pub fn on_refusal(&self, hears: Listener) {
        *self.hears.lock() = Some(hears);
    }

    pub fn stats(&self) -> Option<monitor::OcspCacheStats> {
        self.cache.lock().stats()
    }

    /// Writes to the disk what is new.
    pub fn save(&self) {
        let news = self.cache.lock().news();
        if let Some((file, content)) = news
            && let Err(error) = cache::save(&file, &content)
        {
            tracing::error!("Unable to save OCSP peer cache: {error}");
        }
    }

    /// Does so again and again.
    pub async fn keep_saved(&self) {
        loop {
            let interval = self.cache.lock().save_interval();
            tokio::time::sleep(interval).await;
            tokio::task::block_in_place(|| self.save());
        }
    }

    fn tell(&self, refused: Refused) {
        let hears = self.hears.lock().clone();
        if let Some(hears) = hears {
            hears(refused);
        }
    }
}

/// Nothing is kept where nobody is asked.
fn rules(options: &Options) -> OcspCache {
    let hubs = options.leafnodes.enabled_remotes().map(|hub| &hub.tls);
    let asks = [
        &options.tls,
        &options.websocket.tls,
        &options.mqtt.tls,
        &options.leafnodes.tls,
    ]
    .into_iter()
    .chain(hubs)
    .flatten()
    .any(asks);
    let configured = &options.ocsp_cache;
    OcspCache {
        store: configured.store.clone().filter(|_| asks),
        ..configured.clone()
    }
}

/// Whether authorities are asked about the certificates of clients.
pub fn asks(tls: &Tls) -> bool {
    tls.ocsp_peer.as_ref().is_some_and(|rules| rules.verify)
}

/// Asks authorities about clients' certificates.
struct Checker {
    rules: OcspPeer,
    web: Web,
    authorities: Vec<CertificateDer<'static>>,
    algorithms: WebPkiSupportedAlgorithms,
    known: Arc<Registry>,
}

/// No certificate of the client's chain is revoked.
pub fn not_revoked(
    rules: &OcspPeer,
    known: &Arc<Registry>,
    authorities: Vec<CertificateDer<'static>>,
) -> Condition {
    let checker = Arc::new(Checker {
        web: Web::new(tls::for_web(), rules.ca_timeout),
        rules: rules.clone(),
        authorities,
        algorithms: aws_lc_rs::default_provider().signature_verification_algorithms,
        known: known.clone(),
    });
    Box::new(move |shown| {
        let checked = checker.chain(shown);
        checked.map_err(|error| {
            tracing::warn!("{REFUSED}: {error:#}");
            checker.known.tell(Refused::Client {
                client: shown.certificate.to_vec(),
                reason: REFUSED,
            });
            Error::General(REFUSED.to_owned())
        })
    })
}

/// Why a certificate is not good, in the words of nats-server's events.
#[derive(Debug, thiserror::Error)]
enum Reason {
    #[error("Failed OCSP response fetch")]
    NoAnswer,
    #[error("Failed OCSP response parse")]
    Unreadable,
    #[error("Invalid OCSP response delegation: {0}")]
    Delegation(String),
    #[error("OCSP response not in effectivity window")]
    NotCurrent,
    #[error("Invalid OCSP response status: {0}")]
    Status(Status),
}

impl Checker {
    fn chain(&self, shown: &Shown<'_>) -> anyhow::Result<()> {
        let candidates = || {
            let all = shown.intermediates.iter().chain(&self.authorities);
            all.map(|certificate| &**certificate)
        };
        let mut certificate: &[u8] = shown.certificate;
        for _ in 0..MAX_CHAIN {
            if message::is_root(certificate) {
                return Ok(());
            }
            let issuer = message::issuer(certificate, candidates(), &self.algorithms);
            let issuer = issuer.context("certificate issuer is unknown")?;
            let link = Link {
                certificate,
                issuer,
            };
            self.link(&link).inspect_err(|reason| {
                self.known.tell(Refused::Link {
                    link: certificate.to_vec(),
                    client: shown.certificate.to_vec(),
                    reason: reason.to_string(),
                });
            })?;
            certificate = issuer;
        }
        bail!("certificate chain is too long")
    }

    fn link(&self, link: &Link<'_>) -> Result<(), Reason> {
        let responders = message::responders(link.certificate);
        if responders.is_empty() {
            return Ok(());
        }
        let subject = tls::owner_and_issuer(link.certificate).0;
        let (current, was_revoked) = self.known_answer(link);
        let answer = match current {
            Some(answer) => Ok(answer),
            None => self.ask(link, &responders, &subject),
        };
        let reason = match answer {
            Ok(answer) if self.is_good(answer.status) => return Ok(()),
            Ok(answer) => Reason::Status(answer.status),
            Err(reason) => reason,
        };
        let is_out_of_reach = matches!(reason, Reason::NoAnswer);
        let is_let_in = self.rules.warn_only
            || is_out_of_reach && self.rules.allow_when_ca_unreachable && !was_revoked;
        if is_let_in {
            tracing::warn!("OCSP verify fail for [{subject}], allowed by configuration: {reason}");
            return Ok(());
        }
        Err(reason)
    }

    /// What is known of a certificate if it still holds, and whether it was revoked in any case.
    fn known_answer(&self, link: &Link<'_>) -> (Option<Answer>, bool) {
        let fingerprint = fingerprint(link.certificate);
        let Some(kept) = self.known.cache.lock().get(&fingerprint) else {
            return (None, false);
        };
        let answer = link.read(&kept.response, &self.algorithms).ok();
        let current = answer.filter(|answer| self.is_current(answer));
        if current.is_none() {
            self.known.cache.lock().forget(&fingerprint);
        }
        let was_revoked = answer.is_some_and(|answer| answer.status == Status::Revoked);
        (current, was_revoked)
    }

    fn is_good(&self, status: Status) -> bool {
        status == Status::Good || status == Status::Unknown && self.rules.unknown_is_good
    }

    fn is_current(&self, answer: &Answer) -> bool {
        let seconds = |time: Duration| i64::try_from(time.as_secs()).unwrap_or(i64::MAX);
        let until = seconds(self.rules.cache_ttl_when_next_update_unset);
        let ends_s = answer.this_update_s.saturating_add(until);
        let answer = Answer {
            next_update_s: answer.next_update_s.or(Some(ends_s)),
            ..*answer
        };
        answer.holds_at(now_s(), seconds(self.rules.allowed_clock_skew))
    }

    /// Asks the responders one after the other. The handshake waits, other connections do not.
    fn ask(&self, link: &Link<'_>, responders: &[String], subject: &str) -> Result<Answer, Reason> {
        let asking = async {
            let question = link.question()?;
            let mut failure = anyhow::anyhow!("no responder");
            for url in responders {
                match get(&self.web, url.trim_end_matches('/'), &question).await {
                    Ok(response) => return Ok(response),
                    Err(error) => failure = error,
                }
            }
            Err(failure)
        };
        let response = tokio::task::block_in_place(|| Handle::current().block_on(asking));
        let response = response.map_err(|error| {
            tracing::warn!(
                "Attempt to obtain OCSP response from CA responder for [{subject}] failed: {error:#}"
            );
            Reason::NoAnswer
        })?;
        let answer = link.read(&response, &self.algorithms);
        let answer = answer.map_err(|error| match error {
            message::Error::Delegation => Reason::Delegation(subject.to_owned()),
            _ => Reason::Unreadable,
        })?;
        if !self.is_current(&answer) {
            return Err(Reason::NotCurrent);
        }
        let kept = Kept {
            subject: subject.to_owned(),
            cached_at: Timestamp(now_s().saturating_mul(NANOSECONDS)),
            status: answer.status,
            expires: answer.next_update_s.map_or(Timestamp::UNSET, |end| {
                Timestamp(end.saturating_mul(NANOSECONDS))
            }),
            response,
        };
        let mut cache = self.known.cache.lock();
        cache.put(fingerprint(link.certificate), kept);
        Ok(answer)
    }
}
