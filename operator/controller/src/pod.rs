//! The settings that all of the operator's pods share, and the extensions that users add to them. No I/O.

use std::collections::BTreeSet;

use api::pod::{Object, PodExtensions};
use k8s_openapi::api::core::v1::{
    Capabilities, Container, ContainerPort, EnvFromSource, EnvVar, HTTPGetAction,
    LocalObjectReference, PodSecurityContext, PodSpec, Probe, SeccompProfile, SecurityContext,
    Volume, VolumeMount,
};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

/// The user and group of the image.
const IMAGE_USER: i64 = 65532;

/// The installation's settings for pods.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PodDefaults {
    /// Names of the Secrets that the operator's own image is pulled with.
    pub pull_secrets: Vec<String>,
    /// The platform assigns user and group IDs.
    pub platform_ids: bool,
    /// The namespace of the operator's own pods.
    pub operator_namespace: String,
}

impl PodDefaults {
    /// Only the names are passed on: copying the Secrets would hand registry credentials to every tenant.
    pub fn pull_secrets(&self) -> Option<Vec<LocalObjectReference>> {
        let names = self.pull_secrets.iter().cloned();
        let references: Vec<_> = names.map(|name| LocalObjectReference { name }).collect();
        (!references.is_empty()).then_some(references)
    }

    pub fn security_context(&self) -> PodSecurityContext {
        let mut context = PodSecurityContext {
            run_as_non_root: Some(true),
            fs_group_change_policy: Some("OnRootMismatch".to_owned()),
            seccomp_profile: Some(seccomp()),
            ..PodSecurityContext::default()
        };
        set_ids(&mut context, self.platform_ids);
        context
    }
}

fn set_ids(context: &mut PodSecurityContext, platform_ids: bool) {
    let id = (!platform_ids).then_some(IMAGE_USER);
    (context.run_as_user, context.run_as_group, context.fs_group) = (id, id, id);
}

pub fn port(name: &str, number: impl Into<i32>) -> ContainerPort {
    ContainerPort {
        name: Some(name.to_owned()),
        container_port: number.into(),
        protocol: Some("TCP".to_owned()),
        ..ContainerPort::default()
    }
}

/// An HTTP probe on the port named `monitor`.
pub fn probe(path: &str, period_s: i32, failures: i32) -> Probe {
    Probe {
        http_get: Some(HTTPGetAction {
            path: Some(path.to_owned()),
            port: IntOrString::String("monitor".to_owned()),
            ..HTTPGetAction::default()
        }),
        period_seconds: Some(period_s),
        timeout_seconds: Some(5),
        failure_threshold: Some(failures),
        ..Probe::default()
    }
}

/// Meets the `restricted` Pod Security Standard.
pub fn container_security_context() -> SecurityContext {
    SecurityContext {
        allow_privilege_escalation: Some(false),
        read_only_root_filesystem: Some(true),
        run_as_non_root: Some(true),
        capabilities: Some(Capabilities {
            drop: Some(vec!["ALL".to_owned()]),
            ..Capabilities::default()
        }),
        seccomp_profile: Some(seccomp()),
        ..SecurityContext::default()
    }
}

fn seccomp() -> SeccompProfile {
    SeccompProfile {
        type_: "RuntimeDefault".to_owned(),
        ..SeccompProfile::default()
    }
}

/// [`PodExtensions`] in Kubernetes' types.
#[derive(Clone, Debug, Default)]
pub struct Extensions {
    env: Vec<EnvVar>,
    env_from: Vec<EnvFromSource>,
    volumes: Vec<Volume>,
    volume_mounts: Vec<VolumeMount>,
    sidecars: Vec<Container>,
    init_containers: Vec<Container>,
    security_context: PodSecurityContext,
    container_security_context: SecurityContext,
    platform_ids: Option<bool>,
    service_account_name: Option<String>,
}

impl Extensions {
    /// Converts the extensions to Kubernetes' types.
    ///
    /// # Errors
    /// If a field is unknown or has the wrong type. The message names the field.
    pub fn parse(given: &PodExtensions) -> Result<Extensions, String> {
        Ok(Extensions {
            env: list("env", &given.env)?,
            env_from: list("envFrom", &given.env_from)?,
            volumes: list("volumes", &given.volumes)?,
            volume_mounts: list("volumeMounts", &given.volume_mounts)?,
            sidecars: list("sidecars", &given.sidecars)?,
            init_containers: list("initContainers", &given.init_containers)?,
            security_context: optional("securityContext", given.security_context.as_ref())?,
            container_security_context: optional(
                "containerSecurityContext",
                given.container_security_context.as_ref(),
            )?,
            platform_ids: given.platform_ids,
            service_account_name: given.service_account_name.clone(),
        })
    }

