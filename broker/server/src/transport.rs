//! Loads the certificates of listeners and links.

use std::sync::Arc;

use pki::ocsp::clients::Registry;
use pki::tls;
use settings::options::Tls;
use sockets::{Admission, HandshakeFirst, RouteTls, TlsOptions};

/// Mandatory TLS on a listener for clients or leafnodes.
pub fn accepting_tls(
    configured: &Tls,
    ocsp_registry: &Arc<Registry>,
) -> anyhow::Result<TlsOptions> {
    Ok(TlsOptions {
        config: tls::for_clients(configured, ocsp_registry)?,
        verify: configured.verify || configured.verify_and_map,
        timeout: configured.timeout,
        handshake_first: configured.handshake_first,
        allow_non_tls: false,
        connection_rate_limit: configured.connection_rate_limit,
    })
}

/// TLS on the WebSocket or MQTT listener, where the handshake always comes first.
pub fn immediate_tls(
    configured: &Tls,
    allow_non_tls: bool,
    ocsp_registry: &Arc<Registry>,
) -> anyhow::Result<TlsOptions> {
    Ok(TlsOptions {
        handshake_first: HandshakeFirst::Always,
        allow_non_tls,
        ..accepting_tls(configured, ocsp_registry)?
    })
}

pub fn route_tls(configured: &Tls, hosts: &[String]) -> anyhow::Result<RouteTls> {
    Ok(RouteTls {
        server: tls::for_servers(configured)?,
        client: tls::between_servers(configured, hosts)?,
        accepts: tls::pin_check(configured),
        timeout: configured.timeout,
    })
}

/// The certificate check for inbound routes or gateways, if configured: the certificate must be for one of the `hosts`
/// (`verify_cert_and_check_known_urls`) or name the `user` (`verify_and_map`).
pub fn admission(tls: &Tls, hosts: &[String], user: Option<&str>) -> Option<Admission> {
    let (by_url, by_user) = (tls.verify_cert_and_check_known_urls, tls.verify_and_map);
    if !by_url && !by_user {
        return None;
    }
    let hosts = if by_url { hosts.to_vec() } else { Vec::new() };
    let user = user.filter(|_| by_user).map(str::to_owned);
    Some(Arc::new(move |certificates| {
        let Some(own) = certificates.first() else {
            return false;
        };
        let is_known = |user: &String| tls::names(own).contains(user);
        hosts.iter().any(|host| tls::is_for_host(own, host)) || user.as_ref().is_some_and(is_known)
    }))
}
