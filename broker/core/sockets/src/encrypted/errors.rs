//! The texts of TLS handshake errors. Common ones begin as in nats-server, because operators and their alerts search
//! for them.

use std::io;

use rustls::{AlertDescription, CertificateError, Error};

/// Replaces the text of a handshake error.
pub(crate) fn describe(error: io::Error) -> io::Error {
    let inner = error.get_ref().and_then(|inner| inner.downcast_ref());
    match inner.and_then(text) {
        Some(text) => io::Error::new(error.kind(), text),
        None => error,
    }
}

/// Whether a handshake failed because the peer sent something other than TLS.
pub(crate) fn is_plain_text(error: &io::Error) -> bool {
    let inner = error.get_ref().and_then(|inner| inner.downcast_ref());
    matches!(inner, Some(Error::InvalidMessage(_)))
}

fn text(error: &Error) -> Option<String> {
    match error {
        Error::InvalidCertificate(error) => Some(format!(
            "tls: failed to verify certificate: {}",
            of_certificate(error)
        )),
        Error::NoCertificatesPresented => {
            Some("tls: client didn't provide a certificate".to_owned())
        }
        Error::AlertReceived(alert) => Some(format!("remote error: tls: {}", of_alert(*alert)?)),
        _ => None,
    }
}

fn of_certificate(error: &CertificateError) -> String {
    match error {
        CertificateError::UnknownIssuer => {
            "x509: certificate signed by unknown authority".to_owned()
        }
        CertificateError::ExpiredContext { .. } | CertificateError::NotValidYetContext { .. } => {
            format!("x509: certificate has expired or is not yet valid: {error}")
        }
        CertificateError::Other(reason) => reason.to_string(),
        _ => error.to_string(),
    }
}

fn of_alert(alert: AlertDescription) -> Option<&'static str> {
    Some(match alert {
        AlertDescription::BadCertificate => "bad certificate",
        AlertDescription::CertificateExpired => "expired certificate",
        AlertDescription::CertificateRequired => "certificate required",
        AlertDescription::CertificateUnknown => "unknown certificate",
        AlertDescription::HandshakeFailure => "handshake failure",
        AlertDescription::ProtocolVersion => "protocol version not supported",
        AlertDescription::UnknownCA => "unknown certificate authority",
        _ => return None,
    })
}
