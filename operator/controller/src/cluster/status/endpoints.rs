//! The endpoints in a Cluster's status.

use api::cluster::{BrokerEndpoints, Endpoints};
use k8s_openapi::api::core::v1::Service;
use kube::ResourceExt;

use super::super::addresses::{Exposure, load_balancer_hosts, node_port};
use super::super::apply::Applied;
use super::super::build::{self, Sizes};
use super::super::certificates::Listener;
use super::super::observe::Observed;
use super::super::validate::ValidCluster;
use crate::names;

pub fn endpoints(
    valid: &ValidCluster,
    sizes: &Sizes,
    applied: &Applied,
    observed: &Observed,
) -> Endpoints {
    let websocket = valid.websocket_url();
    let of_websocket = match valid.has_websocket_service() {
        true => applied.websocket_service.as_ref(),
        false => websocket.as_ref().map(|_| &applied.client_service),
    };
    let clients = &applied.client_service;
    let link = |service: Option<&Service>, listener, port| {
        let url = |host: &str| valid.url(listener, host, port);
        let inside = service.map(|service| url(&valid.service_host(&service.name_any())));
        (inside, external(service, url), node_port(service, port))
    };
    let (leafnode, leafnode_external, leafnode_node_port) = link(
        applied.leafnode_service.as_ref(),
        Listener::Leafnode,
        names::LEAFNODE_PORT,
    );
    let (gateway, gateway_external, gateway_node_port) = link(
        applied.gateway_service.as_ref(),
        Listener::Gateway,
        names::GATEWAY_PORT,
    );
    let mqtt = valid.spec.listeners.mqtt.as_ref();
    let of_mqtt = applied.mqtt_service.as_ref();
    let mqtt_host = valid.service_host(&names::mqtt_service(&valid.name));
    let mqtt_external = mqtt.map(|mqtt| external(of_mqtt, |host| names::mqtt_url(mqtt, host)));
    let mqtt_websocket = mqtt
        .and(websocket.as_ref())
        .map(|url| format!("{url}/mqtt"));
    Endpoints {
        client: client_url(valid, observed),
        client_verify: Some(
            valid
                .spec
                .listeners
                .client
                .tls
                .as_ref()
                .is_some_and(|it| it.verify),
        ),
        client_external: external(Some(clients), |host| valid.client_url_at(host)),
        client_node_port: node_port(Some(clients), names::CLIENT_PORT),
        websocket,
        websocket_external: external(of_websocket, |host| valid.websocket_url_at(host)),
        websocket_node_port: node_port(of_websocket, names::WEBSOCKET_PORT),
        mqtt: mqtt.map(|mqtt| names::mqtt_url(mqtt, &mqtt_host)),
        mqtt_external: mqtt_external.unwrap_or_default(),
        mqtt_node_port: mqtt.and_then(|mqtt| node_port(of_mqtt, names::mqtt_port(mqtt))),
        mqtt_websocket,
        leafnode,
        leafnode_external,
        leafnode_node_port,
        gateway,
        gateway_external,
        gateway_node_port,
        brokers: build::servers(valid, sizes)
            .into_iter()
            .filter_map(|(_, name)| broker(valid, applied, name))
            .collect(),
    }
}

/// A broker's own addresses. `None` unless a listener has `expose.perBroker`.
fn broker(valid: &ValidCluster, applied: &Applied, name: String) -> Option<BrokerEndpoints> {
    let mut problem: Option<String> = None;
    let mut address = |listener: Listener| {
        let exposure = Exposure::of(&valid.spec, listener)?;
        let address = exposure.address(valid, &name);
        let failure = applied
            .failed_services
            .get(&exposure.service(&valid.name, &name));
        let pending = address.as_ref().err().map(ToString::to_string);
        problem = problem.take().or(failure.cloned()).or(pending);
        address.ok()
    };
    let client = address(Listener::Client);
    let websocket = address(Listener::WebSocket);
    let is_exposed = client.is_some() || websocket.is_some() || problem.is_some();
    is_exposed.then_some(BrokerEndpoints {
        name,
        client,
        websocket,
        problem,
    })
}

/// The URL for the operator and for Users' Secrets. When the spec turns TLS on or off, the URL changes only once a broker has
/// followed, because its restart may wait days for a maintenance window.
fn client_url(valid: &ValidCluster, observed: &Observed) -> String {
    let is_desired = Listener::Client.has_tls(&valid.spec);
    let mut reports = observed.servers.values();
    match reports.any(|it| it.certificate_ends.contains_key(&Listener::Client) == is_desired) {
        true => valid.client_url(),
        false => valid.served_client_url(),
    }
}

