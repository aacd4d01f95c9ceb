//! Certificates that servers show.

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// On a Cluster: each new value rotates the managed route CA and retires all previous route certificates.
pub const ROTATE_CA_ANNOTATION: &str = "weir.dev/rotate-route-ca";

/// On a Cluster: each new value rotates the managed CA of the client listeners.
pub const ROTATE_CLIENT_CA_ANNOTATION: &str = "weir.dev/rotate-client-ca";

/// The value of the approval annotation that turns TLS on for the listeners that serve plaintext unasked.
pub const ENABLE_TLS: &str = "enable-tls";

/// The admission rule of every listener, and its message.
pub const ONE_OF_TLS_AND_PLAINTEXT: &str =
    "!has(self.tls) || !has(self.plaintext) || !self.plaintext";
pub const TLS_EXCLUDES_PLAINTEXT: &str =
    "tls and plaintext are mutually exclusive; remove one of them";

/// The group of cert-manager's own issuers.
const CERT_MANAGER: &str = "cert-manager.io";

/// Certificates for clients.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[x_kube(validation = Rule::new("has(self.managed) && self.managed ? !has(self.secretName) && !has(self.issuerRef) : has(self.secretName) != has(self.issuerRef)").message(
    "set exactly one of secretName (an existing TLS Secret), issuerRef (a cert-manager issuer) and managed: true \
     (the Cluster's own CA)"
))]
#[x_kube(validation = Rule::new("!has(self.dnsNames) || !has(self.secretName)").message(
    "dnsNames requires issuerRef or managed; with secretName, remove dnsNames and include the names in the Secret's \
     certificate"
))]
#[x_kube(validation = Rule::new("!has(self.managed) || !self.managed || !has(self.verify) || !self.verify").message(
    "verify requires secretName or issuerRef: the managed CA issues no client certificates"
))]
#[serde(rename_all = "camelCase")]
pub struct ClientTls {
    /// Have the operator issue and renew the certificate from the Cluster's own CA, instead of `secretName` or
    /// `issuerRef`. Users' Secrets carry the CA. This is what a listener without `tls` does.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub managed: bool,
    /// Name of a Secret in the same namespace with `tls.crt`, `tls.key` and, for client certificate verification,
    /// `ca.crt`. Brokers reload it without a restart. An invalid certificate is reported, and brokers keep their
    /// current one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub secret_name: Option<String>,
    /// A cert-manager issuer, instead of `secretName`. The operator creates a Certificate for the brokers' DNS names
    /// and addresses, which cert-manager renews. Public CAs do not sign in-cluster names: with those, create the
    /// certificate yourself and set `secretName`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub issuer_ref: Option<IssuerRef>,
    /// Additional DNS names for the certificate, such as `nats.example`. Requires `issuerRef` or `managed`.
    /// Advertised addresses and those of load balancers are always included.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(
        length(max = 32),
        inner(
            length(min = 1, max = 253),
            regex(pattern = r"^(\*\.)?[A-Za-z0-9]([-A-Za-z0-9.]*[A-Za-z0-9])?$")
        )
    )]
    pub dns_names: Vec<String>,
    /// Require client certificates signed by `ca.crt` (mutual TLS). The operator presents `tls.crt`, so that
    /// certificate must also be valid for client authentication.
    #[serde(default)]
    pub verify: bool,
}

/// The CA that the operator runs for client listeners.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct ClientCa {
    /// How long Users' Secrets carry a new CA beside the old one before brokers switch to it. Clients must read `ca.crt`
    /// again within this time.
    pub rotation_overlap: crate::Duration,
}

impl Default for ClientCa {
    fn default() -> Self {
        ClientCa {
            rotation_overlap: crate::Duration::from_secs(30 * 86_400),
        }
    }
}

