//! Executes the planned actions, as requests to the Kubernetes API and to the brokers.

use std::collections::BTreeSet;

use api::Reason;
use api::cluster::{Cluster, StreamRecoveryStatus};
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use k8s_openapi::api::policy::v1 as policy;
use k8s_openapi::api::storage::v1::StorageClass;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{
    DeleteOptions, ObjectMeta, OwnerReference, Preconditions,
};
use k8s_openapi::jiff::Timestamp;
use kube::api::{DeleteParams, Patch, PatchParams, PostParams};
use kube::runtime::events::EventType;
use kube::{Api, Resource, ResourceExt};
use reconcile::{RequestError, Roots, Servers};
use serde_json::{Value, json};

use super::certificates::TlsSecret;
use super::claim_settings::Obsolete;
use super::fleet::{self, PodState, Server};
use super::rebalance::Move;
use super::recovery;
use super::scale::{Next, Plan};
use super::trouble;
use super::validate::ValidCluster;
use super::volumes::Growth;
use crate::context::{Context, MANAGER};
use crate::names;

const TOO_MANY_REQUESTS: u16 = 429;
/// The interval at which a StatefulSet whose pods are rejected is made to retry.
const RETRY_REJECTED_S: i64 = 30;
const MOVE: &str = "$JS.API.ACCOUNT.STREAM.MOVE";
const EVACUATE: &str = "$JS.API.SERVER.EVACUATE";
const FENCE: &str = "$JS.API.SERVER.FENCE";
const REMOVE: &str = "$JS.API.SERVER.REMOVE";

pub struct Actions<'a> {
    context: &'a Context,
    cluster: &'a Cluster,
    valid: &'a ValidCluster,
    roots: &'a Roots,
    /// The brokers. The connection is opened with the first request.
    brokers: Result<Servers, RequestError>,
}

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("{what} {name}")]
    Request {
        what: &'static str,
        name: String,
        #[source]
        source: kube::Error,
    },
}

