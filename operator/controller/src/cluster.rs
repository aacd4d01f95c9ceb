//! The controller of Clusters.
//!
//! A reconciliation goes through separate steps:
//!
//! 1. `dereference` reads the objects that the Cluster refers to and owns.
//! 2. `default_tls` completes the spec, and `validate` builds the desired state; they are pure. Certificates from cert-manager
//!    (`issue`) are requested and awaited here, and `client_ca` and `gateway_ca` issue the managed ones.
//! 3. `observe` reads the brokers' reports, from which `floor` decides whether they are recent enough to be updated, and `hold`
//!    what waits for a restart. If the spec waits or is refused, `attempt` repeats these steps with the last applied one.
//! 4. `scale`, `route_tls` and `build` decide the number of servers, how they authenticate each other, and all objects; no I/O.
//! 5. `apply` writes those objects to the Kubernetes API.
//! 6. `fleet`, `config_sync`, `roll` and `volumes` decide the next actions for running servers; they are pure. `act` executes
//!    the actions, and `upkeep` adds requested restarts, spreading over nodes and rebalancing.
//! 7. `status` and `recovery` derive the conditions and the next step of a forced recovery.

mod account_names;
mod act;
mod addresses;
pub(crate) mod apply;
mod approval;
mod archive_keys;
mod attempt;
mod authority;
mod availability;
mod bootstrap;
mod bridges;
mod build;
mod catching_up;
pub(crate) mod certificates;
mod claim_settings;
mod claim_template;
mod client_ca;
mod config_files;
mod config_sync;
mod correction;
pub(crate) mod default_tls;
mod dereference;
mod diagnosis;
mod drains;
mod fleet;
mod floor;
mod gateway_ca;
mod guard;
mod hold;
mod issue;
mod last_applied;
mod links;
mod logins;
mod maintenance;
mod memory_limit;
mod monitor_login;
mod nodes;
mod observe;
mod overrides;
mod rebalance;
mod recovery;
mod refusal;
mod roll;
mod rollback;
mod route_tls;
mod scale;
mod spread;
mod status;
mod storage_keys;
mod stores;
mod token_login;
mod trouble;
mod upgrade;
mod upkeep;
mod validate;
mod volumes;
mod x509;
mod zones;

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use api::Reason;
use api::cluster::{Cluster, ClusterStatus, UpdateStrategy};
use futures::future::BoxFuture;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{Pod, Secret, Service, ServiceAccount};
use k8s_openapi::api::networking::v1::NetworkPolicy;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use kube::core::{DeserializeGuard, PartialObjectMeta};
use kube::runtime::reflector::{ObjectRef, Store};
use kube::runtime::{Controller, watcher};
use reconcile::pages;

use crate::context::{Context, Scope};
use crate::drive::{by_namespace, drive};
use crate::explain::chain;
use crate::stop::Stop;
use crate::unparsable;
use crate::workers::Action;
use crate::{conditions, difference, names};

use act::Actions;
use apply::Mode;
use attempt::Attempt;
use build::Objects;
use catching_up::CatchingUp;
use config_sync::Sync;
use dereference::Found;
use drains::Evictable;
use fleet::{PodState, Server};
use last_applied::LastApplied;
use observe::Observed;
use refusal::Refusal;
use roll::{Decision, Rules};
use scale::Plan;
use status::Situation;
use validate::ValidCluster;