/// The URLs of a load balancer, sorted.
fn external(service: Option<&Service>, url: impl Fn(&str) -> String) -> Vec<String> {
    let hosts = load_balancer_hosts(service);
    let mut urls: Vec<String> = hosts.iter().map(|host| url(host)).collect();
    urls.sort_unstable();
    urls
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::build::tests::{built, certificate, fixture, found, valid};
    use crate::cluster::observe::ServerReport;
    use crate::cluster::validate::validate;
    use crate::topology::clusters::ClusterView;

    use serde_json::json;

    fn endpoints(valid: &ValidCluster, applied: &Applied) -> Endpoints {
        super::endpoints(valid, &Sizes::new(), applied, &Observed::default())
    }

    #[test]
    fn the_client_url_changes_only_when_a_broker_has_turned_tls_on_or_off() {
        let url = |tls| format!("{}://shop.sales.svc:4222", if tls { "tls" } else { "nats" });
        let mut found = found();
        found.kept_tls.insert(Listener::Client, certificate(""));
        for (before, desired) in [(false, false), (false, true), (true, false), (true, true)] {
            let mut cluster = fixture("everything");
            cluster.spec.listeners.client.tls.take_if(|_| !desired);
            let status = cluster.status.get_or_insert_default();
            status.endpoints.get_or_insert_default().client = url(before);
            let object = serde_json::from_value(json!(cluster)).expect("an object");
            assert_eq!(ClusterView::of(&object).url(), url(before));

            let valid = validate(&cluster, &found, "weir:test").expect("it is valid");
            assert_eq!(valid.served_client_url(), url(before));
            let is_mounted = valid.certificates.data().contains_key("client.crt");
            assert_eq!(is_mounted, before || desired);
            let presented = valid.certificates.for_operator();
            let identity = presented.and_then(|it| it.to_connect()?.identity);
            assert_eq!(identity.is_some(), is_mounted);

            let mut observed = Observed::default();
            assert_eq!(client_url(&valid, &observed), url(before));
            for (server, tls) in [("shop-0", before), ("shop-1", desired)] {
                let end = tls.then_some((Listener::Client, Default::default()));
                let report = ServerReport {
                    certificate_ends: end.into_iter().collect(),
                    ..ServerReport::default()
                };
                observed.servers.insert(server.to_owned(), report);
                assert_eq!(client_url(&valid, &observed), url(tls));
            }
        }
    }

    fn with_status(mut service: Service, ingress: serde_json::Value) -> Service {
        let status = json!({ "loadBalancer": { "ingress": ingress } });
        service.status = serde_json::from_value(status).expect("a status");
        for port in service.spec.iter_mut().flat_map(|spec| &mut spec.ports) {
            for port in port {
                port.node_port = Some(30_000 + port.port % 1000);
            }
        }
        service
    }

    fn applied(fixture: &str, ingress: serde_json::Value) -> Applied {
        let objects = built(fixture).objects;
        let websocket = objects.websocket_service;
        Applied {
            stateful_sets: Vec::new(),
            client_service: with_status(objects.client_service, ingress.clone()),
            mqtt_service: objects
                .mqtt_service
                .map(|service| with_status(service, ingress.clone())),
            websocket_service: websocket.map(|service| with_status(service, ingress)),
            leafnode_service: None,
            gateway_service: None,
            failed_services: Default::default(),
            repaired: Vec::new(),
        }
    }

    #[test]
    fn load_balancer_addresses_are_reported() {
        let ingress = json!([{"ip": "fd00::1"}, {"ip": "192.0.2.7"}, {"hostname": "lb.example"}]);
        let endpoints = endpoints(&valid("everything"), &applied("everything", ingress));
        assert_eq!(endpoints.client, "tls://shop.sales.svc:4222");
        let external = [
            "tls://192.0.2.7:4222",
            "tls://[fd00::1]:4222",
            "tls://lb.example:4222",
        ];
        assert_eq!(endpoints.client_external, external);
        assert_eq!(endpoints.client_node_port, Some(30_222));
        let websocket = "wss://shop-websocket.sales.svc:8080";
        assert_eq!(endpoints.websocket.as_deref(), Some(websocket));
        assert_eq!(endpoints.websocket_external.len(), 3);
        assert_eq!(endpoints.websocket_node_port, Some(30_080));
    }

    #[test]
    fn mqtt_urls_follow_tls_and_the_websocket_listener() {
        let applied = applied("mqtt", json!([{"hostname": "lb.example"}]));
        let found = endpoints(&valid("mqtt"), &applied);
        assert_eq!(
            found.mqtt.as_deref(),
            Some("mqtts://shop-mqtt.sales.svc:8883")
        );
        assert_eq!(found.mqtt_external, ["mqtts://lb.example:8883"]);
        assert_eq!(found.mqtt_node_port, Some(30_883));
        let websocket = "ws://shop.sales.svc:8080/mqtt";
        assert_eq!(found.mqtt_websocket.as_deref(), Some(websocket));
        let without = endpoints(&valid("everything"), &applied);
        assert_eq!((without.mqtt, without.mqtt_websocket), (None, None));
    }

    #[test]
    fn disabled_listeners_and_pending_addresses_are_omitted() {
        let cluster = valid("minimal");
        let mut applied = applied("minimal", json!([]));
        applied.client_service.status = None;
        let found = endpoints(&cluster, &applied);
        assert!(found.client_external.is_empty() && found.websocket.is_none());
        assert_eq!(found.websocket_node_port, None);
        let mut cluster = cluster;
        cluster.spec.listeners.websocket = Some(Default::default());
        let url = endpoints(&cluster, &applied).websocket;
        assert_eq!(url.as_deref(), Some("ws://shop.default.svc:8080"));
    }
}
