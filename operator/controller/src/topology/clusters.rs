//! What topology needs to know about Clusters: where their brokers are, and whether they stay.

use api::bridge::BridgePolicy;
use api::cluster::{MqttListener, NamespaceQuota};
use k8s_openapi::api::core::v1::ObjectReference;
use k8s_openapi::jiff::Timestamp;
use kube::Resource as _;
use kube::api::{ApiResource, DynamicObject, GroupVersionKind};
use reconcile::token_login::Issuers;
use serde_json::Value;

use crate::names;

/// A Cluster, read only as far as it matters here.
pub type ClusterObject = DynamicObject;

/// Clients' port of every broker.
const CLIENT_PORT: u16 = 4222;

#[derive(Clone, Debug, PartialEq)]
pub struct ClusterView {
    pub namespace: String,
    pub name: String,
    /// Whether connections of clients are encrypted.
    pub encrypts: bool,
    /// Whether clients must show certificates.
    pub verifies: bool,
    /// Changes with the certificates whose CAs Users' Secrets carry.
    pub certificate_revisions: Vec<String>,
    mqtt: Option<MqttListener>,
    /// Replicas of the accounts' MQTT streams, if it stores such streams.
    pub mqtt_replicas: Option<u16>,
    pub is_hibernated: bool,
    /// The Restore that it is bootstrapped from, until that has completed.
    pub awaited_restore: Option<String>,
    /// Whether it is, or was created to be, part of a super-cluster.
    pub shares_accounts: bool,
    /// Whether its brokers go with it.
    pub is_deleted: bool,
    pub created: Option<Timestamp>,
    /// Other namespaces whose accounts it takes.
    allowed_namespaces: Vec<String>,
    quotas: Value,
    bridges: Value,
    token_login: Value,
    /// Its `status.unmanaged`.
    pub unmanaged: Value,
    /// For Events.
    pub reference: ObjectReference,
}

impl ClusterView {
    /// How Clusters are asked for.
    pub fn resource() -> ApiResource {
        let kind = GroupVersionKind::gvk(api::GROUP, api::VERSION, "Cluster");
        ApiResource::from_gvk(&kind)
    }

    pub fn of(object: &ClusterObject) -> ClusterView {
        let spec = &object.data["spec"];
        let tls = &spec["listeners"]["client"]["tls"];
        let allowed = spec["allowedNamespaces"].as_array().into_iter().flatten();
        let created = object.metadata.creation_timestamp.as_ref();
        // The Cluster itself reports a listener that cannot be read.
        let mqtt = serde_json::from_value::<MqttListener>(spec["listeners"]["mqtt"].clone()).ok();
        let pools = spec["pools"].as_array().into_iter().flatten().chain([spec]);
        let brokers: u64 = pools.filter_map(|pool| pool["replicas"].as_u64()).sum();
        let brokers = u16::try_from(brokers).unwrap_or(u16::MAX);
        let domain = spec["jetstream"]["domain"].as_str();
        ClusterView {
            namespace: object.metadata.namespace.clone().unwrap_or_default(),
            name: object.metadata.name.clone().unwrap_or_default(),
            encrypts: tls.is_object(),
            verifies: tls["verify"] == true,
            certificate_revisions: certificate_revisions(object),
            mqtt_replicas: mqtt
                .as_ref()
                .and_then(|mqtt| mqtt.local_replicas(brokers, domain)),
            mqtt,
            awaited_restore: awaited_restore(object),
            is_hibernated: spec["hibernated"] == true,
            shares_accounts: spec["gateway"].is_object() || spec["keysFrom"].is_object(),
            is_deleted: object.metadata.deletion_timestamp.is_some()
                && spec["deletionProtection"] != true,
            bridges: spec["bridges"].clone(),
            token_login: spec["tokenLogin"].clone(),
            quotas: spec["namespaceQuotas"].clone(),
            unmanaged: object.data["status"]["unmanaged"].clone(),
            reference: object.object_ref(&ClusterView::resource()),
            created: created.map(|time| time.0),
            allowed_namespaces: allowed
                .filter_map(Value::as_str)
                .map(str::to_owned)
                .collect(),
        }
    }

