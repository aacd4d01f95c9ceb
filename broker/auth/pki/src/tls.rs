//! TLS configurations from files.

mod any_purpose;
mod certificates;
mod client_chain;
mod expiry;
mod pins;
mod reasons;
mod self_signed_ca;
pub mod verifiers;

use std::sync::Arc;

use anyhow::{Context, bail};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{Resumption, WebPkiServerVerifier};
use rustls::crypto::{CryptoProvider, SupportedKxGroup, aws_lc_rs};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::{
    ClientConfig, DigitallySignedStruct, NamedGroup, RootCertStore, ServerConfig, SignatureScheme,
    SupportedCipherSuite, SupportedProtocolVersion,
};
use settings::Options;
use settings::options::{Tls, TlsVersion};

pub use crate::names::{is_for_host, names, subject, subject_and_issuer};
use crate::ocsp::{self, clients::Registry};
pub use crate::peer::{CertificateCheck, PeerCertificate};
use crate::pem::configured_authorities;
pub use crate::pem::{authorities, certificate_files, certificates, has_certificate};
pub use crate::roots::{with_roots, with_system_roots};

use certificates::{CertificateResolver, identity};
pub use client_chain::ClientAuthorities;
pub use expiry::not_after;
pub use pins::is_pinned;
use verifiers::VerifyHook;

/// Server configuration for client connections, with optional OCSP checks of their certificates.
/// Without a server certificate no handshake succeeds: a proxy is expected to terminate TLS.
pub fn for_clients(tls: &Tls, registry: &Arc<Registry>) -> anyhow::Result<Arc<ServerConfig>> {
    let Some(ocsp_peer) = tls.ocsp_peer.as_ref().filter(|ocsp_peer| ocsp_peer.verify) else {
        return server_config(tls, |verifier| verifier);
    };
    if !tls.verify {
        bail!("ocsp_peer requires verify");
    }
    let check = ocsp::clients::not_revoked(ocsp_peer, registry, authorities(tls)?);
    server_config(tls, |verifier| {
        verifiers::client_with_check(verifier, check)
    })
}

/// Server configuration for connections between servers, which always use mutual TLS. Without a
/// certificate no other server can connect.
pub fn for_servers(tls: &Tls) -> anyhow::Result<Arc<ServerConfig>> {
    let strict = Tls {
        verify: true,
        ..tls.clone()
    };
    server_config(&strict, |verifier| verifier)
}

/// Server configuration that requires a server certificate.
pub fn server(tls: &Tls) -> anyhow::Result<Arc<ServerConfig>> {
    if !has_certificate(tls) {
        bail!("tls requires cert_file and key_file, or certs");
    }
    server_config(tls, |verifier| verifier)
}

fn server_config(
    tls: &Tls,
    wrap: impl FnOnce(Arc<dyn ClientCertVerifier>) -> Arc<dyn ClientCertVerifier>,
) -> anyhow::Result<Arc<ServerConfig>> {
    let provider = provider(tls)?;
    let builder = ServerConfig::builder_with_provider(provider.clone())
        .with_protocol_versions(versions(tls))?;
    let verifier = client_verifier(tls, &provider)?;
    let verifies = verifier.is_some();
    let builder = match verifier {
        Some(verifier) => builder.with_client_cert_verifier(wrap(verifier)),
        None => builder.with_no_client_auth(),
    };
    let resolver = CertificateResolver::read(tls, &provider)?;
    let mut config = builder.with_cert_resolver(Arc::new(resolver));
    config.ignore_client_order = true;
    if verifies {
        // rustls verifies no certificate when a session is resumed, though it may have expired or been revoked since.
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
    }
    Ok(Arc::new(config))
}

/// The client certificate verifier, or `None` if no client certificate is requested.
fn client_verifier(
    tls: &Tls,
    provider: &Arc<CryptoProvider>,
) -> anyhow::Result<Option<Arc<dyn ClientCertVerifier>>> {
    let is_required = tls.verify || tls.verify_and_map;
    let verifier = match is_required || tls.verify_optional {
        false => None,
        true => {
            let roots = Arc::new(roots(tls)?);
            let hook = compatibility_hook(tls, &roots, provider)?;
            let builder = WebPkiClientVerifier::builder_with_provider(roots, provider.clone());
            let builder = match is_required {
                true => builder,
                false => builder.allow_unauthenticated(),
            };
            Some(verifiers::client_with_hook(builder.build()?, hook))
        }
    };
    if tls.pinned_certs.is_empty() {
        return Ok(verifier);
    }
    let verifier = verifier.filter(|_| is_required);
    let verifier = verifier.context("pinned_certs requires verify and ca_file")?;
    Ok(Some(verifiers::client_with_check(
        verifier,
        pins::pinned(tls),
    )))
}

