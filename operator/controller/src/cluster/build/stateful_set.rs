//! The StatefulSet of one pool.

use std::collections::BTreeMap;

use api::container::PullPolicy;
use k8s_openapi::api::apps::v1::{
    StatefulSet, StatefulSetPersistentVolumeClaimRetentionPolicy, StatefulSetSpec,
    StatefulSetUpdateStrategy,
};
use k8s_openapi::api::core::v1::{
    Container, ContainerPort, EnvVar, EnvVarSource, KeyToPath, Lifecycle, LifecycleHandler,
    ObjectFieldSelector, PersistentVolumeClaim, PersistentVolumeClaimSpec, PodSpec,
    PodTemplateSpec, SecretVolumeSource, SleepAction, Volume, VolumeMount,
    VolumeResourceRequirements,
};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{LabelSelector, ObjectMeta};

use super::super::certificates::Listener;
use super::super::claim_template;
use super::super::monitor_login::FORMER_LIVENESS_PAGE;
use super::super::scale::SERVERS_ANNOTATION;
use super::super::validate::{ValidCluster, ValidPool};
use super::{metadata, placement, volume_id};
use crate::difference::hash;
use crate::names;
use crate::pod::{self, port, probe};

/// On pods: a hash of the ServiceAccount's annotations. Workload identity webhooks read those only when a pod is created.
const IDENTITY_ANNOTATION: &str = "weir.dev/service-account";
const GRACE_PERIOD_S: u16 = 60;
/// The preStop delay, during which new connections stop arriving before the server is signalled.
const PRE_STOP_S: i64 = 2;

pub fn stateful_set(cluster: &ValidCluster, pool: &ValidPool, servers: u16) -> StatefulSet {
    let labels = names::pool_selector(&cluster.name, &pool.name);
    let mut metadata = metadata::owned(cluster, &pool.stateful_set);
    let pool_label = (names::POOL_LABEL.to_owned(), pool.name.clone());
    metadata.labels.get_or_insert_default().extend([pool_label]);
    let noted = (SERVERS_ANNOTATION.to_owned(), servers.to_string());
    metadata.annotations = Some(BTreeMap::from([noted]));
    let replicas = match cluster.spec.hibernated {
        true => 0,
        false => servers,
    };
    StatefulSet {
        metadata,
        spec: Some(StatefulSetSpec {
            replicas: Some(i32::from(replicas)),
            service_name: Some(names::servers_service(&cluster.name)),
            // Start all pods at once, because none becomes ready until a majority is running.
            pod_management_policy: Some("Parallel".to_owned()),
            // The operator knows when a server can be restarted; Kubernetes does not.
            update_strategy: Some(StatefulSetUpdateStrategy {
                type_: Some("OnDelete".to_owned()),
                ..StatefulSetUpdateStrategy::default()
            }),
            persistent_volume_claim_retention_policy: Some(retention()),
            selector: LabelSelector {
                match_labels: Some(labels),
                ..LabelSelector::default()
            },
            template: template(cluster, pool),
            volume_claim_templates: Some(vec![claim(cluster, pool)]),
            ..StatefulSetSpec::default()
        }),
        ..StatefulSet::default()
    }
}

/// Retains PVCs, so that deleting the StatefulSet or hibernating loses no data. The operator deletes PVCs itself.
fn retention() -> StatefulSetPersistentVolumeClaimRetentionPolicy {
    StatefulSetPersistentVolumeClaimRetentionPolicy {
        when_deleted: Some("Retain".to_owned()),
        when_scaled: Some("Retain".to_owned()),
    }
}

fn claim(cluster: &ValidCluster, pool: &ValidPool) -> PersistentVolumeClaim {
    let size = Quantity(pool.template_size.clone());
    // `claim_settings::check` has already reported any error.
    let given = claim_template::parse(&pool.storage).unwrap_or_default();
    let mut labels = given.metadata.labels.unwrap_or_default();
    labels.extend(names::pool_selector(&cluster.name, &pool.name));
    let spec = given.spec.unwrap_or_default();
    let access_modes = spec.access_modes.and_then(some);
    PersistentVolumeClaim {
        metadata: ObjectMeta {
            name: Some(names::DATA_VOLUME.to_owned()),
            labels: Some(labels),
            annotations: pool.template_annotations.clone(),
            ..ObjectMeta::default()
        },
        spec: Some(PersistentVolumeClaimSpec {
            access_modes: access_modes.or_else(|| Some(vec!["ReadWriteOnce".to_owned()])),
            selector: spec.selector,
            volume_attributes_class_name: spec.volume_attributes_class_name,
            storage_class_name: pool.storage.class_name.clone(),
            resources: Some(VolumeResourceRequirements {
                requests: Some(BTreeMap::from([("storage".to_owned(), size)])),
                ..VolumeResourceRequirements::default()
            }),
            ..PersistentVolumeClaimSpec::default()
        }),
        ..PersistentVolumeClaim::default()
    }
}

