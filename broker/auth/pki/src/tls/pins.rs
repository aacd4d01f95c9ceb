//! Public key pinning (`pinned_certs`).

use std::collections::BTreeSet;

use data_encoding::HEXLOWER;
use rustls::Error;
use settings::options::Tls;
use sha2::{Digest, Sha256};
use x509_parser::certificate::X509Certificate;
use x509_parser::prelude::FromDer;

use crate::peer::CertificateCheck;

/// SHA-256 of the public keys that are accepted, in lower case hex.
type Pins = BTreeSet<String>;

fn check(pins: &Pins, certificate: &[u8]) -> Result<(), Error> {
    let refused = || Error::General("certificate public key is not in pinned_certs".to_owned());
    let (_, parsed) = X509Certificate::from_der(certificate).map_err(|_| refused())?;
    let pin = HEXLOWER.encode(&Sha256::digest(parsed.public_key().raw));
    match pins.contains(&pin) {
        true => Ok(()),
        false => Err(refused()),
    }
}

/// Requires that the certificate's public key is pinned.
pub fn pinned(tls: &Tls) -> CertificateCheck {
    let pins = tls.pinned_certs.clone();
    Box::new(move |peer| check(&pins, peer.certificate))
}

/// Whether a peer with this certificate chain passes the pin check.
pub fn is_pinned(tls: &Tls, certificates: &[Vec<u8>]) -> bool {
    let pins = &tls.pinned_certs;
    let leaf = certificates.first();
    pins.is_empty() || leaf.is_some_and(|leaf| check(pins, leaf).is_ok())
}
