//! The WebSocket listener and its options.

use std::sync::Arc;

use anyhow::Context;
use pki::ocsp;
use pki::ocsp::clients::Registry;
use serde_json::{Map, Value, json};
use settings::Options;
use settings::options::Port;
use sockets::{Hub, WebSocketOptions};
use tokio::net::TcpListener;

use crate::{listen, transport, varz};

/// Binds the listener, if one is configured. A port that the system chose is written back to `options`.
pub async fn reserve(options: &mut Options) -> anyhow::Result<Option<listen::Reserved>> {
    let Some(port) = options.websocket.port else {
        return Ok(None);
    };
    let listener = listen::reserve(options.websocket.host(), port, "websocket connections").await?;
    options.websocket.port = Some(Port::Fixed(listener.address.port()));
    Ok(Some(listener))
}

/// Serves clients until the hub stops.
pub fn serve(listener: TcpListener, options: &Options, hub: &Arc<Hub>) {
    if let Some(url) = url(options) {
        tracing::info!("Listening for websocket clients on {url}");
    }
    if options.websocket.tls.is_none() {
        tracing::warn!("Websocket not configured with TLS. DO NOT USE IN PRODUCTION!");
    }
    let hub = hub.clone();
    task_cpu::spawn(
        "listener",
        async move { hub.websockets.serve(listener).await },
    );
}

/// The hub's options for this listener.
pub fn hub_options(
    options: &Options,
    ocsp_registry: &Arc<Registry>,
) -> anyhow::Result<Option<WebSocketOptions>> {
    let configured = &options.websocket;
    if configured.port.is_none() {
        return Ok(None);
    }
    let tls = configured.tls.as_ref();
    let tls = tls.map(|tls| transport::immediate_tls(tls, false, ocsp_registry));
    Ok(Some(WebSocketOptions {
        configured: configured.clone(),
        tls: tls.transpose().context("websocket tls")?,
    }))
}

/// The listener as `varz` shows it.
pub fn varz(options: &Options) -> Map<String, Value> {
    let configured = &options.websocket;
    let Some(port) = configured.port else {
        return Map::new();
    };
    let tls = configured.tls.as_ref();
    let shown = [
        ("host", json!(options.websocket.host())),
        ("port", json!(port.to_bind())),
        ("advertise", json!(configured.advertise)),
        ("no_auth_user", json!(configured.no_auth_user)),
        ("jwt_cookie", json!(configured.jwt_cookie)),
        (
            "handshake_timeout",
            json!(
                configured
                    .handshake_timeout
                    .map(|timeout| timeout.as_nanos() as u64)
            ),
        ),
        (
            "auth_timeout",
            json!(
                configured
                    .authorization
                    .timeout
                    .map(|timeout| timeout.as_secs_f64())
            ),
        ),
        ("no_tls", json!(configured.no_tls)),
        ("same_origin", json!(configured.same_origin)),
        ("allowed_origins", json!(configured.allowed_origins)),
        ("compression", json!(configured.compression)),
        ("tls_map", json!(tls.is_some_and(|tls| tls.verify_and_map))),
        (
            "tls_pinned_certs",
            json!(tls.map_or_else(Vec::new, |tls| tls.pinned_certs.iter().collect())),
        ),
        (
            "tls_ocsp_peer_verify",
            json!(tls.is_some_and(ocsp::clients::is_enabled)),
        ),
    ];
    varz::omit_empty(shown)
}

/// `ws`, or `wss` with TLS.
pub fn scheme(options: &Options) -> &'static str {
    if options.websocket.tls.is_none() {
        "ws"
    } else {
        "wss"
    }
}

fn url(options: &Options) -> Option<String> {
    let port = options.websocket.port?.to_bind();
    Some(format!(
        "{}://{}:{port}",
        scheme(options),
        options.websocket.host()
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_tls_does_not_disable_a_tls_block() {
        let mut options = Options::default();
        options.websocket.port = Some(Port::Fixed(1));
        options.websocket.no_tls = true;
        for (tls, expected) in [(None, "ws"), (Some(Default::default()), "wss")] {
            options.websocket.tls = tls;
            assert_eq!(scheme(&options), expected);
            let served = hub_options(&options, &Registry::new(&options)).unwrap();
            assert_eq!(served.unwrap().tls.is_some(), expected == "wss");
        }
    }

    #[test]
    fn the_default_host_does_not_follow_the_client_host() {
        let mut options = Options {
            host: "127.0.0.1".to_owned(),
            ..Options::default()
        };
        assert_eq!(options.websocket.host(), "0.0.0.0");
        options.websocket.host = Some("::1".to_owned());
        assert_eq!(options.websocket.host(), "::1");
    }
}
