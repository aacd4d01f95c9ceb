//! The names, labels, ports and paths of a Cluster's objects.

use std::collections::BTreeMap;

use api::cluster::MqttListener;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

pub const CLIENT_PORT: i32 = 4222;
pub const CLUSTER_PORT: i32 = 6222;
pub const MONITOR_PORT: i32 = 8222;
pub const WEBSOCKET_PORT: i32 = 8080;
pub const MQTT_PORT: i32 = 1883;
pub const MQTT_TLS_PORT: i32 = 8883;
pub const LEAFNODE_PORT: i32 = 7422;
pub const GATEWAY_PORT: i32 = 7222;

pub const CLUSTER_LABEL: &str = "weir.dev/cluster";
/// A label on the PVCs and keys of Clusters that are protected from deletion. Users may also put it on the namespace.
pub const PROTECTED_LABEL: &str = "weir.dev/protected";
/// Accompanies [`PROTECTED_LABEL`] and names the Cluster, so that it can remove both labels even after its Accounts are gone.
pub const PROTECTED_BY_LABEL: &str = "weir.dev/protected-by";
/// On the keys of a Cluster in a super-cluster, with its name. Such a Cluster holds streams of accounts whose ledgers are elsewhere,
/// so the chart's admission policy needs this label to protect its namespace.
pub const SHARED_BY_LABEL: &str = "weir.dev/shared-by";
/// The standard label with a node's zone.
pub const ZONE_LABEL: &str = "topology.kubernetes.io/zone";
pub const POOL_LABEL: &str = "weir.dev/pool";
/// On the Service of a single broker, with the broker's name.
pub const BROKER_LABEL: &str = "weir.dev/broker";
/// Kubernetes gives each pod of a StatefulSet this label, with the pod's name.
pub const POD_NAME_LABEL: &str = "statefulset.kubernetes.io/pod-name";
pub const DEFAULT_POOL: &str = "default";
/// On pods: the hash of the configuration to load, and when that was requested.
/// Changing an annotation makes the kubelet refresh the pod's volumes at once.
pub const CONFIG_ANNOTATION: &str = "weir.dev/config";
pub const CONFIG_SINCE_ANNOTATION: &str = "weir.dev/config-since";
/// On pods: the hash of a configuration that the running server refused to reload, so that the request is not repeated.
pub const CONFIG_REFUSED_ANNOTATION: &str = "weir.dev/config-refused";
/// On pods: the broker's start time, recorded once it has caught up with the others after that start.
pub const CAUGHT_UP_ANNOTATION: &str = "weir.dev/caught-up";
/// On pods: the time of the last OOM kill that was reported in an Event.
pub const OOM_REPORTED_ANNOTATION: &str = "weir.dev/oom-reported";
/// On pods: the pod's own UID and that of its volume claim.
pub const VOLUME_ANNOTATION: &str = "weir.dev/volume";
/// On StatefulSets whose pods are rejected. Changing it makes their controller retry, regardless of its backoff.
pub const RETRY_ANNOTATION: &str = "weir.dev/retry";
/// The key of the configuration hash in a server's metadata.
pub const CONFIG_METADATA: &str = "weir_config";
/// The key of the route certificates' revision in a server's metadata.
pub const ROUTE_TLS_METADATA: &str = "weir_route_tls";

pub const CONTAINER: &str = "broker";
pub const DATA_VOLUME: &str = "data";
pub const DATA_PATH: &str = "/data";
pub const CONFIG_PATH: &str = "/etc/weir/config";
pub const CLIENT_TLS_PATH: &str = "/etc/weir/tls/client";
pub const WEBSOCKET_TLS_PATH: &str = "/etc/weir/tls/websocket";
pub const MQTT_TLS_PATH: &str = "/etc/weir/tls/mqtt";
pub const LEAFNODE_TLS_PATH: &str = "/etc/weir/tls/leafnode";
pub const GATEWAY_TLS_PATH: &str = "/etc/weir/tls/gateway";
/// The prefix of the leafnode remotes' file names in the configuration Secret.
pub const REMOTE_FILES: &str = "remote.";

/// Labels of everything that belongs to a cluster.
pub fn labels(cluster: &str) -> BTreeMap<String, String> {
    let mut labels = selector(cluster);
    let manager = crate::context::MANAGER.to_owned();
    labels.insert("app.kubernetes.io/managed-by".to_owned(), manager);
    labels
}

/// Whether an object belongs to the Cluster with this name and uid. An orphan with the Cluster's label is adopted.
pub fn is_owned(object: &ObjectMeta, cluster: &str, uid: &str) -> bool {
    let mut owners = object.owner_references.iter().flatten();
    match owners.find(|owner| owner.controller == Some(true)) {
        Some(owner) => owner.uid == uid,
        None => {
            let labels = object.labels.as_ref();
            labels
                .and_then(|labels| labels.get(CLUSTER_LABEL))
                .is_some_and(|label| label == cluster)
        }
    }
}

