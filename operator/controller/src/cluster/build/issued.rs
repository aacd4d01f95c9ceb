//! The cert-manager Certificates: one for each listener that names an issuer.

use std::collections::BTreeSet;
use std::net::IpAddr;

use api::cluster::{Expose, KeyType, host_of};

use super::super::addresses;
use super::super::certificates::Listener;
use super::super::issue::{Certificate, CertificateSpec, PrivateKey};
use super::super::validate::ValidCluster;
use super::metadata;
use crate::names;

/// The default Kubernetes cluster domain. Names in other domains must be listed in `dnsNames`.
const DOMAIN: &str = "cluster.local";

/// The desired Certificates.
pub fn certificates(cluster: &ValidCluster) -> Vec<Certificate> {
    let listeners = Listener::ALL.into_iter();
    listeners
        .filter_map(|listener| certificate(cluster, listener))
        .collect()
}

fn certificate(cluster: &ValidCluster, listener: Listener) -> Option<Certificate> {
    let issuer = listener.issuer(&cluster.spec)?;
    let name = names::issued(&cluster.name, listener.name());
    let hosts = hosts(cluster, listener);
    let (addresses, dns_names): (Vec<String>, Vec<String>) = hosts
        .into_iter()
        .partition(|host| host.parse::<IpAddr>().is_ok());
    let usages = ["digital signature", "server auth", "client auth"];
    let settings = cluster.spec.issued_certificates.clone().unwrap_or_default();
    let (algorithm, size) = match settings.key_type {
        KeyType::Ecdsa256 => ("ECDSA", 256),
        KeyType::Ecdsa384 => ("ECDSA", 384),
        KeyType::Rsa2048 => ("RSA", 2048),
        KeyType::Rsa3072 => ("RSA", 3072),
        KeyType::Rsa4096 => ("RSA", 4096),
    };
    // Format the duration as Go does, so that it is read back unchanged.
    let seconds = settings.duration.map(|duration| duration.as_secs());
    let duration = seconds.map(|s| format!("{}h{}m{}s", s / 3600, s / 60 % 60, s % 60));
    Some(Certificate {
        metadata: metadata::owned(cluster, &name),
        spec: CertificateSpec {
            secret_name: name,
            common_name: settings.common_name,
            duration,
            dns_names,
            ip_addresses: addresses,
            // Client auth is needed, because servers present their certificates to each other and the
            // operator presents the client listener's.
            usages: usages.map(str::to_owned).to_vec(),
            private_key: PrivateKey {
                algorithm: algorithm.to_owned(),
                size,
                rotation_policy: "Always".to_owned(),
            },
            issuer_ref: Some(issuer.clone()),
        },
        status: None,
    })
}

/// The DNS names and IP addresses of a listener, sorted.
pub fn hosts(cluster: &ValidCluster, listener: Listener) -> BTreeSet<String> {
    let namespace = &cluster.namespace;
    let servers = format!(
        "*.{}.{namespace}.svc",
        names::servers_service(&cluster.name)
    );
    let listeners = &cluster.spec.listeners;
    let websocket = listeners.websocket.as_ref();
    let mqtt = listeners.mqtt.as_ref();
    let leafnode = listeners.leafnode.as_ref();
    let gateway = cluster.spec.gateway.as_ref();
    let (service, dns_names, expose, external) = match listener {
        Listener::Cluster => return BTreeSet::from([servers]),
        Listener::Client => (
            cluster.name.clone(),
            listeners.client.tls.as_ref().map(|tls| &tls.dns_names),
            listeners.client.expose.as_ref(),
            &cluster.endpoints.client_external,
        ),
        Listener::WebSocket => (
            cluster.websocket_service(),
            websocket.and_then(|websocket| Some(&websocket.tls.as_ref()?.dns_names)),
            websocket.and_then(|websocket| websocket.expose.as_ref()),
            &cluster.endpoints.websocket_external,
        ),
        Listener::Mqtt => (
            names::mqtt_service(&cluster.name),
            mqtt.and_then(|mqtt| Some(&mqtt.tls.as_ref()?.dns_names)),
            mqtt.and_then(|mqtt| mqtt.expose.as_ref()),
            &cluster.endpoints.mqtt_external,
        ),
        Listener::Leafnode => (
            names::leafnode_service(&cluster.name),
            leafnode.and_then(|leafnode| Some(&leafnode.tls.as_ref()?.dns_names)),
            leafnode.and_then(|leafnode| leafnode.expose.as_ref()),
            &cluster.endpoints.leafnode_external,
        ),
        Listener::Gateway => (
            names::gateway_service(&cluster.name),
            gateway.and_then(|gateway| Some(&gateway.tls.as_ref()?.dns_names)),
            gateway.and_then(|gateway| gateway.expose.as_ref()),
            &cluster.endpoints.gateway_external,
        ),
    };
    let advertised = expose.and_then(Expose::advertised_host);
    let external = external.iter().filter_map(|url| {
        let (_, host) = url.split_once("://")?;
        Some(host_of(host))
    });
    let configured = dns_names.into_iter().flatten().cloned();
    let inside = [
        format!("{servers}.{DOMAIN}"),
        servers,
        format!("{service}.{namespace}.svc.{DOMAIN}"),
        format!("{service}.{namespace}.svc"),
        format!("{service}.{namespace}"),
        service,
    ];
    let outside = advertised.into_iter().chain(external).map(str::to_owned);
    inside
        .into_iter()
        .chain(outside)
        .chain(addresses::hosts(&cluster.served(), listener))
        .chain(configured)
        .collect()
}