    /// Extends a pod whose first container is the main one.
    ///
    /// # Errors
    /// If a name or mount path is missing or used twice. The pod is extended anyway.
    pub fn apply(&self, pod: &mut PodSpec) -> Result<(), String> {
        if let Some(name) = &self.service_account_name {
            pod.service_account_name = Some(name.clone());
        }
        let context = pod.security_context.get_or_insert_default();
        if let Some(platform_ids) = self.platform_ids {
            set_ids(context, platform_ids);
        }
        overlay(context, &self.security_context);
        if let Some(main) = pod.containers.first_mut() {
            append(&mut main.env, &self.env);
            append(&mut main.env_from, &self.env_from);
            append(&mut main.volume_mounts, &self.volume_mounts);
            let context = main.security_context.get_or_insert_default();
            overlay(context, &self.container_security_context);
        }
        append(&mut pod.volumes, &self.volumes);
        append(&mut pod.init_containers, &self.init_containers);
        pod.containers.extend_from_slice(&self.sidecars);
        check_names(pod)
    }
}

fn check_names(pod: &PodSpec) -> Result<(), String> {
    let containers = pod
        .containers
        .iter()
        .chain(pod.init_containers.iter().flatten());
    unique("container name", containers.map(|one| &one.name))?;
    unique(
        "volume name",
        pod.volumes.iter().flatten().map(|one| &one.name),
    )?;
    let Some(main) = pod.containers.first() else {
        return Ok(());
    };
    unique("env name", main.env.iter().flatten().map(|one| &one.name))?;
    let mounts = main.volume_mounts.iter().flatten();
    unique("mountPath", mounts.map(|one| &one.mount_path))
}

fn unique<'a>(what: &str, names: impl Iterator<Item = &'a String>) -> Result<(), String> {
    let mut seen = BTreeSet::new();
    for name in names {
        if name.is_empty() {
            return Err(format!("podTemplate: a {what} is missing"));
        }
        if !seen.insert(name) {
            return Err(format!(
                "podTemplate: the {what} {name:?} is used twice, or by the operator; choose another"
            ));
        }
    }
    Ok(())
}

/// Leaves an absent list absent, so that pods without extensions keep their revision.
fn append<T: Clone>(list: &mut Option<Vec<T>>, more: &[T]) {
    if !more.is_empty() {
        list.get_or_insert_default().extend_from_slice(more);
    }
}

/// Replaces the fields of `base` that `over` sets, each as a whole.
fn overlay<T: Serialize + DeserializeOwned>(base: &mut T, over: &T) {
    let mut merged = json!(base);
    for (name, value) in json!(over).as_object().into_iter().flatten() {
        merged[name] = value.clone();
    }
    // This cannot fail, because every field comes from a valid `T`.
    if let Ok(merged) = from_json(&merged) {
        *base = merged;
    }
}

/// Parses a list of `podTemplate`.
pub fn list<T: Serialize + DeserializeOwned>(
    field: &str,
    given: &[Object],
) -> Result<Vec<T>, String> {
    let items = given.iter().enumerate();
    items
        .map(|(index, item)| typed(&format!("podTemplate.{field}[{index}]"), item))
        .collect()
}

/// Parses an optional field of `podTemplate`.
pub fn optional<T>(field: &str, given: Option<&Object>) -> Result<T, String>
where
    T: Serialize + DeserializeOwned + Default,
{
    given.map_or_else(
        || Ok(T::default()),
        |given| typed(&format!("podTemplate.{field}"), given),
    )
}

/// Parses an object strictly. Kubernetes' types skip unknown fields, so a typo is detected as a field that a round trip drops.
pub fn typed<T: Serialize + DeserializeOwned>(field: &str, given: &Object) -> Result<T, String> {
    let mut given = json!(given);
    quote_quantities(&mut given);
    let typed: T = from_json(&given).map_err(|error| {
        let error = error.to_string();
        let cause = error.split(" at line ").next().unwrap_or_default();
        format!("{field}: {cause}")
    })?;
    match dropped(&given, &json!(typed)) {
        Some(path) => Err(format!("{field}{path}: unknown field")),
        None => Ok(typed),
    }
}

/// Deserializes through a string, to reuse the deserializers that API responses need anyway.
fn from_json<T: DeserializeOwned>(value: &Value) -> serde_json::Result<T> {
    serde_json::from_str(&value.to_string())
}

/// Converts numeric quantities to strings. Kubernetes accepts `cpu: 1`, but its Rust types take only strings.
fn quote_quantities(container: &mut Value) {
    for path in ["/resources/requests", "/resources/limits"] {
        let amounts = container.pointer_mut(path).and_then(Value::as_object_mut);
        for amount in amounts.into_iter().flat_map(|amounts| amounts.values_mut()) {
            if amount.is_number() {
                *amount = amount.to_string().into();
            }
        }
    }
}

/// The path of the first field of `given` that `kept` lacks.
fn dropped(given: &Value, kept: &Value) -> Option<String> {
    match given {
        Value::Object(fields) => fields
            .iter()
            .find_map(|(name, field)| match kept.get(name) {
                Some(kept) => Some(format!(".{name}{}", dropped(field, kept)?)),
                None => (!field.is_null()).then(|| format!(".{name}")),
            }),
        Value::Array(items) => items
            .iter()
            .enumerate()
            .find_map(|(index, item)| Some(format!("[{index}]{}", dropped(item, &kept[index])?))),
        _ => None,
    }
}
