//! Clearer certificate errors, for the log and for the TLS alert sent to the peer.

use std::sync::Arc;

use rustls::{CertificateError, Error, OtherError};

use super::verifiers::VerifyHook;

#[derive(Clone, Copy, Debug, thiserror::Error)]
enum Reason {
    #[error(
        "CA certificate (CA:TRUE) used as a leaf certificate; issue one with CA:FALSE, or add \
         this certificate to ca_file"
    )]
    Authority,
    #[error(
        "X.509 version 1 certificates are not supported; reissue it as version 3, with extensions"
    )]
    Version,
}

/// A hook that rewrites errors without changing which certificates are accepted.
pub fn explain() -> VerifyHook {
    Box::new(|result, _| {
        result.map_err(|error| match reason(&error) {
            None if is_signed_by_unknown_key(&error) => CertificateError::UnknownIssuer.into(),
            None => error,
            Some(reason) => CertificateError::Other(OtherError(Arc::new(reason))).into(),
        })
    })
}

/// The issuer has the name of a trusted CA but another key, as after a CA was recreated. rustls
/// would send `decrypt_error`, which hides that the CA is not trusted.
fn is_signed_by_unknown_key(error: &Error) -> bool {
    use CertificateError::{BadSignature, UnsupportedSignatureAlgorithmForPublicKeyContext};
    matches!(
        error,
        Error::InvalidCertificate(
            BadSignature | UnsupportedSignatureAlgorithmForPublicKeyContext { .. }
        )
    )
}

fn reason(error: &Error) -> Option<Reason> {
    let Error::InvalidCertificate(CertificateError::Other(OtherError(inner))) = error else {
        return None;
    };
    match inner.downcast_ref()? {
        webpki::Error::CaUsedAsEndEntity => Some(Reason::Authority),
        webpki::Error::UnsupportedCertVersion => Some(Reason::Version),
        _ => None,
    }
}
