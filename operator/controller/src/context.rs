//! The clients and settings that all controllers share.

use api::Reason;
use api::cluster::FollowOperator;
use k8s_openapi::api::core::v1::{Namespace, ObjectReference, Secret};
use kube::api::{ApiResource, DynamicObject, GroupVersionKind, PostParams};
use kube::core::NamespaceResourceScope;
use kube::runtime::events::{Event, EventType, Recorder, Reporter};
use kube::{Api, Client, Resource};
use reconcile::Environment;

use crate::explain::chain;
use crate::metrics::Metrics;
use crate::options::Options;
use crate::pod::PodDefaults;

/// The operator's name as a field manager and as the reporter of Events.
pub const MANAGER: &str = "weir-operator";
/// The namespace whose UID identifies this Kubernetes cluster.
const IDENTIFYING_NAMESPACE: &str = "kube-system";
/// The API server's size limit for the note of an Event.
const MAX_NOTE_BYTES: usize = 1024;

pub struct Context {
    pub client: Client,
    pub metrics: Metrics,
    /// Time and randomness.
    pub environment: Environment,
    /// The broker image for Clusters that name none.
    pub broker_image: String,
    /// The default of a Cluster's `update.followOperator`.
    pub follow_operator: FollowOperator,
    /// The default of a Cluster's `update.keepRollback`.
    pub keep_rollback: bool,
    pub pods: PodDefaults,
    /// The image for Bridges that name none.
    pub bridge_image: String,
    pub job_image: String,
    recorder: Recorder,
    /// The watched namespaces. Empty means all.
    namespaces: Vec<String>,
    pub concurrency: u16,
    /// The rate limit for status writes that only update counters, per second.
    pub counter_writes: u16,
    /// The installation's name in ownership marks. It defaults to the ID of the Kubernetes cluster.
    pub installation: Option<String>,
}

/// The scope of a watch: all namespaces, or one.
#[derive(Clone)]
pub struct Scope {
    client: Client,
    namespace: Option<String>,
}

impl Scope {
    pub fn api<K>(&self) -> Api<K>
    where
        K: Resource<DynamicType = (), Scope = NamespaceResourceScope>,
    {
        match &self.namespace {
            Some(namespace) => Api::namespaced(self.client.clone(), namespace),
            None => Api::all(self.client.clone()),
        }
    }
}

impl Context {
    pub fn new(client: Client, metrics: Metrics, options: &Options) -> Context {
        let reporter = Reporter {
            controller: MANAGER.to_owned(),
            instance: Some(options.identity()),
        };
        let operator_namespace = client.default_namespace().to_owned();
        Context {
            recorder: Recorder::new(client.clone(), reporter),
            client,
            metrics,
            environment: Environment::system(),
            bridge_image: options.bridge_image.clone(),
            broker_image: options.broker_image.clone(),
            follow_operator: options.follow_operator,
            keep_rollback: options.keep_rollback,
            pods: PodDefaults {
                pull_secrets: options.image_pull_secrets.clone(),
                platform_ids: options.platform_ids,
                operator_namespace,
            },
            job_image: options
                .job_image
                .as_ref()
                .unwrap_or(&options.broker_image)
                .clone(),
            namespaces: options.watch_namespace.clone(),
            concurrency: options.concurrency,
            counter_writes: options.counter_writes_per_second,
            installation: options.installation.clone(),
        }
    }

    /// The installation's name in ownership marks.
    pub async fn installation_id(&self) -> kube::Result<String> {
        if let Some(name) = &self.installation {
            return Ok(name.clone());
        }
        let namespaces: Api<Namespace> = Api::all(self.client.clone());
        let found = namespaces.get(IDENTIFYING_NAMESPACE).await?;
        Ok(found.metadata.uid.unwrap_or_default())
    }

    /// The watched namespaces. Empty means all.
    pub fn namespaces(&self) -> &[String] {
        &self.namespaces
    }

    /// The watched scopes: one for all namespaces, or one for each.
    pub fn scopes(&self) -> Vec<Scope> {
        let client = || self.client.clone();
        if self.namespaces.is_empty() {
            return vec![Scope {
                client: client(),
                namespace: None,
            }];
        }
        let namespaces = self.namespaces.iter();
        namespaces
            .map(|namespace| Scope {
                client: client(),
                namespace: Some(namespace.clone()),
            })
            .collect()
    }

    /// The API of a kind for each watched scope.
    pub fn watched<K>(&self) -> Vec<Api<K>>
    where
        K: Resource<DynamicType = (), Scope = NamespaceResourceScope>,
    {
        self.scopes().iter().map(Scope::api).collect()
    }

