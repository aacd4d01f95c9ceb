//! A certificate verifier that accepts known server certificates after they expire.

use std::sync::Arc;

use async_nats::rustls::client::WebPkiServerVerifier;
use async_nats::rustls::client::danger::ServerCertVerifier;
use async_nats::rustls::crypto::CryptoProvider;
use async_nats::rustls::pki_types::{CertificateDer, ServerName};
use async_nats::rustls::{CertificateError, Error, RootCertStore};
use pki::tls::verifiers::{self, VerifyHook};

/// Verifies certificates as usual, but ignores the expiry of those in `known`. A `name` replaces the host that was dialed.
pub(super) fn verifier(
    authorities: RootCertStore,
    known: Vec<CertificateDer<'static>>,
    name: Option<String>,
    provider: &Arc<CryptoProvider>,
) -> Result<Arc<dyn ServerCertVerifier>, String> {
    let usual =
        WebPkiServerVerifier::builder_with_provider(authorities.into(), Arc::clone(provider))
            .build()
            .map_err(|error| error.to_string())?;
    let hook: VerifyHook = Box::new(move |result, peer| match result {
        Err(Error::InvalidCertificate(
            CertificateError::Expired | CertificateError::ExpiredContext { .. },
        )) if known.iter().any(|known| known == peer.certificate) => Ok(()),
        result => result,
    });
    let verifier = verifiers::server_with_hook(usual, hook);
    let Some(name) = name else {
        return Ok(verifier);
    };
    let name = ServerName::try_from(name).map_err(|error| error.to_string())?;
    Ok(verifiers::server_with_name(verifier, name))
}

#[cfg(test)]
mod tests {
    use async_nats::rustls::crypto::aws_lc_rs;
    use async_nats::rustls::pki_types::UnixTime;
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
        let known =
            verifier(roots.clone(), vec![ended.clone()], None, &provider).expect("a verifier");
        let accepts = |certificate: &CertificateDer<'_>, name: &'static str| {
            let name = ServerName::try_from(name).expect("a name");
            let verified = known.verify_server_cert(certificate, &[], &name, &[], UnixTime::now());
            verified.is_ok()
        };
        assert!(accepts(&valid, "shop") && accepts(&ended, "shop"));
        assert!(!accepts(&unknown, "shop") && !accepts(&valid, "other"));

        let forwarded = ServerName::try_from("127.0.0.1").expect("an address");
        for (name, is_valid) in [("shop", true), ("other", false)] {
            let named = verifier(roots.clone(), Vec::new(), Some(name.to_owned()), &provider);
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
