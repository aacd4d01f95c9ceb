//! A namespace of its own whose Accounts are on the main Cluster, and clients that keep the credentials they started with.

use anyhow::{bail, ensure};
use async_nats::ConnectErrorKind;
use async_nats::connection::State;
use serde_json::{Value, json};

use crate::endpoint::Endpoint;
use crate::lookup;
use crate::objects::{ACCOUNT, CLUSTER, Kind, Objects, SOON, USER, wait};
use crate::programs::kubectl;
use crate::world::{BROKERS, NAMESPACE, World};

pub struct Tenant<'a> {
    world: &'a World,
    pub namespace: &'static str,
}

/// An open connection and its credentials.
pub struct Session {
    pub client: async_nats::Client,
    pub credentials: String,
    endpoint: Endpoint,
}

impl<'a> Tenant<'a> {
    /// The operator must watch all namespaces.
    pub async fn new(world: &'a World, namespace: &'static str) -> anyhow::Result<Tenant<'a>> {
        kubectl(&["create", "namespace", namespace]).await?;
        let tenant = Tenant { world, namespace };
        tenant
            .change_cluster(json!({"allowedNamespaces": ["*"]}))
            .await?;
        Ok(tenant)
    }

    pub fn objects(&self, kind: Kind) -> Objects {
        Objects::new(&self.world.client, kind, self.namespace)
    }

    pub async fn change_cluster(&self, spec: Value) -> anyhow::Result<()> {
        self.world
            .objects(CLUSTER)
            .patch(BROKERS, json!({ "spec": spec }))
            .await
    }

    pub async fn kubectl(&self, arguments: &[&str]) -> anyhow::Result<String> {
        kubectl(&[arguments, &["--namespace", self.namespace]].concat()).await
    }

    pub async fn account(&self, name: &str, mut spec: Value) -> anyhow::Result<()> {
        spec["clusterRef"] = json!({"name": BROKERS, "namespace": NAMESPACE});
        self.objects(ACCOUNT).create(name, spec).await
    }

    /// Creates a User and connects with its credentials.
    pub async fn user(&self, name: &str, account: &str) -> anyhow::Result<Session> {
        let spec = json!({"accountRef": {"name": account}, "rotationOverlap": "1h"});
        self.objects(USER).create(name, spec).await?;
        self.session(name).await
    }

    pub async fn session(&self, user: &str) -> anyhow::Result<Session> {
        self.objects(USER).ready(SOON, user).await;
        let client = &self.world.client;
        let connecting = wait(SOON, "the User connects", async || {
            let credentials = lookup::credentials(client, self.namespace, user).await?;
            let endpoint = Endpoint::of_user(client, self.namespace, user).await?;
            Session::open(endpoint, credentials).await
        });
        Ok(connecting.await)
    }

    pub async fn delete(&self, kind: Kind, name: &str) -> anyhow::Result<()> {
        self.objects(kind).delete(name).await?;
        self.objects(kind).gone(name).await;
        Ok(())
    }

    /// Starts the deletion of the namespace.
    pub async fn leave(self) -> anyhow::Result<()> {
        kubectl(&["delete", "namespace", self.namespace, "--wait=false"])
            .await
            .map(drop)
    }
}

impl Session {
    pub async fn open(endpoint: Endpoint, credentials: String) -> anyhow::Result<Session> {
        let options = endpoint.options(&credentials)?;
        let client = options.connect(endpoint.url()).await?;
        Ok(Session {
            client,
            credentials,
            endpoint,
        })
    }

    /// Whether the brokers accept a new connection. Any failure other than a refusal is an error.
    pub async fn is_accepted(&self) -> anyhow::Result<bool> {
        let options = self.endpoint.options(&self.credentials)?;
        match options.connect(self.endpoint.url()).await {
            Ok(_) => Ok(true),
            Err(error) if error.kind() == ConnectErrorKind::AuthorizationViolation => Ok(false),
            Err(error) => bail!(error),
        }
    }

    /// Waits until the connection is closed and a new one is refused.
    pub async fn revoked(&self, after: &str) {
        wait(
            SOON,
            &format!("credentials are revoked after {after}"),
            async || {
                ensure!(
                    self.client.connection_state() != State::Connected,
                    "the connection is open"
                );
                ensure!(!self.is_accepted().await?, "they are accepted");
                Ok(())
            },
        )
        .await;
    }
}
