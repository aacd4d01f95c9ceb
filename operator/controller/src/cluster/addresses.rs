//! The address that each broker has for clients outside Kubernetes, if a listener has `expose.perBroker`. Pure.
//!
//! Addresses follow from the Services and nodes as they were read. The managed or requested certificate names each assigned
//! address, and a broker advertises its address once it is given such a certificate.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use api::cluster::{ClusterSpec, Expose, PerBroker, ServiceType, host_of};
use k8s_openapi::api::core::v1::Service;
use kube::ResourceExt;

use super::certificates::Listener;
use super::validate::ValidCluster;
use super::x509;
use crate::names;

/// The listeners that advertise an address for each broker.
pub const LISTENERS: [Listener; 2] = [Listener::Client, Listener::WebSocket];
/// The longest name that admission accepts for a Cluster, and thus for its client Service.
const CLUSTER_NAME_MAX: usize = 36;
/// The longest name of a broker has 55 characters, and that of a Service 63.
const HASH_DIGITS_MIN: usize = 7;

/// What Kubernetes has given the brokers.
#[derive(Clone, Debug, Default)]
pub struct Assigned {
    /// The Services of single brokers, by name.
    pub services: BTreeMap<String, Service>,
    /// The IP address of each node that has a broker, by the node's name.
    pub nodes: BTreeMap<String, String>,
    /// The brokers that have a pod, including those that are leaving.
    pub pods: BTreeSet<String>,
}

/// Why a broker has no address to advertise.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Pending {
    #[error("Service {0} is not set up yet")]
    Service(String),
    #[error("the load balancer of Service {0} has no address yet")]
    LoadBalancer(String),
    #[error("the pod has no node yet, or the operator cannot read an IP address from its Node")]
    Node,
    #[error("the listener's certificate does not name {0} yet")]
    Certificate(String),
}

/// How a listener is reached at each broker.
#[derive(Clone, Copy)]
pub struct Exposure<'a> {
    listener: Listener,
    /// The listener whose Services have the port. A WebSocket listener without `expose` shares those of the client listener.
    owner: Listener,
    pub expose: &'a Expose,
    pub per_broker: &'a PerBroker,
}

