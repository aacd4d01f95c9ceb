//! Verifiers that have the last word on what another one thinks of a certificate: most ask for more than a good
//! one.

use std::fmt;
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_name;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};

/// What somebody shows.
#[derive(Clone, Copy)]
pub struct Shown<'a> {
    pub certificate: &'a CertificateDer<'a>,
    pub intermediates: &'a [CertificateDer<'a>],
    /// Empty without one.
    pub staple: &'a [u8],
    /// The name of a server that was dialled.
    pub server: Option<&'a ServerName<'a>>,
}

/// What else has to hold.
pub type Condition = Box<dyn Fn(&Shown<'_>) -> Result<(), Error> + Send + Sync>;

/// What becomes of a verdict.
pub type Judge = Box<dyn Fn(Result<(), Error>, &Shown<'_>) -> Result<(), Error> + Send + Sync>;

/// Each judge hears the verdict of the one before.
pub fn in_turn<const N: usize>(judges: [Judge; N]) -> Judge {
    Box::new(move |verdict, shown| {
        let judges = judges.iter();
        judges.fold(verdict, |verdict, judge| judge(verdict, shown))
    })
}

struct JudgedClients {
    verifier: Arc<dyn ClientCertVerifier>,
    judge: Judge,
}

struct JudgedServers {
    verifier: Arc<dyn ServerCertVerifier>,
    judge: Judge,
    /// What a server that is dialled by its address may be called in its certificate.
    names: Vec<ServerName<'static>>,
}

impl JudgedServers {
    /// The name for which the certificate has to be.
    fn name<'a>(
        &'a self,
        certificate: &CertificateDer<'_>,
        dialled: &'a ServerName<'a>,
    ) -> &'a ServerName<'a> {
        let is_address = matches!(dialled, ServerName::IpAddress(_));
        if !is_address || is_for(certificate, dialled) {
            return dialled;
        }
        let mut names = self.names.iter();
        names
            .find(|name| is_for(certificate, name))
            .unwrap_or(dialled)
    }
}

/// Whether a certificate names this server.
pub fn is_for(certificate: &CertificateDer<'_>, server: &ServerName<'_>) -> bool {
    ParsedCertificate::try_from(certificate)
        .is_ok_and(|parsed| verify_server_name(&parsed, server).is_ok())
}

/// Accepts clients whose certificate is good and fulfils a condition.
pub fn clients(
    verifier: Arc<dyn ClientCertVerifier>,
    condition: Condition,
) -> Arc<dyn ClientCertVerifier> {
    judged_clients(verifier, also(condition))
}

/// Accepts servers whose certificate is good and fulfils a condition.
pub fn servers(
    verifier: Arc<dyn ServerCertVerifier>,
    condition: Condition,
) -> Arc<dyn ServerCertVerifier> {
    judged_servers(verifier, also(condition))
}

fn also(condition: Condition) -> Judge {
    Box::new(move |verdict, shown| verdict.and_then(|()| condition(shown)))
}

/// Accepts the clients that the judge accepts.
pub fn judged_clients(
    verifier: Arc<dyn ClientCertVerifier>,
    judge: Judge,
) -> Arc<dyn ClientCertVerifier> {
    Arc::new(JudgedClients { verifier, judge })
}

/// Accepts the servers that the judge accepts.
pub fn judged_servers(
    verifier: Arc<dyn ServerCertVerifier>,
    judge: Judge,
) -> Arc<dyn ServerCertVerifier> {
    Arc::new(JudgedServers {
        verifier,
        judge,
        names: Vec::new(),
    })
}

/// Accepts servers that are dialled by their address also if their certificate is for one of these names.
pub fn named_servers(
    verifier: Arc<dyn ServerCertVerifier>,
    names: Vec<ServerName<'static>>,
) -> Arc<dyn ServerCertVerifier> {
    Arc::new(JudgedServers {
        verifier,
        judge: Box::new(|verdict, _| verdict),
        names,
    })
}

impl fmt::Debug for JudgedClients {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("JudgedClients")
            .field(&self.verifier)
            .finish()
    }
}

impl fmt::Debug for JudgedServers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("JudgedServers")
            .field(&self.verifier)
            .finish()
    }
}

impl ClientCertVerifier for JudgedClients {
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
        let verdict = self
            .verifier
            .verify_client_cert(end_entity, intermediates, now);
        let shown = Shown {
            certificate: end_entity,
            intermediates,
            staple: &[],
            server: None,
        };
        (self.judge)(verdict.map(|_| ()), &shown)?;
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

impl ServerCertVerifier for JudgedServers {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let server_name = self.name(end_entity, server_name);
        let verdict = self.verifier.verify_server_cert(
            end_entity,
            intermediates,
            server_name,
            ocsp_response,
            now,
        );
        let shown = Shown {
            certificate: end_entity,
            intermediates,
            staple: ocsp_response,
            server: Some(server_name),
        };
        (self.judge)(verdict.map(|_| ()), &shown)?;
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
