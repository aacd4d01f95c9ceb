//! An operator-managed CA of one Cluster, and the certificate that it issues for the brokers. Its Secret is not
//! mounted in any pod.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::jiff::Timestamp;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose,
};
use reconcile::Roots;
use rustls::pki_types::PrivatePkcs8KeyDer;

use super::certificates::{TlsSecret, text};
use super::x509;

/// Every client supports it, and its handshakes cost far less than those of P-384, which is rcgen's default.
const KEY_ALGORITHM: &rcgen::SignatureAlgorithm = &rcgen::PKCS_ECDSA_P256_SHA256;
/// The PKCS #8 header of a P-256 key without its public part (RFC 5915).
const P256_HEADER: &[u8] = b"\x30\x41\x02\x01\x00\x30\x13\x06\x07\x2a\x86\x48\xce\x3d\x02\x01\
    \x06\x08\x2a\x86\x48\xce\x3d\x03\x01\x07\x04\x27\x30\x25\x02\x01\x01\x04\x20";
/// The PKCS #8 header of an Ed25519 key (RFC 8410).
const ED25519_HEADER: &[u8] = b"\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20";
const LEAF_LIFETIME: Duration = Duration::from_hours(365 * 24);
/// A CA is replaced after two thirds of this lifetime, so no leaf certificate outlives it.
const CA_LIFETIME: Duration = Duration::from_hours(5 * 365 * 24);
/// Certificates are backdated for nodes whose clock is behind.
const CLOCK_SKEW: Duration = Duration::from_hours(24);

const KEY_ENTRY: &str = "ca.key";
const REQUEST_ENTRY: &str = "rotation-request";

/// The parameters of a managed CA and its leaf certificate.
pub struct Purpose<'a> {
    /// The CA's role. It is part of the CA's subject, so it must not change.
    pub role: &'static str,
    pub cluster: &'a str,
    /// The Secret that holds the CA.
    pub secret: String,
    /// The DNS names and IP addresses of the brokers' certificate.
    pub hosts: BTreeSet<String>,
    /// The keys from which the CA's key follows, so that Clusters that share them have one CA. Without them it is random.
    pub roots: Option<&'a Roots>,
}

