//! The part of a Cluster that applies without Kubernetes.

use std::mem::take;

use api::cluster::{JetStream, LogLevel, MqttListener};
use api::{ClusterSpec, Duration, Quantity};
use serde_json::{Value, json};

/// The default and the maximum number of brokers.
pub const BROKERS: u16 = 3;
pub const BROKERS_MAX: u16 = 5;
/// The sizes of a local cluster.
pub const SIZES: [u16; 3] = [1, BROKERS, BROKERS_MAX];

/// Fields that apply only in part without Kubernetes. Notes name their ignored subfields instead of the whole field.
const MIXED: [&str; 7] = [
    "jetstream",
    "serverTags",
    "listeners",
    "listeners.client",
    "listeners.cluster",
    "listeners.mqtt",
    "pools",
];

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LocalCluster {
    pub name: String,
    pub replicas: u16,
    pub settings: Settings,
}

/// Lines for the configuration of every broker.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Settings {
    pub server: String,
    /// For the `jetstream` block.
    pub jetstream: String,
    /// The MQTT listener, without its TLS and exposure settings.
    pub mqtt: MqttListener,
}

/// Extracts the settings that apply locally, and returns notes about the rest.
pub fn localize(name: String, mut spec: ClusterSpec) -> (LocalCluster, Vec<String>) {
    let mut notes = Vec::new();
    let pools = spec.pools.iter().map(|pool| pool.replicas);
    let wanted = spec.replicas + pools.sum::<u16>();
    let replicas = SIZES
        .into_iter()
        .find(|size| *size >= wanted)
        .unwrap_or(SIZES[SIZES.len() - 1]);
    if replicas != wanted {
        notes.push(format!(
            "{wanted} replicas become {replicas}: a local cluster has 1, 3 or 5 brokers"
        ));
    }
    // These functions remove the fields that they use from the spec.
    let settings = Settings {
        server: server_settings(&mut spec),
        jetstream: jetstream_settings(&mut spec.jetstream),
        mqtt: mqtt_settings(&mut spec),
    };
    let defaults: ClusterSpec = serde_json::from_value(json!({})).unwrap_or_default();
    spec.replicas = defaults.replicas;
    // A local cluster reserves no storage anyway.
    spec.overcommit_storage = defaults.overcommit_storage;
    // Local listeners are on loopback, and always plaintext.
    spec.listeners.client.plaintext = false;
    let ignored = differences("", &json!(spec), &json!(defaults));
    if !ignored.is_empty() {
        notes.push(format!(
            "ignored outside Kubernetes: {}",
            ignored.join(", ")
        ));
    }
    (
        LocalCluster {
            name,
            replicas,
            settings,
        },
        notes,
    )
}

fn server_settings(spec: &mut ClusterSpec) -> String {
    let limits = spec.limits.take().unwrap_or_default();
    let level = take(&mut spec.log_level);
    let tags = spec.server_tags.as_mut().map(|tags| take(&mut tags.fixed));
    lines([
        ("server_tags", json!(tags.filter(|tags| !tags.is_empty()))),
        ("debug", json!((level != LogLevel::Info).then_some(true))),
        ("trace", json!((level == LogLevel::Trace).then_some(true))),
        ("max_connections", json!(limits.max_connections)),
        ("max_payload", bytes(limits.max_payload)),
        ("max_pending", bytes(limits.max_pending)),
        ("max_subscriptions", json!(limits.max_subscriptions)),
        ("write_deadline", time(limits.write_deadline)),
    ])
}

fn jetstream_settings(jetstream: &mut JetStream) -> String {
    let mut text = lines([
        ("max_file_store", bytes(jetstream.file_store.take())),
        ("max_memory_store", bytes(jetstream.memory_store.take())),
        ("domain", json!(jetstream.domain.take())),
        ("sync_interval", time(jetstream.sync_interval.take())),
    ]);
    if let Some(limits) = jetstream.limits.take() {
        let limits = lines([
            ("max_ack_pending", json!(limits.max_ack_pending)),
            ("max_ha_assets", json!(limits.max_replicas_per_server)),
            ("max_request_batch", json!(limits.max_request_batch)),
            ("duplicate_window", time(limits.duplicate_window)),
        ]);
        text += &format!("limits {{\n{limits}}}\n");
    }
    text
}

