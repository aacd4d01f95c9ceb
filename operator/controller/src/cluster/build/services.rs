//! One Service for clients, one each for the WebSocket, MQTT, leafnode and gateway listeners that need their own, one
//! that gives each server a name, and those of single brokers.

use std::collections::BTreeSet;

use api::cluster::{Expose, PerBroker, ServiceType, TrafficPolicy};
use k8s_openapi::api::core::v1::{Service, ServicePort, ServiceSpec};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;

use super::super::addresses::Exposure;
use super::super::certificates::Listener;
use super::super::validate::ValidCluster;
use super::{Objects, Sizes, metadata};
use crate::names;

impl Objects {
    /// Routes clients to unready brokers too. Without a meta leader no broker is ready, but all of them still serve core NATS.
    pub fn serve_from_unready_brokers(&mut self) {
        let others = [&mut self.websocket_service, &mut self.leafnode_service];
        let services = others
            .into_iter()
            .flatten()
            .chain([&mut self.client_service])
            .chain(&mut self.broker_services);
        for spec in services.filter_map(|service| service.spec.as_mut()) {
            spec.publish_not_ready_addresses = Some(true);
        }
    }
}

/// The Service that routes clients to any ready server.
pub fn client(cluster: &ValidCluster) -> Service {
    let listeners = &cluster.spec.listeners;
    let mut ports = vec![port("client", names::CLIENT_PORT)];
    if listeners.websocket.is_some() && !cluster.has_websocket_service() {
        ports.push(port("websocket", names::WEBSOCKET_PORT));
    }
    let expose = listeners.client.expose.clone().unwrap_or_default();
    exposed(cluster, &cluster.name, ports, &expose)
}

/// The Service that routes WebSocket clients to any ready server, if they have a separate one.
pub fn websocket(cluster: &ValidCluster) -> Option<Service> {
    let expose = cluster.spec.listeners.websocket.as_ref()?.expose.as_ref()?;
    let ports = vec![port("websocket", names::WEBSOCKET_PORT)];
    let name = names::websocket_service(&cluster.name);
    Some(exposed(cluster, &name, ports, expose))
}

/// The Services of single brokers. A broker that leaves keeps its own until its pod is gone.
pub fn of_brokers(cluster: &ValidCluster, sizes: &Sizes) -> Vec<Service> {
    let members = super::servers(cluster, sizes).into_iter();
    let mut brokers: BTreeSet<String> = members.map(|(_, broker)| broker).collect();
    brokers.extend(cluster.assigned.pods.iter().cloned());
    let mut services = Vec::new();
    for (listener, shared) in [
        (Listener::Client, Some(client(cluster))),
        (Listener::WebSocket, websocket(cluster)),
    ] {
        if let Some((exposure, shared)) = Exposure::of(&cluster.spec, listener).zip(shared) {
            let own = brokers.iter();
            services.extend(own.map(|broker| of_broker(cluster, exposure, &shared, broker)));
        }
    }
    services
}

/// A copy of the shared Service that selects one broker. It inherits the annotations, because they may be all that keeps a load
/// balancer off the internet.
fn of_broker(
    cluster: &ValidCluster,
    exposure: Exposure<'_>,
    shared: &Service,
    broker: &str,
) -> Service {
    let mut annotations = exposure.expose.annotations.clone();
    for (key, template) in &exposure.per_broker.annotations {
        if template.is_empty() {
            annotations.remove(key);
        } else {
            annotations.insert(key.clone(), PerBroker::expand(template, broker));
        }
    }
    let mut service = shared.clone();
    service.metadata.name = Some(exposure.service(&cluster.name, broker));
    service.metadata.annotations = (!annotations.is_empty()).then_some(annotations);
    let labels = service.metadata.labels.get_or_insert_default();
    labels.insert(names::BROKER_LABEL.to_owned(), broker.to_owned());
    let spec = service.spec.get_or_insert_default();
    let selector = spec.selector.get_or_insert_default();
    selector.insert(names::POD_NAME_LABEL.to_owned(), broker.to_owned());
    service
}

