//! How clients outside Kubernetes reach a listener.

use std::collections::BTreeMap;

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// How clients outside Kubernetes reach a listener: through a Service of that type.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[x_kube(validation = Rule::new("self.type == 'LoadBalancer' || !has(self.loadBalancerClass) && !has(self.loadBalancerSourceRanges)").message(
    "loadBalancerClass and loadBalancerSourceRanges require type: LoadBalancer; set it or remove them"
))]
#[x_kube(validation = Rule::new("self.type != 'ClusterIP' || !has(self.externalTrafficPolicy)").message(
    "externalTrafficPolicy requires type LoadBalancer or NodePort; change the type or remove it"
))]
#[x_kube(validation = Rule::new("self.type != 'LoadBalancer' || oldSelf.type != 'LoadBalancer' || has(self.loadBalancerClass) == has(oldSelf.loadBalancerClass) && (!has(self.loadBalancerClass) || self.loadBalancerClass == oldSelf.loadBalancerClass)").message(
    "loadBalancerClass is immutable while type is LoadBalancer; set type: ClusterIP first, then LoadBalancer \
     with the new class"
))]
#[x_kube(validation = Rule::new("self.type != 'ClusterIP' || !has(self.perBroker) || has(self.perBroker.advertise)").message(
    "perBroker requires type LoadBalancer or NodePort, or perBroker.advertise"
))]
#[serde(rename_all = "camelCase")]
pub struct Expose {
    /// Service type: `ClusterIP`, `NodePort` or `LoadBalancer`.
    #[serde(rename = "type", default)]
    pub type_: ServiceType,
    /// Service annotations, for example for load balancer and DNS controllers.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 64))]
    pub annotations: BTreeMap<String, String>,
    /// The Service's `loadBalancerClass`, such as `service.k8s.aws/nlb`. Immutable while `type` is `LoadBalancer`.
    /// Default: the Kubernetes cluster's default load balancer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(min = 1, max = 317),
        regex(pattern = r"^([-a-z0-9.]+/)?[A-Za-z0-9]([-_.A-Za-z0-9]*[A-Za-z0-9])?$")
    )]
    pub load_balancer_class: Option<String>,
    /// Client CIDRs that the load balancer accepts, such as `203.0.113.0/24`. Default: all.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(
        length(max = 64),
        inner(length(max = 64), regex(pattern = r"^[0-9a-fA-F.:]+/[0-9]{1,3}$"))
    )]
    pub load_balancer_source_ranges: Vec<String>,
    /// The Service's `externalTrafficPolicy`. `Local` preserves client source IPs for brokers and `networkPolicy`
    /// rules. Default: `Cluster`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub external_traffic_policy: Option<TrafficPolicy>,
    /// Host and optional port that brokers advertise to clients, usually the load balancer's address, such as
    /// `nats.example:4222`. Default: each broker's in-cluster DNS name; none if `noAdvertise` is set or brokers are
    /// exposed externally, where those names do not resolve.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(min = 1, max = 260),
        regex(
            pattern = r"^([A-Za-z0-9]([-A-Za-z0-9.]*[A-Za-z0-9])?|\[[0-9a-fA-F:.]+\])(:[1-9][0-9]{0,4})?$"
        )
    )]
    pub advertise: Option<String>,
    /// Adds a Service for each broker, whose address it advertises instead of `advertise`. Only for the client and
    /// WebSocket listeners.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub per_broker: Option<PerBroker>,
}

/// A Service for each broker, with the settings of the shared one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct PerBroker {
    /// Annotations that override the shared Service's. `{broker}` is the pod's name, and an empty value removes one.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 64))]
    pub annotations: BTreeMap<String, String>,
    /// Host and optional port, such as `{broker}.nats.example`. Default: the address of the load balancer or node.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(max = 200),
        regex(
            pattern = r"^([a-z0-9][-a-z0-9.]*)?[{]broker[}]([-a-z0-9.]*[a-z0-9])?(:[1-9][0-9]{0,4})?$"
        )
    )]
    pub advertise: Option<String>,
}