/// Accepts certificates that nats-server accepts and rustls rejects, as far as rustls can still
/// verify them.
fn compatibility_hook(
    tls: &Tls,
    roots: &Arc<RootCertStore>,
    provider: &Arc<CryptoProvider>,
) -> anyhow::Result<VerifyHook> {
    Ok(verifiers::chain([
        self_signed_ca::accept(configured_authorities(tls)?),
        any_purpose::accept(roots.clone(), provider.clone()),
        reasons::explain(),
    ]))
}

/// Client configuration for outbound connections.
pub fn client(tls: &Tls) -> anyhow::Result<Arc<ClientConfig>> {
    Ok(Arc::new(client_config(tls, |verifier| verifier)?))
}

/// Client configuration for a leafnode, with an optional OCSP check of the hub's certificate.
pub fn to_hub(tls: &Tls, registry: &Arc<Registry>) -> anyhow::Result<Arc<ClientConfig>> {
    let Some(ocsp_peer) = tls.ocsp_peer.as_ref().filter(|ocsp_peer| ocsp_peer.verify) else {
        return client(tls);
    };
    let check = ocsp::clients::not_revoked(ocsp_peer, registry, authorities(tls)?);
    let config = client_config(tls, |verifier| {
        verifiers::server_with_check(verifier, check)
    })?;
    Ok(Arc::new(config))
}

/// Whether a peer with this chain of DER certificates is accepted.
pub type PinCheck = Arc<dyn Fn(&[Vec<u8>]) -> bool + Send + Sync>;

/// Checks the certificates of a connected server against `pinned_certs`.
pub fn pin_check(tls: &Tls) -> PinCheck {
    let tls = tls.clone();
    Arc::new(move |certificates| is_pinned(&tls, certificates))
}

/// Client configuration for connections between servers. If this server staples, the remote server
/// must staple too.
///
/// Servers advertise IP addresses, while certificates may contain only DNS names. A server dialled
/// by address may therefore present a certificate for any of the trusted `hosts`.
pub fn between_servers(tls: &Tls, hosts: &[String]) -> anyhow::Result<Arc<ClientConfig>> {
    let own = identity(tls)?.and_then(|(chain, _)| chain.into_iter().next());
    let Some(own) = own.filter(|_| !tls.insecure) else {
        return client(tls);
    };
    let check = ocsp::servers::require_staple(own, authorities(tls)?);
    let names = hosts.iter().cloned().filter_map(|host| {
        let name = ServerName::try_from(host).ok()?;
        matches!(name, ServerName::DnsName(_)).then_some(name)
    });
    let names = names.collect();
    let verifier = |verifier| {
        verifiers::server_with_fallback_names(verifiers::server_with_check(verifier, check), names)
    };
    Ok(Arc::new(client_config(tls, verifier)?))
}

fn client_config(
    tls: &Tls,
    wrap: impl FnOnce(Arc<dyn ServerCertVerifier>) -> Arc<dyn ServerCertVerifier>,
) -> anyhow::Result<ClientConfig> {
    let provider = provider(tls)?;
    let builder = ClientConfig::builder_with_provider(provider.clone())
        .with_protocol_versions(versions(tls))?;
    let verifier: Arc<dyn ServerCertVerifier> = match tls.insecure {
        true => Arc::new(InsecureVerifier(provider.clone())),
        false => {
            let roots = Arc::new(roots(tls)?);
            let hook = compatibility_hook(tls, &roots, &provider)?;
            let builder = WebPkiServerVerifier::builder_with_provider(roots, provider);
            verifiers::server_with_hook(builder.build()?, hook)
        }
    };
    let verifier: Arc<dyn ServerCertVerifier> = match tls.pinned_certs.is_empty() {
        true => verifier,
        false => verifiers::server_with_check(verifier, pins::pinned(tls)),
    };
    let builder = builder
        .dangerous()
        .with_custom_certificate_verifier(wrap(verifier));
    let mut config = match identity(tls)? {
        Some((certificates, key)) => builder.with_client_auth_cert(certificates, key)?,
        None => builder.with_no_client_auth(),
    };
    // A resumed session skips certificate verification; see `server_config`.
    config.resumption = Resumption::disabled();
    Ok(config)
}

/// A provider with the configured cipher suites and key exchange groups that are supported. As in
/// nats-server, TLS 1.3 suites are not configurable.
fn provider(tls: &Tls) -> anyhow::Result<Arc<CryptoProvider>> {
    let mut provider = aws_lc_rs::default_provider();
    // AWS-LC seeds its generator from CPU jitter on first use. On a throttled CPU that can outlast
    // the handshake timeout, so it must not be left to the first connection.
    provider
        .secure_random
        .fill(&mut [0])
        .map_err(rustls::Error::from)?;
    if !tls.cipher_suites.is_empty() {
        let (tls13, tls12): (Vec<_>, Vec<_>) = provider
            .cipher_suites
            .into_iter()
            .partition(|suite| suite.tls13().is_some());
        let named = |name: &String| tls12.iter().copied().find(|suite| is_named(suite, name));
        provider.cipher_suites = tls13;
        provider
            .cipher_suites
            .extend(tls.cipher_suites.iter().filter_map(named));
    }
    provider.cipher_suites.sort_by_key(preference);
    if !tls.curve_preferences.is_empty() {
        let all = aws_lc_rs::ALL_KX_GROUPS;
        let named = |name: &String| {
            all.iter()
                .copied()
                .find(|group| group.name() == curve(name))
        };
        let chosen: Vec<&dyn SupportedKxGroup> =
            tls.curve_preferences.iter().filter_map(named).collect();
        if chosen.is_empty() {
            bail!("none of the curve_preferences is supported by this version");
        }
        provider.kx_groups = chosen;
    }
    Ok(Arc::new(provider))
}

