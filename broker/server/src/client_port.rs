//! Converts the options of the client port into the hub's types.

use std::sync::Arc;

use anyhow::Context;
use pki::ocsp::clients::Registry;
use settings::Options;
use sockets::{Advertised, Limits, ServerMetadata, TlsOptions};

use crate::{
    NATS_VERSION, gateways, leafnodes, mqtt, routes, system_account, transport, websocket,
};

/// All options that the hub starts with.
pub fn hub_options(
    options: &Options,
    server_id: String,
    ocsp_registry: &Arc<Registry>,
) -> anyhow::Result<sockets::Options> {
    let server = ServerMetadata {
        server_name: options
            .server_name
            .clone()
            .unwrap_or_else(|| server_id.clone()),
        server_id,
        cluster_name: options.cluster.name.clone().unwrap_or_default(),
        version: NATS_VERSION.to_owned(),
        host: options.host.clone(),
        port: options.port.to_bind(),
        ..ServerMetadata::default()
    };
    Ok(sockets::Options {
        server,
        advertised: advertised(options),
        limits: limits(options),
        tls: tls_options(options, ocsp_registry)?,
        cluster: routes::cluster_options(options)?,
        leafnodes: leafnodes::hub_options(options, ocsp_registry)?,
        gateway: gateways::hub_options(options)?,
        websocket: websocket::hub_options(options, ocsp_registry)?,
        mqtt: mqtt::hub_options(options, ocsp_registry)?,
        system_account: system_account::name(options),
        no_match_cache: options.disable_sublist_cache,
        memory: crate::sizing::pool(crate::memory::limit_bytes()),
    })
}

pub fn advertised(options: &Options) -> Advertised {
    Advertised {
        address: options.client_advertise.clone(),
        no_advertise: options.cluster.no_advertise,
    }
}

/// As in nats-server 2.15.4, a CONNECT with a JWT may exceed the control line limit, unless that limit was lowered.
fn max_connect_line(options: &Options) -> Option<usize> {
    const WITH_JWT_BYTES: usize = 64 * 1024;
    if let Some(bytes) = options.max_connect_line_bytes {
        return usize::try_from(bytes).ok();
    }
    let uses_jwts = options.has_account_jwts()
        || !options.token_issuers.is_empty()
        || options.authorization.auth_callout.is_some();
    let control_line = options.limits.max_control_line;
    (uses_jwts && control_line >= wire::client::MAX_CONTROL_LINE_DEFAULT)
        .then(|| control_line.max(WITH_JWT_BYTES))
}

pub fn limits(options: &Options) -> Limits {
    const SYSTEM_RESERVE: usize = 32;
    // In operator mode, revocations and reloads arrive over client connections, and must reach a full server too.
    let has_reserve = options.has_account_jwts() && options.limits.max_connections > 0;
    Limits {
        configured: options.limits.clone(),
        max_connect_line: max_connect_line(options),
        system_reserve: if has_reserve { SYSTEM_RESERVE } else { 0 },
        auth_timeout: options.authentication_timeout(),
        no_fast_producer_stall: options.no_fast_producer_stall,
        proxy_protocol: options.proxy_protocol,
        no_header_support: options.no_header_support,
    }
}

/// Applies the options of the protocol trace log.
pub fn log_protocol(options: &Options) {
    let max = options.limits.max_traced_message_bytes.unwrap_or(0);
    sockets::set_protocol_log(max, options.logging.trace_headers);
}

/// The TLS options, with the certificates read from disk again.
pub fn tls_options(
    options: &Options,
    ocsp_registry: &Arc<Registry>,
) -> anyhow::Result<Option<TlsOptions>> {
    let Some(configured) = &options.tls else {
        return Ok(None);
    };
    Ok(Some(TlsOptions {
        allow_non_tls: options.allow_non_tls,
        ..transport::accepting_tls(configured, ocsp_registry).context("tls")?
    }))
}
