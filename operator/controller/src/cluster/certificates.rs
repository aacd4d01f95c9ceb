//! The certificates that servers present.
//!
//! Users provide them in their own Secrets, or have cert-manager or the operator issue them. Servers mount copies from one Secret
//! that the operator owns. An unusable certificate is never copied, so servers keep the last valid one, even across restarts. The
//! route certificate reaches them through `route_tls` instead.

mod listener;

use std::collections::BTreeMap;

use api::cluster::ClusterSpec;
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use reconcile::Tls;
use rustls::RootCertStore;
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use sha2::{Digest, Sha256};
use x509_parser::certificate::X509Certificate;
use x509_parser::prelude::FromDer;

use super::authority::Authority;
use super::issue::Issuance;
use super::validate::Invalid;
use super::x509;

use listener::DesiredCertificate;
pub use listener::Listener;

/// The longest warning period before a certificate expires. It matches the chart's alert.
const NOTICE_MAX: SignedDuration = SignedDuration::from_hours(14 * 24);
/// The warning period is the lifetime divided by this number. Automatic renewal happens earlier, when a third is left.
const NOTICE_PART: i64 = 6;

/// The entries of the certificates Secret that hold [`TlsSecret::fallback`]. Servers do not mount them.
const FALLBACK_ENTRIES: [&str; 3] = ["fallback.crt", "fallback.key", "fallback-ca.crt"];

/// The contents of a TLS Secret. A missing entry is empty.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsSecret {
    /// The name of the source Secret.
    pub name: String,
    /// `tls.crt`: the certificate and its intermediates, in PEM.
    pub certificate: String,
    /// `tls.key`: the private key.
    pub key: reconcile::Secret,
    /// `ca.crt`: the CA certificates.
    pub authority: String,
    /// The previous certificate, which servers present until they have loaded this one.
    pub former: String,
    /// The client listener's earlier certificate, key and CAs, until all brokers have loaded these.
    pub fallback: Option<Box<TlsSecret>>,
}

/// The certificate of each TLS listener.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Certificates {
    used: BTreeMap<Listener, TlsSecret>,
    /// The client listener's certificate while brokers still present it, although the spec has turned TLS off.
    outgoing: Option<TlsSecret>,
    /// The certificates that pods still mount, although the spec no longer has them.
    mounted: BTreeMap<Listener, TlsSecret>,
    /// Why a listener keeps its current certificate instead of the desired one.
    pub problem: Option<Invalid>,
    /// Why cert-manager has not issued a listener's first certificate. Servers cannot start until it has.
    pub awaited: Option<Invalid>,
    /// The managed client CA, once a listener has had managed TLS.
    pub client_ca: Option<Authority>,
    /// When each listener that still presents a certificate of an earlier CA switches to the managed CA's.
    pub ca_switch_times: BTreeMap<Listener, Timestamp>,
}

/// The observed sources of certificates.
#[derive(Clone, Copy)]
pub struct Sources<'a> {
    /// The TLS Secrets, by name.
    pub secrets: &'a BTreeMap<String, TlsSecret>,
    pub issuance: &'a Issuance,
    /// The certificates that servers currently mount.
    pub kept: &'a BTreeMap<Listener, TlsSecret>,
}

/// Chooses each listener's certificate: the desired one if it is usable, and otherwise the one that servers already have.
///
/// # Errors
/// If a user-provided Secret is unusable and servers have no certificate yet.
pub fn choose(
    cluster: &str,
    spec: &ClusterSpec,
    sources: Sources<'_>,
) -> Result<Certificates, Invalid> {
    let mut chosen = Certificates::default();
    for listener in Listener::ALL {
        let Some(desired) = listener.desired(cluster, spec) else {
            continue;
        };
        let field = listener.field();
        let of_issuer = match desired.is_issued {
            true => sources.issuance.problem(&desired.secret, field),
            false => None,
        };
        let (secret, problem) = match usable(sources.secrets, &desired, field) {
            // A certificate that is being reissued stays usable in the meantime.
            Ok(secret) => (secret, of_issuer),
            Err(problem) => {
                let problem = of_issuer.unwrap_or(problem);
                let kept = sources.kept.get(&listener);
                match kept.filter(|kept| kept.check(desired.verifies).is_ok()) {
                    Some(kept) => (kept, Some(problem)),
                    None if desired.is_issued => {
                        chosen.awaited.get_or_insert(problem);
                        continue;
                    }
                    None => return Err(problem),
                }
            }
        };
        let secret = TlsSecret {
            name: desired.secret,
            ..secret.clone()
        };
        chosen.set(listener, secret, sources.kept.get(&listener));
        chosen.problem = chosen.problem.take().or(problem);
    }
    Ok(chosen)
}