impl PerBroker {
    /// A template with the name of a broker filled in.
    pub fn expand(template: &str, broker: &str) -> String {
        template.replace("{broker}", broker)
    }
}

/// Only the client and WebSocket listeners advertise an address for each broker.
pub(super) const PER_BROKER_IS_ADVERTISED: &str = "\
    !(has(self.gateway) && has(self.gateway.expose) && has(self.gateway.expose.perBroker)) && \
    (!has(self.listeners) || \
    !(has(self.listeners.mqtt) && has(self.listeners.mqtt.expose) && has(self.listeners.mqtt.expose.perBroker)) && \
    !(has(self.listeners.leafnode) && has(self.listeners.leafnode.expose) && has(self.listeners.leafnode.expose.perBroker)))";

/// `noAdvertise` hides the addresses of both of these listeners.
pub(super) const PER_BROKER_IS_NOT_HIDDEN: &str = "\
    !has(self.listeners) || !has(self.listeners.client) || !has(self.listeners.client.noAdvertise) || \
    !self.listeners.client.noAdvertise || \
    !(has(self.listeners.client.expose) && has(self.listeners.client.expose.perBroker)) && \
    !(has(self.listeners.websocket) && has(self.listeners.websocket.expose) && has(self.listeners.websocket.expose.perBroker))";

/// How a Service is reached.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum ServiceType {
    /// From inside Kubernetes only.
    #[default]
    ClusterIP,
    /// Also at a port of every node.
    NodePort,
    /// Also through a load balancer.
    LoadBalancer,
}

/// The Service's `externalTrafficPolicy`. `Local` preserves client source IPs for brokers and `networkPolicy` rules.
/// Default: `Cluster`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum TrafficPolicy {
    /// All.
    Cluster,
    /// Those of servers.
    Local,
}

impl Expose {
    /// What servers tell clients as their address, always with a port.
    pub fn advertised(&self, default_port: i32) -> Option<String> {
        let said = self.advertise.as_ref()?;
        let after_host = said.rsplit(']').next().unwrap_or_default();
        Some(match after_host.contains(':') {
            true => said.clone(),
            false => format!("{said}:{default_port}"),
        })
    }

    /// The host that servers tell clients, without a port.
    pub fn advertised_host(&self) -> Option<&str> {
        self.advertise.as_deref().map(host_of)
    }
}

/// The host of `host:port`, `[address]:port` or either without a port.
pub fn host_of(address: &str) -> &str {
    match address.strip_prefix('[') {
        Some(rest) => rest.split(']').next().unwrap_or_default(),
        None => address.split(':').next().unwrap_or_default(),
    }
}

/// The IP families of Services.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum IpFamilyPolicy {
    SingleStack,
    PreferDualStack,
    RequireDualStack,
}

impl IpFamilyPolicy {
    pub fn as_str(self) -> &'static str {
        match self {
            IpFamilyPolicy::SingleStack => "SingleStack",
            IpFamilyPolicy::PreferDualStack => "PreferDualStack",
            IpFamilyPolicy::RequireDualStack => "RequireDualStack",
        }
    }
}

impl ServiceType {
    /// As Kubernetes writes it.
    pub fn as_str(self) -> &'static str {
        match self {
            ServiceType::ClusterIP => "ClusterIP",
            ServiceType::NodePort => "NodePort",
            ServiceType::LoadBalancer => "LoadBalancer",
        }
    }
}

