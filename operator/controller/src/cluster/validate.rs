//! Validates a Cluster and converts it to a complete desired state. Pure.

use std::collections::{BTreeMap, BTreeSet};

use api::Reason;
use api::cluster::{Cluster, ClusterSpec, Endpoints, Storage};
use api::container::{Amount, Resources};
use jetstream::spread::{Location, NODE_TAG, ZONE_TAG};
use k8s_openapi::api::core::v1::{ResourceRequirements, Toleration};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use k8s_openapi::jiff::Timestamp;
use kube::{Resource, ResourceExt};
use reconcile::Bootstrap;

use super::addresses::Assigned;
use super::archive_keys::ArchiveKeys;
use super::certificates::{self, Certificates, Listener, Sources};
use super::dereference::Found;
use super::hold::Hold;
use super::links::{self, Login, Remote};
use super::maintenance::Window;
use super::storage_keys::StorageKeys;
use super::trouble::Trouble;
use super::{build, claim_settings, last_applied, memory_limit, monitor_login, volumes};
use crate::names;
use crate::pod::{Extensions, PodDefaults};

/// A cluster with more servers than this is assumed to be a mistake.
const MAX_SERVERS: u16 = 64;

/// The desired state of a Cluster, from which all its objects are built.
#[derive(Clone, Debug)]
pub struct ValidCluster {
    pub name: String,
    pub namespace: String,
    pub owner: OwnerReference,
    pub image: String,
    /// Why `image` is still that of the running brokers, and not the desired one.
    pub postponed_update: Option<String>,
    /// What stays as it was last applied.
    pub hold: Hold,
    /// The pods mount the UID of their volume claim.
    pub passes_volume_id: bool,
    /// The installation's pod settings, with the pull Secrets that this Cluster's pods get.
    pub pod_defaults: PodDefaults,
    pub extensions: Extensions,
    pub pools: Vec<ValidPool>,
    pub bootstrap: Bootstrap,
    pub certificates: Certificates,
    /// The keys with which servers encrypt their stored data.
    pub storage_keys: Option<StorageKeys>,
    /// The archive credentials. `None` if there is no archive, or if the nodes' role grants access.
    pub archive_keys: Option<ArchiveKeys>,
    /// The approvals in the Cluster's annotation that are meant for the brokers' archive.
    pub archive_approvals: Vec<String>,
    pub remotes: Vec<Remote>,
    pub gateway_login: Option<Login>,
    pub logins: reconcile::logins::Logins,
    pub token_login: super::token_login::TokenLogin,
    /// The namespaces whose Bridge pods the NetworkPolicy admits.
    pub bridge_namespaces: Vec<String>,
    /// The token that the monitoring port requires, if any.
    pub monitor_token: Option<reconcile::Secret>,
    /// The maintenance windows. If there are none, servers may be restarted at any time.
    pub windows: Vec<Window>,
    /// The StatefulSets of removed pools, which have no servers left.
    pub leftover: Vec<String>,
    /// The Cluster's spec, for the settings that apply to all servers.
    pub spec: ClusterSpec,
    /// The endpoints from the previous status.
    pub endpoints: Endpoints,
    /// What the addresses of single brokers follow from.
    pub assigned: Assigned,
    /// The state of a forced recovery, from the stored status.
    pub recovery: super::recovery::State,
    /// The default of `listeners.mqtt.waitForStreams`.
    pub mqtt_waits_by_default: bool,
    /// The node of each server.
    pub nodes: BTreeMap<String, String>,
    /// Labels of each server's node.
    pub node_labels: BTreeMap<String, BTreeMap<String, String>>,
}

/// A group of servers with identical settings.
#[derive(Clone, Debug)]
pub struct ValidPool {
    pub name: String,
    pub stateful_set: String,
    /// The number of servers in the spec.
    pub replicas: u16,
    pub tags: Vec<String>,
    pub node_selector: BTreeMap<String, String>,
    pub tolerations: Vec<Toleration>,
    pub resources: ResourceRequirements,
    pub storage: Storage,
    /// The smallest capacity among the servers' volumes, and at most the size in the spec.
    pub volume: api::Quantity,
    /// The size in the claim template, which is immutable once the StatefulSet exists.
    pub template_size: String,
    /// The annotations in the claim template, which are immutable too.
    pub template_annotations: Option<BTreeMap<String, String>>,
}

