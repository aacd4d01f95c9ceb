//! Links to other clusters: leafnodes and gateways.

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::tls::{ONE_OF_TLS_AND_PLAINTEXT, TLS_EXCLUDES_PLAINTEXT};
use super::{ClientTls, Expose, IssuerRef};
use crate::{AccountRef, ConnectionTls};

/// The listener for leafnode connections.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[x_kube(validation = Rule::new(ONE_OF_TLS_AND_PLAINTEXT).message(TLS_EXCLUDES_PLAINTEXT))]
#[serde(rename_all = "camelCase")]
pub struct LeafnodeListener {
    /// TLS for leafnode connections. Default: `managed: true`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<ClientTls>,
    /// Serve without TLS, so that the network can read messages and passwords.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub plaintext: bool,
    /// Exposes the Service `CLUSTER-leafnode` outside Kubernetes. Default: in-cluster access only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expose: Option<Expose>,
    /// Do not propagate one leafnode's subscriptions to other leafnodes, so that they exchange messages only with this
    /// cluster.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub isolate: bool,
}

/// An outbound leafnode connection, which every broker opens.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[x_kube(validation = Rule::new("self.urls.all(u, u.startsWith('ws')) || self.urls.all(u, !u.startsWith('ws'))").message(
    "urls must not mix ws:// or wss:// with nats:// or tls://"
))]
#[serde(rename_all = "camelCase")]
pub struct LeafnodeRemote {
    /// Name of the remote in `status.links`.
    #[schemars(
        length(min = 1, max = 63),
        regex(pattern = r"^[a-z0-9]([-a-z0-9]*[a-z0-9])?$")
    )]
    pub name: String,
    /// The Account of this Cluster that is connected to the remote.
    pub account_ref: AccountRef,
    /// Leafnode URLs of one remote cluster, each with a port and without credentials, such as `tls://hub.example:7422`.
    /// Brokers connect to one of these, and ignore addresses that the remote advertises.
    #[schemars(
        length(min = 1, max = 16),
        inner(
            length(max = 280),
            regex(
                pattern = r"^(nats|tls|ws|wss)://([A-Za-z0-9][-A-Za-z0-9.]*|\[[0-9a-fA-F:.]+\]):[1-9][0-9]{0,4}$"
            )
        )
    )]
    pub urls: Vec<String>,
    /// Name of a Secret in the same namespace with either `user.creds`, as in a User's Secret, or `username` and
    /// `password`. When it changes, brokers reconnect without a restart. Default: no credentials.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub credentials_secret_name: Option<String>,
    /// Requires TLS, with this CA and optional client certificate. Default: TLS with the `leafnode-ca.crt` of a User's
    /// Secret in `credentialsSecretName`; without that entry, the image's CAs, if the URL or the remote asks for TLS.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<ConnectionTls>,
    /// Subjects that are not received from the remote.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(
        length(max = 64),
        inner(length(min = 1, max = 256), regex(pattern = r"^[^\s.]+(\.[^\s.]+)*$"))
    )]
    pub deny_imports: Vec<String>,
    /// Subjects that are not sent to the remote.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(
        length(max = 64),
        inner(length(min = 1, max = 256), regex(pattern = r"^[^\s.]+(\.[^\s.]+)*$"))
    )]
    pub deny_exports: Vec<String>,
    /// Act as the hub of this link although this cluster opens it, for edges that cannot connect outwards.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub hub: bool,
    /// S2 compression of the link: `Auto` (by round-trip time), `Disabled`, `Fast`, `Better` or `Best`. Default: `Auto`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub compression: Option<LinkCompression>,
}

/// S2 compression of a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum LinkCompression {
    Auto,
    Disabled,
    Fast,
    Better,
    Best,
}

/// Gateways to the other clusters of a super-cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[x_kube(validation = Rule::new("!has(self.expose) || self.expose.type != 'NodePort' || has(self.expose.advertise)").message(
    "expose.type NodePort requires expose.advertise: the host and port at which other clusters reach the node port"
))]
#[x_kube(validation = Rule::new(ONE_OF_TLS_AND_PLAINTEXT).message(TLS_EXCLUDES_PLAINTEXT))]
#[serde(rename_all = "camelCase")]
pub struct Gateway {
    /// The other clusters. A cluster that connects to this one is connected back even if it is not listed, unless
    /// `rejectUnknown` is set.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"]))]
    pub remotes: Vec<GatewayRemote>,
    /// Refuse clusters that are not in `remotes`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub reject_unknown: bool,
    /// Name of a Secret in the same namespace with the `username` and `password` that all clusters share. Default: a
    /// password derived from the keys that the Clusters share through `keysFrom`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub credentials_secret_name: Option<String>,
    /// Mutual TLS between the clusters. Default: `managed: true`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<GatewayTls>,
    /// Link without TLS, so that the network can read all messages, and the password that opens every account.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub plaintext: bool,
    /// Exposes the Service `CLUSTER-gateway` outside Kubernetes. Brokers advertise `advertise`, or else the load
    /// balancer's address. Default: in-cluster access only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expose: Option<Expose>,
}

