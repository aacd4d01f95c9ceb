//! A certificate verifier that accepts known server certificates after they expire.

use std::sync::Arc;

use async_nats::rustls::client::WebPkiServerVerifier;
use async_nats::rustls::client::danger::{
    HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier,
};
use async_nats::rustls::crypto::CryptoProvider;
use async_nats::rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use async_nats::rustls::{
    CertificateError, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
};

/// Verifies certificates as usual, but ignores the expiry of those in `known`.
#[derive(Debug)]
pub(super) struct KnownServers {
    verifier: Arc<WebPkiServerVerifier>,
    known: Vec<CertificateDer<'static>>,
    /// The name to verify instead of the host that was dialed.
    name: Option<ServerName<'static>>,
}

impl KnownServers {
    pub(super) fn new(
        authorities: RootCertStore,
        known: Vec<CertificateDer<'static>>,
        name: Option<String>,
        provider: &Arc<CryptoProvider>,
    ) -> Result<KnownServers, String> {
        let authorities = Arc::new(authorities);
        let verifier =
            WebPkiServerVerifier::builder_with_provider(authorities, Arc::clone(provider)).build();
        Ok(KnownServers {
            verifier: verifier.map_err(|error| error.to_string())?,
            known,
            name: name
                .map(ServerName::try_from)
                .transpose()
                .map_err(|error| error.to_string())?,
        })
    }
}

impl ServerCertVerifier for KnownServers {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let verified = self.verifier.verify_server_cert(
            end_entity,
            intermediates,
            self.name.as_ref().unwrap_or(server_name),
            ocsp_response,
            now,
        );
        match verified {
            Err(Error::InvalidCertificate(
                CertificateError::Expired | CertificateError::ExpiredContext { .. },
            )) if self.known.iter().any(|known| known == end_entity) => {
                Ok(ServerCertVerified::assertion())
            }
            verified => verified,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verifier
            .verify_tls12_signature(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verifier
            .verify_tls13_signature(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.verifier.supported_verify_schemes()
    }
}

#[cfg(test)]
mod tests {
    use async_nats::rustls::crypto::aws_lc_rs;
    use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair};

    use super::*;

    #[test]
    fn an_expired_certificate_is_accepted_only_if_it_is_known() {
        let key = || KeyPair::generate().expect("a key");
        let mut authority = CertificateParams::default();
        authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let authority_key = key();
        let root = authority.self_signed(&authority_key).expect("it is made");
        let issuer = Issuer::new(authority, authority_key);
        let signed = |year| {
            let mut params = CertificateParams::new(vec!["shop".to_owned()]).expect("a name");
            params.not_after = rcgen::date_time_ymd(year, 1, 1);
            let made = params.signed_by(&key(), &issuer).expect("it is made");
            made.der().clone()
        };
        let (valid, ended, unknown) = (signed(3000), signed(2020), signed(2020));
        let mut roots = RootCertStore::empty();
        roots.add(root.der().clone()).expect("an authority");
        let provider = Arc::new(aws_lc_rs::default_provider());
        let known = KnownServers::new(roots.clone(), vec![ended.clone()], None, &provider)
            .expect("a verifier");
        let accepts = |certificate: &CertificateDer<'_>, name: &'static str| {
            let name = ServerName::try_from(name).expect("a name");
            let verified = known.verify_server_cert(certificate, &[], &name, &[], UnixTime::now());
            verified.is_ok()
        };
        assert!(accepts(&valid, "shop") && accepts(&ended, "shop"));
        assert!(!accepts(&unknown, "shop") && !accepts(&valid, "other"));

        let forwarded = ServerName::try_from("127.0.0.1").expect("an address");
        for (name, is_valid) in [("shop", true), ("other", false)] {
            let named =
                KnownServers::new(roots.clone(), Vec::new(), Some(name.to_owned()), &provider);
            let verified = named.expect("a verifier").verify_server_cert(
                &valid,
                &[],
                &forwarded,
                &[],
                UnixTime::now(),
            );
            assert_eq!(verified.is_ok(), is_valid);
        }
    }
}
