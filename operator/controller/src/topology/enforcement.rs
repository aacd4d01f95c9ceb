//! Runs [`reconcile::Reconciler::enforce`] on every Cluster. It covers what no object's reconciliation can: Users that
//! disappeared without their finalizer, namespaces that are no longer allowed, and accounts that outlived their resource.
//! It also lists those accounts in the Cluster's status.

use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use api::Reason;
use futures::{StreamExt, stream};
use kube::api::{Patch, PatchParams};
use kube::runtime::events::EventType;
use serde_json::json;
use tokio::time::sleep;

use super::Topology;
use super::clusters::ClusterView;
use super::sites::ClusterSite;
use super::tenancy::Tenancy;
use super::triggers::Change;
use crate::context::MANAGER;
use crate::explain::chain;
use crate::stop::Stop;
use crate::workers::{self, Action, Lane};

/// Time between passes when nothing changes, and after a pass that failed.
const INTERVAL: Duration = Duration::from_secs(30);
const RETRY: Duration = Duration::from_secs(5);
/// A delay that lets the stores catch up with a change, and batches changes into one pass.
const DEBOUNCE: Duration = Duration::from_secs(1);
const MAX_CHANGES_PER_PASS: usize = 4096;

/// Runs a pass on each Cluster at the start, after changes, and periodically.
pub async fn run(topology: Arc<Topology>, stop: Stop) {
    let changes = topology
        .feed
        .subscribe()
        .filter(|it| ready(it.is_everything || !it.clusters.is_empty() || !it.accounts.is_empty()));
    let requests = stream::once(topology.world.ready())
        .chain(changes.map(drop))
        .ready_chunks(MAX_CHANGES_PER_PASS)
        .then(|_| sleep(DEBOUNCE))
        .flat_map(|()| {
            stream::iter(Vec::from_iter(
                topology.world.clusters().map(|it| (it.namespace, it.name)),
            ))
        });
    let classify = |(namespace, name): &(String, String)| {
        let lane = Lane {
            group: format!("{namespace}/{name}"),
            namespace: namespace.clone(),
        };
        (lane, false)
    };
    let pass = |(namespace, name): (String, String)| {
        let topology = Arc::clone(&topology);
        async move {
            let Some(cluster) = topology.world.cluster(&namespace, &name) else {
                return Action::await_change();
            };
            Action::requeue(if enforce(&topology, cluster).await {
                INTERVAL
            } else {
                RETRY
            })
        }
    };
    tokio::select! {
        () = workers::run(requests, 1, classify, pass) => {}
        () = stop.wait() => {}
    }
}

/// Runs one pass on a Cluster. Returns false if it should be retried soon.
pub async fn enforce(topology: &Topology, cluster: ClusterView) -> bool {
    if cluster.is_deleted {
        return true;
    }
    let Ok(owner) = topology.owner().await else {
        return false;
    };
    // The Cluster and its Accounts report why it is not usable.
    let Ok(site) = topology.sites.cluster(&cluster, owner).await else {
        return false;
    };
    let tenancy = Tenancy {
        world: &topology.world,
        cluster: &cluster,
    };
    let outcome = site.reconciler.enforce(&tenancy).await;
    if site.has_reachability_changed() {
        topology.feed.publish(Change::Cluster(cluster.id()));
    }
    if outcome.is_ok()
        && let Err(error) = report_unmanaged(topology, &site, &tenancy).await
    {
        tracing::debug!(
            cluster = cluster.id(),
            error,
            "cannot report unmanaged accounts"
        );
    }
    match outcome {
        Ok(failures) if failures.is_empty() => return true,
        Ok(failures) => {
            let note = format!(
                "account restrictions not enforced yet, retrying: {}",
                failures.join("; ")
            );
            tracing::warn!(cluster = cluster.id(), "{note}");
            let (context, about) = (&topology.context, &cluster.reference);
            context
                .event(about, EventType::Warning, Reason::EnforcementPending, &note)
                .await;
        }
        Err(error) => tracing::debug!(
            cluster = cluster.id(),
            error,
            "cannot check account restrictions"
        ),
    }
    cluster.is_hibernated
}

async fn report_unmanaged(
    topology: &Topology,
    site: &ClusterSite,
    tenancy: &Tenancy<'_>,
) -> Result<(), String> {
    let ClusterView {
        namespace,
        name,
        unmanaged,
        ..
    } = tenancy.cluster;
    let found = json!(
        site.reconciler
            .unmanaged_accounts(tenancy, (namespace, name))
            .await?
    );
    if found != *unmanaged {
        let api = topology.context.status_api("Cluster", namespace);
        let params = PatchParams {
            field_manager: Some(MANAGER.to_owned()),
            ..PatchParams::default()
        };
        let patch = Patch::Merge(json!({"status": {"unmanaged": found}}));
        api.patch_status(name, &params, &patch)
            .await
            .map_err(|error| chain(&error))?;
    }
    Ok(())
}