impl<'a> Actions<'a> {
    pub fn new(
        context: &'a Context,
        cluster: &'a Cluster,
        valid: &'a ValidCluster,
        roots: &'a Roots,
    ) -> Actions<'a> {
        Actions {
            context,
            cluster,
            valid,
            roots,
            brokers: brokers(context, valid),
        }
    }

    /// Stops a server's pod, which its StatefulSet then recreates. Returns false if the disruption budget
    /// refuses, as during a drain.
    pub async fn restart(&self, server: &Server) -> Result<bool, Error> {
        match stop(&self.pods(), server).await {
            Ok(Eviction::Accepted) => {}
            Ok(Eviction::Gone) => return Ok(true),
            Ok(Eviction::NotNow) => return Ok(false),
            Err(source) => return Err(failed("evicting pod", &server.name, source)),
        }
        let note = format!("restarting broker {}", server.name);
        self.event(EventType::Normal, Reason::RestartingServer, &note)
            .await;
        Ok(true)
    }

    /// Emits one Event for all repairs, because Events with the same reason are aggregated and keep their first message.
    pub async fn report_repairs(&self, repaired: &[String]) {
        if !repaired.is_empty() {
            self.event(EventType::Normal, Reason::Repaired, &repaired.join("; "))
                .await;
        }
    }

    /// Reports a broker's OOM kill once. It may be ready again before any condition shows it.
    pub async fn report_oom_kill(&self, server: &str, pod: &Pod) -> Result<(), Error> {
        let at = trouble::oom_killed_at(pod).map(|at| at.to_string());
        if at.is_none() || at.as_ref() == pod.annotations().get(names::OOM_REPORTED_ANNOTATION) {
            return Ok(());
        }
        let cause = trouble::oom_kill(trouble::memory_limit(pod).as_deref());
        let note = format!("broker {server} exited: {cause}; raise resources.limits.memory");
        self.event(EventType::Warning, Reason::OOMKilled, &note)
            .await;
        self.annotate(server, &json!({ names::OOM_REPORTED_ANNOTATION: at }))
            .await
    }

    /// Makes a StatefulSet retry creating its pods. Its own backoff lasts up to 16 minutes.
    pub async fn retry_pods(&self, pool: &str, now: Timestamp) -> Result<(), Error> {
        let name = names::stateful_set(&self.valid.name, pool);
        let round = (now.as_second() / RETRY_REJECTED_S).to_string();
        let annotations = json!({ names::RETRY_ANNOTATION: round });
        let outcome = annotate(&self.stateful_sets(), &name, &annotations).await;
        outcome.map_err(|source| failed("annotating StatefulSet", &name, source))
    }

    /// Asks the meta leader to move a replica to another broker.
    pub async fn move_replica(&self, one: &Move<'_>) -> Result<(), RequestError> {
        let subject = format!("{MOVE}.{}.{}", one.account, one.stream);
        self.request(&subject, &json!({ "server": one.from })).await
    }

    /// Fences the lost stores, and records the effect of the recovery in an Event.
    pub async fn recover_streams(&self, offer: &StreamRecoveryStatus) {
        let body = json!({ "peer_ids": offer.lost_stores });
        let (reason, note) = match self.request(FENCE, &body).await {
            Ok(()) => (
                Reason::RecoveringStreams,
                format!(
                    "the approved forced recovery {}",
                    recovery::streams::effect(offer)
                ),
            ),
            Err(error) => (
                Reason::RecoveryFailed,
                format!("cannot fence the lost stores: {error}"),
            ),
        };
        self.event(EventType::Warning, reason, &note).await;
    }

    /// Annotates a pod, which makes the kubelet refresh its mounted files.
    pub async fn update_files(
        &self,
        server: &Server,
        hash: &str,
        now: Timestamp,
    ) -> Result<(), Error> {
        let request = json!({
            names::CONFIG_ANNOTATION: hash,
            names::CONFIG_SINCE_ANNOTATION: now.to_string(),
        });
        self.annotate(&server.name, &request).await
    }

    /// Records on their pods that servers have caught up since they started.
    pub async fn note_caught_up(&self, servers: &[(String, String)]) -> Result<(), Error> {
        for (server, started) in servers {
            let noted = json!({ names::CAUGHT_UP_ANNOTATION: started });
            self.annotate(server, &noted).await?;
        }
        Ok(())
    }

    async fn annotate(&self, server: &str, annotations: &Value) -> Result<(), Error> {
        let outcome = annotate(&self.pods(), server, annotations).await;
        outcome.map_err(|source| failed("annotating pod", server, source))
    }

    /// Requests a configuration reload. Returns false if the server refuses it and needs a restart.
    pub async fn reload(&self, server: &Server, hash: &str) -> Result<bool, Error> {
        match self.request_reload(server).await {
            Ok(()) => Ok(true),
            Err(error @ RequestError::Refused { .. }) => {
                let refused = json!({ names::CONFIG_REFUSED_ANNOTATION: hash });
                self.annotate(&server.name, &refused).await?;
                let note = format!(
                    "broker {} cannot reload its configuration and needs a restart: {error}",
                    server.name
                );
                self.event(EventType::Normal, Reason::ReloadRefused, &note)
                    .await;
                Ok(false)
            }
            Err(error) => {
                tracing::debug!(server = server.name, %error, "configuration reload failed");
                Ok(true)
            }
        }
    }

    /// Requests a reload from a server that responds. Its next report shows the outcome.
    pub async fn request_reload(&self, server: &Server) -> Result<(), RequestError> {
        let Some(id) = &server.id else {
            return Ok(());
        };
        // A broker of 0.4.0 that has left a part of its file unloaded refuses any other reload until it restarts.
        let body = match server.has_unloaded_options {
            true => json!({ "weir_partial": true }),
            false => Value::Null,
        };
        self.request(&format!("$SYS.REQ.SERVER.{id}.RELOAD"), &body)
            .await
    }

    /// Advances scaling by one step. If the brokers refuse an evacuation, that is recorded in the plan.
    pub async fn resize(&self, plan: &mut Plan) -> Result<(), Error> {
        for server in &plan.keep {
            let body = json!({ "peer": server, "cancel": true });
            self.request_or_warn(EVACUATE, &body, server).await;
        }
        for server in &plan.forget {
            self.request_or_warn(REMOVE, &json!({ "peer": server }), server)
                .await;
        }
        if let Next::Remove { server } = &plan.next {
            self.request_or_warn(REMOVE, &json!({ "peer": server }), server)
                .await;
        }
        if let Next::Evacuate { server } = &plan.next {
            let request = self.request(EVACUATE, &json!({ "peer": server })).await;
            match request {
                Err(error @ RequestError::Refused { .. }) if !error.is_transient() => {
                    plan.next = Next::Refused {
                        server: server.clone(),
                        why: error.to_string(),
                    };
                }
                Err(error) => tracing::warn!(server, %error, "evacuation request failed"),
                Ok(()) => {}
            }
        }
        Ok(())
    }

    /// Deletes PVCs that are no longer needed.
    pub async fn delete_claims(&self, names: &[String]) -> Result<(), Error> {
        for name in names {
            match self.claims().delete(name, &DeleteParams::default()).await {
                Err(kube::Error::Api(status)) if status.is_not_found() => {}
                outcome => drop(outcome.map_err(|source| failed("deleting PVC", name, source))?),
            }
        }
        Ok(())
    }

    /// Deletes a StatefulSet or PVC with the wrong StorageClass. A PVC that changed since it was read may be
    /// bound now, so it is kept.
    pub async fn delete_obsolete(&self, obsolete: &Obsolete<'_>) -> Result<(), Error> {
        let (name, outcome) = match obsolete {
            Obsolete::StatefulSet(name) => {
                let params = DeleteParams::background();
                let outcome = self.stateful_sets().delete(name, &params).await;
                ((*name).to_owned(), outcome.map(drop))
            }
            Obsolete::Claim(claim) => {
                let params = DeleteParams::default().preconditions(kube::api::Preconditions {
                    resource_version: claim.resource_version(),
                    uid: claim.uid(),
                });
                let outcome = self.claims().delete(&claim.name_any(), &params).await;
                (claim.name_any(), outcome.map(drop))
            }
        };
        match outcome {
            Err(kube::Error::Api(status)) if status.is_not_found() || status.is_conflict() => {
                Ok(())
            }
            outcome => outcome.map_err(|source| failed("replacing", &name, source)),
        }
    }

    /// Merges annotations into those of a PVC.
    pub async fn annotate_claim(&self, name: &str, annotations: &Value) -> Result<(), Error> {
        let outcome = annotate(&self.claims(), name, annotations).await;
        outcome.map_err(|source| failed("annotating PVC", name, source))
    }

    /// Sets the owner references of PVCs.
    pub async fn own_claims(&self, owners: &[(String, Vec<OwnerReference>)]) -> Result<(), Error> {
        for (name, owners) in owners {
            let patch = json!({ "metadata": { "ownerReferences": owners } });
            let params = PatchParams {
                field_manager: Some(MANAGER.to_owned()),
                ..PatchParams::default()
            };
            match self
                .claims()
                .patch(name, &params, &Patch::Merge(&patch))
                .await
            {
                Err(kube::Error::Api(status)) if status.is_not_found() => {}
                outcome => drop(
                    outcome
                        .map_err(|source| failed("setting ownerReferences of PVC", name, source))?,
                ),
            }
        }
        Ok(())
    }

    /// Raises the storage requests of PVCs. Returns the reason if they cannot be expanded.
    pub async fn grow_claims(&self, grow: &[Growth]) -> Result<Option<String>, Error> {
        let classes: BTreeSet<&String> = grow.iter().filter_map(|one| one.class.as_ref()).collect();
        for class in classes {
            if !self.allows_expansion(class).await {
                return Ok(Some(format!(
                    "StorageClass {class} does not allow volume expansion: revert storage.size, or add a pool \
                     with larger volumes and scale the old one down"
                )));
            }
        }
        let mut reason = None;
        for Growth { claim, size, .. } in grow {
            let patch = json!({ "spec": { "resources": { "requests": { "storage": size } } } });
            let params = PatchParams {
                field_manager: Some(MANAGER.to_owned()),
                ..PatchParams::default()
            };
            match self
                .claims()
                .patch(claim, &params, &Patch::Merge(&patch))
                .await
            {
                Err(kube::Error::Api(status)) if status.is_forbidden() || status.is_invalid() => {
                    reason = Some(format!(
                        "PVC {claim} cannot be expanded: {}",
                        status.message
                    ));
                }
                outcome => {
                    drop(outcome.map_err(|source| failed("expanding PVC", claim, source))?);
                }
            }
        }
        Ok(reason)
    }

    /// Whether a StorageClass allows expansion. An unreadable class counts as allowing it, since the API
    /// server checks the patch anyway.
    async fn allows_expansion(&self, class: &str) -> bool {
        let classes: Api<StorageClass> = Api::all(self.context.client.clone());
        match classes.get_opt(class).await {
            Ok(Some(class)) => class.allow_volume_expansion == Some(true),
            Ok(None) | Err(_) => true,
        }
    }

    async fn request_or_warn(&self, subject: &str, body: &Value, server: &str) {
        if let Err(error) = self.request(subject, body).await {
            tracing::warn!(server, subject, %error, "broker request failed");
        }
    }

    /// Makes one request in the system account.
    async fn request(&self, subject: &str, body: &Value) -> Result<(), RequestError> {
        let brokers = self.brokers.as_ref().map_err(Clone::clone)?;
        let caller = self.roots.system_caller();
        let response = reconcile::call(brokers, &caller, subject, body).await;
        response.map(drop)
    }

    pub async fn event(&self, type_: EventType, reason: Reason, note: &str) {
        let reference = self.cluster.object_ref(&());
        self.context.event(&reference, type_, reason, note).await;
    }

    fn claims(&self) -> Api<PersistentVolumeClaim> {
        Api::namespaced(self.context.client.clone(), &self.valid.namespace)
    }

    fn pods(&self) -> Api<Pod> {
        Api::namespaced(self.context.client.clone(), &self.valid.namespace)
    }

    fn stateful_sets(&self) -> Api<StatefulSet> {
        Api::namespaced(self.context.client.clone(), &self.valid.namespace)
    }
}

