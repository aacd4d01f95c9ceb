//! The objects of a Bridge. No I/O.

use std::collections::BTreeMap;

use api::bridge::{LABEL, MONITOR_PORT};
use api::container::Amount;
use api::{Bridge, User};
use k8s_openapi::api::apps::v1::{
    Deployment, DeploymentSpec, DeploymentStrategy, RollingUpdateDeployment,
};
use k8s_openapi::api::core::v1::{
    Container, DownwardAPIVolumeFile, DownwardAPIVolumeSource, EnvVar, Lifecycle, LifecycleHandler,
    LocalObjectReference, ObjectFieldSelector, PodSpec, PodTemplateSpec, ResourceRequirements,
    SecretVolumeSource, Service, ServicePort, ServiceSpec, SleepAction, Volume, VolumeMount,
};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{LabelSelector, ObjectMeta};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kube::Resource as _;

use crate::context::MANAGER;
use crate::difference::hash;
use crate::pod::{PodDefaults, container_security_context, port, probe};
use crate::secrets::MANAGED_BY;

pub const CONTAINER: &str = "bridge";
pub const CA_KEY: &str = "ca.crt";
/// On pods: a hash of the pod template, which distinguishes current pods from their predecessors.
pub const TEMPLATE_ANNOTATION: &str = "weir.dev/template";
/// On pods: the file that `weir-bridge` reads. As part of the template it changes only together with the pod.
const FILE_ANNOTATION: &str = "weir.dev/bridge-file";

const SPEC_PATH: &str = "/etc/weir/spec";
const USER_PATH: &str = "/etc/weir/user";
const CERTIFICATE_PATH: &str = "/etc/weir/client-certificate";
const SECRETS_PATH: &str = "/etc/weir/secrets";
const FILE: &str = "bridge.json";

const GRACE_PERIOD_S: i64 = 15;
/// The preStop delay, during which the Service stops sending requests before an HTTP source is signalled.
const PRE_STOP_S: i64 = 3;
const DEFAULT_REQUESTS: [(&str, &str); 2] = [("cpu", "50m"), ("memory", "128Mi")];

/// The inputs of the Deployment, other than the Bridge.
pub struct Inputs<'a> {
    /// The default image.
    pub image: &'a str,
    pub pods: &'a PodDefaults,
    pub url: String,
    /// Whether the User's Secret has the brokers' CA.
    pub has_authority: bool,
    /// Arguments that restrict destinations.
    pub restrictions: Vec<String>,
    /// The name and value of an environment variable.
    pub payload_limit: Option<(&'static str, String)>,
}

pub fn selector(bridge: &Bridge) -> BTreeMap<String, String> {
    let mut labels = crate::names::bridges();
    labels.insert(LABEL.to_owned(), bridge.name_or_empty().to_owned());
    labels
}

fn metadata(bridge: &Bridge) -> ObjectMeta {
    let mut labels = selector(bridge);
    labels.insert(MANAGED_BY.to_owned(), MANAGER.to_owned());
    ObjectMeta {
        name: Some(bridge.owned_name()),
        namespace: Some(bridge.namespace_or_default().to_owned()),
        labels: Some(labels),
        owner_references: bridge.controller_owner_ref(&()).map(|owner| vec![owner]),
        ..ObjectMeta::default()
    }
}

pub fn user(bridge: &Bridge) -> User {
    User {
        metadata: metadata(bridge),
        ..bridge.user()
    }
}

pub fn service(bridge: &Bridge) -> Option<Service> {
    let http = bridge.spec.pipeline.source.http.as_ref()?;
    let protocol = match http.tls_secret_name {
        Some(_) => "https",
        None => "http",
    };
    Some(Service {
        metadata: metadata(bridge),
        spec: Some(ServiceSpec {
            selector: Some(selector(bridge)),
            ports: Some(vec![ServicePort {
                name: Some("http".to_owned()),
                app_protocol: Some(protocol.to_owned()),
                protocol: Some("TCP".to_owned()),
                port: http.port().into(),
                target_port: Some(IntOrString::String("http".to_owned())),
                ..ServicePort::default()
            }]),
            ..ServiceSpec::default()
        }),
        status: None,
    })
}

