//! The controller of Bridges. Each Bridge owns a User, a Deployment of one pod and, for an HTTP source, a Service.
//!
//! `run` decides whether the pod may run, and applies the objects from `build`; `owned` writes only objects that the Bridge owns.
//! `observe` queries the pod, `status` decides when to write the status, and `deletion` cleans up.

mod build;
mod deletion;
mod observe;
mod owned;
mod run;
mod status;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use api::bridge::LABEL;
use api::{Bridge, Reason};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::{Pod, Service};
use kube::api::{Patch, PatchParams};
use kube::core::DeserializeGuard;
use kube::runtime::events::EventType;
use kube::runtime::reflector::ObjectRef;
use kube::runtime::{Controller, watcher};
use kube::{Resource as _, ResourceExt as _};
use reconcile::bridge::{Health, Reading, State};
use reconcile::{Obstacle, account_id};
use serde_json::json;

use super::clusters::ClusterView;
use super::sites::ClusterSite;
use super::watches::Controllers;
use super::{Topology, triggers};
use crate::context::{MANAGER, Scope};
use crate::drive::drive;
use crate::explain::chain;
use crate::finalizer::FINALIZER;
use crate::secrets::is_missing;
use crate::stop::Stop;
use crate::unparsable;
use crate::workers::Action;
use owned::Owned;

/// The resync interval of a Bridge. Polling is needed because not all changes of pods and Secrets cause a watch event.
const SETTLED: Duration = Duration::from_secs(30);
const UNSETTLED: Duration = Duration::from_secs(5);
/// The time allotted to one Bridge. The resync interval is at least this multiplied by the number of Bridges, which
/// bounds the rate of requests and status writes.
const TURN: Duration = Duration::from_millis(500);

/// Why a Bridge's pod must not run, or why its reconciliation failed.
enum Halt {
    Stop(Health),
    Failed(kube::Error),
}

impl From<Health> for Halt {
    fn from(health: Health) -> Halt {
        Halt::Stop(health)
    }
}

impl From<kube::Error> for Halt {
    fn from(error: kube::Error) -> Halt {
        match &error {
            // If the new spec is rejected, the pod of the previous spec must stop.
            kube::Error::Api(status) if matches!(status.code, 400 | 403 | 413 | 422) => {
                Halt::Stop(Health::stalled(Reason::ApplyFailed, chain(&error)))
            }
            _ => Halt::Failed(error),
        }
    }
}

/// Runs the controllers of Bridges, one for each scope.
pub(super) fn start(
    topology: &Arc<Topology>,
    stop: &Stop,
    controllers: Controllers<Bridge>,
) -> Vec<BoxFuture<'static, ()>> {
    let scoped = controllers.into_iter().zip(topology.context.scopes());
    scoped
        .map(|(controller, scope)| start_one(topology, stop, controller, &scope))
        .collect()
}

fn start_one(
    topology: &Arc<Topology>,
    stop: &Stop,
    controller: Controller<DeserializeGuard<Bridge>>,
    scope: &Scope,
) -> BoxFuture<'static, ()> {
    let ours = || watcher::Config::default().labels(LABEL);
    let (known, counted) = (controller.store(), controller.store());
    let account =
        |bridge: &Bridge| account_id(bridge.namespace_or_default(), &bridge.spec.account_ref);
    let dependents =
        triggers::matching(topology.feed.subscribe(), known, move |bridge, changes| {
            !changes.clusters.is_empty() || changes.accounts.contains(&account(bridge))
        });
    let controller = controller
        .owns(scope.api::<DeserializeGuard<api::User>>(), ours())
        .owns(scope.api::<Deployment>(), ours())
        .owns(scope.api::<Service>(), ours())
        .watches(scope.api::<Pod>(), ours(), |pod| {
            Some(ObjectRef::new(pod.labels().get(LABEL)?).within(&pod.namespace()?))
        })
        .reconcile_on(dependents);
    let [for_groups, for_work] = [(); 2].map(|()| Arc::clone(topology));
    drive(
        controller,
        Arc::clone(&topology.context),
        stop.clone(),
        move |bridge| {
            for_groups
                .world
                .host_of(&account(bridge))
                .unwrap_or_default()
        },
        move |bridge, _| reconcile(Arc::clone(&for_work), bridge, counted.len()),
    )
    .boxed()
}

