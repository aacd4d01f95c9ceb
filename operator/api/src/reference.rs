//! How resources point to each other, and to servers.

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Points to an Account.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct AccountRef {
    /// Name of the Account.
    #[schemars(length(min = 1, max = 253))]
    pub name: String,
    /// Namespace of the Account. Default: this resource's namespace. An Account in another namespace must list this one
    /// in `allowedNamespaces`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63))]
    pub namespace: Option<String>,
}

/// Points to a Stream in the same namespace.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct StreamRef {
    /// Name of the Stream resource, which may differ from the stream's name on the server.
    #[schemars(length(min = 1, max = 253))]
    pub name: String,
}

/// Points to a Cluster of brokers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ClusterRef {
    /// Name of the Cluster.
    #[schemars(length(min = 1, max = 253))]
    pub name: String,
    /// Namespace of the Cluster. Default: the Account's namespace. A Cluster in another namespace must list this one in
    /// `allowedNamespaces`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63))]
    pub namespace: Option<String>,
}

/// Points to one entry of a Secret in the same namespace.
#[derive(
    Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "camelCase")]
pub struct SecretKeyRef {
    /// Name of a Secret in the same namespace.
    #[schemars(length(min = 1, max = 253))]
    pub name: String,
    /// Key in the Secret's data.
    #[schemars(length(min = 1, max = 253))]
    pub key: String,
}

/// Any NATS servers, run by whomever.
#[derive(
    Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, KubeSchema,
)]
#[x_kube(validation = Rule::new(
    "(has(self.credsSecretRef) ? 1 : 0) + (has(self.usernameSecretRef) ? 1 : 0) + (has(self.tokenSecretRef) ? 1 : 0) + (has(self.nkeySecretRef) ? 1 : 0) <= 1"
).message("set at most one of credsSecretRef, usernameSecretRef, tokenSecretRef and nkeySecretRef"))]
#[x_kube(validation = Rule::new("has(self.usernameSecretRef) == has(self.passwordSecretRef)").message(
    "usernameSecretRef and passwordSecretRef must be set together"
))]
#[serde(rename_all = "camelCase")]
pub struct Connection {
    /// Server URLs of one NATS cluster, such as `nats://nats.example:4222` or `tls://nats:4222`.
    #[schemars(
        length(min = 1, max = 16),
        inner(
            length(min = 1, max = 1024),
            regex(pattern = r"^(nats|tls|ws|wss)://[^\s/@]+(:[0-9]{1,5})?/?$")
        )
    )]
    pub servers: Vec<String>,
    /// Secret key that holds a NATS credentials (`.creds`) file, as written by `nats` and `nsc`. Default: no
    /// credentials.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub creds_secret_ref: Option<SecretKeyRef>,
    /// Secret key that holds a username.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub username_secret_ref: Option<SecretKeyRef>,
    /// Secret key that holds the password of `usernameSecretRef`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password_secret_ref: Option<SecretKeyRef>,
    /// Secret key that holds a token.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token_secret_ref: Option<SecretKeyRef>,
    /// Secret key that holds an NKey seed (`SU…`).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub nkey_secret_ref: Option<SecretKeyRef>,
    /// TLS settings of the connection.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<ConnectionTls>,
}

/// Certificates of a connection.
#[derive(
    Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "camelCase")]
pub struct ConnectionTls {
    /// Name of a Secret in the same namespace with `ca.crt`, which verifies the servers, and optionally the client
    /// certificate in `tls.crt` and `tls.key`.
    #[schemars(length(min = 1, max = 253))]
    pub secret_name: String,
}

/// A CEL rule that a reference keeps its target. `path` leads to it from `self`.
///
/// The rules of a CRD cannot read `metadata.namespace`, so this one lets the namespace be added or removed. The chart's admission
/// policy checks that it is the resource's own.
pub(crate) fn same_target(path: &str) -> String {
    let (new, old) = (format!("self{path}"), format!("oldSelf{path}"));
    format!(
        "({new}.name == {old}.name && (!has({new}.__namespace__) || !has({old}.__namespace__) || {new}.__namespace__ == {old}.__namespace__))"
    )
}