/// Certificates between servers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[x_kube(validation = Rule::new("has(self.secretName) != has(self.issuerRef)").message(
    "set exactly one of secretName (an existing TLS Secret) and issuerRef (a cert-manager issuer)"
))]
#[serde(rename_all = "camelCase")]
pub struct RouteTls {
    /// Name of a Secret in the same namespace with `tls.crt`, `tls.key` and `ca.crt`, valid for
    /// `*.CLUSTER-servers.NAMESPACE.svc`. Each broker presents the certificate and pins its key: other certificates
    /// from the same CA are rejected. An invalid certificate is reported, and brokers keep their current one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub secret_name: Option<String>,
    /// A cert-manager issuer, instead of `secretName`. It must provide `ca.crt`, as CA and Vault issuers do.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub issuer_ref: Option<IssuerRef>,
}

/// Who signs certificates: an issuer of cert-manager, or one that works with it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[x_kube(validation = Rule::new("self.group != 'cert-manager.io' || self.kind == 'Issuer' || self.kind == 'ClusterIssuer'").message(
    "kind must be Issuer or ClusterIssuer for group cert-manager.io; for an external issuer, also set group"
))]
#[serde(rename_all = "camelCase")]
pub struct IssuerRef {
    /// Name of the issuer.
    #[schemars(length(min = 1, max = 253))]
    pub name: String,
    /// Kind of the issuer: `Issuer` (in the same namespace), `ClusterIssuer`, or the kind of an external issuer.
    #[serde(default = "issuer")]
    #[schemars(length(min = 1, max = 63), regex(pattern = r"^[A-Za-z][A-Za-z0-9]*$"))]
    pub kind: String,
    /// API group of the issuer. Set it for external issuers.
    #[serde(default = "cert_manager")]
    #[schemars(length(min = 1, max = 253))]
    pub group: String,
}

/// What the operator's Certificates ask of their issuers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct IssuedCertificates {
    /// Common name, which a Vault role requires unless it has `require_cn=false`. Default: none.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 64))]
    pub common_name: Option<String>,
    /// Algorithm and size of the private key. A Vault role takes RSA keys by default.
    pub key_type: KeyType,
    /// Requested lifetime, at least `1h`. Default: cert-manager's, 90 days.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub duration: Option<crate::Duration>,
}

/// Algorithm and size of a private key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "UPPERCASE")]
pub enum KeyType {
    #[default]
    Ecdsa256,
    Ecdsa384,
    Rsa2048,
    Rsa3072,
    Rsa4096,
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
            ("{client: {tls: {}}}", "exactly one of secretName"),
            ("{client: {tls: {managed: false}}}", "exactly one of"),
            (
                "{client: {tls: {managed: true, secretName: a}}}",
                "exactly one of",
            ),
            (
                "{client: {tls: {managed: true, verify: true}}}",
                "no client certificates",
            ),
            (
                "{client: {plaintext: true, tls: {managed: true}}}",
                "mutually exclusive",
            ),
            (
                "{websocket: {plaintext: true, tls: {managed: true}}}",
                "mutually exclusive",
            ),
            (
                "{mqtt: {plaintext: true, tls: {managed: true}}}",
                "mutually exclusive",
            ),
            (
                "{leafnode: {plaintext: true, tls: {managed: true}}}",
                "mutually exclusive",
            ),
            ("{cluster: {tls: {}}}", "exactly one of secretName"),
            (
                "{websocket: {tls: {secretName: a, issuerRef: {name: b}}}}",
                "exactly one of secretName",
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
            "{client: {tls: {managed: true, dnsNames: [nats.example]}}}",
            "{client: {tls: {secretName: a}}, cluster: {tls: {issuerRef: {name: b}}}}",
            "{client: {tls: {issuerRef: {name: a, kind: ClusterIssuer}, dnsNames: [nats.example]}}}",
            "{client: {tls: {issuerRef: {name: a, kind: AWSPCAIssuer, group: awspca.cert-manager.io}}}}",
        ] {
            check(listeners).expect(listeners);
        }
    }
}
