//! Reconciles one object: finds its servers, runs the steps, and writes the result.

use std::sync::Arc;
use std::time::{Duration, Instant};

use api::{Kind, Reason, Resource, ResourceId};
use k8s_openapi::jiff::Timestamp;
use kube::Api;
use kube::api::{Patch, PatchParams};
use kube::core::DeserializeGuard;
use kube::runtime::events::EventType;
use reconcile::{LOCATION_ANNOTATION, Location, Obstacle, Outcome, Status, blocked_outcome};
use serde_json::{Value, json};

use super::kinds::Topological;
use super::placement::{Placement, Site};
use super::tenancy::Tenancy;
use super::writing;
use super::{Topology, users};
use crate::context::MANAGER;
use crate::finalizer::FINALIZER;
use crate::secrets::{ConnectionDetails, Secrets, is_missing};
use crate::unparsable;
use crate::workers::Action;

/// The interval at which resources are compared with servers even if nothing has changed.
const RESYNC: Duration = Duration::from_secs(60);
/// The maximum rate of resyncs for one kind. With thousands of objects the interval grows, so that changed
/// objects do not queue behind resyncs.
const RESYNCS_A_SECOND: u32 = 20;
/// The shortest resync interval, for Users whose credentials expire soon.
const RESYNC_MIN: Duration = Duration::from_secs(5);

/// Why a reconciliation must be retried.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("{0}")]
    NotYet(String),
    #[error("Kubernetes API request failed")]
    Kubernetes(#[from] kube::Error),
}

/// Reconciles one object against its servers.
pub async fn reconcile<K: Topological>(
    topology: Arc<Topology>,
    object: Arc<DeserializeGuard<K>>,
) -> Result<Action, Error> {
    let object = match &object.0 {
        Ok(object) => object.clone(),
        Err(invalid) => {
            unparsable::report::<K>(&topology.context, invalid, FINALIZER).await?;
            return Ok(Action::await_change());
        }
    };
    topology.world.ready().await;
    let namespace = object.meta().namespace.clone().unwrap_or_default();
    let api: Api<K> = Api::namespaced(topology.context.client.clone(), &namespace);
    let resource = object.clone().into_resource();
    let reconciliation = Reconciliation {
        topology: &topology,
        api,
        resource: reconcile::inherit(&topology.world, &resource).unwrap_or(resource),
        object,
    };
    match reconciliation.run().await {
        // The object was deleted in the meantime.
        Err(Error::Kubernetes(error)) if is_missing(&error) => Ok(Action::await_change()),
        outcome => outcome,
    }
}

struct Reconciliation<'a, K> {
    topology: &'a Topology,
    api: Api<K>,
    object: K,
    resource: Resource,
}

