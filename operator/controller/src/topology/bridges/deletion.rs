//! Deletes a Bridge's consumer and checkpoint. Kubernetes deletes the objects that it owns.

use api::{Reason, User};
use kube::ResourceExt as _;
use kube::runtime::events::EventType;
use reconcile::bridge::{Health, account_of};

use super::Reconciliation;
use crate::finalizer::FINALIZER;
use crate::topology::world::is_known;
use crate::workers::Action;

impl Reconciliation<'_> {
    pub(super) async fn delete(&self) -> kube::Result<Action> {
        let (context, id) = (&self.topology.context, self.bridge.id().to_string());
        context.metrics.set_bridge(&id, None);
        if !self.bridge.finalizers().iter().any(|it| it == FINALIZER) {
            return Ok(Action::await_change());
        }
        // Stop the pod first, because a running bridge would recreate its consumer.
        // A pod on a lost node loses its credentials instead.
        self.owned.stop().await?;
        let now = context.environment.now();
        let pods = self.owned.pods().await?;
        let mut deadlines = pods.iter().map(|pod| &pod.metadata.deletion_timestamp);
        if deadlines.any(|deadline| deadline.as_ref().is_none_or(|deadline| deadline.0 > now)) {
            let health = Health::waiting(Reason::Deleting, "waiting for the pod to stop");
            return self.report(&health, None).await;
        }
        self.owned.remove::<User>().await?;
        if let Err(cause) = self.clean_up().await {
            let message = format!(
                "cannot delete the consumer and checkpoint: {cause}; to abandon them, remove the finalizer {FINALIZER}"
            );
            let health = Health::waiting(Reason::CleanupFailed, message);
            return self.report(&health, None).await;
        }
        self.set_finalizer(false).await?;
        Ok(Action::await_change())
    }

    async fn clean_up(&self) -> Result<(), String> {
        let (world, bridge) = (&self.topology.world, self.bridge);
        if !bridge.spec.pipeline.has_state() {
            return Ok(());
        }
        let account = account_of(world, bridge).filter(|account| is_known(account));
        let cluster = account.as_ref().and_then(|it| world.cluster_of(it).ok());
        let Some((account, cluster)) = account.zip(cluster.filter(|it| !it.is_deleted)) else {
            if bridge.spec.pipeline.source.stream.is_some() {
                let note = format!(
                    "the Account or its Cluster is gone; if the stream was retained, delete its consumer {}",
                    bridge.id().consumer()
                );
                self.event(EventType::Warning, Reason::CleanupSkipped, &note)
                    .await;
            }
            return Ok(());
        };
        if cluster.is_hibernated {
            return Err(format!("Cluster {} is hibernated", cluster.id()));
        }
        let site = self.site(&cluster).await.map_err(|it| it.message)?;
        site.reconciler.remove_bridge(&account, bridge).await
    }
}