/// Why a Cluster cannot be reconciled as specified.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Invalid {
    #[error("Secret {name} does not exist; create it with {entries}, or remove {field}")]
    NoSecret {
        name: String,
        entries: &'static str,
        field: &'static str,
    },
    #[error("Secret {name} has no entry {key}, which {field} requires; add it")]
    NoEntry {
        name: String,
        key: &'static str,
        field: &'static str,
    },
    #[error("Secret {name}, referenced by {field}: {why}; reissue the certificate")]
    NoCertificate {
        name: String,
        field: &'static str,
        why: String,
    },
    #[error("{field}.issuerRef requires cert-manager: {why}; or set {field}.secretName instead")]
    NoCertManager { field: &'static str, why: String },
    #[error("cert-manager has not issued Certificate {name}: {why}")]
    NotIssued {
        name: String,
        why: String,
        /// Whether the issuance has failed.
        has_failed: bool,
    },
    #[error(
        "the issuer in {field} does not provide ca.crt, which is needed to verify certificates; use a CA or \
         Vault issuer, or secretName"
    )]
    NoAuthority { field: &'static str },
    #[error("the spec produces an invalid broker configuration: {0}")]
    Settings(String),
    #[error("configOverrides: {0}")]
    Config(String),
    #[error("{field} {value:?} is not a valid quantity; use a value such as 500m, 2 or 1Gi")]
    NoAmount { field: String, value: String },
    #[error("the cluster would have {0} brokers; the maximum is {MAX_SERVERS}")]
    TooMany(u16),
    #[error(
        "update.maintenanceWindows: {0} is not a valid window; use a start such as 22:30 and a duration of at \
         most 24h"
    )]
    NoWindow(String),
    #[error(
        "listeners.mqtt.streamReplicas is {replicas}, but the cluster would have {brokers} brokers; lower it, or \
         add brokers"
    )]
    MqttReplicas { replicas: u16, brokers: u16 },
    #[error("{0}")]
    Field(String),
    #[error("duplicate pool name {0}; pool names must be unique")]
    SamePool(String),
    #[error(
        "StatefulSet {0} still has brokers, but its pool was removed from the spec; add the pool back with \
         replicas: 0 and remove it once its pods are gone"
    )]
    PoolInUse(String),
}

impl Invalid {
    /// The reason for conditions and Events.
    pub fn reason(&self) -> Reason {
        match self {
            Invalid::NoSecret { .. } => Reason::SecretNotFound,
            Invalid::NoEntry { .. } | Invalid::NoAuthority { .. } => Reason::SecretIncomplete,
            Invalid::NoCertManager { .. } => Reason::CertManagerNotAvailable,
            Invalid::NotIssued { .. } => Reason::CertificateNotReady,
            Invalid::NoCertificate { .. } => Reason::CertificateUnusable,
            Invalid::NoAmount { .. }
            | Invalid::NoWindow(_)
            | Invalid::Field(_)
            | Invalid::TooMany(_)
            | Invalid::MqttReplicas { .. }
            | Invalid::SamePool(_) => Reason::InvalidSpec,
            Invalid::Settings(_) | Invalid::Config(_) => Reason::InvalidConfig,
            Invalid::PoolInUse(_) => Reason::PoolInUse,
        }
    }

    /// Whether the problem may resolve without a user's action.
    pub fn is_transient(&self) -> bool {
        matches!(
            self,
            Invalid::NotIssued {
                has_failed: false,
                ..
            }
        )
    }
}

