//! Certificates whose keys the configuration names.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use rustls::Error;
use settings::options::Tls;
use sha2::{Digest, Sha256};
use x509_parser::certificate::X509Certificate;
use x509_parser::prelude::FromDer;

use super::stricter::Condition;

/// SHA-256 of the public keys that are accepted, in lower case hex.
type Pins = BTreeSet<String>;

fn check(pins: &Pins, certificate: &[u8]) -> Result<(), Error> {
    let refused = || Error::General("certificate public key is not in pinned_certs".to_owned());
    let (_, parsed) = X509Certificate::from_der(certificate).map_err(|_| refused())?;
    let mut pin = String::new();
    for byte in Sha256::digest(parsed.public_key().raw) {
        // Writing to a string cannot fail.
        let _ = write!(pin, "{byte:02x}");
    }
    match pins.contains(&pin) {
        true => Ok(()),
        false => Err(refused()),
    }
}

/// The key of the certificate is pinned.
pub fn pinned(tls: &Tls) -> Condition {
    let pins = tls.pinned_certs.clone();
    Box::new(move |shown| check(&pins, shown.certificate))
}

/// Whether one who showed these certificates would be accepted, as far as pins go.
pub fn is_pinned(tls: &Tls, certificates: &[Vec<u8>]) -> bool {
    let pins = &tls.pinned_certs;
    let own = certificates.first();
    pins.is_empty() || own.is_some_and(|own| check(pins, own).is_ok())
}
