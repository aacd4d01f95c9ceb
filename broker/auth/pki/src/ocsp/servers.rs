//! Requires a valid staple from the other servers of the cluster if this server staples.

use rustls::Error;
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::CertificateDer;

use super::message::{self, ChainLink, Status};
use crate::now_s;
use crate::peer::{CertificateCheck, PeerCertificate};

/// Allowed clock skew between this server and a responder.
pub const CLOCK_SKEW_S: i64 = 30;

/// Requires a staple from the remote server if the local certificate `own` has one. `authorities`
/// are the CAs that both trust.
pub fn require_staple(
    own: CertificateDer<'static>,
    authorities: Vec<CertificateDer<'static>>,
) -> CertificateCheck {
    Box::new(move |peer| match super::staple(&own) {
        None => Ok(()),
        Some(_) => check(peer, &authorities).map_err(|reason| {
            Error::General(format!("OCSP staple of the remote server: {reason}"))
        }),
    })
}

fn check(peer: &PeerCertificate<'_>, authorities: &[CertificateDer<'_>]) -> Result<(), String> {
    if peer.staple.is_empty() {
        return Err("staple is missing".to_owned());
    }
    let algorithms = aws_lc_rs::default_provider().signature_verification_algorithms;
    let candidates = peer.intermediates.iter().chain(authorities);
    let candidates = candidates.map(|certificate| &**certificate);
    let issuer = message::issuer(peer.certificate, candidates, &algorithms);
    let link = ChainLink {
        certificate: peer.certificate,
        issuer: issuer.ok_or("certificate issuer is unknown")?,
    };
    let parsed = link
        .verify_response(peer.staple, &algorithms)
        .map_err(|error| error.to_string())?;
    if !parsed.is_valid_at(now_s(), CLOCK_SKEW_S) {
        return Err("response is expired or not yet valid".to_owned());
    }
    match parsed.status {
        Status::Good => Ok(()),
        status => Err(format!("the certificate is {status}")),
    }
}