/// Validates a Cluster and builds its desired state.
///
/// # Errors
/// If the spec, or an object that it refers to, is invalid.
pub fn validate(
    cluster: &Cluster,
    found: &Found,
    default_image: &str,
) -> Result<ValidCluster, Invalid> {
    let spec = &cluster.spec;
    let name = cluster.name_any();
    let pools = pools(spec, &name, found)?;
    check_mqtt(spec, pools.iter().map(|pool| pool.replicas).sum())?;
    let sources = Sources {
        secrets: &found.tls,
        issuance: &found.issuance,
        kept: &found.kept_tls,
    };
    let status = cluster.status.as_ref();
    let template = spec.pod_template.clone().unwrap_or_default();
    let mut valid = ValidCluster {
        pod_defaults: pod_defaults(spec, found, default_image),
        extensions: Extensions::parse(&template.extensions).map_err(Invalid::Field)?,
        namespace: cluster.namespace().unwrap_or_default(),
        owner: cluster.controller_owner_ref(&()).unwrap_or_default(),
        image: spec
            .image
            .clone()
            .unwrap_or_else(|| default_image.to_owned()),
        postponed_update: None,
        hold: Hold::default(),
        passes_volume_id: true,
        leftover: leftover(&pools, found)?,
        pools,
        bootstrap: found.bootstrap.clone(),
        certificates: certificates::choose(&name, spec, sources)?,
        storage_keys: storage_keys(spec, found)?,
        archive_keys: archive_keys(spec, found)?,
        archive_approvals: archive_approvals(cluster),
        remotes: links::remotes(cluster, found),
        gateway_login: links::gateway_login(spec, found)?,
        logins: found.logins.clone(),
        token_login: found.token_login.clone(),
        bridge_namespaces: found.bridge_namespaces.iter().cloned().collect(),
        monitor_token: monitor_login::required(spec, found),
        windows: windows(spec)?,
        spec: spec.clone(),
        endpoints: status
            .and_then(|status| status.endpoints.clone())
            .unwrap_or_default(),
        assigned: found.assigned.clone(),
        recovery: super::recovery::State::of(status),
        mqtt_waits_by_default: status.is_some_and(|it| it.mqtt_waits_by_default),
        nodes: found.nodes.clone(),
        node_labels: found.labels_by_server(),
        name,
    };
    if valid.endpoints.client.starts_with("tls:") {
        valid.certificates.keep_outgoing(spec, &found.kept_tls);
    }
    build::check_extensions(&valid).map_err(Invalid::Field)?;
    claim_settings::check(&valid.pools, found).map_err(Invalid::Field)?;
    last_applied::check(&valid, found)?;
    Ok(valid)
}

/// A Cluster that runs the default image inherits the operator's pull Secrets, but is not restarted just to get them.
fn pod_defaults(spec: &ClusterSpec, found: &Found, default_image: &str) -> PodDefaults {
    let sets = found.stateful_sets.values();
    let mut templates = sets.filter_map(|set| set.spec.as_ref()?.template.spec.as_ref());
    let runs_without = templates.any(|pod| {
        let image = pod
            .containers
            .first()
            .and_then(|main| main.image.as_deref());
        pod.image_pull_secrets.is_none() && image == Some(default_image)
    });
    let mut troubles = found.pods.values().filter_map(Trouble::of);
    let needs_them = !runs_without || troubles.any(|one| matches!(one, Trouble::NoImage(_)));
    let mut defaults = found.pod_defaults.clone();
    if spec.image.is_some() || !spec.image_pull_secrets.is_empty() || !needs_them {
        defaults.pull_secrets.clone_from(&spec.image_pull_secrets);
    }
    defaults
}

fn check_mqtt(spec: &ClusterSpec, brokers: u16) -> Result<(), Invalid> {
    let domain = spec.jetstream.domain.as_deref();
    let mqtt = spec.listeners.mqtt.as_ref();
    match mqtt.and_then(|mqtt| mqtt.local_replicas(brokers, domain)) {
        Some(replicas) if replicas > brokers => Err(Invalid::MqttReplicas { replicas, brokers }),
        _ => Ok(()),
    }
}

fn storage_keys(spec: &ClusterSpec, found: &Found) -> Result<Option<StorageKeys>, Invalid> {
    let field = "jetstream.encryption";
    let Some(encryption) = &spec.jetstream.encryption else {
        return Ok(None);
    };
    let name = encryption.secret_name.clone();
    match &found.storage_keys {
        None => Err(Invalid::NoSecret {
            name,
            entries: "the encryption key in the entry key",
            field,
        }),
        Some(keys) if keys.key.expose().is_empty() => Err(Invalid::NoEntry {
            name,
            key: "key",
            field,
        }),
        Some(keys) => Ok(Some(keys.clone())),
    }
}

fn archive_keys(spec: &ClusterSpec, found: &Found) -> Result<Option<ArchiveKeys>, Invalid> {
    let field = "jetstream.archive";
    let archive = spec.jetstream.archive.as_ref();
    let Some(name) = archive.and_then(|archive| archive.secret_name.clone()) else {
        return Ok(None);
    };
    let Some(keys) = &found.archive_keys else {
        let entries = "accessKeyId and secretAccessKey";
        return Err(Invalid::NoSecret {
            name,
            entries,
            field,
        });
    };
    let missing = match keys {
        keys if keys.id.is_empty() => "accessKeyId",
        keys if keys.secret.expose().is_empty() => "secretAccessKey",
        keys => return Ok(Some(keys.clone())),
    };
    Err(Invalid::NoEntry {
        name,
        key: missing,
        field,
    })
}

