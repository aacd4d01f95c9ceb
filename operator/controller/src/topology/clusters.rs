//! The parts of a Cluster that the topology controllers need: how to reach its brokers, its policies, and
//! whether it is being deleted.

use api::bridge::BridgePolicy;
use api::cluster::{MqttListener, NamespaceQuota};
use k8s_openapi::api::core::v1::ObjectReference;
use k8s_openapi::jiff::Timestamp;
use kube::Resource as _;
use kube::api::{ApiResource, DynamicObject, GroupVersionKind};
use reconcile::Brokers;
use reconcile::token_login::Issuers;
use serde_json::Value;

/// A Cluster as a dynamic object, so that only the relevant fields have to be parsed.
pub type ClusterObject = DynamicObject;

/// The client port of every broker.
const CLIENT_PORT: u16 = 4222;

#[derive(Clone, Debug, PartialEq)]
pub struct ClusterView {
    pub namespace: String,
    pub name: String,
    /// Whether the status has endpoints. The spec does not tell which listeners use TLS.
    pub is_served: bool,
    /// Whether client connections use TLS now, which can differ from the spec until brokers restart.
    pub encrypts: bool,
    /// The same for leafnode connections.
    pub encrypts_leafnodes: bool,
    /// Whether clients must present certificates.
    pub verifies: bool,
    /// The revisions of the certificates whose CAs are copied into Users' Secrets.
    pub certificate_revisions: Vec<String>,
    pub brokers: Brokers,
    /// The MQTT URL that brokers serve now.
    mqtt_url: Option<String>,
    /// The replica count of the accounts' MQTT streams, if the Cluster stores such streams.
    pub mqtt_replicas: Option<u16>,
    pub is_hibernated: bool,
    /// The Restore that the Cluster is bootstrapped from, until that has completed.
    pub awaited_restore: Option<String>,
    /// Whether the Cluster is part of a super-cluster, or was created to join one.
    pub shares_accounts: bool,
    /// Whether the Cluster is being deleted without deletion protection, so that its brokers will go too.
    pub is_deleted: bool,
    pub created: Option<Timestamp>,
    /// The value of the approval annotation.
    pub approvals: String,
    /// The other namespaces whose Accounts the Cluster allows.
    allowed_namespaces: Vec<String>,
    quotas: Value,
    overcommits_storage: bool,
    bridges: Value,
    token_login: Value,
    /// The Cluster's `status.unmanaged`.
    pub unmanaged: Value,
    /// The reference for Events about the Cluster.
    pub reference: ObjectReference,
}

impl ClusterView {
    /// The API resource of Clusters.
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
        let brokers = broker_count(object);
        let domain = spec["jetstream"]["domain"].as_str();
        let namespace = object.metadata.namespace.clone().unwrap_or_default();
        let name = object.metadata.name.clone().unwrap_or_default();
        let served = &object.data["status"]["endpoints"];
        ClusterView {
            namespace,
            name,
            is_served: served_url(object).is_some(),
            encrypts: served_url(object).is_some_and(|url| url.starts_with("tls:")),
            encrypts_leafnodes: served["leafnode"]
                .as_str()
                .is_some_and(|url| url.starts_with("tls:")),
            verifies: served["clientVerify"]
                .as_bool()
                .unwrap_or(tls["verify"] == true),
            certificate_revisions: certificate_revisions(object),
            brokers: Brokers {
                count: brokers,
                cluster: object.metadata.name.clone(),
                domain: domain.map(str::to_owned),
                tags: broker_tags(object),
                unique_tag: spec["jetstream"]["uniqueTag"].as_str().map(str::to_owned),
            },
            mqtt_replicas: mqtt
                .as_ref()
                .and_then(|mqtt| mqtt.local_replicas(brokers, domain)),
            mqtt_url: served["mqtt"].as_str().map(str::to_owned),
            awaited_restore: awaited_restore(object),
            is_hibernated: spec["hibernated"] == true,
            shares_accounts: spec["gateway"].is_object() || spec["keysFrom"].is_object(),
            is_deleted: object.metadata.deletion_timestamp.is_some()
                && spec["deletionProtection"] != true,
            bridges: spec["bridges"].clone(),
            token_login: spec["tokenLogin"].clone(),
            quotas: spec["namespaceQuotas"].clone(),
            overcommits_storage: spec["overcommitStorage"] == true,
            unmanaged: object.data["status"]["unmanaged"].clone(),
            reference: object.object_ref(&ClusterView::resource()),
            created: created.map(|time| time.0),
            approvals: approvals(object),
            allowed_namespaces: allowed
                .filter_map(Value::as_str)
                .map(str::to_owned)
                .collect(),
        }
    }

    /// Whether the Cluster allows Accounts of a namespace.
    pub fn allows(&self, namespace: &str) -> bool {
        let mut allowed = self.allowed_namespaces.iter();
        self.namespace == namespace || allowed.any(|name| name == "*" || name == namespace)
    }

    /// The Cluster's `namespace/name`.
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

    /// Whether Accounts must fit on the brokers. Those of a backup need not, or an overcommitted Cluster could not be restored.
    pub fn reserves_storage(&self) -> bool {
        !self.overcommits_storage && self.awaited_restore.is_none()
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

    /// The Cluster's policy for Bridges. A policy that cannot be parsed allows nothing.
    pub fn bridge_policy(&self) -> BridgePolicy {
        let read = serde_json::from_value::<Option<BridgePolicy>>(self.bridges.clone());
        let closed = BridgePolicy {
            allowed_destinations: Some(Vec::new()),
        };
        read.map_or(closed, Option::unwrap_or_default)
    }

    /// The MQTT URL inside Kubernetes, if that listener is enabled.
    pub fn mqtt_url(&self) -> Option<String> {
        self.mqtt_url.clone()
    }

    pub fn encrypts_mqtt(&self) -> bool {
        self.mqtt_url
            .as_ref()
            .is_some_and(|url| url.starts_with("mqtts:"))
    }

    /// The client URL inside Kubernetes, which points to the brokers' Service.
    pub fn url(&self) -> String {
        let scheme = if self.encrypts { "tls" } else { "nats" };
        format!(
            "{scheme}://{}.{}.svc:{CLIENT_PORT}",
            self.name, self.namespace
        )
    }
}

