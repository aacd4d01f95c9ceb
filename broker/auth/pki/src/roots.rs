//! Client configurations that only verify the server.

use http_client::roots::{system, trusting};
use rustls::pki_types::CertificateDer;
use rustls::{ClientConfig, RootCertStore};

/// Client configuration for HTTPS requests, using the system's trusted CAs.
pub fn with_system_roots() -> ClientConfig {
    trusting(system())
}

/// Client configuration that trusts only the certificate authorities in this PEM text.
pub fn with_roots(pem: &str) -> anyhow::Result<ClientConfig> {
    use rustls::pki_types::pem::PemObject as _;
    let mut roots = RootCertStore::empty();
    for certificate in CertificateDer::pem_slice_iter(pem.as_bytes()) {
        roots.add(certificate?)?;
    }
    anyhow::ensure!(!roots.is_empty(), "no PEM certificate found");
    Ok(trusting(roots))
}