/// Merges annotations into those of an object, unless it is gone.
async fn annotate<K>(api: &Api<K>, name: &str, annotations: &Value) -> kube::Result<()>
where
    K: Clone + serde::de::DeserializeOwned + std::fmt::Debug,
{
    let patch = json!({ "metadata": { "annotations": annotations } });
    let params = PatchParams {
        field_manager: Some(MANAGER.to_owned()),
        ..PatchParams::default()
    };
    match api.patch(name, &params, &Patch::Merge(&patch)).await {
        Err(kube::Error::Api(status)) if status.is_not_found() => Ok(()),
        outcome => outcome.map(drop),
    }
}

/// The API server's response to the eviction of a pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Eviction {
    Accepted,
    /// The pod no longer exists.
    Gone,
    /// The cluster's disruption budget does not allow the eviction now.
    NotNow,
}

/// Evicts a pod, or deletes it if the budget refuses and it is not ready. The budget keeps such a pod from a drain, which
/// may take its volume. A restart keeps the volume, and may be what the broker needs to become ready.
async fn stop(pods: &Api<Pod>, server: &Server) -> kube::Result<Eviction> {
    let eviction = evict(pods, server).await?;
    if eviction != Eviction::NotNow || server.pod == PodState::Ready {
        return Ok(eviction);
    }
    let found = pods.get_opt(&server.name).await?;
    let Some(pod) = found.filter(|pod| pod.metadata.uid == server.uid) else {
        return Ok(Eviction::Gone);
    };
    if fleet::state(&pod) == PodState::Ready {
        return Ok(Eviction::NotNow);
    }
    let params = DeleteParams::default().preconditions(kube::api::Preconditions {
        resource_version: pod.resource_version(),
        uid: pod.uid(),
    });
    match pods.delete(&server.name, &params).await {
        Ok(_) => Ok(Eviction::Accepted),
        Err(kube::Error::Api(status)) if status.is_not_found() => Ok(Eviction::Gone),
        Err(kube::Error::Api(status)) if status.is_conflict() => Ok(Eviction::NotNow),
        Err(error) => Err(error),
    }
}

