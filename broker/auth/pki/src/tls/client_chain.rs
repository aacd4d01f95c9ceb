//! The chain by which a client's certificate was verified. rustls keeps only what the client sent,
//! which lacks the CA and may include certificates that took no part.

use rustls::crypto::aws_lc_rs;
use rustls::pki_types::{CertificateDer, TrustAnchor, UnixTime};
use settings::options::Tls;
use webpki::{EndEntityCert, anchor_from_trusted_cert};

use super::any_purpose::Purpose;
use super::authorities;

/// The CAs that one listener trusts for client certificates.
#[derive(Default)]
pub struct ClientAuthorities {
    certificates: Vec<CertificateDer<'static>>,
    /// In the same order.
    anchors: Vec<TrustAnchor<'static>>,
}

impl ClientAuthorities {
    pub fn read(tls: Option<&Tls>) -> anyhow::Result<ClientAuthorities> {
        let Some(tls) = tls.filter(|tls| tls.verify || tls.verify_and_map || tls.verify_optional)
        else {
            return Ok(ClientAuthorities::default());
        };
        let usable = authorities(tls)?.into_iter().filter_map(|certificate| {
            let anchor = anchor_from_trusted_cert(&certificate).ok()?.to_owned();
            Some((certificate, anchor))
        });
        let (certificates, anchors) = usable.unzip();
        Ok(ClientAuthorities {
            certificates,
            anchors,
        })
    }

    /// The client's certificate and its issuers up to the trusted CA, given what a successful
    /// handshake presented. A certificate that is trusted by itself stands alone.
    pub fn verified_chain(&self, presented: &[Vec<u8>]) -> Vec<Vec<u8>> {
        let Some((own, others)) = presented.split_first() else {
            return Vec::new();
        };
        let mut chain = vec![own.clone()];
        chain.extend(self.issuers(own, others).unwrap_or_default());
        chain.dedup();
        chain
    }

    fn issuers(&self, own: &[u8], others: &[Vec<u8>]) -> Option<Vec<Vec<u8>>> {
        let own = CertificateDer::from(own);
        let own = EndEntityCert::try_from(&own).ok()?;
        let others = Vec::from_iter(others.iter().map(|der| CertificateDer::from(&der[..])));
        let algorithms = aws_lc_rs::default_provider().signature_verification_algorithms;
        let path = own.verify_for_usage(
            algorithms.all,
            &self.anchors,
            &others,
            UnixTime::now(),
            Purpose::client(),
            None,
            None,
        );
        let path = path.ok()?;
        let root = self.anchors.iter().position(|it| it == path.anchor())?;
        let intermediates = path.intermediate_certificates();
        let mut issuers = Vec::from_iter(intermediates.map(|it| it.der().to_vec()));
        issuers.push(self.certificates[root].to_vec());
        Some(issuers)
    }
}
