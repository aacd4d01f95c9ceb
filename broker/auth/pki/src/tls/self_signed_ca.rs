//! Self-signed CA certificates used as leaf certificates, as `openssl req -x509` creates them.
//! webpki rejects a CA certificate as a leaf; nats-server accepts it from a server or client if
//! that certificate is itself trusted.

use rustls::pki_types::CertificateDer;
use x509_parser::certificate::X509Certificate;
use x509_parser::prelude::FromDer;

use super::verifiers::{VerifyHook, matches_name};
use crate::peer::PeerCertificate;

/// A hook that also accepts a peer that presents one of the `trusted` certificates.
pub fn accept(trusted: Vec<CertificateDer<'static>>) -> VerifyHook {
    Box::new(move |result, peer| match result {
        Err(_) if trusted.contains(peer.certificate) && is_valid(peer) => Ok(()),
        result => result,
    })
}

/// Whether the certificate is a CA certificate that is valid now, for this usage and server name.
fn is_valid(peer: &PeerCertificate<'_>) -> bool {
    let Ok((_, parsed)) = X509Certificate::from_der(peer.certificate) else {
        return false;
    };
    let allows_usage = match parsed.extended_key_usage() {
        Ok(None) => true,
        Ok(Some(usage)) => match peer.server {
            Some(_) => usage.value.any || usage.value.server_auth,
            None => usage.value.any || usage.value.client_auth,
        },
        Err(_) => false,
    };
    parsed.is_ca()
        && parsed.validity().is_valid()
        && allows_usage
        && peer
            .server
            .is_none_or(|server| matches_name(peer.certificate, server))
}
