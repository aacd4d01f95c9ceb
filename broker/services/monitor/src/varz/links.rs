//! The `leaf` and `gateway` objects of `varz`. Addresses are `host:port`; credentials never appear.

use std::time::Duration;

use jetstream::timestamp::Timestamp;
use primitives::json::is_empty;
use serde::Serialize;
use sockets::{ClientTls, GatewayRemote, GatewaySnapshot, LeafRemote, host_and_port};

use crate::{Sources, text};

/// Reported for a listener without TLS.
const DEFAULT_TLS_TIMEOUT: Duration = Duration::from_secs(2);

/// What both kinds of listener report. Timeouts are in seconds.
#[derive(Debug, Serialize)]
pub struct ListenerVarz {
    pub host: String,
    pub port: u16,
    pub auth_timeout: f64,
    pub tls_timeout: f64,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub tls_required: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub tls_verify: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tls_cert_not_after: Option<Timestamp>,
}

#[serde_with::apply(_ => #[serde(skip_serializing_if = "is_empty")])]
#[derive(Debug, Serialize)]
pub struct LeafVarz {
    #[serde(flatten)]
    #[serde_with(skip_apply)]
    pub listener: Option<ListenerVarz>,
    pub remotes: Vec<LeafRemoteVarz>,
    pub tls_ocsp_peer_verify: bool,
    pub write_deadline: i64,
    pub write_timeout: &'static str,
}

#[derive(Debug, Serialize)]
pub struct LeafRemoteVarz {
    pub local_account: String,
    #[serde(skip_serializing_if = "is_empty")]
    pub tls_timeout: f64,
    pub urls: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub deny: Option<DenyRules>,
}

#[derive(Debug, Serialize)]
pub struct DenyRules {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub exports: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub imports: Vec<String>,
}

#[serde_with::apply(_ => #[serde(skip_serializing_if = "is_empty")])]
#[derive(Debug, Default, Serialize)]
pub struct GatewayVarz {
    pub name: String,
    #[serde(flatten)]
    #[serde_with(skip_apply)]
    pub listener: Option<ListenerVarz>,
    pub advertise: Option<String>,
    pub connect_retries: u64,
    pub gateways: Vec<GatewayRemoteVarz>,
    pub reject_unknown: bool,
    pub write_deadline: i64,
    pub write_timeout: &'static str,
}

#[derive(Debug, Serialize)]
pub struct GatewayRemoteVarz {
    pub name: String,
    #[serde(skip_serializing_if = "is_empty")]
    pub tls_timeout: f64,
    /// Configured and discovered.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub urls: Vec<String>,
}

pub(super) fn leaf(sources: &Sources) -> LeafVarz {
    let (options, facts) = (sources.hub.leaves.options(), sources.facts());
    let listener = options.listener.as_ref().map(|listener| {
        let tls = listener.tls.as_ref();
        let tls_timeout = tls.map_or(DEFAULT_TLS_TIMEOUT, |tls| tls.timeout);
        ListenerVarz {
            host: options.configured.host().to_owned(),
            port: sources.hub.leaves.port(),
            auth_timeout: options.configured.authentication_timeout().as_secs_f64(),
            tls_timeout: tls_timeout.as_secs_f64(),
            tls_required: tls.is_some(),
            tls_verify: tls.is_some_and(|tls| tls.verify),
            tls_cert_not_after: facts.certificate_ends.leafnode.map(text::timestamp),
        }
    });
    let timeouts = options.configured.timeouts;
    LeafVarz {
        listener,
        remotes: options.remotes.iter().map(leaf_remote).collect(),
        tls_ocsp_peer_verify: facts.leaf_ocsp_peer_verify,
        write_deadline: timeouts.write_deadline.map_or(0, text::nanos),
        write_timeout: timeouts.write_timeout.name(),
    }
}

fn leaf_remote(remote: &LeafRemote) -> LeafRemoteVarz {
    let (settings, configured) = (&remote.settings, &remote.settings.configured);
    let denies = !configured.deny_exports.is_empty() || !configured.deny_imports.is_empty();
    let urls = settings.urls.iter();
    LeafRemoteVarz {
        local_account: configured.account.clone(),
        tls_timeout: tls_timeout(remote.tls.as_ref().filter(|_| settings.requires_tls)),
        urls: urls.map(|url| host_and_port(&url.host, url.port)).collect(),
        deny: denies.then(|| DenyRules {
            exports: configured.deny_exports.clone(),
            imports: configured.deny_imports.clone(),
        }),
    }
}

pub(super) fn gateway(sources: &Sources) -> GatewayVarz {
    let Some(options) = sources.hub.gateways.options() else {
        return GatewayVarz::default();
    };
    let (facts, known) = (sources.facts(), sources.hub.gateways.snapshots());
    let tls = options.tls.as_ref();
    let tls_timeout = tls.map_or(DEFAULT_TLS_TIMEOUT, |tls| tls.timeout);
    let remote = |remote| gateway_remote(remote, &known);
    let timeouts = options.configured.timeouts;
    GatewayVarz {
        name: options.name.clone(),
        listener: Some(ListenerVarz {
            host: options.host.clone(),
            port: sources.hub.gateways.port(),
            auth_timeout: options.configured.authentication_timeout().as_secs_f64(),
            tls_timeout: tls_timeout.as_secs_f64(),
            tls_required: tls.is_some(),
            tls_verify: tls.is_some(),
            tls_cert_not_after: facts.certificate_ends.gateway.map(text::timestamp),
        }),
        advertise: options.configured.advertise.clone(),
        connect_retries: u64::from(options.configured.connect_retries),
        gateways: options.remotes.iter().map(remote).collect(),
        reject_unknown: options.configured.reject_unknown,
        write_deadline: timeouts.write_deadline.map_or(0, text::nanos),
        write_timeout: timeouts.write_timeout.name(),
    }
}

fn gateway_remote(remote: &GatewayRemote, known: &[GatewaySnapshot]) -> GatewayRemoteVarz {
    let configured = remote.urls.iter();
    let configured = configured.map(|url| host_and_port(&url.host, url.port));
    GatewayRemoteVarz {
        name: remote.name.clone(),
        tls_timeout: tls_timeout(remote.tls.as_ref()),
        urls: match known.iter().find(|cluster| cluster.name == remote.name) {
            Some(cluster) => cluster.addresses.clone(),
            None => configured.collect(),
        },
    }
}

fn tls_timeout(tls: Option<&ClientTls>) -> f64 {
    tls.map_or(0.0, |tls| tls.timeout.as_secs_f64())
}
