//! Examples in a namespace of their own.

use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair};
use serde_json::{Value, json};

use super::install::helm_install;
use crate::objects::{CLUSTER, Kind, LATER, Objects, SOON, STREAM, USER, wait};
use crate::programs::kubectl;
use crate::publishing;
use crate::world::World;

pub struct Site<'a> {
    pub world: &'a World,
    pub namespace: &'static str,
}

impl<'a> Site<'a> {
    pub async fn new(
        world: &'a World,
        namespace: &'static str,
        examples: &[&str],
    ) -> anyhow::Result<Site<'a>> {
        // For all namespaces, whatever was shown before.
        helm_install(world, &[]).await?;
        kubectl(&["create", "namespace", namespace]).await?;
        let site = Site { world, namespace };
        site.apply(examples).await?;
        Ok(site)
    }

    /// Waits until they are ready.
    pub async fn apply(&self, examples: &[&str]) -> anyhow::Result<()> {
        self.create(examples).await?;
        self.all_ready().await
    }

    pub async fn create(&self, examples: &[&str]) -> anyhow::Result<()> {
        for example in examples {
            let file = self.world.path(&format!("examples/{example}.yaml"));
            self.kubectl(&["apply", "-f", &file]).await?;
        }
        Ok(())
    }

    pub async fn all_ready(&self) -> anyhow::Result<()> {
        for kind in [CLUSTER, USER, STREAM] {
            for name in self.objects(kind).names().await? {
                self.objects(kind).ready(LATER, &name).await;
            }
        }
        Ok(())
    }

    pub fn objects(&self, kind: Kind) -> Objects {
        Objects::new(&self.world.client, kind, self.namespace)
    }

    pub async fn kubectl(&self, arguments: &[&str]) -> anyhow::Result<String> {
        kubectl(&[arguments, &["--namespace", self.namespace]].concat()).await
    }

    pub async fn change(&self, cluster: &str, spec: Value) -> anyhow::Result<()> {
        let clusters = self.objects(CLUSTER);
        clusters.patch(cluster, json!({ "spec": spec })).await
    }

    pub async fn connect(&self, user: &str) -> async_nats::Client {
        let client = &self.world.client;
        let connecting = async || publishing::connect(client, self.namespace, user).await;
        wait(SOON, &format!("{user} connects"), connecting).await
    }

    /// Creates a TLS Secret for these hosts, signed by a new CA.
    pub async fn certificate(&self, secret: &str, hosts: Vec<String>) -> anyhow::Result<()> {
        let mut authority = CertificateParams::new(Vec::new())?;
        authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let name = &mut authority.distinguished_name;
        name.push(rcgen::DnType::CommonName, secret);
        let (authority_key, key) = (KeyPair::generate()?, KeyPair::generate()?);
        let root = authority.self_signed(&authority_key)?;
        let issuer = Issuer::new(authority, authority_key);
        let certificate = CertificateParams::new(hosts)?.signed_by(&key, &issuer)?;
        self.kubectl(&[
            "create",
            "secret",
            "generic",
            secret,
            &format!("--from-literal=ca.crt={}", root.pem()),
            &format!("--from-literal=tls.crt={}", certificate.pem()),
            &format!("--from-literal=tls.key={}", key.serialize_pem()),
        ])
        .await
        .map(drop)
    }

    pub async fn remove(self) -> anyhow::Result<()> {
        kubectl(&["delete", "namespace", self.namespace, "--wait=false"])
            .await
            .map(drop)
    }
}
