//! Certificates for any purpose (`anyExtendedKeyUsage`). The library knows only those that name the purpose they are
//! shown for; nats-server takes both. Everything else about them is checked by the library again.

use std::sync::Arc;

use rustls::crypto::CryptoProvider;
use rustls::pki_types::UnixTime;
use rustls::{CertificateError, Error, RootCertStore};
use webpki::{
    EndEntityCert, ExtendedKeyUsageValidator, KeyPurposeId, KeyPurposeIdIter, KeyUsage,
    RequiredEkuNotFoundContext,
};

use super::stricter::{Judge, Shown, is_for};

/// 2.5.29.37.0
const ANY: KeyPurposeId<'static> = KeyPurposeId::new(&[0x55, 0x1d, 0x25, 0x00]);
/// 1.3.6.1.5.5.7.3.1
const SERVER: KeyPurposeId<'static> =
    KeyPurposeId::new(&[0x2b, 0x06, 0x01, 0x05, 0x05, 0x07, 0x03, 0x01]);
/// 1.3.6.1.5.5.7.3.2
const CLIENT: KeyPurposeId<'static> =
    KeyPurposeId::new(&[0x2b, 0x06, 0x01, 0x05, 0x05, 0x07, 0x03, 0x02]);

/// Accepts also who shows such a certificate.
pub fn accepted(roots: Arc<RootCertStore>, provider: Arc<CryptoProvider>) -> Judge {
    Box::new(move |verdict, shown| match verdict {
        Err(Error::InvalidCertificate(
            CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. },
        )) if is_good(shown, &roots, &provider) => Ok(()),
        verdict => verdict,
    })
}

fn is_good(shown: &Shown<'_>, roots: &RootCertStore, provider: &CryptoProvider) -> bool {
    let purpose = match shown.server {
        Some(_) => Purpose(SERVER, KeyUsage::server_auth()),
        None => Purpose(CLIENT, KeyUsage::client_auth()),
    };
    let Ok(certificate) = EndEntityCert::try_from(shown.certificate) else {
        return false;
    };
    let path = certificate.verify_for_usage(
        provider.signature_verification_algorithms.all,
        &roots.roots,
        shown.intermediates,
        UnixTime::now(),
        purpose,
        None,
        None,
    );
    path.is_ok()
        && shown
            .server
            .is_none_or(|server| is_for(shown.certificate, server))
}

/// What a certificate and those of its authorities have to allow, unless they allow anything.
struct Purpose(KeyPurposeId<'static>, KeyUsage);

impl ExtendedKeyUsageValidator for Purpose {
    fn validate(&self, allowed: KeyPurposeIdIter<'_, '_>) -> Result<(), webpki::Error> {
        let mut allows_all = true;
        for purpose in allowed {
            let purpose = purpose?;
            if purpose == ANY || purpose == self.0 {
                return Ok(());
            }
            allows_all = false;
        }
        if allows_all {
            return Ok(());
        }
        let context = RequiredEkuNotFoundContext {
            required: self.1,
            present: Vec::new(),
        };
        Err(webpki::Error::RequiredEkuNotFoundContext(context))
    }
}
