//! Expiry of this server's certificates.

use std::time::{Duration, SystemTime};

use settings::options::Tls;
use x509_parser::certificate::X509Certificate;
use x509_parser::prelude::FromDer;

use crate::pem::{certificate_files, certificates};

/// The earliest expiry among the configured certificates, or `None` if there are none.
pub fn not_after(tls: &Tls) -> Option<SystemTime> {
    let expiries = certificate_files(tls).filter_map(|file| {
        // A file that cannot be read is reported where the listener is set up.
        let chain = certificates(file).ok()?;
        let (_, certificate) = X509Certificate::from_der(chain.first()?).ok()?;
        let seconds = certificate.validity().not_after.timestamp();
        Some(SystemTime::UNIX_EPOCH + Duration::from_secs(u64::try_from(seconds).ok()?))
    });
    expiries.min()
}