fn windows(spec: &ClusterSpec) -> Result<Vec<Window>, Invalid> {
    let configured = spec.update.maintenance_windows.iter();
    configured
        .map(|configured| {
            let window = Window::new(configured);
            window.ok_or_else(|| {
                Invalid::NoWindow(format!("{} for {}", configured.start, configured.duration))
            })
        })
        .collect()
}

fn pools(spec: &ClusterSpec, cluster: &str, found: &Found) -> Result<Vec<ValidPool>, Invalid> {
    let base = spec.resources.clone().unwrap_or_else(Resources::least);
    let mut pools = vec![ValidPool {
        name: names::DEFAULT_POOL.to_owned(),
        stateful_set: cluster.to_owned(),
        replicas: spec.replicas,
        tags: Vec::new(),
        node_selector: spec.node_selector.clone(),
        tolerations: spec.tolerations.clone(),
        resources: requirements(&base)?,
        template_size: template_size(found, cluster, &spec.storage),
        template_annotations: claim_settings::template_annotations(found, cluster, &spec.storage),
        volume: volumes::least(&found.claims, cluster, spec.replicas, spec.storage.size),
        storage: spec.storage.clone(),
    }];
    let mut seen = BTreeSet::from([names::DEFAULT_POOL]);
    for pool in &spec.pools {
        if !seen.insert(&pool.name) {
            return Err(Invalid::SamePool(pool.name.clone()));
        }
        let stateful_set = names::stateful_set(cluster, &pool.name);
        let storage = pool.storage.clone().unwrap_or_else(|| spec.storage.clone());
        pools.push(ValidPool {
            name: pool.name.clone(),
            replicas: pool.replicas,
            tags: pool.tags.clone(),
            node_selector: pool
                .node_selector
                .clone()
                .unwrap_or_else(|| spec.node_selector.clone()),
            tolerations: pool
                .tolerations
                .clone()
                .unwrap_or_else(|| spec.tolerations.clone()),
            resources: requirements(pool.resources.as_ref().unwrap_or(&base))?,
            template_size: template_size(found, &stateful_set, &storage),
            template_annotations: claim_settings::template_annotations(
                found,
                &stateful_set,
                &storage,
            ),
            volume: volumes::least(&found.claims, &stateful_set, pool.replicas, storage.size),
            storage,
            stateful_set,
        });
    }
    let servers: u16 = pools.iter().map(|pool| pool.replicas).sum();
    if servers > MAX_SERVERS {
        return Err(Invalid::TooMany(servers));
    }
    memory_limit::complete(spec, found, &mut pools);
    Ok(pools)
}

fn leftover(pools: &[ValidPool], found: &Found) -> Result<Vec<String>, Invalid> {
    let desired: Vec<&str> = pools
        .iter()
        .map(|pool| pool.stateful_set.as_str())
        .collect();
    let mut empty = Vec::new();
    for (name, has_servers) in found.leftover(&desired) {
        if has_servers {
            return Err(Invalid::PoolInUse(name.to_owned()));
        }
        empty.push(name.to_owned());
    }
    Ok(empty)
}

fn template_size(found: &Found, stateful_set: &str, storage: &Storage) -> String {
    found
        .template_size(stateful_set)
        .unwrap_or_else(|| storage.size.to_string())
}

fn requirements(resources: &Resources) -> Result<ResourceRequirements, Invalid> {
    Ok(ResourceRequirements {
        requests: amounts("resources.requests", &resources.requests)?,
        limits: amounts("resources.limits", &resources.limits)?,
        ..ResourceRequirements::default()
    })
}

fn amounts(
    field: &str,
    amounts: &BTreeMap<String, Amount>,
) -> Result<Option<BTreeMap<String, Quantity>>, Invalid> {
    let mut checked = BTreeMap::new();
    for (name, amount) in amounts {
        let text = amount.to_string();
        if api::quantity_value(&text).is_none() {
            return Err(Invalid::NoAmount {
                field: format!("{field}.{name}"),
                value: text,
            });
        }
        checked.insert(name.clone(), Quantity(text));
    }
    Ok((!checked.is_empty()).then_some(checked))
}

fn archive_approvals(cluster: &Cluster) -> Vec<String> {
    super::approval::given(cluster)
        .filter(|it| it.starts_with("archive-"))
        .map(str::to_owned)
        .collect()
}

