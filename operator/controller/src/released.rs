//! What the operators of earlier releases stored in Secrets, as `e2e/compatibility/upgrade/record-secrets` saved it.

use std::collections::BTreeMap;
use std::path::Path;

use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::ResourceExt;
use reconcile::Environment;
use serde::Deserialize;
use serde_json::Value;

use crate::context::Context;
use crate::kubernetes::Kubernetes;

/// The Cluster `main` of namespace `shop`, with the Account `shop` and its Users.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Release {
    recorded_at: Timestamp,
    /// As the broker held it.
    pub account_jwt: String,
    /// Those of a deleted User.
    pub revoked_creds: String,
    /// Those that a rotation has replaced. They are in its overlap.
    pub replaced_creds: String,
    objects: Vec<Value>,
}

impl Release {
    pub fn all() -> Vec<Release> {
        let fixtures =
            Path::new(env!("CARGO_MANIFEST_DIR")).join("../../e2e/compatibility/upgrade/fixtures");
        let releases: Vec<Release> = std::fs::read_dir(fixtures)
            .unwrap()
            .map(|entry| entry.unwrap().path().join("operator-secrets.json"))
            .filter(|file| file.exists())
            .map(|file| serde_json::from_slice(&std::fs::read(file).unwrap()).unwrap())
            .collect();
        assert!(!releases.is_empty());
        releases
    }

    /// An API server with the recorded objects, and a context whose clock is an hour ahead of them.
    pub fn restore(&self) -> (Kubernetes, Context) {
        let kubernetes = Kubernetes::default();
        for object in &self.objects {
            let kind = object["kind"].as_str().unwrap().to_lowercase();
            let name = object["metadata"]["name"].as_str().unwrap();
            let root = match kind.as_str() {
                "secret" => "/api/v1",
                _ => "/apis/weir.dev/v1",
            };
            kubernetes.put(
                &format!("{root}/namespaces/shop/{kind}s/{name}"),
                object.clone(),
            );
        }
        let now = self.recorded_at + SignedDuration::from_hours(1);
        let mut context = kubernetes.context();
        context.environment = Environment::new(move || now, rand::random);
        (kubernetes, context)
    }
}

/// The entries of all Secrets, by `SECRET/KEY`.
pub fn entries(kubernetes: &Kubernetes) -> BTreeMap<String, String> {
    let mut entries = BTreeMap::new();
    for secret in kubernetes.all("secrets") {
        let secret: Secret = serde_json::from_value(secret).unwrap();
        for (key, value) in secret.data.iter().flatten() {
            let text = String::from_utf8(value.0.clone()).unwrap();
            entries.insert(format!("{}/{key}", secret.name_any()), text);
        }
    }
    entries
}