/// Evicts a pod, subject to its disruption budget. A UID precondition protects a replacement pod of the same name.
async fn evict(pods: &Api<Pod>, server: &Server) -> kube::Result<Eviction> {
    let eviction = policy::Eviction {
        metadata: ObjectMeta {
            name: Some(server.name.clone()),
            ..ObjectMeta::default()
        },
        delete_options: Some(DeleteOptions {
            preconditions: Some(Preconditions {
                uid: server.uid.clone(),
                resource_version: None,
            }),
            ..DeleteOptions::default()
        }),
    };
    let params = PostParams::default();
    let response: kube::Result<Value> = pods
        .create_subresource("eviction", &server.name, &params, &eviction)
        .await;
    match response {
        Ok(_) => Ok(Eviction::Accepted),
        Err(kube::Error::Api(status)) if status.code == TOO_MANY_REQUESTS => Ok(Eviction::NotNow),
        Err(kube::Error::Api(status)) if status.is_not_found() || status.is_conflict() => {
            Ok(Eviction::Gone)
        }
        Err(error) => Err(error),
    }
}

/// The brokers behind the client Service.
fn brokers(context: &Context, valid: &ValidCluster) -> Result<Servers, RequestError> {
    let servers = Servers::new(vec![valid.served_client_url()], context.environment.clone());
    let presented = valid.certificates.for_operator();
    match presented.and_then(TlsSecret::to_connect) {
        Some(tls) => servers.with_tls(&tls).map_err(RequestError::NotReachable),
        None => Ok(servers),
    }
}