pub fn deployment(bridge: &Bridge, inputs: &Inputs<'_>) -> Deployment {
    // An HTTP source keeps serving until its successor is ready. Other pods stop at once, because their destination may have been
    // forbidden. `Recreate` is not used, because it would wait for a pod on a lost node.
    let unavailable = i32::from(bridge.spec.pipeline.source.http.is_none());
    Deployment {
        metadata: metadata(bridge),
        spec: Some(DeploymentSpec {
            replicas: Some(1),
            revision_history_limit: Some(1),
            selector: LabelSelector {
                match_labels: Some(selector(bridge)),
                ..LabelSelector::default()
            },
            strategy: Some(DeploymentStrategy {
                type_: Some("RollingUpdate".to_owned()),
                rolling_update: Some(RollingUpdateDeployment {
                    max_surge: Some(IntOrString::Int(1 - unavailable)),
                    max_unavailable: Some(IntOrString::Int(unavailable)),
                }),
            }),
            template: template(bridge, inputs),
            ..DeploymentSpec::default()
        }),
        status: None,
    }
}

fn template(bridge: &Bridge, inputs: &Inputs<'_>) -> PodTemplateSpec {
    let more = bridge.spec.pod_template.clone().unwrap_or_default();
    let (volumes, mounts) = volumes(bridge).into_iter().unzip();
    let named = bridge.spec.image_pull_secrets.iter().cloned();
    let named = some(named.map(|name| LocalObjectReference { name }).collect());
    // The installation's registry credentials are for its own image.
    let default = || inputs.pods.pull_secrets();
    let pull_secrets = named.or_else(|| default().filter(|_| bridge.spec.image.is_none()));
    let spec = PodSpec {
        automount_service_account_token: Some(false),
        enable_service_links: Some(false),
        image_pull_secrets: pull_secrets,
        priority_class_name: more.priority_class_name,
        node_selector: Some(more.node_selector).filter(|labels| !labels.is_empty()),
        tolerations: some(more.tolerations),
        termination_grace_period_seconds: Some(GRACE_PERIOD_S),
        security_context: Some(inputs.pods.security_context()),
        containers: vec![container(bridge, inputs, mounts)],
        volumes: Some(volumes),
        ..PodSpec::default()
    };
    let (mut labels, mut annotations) = (more.labels, more.annotations);
    labels.extend(selector(bridge));
    annotations.insert(FILE_ANNOTATION.to_owned(), bridge.program_file());
    let template = hash(&(&labels, &annotations, &spec));
    annotations.insert(TEMPLATE_ANNOTATION.to_owned(), template);
    PodTemplateSpec {
        metadata: Some(ObjectMeta {
            labels: Some(labels),
            annotations: Some(annotations),
            ..ObjectMeta::default()
        }),
        spec: Some(spec),
    }
}

