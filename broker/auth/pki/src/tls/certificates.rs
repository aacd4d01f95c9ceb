//! Loads this server's certificates and selects one by SNI.

use std::path::Path;
use std::sync::Arc;

use anyhow::Context;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use settings::options::Tls;

use super::verifiers::matches_name;
use crate::ocsp;
use crate::pem::certificates;

/// A certificate with its chain, and its key.
pub type Identity = (Vec<CertificateDer<'static>>, PrivateKeyDer<'static>);

/// The client certificate for outbound connections.
pub fn identity(tls: &Tls) -> anyhow::Result<Option<Identity>> {
    let first = file_pairs(tls).next();
    first.map(|(cert, key)| read(cert, key)).transpose()
}

/// Each certificate file with its key file.
fn file_pairs(tls: &Tls) -> impl Iterator<Item = (&Path, &Path)> {
    let single = tls.cert_file.as_deref().zip(tls.key_file.as_deref());
    let more = tls.certificates.iter();
    let more = more.map(|pair| (&*pair.cert_file, &*pair.key_file));
    single.into_iter().chain(more)
}

fn read(cert_file: &Path, key_file: &Path) -> anyhow::Result<Identity> {
    let key = PrivateKeyDer::from_pem_file(key_file)
        .with_context(|| format!("cannot read TLS key {}", key_file.display()))?;
    Ok((certificates(cert_file)?, key))
}

/// This server's certificates, if any. Selects the first that matches the SNI name, or else the
/// first.
#[derive(Debug)]
pub struct CertificateResolver(Vec<Arc<CertifiedKey>>);

/// The certificate with its staple, if it has one.
fn with_staple(certified: &Arc<CertifiedKey>) -> Arc<CertifiedKey> {
    let certificate = certified.end_entity_cert().ok();
    let staple = certificate.and_then(|der| ocsp::staple(der)?.response());
    match staple {
        None => certified.clone(),
        Some(staple) => {
            let mut certified = CertifiedKey::clone(certified);
            certified.ocsp = Some(staple);
            Arc::new(certified)
        }
    }
}

impl CertificateResolver {
    pub fn read(tls: &Tls, provider: &CryptoProvider) -> anyhow::Result<Self> {
        let mut found = Vec::new();
        for (cert_file, key_file) in file_pairs(tls) {
            let (chain, key) = read(cert_file, key_file)?;
            let certified = CertifiedKey::from_der(chain, key, provider).with_context(|| {
                format!(
                    "cannot use key {} with certificate {}",
                    key_file.display(),
                    cert_file.display()
                )
            })?;
            found.push(Arc::new(certified));
        }
        Ok(CertificateResolver(found))
    }

    fn for_name(&self, name: Option<&str>) -> Option<Arc<CertifiedKey>> {
        let name = name.and_then(|name| ServerName::try_from(name).ok());
        let named = name.and_then(|name| {
            let mut all = self.0.iter();
            all.find(|it| it.cert.first().is_some_and(|der| matches_name(der, &name)))
        });
        named.or(self.0.first()).cloned()
    }
}

impl ResolvesServerCert for CertificateResolver {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        self.for_name(hello.server_name()).as_ref().map(with_staple)
    }
}

#[cfg(test)]
impl CertificateResolver {
    /// The leaf certificate selected for this SNI name.
    pub fn leaf_for(&self, name: Option<&str>) -> Vec<u8> {
        let certified = self.for_name(name).expect("there is a certificate");
        certified.end_entity_cert().expect("it has a leaf").to_vec()
    }
}
