//! The addresses that a broker tells clients.

use api::cluster::{Expose, Listeners, ServiceType};

use super::advertised;
use crate::cluster::addresses::Exposure;
use crate::cluster::certificates::Listener;
use crate::cluster::validate::ValidCluster;
use crate::names;

pub struct Advertisement {
    pub client: String,
    pub websocket: String,
    /// The broker tells its clients no addresses, and the other brokers omit its own.
    pub is_hidden: bool,
}

impl Advertisement {
    /// It follows the listeners that have Services. `host` is the broker's name inside Kubernetes.
    pub fn of(cluster: &ValidCluster, broker: &str, host: &str) -> Advertisement {
        let served = &*cluster.served();
        let listeners = &served.spec.listeners;
        let mut is_pending = false;
        let mut address = |listener: Listener, expose: Option<&Expose>, port: i32| {
            let exposure = Exposure::of(&served.spec, listener);
            let own = exposure.map(|it| it.address(served, broker));
            is_pending |= matches!(own, Some(Err(_)));
            own.and_then(Result::ok)
                .unwrap_or_else(|| advertised(expose, host, port))
        };
        let client = address(
            Listener::Client,
            listeners.client.expose.as_ref(),
            names::CLIENT_PORT,
        );
        let websocket = address(
            Listener::WebSocket,
            websocket_expose(listeners),
            names::WEBSOCKET_PORT,
        );
        Advertisement {
            client,
            websocket,
            is_hidden: is_pending || hides_addresses(listeners),
        }
    }
}

/// Whether all brokers hide their addresses from clients. Without `advertise` or `perBroker` those are internal to Kubernetes, and
/// clients outside cannot use them.
fn hides_addresses(listeners: &Listeners) -> bool {
    let websocket = websocket_expose(listeners);
    let exposed: Vec<&Expose> = listeners.client.expose.iter().chain(websocket).collect();
    let is_outside = |expose: &&Expose| expose.type_ != ServiceType::ClusterIP;
    let has_address = |expose: &&Expose| expose.advertise.is_some() || expose.per_broker.is_some();
    listeners.client.no_advertise
        || exposed.iter().any(is_outside) && !exposed.iter().any(has_address)
}

fn websocket_expose(listeners: &Listeners) -> Option<&Expose> {
    listeners.websocket.as_ref()?.expose.as_ref()
}