    /// Whether accounts of a namespace may be on its brokers.
    pub fn allows(&self, namespace: &str) -> bool {
        let mut allowed = self.allowed_namespaces.iter();
        self.namespace == namespace || allowed.any(|name| name == "*" || name == namespace)
    }

    /// As `namespace/name`.
    pub fn id(&self) -> String {
        format!("{}/{}", self.namespace, self.name)
    }

    /// The quota for a namespace's Accounts.
    pub fn quota(&self, namespace: &str) -> Option<NamespaceQuota> {
        let quotas = self.quotas.as_array()?;
        let named = |name: &str| quotas.iter().find(|quota| quota["namespace"] == name);
        let default = named("*").filter(|_| namespace != self.namespace);
        // The Cluster itself reports a quota that cannot be read.
        serde_json::from_value(named(namespace).or(default)?.clone()).ok()
    }

    pub fn issuers(&self) -> Issuers {
        Issuers {
            namespace: self.namespace.clone(),
            cluster: self.name.clone(),
            // The Cluster itself reports a spec that cannot be read.
            spec: serde_json::from_value(self.token_login.clone()).unwrap_or_default(),
            is_on_kubernetes: true,
        }
    }

    /// A policy that cannot be read allows nothing.
    pub fn bridge_policy(&self) -> BridgePolicy {
        let read = serde_json::from_value::<Option<BridgePolicy>>(self.bridges.clone());
        let closed = BridgePolicy {
            allowed_destinations: Some(Vec::new()),
        };
        read.map_or(closed, Option::unwrap_or_default)
    }

    /// Where MQTT clients of this Kubernetes cluster connect, if they may.
    pub fn mqtt_url(&self) -> Option<String> {
        let host = format!("{}.{}.svc", names::mqtt_service(&self.name), self.namespace);
        Some(names::mqtt_url(self.mqtt.as_ref()?, &host))
    }

    pub fn encrypts_mqtt(&self) -> bool {
        self.mqtt.as_ref().is_some_and(|mqtt| mqtt.tls.is_some())
    }

    /// Where clients of this Kubernetes cluster connect: the Service of the brokers.
    pub fn url(&self) -> String {
        let scheme = if self.encrypts { "tls" } else { "nats" };
        format!(
            "{scheme}://{}.{}.svc:{CLIENT_PORT}",
            self.name, self.namespace
        )
    }
}

fn awaited_restore(object: &ClusterObject) -> Option<String> {
    let name = object.data["spec"]["bootstrap"]["restoreRef"]["name"].as_str()?;
    let annotations = kube::ResourceExt::annotations(object);
    (!annotations.contains_key(api::backup::RESTORED_ANNOTATION)).then(|| name.to_owned())
}

fn certificate_revisions(object: &ClusterObject) -> Vec<String> {
    let used = object.data["status"]["certificates"].as_array();
    let used = used.into_iter().flatten();
    let of_users = used.filter(|one| one["listener"] == "client" || one["listener"] == "mqtt");
    let revisions = of_users.filter_map(|one| one["revision"].as_str());
    revisions.map(str::to_owned).collect()
}

/// What of a Cluster is of interest to those who wait for it.
pub fn interest(object: &ClusterObject) -> Value {
    let conditions = object.data["status"]["conditions"].as_array();
    let ready = conditions.into_iter().flatten();
    let ready = ready.filter(|found| found["type"] == "Ready");
    let status: Vec<&Value> = ready.map(|found| &found["status"]).collect();
    serde_json::json!({
        "generation": object.metadata.generation,
        "deleted": object.metadata.deletion_timestamp.is_some(),
        "ready": status,
        "restore": awaited_restore(object),
        "certificates": certificate_revisions(object),
    })
}