/// Labels that select the pods of a cluster.
pub fn selector(cluster: &str) -> BTreeMap<String, String> {
    [
        ("app.kubernetes.io/name", "weir"),
        ("app.kubernetes.io/instance", cluster),
        ("app.kubernetes.io/component", "broker"),
        (CLUSTER_LABEL, cluster),
    ]
    .into_iter()
    .map(|(key, value)| (key.to_owned(), value.to_owned()))
    .collect()
}

/// Labels that select the pods of all Bridges.
pub fn bridges() -> BTreeMap<String, String> {
    [
        ("app.kubernetes.io/name", "weir"),
        ("app.kubernetes.io/component", "bridge"),
    ]
    .map(|(key, value)| (key.to_owned(), value.to_owned()))
    .into()
}

/// Labels that select the pods of one pool.
pub fn pool_selector(cluster: &str, pool: &str) -> BTreeMap<String, String> {
    let mut labels = selector(cluster);
    labels.insert(POOL_LABEL.to_owned(), pool.to_owned());
    labels
}

pub fn stateful_set(cluster: &str, pool: &str) -> String {
    match pool {
        DEFAULT_POOL => cluster.to_owned(),
        pool => format!("{cluster}-{pool}"),
    }
}

/// The name of a server and its pod.
pub fn server(stateful_set: &str, ordinal: u16) -> String {
    format!("{stateful_set}-{ordinal}")
}

/// The ordinal of a server of this StatefulSet.
pub fn ordinal(stateful_set: &str, server: &str) -> Option<u16> {
    let digits = server.strip_prefix(stateful_set)?.strip_prefix('-')?;
    digits.parse().ok()
}

/// The name of the headless Service that gives each server a DNS name.
pub fn servers_service(cluster: &str) -> String {
    format!("{cluster}-servers")
}

/// The name of the separate Service for WebSocket clients.
pub fn websocket_service(cluster: &str) -> String {
    format!("{cluster}-websocket")
}

pub fn mqtt_service(cluster: &str) -> String {
    format!("{cluster}-mqtt")
}

pub fn mqtt_port(listener: &MqttListener) -> i32 {
    match listener.tls {
        Some(_) => MQTT_TLS_PORT,
        None => MQTT_PORT,
    }
}

pub fn mqtt_url(listener: &MqttListener, host: &str) -> String {
    let scheme = if listener.tls.is_some() {
        "mqtts"
    } else {
        "mqtt"
    };
    format!("{scheme}://{host}:{}", mqtt_port(listener))
}

pub fn leafnode_service(cluster: &str) -> String {
    format!("{cluster}-leafnode")
}

pub fn gateway_service(cluster: &str) -> String {
    format!("{cluster}-gateway")
}

/// The name of the Secret with the root keys that servers trust.
pub fn keys_secret(cluster: &str) -> String {
    format!("{cluster}-keys")
}

pub fn config_secret(cluster: &str) -> String {
    format!("{cluster}-config")
}

/// The name of the Secret with the certificates that servers present.
pub fn certificates_secret(cluster: &str) -> String {
    format!("{cluster}-certificates")
}

/// The name of the Secret with the operator-managed CA for routes.
pub fn route_ca_secret(cluster: &str) -> String {
    format!("{cluster}-managed-route-ca")
}

/// The name of the Secret with the operator-managed CA for client listeners.
pub fn client_ca_secret(cluster: &str) -> String {
    format!("{cluster}-managed-client-ca")
}

/// The name of a listener's cert-manager Certificate, and of its Secret.
pub fn issued(cluster: &str, listener: &str) -> String {
    format!("{cluster}-{listener}-issued")
}

/// The DNS name of a server.
pub fn server_host(cluster: &str, namespace: &str, server: &str) -> String {
    format!("{server}.{}.{namespace}.svc", servers_service(cluster))
}

/// The name of a server's file in the configuration Secret.
pub fn config_file(server: &str) -> String {
    format!("{server}.conf")
}

/// The name of a server's PVC.
pub fn claim(server: &str) -> String {
    format!("{DATA_VOLUME}-{server}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn server_names_of_different_pools_are_distinguished() {
        assert_eq!(ordinal("shop", "shop-2"), Some(2));
        assert_eq!(ordinal("shop", "shop-fast-2"), None);
        assert_eq!(ordinal("shop-fast", "shop-fast-2"), Some(2));
        assert_eq!(stateful_set("shop", "default"), "shop");
        assert_eq!(stateful_set("shop", "fast"), "shop-fast");
    }
}
