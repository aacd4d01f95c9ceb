//! What the Secret with a user's credentials looks like.

use std::collections::BTreeMap;

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What the Secret with a user's credentials looks like. It has `user.creds` or `user.jwt`, `url` and, with TLS,
/// `ca.crt`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct SecretTemplate {
    /// Name of the Secret. Default: the User's name. Changing it moves the credentials to a new Secret and deletes the
    /// old one. An existing Secret that this User does not own is left unchanged and reported as a conflict.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(min = 1, max = 253),
        regex(pattern = r"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$")
    )]
    pub name: Option<String>,
    /// The Secret's type. Default: `Opaque`.
    #[serde(rename = "type", default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub type_: Option<String>,
    /// Secret labels, in addition to those that the operator sets.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 64))]
    #[x_kube(validation = Rule::new("self.all(key, !key.startsWith('weir.dev/') && key != 'app.kubernetes.io/managed-by')").message(
        "weir.dev/* and app.kubernetes.io/managed-by are reserved for the operator; choose another key"
    ))]
    pub labels: BTreeMap<String, String>,
    /// Secret annotations, in addition to those that the operator sets.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 64))]
    #[x_kube(validation = Rule::new("self.all(key, !key.startsWith('weir.dev/'))").message(
        "weir.dev/* is reserved for the operator; choose another key"
    ))]
    pub annotations: BTreeMap<String, String>,
    /// Additional keys that duplicate an entry of the Secret, such as `NATS_URL` for `url`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["key"]))]
    pub extra_keys: Vec<ExtraKey>,
}

/// An additional key of the Secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[x_kube(validation = Rule::new("!(self.key in ['user.creds', 'user.jwt', 'url', 'ca.crt'])").message(
    "user.creds, user.jwt, url and ca.crt are reserved; choose another key"
))]
#[serde(rename_all = "camelCase")]
pub struct ExtraKey {
    /// Name of the additional key.
    #[schemars(length(min = 1, max = 253), regex(pattern = r"^[-._a-zA-Z0-9]+$"))]
    pub key: String,
    /// Entry to copy: `user.creds` (with `authMethod: JWT` or `Password`), `user.jwt` (with any other), `username` or
    /// `password` (with `Password`), `url`, `ca.crt`, `mqtt-url`, `mqtt-ca.crt` or `inbox-prefix`. An entry that the Secret
    /// lacks is not copied.
    pub from: SecretEntry,
}

/// What the Secret says.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum SecretEntry {
    /// Token and key, with `authMethod: JWT`.
    #[serde(rename = "user.creds")]
    Credentials,
    /// The token alone, with any other `authMethod`.
    #[serde(rename = "user.jwt")]
    Token,
    /// Where to connect.
    #[serde(rename = "url")]
    Url,
    /// Who signs the servers' certificates; not there without TLS.
    #[serde(rename = "ca.crt")]
    Authorities,
    /// With `authMethod: Password`.
    #[serde(rename = "username")]
    Username,
    /// With `authMethod: Password`.
    #[serde(rename = "password")]
    Password,
    /// Where MQTT clients connect.
    #[serde(rename = "mqtt-url")]
    MqttUrl,
    /// Who signs the MQTT listener's certificate.
    #[serde(rename = "mqtt-ca.crt")]
    MqttAuthorities,
    /// The User's private inbox prefix, if it has one.
    #[serde(rename = "inbox-prefix")]
    InboxPrefix,
}
