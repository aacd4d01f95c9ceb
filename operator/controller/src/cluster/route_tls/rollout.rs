//! The route certificates that brokers present and trust, and the steps from one certificate to the next. Pure.
//!
//! Brokers pin public keys, so another certificate of the same issuer is not enough to join. A reload keeps established
//! connections, except those whose key is not pinned. A rotation trusts both certificates, presents the new one, then retires the
//! old CA; brokers one step apart can always connect to each other.

use std::collections::BTreeMap;

use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use serde::{Deserialize, Serialize};

use super::super::certificates::{TlsSecret, text};
use super::super::x509;

/// Entries of the configuration Secret, which are mounted in the same directory as the configuration.
pub const CERTIFICATE_FILE: &str = "route.crt";
pub const KEY_FILE: &str = "route.key";
pub const CA_FILE: &str = "route-ca.crt";
const STATE_FILE: &str = "route-state.json";

/// How many keys are pinned per CA. Previous keys stay pinned, so that a renewal closes no connection.
pub const PINS_MAX: usize = 32;
/// How many CAs are trusted at once, if a rotation starts before earlier ones have finished.
const AUTHORITIES_MAX: usize = 4;
const PINNED: &str = "pinned-";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rollout {
    certificate: String,
    key: reconcile::Secret,
    state: State,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct State {
    step: Step,
    /// The trusted CAs, oldest first.
    trusted: Vec<Trust>,
}

/// The step that brokers are loading.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Step {
    /// A cutover without pins: established connections stay, whatever they were authenticated with.
    Enable,
    /// The first step with pins, which closes the connections that `Enable` kept.
    Enforce,
    /// The certificate was replaced without being trusted first.
    Cutover,
    Trust,
    Present,
    Retire,
    Done,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Trust {
    /// CA certificates, in PEM.
    authority: String,
    /// The rotation request when the CA was added. A new request retires the pins even if the CA stays.
    request: Option<String>,
    /// The pinned keys, oldest first.
    pins: Vec<String>,
}

/// Whether a broker that reports this [`Rollout::revision`] requires pinned certificates.
pub fn is_pinned(revision: &str) -> bool {
    revision.starts_with(PINNED)
}

impl Rollout {
    /// Presents and trusts this certificate only.
    pub fn new(tls: &TlsSecret, request: Option<&str>) -> Rollout {
        let mut rollout = Rollout {
            certificate: tls.certificate.clone(),
            key: tls.key.clone(),
            state: State {
                step: Step::Done,
                trusted: Vec::new(),
            },
        };
        rollout.trust(tls, request);
        rollout
    }

    /// The first step for brokers whose connections use a certificate that is no longer known.
    pub fn unpinned(tls: &TlsSecret, request: Option<&str>) -> Rollout {
        let mut rollout = Rollout::new(tls, request);
        rollout.state.step = Step::Enable;
        rollout
    }

    /// The first step for brokers that already present this certificate, or the one before it.
    pub fn adopt(tls: &TlsSecret, request: Option<&str>) -> Rollout {
        let former = TlsSecret {
            certificate: tls.former.clone(),
            ..tls.clone()
        };
        let mut rollout = Rollout::new(&former, request);
        rollout.cut_over(tls, request);
        rollout
    }

    /// Takes one step toward `desired`. Every broker must have loaded the current one.
    pub fn advance(&mut self, desired: Option<&TlsSecret>, request: Option<&str>) {
        self.state.step = match desired {
            _ if self.state.step == Step::Enable => Step::Enforce,
            Some(desired) if self.trust(desired, request) => Step::Trust,
            Some(desired) if !self.presents(desired) => {
                self.present(desired);
                Step::Present
            }
            Some(_) if self.state.trusted.len() > 1 => {
                self.state.trusted.drain(..self.state.trusted.len() - 1);
                Step::Retire
            }
            _ => Step::Done,
        };
    }

    /// Trusts and presents a certificate in one step.
    pub fn cut_over(&mut self, desired: &TlsSecret, request: Option<&str>) {
        self.trust(desired, request);
        self.present(desired);
        if self.state.step != Step::Enable {
            self.state.step = Step::Cutover;
        }
    }

    fn present(&mut self, tls: &TlsSecret) {
        self.certificate.clone_from(&tls.certificate);
        self.key = tls.key.clone();
    }

    /// Pins a certificate's key in the newest trusted entry. A new entry is added first if the CA or the rotation
    /// request differs. Returns whether anything changed.
    fn trust(&mut self, tls: &TlsSecret, request: Option<&str>) -> bool {
        let before = self.state.trusted.clone();
        let presented = x509::pin(&self.certificate).unwrap_or_default();
        let trusted = &mut self.state.trusted;
        let current = trusted.pop_if(|last| {
            last.authority == tls.authority
                && (request.is_none() || request == last.request.as_deref())
        });
        let mut current = current.unwrap_or_else(|| Trust {
            authority: tls.authority.clone(),
            request: request.map(str::to_owned),
            pins: Vec::new(),
        });
        let pin = x509::pin(&tls.certificate).filter(|pin| !current.pins.contains(pin));
        current.pins.extend(pin);
        evict(&mut current.pins, PINS_MAX, |pin| *pin == presented);
        trusted.push(current);
        evict(trusted, AUTHORITIES_MAX, |one| {
            one.pins.contains(&presented)
        });
        *trusted != before
    }

    pub fn presents(&self, tls: &TlsSecret) -> bool {
        self.certificate == tls.certificate
    }

    /// The certificate that brokers present, with all CAs that they trust.
    pub fn presented(&self) -> TlsSecret {
        let trusted = self.state.trusted.iter();
        let authorities: Vec<&str> = trusted.map(|one| one.authority.as_str()).collect();
        TlsSecret {
            name: String::new(),
            certificate: self.certificate.clone(),
            key: self.key.clone(),
            authority: authorities.join("\n"),
            former: String::new(),
            fallback: None,
        }
    }

    /// The value of `pinned_certs`, if it is set.
    pub fn pins(&self) -> Option<Vec<&str>> {
        let pins = self.state.trusted.iter().flat_map(|one| &one.pins);
        (self.state.step != Step::Enable).then(|| pins.map(String::as_str).collect())
    }

    /// Whether connections from before the first pins may still be open.
    pub fn is_migrating(&self) -> bool {
        matches!(self.state.step, Step::Enable | Step::Enforce)
    }

    pub fn is_cutover(&self) -> bool {
        matches!(self.state.step, Step::Enable | Step::Cutover)
    }

    /// Describes the step in progress, if there is one.
    pub fn activity(&self) -> Option<&'static str> {
        match self.state.step {
            Step::Trust => Some("trusting the new route certificate"),
            Step::Enable | Step::Cutover | Step::Present => {
                Some("switching to the new route certificate")
            }
            Step::Enforce | Step::Retire => Some("retiring the previous route certificates"),
            Step::Done => None,
        }
    }

    /// Identifies this step's certificates and pins. Brokers report it in their metadata. It is derived from public data only.
    pub fn revision(&self) -> String {
        let pins = self.pins();
        let prefix = if pins.is_some() { PINNED } else { "" };
        let pins = pins.unwrap_or_default().concat();
        let public = [self.certificate.clone(), self.presented().authority, pins];
        format!("{prefix}{:.16}", x509::sha256(public.concat().as_bytes()))
    }

    /// The rollout's entries for the configuration Secret.
    pub fn data(&self) -> BTreeMap<String, ByteString> {
        let state = serde_json::json!(self.state).to_string();
        let entries = [
            (CERTIFICATE_FILE, self.certificate.clone()),
            (KEY_FILE, self.key.expose().to_owned()),
            (CA_FILE, self.presented().authority),
            (STATE_FILE, state),
        ];
        entries
            .map(|(name, text)| (name.to_owned(), ByteString(text.into_bytes())))
            .into()
    }

    /// Reads the rollout from the configuration Secret. `None` if it is missing or corrupt.
    pub fn read(config: &Secret) -> Option<Rollout> {
        let rollout = Rollout {
            certificate: text(config, CERTIFICATE_FILE),
            key: reconcile::Secret::new(text(config, KEY_FILE)),
            state: serde_json::from_str(&text(config, STATE_FILE)).ok()?,
        };
        rollout.presented().check(true).ok()?;
        let pin = x509::pin(&rollout.certificate)?;
        let mut trusted = rollout.state.trusted.iter();
        let trusts_itself = trusted.any(|one| one.pins.contains(&pin));
        trusts_itself.then_some(rollout)
    }
}

/// Removes the oldest item that is not in use from a list that has just outgrown `max`. The newest item stays.
fn evict<T>(items: &mut Vec<T>, max: usize, is_used: impl Fn(&T) -> bool) {
    if items.len() > max {
        let oldest = items.iter().take(max).position(|item| !is_used(item));
        items.remove(oldest.unwrap_or(0));
    }
}
