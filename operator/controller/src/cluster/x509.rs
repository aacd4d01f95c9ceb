//! Inspects certificates. Pure.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use data_encoding::HEXLOWER;
use k8s_openapi::jiff::Timestamp;
use rustls::RootCertStore;
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use sha2::{Digest, Sha256};
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::FromDer;

use super::certificates::TlsSecret;

/// The SHA-256 hash, in lower-case hex.
pub fn sha256(bytes: &[u8]) -> String {
    HEXLOWER.encode(&Sha256::digest(bytes))
}

/// The hash of the first certificate's public key, as `pinned_certs` takes it.
pub fn pin(pem: &str) -> Option<String> {
    inspect(pem, |certificate| sha256(certificate.public_key().raw))
}

/// Whether two thirds of a certificate's lifetime have passed, or it is unreadable.
pub fn is_due(pem: &str, now: Timestamp) -> bool {
    validity(pem).is_none_or(|(start, end)| now.as_second() >= end - (end - start) / 3)
}

/// Checks that brokers that dial these hosts would accept the certificate.
pub fn verify(tls: &TlsSecret, hosts: &[String], now: Timestamp) -> Result<(), String> {
    let (chain, authorities) = (decode(&tls.certificate), decode(&tls.authority));
    let (leaf, intermediates) = chain.split_first().ok_or("tls.crt is empty")?;
    let parsed = ParsedCertificate::try_from(leaf).map_err(|error| error.to_string())?;
    match validity(&tls.certificate) {
        Some((start, _)) if now.as_second() < start => return Err("not valid yet".to_owned()),
        Some((_, end)) if now.as_second() > end => return Err("expired".to_owned()),
        _ => {}
    }
    for host in hosts {
        let name = ServerName::try_from(host.as_str()).map_err(|error| error.to_string())?;
        verify_server_name(&parsed, &name).map_err(|_| format!("not valid for {host}"))?;
    }
    // Unlike rustls, brokers accept a trusted CA certificate as a leaf, and anyExtendedKeyUsage.
    let is_for_any_purpose = inspect(
        &tls.certificate,
        |certificate| matches!(certificate.extended_key_usage(), Ok(Some(usage)) if usage.value.any),
    );
    if authorities.contains(leaf) || is_for_any_purpose == Some(true) {
        return Ok(());
    }
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(authorities);
    let now = UnixTime::since_unix_epoch(Duration::from_secs(now.as_second().unsigned_abs()));
    let algorithms = aws_lc_rs::default_provider().signature_verification_algorithms;
    verify_server_cert_signed_by_trust_anchor(&parsed, &roots, intermediates, now, algorithms.all)
        // The library's message may contain the current time, which would change the status on every pass.
        .map_err(|_| "no valid chain to ca.crt for server authentication".to_owned())
}

/// The DNS names and IP addresses of the first certificate.
pub fn hosts(pem: &str) -> Option<BTreeSet<String>> {
    let host = |name: &GeneralName<'_>| match *name {
        GeneralName::DNSName(name) => Some(name.to_owned()),
        GeneralName::IPAddress(bytes) => {
            let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
            let address = v4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from));
            address.ok().map(|address| address.to_string())
        }
        _ => None,
    };
    inspect(pem, |certificate| {
        let names = certificate.subject_alternative_name().ok()??;
        Some(names.value.general_names.iter().filter_map(host).collect())
    })?
}

/// The start and end of a certificate's validity, in Unix seconds.
pub fn validity(pem: &str) -> Option<(i64, i64)> {
    inspect(pem, |certificate| {
        let validity = certificate.validity();
        (
            validity.not_before.timestamp(),
            validity.not_after.timestamp(),
        )
    })
}

fn decode(pem: &str) -> Vec<CertificateDer<'static>> {
    CertificateDer::pem_slice_iter(pem.as_bytes())
        .map_while(Result::ok)
        .collect()
}

fn inspect<T>(pem: &str, read: impl FnOnce(&X509Certificate<'_>) -> T) -> Option<T> {
    let der = CertificateDer::from_pem_slice(pem.as_bytes()).ok()?;
    let (_, certificate) = X509Certificate::from_der(&der).ok()?;
    Some(read(&certificate))
}
