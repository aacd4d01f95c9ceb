//! Reconciles Users with their Secrets, and revokes their credentials even if the Account no longer leads to a Cluster.

use api::{DeletionPolicy, Reason, User};
use k8s_openapi::jiff::SignedDuration;
use kube::runtime::events::EventType;
use kube::{Resource as _, ResourceExt};
use reconcile::{Obstacle, Outcome, Status, account_id, blocked_outcome};

use super::Topology;
use super::clusters::ClusterView;
use super::kinds::Topological;
use super::sites::ClusterSite;
use super::tenancy::Tenancy;
use super::world::NoCluster;

/// How long an undelivered revocation may block the deletion of a namespace.
const NAMESPACE_DELETION_TIMEOUT: SignedDuration = SignedDuration::from_secs(120);

/// Reconciles a User with its own Secret as the key store.
pub async fn reconcile(
    topology: &Topology,
    (cluster, site): (&ClusterView, &ClusterSite),
    user: &User,
) -> kube::Result<Outcome> {
    let resource = user.clone().into_resource();
    let secret = site.secrets.of_user(user, &site.connection_details).await?;
    let tidied = match resource.is_deleted() {
        true => Ok(()),
        false => secret.tidy().await,
    };
    if secret.is_shared() && !resource.is_deleted() {
        let note = "the User's Secret also holds the keys of an Account or a Cluster; set secretTemplate.name to move \
         the credentials, and do not delete that Secret";
        warn(topology, user, Reason::SecretShared, note).await;
    }
    let world = &topology.world;
    let tenancy = Tenancy { world, cluster };
    let mut outcome = site
        .reconciler
        .reconcile_with(&secret, &tenancy, &resource)
        .await;
    if let Status::User(status) = &mut outcome.status
        && status.account_key.is_some()
    {
        status.cluster = Some(cluster.id());
    }
    if let (Err(message), None) = (tidied, &outcome.error) {
        let reason = Reason::SecretNotWritten;
        let obstacle = Obstacle::Retrying { reason, message };
        return Ok(blocked_outcome(
            &resource,
            obstacle,
            &topology.context.environment,
        ));
    }
    Ok(outcome)
}

/// Performs due revocations although an obstacle keeps the User from its Cluster. Returns an outcome while they are unfinished.
pub async fn revoke_despite(
    topology: &Topology,
    user: &User,
    obstacle: &Obstacle,
) -> kube::Result<Option<Outcome>> {
    if user.public_key().is_none() {
        return Ok(None);
    }
    let resource = user.clone().into_resource();
    let held = |obstacle| {
        Some(blocked_outcome(
            &resource,
            obstacle,
            &topology.context.environment,
        ))
    };
    let mut clusters = accepting(topology, user);
    clusters.retain(|cluster| !cluster.is_deleted);
    let is_revoked = user.spec.deletion_policy == DeletionPolicy::Delete;
    if clusters.is_empty() && matches!(obstacle, Obstacle::Gone(_)) && is_revoked {
        let note = "the Cluster no longer exists; the credentials will be revoked if it is recreated with its Secrets";
        warn(topology, user, Reason::RevocationDeferred, note).await;
    }
    for cluster in &clusters {
        let site = match topology
            .sites
            .cluster(cluster, topology.owner().await?)
            .await
        {
            Ok(site) => site,
            Err(obstacle) => return Ok(held(obstacle)),
        };
        let outcome = reconcile(topology, (cluster, &site), user).await?;
        if outcome.retry && cluster.is_hibernated {
            let message = format!(
                "Cluster {} is hibernated; old credentials are revoked when its brokers run again",
                cluster.id()
            );
            let reason = Reason::Hibernated;
            return Ok(held(Obstacle::Retrying { reason, message }));
        }
        if outcome.retry || resource.is_deleted() && !outcome.is_gone {
            return Ok(Some(outcome));
        }
    }
    Ok(None)
}

/// The Clusters that may accept a User's credentials.
fn accepting(topology: &Topology, user: &User) -> Vec<ClusterView> {
    let world = &topology.world;
    if let Some(id) = user
        .status
        .as_ref()
        .and_then(|status| status.cluster.as_ref())
    {
        return world
            .clusters()
            .filter(|cluster| cluster.id() == *id)
            .collect();
    }
    // The status is from a release that did not record the Cluster.
    let account = world.account_of(&user.clone().into_resource());
    match account.map(|account| world.cluster_of(&account)) {
        Some(Ok(cluster)) => vec![cluster],
        Some(Err(NoCluster::NotAllowed {
            namespace, name, ..
        })) => Vec::from_iter(world.cluster(&namespace, &name)),
        Some(Err(_)) => Vec::new(),
        None => {
            let account = account_id(
                &user.namespace().unwrap_or_default(),
                &user.spec.account_ref,
            );
            world
                .clusters()
                .filter(|cluster| cluster.allows(&account.namespace))
                .collect()
        }
    }
}

/// Whether a deleted User stops blocking its namespace's deletion and leaves the revocation to the Cluster's ledger.
pub async fn defers_revocation(topology: &Topology, user: &User) -> bool {
    let now = topology.context.environment.now();
    let deleted = user.metadata.deletion_timestamp.as_ref();
    let is_overdue =
        deleted.is_some_and(|at| now.duration_since(at.0) >= NAMESPACE_DELETION_TIMEOUT);
    if !is_overdue
        || !topology
            .context
            .is_terminating(&user.namespace().unwrap_or_default())
            .await
    {
        return false;
    }
    let id = user.clone().into_resource().id();
    let note = format!(
        "{id} was deleted with its namespace before the brokers confirmed the revocation of its credentials"
    );
    tracing::warn!("{note}");
    for cluster in accepting(topology, user) {
        let (context, about) = (&topology.context, &cluster.reference);
        context
            .event(about, EventType::Warning, Reason::RevocationDeferred, &note)
            .await;
    }
    true
}

async fn warn(topology: &Topology, user: &User, reason: Reason, note: &str) {
    let (context, about) = (&topology.context, user.object_ref(&()));
    context
        .event(&about, EventType::Warning, reason, note)
        .await;
}