impl ValidCluster {
    /// Whether a restart would wait for a maintenance window or for the user. A forced recovery waits for neither.
    pub fn postpones_restarts(&self, now: Timestamp) -> bool {
        let is_manual = self.spec.update.strategy == api::cluster::UpdateStrategy::Manual;
        let is_open = super::maintenance::is_open(&self.windows, now);
        let awaits_approval = self.hold.awaited_approval.is_some();
        (is_manual || !is_open || awaits_approval) && !self.recovery.is_rebuilding()
    }

    /// Chooses the defaults of a Cluster that was never reconciled. Only the operator's own image is known to accept them.
    pub fn with_initial_defaults(mut self, cluster: &Cluster, own_image: &str) -> Self {
        let is_new = cluster
            .status
            .as_ref()
            .is_none_or(|it| it.operator_key.is_none());
        self.mqtt_waits_by_default |= is_new && self.image == own_image;
        self
    }

    /// The zone of a server's node.
    pub fn zone(&self, server: &str) -> Option<&String> {
        let zone = self.node_labels.get(server)?.get(names::ZONE_LABEL);
        zone.filter(|zone| !zone.is_empty())
    }

    /// A server's tags: those of all servers, of its pool, and from its node's labels. Tags for its zone and node follow, unless
    /// the others already include them.
    pub fn tags(&self, pool: &ValidPool, server: &str) -> Vec<String> {
        let configured = self.spec.server_tags.clone().unwrap_or_default();
        let labels = self.node_labels.get(server);
        let of_node = configured
            .from_node_labels
            .iter()
            .filter_map(|(tag, label)| {
                let value = labels?.get(label).filter(|value| !value.is_empty())?;
                Some(format!("{tag}:{value}"))
            });
        let all = configured
            .fixed
            .iter()
            .chain(&pool.tags)
            .cloned()
            .chain(of_node);
        let mut tags: Vec<String> = Vec::new();
        for tag in all {
            if !tags.contains(&tag) {
                tags.push(tag);
            }
        }
        let named = Location::of(&tags);
        let zone = self.zone(server).filter(|_| named.zone.is_none());
        let node = self.nodes.get(server).filter(|_| named.node.is_none());
        tags.extend(zone.map(|zone| format!("{ZONE_TAG}{zone}")));
        tags.extend(node.map(|node| format!("{NODE_TAG}{node}")));
        tags
    }

    /// The client URL inside Kubernetes.
    pub fn client_url(&self) -> String {
        let (name, namespace) = (&self.name, &self.namespace);
        self.client_url_at(&format!("{name}.{namespace}.svc"))
    }

    /// The client URL that brokers serve according to the previous status. Its scheme lags behind a change of the spec.
    pub fn served_client_url(&self) -> String {
        let Some((scheme, _)) = self.endpoints.client.split_once(':') else {
            return self.client_url();
        };
        let host = self.service_host(&self.name);
        format!("{scheme}://{host}:{}", names::CLIENT_PORT)
    }

    /// The client URL for a given host.
    pub fn client_url_at(&self, host: &str) -> String {
        self.url(Listener::Client, host, names::CLIENT_PORT)
    }

    /// The URL of a listener that does not use WebSocket.
    pub fn url(&self, listener: Listener, host: &str, port: i32) -> String {
        let scheme = match listener.has_tls(&self.spec) {
            true => "tls",
            false => "nats",
        };
        format!("{scheme}://{host}:{port}")
    }

    /// The DNS name of one of the Cluster's Services.
    pub fn service_host(&self, service: &str) -> String {
        format!("{service}.{}.svc", self.namespace)
    }

    /// The WebSocket URL inside Kubernetes, if that listener is enabled.
    pub fn websocket_url(&self) -> Option<String> {
        self.spec.listeners.websocket.as_ref()?;
        let host = format!("{}.{}.svc", self.websocket_service(), self.namespace);
        Some(self.websocket_url_at(&host))
    }

    /// The WebSocket URL for a given host.
    pub fn websocket_url_at(&self, host: &str) -> String {
        let scheme = match Listener::WebSocket.has_tls(&self.spec) {
            true => "wss",
            false => "ws",
        };
        format!("{scheme}://{host}:{}", names::WEBSOCKET_PORT)
    }

    /// The name of the Service for WebSocket clients.
    pub fn websocket_service(&self) -> String {
        match self.has_websocket_service() {
            true => names::websocket_service(&self.name),
            false => self.name.clone(),
        }
    }

    /// Whether WebSocket clients have a separate Service.
    pub fn has_websocket_service(&self) -> bool {
        let websocket = self.spec.listeners.websocket.as_ref();
        websocket.is_some_and(|websocket| websocket.expose.is_some())
    }
}
