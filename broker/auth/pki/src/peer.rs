//! What a check of a peer's certificate is given.

use rustls::Error;
use rustls::pki_types::{CertificateDer, ServerName};

/// The certificate chain that a peer presents in a handshake.
#[derive(Clone, Copy)]
pub struct PeerCertificate<'a> {
    pub certificate: &'a CertificateDer<'a>,
    pub intermediates: &'a [CertificateDer<'a>],
    /// The stapled OCSP response, or empty if there is none.
    pub staple: &'a [u8],
    /// The name that was dialled, if the peer is a server.
    pub server: Option<&'a ServerName<'a>>,
}

/// An additional check of a certificate that passed verification.
pub type CertificateCheck = Box<dyn Fn(&PeerCertificate<'_>) -> Result<(), Error> + Send + Sync>;
