//! The objects that make up a cluster. Pure: the same input gives the same objects.

mod config;
mod disruption_budget;
mod issued;
mod metadata;
mod network_policy;
mod placement;
mod service_account;
mod services;
mod stateful_set;
mod volume_id;

#[cfg(test)]
pub mod tests;

use std::collections::BTreeMap;

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{Secret, Service, ServiceAccount};
use k8s_openapi::api::networking::v1::NetworkPolicy;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;

use super::route_tls::RouteTls;
use super::validate::{ValidCluster, ValidPool};
use crate::names;

pub use config::{draft as draft_config, sample as sample_config};
pub use issued::{certificates as issued, hosts};
pub use stateful_set::{check_extensions, template};
pub use volume_id::is_passed as passes_volume_id;

/// All objects of a cluster. An object that is `None` must not exist.
#[derive(Clone, Debug, PartialEq)]
pub struct Objects {
    /// `None` if the user manages the ServiceAccount, which is then left unchanged.
    pub service_account: Option<ServiceAccount>,
    pub config: Secret,
    pub certificates: Option<Secret>,
    pub route_ca: Option<Secret>,
    /// `None` until a listener has had managed TLS. It is never removed, because clients may still trust it.
    pub client_ca: Option<Secret>,
    pub client_service: Service,
    pub websocket_service: Option<Service>,
    pub mqtt_service: Option<Service>,
    pub leafnode_service: Option<Service>,
    pub gateway_service: Option<Service>,
    pub servers_service: Service,
    /// The Services of single brokers. No others may exist.
    pub broker_services: Vec<Service>,
    pub disruption_budget: Option<PodDisruptionBudget>,
    pub network_policy: Option<NetworkPolicy>,
    pub stateful_sets: Vec<StatefulSet>,
}

/// The current number of servers in each pool, by pool name. During scaling it differs from the spec.
pub type Sizes = BTreeMap<String, u16>;

/// The built objects, and the hash of each server's configuration.
#[derive(Clone, Debug, PartialEq)]
pub struct Built {
    pub objects: Objects,
    pub config_hashes: BTreeMap<String, String>,
}

/// Builds a cluster's objects. A hibernated cluster keeps its configuration but has no pods.
pub fn build(cluster: &ValidCluster, sizes: &Sizes, route_tls: &RouteTls) -> Built {
    let rollout = &route_tls.rollout;
    let config = config::render(cluster, sizes, rollout);
    let stateful_sets = cluster
        .pools
        .iter()
        .map(|pool| stateful_set::stateful_set(cluster, pool, size(sizes, pool)));
    let budget = &cluster.spec.pod_disruption_budget;
    let policy = &cluster.spec.network_policy;
    let client_ca = cluster.certificates.client_ca.as_ref();
    let served = &*cluster.served();
    Built {
        objects: Objects {
            service_account: service_account::service_account(cluster),
            config: config::secret(cluster, &config, rollout),
            route_ca: route_tls
                .authority
                .as_ref()
                .map(|ca| config::managed_ca(cluster, ca)),
            client_ca: client_ca.map(|ca| config::client_ca(cluster, ca)),
            certificates: config::certificates(cluster),
            client_service: services::client(served),
            websocket_service: services::websocket(served),
            mqtt_service: services::mqtt(served),
            leafnode_service: services::leafnode(served),
            gateway_service: services::gateway(served),
            servers_service: services::servers(cluster),
            broker_services: services::of_brokers(served, sizes),
            disruption_budget: budget
                .enabled
                .then(|| disruption_budget::disruption_budget(cluster)),
            network_policy: policy
                .enabled
                .then(|| network_policy::network_policy(served)),
            stateful_sets: stateful_sets.collect(),
        },
        config_hashes: config
            .into_iter()
            .map(|(server, config)| (server, config.hash))
            .collect(),
    }
}

/// The current number of servers in a pool.
fn size(sizes: &Sizes, pool: &ValidPool) -> u16 {
    sizes.get(&pool.name).copied().unwrap_or(pool.replicas)
}

/// The servers of a cluster, with their pools.
pub fn servers<'a>(cluster: &'a ValidCluster, sizes: &Sizes) -> Vec<(&'a ValidPool, String)> {
    let pools = cluster.pools.iter();
    pools
        .flat_map(|pool| {
            let ordinals = 0..size(sizes, pool);
            ordinals.map(move |ordinal| (pool, names::server(&pool.stateful_set, ordinal)))
        })
        .collect()
}