/// The requeue interval during a change. Brokers must be polled, because they send no notifications.
const WORKING: Duration = Duration::from_secs(2);
/// The requeue interval while a link is down or a login waits for its User, which can last for days.
const LINKING: Duration = Duration::from_secs(5);
/// The requeue interval of a settled Cluster. It catches unwatched changes: node labels, certificates and broker health.
const SETTLED: Duration = Duration::from_secs(30);

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Dereference(#[from] dereference::Error),
    #[error(transparent)]
    Invalid(#[from] validate::Invalid),
    #[error("issuing the route certificate")]
    RouteCertificate(#[from] rcgen::Error),
    #[error("issuing the certificates of the listeners")]
    ClientCertificate(#[source] rcgen::Error),
    #[error("applying owned objects")]
    Apply(#[from] apply::Error),
    #[error(transparent)]
    Act(#[from] act::Error),
    #[error("updating deletion protection")]
    Guard(#[source] kube::Error),
    #[error("following the Restore in spec.bootstrap")]
    Bootstrap(#[source] kube::Error),
    #[error("updating status")]
    Status(#[source] kube::Error),
    #[error("reporting an invalid resource")]
    Unparsable(#[source] kube::Error),
}

/// The controllers of Clusters, one for each scope.
pub fn controllers(context: &Arc<Context>, stop: &Stop) -> Vec<BoxFuture<'static, ()>> {
    let scopes = context.scopes();
    let controllers = scopes.iter().map(|scope| {
        let controller = controller(scope);
        let (store, exporting) = (controller.store(), Arc::clone(context));
        let driven = drive(
            controller,
            Arc::clone(context),
            stop.clone(),
            |cluster| format!("{}/{}", by_namespace(cluster), cluster.name_any()),
            reconcile,
        );
        Box::pin(async move {
            tokio::select! {
                () = driven => {}
                () = availability::export(&store, &exporting.metrics) => {}
            }
        }) as BoxFuture<'static, ()>
    });
    controllers.collect()
}

/// Builds the controller. `DeserializeGuard` keeps a Cluster that cannot be parsed from breaking the watch of the others.
fn controller(scope: &Scope) -> Controller<DeserializeGuard<Cluster>> {
    let ours = || watcher::Config::default().labels(names::CLUSTER_LABEL);
    let clusters = scope.api::<DeserializeGuard<Cluster>>();
    let clusters = Controller::new(clusters, watcher::Config::default());
    let known = clusters.store();
    clusters
        .owns(scope.api::<StatefulSet>(), ours())
        .owns(scope.api::<Service>(), ours())
        .owns(scope.api::<ServiceAccount>(), ours())
        .owns(scope.api::<PodDisruptionBudget>(), ours())
        .owns(scope.api::<NetworkPolicy>(), ours())
        .watches(scope.api::<Pod>(), ours(), |pod| {
            let cluster = pod.labels().get(names::CLUSTER_LABEL)?;
            Some(ObjectRef::new(cluster).within(&pod.namespace()?))
        })
        // Watch all Secrets, because most of the relevant ones belong to users.
        .watches(
            scope.api::<PartialObjectMeta<Secret>>(),
            watcher::Config::default(),
            move |secret| readers(&known, &secret),
        )
}

/// The Clusters that depend on a Secret.
fn readers(
    known: &Store<DeserializeGuard<Cluster>>,
    secret: &PartialObjectMeta<Secret>,
) -> Vec<ObjectRef<DeserializeGuard<Cluster>>> {
    let clusters = known.state();
    let readers = clusters.iter().filter(|found| {
        found.0.as_ref().is_ok_and(|cluster| {
            cluster.namespace() == secret.namespace()
                && (dereference::secrets(cluster).contains(&secret.name_any())
                    || guard::keys::may_need_label(cluster, secret))
        })
    });
    readers
        .map(|cluster| ObjectRef::from_obj(cluster.as_ref()))
        .collect()
}

async fn reconcile(
    cluster: Arc<DeserializeGuard<Cluster>>,
    context: Arc<Context>,
) -> Result<Action, Error> {
    let salvaged;
    let (cluster, refusal) = match &cluster.0 {
        Ok(cluster) => (cluster, None),
        Err(invalid) => {
            salvaged = attempt::salvage(invalid, &context).await?;
            let Some((cluster, refusal)) = &salvaged else {
                let reported = unparsable::report::<Cluster>(&context, invalid, guard::FINALIZER);
                reported.await.map_err(Error::Unparsable)?;
                return Ok(Action::await_change());
            };
            (cluster, Some(refusal.clone()))
        }
    };
    let now = conditions::whole_seconds(context.environment.now());
    let attempt = Attempt {
        cluster,
        context: &context,
        now,
    };
    let outcome = reconcile_cluster(&attempt, refusal).await;
    if let Err(error) = &outcome {
        let error = chain(error);
        let failing = match guard::explain_termination(cluster, &error) {
            Some(message) => status::stalled(cluster, Reason::NamespaceTerminating, message, now),
            None => status::failing(cluster, &error, now),
        };
        // Ignore a failure to report, since the API server may be the cause. The original error is logged.
        if attempt.report_observed(failing.clone()).await.is_err() {
            report(cluster, &context, failing).await.ok();
        }
    }
    outcome
}

async fn reconcile_cluster(
    attempt: &Attempt<'_>,
    refusal: Option<Refusal>,
) -> Result<Action, Error> {
    let &Attempt {
        cluster,
        context,
        now,
    } = attempt;
    let stays = guard::guard(cluster, context).await;
    if !stays.map_err(Error::Guard)? {
        // Kubernetes garbage-collects the objects that the Cluster owns.
        return Ok(Action::await_change());
    }
    let waiting = match cluster.spec.paused {
        true => Some(status::paused(cluster, now)),
        false => bootstrap::await_keys(cluster, context, now)
            .await
            .map_err(Error::Bootstrap)?,
    };
    if let Some(status) = waiting {
        attempt.report_observed(status).await?;
        return Ok(Action::requeue(SETTLED));
    }
    attempt.run(refusal).await
}

/// One reconciliation of a Cluster, with its newest or its last applied spec.
struct Pass<'a> {
    cluster: &'a Cluster,
    context: &'a Context,
    found: Found,
    valid: ValidCluster,
    now: Timestamp,
}

impl Pass<'_> {
    async fn run(&self, observed: Observed) -> Result<Action, Error> {
        let valid = &self.valid;
        let actions = Actions::new(self.context, self.cluster, valid, &self.found.roots);
        if let Some(obsolete) = claim_settings::obsolete(&valid.pools, &self.found) {
            actions.delete_obsolete(&obsolete).await?;
            let message = "replacing unbound PVCs that have another StorageClass or claim template";
            let status = status::waiting(self.cluster, Reason::ReplacingClaims, message, self.now);
            report(self.cluster, self.context, status).await?;
            return Ok(Action::requeue(WORKING));
        }
        let mut plan = scale::plan(valid, &self.found, &observed);
        let catching_up = CatchingUp::of(&self.found.pods, &observed);
        let route_tls = route_tls::plan(&route_tls::Inputs {
            cluster: self.cluster,
            valid,
            found: &self.found,
            observed: &observed,
            now: self.now,
        })?;
        let mut built = build::build(valid, &plan.sizes, &route_tls);
        let brokers = fleet::states(valid, &plan.sizes, &self.found);
        let evictable = Evictable::of(valid, &brokers, &observed, &catching_up);
        built.objects.allow_evictions(evictable);
        if self.is_without_quorum(&observed) {
            built.objects.serve_from_unready_brokers();
        }
        let applied = self.apply(built.objects).await?;
        let mut servers = match valid.spec.hibernated {
            true => Vec::new(),
            false => fleet::assess(
                valid,
                &plan.sizes,
                &self.found,
                &applied.stateful_sets,
                &observed,
                &built.config_hashes,
            ),
        };
        actions.report_repairs(&applied.repaired).await;
        actions.note_caught_up(&catching_up.done).await?;
        actions.resize(&mut plan).await?;
        if let Some(offer) = recovery::streams::offer(&observed.quorum)
            && approval::is_approved(self.cluster, &offer.approval)
        {
            actions.recover_streams(&offer).await;
        }
        let rebalance = self.upkeep(&actions, &mut servers, &plan).await?;
        let unreloaded = self
            .sync_configs(
                &actions,
                &servers,
                &built.config_hashes,
                route_tls.is_cutover() || valid.recovery.is_rebuilding(),
            )
            .await?;
        for server in &servers {
            let is_unreloaded = unreloaded.contains(&server.name);
            if valid
                .recovery
                .needs_restart(server, is_unreloaded, &observed.quorum)
            {
                actions.restart(server).await?;
            }
        }
        let roll = self.roll(&actions, &servers, &unreloaded, &plan).await?;
        let (growing, not_growing) = self.reconcile_volumes(&actions, &plan, &observed).await?;
        let situation = Situation {
            valid,
            servers: &servers,
            has_pods: !self.found.pods.is_empty(),
            plan: &plan,
            roll: &roll,
            route_tls: &route_tls,
            waiting: waiting(&servers, &unreloaded),
            applied: &applied,
            observed: &observed,
            catching_up: &catching_up,
            growing: &growing,
            not_growing,
            config_hash: config_hash(&built.config_hashes),
            operator_key: self.found.roots.operator_key(),
        };
        let mut status = status::compute(self.cluster, &situation, self.now);
        status.unbound_pools = claim_settings::unbound_pools(&valid.pools, &self.found);
        account_names::fill(self.context, self.cluster, &mut status).await;
        let is_rebalancing = rebalance.as_ref().is_some_and(|progress| !progress.done);
        status.rebalance = rebalance.or(status.rebalance);
        let awaits_window =
            matches!(roll, Decision::Later { .. }) && valid.hold.awaited_approval.is_none();
        let is_idle = valid.spec.hibernated || awaits_window;
        let is_settled =
            self.is_ready(&status) && evictable != Evictable::NoBroker && !is_rebalancing;
        let is_linked = status.links.iter().all(|link| link.reason.is_none());
        let wait = match is_idle || is_settled {
            true if config_sync::turn(&servers, self.now).is_some() => WORKING,
            true if !is_linked && !valid.spec.hibernated => LINKING,
            true if !valid.logins.problems.is_empty() => LINKING,
            true => SETTLED,
            false => WORKING,
        };
        report(self.cluster, self.context, status).await?;
        Ok(Action::requeue(wait))
    }

    /// Applies the objects. A new spec is first tried in a dry run, so that one which Kubernetes refuses changes nothing.
    async fn apply(&self, objects: Objects) -> Result<apply::Applied, Error> {
        let client = &self.context.client;
        let valid = &self.valid;
        let record = &valid.hold.record;
        let is_new = *record != LastApplied::read(self.found.config.as_ref())
            || record.as_ref().map(|it| it.generation) != self.cluster.metadata.generation;
        if is_new && valid.hold.refusal.is_none() {
            apply::apply(client, valid, objects.clone(), Mode::DryRun).await?;
        }
        let certificates = build::issued(valid);
        let leftover = match valid.hold.is_earlier_spec() {
            // The newest spec may need them.
            true => Vec::new(),
            false => self.found.issuance.leftover(&certificates),
        };
        apply::issue(client, valid, &self.found.issuance, certificates, &leftover).await?;
        let mode = match status::is_settled(self.cluster) && !is_new {
            true => Mode::Repair,
            false => Mode::Change,
        };
        Ok(apply::apply(client, valid, objects, mode).await?)
    }

    /// Whether the Cluster is ready, or would be if its newest spec were not refused.
    fn is_ready(&self, status: &ClusterStatus) -> bool {
        let refusal = self.valid.hold.refusal.as_ref();
        let mut conditions = status.conditions.iter();
        let ready = conditions.find(|it| it.type_ == api::status::READY);
        ready.is_some_and(|it| {
            it.status == "True" || refusal.is_some_and(|refusal| it.reason == refusal.reason)
        })
    }

    /// Whether a cluster that once had a quorum has none. An election with ready brokers does not count.
    fn is_without_quorum(&self, observed: &Observed) -> bool {
        let recovery = &self.valid.recovery;
        let mut pods = self.found.pods.values();
        let is_leaderless = observed.meta_leader.is_none() && !observed.quorum.is_empty();
        let is_unavailable = match recovery.cluster_id {
            Some(_) if is_leaderless => {
                recovery.is_offered() || !pods.any(|pod| fleet::state(pod) == PodState::Ready)
            }
            _ => false,
        };
        is_unavailable || recovery.is_rebuilding()
    }

    /// Deletes and expands PVCs, and sets their owners. Returns the PVCs that are expanding, and why others cannot.
    async fn reconcile_volumes(
        &self,
        actions: &Actions<'_>,
        plan: &Plan,
        observed: &Observed,
    ) -> Result<(Vec<String>, Option<String>), Error> {
        let counted = |server: &str| is_counted(server, observed, &self.found);
        let changes = volumes::changes(&self.valid, &plan.sizes, &self.found.claims, counted);
        actions.delete_claims(&plan.clear).await?;
        actions.own_claims(&changes.owners).await?;
        actions.delete_claims(&changes.delete).await?;
        for (claim, patch) in claim_settings::annotation_patches(&self.valid.pools, &self.found) {
            actions.annotate_claim(&claim, &patch).await?;
        }
        let not_growing = actions.grow_claims(&changes.grow).await?;
        Ok((changes.growing, not_growing.or(changes.failure)))
    }

    /// Makes servers reload their configuration. Returns those that need a restart instead.
    async fn sync_configs(
        &self,
        actions: &Actions<'_>,
        servers: &[Server],
        hashes: &BTreeMap<String, String>,
        all_at_once: bool,
    ) -> Result<BTreeSet<String>, Error> {
        let mut unreloaded = BTreeSet::new();
        for (server, step) in config_sync::steps(servers, all_at_once, self.now) {
            let hash = hashes.get(&server.name).map(String::as_str);
            let hash = hash.unwrap_or_default();
            match step {
                Sync::Nothing => {}
                Sync::UpdateFiles => {
                    actions.update_files(server, hash, self.now).await?;
                }
                Sync::Reload => {
                    if !actions.reload(server, hash).await? {
                        unreloaded.insert(server.name.clone());
                    }
                }
                Sync::Restart => {
                    // The restart may be days away, and the broker may only have been unreachable.
                    if self.valid.postpones_restarts(self.now) {
                        actions.request_reload(server).await.ok();
                    }
                    unreloaded.insert(server.name.clone());
                }
            }
        }
        Ok(unreloaded)
    }

    async fn roll(
        &self,
        actions: &Actions<'_>,
        servers: &[Server],
        unreloaded: &BTreeSet<String>,
        plan: &Plan,
    ) -> Result<Decision, Error> {
        let update = &self.valid.spec.update;
        let rules = Rules {
            require_quorum: update.require_quorum,
        };
        let decision = roll::decide(servers, unreloaded, rules);
        if decision == Decision::Done
            && let Some(server) = servers.iter().find(|it| it.is_postponed)
        {
            let server = server.name.clone();
            return Ok(Decision::Later { server });
        }
        let Decision::Restart { server } = &decision else {
            return Ok(decision);
        };
        if update.strategy == UpdateStrategy::Manual {
            return Ok(decision);
        }
        let Some(server) = servers.iter().find(|found| found.name == *server) else {
            return Ok(decision);
        };
        let is_time = upgrade::may_restart(&self.valid, server, self.now);
        if let Some(first) = roll::postponed(server, &plan.next, is_time) {
            return Ok(first);
        }
        if actions.restart(server).await? {
            return Ok(decision);
        }
        Ok(Decision::Wait {
            server: server.name.clone(),
            why: "the PodDisruptionBudget does not allow an eviction now".to_owned(),
        })
    }
}

/// Servers that wait for a restart.
fn waiting(servers: &[Server], unreloaded: &BTreeSet<String>) -> Vec<String> {
    let waiting = servers.iter().filter(|server| {
        server.outdated || server.is_postponed || unreloaded.contains(&server.name)
    });
    waiting.map(|server| server.name.clone()).collect()
}

/// Whether the volume of a removed server must be kept: its pod still exists, or the brokers have not confirmed that it left the
/// cluster.
fn is_counted(server: &str, observed: &Observed, found: &Found) -> bool {
    let is_away = observed.offline.iter().any(|offline| offline == server);
    let is_known = observed.meta_leader.is_some();
    is_away
        || !is_known
        || found.pods.contains_key(server)
        || observed.stop_safety.contains_key(server)
}

/// One hash for the configurations of all servers.
fn config_hash(hashes: &BTreeMap<String, String>) -> Option<String> {
    (!hashes.is_empty()).then(|| difference::hash(hashes))
}

async fn report(cluster: &Cluster, context: &Context, status: ClusterStatus) -> Result<(), Error> {
    status::report(cluster, context, status)
        .await
        .map_err(Error::Status)
}
