//! The MQTT listener and its options.

use std::sync::Arc;

use anyhow::Context;
use mqtt::limits::Limits;
use pki::ocsp;
use pki::ocsp::clients::Registry;
use serde_json::{Map, Value, json};
use settings::Options;
use settings::options::{MqttLimits, Tls};
use sockets::MqttOptions;

use crate::{transport, varz};

/// The listener's TLS block, if there is a listener.
pub fn tls(options: &Options) -> Option<&Tls> {
    options.mqtt.port.and(options.mqtt.tls.as_ref())
}

/// `mqtt`, or `tls` with TLS.
pub fn scheme(options: &Options) -> &'static str {
    tls(options).map_or("mqtt", |_| "tls")
}

/// The hub's options for this listener.
pub fn hub_options(
    options: &Options,
    ocsp_registry: &Arc<Registry>,
) -> anyhow::Result<Option<MqttOptions>> {
    if options.mqtt.port.is_none() {
        return Ok(None);
    }
    let tls =
        tls(options).map(|tls| transport::immediate_tls(tls, options.allow_non_tls, ocsp_registry));
    Ok(Some(MqttOptions {
        configured: options.mqtt.clone(),
        tls: tls.transpose().context("mqtt tls")?,
        own_domain: options.jetstream.domain.clone().unwrap_or_default(),
        account_domains: options.default_jetstream_domain.clone(),
        has_jetstream: options.jetstream.enabled,
    }))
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
        max_backlog_bytes: configured.max_backlog_bytes.map(|bytes| bytes as u64),
        max_absence_ms: configured
            .max_absence
            .map_or(default.max_absence_ms, |time| time.as_millis() as u64),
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
        ("host", json!(options.mqtt.host())),
        ("port", json!(port.to_bind())),
        ("no_auth_user", json!(configured.no_auth_user)),
        ("auth_timeout", json!(auth_timeout)),
        ("tls_map", json!(tls.is_some_and(|tls| tls.verify_and_map))),
        ("tls_timeout", varz::seconds(tls_timeout)),
        ("tls_pinned_certs", json!(tls.map(|tls| &tls.pinned_certs))),
        ("js_domain", json!(configured.js_domain)),
        ("wait_for_streams", json!(options.jetstream.enabled)),
        ("ack_wait", json!(ack_wait_ns)),
        ("max_ack_pending", json!(configured.max_ack_pending)),
        (
            "tls_ocsp_peer_verify",
            json!(tls.is_some_and(ocsp::clients::is_enabled)),
        ),
    ])
}