    /// Like [`Self::watched`], for dynamically typed objects.
    pub fn watched_as(&self, resource: &ApiResource) -> Vec<Api<DynamicObject>> {
        if self.namespaces.is_empty() {
            return vec![Api::all_with(self.client.clone(), resource)];
        }
        let namespaces = self.namespaces.iter();
        namespaces
            .map(|namespace| Api::namespaced_with(self.client.clone(), namespace, resource))
            .collect()
    }

    /// The API through which the status of one of Weir's kinds is written. An apply must have [`api::ALPHA_API_VERSION`].
    ///
    /// Before Kubernetes 1.33, a status write checks the unchanged spec against the rules of the requested version.
    /// Through `v1`, an object that only `v1alpha1` accepts would get no status.
    pub fn status_api(&self, kind: &str, namespace: &str) -> Api<DynamicObject> {
        Api::namespaced_with(self.client.clone(), namespace, &alpha_resource(kind))
    }

    /// Whether one of the listed namespaces is gone or being deleted. This needs no Role in it.
    pub async fn is_deleted(&self, namespace: &str) -> bool {
        let namespaces: Api<Namespace> = Api::all(self.client.clone());
        let found = namespaces.get_opt(namespace).await;
        found.is_ok_and(|found| found.is_none_or(|it| it.metadata.deletion_timestamp.is_some()))
    }

    /// Whether the API server refuses new Secrets because their namespace is being deleted.
    /// A dry run shows that, so the operator needs no cluster-wide RBAC on Namespaces.
    pub async fn is_terminating(&self, namespace: &str) -> bool {
        let secrets: Api<Secret> = Api::namespaced(self.client.clone(), namespace);
        let mut probe = Secret::default();
        probe.metadata.generate_name = Some("weir-".to_owned());
        let params = PostParams {
            dry_run: true,
            ..PostParams::default()
        };
        let Err(kube::Error::Api(status)) = secrets.create(&params, &probe).await else {
            return false;
        };
        let mut causes = status.details.iter().flat_map(|details| &details.causes);
        causes.any(|cause| cause.reason == "NamespaceTerminating")
    }

    /// Emits an Event about an object. Repeated Events are aggregated.
    /// Events are only informational, so a failure is just logged.
    pub async fn event(
        &self,
        about: &ObjectReference,
        type_: EventType,
        reason: Reason,
        note: &str,
    ) {
        self.related_event((about, None), type_, reason, note).await;
    }

    /// Like [`Self::event`], with a second object. Events with different second objects are not aggregated.
    pub async fn related_event(
        &self,
        (about, secondary): (&ObjectReference, Option<ObjectReference>),
        type_: EventType,
        reason: Reason,
        note: &str,
    ) {
        let event = Event {
            type_,
            reason: reason.to_string(),
            note: Some(shortened(note)),
            // The recorder aggregates Events by their action, and would repeat the first one's note.
            action: format!("Reconcile-{}", crate::difference::hash(&note)),
            secondary,
        };
        if let Err(error) = self.recorder.publish(&event, about).await {
            tracing::warn!(error = chain(&error), %reason, note, "cannot record Event");
        }
    }
}

/// One of Weir's kinds in the version that accepts every stored object.
pub fn alpha_resource(kind: &str) -> ApiResource {
    ApiResource::from_gvk(&GroupVersionKind::gvk(api::GROUP, api::ALPHA_VERSION, kind))
}

/// Truncates a note to the API server's limit.
fn shortened(note: &str) -> String {
    let mut end = note.len().min(MAX_NOTE_BYTES);
    while !note.is_char_boundary(end) {
        end -= 1;
    }
    note[..end].to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_events_with_the_same_note_are_aggregated() {
        let kubernetes = crate::kubernetes::Kubernetes::default();
        let (context, about) = (kubernetes.context(), ObjectReference::default());
        for note in ["first", "first", "second"] {
            context
                .event(&about, EventType::Warning, Reason::ApprovalNeeded, note)
                .await;
        }
        assert_eq!(kubernetes.event_notes(), ["first", "second"]);
    }

    #[test]
    fn notes_are_truncated_at_a_character_boundary() {
        assert_eq!(shortened("short"), "short");
        let long = "ä".repeat(MAX_NOTE_BYTES);
        assert_eq!(shortened(&long).len(), MAX_NOTE_BYTES);
        let odd = format!("a{long}");
        assert_eq!(shortened(&odd).len(), MAX_NOTE_BYTES - 1);
    }
}
