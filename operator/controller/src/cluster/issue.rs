//! Certificates that cert-manager issues and renews, for listeners that name an issuer.
//!
//! The operator creates a cert-manager Certificate. That produces a Secret of the same name, which is used
//! like a user-provided one.

use std::collections::BTreeMap;

use api::cluster::IssuerRef;
use kube::{CustomResource, ResourceExt};
use serde::{Deserialize, Serialize};

use super::validate::Invalid;

/// The subset of cert-manager's Certificate that the operator uses.
#[derive(CustomResource, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "cert-manager.io",
    version = "v1",
    kind = "Certificate",
    namespaced,
    schema = "disabled",
    status = "CertificateStatus",
    derive = "PartialEq"
)]
#[serde(rename_all = "camelCase", default)]
pub struct CertificateSpec {
    pub secret_name: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub common_name: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub duration: Option<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub dns_names: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub ip_addresses: Vec<String>,
    pub usages: Vec<String>,
    pub private_key: PrivateKey,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub issuer_ref: Option<IssuerRef>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct PrivateKey {
    pub algorithm: String,
    pub size: u16,
    pub rotation_policy: String,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct CertificateStatus {
    pub conditions: Vec<CertificateCondition>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct CertificateCondition {
    #[serde(rename = "type")]
    pub type_: String,
    pub status: String,
    pub reason: String,
    pub message: String,
}

/// The availability of cert-manager, and the cluster's Certificates.
#[derive(Clone, Debug, PartialEq)]
pub enum Issuance {
    /// The cluster's Certificates, by name.
    Served(BTreeMap<String, Certificate>),
    /// cert-manager is unavailable, for this reason.
    Missing(String),
}

impl Issuance {
    /// Why the Certificate of this name is not ready. `None` if it is.
    pub fn problem(&self, name: &str, field: &'static str) -> Option<Invalid> {
        let certificates = match self {
            Issuance::Served(certificates) => certificates,
            Issuance::Missing(why) => {
                let why = why.clone();
                return Some(Invalid::NoCertManager { field, why });
            }
        };
        let status = certificates.get(name).map(|found| found.status.clone());
        let conditions = status.flatten().unwrap_or_default().conditions;
        let find = |type_: &str| conditions.iter().find(|found| found.type_ == type_);
        let ready = find("Ready");
        if ready.is_some_and(|ready| ready.status == "True") {
            return None;
        }
        let failed = find("Issuing").filter(|issuing| issuing.reason == "Failed");
        let message = failed.or(ready).map(|found| found.message.clone());
        Some(Invalid::NotIssued {
            name: name.to_owned(),
            why: message.unwrap_or_else(|| "cert-manager has not processed it yet".to_owned()),
            has_failed: failed.is_some(),
        })
    }

    /// The Certificates that are no longer desired.
    pub fn leftover(&self, desired: &[Certificate]) -> Vec<String> {
        let Issuance::Served(found) = self else {
            return Vec::new();
        };
        let is_desired = |name: &String| desired.iter().any(|one| one.name_any() == *name);
        found
            .keys()
            .filter(|name| !is_desired(name))
            .cloned()
            .collect()
    }
}
