//! Certificates that are their own authority, as `openssl req -x509` makes them. The library takes the certificate of
//! an authority for nothing else; nats-server takes it for a server's or a client's where it is trusted itself.

use rustls::pki_types::CertificateDer;
use x509_parser::certificate::X509Certificate;
use x509_parser::prelude::FromDer;

use super::stricter::{Judge, Shown, is_for};

/// Accepts also who shows one of these.
pub fn accepted(trusted: Vec<CertificateDer<'static>>) -> Judge {
    Box::new(move |verdict, shown| match verdict {
        Err(_) if trusted.contains(shown.certificate) && is_good(shown) => Ok(()),
        verdict => verdict,
    })
}

/// Whether the certificate of an authority is good today, and for what it is shown for.
fn is_good(shown: &Shown<'_>) -> bool {
    let Ok((_, parsed)) = X509Certificate::from_der(shown.certificate) else {
        return false;
    };
    let is_for_this = match parsed.extended_key_usage() {
        Ok(None) => true,
        Ok(Some(usage)) => match shown.server {
            Some(_) => usage.value.any || usage.value.server_auth,
            None => usage.value.any || usage.value.client_auth,
        },
        Err(_) => false,
    };
    parsed.is_ca()
        && parsed.validity().is_valid()
        && is_for_this
        && shown
            .server
            .is_none_or(|server| is_for(shown.certificate, server))
}
