//! The steps of a reconciliation that concern single pods and replicas: why brokers do not run, restarts on request,
//! spreading over nodes, and rebalancing.

use api::Reason;
use api::cluster::{RESTART_ANNOTATION, RebalanceStatus, UpdateStrategy};
use kube::ResourceExt;
use kube::runtime::events::EventType;
use serde_json::json;

use super::act::Actions;
use super::fleet::{ConfigState, PodState, Server};
use super::scale::{Next, Plan};
use super::spread::{self, ATTEMPT_ANNOTATION, Attempt};
use super::trouble::Trouble;
use super::{Error, Pass, diagnosis, maintenance, rebalance, volumes};
use crate::explain::chain;
use crate::names;

impl Pass<'_> {
    /// Diagnoses brokers that are not running, and marks those to restart as outdated. Returns the progress of a rebalance.
    pub(super) async fn upkeep(
        &self,
        actions: &Actions<'_>,
        servers: &mut [Server],
        plan: &Plan,
    ) -> Result<Option<RebalanceStatus>, Error> {
        self.diagnose(actions, servers).await?;
        self.mark_requested(servers);
        for server in servers.iter_mut() {
            let claim = self.found.claims.get(&names::claim(&server.name));
            let both = claim.zip(self.found.pods.get(&server.name));
            server.outdated |=
                both.is_some_and(|(claim, pod)| volumes::needs_restart(claim, pod, self.now));
        }
        let mut pending = rebalance::pending(self.cluster);
        if is_quiet(servers, plan) {
            let request = pending.as_ref().map(|pending| pending.request.as_str());
            self.respread(actions, servers, request).await?;
        }
        if let Some(progress) = pending.take() {
            pending = Some(match is_quiet(servers, plan) {
                true => {
                    rebalance::advance(actions, &self.valid, &self.found, servers, progress).await
                }
                false => RebalanceStatus {
                    message: "waiting until all brokers are ready and up to date".to_owned(),
                    ..progress
                },
            });
        }
        Ok(pending)
    }

    async fn diagnose(&self, actions: &Actions<'_>, servers: &mut [Server]) -> Result<(), Error> {
        diagnosis::explain(
            &self.context.client,
            &self.valid,
            &self.found,
            servers,
            self.now,
        )
        .await;
        for (server, pod) in &self.found.pods {
            actions.report_oom_kill(server, pod).await?;
        }
        let is_rejected = |server: &&Server| {
            matches!(server.trouble, Some(Trouble::Rejected { lasts: true, .. }))
        };
        if let Some(server) = servers.iter().find(is_rejected) {
            actions.retry_pods(&server.pool, self.now).await?;
        }
        Ok(())
    }

    /// Marks the servers whose restart was requested. Requests name pods by UID, so they expire with the pod and need no cleanup.
    fn mark_requested(&self, servers: &mut [Server]) {
        let listed = self.cluster.annotations().get(RESTART_ANNOTATION);
        for server in servers {
            let attempt = Attempt::of(&self.found, &server.name);
            let listed = listed
                .into_iter()
                .flat_map(|uids| uids.split(',').map(str::trim));
            let mut requested = listed.chain(attempt.as_ref().map(|attempt| attempt.pod.as_str()));
            server.outdated |= requested.any(|uid| server.uid.as_deref() == Some(uid));
        }
    }

    async fn respread(
        &self,
        actions: &Actions<'_>,
        servers: &mut [Server],
        request: Option<&str>,
    ) -> Result<(), Error> {
        for server in servers.iter() {
            if !spread::shares_node(server, servers)
                && Attempt::of(&self.found, &server.name).is_some()
            {
                let forget = json!({ ATTEMPT_ANNOTATION: null });
                actions
                    .annotate_claim(&names::claim(&server.name), &forget)
                    .await?;
            }
        }
        let update = &self.valid.spec.update;
        let is_allowed = (update.respread || request.is_some())
            && update.strategy == UpdateStrategy::Rolling
            && maintenance::is_open(&self.valid.windows, self.now);
        if !is_allowed {
            return Ok(());
        }
        let next = spread::next(
            &self.context.client,
            &self.found,
            servers,
            request,
            self.now,
        )
        .await;
        let next = next.unwrap_or_else(|error| {
            // `ServersApart` already reports the shared node, and this failure must not block the reconciliation.
            tracing::warn!(error = chain(&error), "cannot look for a free node");
            None
        });
        let Some((name, attempt)) = next else {
            return Ok(());
        };
        let noted = json!({ ATTEMPT_ANNOTATION: json!(attempt).to_string() });
        actions.annotate_claim(&names::claim(&name), &noted).await?;
        let note =
            format!("broker {name} shares its node while another is free, and will be restarted");
        actions
            .event(EventType::Normal, Reason::Respreading, &note)
            .await;
        for server in servers.iter_mut().filter(|server| server.name == name) {
            server.outdated = true;
        }
        Ok(())
    }
}

/// Whether all brokers are ready and up to date, and none is being added or removed.
fn is_quiet(servers: &[Server], plan: &Plan) -> bool {
    let is_settled = |server: &Server| {
        server.pod == PodState::Ready
            && !server.outdated
            && server.config == ConfigState::Current
            && server.idle_store().is_none()
    };
    !servers.is_empty() && servers.iter().all(is_settled) && matches!(plan.next, Next::Nothing)
}
