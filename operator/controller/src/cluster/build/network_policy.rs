//! The NetworkPolicy. It restricts the route port to the cluster's own servers.

use std::collections::BTreeMap;

use k8s_openapi::api::networking::v1::{
    IPBlock, NetworkPolicy, NetworkPolicyIngressRule, NetworkPolicyPeer, NetworkPolicyPort,
    NetworkPolicySpec,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{LabelSelector, LabelSelectorRequirement};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;

use super::super::validate::ValidCluster;
use super::metadata;
use crate::names;

/// The label that the API server sets to a namespace's name.
const NAMESPACE_LABEL: &str = "kubernetes.io/metadata.name";
/// Istio's ambient mode tunnels all traffic to this port.
const AMBIENT_TUNNEL_PORT: i32 = 15008;
/// Istio's ambient mode rewrites the source address of kubelet probes to these.
const AMBIENT_PROBE_SOURCES: [&str; 2] = [
    "169.254.7.127/32",
    "fd16:9254:7127:1337:ffff:ffff:ffff:ffff/128",
];

pub fn network_policy(cluster: &ValidCluster) -> NetworkPolicy {
    let settings = &cluster.spec.network_policy;
    let clients = Some(settings.clients_from.clone()).filter(|from| !from.is_empty());
    let monitors = match settings.monitor_from.is_empty() {
        true => vec![all_pods()],
        false => {
            let mut from = settings.monitor_from.clone();
            from.push(operator(cluster));
            from
        }
    };
    // The operator is a client too.
    let clients = clients.map(|mut from| {
        from.push(operator(cluster));
        from
    });
    let with_bridges = clients.clone().map(|mut from| {
        from.extend(bridges(cluster));
        from
    });
    let own = NetworkPolicyPeer {
        pod_selector: Some(selects(names::selector(&cluster.name))),
        ..NetworkPolicyPeer::default()
    };
    let mut rules = vec![
        rule(names::CLIENT_PORT, with_bridges),
        rule(names::CLUSTER_PORT, Some(vec![own])),
        rule(names::MONITOR_PORT, Some(monitors)),
    ];
    if cluster.spec.listeners.websocket.is_some() {
        rules.push(rule(names::WEBSOCKET_PORT, clients));
    }
    let peers = |from: &[NetworkPolicyPeer]| (!from.is_empty()).then(|| from.to_vec());
    if let Some(mqtt) = &cluster.spec.listeners.mqtt {
        let from = peers(&settings.mqtt_from).or_else(|| peers(&settings.clients_from));
        rules.push(rule(names::mqtt_port(mqtt), from));
    }
    if cluster.spec.listeners.leafnode.is_some() {
        rules.push(rule(names::LEAFNODE_PORT, peers(&settings.leafnodes_from)));
    }
    if cluster.spec.gateway.is_some() {
        rules.push(rule(names::GATEWAY_PORT, peers(&settings.gateways_from)));
    }
    if settings.ambient_mesh {
        let probes = AMBIENT_PROBE_SOURCES.map(|cidr| NetworkPolicyPeer {
            ip_block: Some(IPBlock {
                cidr: cidr.to_owned(),
                except: None,
            }),
            ..NetworkPolicyPeer::default()
        });
        rules.push(rule(AMBIENT_TUNNEL_PORT, None));
        rules.push(rule(names::MONITOR_PORT, Some(probes.into())));
    }
    NetworkPolicy {
        metadata: metadata::owned(cluster, &cluster.name),
        spec: Some(NetworkPolicySpec {
            pod_selector: Some(selects(names::selector(&cluster.name))),
            policy_types: Some(vec!["Ingress".to_owned()]),
            ingress: Some(rules),
            ..NetworkPolicySpec::default()
        }),
    }
}

fn rule(port: i32, from: Option<Vec<NetworkPolicyPeer>>) -> NetworkPolicyIngressRule {
    NetworkPolicyIngressRule {
        from,
        ports: Some(vec![NetworkPolicyPort {
            port: Some(IntOrString::Int(port)),
            protocol: Some("TCP".to_owned()),
            ..NetworkPolicyPort::default()
        }]),
    }
}

fn all_pods() -> NetworkPolicyPeer {
    NetworkPolicyPeer {
        namespace_selector: Some(LabelSelector::default()),
        pod_selector: Some(LabelSelector::default()),
        ..NetworkPolicyPeer::default()
    }
}

/// The pods of Bridges, if there are any. Anyone can give a pod their labels, so those count only where the Cluster has a Bridge.
fn bridges(cluster: &ValidCluster) -> Option<NetworkPolicyPeer> {
    if cluster.bridge_namespaces.is_empty() {
        return None;
    }
    let is_listed = LabelSelectorRequirement {
        key: NAMESPACE_LABEL.to_owned(),
        operator: "In".to_owned(),
        values: Some(cluster.bridge_namespaces.clone()),
    };
    Some(NetworkPolicyPeer {
        namespace_selector: Some(LabelSelector {
            match_expressions: Some(vec![is_listed]),
            ..LabelSelector::default()
        }),
        pod_selector: Some(selects(names::bridges())),
        ..NetworkPolicyPeer::default()
    })
}

fn selects(labels: BTreeMap<String, String>) -> LabelSelector {
    LabelSelector {
        match_labels: Some(labels),
        ..LabelSelector::default()
    }
}

/// The operator's pods. Anyone can give a pod the labels that the chart writes, so they count only in the operator's namespace.
fn operator(cluster: &ValidCluster) -> NetworkPolicyPeer {
    let matching = |labels: &[(&str, &str)]| {
        let labels = labels
            .iter()
            .map(|&(key, value)| (key.to_owned(), value.to_owned()));
        Some(selects(labels.collect()))
    };
    let namespace = cluster.pod_defaults.operator_namespace.as_str();
    NetworkPolicyPeer {
        namespace_selector: matching(&[(NAMESPACE_LABEL, namespace)]),
        pod_selector: matching(&[
            ("app.kubernetes.io/name", "weir"),
            ("app.kubernetes.io/component", "operator"),
        ]),
        ..NetworkPolicyPeer::default()
    }
}