/// Another cluster of the super-cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct GatewayRemote {
    /// Its gateway name. That of a Cluster is its `metadata.name`.
    #[schemars(length(min = 1, max = 128), regex(pattern = r"^[-_.A-Za-z0-9]+$"))]
    pub name: String,
    /// Its gateway URLs, each with a port and without credentials, such as `nats://west.example:7222`.
    #[schemars(
        length(min = 1, max = 16),
        inner(
            length(max = 280),
            regex(
                pattern = r"^(nats|tls)://([A-Za-z0-9][-A-Za-z0-9.]*|\[[0-9a-fA-F:.]+\]):[1-9][0-9]{0,4}$"
            )
        )
    )]
    pub urls: Vec<String>,
}

/// The certificate that brokers present on inbound and outbound gateway connections.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[x_kube(validation = Rule::new("has(self.managed) && self.managed ? !has(self.secretName) && !has(self.issuerRef) : has(self.secretName) != has(self.issuerRef)").message(
    "set exactly one of secretName (an existing TLS Secret), issuerRef (a cert-manager issuer) and managed: true \
     (the CA of the Clusters that share their keys)"
))]
#[x_kube(validation = Rule::new("!has(self.dnsNames) || !has(self.secretName)").message(
    "dnsNames requires issuerRef or managed; with secretName, remove dnsNames and include the names in the Secret's \
     certificate"
))]
#[serde(rename_all = "camelCase")]
pub struct GatewayTls {
    /// Have the operator issue and renew the certificate, from a CA that follows from the keys that the Clusters share
    /// through `keysFrom`. This is what a gateway without `tls` does.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub managed: bool,
    /// Name of a Secret in the same namespace with `tls.crt`, `tls.key` and `ca.crt`, which verifies the other clusters.
    /// The certificate must be valid for server and client authentication.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub secret_name: Option<String>,
    /// A cert-manager issuer, instead of `secretName`. All clusters must use the same CA.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub issuer_ref: Option<IssuerRef>,
    /// Additional DNS names for the certificate. Requires `issuerRef` or `managed`. `expose.advertise` and the load
    /// balancer addresses are always included.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(
        length(max = 32),
        inner(
            length(min = 1, max = 253),
            regex(pattern = r"^(\*\.)?[A-Za-z0-9]([-A-Za-z0-9.]*[A-Za-z0-9])?$")
        )
    )]
    pub dns_names: Vec<String>,
}

/// Where a new Cluster gets its keys.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct KeysFrom {
    /// Name of a Secret in the same namespace with `operator.nk` and `system.nk`: another Cluster's `CLUSTER-keys`, or a
    /// copy of it.
    #[schemars(length(min = 1, max = 253))]
    pub secret_name: String,
}

/// State of a leafnode remote or a gateway.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct LinkStatus {
    /// `Leafnode` or `Gateway`.
    #[serde(rename = "type")]
    pub type_: LinkType,
    /// Name of the remote.
    pub name: String,
    /// Connected and total brokers, such as `3/3`.
    pub connected: String,
    /// What is wrong, as one of the reasons of the condition `LinksConnected`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// Details, such as a broker's last connection error.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
}

/// The kind of a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum LinkType {
    Leafnode,
    Gateway,
}

#[cfg(test)]
mod tests {
    use crate::parse_manifest;

    fn check(spec: &str) -> Result<(), String> {
        let text = format!(
            "apiVersion: weir.dev/v1alpha1\nkind: Cluster\nmetadata: {{name: east}}\nspec: {{{spec}}}"
        );
        let parsed = parse_manifest(text.as_bytes());
        parsed.map(drop).map_err(|problems| format!("{problems:?}"))
    }

    #[test]
    fn invalid_links_are_refused() {
        let remote =
            |urls| format!("leafnodeRemotes: [{{name: a, accountRef: {{name: b}}, urls: {urls}}}]");
        check(&remote("['tls://hub:7422', 'nats://[::1]:7422']")).expect("it is valid");
        for (spec, why) in [
            (remote("['ws://a:80', 'nats://b:7422']"), "must not mix"),
            (remote("['nats://user:password@hub:7422']"), "urls"),
            (remote("['nats://hub']"), "urls"),
            (
                "gateway: {expose: {type: NodePort}}".to_owned(),
                "requires expose.advertise",
            ),
            (
                "gateway: {remotes: [{name: east, urls: ['nats://a:7222']}]}".to_owned(),
                "unique name",
            ),
        ] {
            let refused = check(&spec).expect_err(&spec);
            assert!(refused.contains(why), "{spec}: {refused}");
        }
    }
}