/// The pod template of a pool: the last applied one while that must stay.
pub fn template(cluster: &ValidCluster, pool: &ValidPool) -> PodTemplateSpec {
    if let Some(applied) = cluster.hold.templates.get(&pool.name) {
        return applied.clone();
    }
    let more = cluster.spec.pod_template.clone().unwrap_or_default();
    let mut all_labels = more.labels;
    all_labels.extend(names::pool_selector(&cluster.name, &pool.name));
    let mut annotations = more.annotations;
    if !more.service_account_annotations.is_empty() {
        let identity = hash(&more.service_account_annotations);
        annotations.insert(IDENTITY_ANNOTATION.to_owned(), identity);
    }
    let mut pod = pod(cluster, pool);
    // `check_extensions` has already reported any error.
    placement::apply(cluster, &mut pod).ok();
    cluster.extensions.apply(&mut pod).ok();
    PodTemplateSpec {
        metadata: Some(ObjectMeta {
            labels: Some(all_labels),
            annotations: Some(annotations).filter(|annotations| !annotations.is_empty()),
            ..ObjectMeta::default()
        }),
        spec: Some(pod),
    }
}

/// Fails if `podTemplate` has invalid scheduling rules, or uses a name or path that the operator also uses.
pub fn check_extensions(cluster: &ValidCluster) -> Result<(), String> {
    let Some(pool) = cluster.pools.first() else {
        return Ok(());
    };
    let mut pod = pod(cluster, pool);
    // The StatefulSet controller adds the data volume.
    pod.volumes.get_or_insert_default().push(Volume {
        name: names::DATA_VOLUME.to_owned(),
        ..Volume::default()
    });
    placement::apply(cluster, &mut pod)?;
    cluster.extensions.apply(&mut pod)
}

/// A broker's pod without its placement and the user's extensions.
fn pod(cluster: &ValidCluster, pool: &ValidPool) -> PodSpec {
    let more = cluster.spec.pod_template.clone().unwrap_or_default();
    let grace = more
        .termination_grace_period_seconds
        .unwrap_or(GRACE_PERIOD_S);
    let mut pod = PodSpec {
        service_account_name: Some(cluster.name.clone()),
        automount_service_account_token: Some(false),
        enable_service_links: Some(false),
        image_pull_secrets: cluster.pod_defaults.pull_secrets(),
        priority_class_name: more.priority_class_name.clone(),
        termination_grace_period_seconds: Some(i64::from(grace)),
        node_selector: Some(pool.node_selector.clone()).filter(|labels| !labels.is_empty()),
        tolerations: some(pool.tolerations.clone()),
        security_context: Some(cluster.pod_defaults.security_context()),
        containers: vec![container(cluster, pool)],
        volumes: Some(volumes(cluster)),
        ..PodSpec::default()
    };
    if cluster.passes_volume_id {
        volume_id::mount(&mut pod);
    }
    pod
}

