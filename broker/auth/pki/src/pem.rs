//! The certificates and CAs in the PEM files that a TLS block names.

use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use settings::options::Tls;

/// The files of the certificates that this server presents.
pub fn certificate_files(tls: &Tls) -> impl Iterator<Item = &Path> {
    let pairs = tls.certificates.iter().map(|pair| &pair.cert_file);
    let files = tls.cert_file.iter().chain(pairs);
    files.map(PathBuf::as_path)
}

pub fn has_certificate(tls: &Tls) -> bool {
    certificate_files(tls).next().is_some()
}

/// The certificates in a file, at least one.
pub fn certificates(file: &Path) -> anyhow::Result<Vec<CertificateDer<'static>>> {
    let unreadable = || format!("cannot read TLS certificate {}", file.display());
    let found: Result<Vec<_>, _> = CertificateDer::pem_file_iter(file)
        .with_context(unreadable)?
        .collect();
    let found = found.with_context(unreadable)?;
    if found.is_empty() {
        bail!("{} contains no certificate", file.display());
    }
    Ok(found)
}

/// The trusted CAs: those in `ca_file`, or else the system's.
pub fn authorities(tls: &Tls) -> anyhow::Result<Vec<CertificateDer<'static>>> {
    match tls.ca_file {
        Some(_) => configured_authorities(tls),
        None => Ok(http_client::roots::system_certificates()),
    }
}

pub fn configured_authorities(tls: &Tls) -> anyhow::Result<Vec<CertificateDer<'static>>> {
    tls.ca_file.as_deref().map_or(Ok(Vec::new()), certificates)
}