fn failed(what: &'static str, name: &str, source: kube::Error) -> Error {
    Error::Request {
        what,
        name: name.to_owned(),
        source,
    }
}

#[cfg(test)]
mod tests {
    use kube::Client;
    use kube::client::Body;

    use super::*;

    /// Evicts a pod from an API server that responds with this status. Returns the result and the request body.
    async fn evicted(code: u16, reason: &str) -> (Eviction, Value) {
        let response =
            json!({ "kind": "Status", "apiVersion": "v1", "reason": reason, "code": code });
        let (sender, mut seen) = tokio::sync::mpsc::unbounded_channel();
        let service = tower::service_fn(move |request: http::Request<Body>| {
            let (response, sender) = (response.to_string(), sender.clone());
            async move {
                assert!(request.uri().path().ends_with("/pods/shop-1/eviction"));
                let body = request.into_body().collect_bytes().await.expect("a body");
                sender.send(body).expect("somebody looks");
                let body = Body::from(response.into_bytes());
                http::Response::builder().status(code).body(body)
            }
        });
        let server = Server {
            name: "shop-1".to_owned(),
            uid: Some("u1".to_owned()),
            ..Server::default()
        };
        let pods = Api::namespaced(Client::new(service, "default"), "sales");
        let outcome = evict(&pods, &server).await.expect("it is understood");
        let body = seen.recv().await.expect("it was asked");
        (outcome, serde_json::from_slice(&body).expect("JSON"))
    }

    #[tokio::test]
    async fn only_a_pod_that_is_still_not_ready_is_restarted_against_the_budget() {
        for (seen, uid, is_ready, expected) in [
            (PodState::Down, "u1", "False", Eviction::Accepted),
            (PodState::Starting, "u1", "True", Eviction::NotNow),
            (PodState::Ready, "u1", "False", Eviction::NotNow),
            (PodState::Down, "u2", "False", Eviction::Gone),
        ] {
            let service = tower::service_fn(move |request: http::Request<Body>| async move {
                let conditions = json!([{"type": "Ready", "status": is_ready}]);
                let pod = json!({"metadata": {"uid": uid}, "status": {"conditions": conditions}});
                let is_deleted = request.method() == http::Method::DELETE;
                assert!(!is_deleted || expected == Eviction::Accepted);
                let (code, body) = match request.method() == http::Method::POST {
                    true => (429, json!({"kind": "Status", "code": 429})),
                    false => (200, pod),
                };
                let body = Body::from(body.to_string().into_bytes());
                http::Response::builder().status(code).body(body)
            });
            let server = Server {
                name: "shop-1".to_owned(),
                uid: Some("u1".to_owned()),
                pod: seen,
                ..Server::default()
            };
            let pods = Api::namespaced(Client::new(service, "default"), "sales");
            assert_eq!(stop(&pods, &server).await.expect("an outcome"), expected);
        }
    }

    #[tokio::test]
    async fn pods_stop_only_as_their_budget_allows() {
        let (accepted, request) = evicted(201, "").await;
        assert_eq!(accepted, Eviction::Accepted);
        assert_eq!(request["deleteOptions"]["preconditions"]["uid"], "u1");
        assert_eq!(evicted(429, "TooManyRequests").await.0, Eviction::NotNow);
        assert_eq!(evicted(409, "Conflict").await.0, Eviction::Gone);
        assert_eq!(evicted(404, "NotFound").await.0, Eviction::Gone);
    }
}
