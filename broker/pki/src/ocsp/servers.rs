//! Other servers of the cluster prove that their certificates are not revoked, if this one does.

use rustls::Error;
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::CertificateDer;

use super::message::{self, Link, Status};
use crate::now_s;
use crate::tls::{Condition, Shown};

/// By how much the clocks of this server and of a responder may differ.
pub const CLOCK_SKEW_S: i64 = 30;

/// The other server shows a staple, as this one does with the certificate `own`. `authorities` are
/// those that both trust.
pub fn stapled(
    own: CertificateDer<'static>,
    authorities: Vec<CertificateDer<'static>>,
) -> Condition {
    Box::new(move |shown| match super::staple(&own) {
        None => Ok(()),
        Some(_) => check(shown, &authorities).map_err(|reason| {
            Error::General(format!("OCSP staple of the remote server: {reason}"))
        }),
    })
}

fn check(shown: &Shown<'_>, authorities: &[CertificateDer<'_>]) -> Result<(), String> {
    if shown.staple.is_empty() {
        return Err("staple is missing".to_owned());
    }
    let algorithms = aws_lc_rs::default_provider().signature_verification_algorithms;
    let candidates = shown.intermediates.iter().chain(authorities);
    let candidates = candidates.map(|certificate| &**certificate);
    let issuer = message::issuer(shown.certificate, candidates, &algorithms);
    let link = Link {
        certificate: shown.certificate,
        issuer: issuer.ok_or("certificate issuer is unknown")?,
    };
    let answer = link
        .read(shown.staple, &algorithms)
        .map_err(|error| error.to_string())?;
    if !answer.holds_at(now_s(), CLOCK_SKEW_S) {
        return Err("response is expired or not yet valid".to_owned());
    }
    match answer.status {
        Status::Good => Ok(()),
        status => Err(format!("the certificate is {status}")),
    }
}
