//! Client listeners, and the addresses that they advertise.

use api::cluster::{Expose, ServiceType};
use settings::options::Port;

use super::{build, options, valid};
use crate::cluster::build::{Built, Sizes};
use crate::cluster::validate::ValidCluster;

#[test]
fn plaintext_websocket_is_served_only_on_request() {
    let mut cluster = valid("minimal");
    assert_eq!(cluster.websocket_url(), None);
    let service = |built: &Built| {
        let spec = built.objects.client_service.spec.clone();
        spec.and_then(|spec| spec.ports).unwrap_or_default().len()
    };
    assert_eq!(service(&build(&cluster, &Sizes::new())), 1);
    cluster.spec.listeners.websocket = Some(Default::default());
    let built = build(&cluster, &Sizes::new());
    assert_eq!(service(&built), 2);
    let websocket = options(&built.objects.config, "shop-0").websocket;
    assert!(websocket.no_tls && websocket.port == Some(Port::Fixed(8080)));
    let url = "ws://shop.default.svc:8080";
    assert_eq!(cluster.websocket_url().as_deref(), Some(url));
}

#[test]
fn a_listener_that_is_exposed_no_longer_is_as_it_was_before() {
    let mut cluster = valid("everything");
    cluster.spec.listeners.client.expose = None;
    let websocket = cluster.spec.listeners.websocket.as_mut();
    websocket.expect("it is there").expose = None;
    let objects = build(&cluster, &Sizes::new()).objects;
    assert_eq!(objects.websocket_service, None);
    let service = objects.client_service;
    assert_eq!(service.metadata.annotations, None);
    let spec = service.spec.expect("a specification");
    assert_eq!(spec.type_.as_deref(), Some("ClusterIP"));
    assert_eq!(spec.external_traffic_policy, None);
    assert_eq!(spec.ports.map(|ports| ports.len()), Some(2));
}

#[test]
fn clients_get_the_advertised_address() {
    let mut cluster = valid("everything");
    let read = |cluster: &ValidCluster| {
        let built = build(cluster, &Sizes::new());
        options(&built.objects.config, "shop-0")
    };
    let own = "shop-0.shop-servers.sales.svc:4222";
    assert_eq!(read(&cluster).client_advertise.as_deref(), Some(own));
    let mut inside = valid("minimal");
    assert!(!read(&inside).cluster.no_advertise);
    // Names inside Kubernetes are useless to clients outside.
    inside.spec.listeners.client.expose = Some(Expose {
        type_: ServiceType::LoadBalancer,
        ..Expose::default()
    });
    assert!(read(&inside).cluster.no_advertise);
    let outside = inside.spec.listeners.client.expose.as_mut();
    outside.expect("it is there").advertise = Some("nats.example".to_owned());
    assert!(!read(&inside).cluster.no_advertise);
    let client = &mut cluster.spec.listeners.client;
    let expose = client.expose.as_mut().expect("it is there");
    expose.advertise = Some("nats.example".to_owned());
    let options = read(&cluster);
    let advertised = "nats.example:4222";
    assert_eq!(options.client_advertise.as_deref(), Some(advertised));
    let advertised = "ws.example:443";
    assert_eq!(options.websocket.advertise.as_deref(), Some(advertised));
}