impl TrafficPolicy {
    /// As Kubernetes writes it.
    pub fn as_str(self) -> &'static str {
        match self {
            TrafficPolicy::Cluster => "Cluster",
            TrafficPolicy::Local => "Local",
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::Cluster;

    fn cluster(client: &str) -> Cluster {
        let text = format!(
            "{{apiVersion: weir.dev/v1alpha1, kind: Cluster, metadata: {{name: shop}}, spec: {{listeners: {{client: {client}}}}}}}"
        );
        serde_yaml::from_str(&text).expect("a Cluster")
    }

    #[test]
    fn what_does_not_go_together_is_refused() {
        for (client, why) in [
            ("{expose: {loadBalancerClass: a/b}}", "type: LoadBalancer"),
            (
                "{expose: {type: NodePort, loadBalancerSourceRanges: [10.0.0.0/8]}}",
                "type: LoadBalancer",
            ),
            (
                "{expose: {externalTrafficPolicy: Local}}",
                "externalTrafficPolicy",
            ),
            (
                "{noAdvertise: true, expose: {advertise: a.example}}",
                "noAdvertise",
            ),
        ] {
            let refused = cluster(client).validate_cel().expect_err(client);
            assert!(refused.to_string().contains(why), "{refused}");
        }
        for client in [
            "{}",
            "{expose: {}}",
            "{noAdvertise: true, expose: {type: NodePort, externalTrafficPolicy: Local}}",
            "{expose: {type: LoadBalancer, loadBalancerClass: a/b, advertise: a.example}}",
        ] {
            cluster(client).validate_cel().expect(client);
        }
    }

    #[test]
    fn per_broker_is_accepted_only_where_it_is_advertised() {
        let check = |spec: &str| {
            let spec = spec.replace("EXPOSE", "expose: {type: LoadBalancer, perBroker: {}}");
            let text = format!(
                "{{apiVersion: weir.dev/v1, kind: Cluster, metadata: {{name: shop}}, spec: {spec}}}"
            );
            let cluster: Cluster = serde_yaml::from_str(&text).expect("a Cluster");
            cluster
                .validate_cel()
                .map_err(|refused| refused.to_string())
        };
        for (spec, why) in [
            ("{listeners: {mqtt: {EXPOSE}}}", "only to the client"),
            ("{listeners: {leafnode: {EXPOSE}}}", "only to the client"),
            ("{gateway: {EXPOSE}}", "only to the client"),
            (
                "{listeners: {client: {noAdvertise: true, EXPOSE}}}",
                "noAdvertise",
            ),
            (
                "{listeners: {client: {noAdvertise: true}, websocket: {EXPOSE}}}",
                "noAdvertise",
            ),
            (
                "{listeners: {client: {expose: {perBroker: {}}}}}",
                "perBroker.advertise",
            ),
        ] {
            let refused = check(spec).expect_err(spec);
            assert!(refused.contains(why), "{refused}");
        }
        for spec in [
            "{listeners: {client: {EXPOSE}, websocket: {EXPOSE}, mqtt: {expose: {}}}}",
            "{listeners: {client: {expose: {perBroker: {advertise: '{broker}.example:443'}}}}}",
        ] {
            check(spec).expect(spec);
        }
    }

    #[test]
    fn the_class_of_a_load_balancer_is_fixed() {
        let of = |class: &str| {
            let expose = format!("{{expose: {{type: LoadBalancer{class}}}}}");
            cluster(&expose)
        };
        let one = of(", loadBalancerClass: one");
        for other in [of(", loadBalancerClass: two"), of("")] {
            let refused = other.validate_cel_update(&one).expect_err("it is fixed");
            assert!(refused.to_string().contains("is immutable"), "{refused}");
        }
        one.validate_cel_update(&one).expect("nothing changed");
        let closed = cluster("{expose: {}}");
        closed.validate_cel_update(&one).expect("it is removed");
        one.validate_cel_update(&closed).expect("it is new");
    }

    #[test]
    fn what_is_advertised_has_a_port() {
        for (said, told, host) in [
            ("nats.example", "nats.example:4222", "nats.example"),
            ("nats.example:443", "nats.example:443", "nats.example"),
            ("\"[::1]\"", "[::1]:4222", "::1"),
            ("\"[::1]:443\"", "[::1]:443", "::1"),
        ] {
            let cluster = cluster(&format!("{{expose: {{advertise: {said}}}}}"));
            let expose = cluster.spec.listeners.client.expose.expect("it is there");
            assert_eq!(expose.advertised(4222).as_deref(), Some(told));
            assert_eq!(expose.advertised_host(), Some(host));
        }
    }
}
