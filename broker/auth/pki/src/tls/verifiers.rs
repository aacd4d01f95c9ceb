//! Certificate verifiers that wrap another verifier and can override its result. Most add a further
//! check.

use std::fmt;
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_name;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};

use crate::peer::{CertificateCheck, PeerCertificate};

/// Maps the inner verifier's result to the final result.
pub type VerifyHook =
    Box<dyn Fn(Result<(), Error>, &PeerCertificate<'_>) -> Result<(), Error> + Send + Sync>;

/// Combines hooks so that each receives the result of the previous one.
pub fn chain<const N: usize>(hooks: [VerifyHook; N]) -> VerifyHook {
    Box::new(move |result, peer| {
        let hooks = hooks.iter();
        hooks.fold(result, |result, hook| hook(result, peer))
    })
}

struct HookedClientVerifier {
    verifier: Arc<dyn ClientCertVerifier>,
    hook: VerifyHook,
}

struct HookedServerVerifier {
    verifier: Arc<dyn ServerCertVerifier>,
    hook: VerifyHook,
    names: Names,
}

/// The names that a server's certificate is verified against.
enum Names {
    /// The dialled one and, if that is an IP address, these.
    DialledOr(Vec<ServerName<'static>>),
    Only(ServerName<'static>),
}

impl Names {
    /// The name to verify the certificate against.
    fn expected<'a>(
        &'a self,
        certificate: &CertificateDer<'_>,
        dialled: &'a ServerName<'a>,
    ) -> &'a ServerName<'a> {
        let fallbacks = match self {
            Names::Only(name) => return name,
            Names::DialledOr(fallbacks) => fallbacks,
        };
        let is_address = matches!(dialled, ServerName::IpAddress(_));
        if !is_address || matches_name(certificate, dialled) {
            return dialled;
        }
        let mut candidates = fallbacks.iter();
        candidates
            .find(|name| matches_name(certificate, name))
            .unwrap_or(dialled)
    }
}

/// Whether a certificate is valid for this server name.
pub fn matches_name(certificate: &CertificateDer<'_>, server: &ServerName<'_>) -> bool {
    ParsedCertificate::try_from(certificate)
        .is_ok_and(|parsed| verify_server_name(&parsed, server).is_ok())
}

/// Accepts clients whose certificate passes both `verifier` and `check`.
pub fn client_with_check(
    verifier: Arc<dyn ClientCertVerifier>,
    check: CertificateCheck,
) -> Arc<dyn ClientCertVerifier> {
    client_with_hook(verifier, check_hook(check))
}

/// Accepts servers whose certificate passes both `verifier` and `check`.
pub fn server_with_check(
    verifier: Arc<dyn ServerCertVerifier>,
    check: CertificateCheck,
) -> Arc<dyn ServerCertVerifier> {
    server_with_hook(verifier, check_hook(check))
}

fn check_hook(check: CertificateCheck) -> VerifyHook {
    Box::new(move |result, peer| result.and_then(|()| check(peer)))
}

/// Wraps a client verifier so that `hook` decides the result.
pub fn client_with_hook(
    verifier: Arc<dyn ClientCertVerifier>,
    hook: VerifyHook,
) -> Arc<dyn ClientCertVerifier> {
    Arc::new(HookedClientVerifier { verifier, hook })
}

/// Wraps a server verifier so that `hook` decides the result.
pub fn server_with_hook(
    verifier: Arc<dyn ServerCertVerifier>,
    hook: VerifyHook,
) -> Arc<dyn ServerCertVerifier> {
    Arc::new(HookedServerVerifier {
        verifier,
        hook,
        names: Names::DialledOr(Vec::new()),
    })
}

/// Also accepts a server dialled by IP address if its certificate is valid for one of these names.
pub fn server_with_fallback_names(
    verifier: Arc<dyn ServerCertVerifier>,
    fallback_names: Vec<ServerName<'static>>,
) -> Arc<dyn ServerCertVerifier> {
    Arc::new(HookedServerVerifier {
        verifier,
        hook: Box::new(|result, _| result),
        names: Names::DialledOr(fallback_names),
    })
}

/// Verifies the certificate against `name` instead of the host that was dialled.
pub fn server_with_name(
    verifier: Arc<dyn ServerCertVerifier>,
    name: ServerName<'static>,
) -> Arc<dyn ServerCertVerifier> {
    Arc::new(HookedServerVerifier {
        verifier,
        hook: Box::new(|result, _| result),
        names: Names::Only(name),
    })
}

impl fmt::Debug for HookedClientVerifier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("HookedClientVerifier")
            .field(&self.verifier)
            .finish()
    }
}

impl fmt::Debug for HookedServerVerifier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("HookedServerVerifier")
            .field(&self.verifier)
            .finish()
    }
}

impl ClientCertVerifier for HookedClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.verifier.client_auth_mandatory()
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.verifier.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let result = self
            .verifier
            .verify_client_cert(end_entity, intermediates, now);
        let peer = PeerCertificate {
            certificate: end_entity,
            intermediates,
            staple: &[],
            server: None,
        };
        (self.hook)(result.map(|_| ()), &peer)?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verifier
            .verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verifier
            .verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.verifier.supported_verify_schemes()
    }
}

impl ServerCertVerifier for HookedServerVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let server_name = self.names.expected(end_entity, server_name);
        let result = self.verifier.verify_server_cert(
            end_entity,
            intermediates,
            server_name,
            ocsp_response,
            now,
        );
        let peer = PeerCertificate {
            certificate: end_entity,
            intermediates,
            staple: ocsp_response,
            server: Some(server_name),
        };
        (self.hook)(result.map(|_| ()), &peer)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verifier
            .verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.verifier
            .verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.verifier.supported_verify_schemes()
    }
}