/// The leafnode Service. It is separate from the client Service, so that exposing one does not expose the other.
pub fn leafnode(cluster: &ValidCluster) -> Option<Service> {
    let expose = cluster.spec.listeners.leafnode.as_ref()?.expose.clone();
    let ports = vec![port("leafnode", names::LEAFNODE_PORT)];
    let name = names::leafnode_service(&cluster.name);
    Some(exposed(cluster, &name, ports, &expose.unwrap_or_default()))
}

pub fn mqtt(cluster: &ValidCluster) -> Option<Service> {
    let listener = cluster.spec.listeners.mqtt.as_ref()?;
    // IANA's service names, which `appProtocol` takes without a prefix.
    let protocol = if listener.tls.is_some() {
        "secure-mqtt"
    } else {
        "mqtt"
    };
    let ports = vec![ServicePort {
        app_protocol: Some(protocol.to_owned()),
        ..port("mqtt", names::mqtt_port(listener))
    }];
    let expose = listener.expose.clone().unwrap_or_default();
    Some(exposed(
        cluster,
        &names::mqtt_service(&cluster.name),
        ports,
        &expose,
    ))
}

pub fn gateway(cluster: &ValidCluster) -> Option<Service> {
    let expose = cluster.spec.gateway.as_ref()?.expose.clone();
    let ports = vec![port("gateway", names::GATEWAY_PORT)];
    let name = names::gateway_service(&cluster.name);
    let mut service = exposed(cluster, &name, ports, &expose.unwrap_or_default());
    // Like routes, gateways connect before brokers are ready.
    service
        .spec
        .get_or_insert_default()
        .publish_not_ready_addresses = Some(true);
    Some(service)
}

fn exposed(
    cluster: &ValidCluster,
    name: &str,
    ports: Vec<ServicePort>,
    expose: &Expose,
) -> Service {
    let mut metadata = metadata::owned(cluster, name);
    if !expose.annotations.is_empty() {
        metadata.annotations = Some(expose.annotations.clone());
    }
    let ranges = &expose.load_balancer_source_ranges;
    let policy = expose.external_traffic_policy;
    let is_outside = expose.type_ != ServiceType::ClusterIP;
    Service {
        metadata,
        spec: Some(ServiceSpec {
            type_: Some(expose.type_.as_str().to_owned()),
            ip_family_policy: cluster
                .spec
                .ip_family_policy
                .map(|policy| policy.as_str().to_owned()),
            load_balancer_class: expose.load_balancer_class.clone(),
            load_balancer_source_ranges: (!ranges.is_empty()).then(|| ranges.clone()),
            // Set the default explicitly, or the Service would keep a previous value.
            external_traffic_policy: is_outside
                .then(|| policy.unwrap_or(TrafficPolicy::Cluster).as_str().to_owned()),
            selector: Some(names::selector(&cluster.name)),
            ports: Some(ports),
            ..ServiceSpec::default()
        }),
        ..Service::default()
    }
}

/// The headless Service that gives each server a DNS name.
pub fn servers(cluster: &ValidCluster) -> Service {
    Service {
        metadata: metadata::owned(cluster, &names::servers_service(&cluster.name)),
        spec: Some(ServiceSpec {
            cluster_ip: Some("None".to_owned()),
            // Servers must find each other before they are ready, because readiness needs a quorum.
            publish_not_ready_addresses: Some(true),
            selector: Some(names::selector(&cluster.name)),
            ports: Some(vec![
                port("client", names::CLIENT_PORT),
                port("cluster", names::CLUSTER_PORT),
                port("monitor", names::MONITOR_PORT),
            ]),
            ..ServiceSpec::default()
        }),
        ..Service::default()
    }
}

fn port(name: &str, number: i32) -> ServicePort {
    ServicePort {
        name: Some(name.to_owned()),
        port: number,
        protocol: Some("TCP".to_owned()),
        // In the NATS protocol the server sends first, which hangs a mesh that sniffs the protocol. The monitoring port is read
        // by pod address, which meshes route only for TCP. WebSocket is left to detection, because ingresses may reject `tcp`.
        app_protocol: (name != "websocket").then(|| "tcp".to_owned()),
        target_port: Some(IntOrString::String(name.to_owned())),
        ..ServicePort::default()
    }
}