/// The certificate that servers presented before `next`, given the one that they currently mount.
fn former(kept: Option<&TlsSecret>, next: &TlsSecret) -> String {
    match kept {
        Some(kept) if kept.certificate == next.certificate => kept.former.clone(),
        Some(kept) => kept.certificate.clone(),
        None => String::new(),
    }
}

/// Names of the Secrets that hold a Cluster's certificates.
pub fn named(cluster: &str, spec: &ClusterSpec) -> Vec<String> {
    let listeners = Listener::ALL.iter();
    let desired = listeners.filter_map(|one| one.desired(cluster, spec));
    desired.map(|desired| desired.secret).collect()
}

fn usable<'a>(
    secrets: &'a BTreeMap<String, TlsSecret>,
    desired: &DesiredCertificate,
    field: &'static str,
) -> Result<&'a TlsSecret, Invalid> {
    let name = || desired.secret.clone();
    let secret = secrets.get(&desired.secret);
    let secret = secret.ok_or_else(|| match desired.is_issued {
        true => Invalid::NotIssued {
            name: name(),
            why: "its Secret does not exist yet".to_owned(),
            has_failed: false,
        },
        false => Invalid::NoSecret {
            name: name(),
            entries: "tls.crt, tls.key and ca.crt",
            field,
        },
    })?;
    let missing = match secret {
        secret if secret.certificate.is_empty() => Some("tls.crt"),
        secret if secret.key.expose().is_empty() => Some("tls.key"),
        secret if desired.verifies && secret.authority.is_empty() => Some("ca.crt"),
        _ => None,
    };
    if let Some(key) = missing {
        return Err(match desired.is_issued {
            true => Invalid::NoAuthority { field },
            false => Invalid::NoEntry {
                name: name(),
                key,
                field,
            },
        });
    }
    secret.check(desired.verifies).map_err(|why| {
        let name = name();
        Invalid::NoCertificate { name, field, why }
    })?;
    Ok(secret)
}

impl Certificates {
    pub fn of(&self, listener: Listener) -> Option<&TlsSecret> {
        self.used.get(&listener)
    }

    /// The certificate by which the operator recognizes the brokers when it connects as a client.
    pub fn for_operator(&self) -> Option<&TlsSecret> {
        self.of(Listener::Client).or(self.outgoing.as_ref())
    }

    /// Keeps the client listener's mounted certificate if the spec has turned its TLS off.
    pub fn keep_outgoing(&mut self, spec: &ClusterSpec, kept: &BTreeMap<Listener, TlsSecret>) {
        if !Listener::Client.has_tls(spec) {
            self.outgoing = kept.get(&Listener::Client).cloned();
        }
    }

    /// Uses the mounted certificate instead of the desired one.
    pub fn keep(&mut self, listener: Listener, kept: &TlsSecret) {
        if let Some(used) = self.used.get_mut(&listener) {
            *used = TlsSecret {
                name: used.name.clone(),
                ..kept.clone()
            };
        }
    }

    /// Keeps a certificate that a pod mounts, even if the listener no longer uses it.
    pub fn keep_mounted(&mut self, listener: Listener, kept: &TlsSecret) {
        if !self.used.contains_key(&listener) {
            self.mounted.insert(listener, kept.clone());
        }
    }

    /// Keeps the client certificate that brokers still use, because the request to load one of another CA must reach them.
    /// `kept` is the one that they mount, and `is_loaded` means that all of them have loaded it.
    pub fn keep_fallback(&mut self, kept: &TlsSecret, is_loaded: bool) {
        let Some(next) = self.used.get_mut(&Listener::Client) else {
            return;
        };
        let earlier = kept.fallback.as_deref().filter(|_| !is_loaded);
        let mut served = earlier.into_iter().chain([kept]);
        let other = served.find(|it| it.revision() != next.revision());
        next.fallback = other.cloned().map(Box::new);
    }