fn container(cluster: &ValidCluster, pool: &ValidPool) -> Container {
    let config = cluster.hold.files.slot.argument();
    // Brokers before 0.5.0 are not restarted only to change the probe.
    let liveness_page = match cluster.passes_volume_id {
        true => "/healthz?js-server-only=true",
        false => FORMER_LIVENESS_PAGE,
    };
    Container {
        name: names::CONTAINER.to_owned(),
        image: Some(cluster.image.clone()),
        image_pull_policy: cluster.spec.image_pull_policy.map(|policy| {
            let policy = match policy {
                PullPolicy::Always => "Always",
                PullPolicy::IfNotPresent => "IfNotPresent",
                PullPolicy::Never => "Never",
            };
            policy.to_owned()
        }),
        args: Some(vec!["-c".to_owned(), config]),
        env: Some(vec![EnvVar {
            name: "POD_NAME".to_owned(),
            value_from: Some(EnvVarSource {
                field_ref: Some(ObjectFieldSelector {
                    field_path: "metadata.name".to_owned(),
                    ..ObjectFieldSelector::default()
                }),
                ..EnvVarSource::default()
            }),
            ..EnvVar::default()
        }]),
        ports: Some(ports(cluster)),
        resources: Some(pool.resources.clone()),
        // Allow half an hour, because replaying the log after a crash can be slow.
        startup_probe: Some(probe("/healthz?js-enabled-only=true", 2, 900)),
        // A server that responds at all is not restarted, because it would only have to catch up again.
        liveness_probe: Some(probe(liveness_page, 10, 6)),
        // A server is ready once it takes part in the cluster, even if its streams have not all caught up.
        readiness_probe: Some(probe("/healthz?js-meta-only=true", 2, 7)),
        lifecycle: Some(Lifecycle {
            pre_stop: Some(LifecycleHandler {
                sleep: Some(SleepAction {
                    seconds: PRE_STOP_S,
                }),
                ..LifecycleHandler::default()
            }),
            ..Lifecycle::default()
        }),
        security_context: Some(pod::container_security_context()),
        volume_mounts: Some(mounts(cluster)),
        ..Container::default()
    }
}

fn ports(cluster: &ValidCluster) -> Vec<ContainerPort> {
    let mut ports = vec![
        port("client", names::CLIENT_PORT),
        port("cluster", names::CLUSTER_PORT),
        port("monitor", names::MONITOR_PORT),
    ];
    if cluster.spec.listeners.websocket.is_some() {
        ports.push(port("websocket", names::WEBSOCKET_PORT));
    }
    if let Some(mqtt) = &cluster.spec.listeners.mqtt {
        ports.push(port("mqtt", names::mqtt_port(mqtt)));
    }
    if cluster.spec.listeners.leafnode.is_some() {
        ports.push(port("leafnode", names::LEAFNODE_PORT));
    }
    if cluster.spec.gateway.is_some() {
        ports.push(port("gateway", names::GATEWAY_PORT));
    }
    ports
}

/// A Secret that is mounted in the pods.
struct Mounted {
    volume: String,
    secret: String,
    /// The entries to mount and their file names. `None` mounts all entries under their own names.
    items: Option<Vec<KeyToPath>>,
    path: &'static str,
}

fn secrets(cluster: &ValidCluster) -> Vec<Mounted> {
    let mut all = vec![Mounted {
        volume: "config".to_owned(),
        secret: names::config_secret(&cluster.name),
        items: None,
        path: names::CONFIG_PATH,
    }];
    let encrypted = Listener::ALL
        .into_iter()
        .filter(|listener| listener.has_tls(&cluster.spec))
        .filter_map(|listener| Some((listener, listener.directory()?)));
    all.extend(encrypted.map(|(listener, path)| {
        let items = listener.entries().map(|(key, file)| KeyToPath {
            key,
            path: file.to_owned(),
            mode: None,
        });
        Mounted {
            volume: format!("{}-tls", listener.name()),
            secret: names::certificates_secret(&cluster.name),
            items: Some(items.to_vec()),
            path,
        }
    }));
    all
}

fn volumes(cluster: &ValidCluster) -> Vec<Volume> {
    let secrets = secrets(cluster).into_iter();
    secrets
        .map(|mounted| Volume {
            name: mounted.volume,
            secret: Some(SecretVolumeSource {
                secret_name: Some(mounted.secret),
                default_mode: Some(0o440),
                items: mounted.items,
                ..SecretVolumeSource::default()
            }),
            ..Volume::default()
        })
        .collect()
}

fn mounts(cluster: &ValidCluster) -> Vec<VolumeMount> {
    let data = VolumeMount {
        name: names::DATA_VOLUME.to_owned(),
        mount_path: names::DATA_PATH.to_owned(),
        ..VolumeMount::default()
    };
    let secrets = secrets(cluster).into_iter();
    let secrets = secrets.map(|mounted| VolumeMount {
        name: mounted.volume,
        mount_path: mounted.path.to_owned(),
        read_only: Some(true),
        ..VolumeMount::default()
    });
    std::iter::once(data).chain(secrets).collect()
}

fn some<T>(items: Vec<T>) -> Option<Vec<T>> {
    (!items.is_empty()).then_some(items)
}