impl<'a> Exposure<'a> {
    /// `None` unless brokers have their own addresses for this listener.
    pub fn of(spec: &'a ClusterSpec, listener: Listener) -> Option<Exposure<'a>> {
        let own = match listener {
            Listener::Client => None,
            Listener::WebSocket => spec.listeners.websocket.as_ref()?.expose.as_ref(),
            Listener::Cluster | Listener::Mqtt | Listener::Leafnode | Listener::Gateway => {
                return None;
            }
        };
        let (owner, expose) = match own {
            Some(expose) => (listener, expose),
            None => (Listener::Client, spec.listeners.client.expose.as_ref()?),
        };
        Some(Exposure {
            listener,
            owner,
            expose,
            per_broker: expose.per_broker.as_ref()?,
        })
    }

    /// The name of a broker's Service. It ends in a hash, unlike the Services of listeners, and is longer than the name of any
    /// Cluster. So no other Service of a Cluster can have it.
    pub fn service(&self, cluster: &str, broker: &str) -> String {
        let hash = x509::sha256(format!("{cluster}/{}", self.owner.name()).as_bytes());
        let digits = CLUSTER_NAME_MAX.saturating_sub(broker.len());
        format!("{broker}-{}", &hash[..digits.max(HASH_DIGITS_MIN)])
    }

    /// The `host:port` that a broker advertises.
    pub fn address(&self, cluster: &ValidCluster, broker: &str) -> Result<String, Pending> {
        let address = self.assigned(cluster, broker)?;
        let host = host_of(&address);
        match self.is_certified(cluster, host) {
            true => Ok(address),
            false => Err(Pending::Certificate(host.to_owned())),
        }
    }

    fn assigned(&self, cluster: &ValidCluster, broker: &str) -> Result<String, Pending> {
        let name = self.service(&cluster.name, broker);
        let service = cluster.assigned.services.get(&name);
        let Some(service) = service.filter(|it| it.metadata.deletion_timestamp.is_none()) else {
            return Err(Pending::Service(name));
        };
        let listening = match self.listener {
            Listener::WebSocket => names::WEBSOCKET_PORT,
            _ => names::CLIENT_PORT,
        };
        let (host, port) = match self.expose.type_ {
            ServiceType::ClusterIP => (Err(Pending::Service(name)), listening),
            ServiceType::NodePort => {
                let port = node_port(Some(service), listening).ok_or(Pending::Service(name))?;
                let node = cluster.nodes.get(broker);
                let host = node.and_then(|node| cluster.assigned.nodes.get(node));
                (host.map(|it| bracketed(it)).ok_or(Pending::Node), port)
            }
            // A name from the template leads nowhere either until the load balancer exists.
            ServiceType::LoadBalancer => {
                let first = load_balancer_hosts(Some(service)).into_iter().next();
                (Ok(first.ok_or(Pending::LoadBalancer(name))?), listening)
            }
        };
        let Some(template) = &self.per_broker.advertise else {
            return Ok(format!("{}:{port}", host?));
        };
        let address = PerBroker::expand(template, broker);
        // A port in the template is that of the listener which has the template.
        Ok(match address.contains(':') && self.owner == self.listener {
            true => address,
            false => format!("{}:{port}", host_of(&address)),
        })
    }

    /// Whether a certificate whose names the operator chooses has this one. It lacks a new one until cert-manager has issued
    /// it, or until the overlap of a CA rotation has ended.
    fn is_certified(&self, cluster: &ValidCluster, host: &str) -> bool {
        let spec = &cluster.spec;
        let is_chosen = self.listener.is_managed(spec) || self.listener.issuer(spec).is_some();
        let certificate = cluster.certificates.of(self.listener);
        let Some(tls) = certificate.filter(|_| is_chosen) else {
            return true;
        };
        // An IPv6 address has several spellings.
        let address = host.parse::<IpAddr>();
        let host = address.map_or_else(|_| host.to_owned(), |address| address.to_string());
        x509::hosts(&tls.certificate).is_some_and(|hosts| hosts.contains(&host))
    }
}

/// The hosts of all brokers' assigned addresses, which the listener's certificate must name.
pub fn hosts(cluster: &ValidCluster, listener: Listener) -> BTreeSet<String> {
    let Some(exposure) = Exposure::of(&cluster.spec, listener) else {
        return BTreeSet::new();
    };
    let services = cluster.assigned.services.values();
    services
        .filter_map(|service| service.labels().get(names::BROKER_LABEL))
        .filter_map(|broker| exposure.assigned(cluster, broker).ok())
        .map(|address| host_of(&address).to_owned())
        .collect()
}

/// Whether an address depends on a broker's node.
pub fn needs_nodes(spec: &ClusterSpec) -> bool {
    let exposures = LISTENERS.map(|listener| Exposure::of(spec, listener));
    exposures
        .into_iter()
        .flatten()
        .any(|it| it.expose.type_ == ServiceType::NodePort && it.per_broker.advertise.is_none())
}

/// The hosts of a Service's load balancer, as they are written in URLs.
pub fn load_balancer_hosts(service: Option<&Service>) -> BTreeSet<String> {
    let status = service.and_then(|service| service.status.as_ref()?.load_balancer.as_ref());
    let ingress = status.and_then(|status| status.ingress.as_ref());
    let hosts = ingress.into_iter().flatten().filter_map(|one| {
        let name = one.hostname.clone().filter(|name| !name.is_empty());
        name.or_else(|| one.ip.as_deref().map(bracketed))
    });
    hosts.collect()
}

/// The node port of one of a Service's ports.
pub fn node_port(service: Option<&Service>, port: i32) -> Option<i32> {
    let ports = service?.spec.as_ref()?.ports.iter().flatten();
    let mut ports = ports.filter(|found| found.port == port);
    ports.next()?.node_port.filter(|port| *port != 0)
}

/// Puts an IPv6 address in brackets, as URLs require.
fn bracketed(address: &str) -> String {
    match address.contains(':') {
        true => format!("[{address}]"),
        false => address.to_owned(),
    }
}
