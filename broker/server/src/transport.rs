//! Converts the TLS, timeout and compression options that several kinds of connection share into the hub's types.

use std::sync::Arc;

use hub::{
    Admission, Compression, CompressionLevel, HandshakeFirst, LinkTimeouts, RouteTls, TlsOptions,
    WriteTimeout,
};
use pki::ocsp::clients::Registry;
use pki::tls;
use settings::options::{self, Tls};

/// Mandatory TLS on a listener for clients or leafnodes.
pub fn accepting_tls(
    configured: &options::Tls,
    ocsp_registry: &Arc<Registry>,
) -> anyhow::Result<TlsOptions> {
    Ok(TlsOptions {
        config: tls::for_clients(configured, ocsp_registry)?,
        verify: configured.verify || configured.verify_and_map,
        timeout: configured.timeout,
        handshake_first: match configured.handshake_first {
            options::HandshakeFirst::No => HandshakeFirst::No,
            options::HandshakeFirst::Always => HandshakeFirst::Yes,
            options::HandshakeFirst::Fallback(wait) => HandshakeFirst::Auto(wait),
        },
        allow_non_tls: false,
        connection_rate_limit: configured.connection_rate_limit,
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

/// Converts a `write_timeout`; `default` is the default for this kind of connection.
pub fn write_timeout(configured: options::WriteTimeout, default: WriteTimeout) -> WriteTimeout {
    match configured {
        options::WriteTimeout::Default => default,
        options::WriteTimeout::Close => WriteTimeout::Close,
        options::WriteTimeout::Retry => WriteTimeout::Retry,
    }
}

pub fn link_timeouts(configured: &options::LinkTimeouts) -> LinkTimeouts {
    LinkTimeouts {
        ping_interval: configured.ping_interval,
        ping_max: configured.max_pings_out,
        write_deadline: configured.write_deadline,
        write_timeout: write_timeout(configured.write_timeout, WriteTimeout::Retry),
    }
}

pub fn compression(configured: &options::Compression) -> Compression {
    match configured {
        options::Compression::Off => Compression::Off,
        options::Compression::Accept => Compression::Accept,
        options::Compression::S2Fast => Compression::Always(CompressionLevel::Fast),
        options::Compression::S2Better => Compression::Always(CompressionLevel::Better),
        options::Compression::S2Best => Compression::Always(CompressionLevel::Best),
        options::Compression::S2Auto(thresholds) => Compression::Auto(thresholds.clone()),
    }
}