/// The number of brokers in the applied spec, so that a refused commit does not change the replicas of streams.
/// The status of 0.4.0 has only the members, and a new Cluster has only its spec.
fn broker_count(object: &ClusterObject) -> u16 {
    let spec = &object.data["spec"];
    let status = &object.data["status"];
    let pools = spec["pools"].as_array().into_iter().flatten().chain([spec]);
    let stated: u64 = pools.filter_map(|pool| pool["replicas"].as_u64()).sum();
    let members = status["members"].as_array().filter(|it| !it.is_empty());
    let listed = members.map(|members| members.len() as u64);
    let applied = status["desiredReplicas"].as_u64();
    u16::try_from(applied.or(listed).unwrap_or(stated)).unwrap_or(u16::MAX)
}

fn served_url(object: &ClusterObject) -> Option<&str> {
    object.data["status"]["endpoints"]["client"].as_str()
}

/// The tags of each broker that has a node. Until then it lacks those that come from the node's labels.
fn broker_tags(object: &ClusterObject) -> Vec<Vec<String>> {
    let members = object.data["status"]["members"].as_array();
    let placed = members.into_iter().flatten();
    let placed = placed.filter(|member| member["node"].is_string());
    placed
        .map(|member| serde_json::from_value(member["tags"].clone()).unwrap_or_default())
        .collect()
}

fn approvals(object: &ClusterObject) -> String {
    let given = kube::ResourceExt::annotations(object).get(api::APPROVE_ANNOTATION);
    given.cloned().unwrap_or_default()
}

fn awaited_restore(object: &ClusterObject) -> Option<String> {
    let name = object.data["spec"]["bootstrap"]["restoreRef"]["name"].as_str()?;
    let annotations = kube::ResourceExt::annotations(object);
    (!annotations.contains_key(api::backup::RESTORED_ANNOTATION)).then(|| name.to_owned())
}

fn certificate_revisions(object: &ClusterObject) -> Vec<String> {
    let used = object.data["status"]["certificates"].as_array();
    let used = used.into_iter().flatten();
    let of_users = used.filter(|one| {
        matches!(
            one["listener"].as_str(),
            Some("client" | "mqtt" | "leafnode")
        )
    });
    let revisions = of_users.filter_map(|one| one["revision"].as_str());
    revisions.map(str::to_owned).collect()
}

/// The fields of a Cluster whose changes trigger the reconciliation of dependent resources.
pub fn interest(object: &ClusterObject) -> Value {
    let conditions = object.data["status"]["conditions"].as_array();
    let ready = conditions.into_iter().flatten();
    let ready = ready.filter(|found| found["type"] == "Ready");
    let status: Vec<&Value> = ready.map(|found| &found["status"]).collect();
    serde_json::json!({
        "generation": object.metadata.generation,
        "deleted": object.metadata.deletion_timestamp.is_some(),
        "ready": status,
        "brokers": broker_count(object),
        "endpoints": object.data["status"]["endpoints"],
        "approvals": approvals(object),
        "restore": awaited_restore(object),
        "certificates": certificate_revisions(object),
    })
}
