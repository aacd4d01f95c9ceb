//! Checks that a Bridge may run, and applies its objects.

use api::status::READY;
use api::{Account, Reason, User};
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt as _;
use reconcile::bridge::{Health, Reading, State, admit, payload_limit, restrict};

use super::build::{self, Inputs};
use super::{Halt, Reconciliation, observe};
use crate::difference::hash;
use crate::named::get_named;
use crate::topology::clusters::ClusterView;
use crate::topology::world::NoCluster;

impl Reconciliation<'_> {
    pub(super) async fn run(&self) -> Result<(Health, Option<Reading>), Halt> {
        let bridge = self.bridge;
        if bridge.spec.pipeline.paused {
            return Err(Health::paused().into());
        }
        let account = admit(&self.topology.world, bridge)?;
        let cluster = self.cluster(&account)?;
        let restrictions = restrict(bridge, &cluster.bridge_policy())?;
        let user = self.owned.ensure(build::user(bridge)).await?;
        if let Some(service) = build::service(bridge) {
            self.owned.ensure(service).await?;
        }
        let mut secrets = self.secrets().await?;
        let credentials = self.credentials(&user).await?;
        let inputs = Inputs {
            image: &self.topology.context.bridge_image,
            pods: &self.topology.context.pods,
            url: cluster.url(),
            has_authority: (credentials.data.iter()).any(|data| data.contains_key(build::CA_KEY)),
            restrictions,
            payload_limit: payload_limit(&account),
        };
        let desired = build::deployment(bridge, &inputs);
        let deployment = self.owned.ensure(desired).await?;
        let pods = self.owned.pods().await?;
        let pod = observe::current(&deployment, &pods);
        if let Some(pod) = pod {
            secrets.push(credentials);
            let versions: Vec<_> = secrets.iter().map(|it| it.resource_version()).collect();
            self.owned.refresh(pod, &hash(&versions)).await?;
        }
        let (health, reading) = observe::observe(bridge, &deployment, pod).await;
        if health.is_running() {
            return Ok((health, reading));
        }
        // Prefer the operator's diagnosis, because the pod sees these causes only as timeouts.
        let prepared = self.prepare(&account, &cluster, &user).await;
        Ok((prepared.err().unwrap_or(health), reading))
    }

    fn cluster(&self, account: &Account) -> Result<ClusterView, Health> {
        let cluster = self.topology.world.cluster_of(account);
        let cluster = cluster.map_err(|error| match error {
            NoCluster::NotFound { .. } | NoCluster::None { .. } => {
                Health::waiting(Reason::ClusterNotFound, error)
            }
            _ => Health::stalled(Reason::ReferenceNotUsable, error),
        })?;
        let id = cluster.id();
        if cluster.is_hibernated {
            let message = format!("Cluster {id} is hibernated");
            return Err(Health::new(State::Paused, Reason::Hibernated, message));
        }
        if !cluster.is_served {
            let message = format!("Cluster {id} has no endpoints yet");
            return Err(Health::waiting(Reason::ClusterNotReady, message));
        }
        if cluster.verifies && self.bridge.spec.client_certificate_secret_name.is_none() {
            let message = format!(
                "Cluster {id} requires client certificates; set clientCertificateSecretName"
            );
            return Err(Health::stalled(Reason::ClientCertificateRequired, message));
        }
        Ok(cluster)
    }

    /// The Secrets that the spec names, if a pod may mount them.
    async fn secrets(&self) -> Result<Vec<Secret>, Halt> {
        let spec = &self.bridge.spec;
        let mut names = spec.pipeline.secrets();
        names.extend(spec.client_certificate_secret_name.as_deref());
        let mut secrets = Vec::new();
        for name in names {
            let Some(secret) = get_named(&self.owned.api::<Secret>(), name).await? else {
                let message =
                    format!("Secret {name} does not exist; create it or correct the reference");
                return Err(Health::waiting(Reason::SecretNotFound, message).into());
            };
            if let Some((reason, message)) = crate::topology::lending::refusal(&secret) {
                return Err(Health::stalled(reason, message).into());
            }
            secrets.push(secret);
        }
        Ok(secrets)
    }

    /// The User's Secret, once it has the permissions of the current spec.
    async fn credentials(&self, user: &User) -> Result<Secret, Halt> {
        let name = user.name_any();
        let observed = user.status.as_ref();
        let observed = observed.and_then(|status| status.sync.observed_generation);
        let secret = self.owned.api::<Secret>().get_opt(&name).await?;
        let is_users = |secret: &Secret| {
            let mut owners = secret.owner_references().iter();
            owners.any(|owner| crate::owners::is_kind(owner, "User") && owner.name == name)
        };
        match secret {
            Some(secret) if !is_users(&secret) => Err(self.owned.taken::<Secret>().into()),
            Some(secret) if observed == user.metadata.generation => Ok(secret),
            _ => Err(user_trouble(user)
                .unwrap_or_else(|| {
                    Health::waiting(Reason::Starting, format!("waiting for User {name}"))
                })
                .into()),
        }
    }

    async fn prepare(
        &self,
        account: &Account,
        cluster: &ClusterView,
        user: &User,
    ) -> Result<(), Health> {
        let site = self.site(cluster).await?;
        site.reconciler.prepare_bridge(account, self.bridge).await?;
        user_trouble(user).map_or(Ok(()), Err)
    }
}

fn user_trouble(user: &User) -> Option<Health> {
    let mut conditions = user.status.as_ref()?.sync.conditions.iter();
    let ready = conditions.find(|it| it.type_ == READY && it.status != "True")?;
    let message = format!("User {}: {}", user.name_any(), ready.message);
    Some(Health::waiting(Reason::UserNotReady, message))
}