fn container(bridge: &Bridge, inputs: &Inputs<'_>, mounts: Vec<VolumeMount>) -> Container {
    let spec = &bridge.spec;
    let http = spec.pipeline.source.http.as_ref();
    let mut args = vec![
        format!("{SPEC_PATH}/{FILE}"),
        format!("--server={}", inputs.url),
        format!("--creds={USER_PATH}/user.creds"),
        format!("--secrets={SECRETS_PATH}"),
        format!("--monitor=[::]:{MONITOR_PORT}"),
    ];
    args.extend(http.map(|http| format!("--listen=[::]:{}", http.port())));
    if inputs.has_authority {
        args.push(format!("--tls-ca={USER_PATH}/{CA_KEY}"));
    }
    if spec.client_certificate_secret_name.is_some() {
        args.push(format!("--tls-cert={CERTIFICATE_PATH}/tls.crt"));
        args.push(format!("--tls-key={CERTIFICATE_PATH}/tls.key"));
    }
    args.extend(inputs.restrictions.iter().cloned());
    let mut ports = vec![port("monitor", MONITOR_PORT)];
    ports.extend(http.map(|http| port("http", http.port())));
    // An HTTP source that cannot reach the brokers stays in its Service, to respond with 503 and Retry-After.
    let readiness = http.map_or("/readyz", |_| "/healthz");
    Container {
        name: CONTAINER.to_owned(),
        image: Some(spec.image.as_deref().unwrap_or(inputs.image).to_owned()),
        image_pull_policy: spec.image_pull_policy.map(|policy| format!("{policy:?}")),
        args: Some(args),
        env: inputs.payload_limit.clone().map(|(name, value)| {
            vec![EnvVar {
                name: name.to_owned(),
                value: Some(value),
                value_from: None,
            }]
        }),
        ports: Some(ports),
        resources: Some(resources(bridge)),
        readiness_probe: Some(probe(readiness, 2, 2)),
        liveness_probe: Some(probe("/healthz", 10, 6)),
        lifecycle: http.map(|_| Lifecycle {
            pre_stop: Some(LifecycleHandler {
                sleep: Some(SleepAction {
                    seconds: PRE_STOP_S,
                }),
                ..LifecycleHandler::default()
            }),
            ..Lifecycle::default()
        }),
        termination_message_policy: Some("FallbackToLogsOnError".to_owned()),
        security_context: Some(container_security_context()),
        volume_mounts: Some(mounts),
        ..Container::default()
    }
}

fn resources(bridge: &Bridge) -> ResourceRequirements {
    let quantities = |amounts: &BTreeMap<String, Amount>| {
        let all = amounts.iter();
        let all = all.map(|(name, amount)| (name.clone(), Quantity(amount.to_string())));
        (!amounts.is_empty()).then(|| all.collect())
    };
    let default = DEFAULT_REQUESTS.map(|(name, it)| (name.to_owned(), Quantity(it.to_owned())));
    let (requests, limits) = match &bridge.spec.resources {
        Some(given) => (quantities(&given.requests), quantities(&given.limits)),
        None => (Some(default.into()), None),
    };
    ResourceRequirements {
        requests,
        limits,
        claims: None,
    }
}

fn volumes(bridge: &Bridge) -> Vec<(Volume, VolumeMount)> {
    let secret = |name: &str| Volume {
        secret: Some(SecretVolumeSource {
            secret_name: Some(name.to_owned()),
            ..SecretVolumeSource::default()
        }),
        ..Volume::default()
    };
    let file = DownwardAPIVolumeFile {
        path: FILE.to_owned(),
        field_ref: Some(ObjectFieldSelector {
            api_version: Some("v1".to_owned()),
            field_path: format!("metadata.annotations['{FILE_ANNOTATION}']"),
        }),
        ..DownwardAPIVolumeFile::default()
    };
    let file = Volume {
        downward_api: Some(DownwardAPIVolumeSource {
            items: Some(vec![file]),
            default_mode: None,
        }),
        ..Volume::default()
    };
    let mut all = vec![
        mounted("spec", SPEC_PATH, file),
        mounted("user", USER_PATH, secret(&bridge.owned_name())),
    ];
    let certificate = bridge.spec.client_certificate_secret_name.as_deref();
    all.extend(certificate.map(|it| mounted("client-certificate", CERTIFICATE_PATH, secret(it))));
    for (index, name) in bridge.spec.pipeline.secrets().into_iter().enumerate() {
        let path = format!("{SECRETS_PATH}/{name}");
        all.push(mounted(&format!("secret-{index}"), &path, secret(name)));
    }
    all
}

fn mounted(name: &str, path: &str, volume: Volume) -> (Volume, VolumeMount) {
    let name = name.to_owned();
    let mount = VolumeMount {
        name: name.clone(),
        mount_path: path.to_owned(),
        read_only: Some(true),
        ..VolumeMount::default()
    };
    (Volume { name, ..volume }, mount)
}

fn some<T>(items: Vec<T>) -> Option<Vec<T>> {
    (!items.is_empty()).then_some(items)
}