impl<K: Topological> Reconciliation<'_, K> {
    async fn run(&self) -> Result<Action, Error> {
        if self.resource.is_deleted() {
            return self.clean_up().await;
        }
        let needs_cleanup = writing::needs_cleanup(&self.resource);
        let finalizers = writing::finalizers(&self.resource, needs_cleanup);
        let location = needs_cleanup.then(|| self.placement().location()).flatten();
        let location =
            location.filter(|it| Some(it) != Location::recorded(&self.resource).as_ref());
        if finalizers.is_some() || location.is_some() {
            self.patch_metadata(finalizers, location).await?;
        }
        let outcome = self.outcome().await?;
        self.report(&outcome).await?;
        match &outcome.error {
            Some(error) if outcome.retry => Err(Error::NotYet(error.clone())),
            _ => {
                let overlap = outcome.overlap_left(self.topology.context.environment.now());
                Ok(Action::requeue(
                    self.resync_delay(&outcome)
                        .min(overlap.unwrap_or(Duration::MAX)),
                ))
            }
        }
    }

    fn placement(&self) -> Placement<'_> {
        Placement {
            topology: self.topology,
            resource: &self.resource,
        }
    }

    async fn clean_up(&self) -> Result<Action, Error> {
        let Some(finalizers) = writing::finalizers(&self.resource, false) else {
            return Ok(Action::await_change());
        };
        // Check the policy again, because changing it to `Retain` after the deletion unblocks the resource.
        let outcome = if writing::needs_cleanup(&self.resource) {
            self.outcome().await?
        } else {
            blocked_outcome(
                &self.resource,
                Obstacle::Gone("its deletionPolicy is Retain"),
                &self.topology.context.environment,
            )
        };
        self.report(&outcome).await?;
        let may_go = match &self.resource {
            Resource::User(user) if !outcome.is_gone => {
                users::defers_revocation(self.topology, user).await
            }
            _ => outcome.is_gone,
        };
        if may_go {
            self.patch_metadata(Some(finalizers), None).await?;
            return Ok(Action::await_change());
        }
        let Some(error) = &outcome.error else {
            return Ok(Action::requeue(RESYNC));
        };
        Err(Error::NotYet(format!(
            "{error}; deletion is blocked until this is resolved, deletionPolicy is set to Retain, or the \
             finalizer {FINALIZER} is removed"
        )))
    }

    async fn outcome(&self) -> Result<Outcome, Error> {
        let owner = self.topology.owner().await?;
        let outcome = match self.placement().site(owner).await {
            Ok(Site::Cluster(cluster, site)) => match &self.resource {
                Resource::User(user) => {
                    users::reconcile(self.topology, (&cluster, &site), user).await?
                }
                other => {
                    let tenancy = Tenancy {
                        world: &self.topology.world,
                        cluster: &cluster,
                    };
                    let mut outcome = site.reconciler.reconcile_one(&tenancy, other).await;
                    if let (Resource::Account(account), Status::Account(status)) =
                        (other, &mut outcome.status)
                        && status.public_key.is_some()
                    {
                        status.cluster = Some(cluster.id());
                        status.unmanaged =
                            account.status.as_ref().and_then(|it| it.unmanaged.clone());
                        if !outcome.retry
                            && !other.is_deleted()
                            && let Ok(found) =
                                site.reconciler.unmanaged_assets(&tenancy, account).await
                        {
                            status.unmanaged = found;
                        }
                    }
                    outcome
                }
            },
            Ok(Site::External(site)) => {
                site.external
                    .reconcile_one(&self.topology.world, &self.resource)
                    .await
            }
            Err(obstacle) => {
                if let Resource::User(user) = &self.resource
                    && let Some(pending) =
                        users::revoke_despite(self.topology, user, &obstacle).await?
                {
                    return Ok(pending);
                }
                // An Account's seed stays, because it is the key to the data that was not deleted.
                if let (Obstacle::Gone(_), Resource::User(user)) = (&obstacle, &self.resource) {
                    let secrets = Secrets::new(self.topology.context.client.clone(), "", "");
                    let secret = secrets.of_user(user, &ConnectionDetails::default()).await?;
                    secret.remove_all().await.map_err(Error::NotYet)?;
                }
                blocked_outcome(&self.resource, obstacle, &self.topology.context.environment)
            }
        };
        Ok(outcome)
    }

    /// Writes the status and emits Events, if anything has changed.
    async fn report(&self, outcome: &Outcome) -> Result<(), Error> {
        let id = self.resource.id();
        let event = writing::event(self.resource.sync_status(), outcome);
        let mut moved = None;
        if !outcome.is_gone {
            let old = serde_json::to_value(&self.object).unwrap_or_default();
            let new = serde_json::to_value(&outcome.status).unwrap_or_default();
            let objects = Kind::ALL
                .map(|kind| self.topology.world.count(kind))
                .iter()
                .sum();
            let interval = writing::counter_interval(objects, self.topology.context.counter_writes);
            if !writing::is_due(
                &old["status"],
                &new,
                self.status_age(&id, objects, interval),
                interval,
            ) {
                return Ok(());
            }
            self.write_status(&id, &new).await?;
            self.topology
                .written
                .lock()
                .insert(id, (Instant::now(), Duration::ZERO));
            // After an error the status has no observations, so it says nothing about a move.
            if outcome.error.is_none() {
                moved = writing::moved(&old["status"], &new);
            }
        }
        if outcome.is_gone
            && let Some(cause) = &outcome.error
        {
            self.warn_cluster(Reason::DeletionSkipped, cause).await;
        }
        if let Some((_, Reason::KeyRestored, note)) = &event {
            self.warn_cluster(Reason::KeyRestored, note).await;
        }
        for (type_, reason, note) in event.into_iter().chain(moved) {
            let about = self.object.object_ref(&());
            self.topology
                .context
                .event(&about, type_, reason, &note)
                .await;
        }
        Ok(())
    }

    /// Repeats a warning on the Cluster, where its owner sees it. A terminating namespace accepts no Events at all.
    async fn warn_cluster(&self, reason: Reason, cause: &str) {
        let world = &self.topology.world;
        let recorded = Location::recorded(&self.resource).and_then(|it| it.cluster);
        let id = recorded.or_else(|| {
            world
                .host_of(&self.resource.id())
                .filter(|_| K::KIND == Kind::Account)
        });
        if let Some(cluster) = id.and_then(|id| world.clusters().find(|it| it.id() == id)) {
            let note = format!("{}: {cause}", self.resource.id());
            let about = (&cluster.reference, Some(self.object.object_ref(&())));
            self.topology
                .context
                .related_event(about, EventType::Warning, reason, &note)
                .await;
        }
    }

    /// The time since the status was written. After the operator starts it is random, which spreads the next writes.
    fn status_age(&self, id: &ResourceId, objects: usize, interval: Duration) -> Duration {
        let mut written = self.topology.written.lock();
        if written.len() > 2 * objects.max(1) {
            written.retain(|id, _| self.topology.world.has(id));
        }
        let (known_at, age) = written.entry(id.clone()).or_insert_with(|| {
            let age_s = rand::random_range(writing::QUIET_MIN.as_secs()..=interval.as_secs());
            (Instant::now(), Duration::from_secs(age_s))
        });
        age.saturating_add(known_at.elapsed())
    }

    async fn write_status(&self, id: &ResourceId, status: &Value) -> kube::Result<()> {
        let patch = json!({
            "apiVersion": api::ALPHA_API_VERSION,
            "kind": K::KIND.as_str(),
            "metadata": { "name": id.name, "namespace": id.namespace },
            "status": status,
        });
        let params = PatchParams::apply(MANAGER).force();
        let api = self
            .topology
            .context
            .status_api(K::KIND.as_str(), &id.namespace);
        api.patch_status(&id.name, &params, &Patch::Apply(patch))
            .await
            .map(drop)
    }

    /// Patches the finalizers and the location. Fails on a concurrent change, which the next reconciliation sees.
    async fn patch_metadata(
        &self,
        finalizers: Option<Vec<String>>,
        location: Option<Location>,
    ) -> kube::Result<()> {
        let metadata = self.object.meta();
        let mut patch = json!({"metadata": {"resourceVersion": metadata.resource_version}});
        if let Some(finalizers) = finalizers {
            patch["metadata"]["finalizers"] = finalizers.into();
        }
        if let Some(location) = location {
            patch["metadata"]["annotations"] =
                json!({LOCATION_ANNOTATION: json!(location).to_string()});
        }
        let name = metadata.name.as_deref().unwrap_or_default();
        self.api
            .patch(name, &PatchParams::default(), &Patch::Merge(patch))
            .await
            .map(drop)
    }

    /// The delay until the next resync. It is shorter for credentials that expire soon, so that they are renewed in time.
    fn resync_delay(&self, outcome: &Outcome) -> Duration {
        let expires = match &outcome.status {
            Status::User(user) => user.expires_at.as_ref(),
            _ => None,
        };
        let Some(expires) = expires else {
            let objects = self.topology.world.count(K::KIND);
            let turn = Duration::from_secs(1) / RESYNCS_A_SECOND;
            let round = turn.saturating_mul(u32::try_from(objects).unwrap_or(u32::MAX));
            // Jitter spreads out objects that were reconciled together.
            return RESYNC.max(round.mul_f64(rand::random_range(0.5..1.5)));
        };
        let now: Timestamp = self.topology.context.environment.now();
        let left_s = expires.0.as_second().saturating_sub(now.as_second());
        let part = Duration::from_secs(u64::try_from(left_s / 10).unwrap_or_default());
        part.clamp(RESYNC_MIN, RESYNC)
    }
}
