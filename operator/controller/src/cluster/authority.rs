//! The operator-managed CA of one Cluster, and the certificate that it issues for the brokers. Its Secret is not
//! mounted in any pod.

use std::collections::BTreeMap;
use std::time::Duration;

use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::jiff::Timestamp;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose,
};

use super::certificates::{TlsSecret, text};
use super::names;
use super::validate::ValidCluster;
use super::x509;

const LEAF_LIFETIME: Duration = Duration::from_hours(365 * 24);
/// Replaced after two thirds of this, so no leaf outlives it.
const CA_LIFETIME: Duration = Duration::from_hours(5 * 365 * 24);
/// Certificates are backdated for nodes whose clock is behind.
const CLOCK_SKEW: Duration = Duration::from_hours(24);

const KEY_ENTRY: &str = "ca.key";
const REQUEST_ENTRY: &str = "rotation-request";

#[derive(Clone, Debug)]
pub struct Authority {
    key: reconcile::Secret,
    /// The rotation request that it was created for; empty if none.
    request: String,
    /// The brokers' certificate, with that of the CA.
    pub leaf: TlsSecret,
}

impl Authority {
    /// The stored CA and leaf. Each is replaced if it is missing, corrupt or due; the CA also on a new `request`.
    pub fn renew(
        stored: Option<&Secret>,
        cluster: &ValidCluster,
        request: Option<&str>,
        now: Timestamp,
    ) -> Result<Authority, rcgen::Error> {
        let empty = Secret::default();
        let stored = stored.unwrap_or(&empty);
        let mut ca = Authority {
            key: reconcile::Secret::new(text(stored, KEY_ENTRY)),
            request: text(stored, REQUEST_ENTRY),
            leaf: TlsSecret::of(&names::route_ca_secret(&cluster.name), stored),
        };
        let is_requested = request.is_some_and(|request| request != ca.request);
        if !is_requested && !x509::is_due(&ca.leaf.authority, now) {
            let is_renewed =
                |ca: &mut Authority| ca.issue(cluster, now).is_ok() && ca.is_current(cluster, now);
            if ca.is_current(cluster, now) || is_renewed(&mut ca) {
                return Ok(ca);
            }
        }
        let key = KeyPair::generate()?;
        ca.leaf.authority = ca_params(&key, now).self_signed(&key)?.pem();
        ca.key = reconcile::Secret::new(key.serialize_pem());
        ca.request = request.unwrap_or_default().to_owned();
        ca.issue(cluster, now)?;
        Ok(ca)
    }

    fn is_current(&self, cluster: &ValidCluster, now: Timestamp) -> bool {
        let host = names::server_host(&cluster.name, &cluster.namespace, "any");
        !x509::is_due(&self.leaf.certificate, now)
            && self.leaf.check(true).is_ok()
            && x509::verify(&self.leaf, &[host], now).is_ok()
    }

    fn issue(&mut self, cluster: &ValidCluster, now: Timestamp) -> Result<(), rcgen::Error> {
        let ca_key = KeyPair::from_pem(self.key.expose())?;
        let issuer = Issuer::new(ca_params(&ca_key, now), ca_key);
        let hosts = names::server_host(&cluster.name, &cluster.namespace, "*");
        let mut params = params(&cluster.name, LEAF_LIFETIME, now);
        params.subject_alt_names = vec![rcgen::SanType::DnsName(hosts.try_into()?)];
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![
            ExtendedKeyUsagePurpose::ServerAuth,
            ExtendedKeyUsagePurpose::ClientAuth,
        ];
        params.use_authority_key_identifier_extension = true;
        let key = KeyPair::generate()?;
        self.leaf.certificate = params.signed_by(&key, &issuer)?.pem();
        self.leaf.key = reconcile::Secret::new(key.serialize_pem());
        Ok(())
    }

    /// The entries of its Secret.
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

/// The subject is derived from the key, so a stored key is enough to issue with.
fn ca_params(key: &KeyPair, now: Timestamp) -> CertificateParams {
    let name = format!("Weir route CA {:.16}", x509::sha256(key.public_key_raw()));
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