/// Warnings for configured cipher suites and key exchange groups that are not supported.
pub fn unsupported_algorithm_warnings(options: &Options) -> Vec<String> {
    let blocks = [
        ("tls", &options.tls),
        ("cluster tls", &options.cluster.tls),
        ("leafnodes tls", &options.leafnodes.tls),
        ("gateway tls", &options.gateway.tls),
        ("websocket tls", &options.websocket.tls),
        ("mqtt tls", &options.mqtt.tls),
        ("resolver_tls", &options.resolver_tls),
    ];
    let suites = aws_lc_rs::ALL_CIPHER_SUITES;
    let groups = aws_lc_rs::ALL_KX_GROUPS;
    // TLS 1.3 suites are always enabled, and rustls names them differently.
    let is_tls13 = |name: &str| !name.contains("_WITH_");
    let is_suite = |name: &str| is_tls13(name) || suites.iter().any(|suite| is_named(suite, name));
    let is_group = |name: &str| groups.iter().any(|group| group.name() == curve(name));
    let mut warnings = Vec::new();
    let hubs = options.leafnodes.remotes.iter();
    let hubs = hubs.map(|remote| ("leafnode remote tls", &remote.tls));
    let clusters = options.gateway.remotes.iter();
    let clusters = clusters.map(|remote| ("gateway remote tls", &remote.tls));
    for (block, tls) in blocks.into_iter().chain(hubs).chain(clusters) {
        let Some(tls) = tls else { continue };
        let suites = tls.cipher_suites.iter().filter(|name| !is_suite(name));
        let groups = tls.curve_preferences.iter().filter(|name| !is_group(name));
        let named = suites.chain(groups);
        warnings
            .extend(named.map(|name| format!("{block}: {name} is not supported and is ignored")));
    }
    warnings
}

/// The rank of a cipher suite in negotiation. As in nats-server, AES-128 comes first: it is strong
/// enough and cheaper. The configured order is ignored.
fn preference(suite: &SupportedCipherSuite) -> usize {
    let name = suite.suite().as_str().unwrap_or_default();
    let ciphers = ["AES_128_GCM", "AES_256_GCM"];
    let rank = ciphers.iter().position(|cipher| name.contains(cipher));
    rank.unwrap_or(ciphers.len())
}

fn is_named(suite: &SupportedCipherSuite, name: &str) -> bool {
    suite.suite().as_str() == Some(name)
}

fn curve(name: &str) -> NamedGroup {
    match name {
        "X25519MLKEM768" => NamedGroup::X25519MLKEM768,
        "SecP256r1MLKEM768" => NamedGroup::secp256r1MLKEM768,
        "X25519" => NamedGroup::X25519,
        "CurveP256" => NamedGroup::secp256r1,
        "CurveP384" => NamedGroup::secp384r1,
        "CurveP521" => NamedGroup::secp521r1,
        _ => NamedGroup::Unknown(0),
    }
}

fn versions(tls: &Tls) -> &'static [&'static SupportedProtocolVersion] {
    const NEWEST: &[&SupportedProtocolVersion] = &[&rustls::version::TLS13];
    match tls.min_version {
        TlsVersion::V1_2 => rustls::ALL_VERSIONS,
        TlsVersion::V1_3 => NEWEST,
    }
}

fn roots(tls: &Tls) -> anyhow::Result<RootCertStore> {
    let mut roots = RootCertStore::empty();
    if tls.ca_file.is_some() {
        for certificate in authorities(tls)? {
            roots.add(certificate)?;
        }
        return Ok(roots);
    }
    // System trust stores can contain obsolete certificates that do not parse.
    let (usable, _) = roots.add_parsable_certificates(authorities(tls)?);
    match usable {
        0 => bail!("no trusted CA certificates found on this system; set ca_file"),
        _ => Ok(roots),
    }
}

/// The verifier for `insecure: true`: the connection is encrypted, but the peer is not
/// authenticated.
#[derive(Debug)]
struct InsecureVerifier(Arc<CryptoProvider>);

impl ServerCertVerifier for InsecureVerifier {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = &self.0.signature_verification_algorithms;
        rustls::crypto::verify_tls12_signature(message, certificate, signature, algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = &self.0.signature_verification_algorithms;
        rustls::crypto::verify_tls13_signature(message, certificate, signature, algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.signature_verification_algorithms.supported_schemes()
    }
}

#[cfg(test)]
mod tests;