    /// Sets a listener's certificate. `kept` is the one that servers currently mount.
    pub fn set(&mut self, listener: Listener, secret: TlsSecret, kept: Option<&TlsSecret>) {
        let former = former(kept, &secret);
        self.used.insert(listener, TlsSecret { former, ..secret });
    }

    /// The entries of the Secret that servers mount; none if nothing is encrypted.
    pub fn data(&self) -> BTreeMap<String, ByteString> {
        let outgoing = self.outgoing.iter().map(|it| (&Listener::Client, it));
        let all = outgoing.chain(&self.mounted).chain(&self.used);
        let entries = all.flat_map(|(listener, secret)| {
            let fallback = secret.fallback.iter().flat_map(|it| it.texts());
            let fallback = FALLBACK_ENTRIES
                .map(str::to_owned)
                .into_iter()
                .zip(fallback);
            let keys = listener.entries().into_iter().map(|(key, _)| key);
            let former = (listener.former_entry(), secret.former.as_str());
            let former = Some(former).filter(|(_, text)| !text.is_empty());
            let all = keys.zip(secret.texts()).chain(former).chain(fallback);
            all.map(|(key, text)| (key, ByteString(text.as_bytes().to_vec())))
        });
        entries.collect()
    }

    /// Reads the certificates from the Secret that servers mount.
    pub fn kept(mounted: &Secret) -> BTreeMap<Listener, TlsSecret> {
        let kept = Listener::ALL.into_iter().filter_map(|listener| {
            let [certificate, key, authority] = listener.entries().map(|(key, _)| key);
            let fallback = TlsSecret::read(mounted, String::new(), FALLBACK_ENTRIES);
            let has_fallback = listener == Listener::Client && !fallback.certificate.is_empty();
            let secret = TlsSecret {
                fallback: has_fallback.then(|| Box::new(fallback)),
                former: text(mounted, &listener.former_entry()),
                ..TlsSecret::read(mounted, String::new(), [&certificate, &key, &authority])
            };
            (!secret.certificate.is_empty()).then_some((listener, secret))
        });
        kept.collect()
    }
}

impl TlsSecret {
    /// Reads the standard entries of a TLS Secret.
    pub fn of(name: &str, secret: &Secret) -> TlsSecret {
        TlsSecret::read(secret, name.to_owned(), ["tls.crt", "tls.key", "ca.crt"])
    }

    fn read(secret: &Secret, name: String, keys: [&str; 3]) -> TlsSecret {
        let [certificate, key, authority] = keys.map(|key| text(secret, key));
        TlsSecret {
            name,
            certificate,
            key: reconcile::Secret::new(key),
            authority,
            former: String::new(),
            fallback: None,
        }
    }

    fn texts(&self) -> [&str; 3] {
        [&self.certificate, self.key.expose(), &self.authority]
    }

    /// The TLS settings with which the operator connects to servers that present this certificate. If they ask for a client
    /// certificate, which they may still do after the spec has changed, the operator presents the same one.
    /// `None` if there is no `ca.crt`, so that the system's CAs apply.
    pub fn to_connect(&self) -> Option<Tls> {
        let current = self.settings()?;
        let earlier = self.fallback.as_ref().and_then(|it| it.settings());
        // With `verify: optional`, brokers ask for a certificate but do not trust their own CA.
        let identified = [&current]
            .into_iter()
            .chain(&earlier)
            .filter(|it| it.identity.is_some());
        let anonymous = identified.map(|it| Tls {
            identity: None,
            ..it.clone()
        });
        let fallbacks = earlier.iter().cloned().chain(anonymous).collect();
        Some(Tls {
            fallbacks,
            ..current
        })
    }

    fn settings(&self) -> Option<Tls> {
        let is_for_clients = self.check(true).is_ok();
        (!self.authority.is_empty()).then(|| Tls {
            server_name: None,
            fallbacks: Vec::new(),
            authorities: self.authority.clone(),
            presented: format!("{}\n{}", self.certificate, self.former),
            identity: is_for_clients.then(|| (self.certificate.clone(), self.key.clone())),
        })
    }

