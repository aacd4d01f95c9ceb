//! The MQTT listener and its options.

use std::sync::Arc;

use anyhow::Context;
use hub::{Hub, MqttOptions, TlsOptions, host_and_port};
use mqtt::limits::Limits;
use pki::ocsp;
use pki::ocsp::clients::Registry;
use pki::tls;
use serde_json::{Map, Value, json};
use settings::Options;
use settings::options::{MqttLimits, Tls};
use tokio::net::TcpListener;

use crate::varz;

/// The host that the MQTT listener binds to. The default does not follow the client host.
pub fn host(options: &Options) -> &str {
    options.mqtt.host.as_deref().unwrap_or("0.0.0.0")
}

/// The listener's TLS block, if there is a listener.
pub fn tls(options: &Options) -> Option<&Tls> {
    options.mqtt.port.and(options.mqtt.tls.as_ref())
}

/// `mqtt`, or `tls` with TLS.
pub fn scheme(options: &Options) -> &'static str {
    tls(options).map_or("mqtt", |_| "tls")
}

/// Serves clients until the hub stops.
pub fn serve(listener: TcpListener, options: &Options, hub: &Arc<Hub>) -> anyhow::Result<()> {
    let address = host_and_port(host(options), listener.local_addr()?.port());
    tracing::info!(
        "Listening for MQTT clients on {}://{address}",
        scheme(options)
    );
    let hub = hub.clone();
    task_cpu::spawn("listener", async move { hub.mqtt.serve(listener).await });
    Ok(())
}

/// The hub's options for this listener.
pub fn hub_options(
    options: &Options,
    ocsp_registry: &Arc<Registry>,
) -> anyhow::Result<Option<MqttOptions>> {
    let (configured, default) = (&options.mqtt, MqttOptions::default());
    if configured.port.is_none() {
        return Ok(None);
    }
    let tls = tls(options).map(|tls| tls_options(tls, options.allow_non_tls, ocsp_registry));
    let auth_timeout = configured.authorization.timeout;
    Ok(Some(MqttOptions {
        tls: tls.transpose()?,
        auth_timeout: auth_timeout.filter(|limit| !limit.is_zero()),
        ack_wait: configured.ack_wait.unwrap_or(default.ack_wait),
        max_ack_pending: configured
            .max_ack_pending
            .unwrap_or(default.max_ack_pending),
        max_session_expiry: configured.consumer_inactive_threshold,
        reject_qos2_publish: configured.reject_qos2_publish,
        downgrade_qos2_subscribe: configured.downgrade_qos2_subscribe,
        wait_for_streams: configured.wait_for_streams,
        replicas: configured.stream_replicas.map_or(0, |count| count as usize),
        api_timeout: configured.js_api_timeout.unwrap_or(default.api_timeout),
        own_domain: options.jetstream.domain.clone().unwrap_or_default(),
        domain: configured.js_domain.clone(),
        account_domains: options.default_jetstream_domain.clone(),
    }))
}

fn tls_options(
    configured: &Tls,
    allow_non_tls: bool,
    ocsp_registry: &Arc<Registry>,
) -> anyhow::Result<TlsOptions> {
    Ok(TlsOptions {
        config: tls::for_clients(configured, ocsp_registry).context("mqtt tls")?,
        verify: configured.verify || configured.verify_and_map,
        timeout: configured.timeout,
        // The TLS handshake always comes first on this port.
        handshake_first: hub::HandshakeFirst::Yes,
        allow_non_tls,
        connection_rate_limit: configured.connection_rate_limit,
    })
}

/// The limits of the session stores that this server leads.
pub fn limits(configured: &MqttLimits) -> Limits {
    let default = Limits::default();
    let or = Option::unwrap_or;
    Limits {
        max_sessions: or(configured.max_sessions, default.max_sessions),
        max_session_subscriptions: or(
            configured.max_session_subscriptions,
            default.max_session_subscriptions,
        ),
        max_queued_messages: or(configured.max_queued_messages, default.max_queued_messages),
        max_queued_bytes: or(configured.max_queued_bytes, default.max_queued_bytes),
        max_retained_messages: or(
            configured.max_retained_messages,
            default.max_retained_messages,
        ),
        max_state_bytes: or(configured.max_state_bytes, default.max_state_bytes),
    }
}

/// The listener as `varz` shows it.
pub fn varz(options: &Options) -> Map<String, Value> {
    let configured = &options.mqtt;
    let Some(port) = configured.port else {
        return Map::new();
    };
    let tls = tls(options);
    let auth_timeout = configured.authorization.timeout.map(varz::seconds);
    let tls_timeout = tls.map_or(Tls::default().timeout, |tls| tls.timeout);
    let ack_wait_ns = configured.ack_wait.map(|wait| wait.as_nanos() as u64);
    varz::omit_empty([
        ("host", json!(host(options))),
        ("port", json!(port.to_bind())),
        ("no_auth_user", json!(configured.no_auth_user)),
        ("auth_timeout", json!(auth_timeout)),
        ("tls_map", json!(tls.is_some_and(|tls| tls.verify_and_map))),
        ("tls_timeout", varz::seconds(tls_timeout)),
        ("tls_pinned_certs", json!(tls.map(|tls| &tls.pinned_certs))),
        ("js_domain", json!(configured.js_domain)),
        ("wait_for_streams", json!(configured.wait_for_streams)),
        ("ack_wait", json!(ack_wait_ns)),
        ("max_ack_pending", json!(configured.max_ack_pending)),
        (
            "tls_ocsp_peer_verify",
            json!(tls.is_some_and(ocsp::clients::is_enabled)),
        ),
    ])
}
