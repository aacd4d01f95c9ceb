//! Certificates with `anyExtendedKeyUsage`. webpki requires the specific key usage, while
//! nats-server accepts either. All other checks are run again through webpki.

use std::sync::Arc;

use rustls::crypto::CryptoProvider;
use rustls::pki_types::UnixTime;
use rustls::{CertificateError, Error, RootCertStore};
use webpki::{
    EndEntityCert, ExtendedKeyUsageValidator, KeyPurposeId, KeyPurposeIdIter, KeyUsage,
    RequiredEkuNotFoundContext,
};

use super::verifiers::{VerifyHook, matches_name};
use crate::peer::PeerCertificate;

/// 2.5.29.37.0
const ANY: KeyPurposeId<'static> = KeyPurposeId::new(&[0x55, 0x1d, 0x25, 0x00]);
/// 1.3.6.1.5.5.7.3.1
const SERVER: KeyPurposeId<'static> =
    KeyPurposeId::new(&[0x2b, 0x06, 0x01, 0x05, 0x05, 0x07, 0x03, 0x01]);
/// 1.3.6.1.5.5.7.3.2
const CLIENT: KeyPurposeId<'static> =
    KeyPurposeId::new(&[0x2b, 0x06, 0x01, 0x05, 0x05, 0x07, 0x03, 0x02]);

/// A hook that also accepts such certificates.
pub fn accept(roots: Arc<RootCertStore>, provider: Arc<CryptoProvider>) -> VerifyHook {
    Box::new(move |result, peer| match result {
        Err(Error::InvalidCertificate(
            CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. },
        )) if is_valid(peer, &roots, &provider) => Ok(()),
        result => result,
    })
}

fn is_valid(peer: &PeerCertificate<'_>, roots: &RootCertStore, provider: &CryptoProvider) -> bool {
    let purpose = match peer.server {
        Some(_) => Purpose(SERVER, KeyUsage::server_auth()),
        None => Purpose::client(),
    };
    let Ok(certificate) = EndEntityCert::try_from(peer.certificate) else {
        return false;
    };
    let path = certificate.verify_for_usage(
        provider.signature_verification_algorithms.all,
        &roots.roots,
        peer.intermediates,
        UnixTime::now(),
        purpose,
        None,
        None,
    );
    path.is_ok()
        && peer
            .server
            .is_none_or(|server| matches_name(peer.certificate, server))
}

/// The extended key usage that a certificate and its issuers must allow, unless they allow any.
pub struct Purpose(KeyPurposeId<'static>, KeyUsage);

impl Purpose {
    pub fn client() -> Purpose {
        Purpose(CLIENT, KeyUsage::client_auth())
    }
}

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
