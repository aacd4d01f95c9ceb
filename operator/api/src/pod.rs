//! What users add to the pods that the operator creates.
//!
//! Kubernetes' own types are held as plain objects here. Their schemas would make a CRD too large for the 256 KiB
//! annotation of a client-side `kubectl apply`, so the operator checks them instead of the API server.

use std::borrow::Cow;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Map, Value};

/// Additions to a pod. The chart's admission policy lists these fields.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct PodExtensions {
    /// Additional environment variables of the main container, as in a Pod.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64))]
    pub env: Vec<Object>,
    /// ConfigMaps and Secrets to take environment variables from, as in a Pod.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    pub env_from: Vec<Object>,
    /// Additional volumes, as in a Pod.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    pub volumes: Vec<Object>,
    /// Additional volume mounts of the main container, as in a Pod.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    pub volume_mounts: Vec<Object>,
    /// Additional containers, as in a Pod's `containers`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 8))]
    pub sidecars: Vec<Object>,
    /// Init containers, as in a Pod. One with `restartPolicy: Always` is a sidecar that starts before the main
    /// container and stops after it.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 8))]
    pub init_containers: Vec<Object>,
    /// The pod's security context. Each field replaces its default: `runAsNonRoot`, the `RuntimeDefault` seccomp
    /// profile, and 65532 as `runAsUser`, `runAsGroup` and `fsGroup`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub security_context: Option<Object>,
    /// The main container's security context. Each field replaces its default: non-root, no privilege escalation, no
    /// capabilities, a read-only root file system and the `RuntimeDefault` seccomp profile.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub container_security_context: Option<Object>,
    /// Omit the default `runAsUser`, `runAsGroup` and `fsGroup`, for platforms that assign them, such as OpenShift.
    /// Default: the Helm value `platformIds`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub platform_ids: Option<bool>,
    /// An existing ServiceAccount to run as. Its API token is not mounted.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub service_account_name: Option<String>,
}

/// A value of one of Kubernetes' own types.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Object(pub Map<String, Value>);

impl JsonSchema for Object {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        "Object".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({ "type": "object", "x-kubernetes-preserve-unknown-fields": true })
    }
}

/// Reads image pull Secrets, each written as `NAME` or, as in a Pod, `{name: NAME}`.
///
/// # Errors
/// For any other form.
pub fn pull_secrets<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<String>, D::Error> {
    let name = |item: Value| {
        let name = item.as_str().or_else(|| item["name"].as_str());
        let name = name.filter(|name| !name.is_empty());
        name.map(str::to_owned).ok_or_else(|| {
            serde::de::Error::custom(format!(
                "imagePullSecrets: {item} is neither a name nor {{name: NAME}}"
            ))
        })
    };
    Vec::deserialize(from)?.into_iter().map(name).collect()
}

/// The schema for [`pull_secrets`]. A structural schema cannot express "string or object".
pub fn pull_secrets_schema(_: &mut SchemaGenerator) -> Schema {
    json_schema!({
        "type": "array",
        "maxItems": 16,
        "items": { "x-kubernetes-preserve-unknown-fields": true }
    })
}
