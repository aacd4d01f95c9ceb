//! Certificates that servers show.

use kube::KubeSchema;
use serde::{Deserialize, Serialize};

/// On a Cluster: each new value rotates the managed route CA and retires all previous route certificates.
pub const ROTATE_CA_ANNOTATION: &str = "weir.dev/rotate-route-ca";

/// The group of cert-manager's own issuers.
const CERT_MANAGER: &str = "cert-manager.io";

/// Certificates for clients.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[x_kube(validation = Rule::new("has(self.secretName) != has(self.issuerRef)").message(
    "say where the certificate comes from: write either secretName, for a Secret that holds one, or issuerRef, for an issuer of cert-manager"
))]
#[x_kube(validation = Rule::new("!has(self.dnsNames) || has(self.issuerRef)").message(
    "dnsNames are put into certificates that issuerRef signs; remove them, and have the Secret's certificate made for these names"
))]
#[serde(rename_all = "camelCase")]
pub struct ClientTls {
    /// Name of a Secret in the same namespace with `tls.crt`, `tls.key` and, if clients show
    /// certificates, `ca.crt`. When it changes, servers use the new one without a restart. What they could
    /// not use is reported, and they keep the one they have.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub secret_name: Option<String>,
    /// An issuer of cert-manager, in place of a Secret. The operator has a certificate made for the names and
    /// addresses at which clients find the servers, and renewed. Issuers that everybody trusts do not sign names
    /// inside Kubernetes: with one of those make the certificate yourself, and name its Secret.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub issuer_ref: Option<IssuerRef>,
    /// More names that clients connect to, such as `nats.example`. What `expose` advertises, and the addresses
    /// of load balancers, are in the certificate anyway.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(
        length(max = 32),
        inner(
            length(min = 1, max = 253),
            regex(pattern = r"^(\*\.)?[A-Za-z0-9]([-A-Za-z0-9.]*[A-Za-z0-9])?$")
        )
    )]
    pub dns_names: Vec<String>,
    /// Whether clients must show a certificate that `ca.crt` signed. The operator shows `tls.crt`, so that has to
    /// be issued for clients, too.
    #[serde(default)]
    pub verify: bool,
}

/// Certificates between servers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[x_kube(validation = Rule::new("has(self.secretName) != has(self.issuerRef)").message(
    "say where the certificate comes from: write either secretName, for a Secret that holds one, or issuerRef, for an issuer of cert-manager"
))]
#[serde(rename_all = "camelCase")]
pub struct RouteTls {
    /// Name of a Secret in the same namespace with `tls.crt`, `tls.key` and `ca.crt`, for the names
    /// `*.CLUSTER-servers.NAMESPACE.svc`. Each server presents it and pins its key: other certificates of the same CA are refused. What
    /// servers could not use is reported, and they keep the one they have.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub secret_name: Option<String>,
    /// An issuer of cert-manager, in place of a Secret. It has to say who it is (`ca.crt`), as those of kind CA
    /// and Vault do.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub issuer_ref: Option<IssuerRef>,
}

/// Who signs certificates: an issuer of cert-manager, or one that works with it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[x_kube(validation = Rule::new("self.group != 'cert-manager.io' || self.kind == 'Issuer' || self.kind == 'ClusterIssuer'").message(
    "cert-manager's own issuers are of kind Issuer, for one namespace, or ClusterIssuer, for all; for those of others write their group, too"
))]
#[serde(rename_all = "camelCase")]
pub struct IssuerRef {
    /// Its name.
    #[schemars(length(min = 1, max = 253))]
    pub name: String,
    /// `Issuer`, which is in the same namespace, or `ClusterIssuer`.
    #[serde(default = "issuer")]
    #[schemars(length(min = 1, max = 63), regex(pattern = r"^[A-Za-z][A-Za-z0-9]*$"))]
    pub kind: String,
    /// Its API group. Others than cert-manager's have kinds of their own.
    #[serde(default = "cert_manager")]
    #[schemars(length(min = 1, max = 253))]
    pub group: String,
}

fn issuer() -> String {
    "Issuer".to_owned()
}

fn cert_manager() -> String {
    CERT_MANAGER.to_owned()
}

#[cfg(test)]
mod tests {
    use crate::Cluster;

    fn check(listeners: &str) -> Result<(), String> {
        let text = format!(
            "{{apiVersion: weir.dev/v1alpha1, kind: Cluster, metadata: {{name: shop}}, spec: {{listeners: {listeners}}}}}"
        );
        let cluster: Cluster = serde_yaml::from_str(&text).expect("a Cluster");
        cluster
            .validate_cel()
            .map_err(|refused| refused.to_string())
    }

    #[test]
    fn a_certificate_comes_from_one_place() {
        for (listeners, why) in [
            ("{client: {tls: {}}}", "either secretName"),
            ("{cluster: {tls: {}}}", "either secretName"),
            (
                "{websocket: {tls: {secretName: a, issuerRef: {name: b}}}}",
                "either secretName",
            ),
            (
                "{client: {tls: {secretName: a, dnsNames: [nats.example]}}}",
                "dnsNames",
            ),
            (
                "{client: {tls: {issuerRef: {name: a, kind: Signer}}}}",
                "ClusterIssuer",
            ),
        ] {
            let refused = check(listeners).expect_err(listeners);
            assert!(refused.contains(why), "{refused}");
        }
        for listeners in [
            "{client: {tls: {secretName: a}}, cluster: {tls: {issuerRef: {name: b}}}}",
            "{client: {tls: {issuerRef: {name: a, kind: ClusterIssuer}, dnsNames: [nats.example]}}}",
            "{client: {tls: {issuerRef: {name: a, kind: AWSPCAIssuer, group: awspca.cert-manager.io}}}}",
        ] {
            check(listeners).expect(listeners);
        }
    }
}
