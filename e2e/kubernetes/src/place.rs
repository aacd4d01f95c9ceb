//! A namespace of its own, with the examples' Cluster and resources.

use anyhow::ensure;
use serde_json::{Value, json};

use crate::endpoint::{AUTHORITY, Endpoint};
use crate::lookup;
use crate::objects::{CONSUMER, KV_BUCKET, Kind, LATER, Objects, SOON, STREAM, USER, wait};
use crate::programs::kubectl;
use crate::s3;
use crate::tenant::Session;
use crate::world::World;

pub struct Place<'a> {
    pub world: &'a World,
    pub namespace: &'static str,
}

impl<'a> Place<'a> {
    /// A namespace with nothing but the two Secrets that the examples ask for.
    pub async fn create(world: &'a World, namespace: &'static str) -> anyhow::Result<Place<'a>> {
        let place = Place { world, namespace };
        place
            .kubectl(&format!("create namespace {namespace}"))
            .await?;
        place
            .kubectl(&format!(
                "label namespace {namespace} pod-security.kubernetes.io/enforce=restricted"
            ))
            .await?;
        let keys = format!(
            "--from-literal=accessKeyId={} --from-literal=secretAccessKey={}",
            s3::KEY_ID,
            s3::SECRET
        );
        place
            .kubectl(&format!("create secret generic backup-s3 {keys}"))
            .await?;
        place.kubectl("create secret generic backup-passphrase --from-literal=passphrase=only-for-this-test").await?;
        Ok(place)
    }

    pub fn objects(&self, kind: Kind) -> Objects {
        Objects::new(&self.world.client, kind, self.namespace)
    }

    pub async fn kubectl(&self, command: &str) -> anyhow::Result<String> {
        kubectl(
            &command
                .split(' ')
                .chain(["--namespace", self.namespace])
                .collect::<Vec<_>>(),
        )
        .await
    }

    pub async fn apply(&self, example: &str, changes: &[(&str, &str)]) -> anyhow::Result<()> {
        let text = std::fs::read_to_string(self.world.path(&format!("examples/{example}")))?;
        let text = text.replace(
            "prefix: main",
            &format!("prefix: main\n      endpoint: {}", s3::ENDPOINT),
        );
        self.apply_text(
            &changes
                .iter()
                .fold(text, |text, (from, to)| text.replace(from, to)),
        )
        .await
    }

    pub async fn apply_text(&self, text: &str) -> anyhow::Result<()> {
        let file = tempfile::NamedTempFile::new()?;
        std::fs::write(&file, text)?;
        self.kubectl(&format!("apply -f {}", file.path().display()))
            .await
            .map(drop)
    }

    pub async fn volume_repository(&self) -> anyhow::Result<Value> {
        let claim = json!({
            "apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "backups"},
            "spec": {"accessModes": ["ReadWriteOnce"], "storageClassName": "shared", "resources": {"requests": {"storage": "1Gi"}}},
        });
        self.apply_text(&claim.to_string()).await?;
        Ok(json!({"volume": {"claimName": "backups", "path": "shop/orders"}}))
    }

    pub async fn all_ready(&self) {
        for (kind, name) in [
            (USER, "clerk"),
            (STREAM, "orders"),
            (CONSUMER, "shipping"),
            (KV_BUCKET, "settings"),
        ] {
            self.objects(kind).ready(LATER, name).await;
        }
    }

    pub async fn credentials(&self, user: &str) -> anyhow::Result<String> {
        lookup::credentials(&self.world.client, self.namespace, user).await
    }

    /// The CAs in a User's Secret.
    pub async fn authority(&self, user: &str) -> anyhow::Result<String> {
        lookup::entry(&self.world.client, self.namespace, user, AUTHORITY).await
    }

    /// Connects with these credentials to the brokers that the User's Secret names.
    pub async fn session(&self, user: &str, credentials: &str) -> anyhow::Result<Session> {
        let open = async || {
            let endpoint = Endpoint::of_user(&self.world.client, self.namespace, user).await?;
            Session::open(endpoint, credentials.to_owned()).await
        };
        Ok(wait(SOON, "the credentials are accepted", open).await)
    }

    /// The final status, which must have this phase.
    pub async fn finished(&self, kind: Kind, name: &str, phase: &str) -> anyhow::Result<Value> {
        let look = |object: &Value| {
            ensure!(
                object["status"]["completionTime"].is_string(),
                "{}",
                object["status"]
            );
            Ok(object["status"].clone())
        };
        let status = self
            .objects(kind)
            .wait(LATER, name, "has finished", look)
            .await;
        ensure!(status["phase"] == phase, "{status}");
        Ok(status)
    }
}