    /// How long before its expiry the certificate should have been renewed.
    /// Manual renewal takes days, whereas a certificate that is valid for only days is renewed automatically, within hours.
    pub fn notice(&self) -> SignedDuration {
        let life = CertificateDer::from_pem_slice(self.certificate.as_bytes());
        let life = life.ok().and_then(|certificate| {
            let (_, certificate) = X509Certificate::from_der(&certificate).ok()?;
            let validity = certificate.validity();
            Some(validity.not_after.timestamp() - validity.not_before.timestamp())
        });
        let part = life.map(|life_s| SignedDuration::from_secs(life_s / NOTICE_PART));
        part.map_or(NOTICE_MAX, |part| part.min(NOTICE_MAX))
    }

    /// Identifies this version by a hash of its public parts.
    pub fn revision(&self) -> String {
        let public = format!("{}{}", self.certificate, self.authority);
        format!("{:.16}", x509::sha256(public.as_bytes()))
    }

    /// Identifies this version by a hash that includes the private key.
    pub fn hash(&self) -> [u8; 32] {
        let mut hasher = Sha256::new();
        for text in self.texts() {
            hasher.update((text.len() as u64).to_be_bytes());
            hasher.update(text);
        }
        hasher.finalize().into()
    }

    /// Checks the certificate as a server would when it loads it. With `verifies` it must also be valid as a client certificate,
    /// because other servers and the operator present it as one.
    pub fn check(&self, verifies: bool) -> Result<(), String> {
        let chain: Result<Vec<_>, _> =
            CertificateDer::pem_slice_iter(self.certificate.as_bytes()).collect();
        let chain = chain.map_err(|error| format!("tls.crt is not a PEM certificate: {error}"))?;
        let Some(leaf) = chain.first().cloned() else {
            return Err("tls.crt is not a PEM certificate".to_owned());
        };
        let key = PrivateKeyDer::from_pem_slice(self.key.expose().as_bytes())
            .map_err(|error| format!("tls.key is not a PEM private key: {error}"))?;
        let key = aws_lc_rs::default_provider()
            .key_provider
            .load_private_key(key)
            .map_err(|error| format!("tls.key is invalid: {error}"))?;
        CertifiedKey::new(chain, key)
            .keys_match()
            .map_err(|error| format!("tls.crt does not match tls.key: {error}"))?;
        if !verifies {
            return Ok(());
        }
        if !is_for_clients(&leaf) {
            let why = "tls.crt is also used as a client certificate but lacks the client authentication (clientAuth) \
             extended key usage";
            return Err(why.to_owned());
        }
        check_authority(&self.authority)
    }
}

/// Checks that a broker could use this as `ca.crt`.
pub fn check_authority(pem: &str) -> Result<(), String> {
    let mut roots = RootCertStore::empty();
    for certificate in CertificateDer::pem_slice_iter(pem.as_bytes()) {
        certificate
            .map_err(|error| error.to_string())
            .and_then(|one| roots.add(one).map_err(|error| error.to_string()))
            .map_err(|error| format!("ca.crt is invalid: {error}"))?;
    }
    match roots.is_empty() {
        true => Err("ca.crt is not a PEM certificate".to_owned()),
        false => Ok(()),
    }
}

/// An entry of a Secret; empty if there is none.
pub fn text(secret: &Secret, key: &str) -> String {
    let value = secret.data.as_ref().and_then(|data| data.get(key));
    let value = value.map(|value| value.0.as_slice());
    String::from_utf8_lossy(value.unwrap_or_default()).into_owned()
}

/// Whether the certificate is valid for client authentication: it has no extended key usage, or one that allows it.
fn is_for_clients(certificate: &CertificateDer<'_>) -> bool {
    let Ok((_, certificate)) = X509Certificate::from_der(certificate) else {
        return false;
    };
    match certificate.extended_key_usage() {
        Ok(Some(usage)) => usage.value.any || usage.value.client_auth,
        Ok(None) => true,
        Err(_) => false,
    }
}