fn mqtt_settings(spec: &mut ClusterSpec) -> MqttListener {
    let mut local = spec.listeners.mqtt.take().unwrap_or_default();
    let ignored = MqttListener {
        tls: local.tls.take(),
        expose: local.expose.take(),
        // There are no leafnodes that would lead to another domain.
        js_domain: local.js_domain.take(),
        ..MqttListener::default()
    };
    spec.listeners.mqtt = Some(ignored).filter(|ignored| *ignored != MqttListener::default());
    local
}

fn lines<const N: usize>(options: [(&str, Value); N]) -> String {
    let set = options.iter().filter(|(_, value)| !value.is_null());
    set.map(|(key, value)| format!("{key}: {value}\n"))
        .collect()
}

fn bytes(size: Option<Quantity>) -> Value {
    json!(size.map(Quantity::bytes))
}

/// The configuration language has no unit for days.
fn time(duration: Option<Duration>) -> Value {
    json!(duration.map(|duration| format!("{}ns", duration.as_nanos())))
}

/// The paths of the fields that differ from their defaults.
fn differences(path: &str, value: &Value, default: &Value) -> Vec<String> {
    if value == default {
        return Vec::new();
    }
    if !path.is_empty() && !MIXED.contains(&path) {
        return vec![path.to_owned()];
    }
    let Some(fields) = value.as_object() else {
        return vec![format!("{path} (except their replicas)")];
    };
    let fields = fields.iter().flat_map(|(name, field)| {
        let path = format!("{path}.{name}");
        differences(path.trim_start_matches('.'), field, &default[name])
    });
    fields.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn local(spec: &str) -> (LocalCluster, Vec<String>) {
        let text = format!(
            "apiVersion: weir.dev/v1alpha1\nkind: Cluster\nmetadata: {{name: a}}\nspec: {{{spec}}}"
        );
        let mut manifest = api::parse_manifest(text.as_bytes()).unwrap();
        localize("a".to_owned(), manifest.clusters.remove(0).value.spec)
    }

    #[test]
    fn replicas_are_rounded_to_a_local_size() {
        for (spec, replicas, notes) in [
            ("", 3, 0),
            ("replicas: 1", 1, 0),
            ("replicas: 2", 3, 1),
            ("replicas: 9", 5, 1),
            ("replicas: 2, pools: [{name: b, replicas: 3}]", 5, 1),
        ] {
            let (cluster, found) = local(spec);
            assert_eq!(
                (cluster.replicas, found.len()),
                (replicas, notes),
                "{spec}: {found:?}"
            );
        }
    }

    #[test]
    fn plaintext_needs_no_note() {
        let (_, notes) = local("listeners: {client: {plaintext: true}, mqtt: {plaintext: true}}");
        assert!(notes.is_empty(), "{notes:?}");
    }

    #[test]
    fn every_field_is_applied_or_named() {
        let (cluster, notes) = local(
            "logLevel: Debug, limits: {maxPayload: 2Mi}, storage: {size: 7Gi}, serverTags: {static: [ssd]}, \
             jetstream: {domain: hub, encryption: {secretName: a}, limits: {duplicateWindow: 1s}}, \
             listeners: {client: {tls: {secretName: a}}, mqtt: {tls: {secretName: a}, maxAckPending: 7}}",
        );
        assert_eq!(
            cluster.settings.server,
            "server_tags: [\"ssd\"]\ndebug: true\nmax_payload: 2097152\n"
        );
        assert_eq!(
            cluster.settings.jetstream,
            "domain: \"hub\"\nlimits {\nduplicate_window: \"1000000000ns\"\n}\n"
        );
        assert_eq!(
            notes,
            [
                "ignored outside Kubernetes: jetstream.encryption, listeners.client.tls, listeners.mqtt.tls, storage"
            ]
        );
        assert_eq!(
            cluster.settings.mqtt.statements(5, None),
            ["max_ack_pending: 7", "stream_replicas: 3"]
        );
    }
}