impl Purpose<'_> {
    /// A key for the CA. `header` precedes the 32 bytes of a derived key in its PKCS #8 form.
    fn key(&self, request: &str, header: &[u8]) -> Result<KeyPair, rcgen::Error> {
        let Some(roots) = self.roots else {
            return KeyPair::generate_for(KEY_ALGORITHM);
        };
        let seed = roots.ca_seed(&format!("{} {request}", self.role));
        KeyPair::try_from(&PrivatePkcs8KeyDer::from([header, &seed].concat()))
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Authority {
    key: reconcile::Secret,
    /// The rotation request that the CA was created for, or empty.
    request: String,
    /// The brokers' certificate and key, and the CA's certificate.
    pub leaf: TlsSecret,
}

impl Authority {
    /// Loads the stored CA and leaf, and replaces each if it is missing, corrupt or due for renewal.
    /// The CA is also replaced on a new `request`, and the leaf if its hosts have changed.
    pub fn renew(
        stored: Option<&Secret>,
        purpose: &Purpose<'_>,
        request: Option<&str>,
        now: Timestamp,
    ) -> Result<Authority, rcgen::Error> {
        let empty = Secret::default();
        let stored = stored.unwrap_or(&empty);
        let mut ca = Authority {
            key: reconcile::Secret::new(text(stored, KEY_ENTRY)),
            request: text(stored, REQUEST_ENTRY),
            leaf: TlsSecret::of(&purpose.secret, stored),
        };
        let is_requested = request.is_some_and(|request| request != ca.request);
        if !is_requested && !x509::is_due(&ca.leaf.authority, now) {
            let is_renewed =
                |ca: &mut Authority| ca.issue(purpose, now).is_ok() && ca.is_current(purpose, now);
            if ca.is_current(purpose, now) || is_renewed(&mut ca) {
                return Ok(ca);
            }
        }
        // An earlier request stays in force, or the key that it replaced would return.
        ca.request = request.map_or(ca.request, str::to_owned);
        let key = purpose.key(&ca.request, P256_HEADER)?;
        ca.leaf.authority = ca_params(purpose, &key, now).self_signed(&key)?.pem();
        ca.key = reconcile::Secret::new(key.serialize_pem());
        ca.issue(purpose, now)?;
        Ok(ca)
    }

    /// A CA that is not stored, with `kept` as its leaf unless that must be replaced. Its certificate does not expire, and is
    /// the same wherever it is made, because Ed25519 signatures are deterministic.
    pub fn unstored(
        kept: Option<&TlsSecret>,
        purpose: &Purpose<'_>,
        now: Timestamp,
    ) -> Result<Authority, rcgen::Error> {
        let key = &purpose.key("", ED25519_HEADER)?;
        let unlimited = CertificateParams::default();
        let mut params = ca_params(purpose, key, now);
        params.not_before = unlimited.not_before;
        params.not_after = unlimited.not_after;
        let empty = TlsSecret::of(&purpose.secret, &Secret::default());
        let mut ca = Authority {
            key: reconcile::Secret::new(key.serialize_pem()),
            request: String::new(),
            leaf: TlsSecret {
                name: purpose.secret.clone(),
                authority: params.self_signed(key)?.pem(),
                ..kept.cloned().unwrap_or(empty)
            },
        };
        if !ca.is_current(purpose, now) {
            ca.issue(purpose, now)?;
        }
        Ok(ca)
    }

    /// When the leaf was issued, in Unix seconds.
    pub fn issued_s(&self) -> Option<i64> {
        let (start, _) = x509::validity(&self.leaf.certificate)?;
        start.checked_add_unsigned(CLOCK_SKEW.as_secs())
    }

    fn is_current(&self, purpose: &Purpose<'_>, now: Timestamp) -> bool {
        // Normalize IP addresses to the form in which they are read back, because an IPv6 address has several spellings.
        let hosts = purpose.hosts.iter().map(|host| {
            let address = host.parse::<IpAddr>();
            address.map_or_else(|_| host.clone(), |address| address.to_string())
        });
        !x509::is_due(&self.leaf.certificate, now)
            && self.leaf.check(true).is_ok()
            && x509::verify(&self.leaf, &[], now).is_ok()
            && x509::hosts(&self.leaf.certificate) == Some(hosts.collect())
    }

    /// Replaces the leaf.
    pub fn issue(&mut self, purpose: &Purpose<'_>, now: Timestamp) -> Result<(), rcgen::Error> {
        let ca_key = KeyPair::from_pem(self.key.expose())?;
        let issuer = Issuer::new(ca_params(purpose, &ca_key, now), ca_key);
        let hosts = Vec::from_iter(purpose.hosts.iter().cloned());
        let mut params = params(purpose.cluster, LEAF_LIFETIME, now);
        params.subject_alt_names = CertificateParams::new(hosts)?.subject_alt_names;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![
            ExtendedKeyUsagePurpose::ServerAuth,
            ExtendedKeyUsagePurpose::ClientAuth,
        ];
        params.use_authority_key_identifier_extension = true;
        let key = KeyPair::generate_for(KEY_ALGORITHM)?;
        self.leaf.certificate = params.signed_by(&key, &issuer)?.pem();
        self.leaf.key = reconcile::Secret::new(key.serialize_pem());
        Ok(())
    }

    /// The entries of the CA's Secret.
    pub fn data(&self) -> BTreeMap<String, ByteString> {
        let entries = [
            ("ca.crt", self.leaf.authority.as_str()),
            (KEY_ENTRY, self.key.expose()),
            ("tls.crt", &self.leaf.certificate),
            ("tls.key", self.leaf.key.expose()),
            (REQUEST_ENTRY, &self.request),
        ];
        let entries = entries.into_iter().filter(|(_, text)| !text.is_empty());
        entries
            .map(|(name, text)| (name.to_owned(), ByteString(text.into())))
            .collect()
    }
}

/// The CA's parameters. The subject is derived from the key, so the stored key alone suffices to issue certificates.
fn ca_params(purpose: &Purpose<'_>, key: &KeyPair, now: Timestamp) -> CertificateParams {
    let hash = x509::sha256(key.public_key_raw());
    let name = format!("Weir {} CA {hash:.16}", purpose.role);
    let mut params = params(&name, CA_LIFETIME, now);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    params
}

fn params(name: &str, lifetime: Duration, now: Timestamp) -> CertificateParams {
    let now = rcgen::date_time_ymd(1970, 1, 1) + now.as_duration().unsigned_abs();
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, name);
    params.not_before = now - CLOCK_SKEW;
    params.not_after = now + lifetime;
    params
}