async fn reconcile(
    topology: Arc<Topology>,
    object: Arc<DeserializeGuard<Bridge>>,
    bridges: usize,
) -> kube::Result<Action> {
    let bridge = match &object.0 {
        Ok(bridge) => bridge,
        Err(invalid) => {
            // Stop the pod, because a Bridge that cannot be parsed cannot be checked against its Cluster's restrictions.
            let unread = Bridge {
                metadata: invalid.metadata.clone(),
                spec: api::BridgeSpec::default(),
                status: None,
            };
            let context = &topology.context;
            Owned::new(&context.client, &unread).stop().await?;
            context.metrics.set_bridge(&unread.id().to_string(), None);
            unparsable::report::<Bridge>(context, invalid, FINALIZER).await?;
            return Ok(Action::await_change());
        }
    };
    topology.world.ready().await;
    let reconciliation = Reconciliation {
        owned: Owned::new(&topology.context.client, bridge),
        topology: &topology,
        bridge,
        round: TURN.saturating_mul(u32::try_from(bridges).unwrap_or(u32::MAX)),
    };
    let outcome = match bridge.metadata.deletion_timestamp {
        Some(_) => reconciliation.delete().await,
        None => reconciliation.maintain().await,
    };
    match outcome {
        Err(error) if is_missing(&error) => Ok(Action::requeue(UNSETTLED)),
        outcome => outcome,
    }
}

struct Reconciliation<'a> {
    topology: &'a Topology,
    bridge: &'a Bridge,
    owned: Owned<'a>,
    /// The time allotted to reconciling every Bridge once.
    round: Duration,
}

impl Reconciliation<'_> {
    async fn maintain(&self) -> kube::Result<Action> {
        if !self.bridge.finalizers().iter().any(|it| it == FINALIZER) {
            self.set_finalizer(true).await?;
        }
        let (health, reading) = match self.run().await {
            Ok(seen) => seen,
            Err(Halt::Stop(health)) => {
                self.owned.stop().await?;
                (health, None)
            }
            Err(Halt::Failed(error)) => return Err(error),
        };
        let is_ready = (health.state != State::Paused).then(|| health.is_running());
        let id = self.bridge.id().to_string();
        self.topology.context.metrics.set_bridge(&id, is_ready);
        self.report(&health, reading).await
    }

    /// Writes the status and an Event if they are due. Returns when to reconcile again.
    async fn report(&self, health: &Health, reading: Option<Reading>) -> kube::Result<Action> {
        let context = &self.topology.context;
        let period = SETTLED.max(self.round);
        let new = status::build(self.bridge, health, reading, context.environment.now());
        let old = self.bridge.status.clone().unwrap_or_default();
        let requeue = Action::requeue(match health.state {
            State::Running | State::Paused => period,
            State::Waiting | State::Stalled => UNSETTLED.max(self.round),
        });
        match status::due(&old, &new, period) {
            status::Due::No => return Ok(requeue),
            status::Due::Soon => return Ok(Action::requeue(status::MIN_GAP)),
            status::Due::Now => {}
        }
        let name = self.bridge.name_or_empty();
        let patch = Patch::Apply(json!({
            "apiVersion": api::ALPHA_API_VERSION,
            "kind": api::bridge::KIND,
            "metadata": {"name": name},
            "status": new,
        }));
        let params = PatchParams::apply(MANAGER).force();
        let namespace = self.bridge.namespace_or_default();
        let api = self
            .topology
            .context
            .status_api(api::bridge::KIND, namespace);
        api.patch_status(name, &params, &patch).await?;
        if let Some(type_) = status::event(&old, health) {
            self.event(type_, health.reason, &health.message).await;
        }
        Ok(requeue)
    }

    async fn event(&self, type_: EventType, reason: Reason, note: &str) {
        let (context, about) = (&self.topology.context, self.bridge.object_ref(&()));
        context.event(&about, type_, reason, note).await;
    }

    /// Adds or removes the finalizer. Fails if the Bridge was changed concurrently.
    async fn set_finalizer(&self, is_desired: bool) -> kube::Result<()> {
        let found = self.bridge.finalizers().iter().map(String::as_str);
        let others = found.filter(|name| *name != FINALIZER);
        let finalizers: Vec<&str> = others.chain(is_desired.then_some(FINALIZER)).collect();
        let patch = Patch::Merge(json!({"metadata": {
            "finalizers": finalizers,
            "resourceVersion": self.bridge.metadata.resource_version,
        }}));
        let (api, params) = (self.owned.api::<Bridge>(), PatchParams::default());
        let name = self.bridge.name_or_empty();
        api.patch(name, &params, &patch).await.map(drop)
    }

    async fn site(&self, cluster: &ClusterView) -> Result<Arc<ClusterSite>, Health> {
        let not_ready = |message: String| Health::waiting(Reason::ClusterNotReady, message);
        let owner = self.topology.owner().await;
        let owner = owner.map_err(|error| not_ready(chain(&error)))?;
        let site = self.topology.sites.cluster(cluster, owner).await;
        site.map_err(|obstacle| match obstacle {
            Obstacle::Retrying { reason, message } => Health::waiting(reason, message),
            _ => not_ready(format!("Cluster {} is not usable", cluster.id())),
        })
    }
}
