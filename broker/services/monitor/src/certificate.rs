//! How certificates of clients are shown.

use data_encoding::HEXLOWER;
use serde::Serialize;
use sha2::{Digest, Sha256};
use x509_parser::certificate::X509Certificate;
use x509_parser::prelude::FromDer;
use x509_parser::x509::X509Name;

#[derive(Debug, PartialEq, Eq, Serialize)]
pub struct PeerCertificate {
    #[serde(skip_serializing_if = "String::is_empty")]
    pub subject: String,
    /// The hash of the public key in hexadecimal, which `pinned_certs` compares.
    pub spki_sha256: String,
    pub cert_sha256: String,
}

impl PeerCertificate {
    /// Parses a certificate. Returns `None` if it is invalid.
    pub fn read(der: &[u8]) -> Option<PeerCertificate> {
        let (_, parsed) = X509Certificate::from_der(der).ok()?;
        Some(PeerCertificate {
            subject: distinguished(parsed.subject()),
            spki_sha256: digest(parsed.public_key().raw),
            cert_sha256: digest(der),
        })
    }
}

/// As in RFC 2253, the last part comes first.
fn distinguished(name: &X509Name<'_>) -> String {
    let parts = name
        .iter_rdn()
        .map(|part| X509Name::new(vec![part.clone()], &[]).to_string());
    let mut parts: Vec<String> = parts.collect();
    parts.reverse();
    parts.join(",")
}

fn digest(bytes: &[u8]) -> String {
    HEXLOWER.encode(&Sha256::digest(bytes))
}
