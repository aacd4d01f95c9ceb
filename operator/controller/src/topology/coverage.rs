//! Tracks which watches have listed their objects. The absence of an object means nothing in a namespace that cannot be read.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::{self, BoxStream};
use http::StatusCode;
use kube::runtime::watcher::{self, Config, Event};
use kube::{Api, Resource};
use serde::de::DeserializeOwned;
use tokio::sync::watch;
use tokio::time::sleep;

use crate::context::Context;
use crate::secrets::is_missing;

/// The scope of a watch of all namespaces.
pub const ALL: &str = "*";
const RETRY_DELAY: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// The first list is in progress.
    Listing,
    Current,
    /// The namespace is gone or being deleted, so it has no live objects.
    Deleted,
    /// The kind is optional and its CRD is missing, so it has no objects.
    NotInstalled,
    Unreadable,
}

/// The state of each watch, by namespace and kind.
#[derive(Clone, Default)]
pub struct Coverage(watch::Sender<BTreeMap<String, BTreeMap<String, State>>>);

impl Coverage {
    pub fn set(&self, scope: &str, kind: &str, state: State) {
        self.0.send_modify(|scopes| {
            scopes
                .entry(scope.to_owned())
                .or_default()
                .insert(kind.to_owned(), state);
        });
    }

    /// Waits until the first list of every watch has succeeded or failed.
    pub async fn settled(&self) {
        let mut scopes = self.0.subscribe();
        // This cannot fail, because `self` holds the sender.
        scopes
            .wait_for(|scopes| {
                scopes
                    .values()
                    .flatten()
                    .all(|(_, it)| *it != State::Listing)
            })
            .await
            .ok();
    }

    /// Whether the stores hold all live objects of a kind in a watched namespace.
    pub fn covers(&self, namespace: &str, kind: &str) -> bool {
        let scopes = self.0.borrow();
        let kinds = scopes.get(namespace).or(scopes.get(ALL));
        !matches!(
            kinds.and_then(|kinds| kinds.get(kind)),
            Some(State::Listing | State::Unreadable)
        )
    }

    /// The namespaces in which a watch has this state. `*` stands for all.
    pub fn with_state(&self, state: State) -> Vec<String> {
        let scopes = self.0.borrow();
        let found = scopes
            .iter()
            .filter(|(_, kinds)| kinds.values().any(|it| *it == state));
        found.map(|(scope, _)| scope.clone()).collect()
    }

    /// Watches a kind and records the watch's state. A watch that has lost access starts over, so that a completed list shows its recovery.
    pub fn watch<K>(
        &self,
        context: &Arc<Context>,
        api: Api<K>,
        kind: &'static str,
    ) -> BoxStream<'static, watcher::Result<Event<K>>>
    where
        K: Resource + Clone + DeserializeOwned + Debug + Send + Sync + 'static,
    {
        let scope = api.namespace().unwrap_or(ALL).to_owned();
        self.set(&scope, kind, State::Listing);
        let tracked = Tracked {
            coverage: self.clone(),
            context: Arc::clone(context),
            scope,
            kind,
            api,
            events: None,
            reached: None,
        };
        let batches = stream::unfold(tracked, |mut tracked| async move {
            Some((tracked.next().await?, tracked))
        });
        batches.flat_map(stream::iter).boxed()
    }
}

struct Tracked<K> {
    coverage: Coverage,
    context: Arc<Context>,
    scope: String,
    kind: &'static str,
    api: Api<K>,
    events: Option<BoxStream<'static, watcher::Result<Event<K>>>>,
    /// The state to record at the next poll, when the store has applied the events that led to it.
    reached: Option<State>,
}

impl<K: Resource + Clone + DeserializeOwned + Debug + Send + Sync + 'static> Tracked<K> {
    async fn next(&mut self) -> Option<Vec<watcher::Result<Event<K>>>> {
        if let Some(state) = self.reached.take() {
            self.coverage.set(&self.scope, self.kind, state);
            for (state, cause) in [
                (State::Deleted, "deleted"),
                (State::Unreadable, "unreadable"),
            ] {
                let applies = self.coverage.with_state(state).contains(&self.scope);
                self.context
                    .metrics
                    .set_unreconciled([&self.scope, cause], applies);
            }
            if state != State::Current {
                self.events = None;
                sleep(RETRY_DELAY).await;
            }
        }
        let events = self
            .events
            .get_or_insert_with(|| watcher::watcher(self.api.clone(), Config::default()).boxed());
        let event = events.next().await?;
        match &event {
            Ok(Event::InitDone) => self.reached = Some(State::Current),
            Err(watcher::Error::InitialListFailed(error))
                if self.kind == api::bridge::KIND && is_missing(error) =>
            {
                self.reached = Some(State::NotInstalled);
                return Some(vec![Ok(Event::Init), Ok(Event::InitDone)]);
            }
            Err(error) if has_lost_access(error) => {
                if self.scope != ALL && self.context.is_deleted(&self.scope).await {
                    self.reached = Some(State::Deleted);
                    return Some(vec![Ok(Event::Init), Ok(Event::InitDone)]);
                }
                self.reached = Some(State::Unreadable);
            }
            _ => {}
        }
        Some(vec![event])
    }
}

/// After any other error, the watch resumes where it was.
fn has_lost_access(error: &watcher::Error) -> bool {
    match error {
        watcher::Error::InitialListFailed(_) => true,
        watcher::Error::WatchStartFailed(kube::Error::Api(status))
        | watcher::Error::WatchFailed(kube::Error::Api(status))
        | watcher::Error::WatchError(status) => status.code == StatusCode::FORBIDDEN.as_u16(),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use k8s_openapi::api::core::v1::ConfigMap;

    use super::*;
    use crate::kubernetes::Kubernetes;

    #[tokio::test(start_paused = true)]
    async fn a_missing_bridge_crd_hides_nothing() {
        let (kubernetes, coverage) = (Kubernetes::default(), Coverage::default());
        let bridges = Api::<api::Bridge>::all(kubernetes.client());
        tokio::spawn(
            coverage
                .watch(&Arc::new(kubernetes.context()), bridges, api::bridge::KIND)
                .count(),
        );
        coverage.settled().await;
        assert!(coverage.covers("shop", api::bridge::KIND));
    }

    #[tokio::test(start_paused = true)]
    async fn a_failed_list_hides_objects_unless_the_namespace_is_deleted() {
        let (kubernetes, coverage) = (Kubernetes::default(), Coverage::default());
        kubernetes.put(
            "/api/v1/namespaces/closed",
            serde_json::json!({"metadata": {"name": "closed"}}),
        );
        let context = Arc::new(kubernetes.context());
        for namespace in ["closed", "gone"] {
            // The fake API server refuses to list ConfigMaps.
            let api = Api::<ConfigMap>::namespaced(kubernetes.client(), namespace);
            tokio::spawn(coverage.watch(&context, api, "ConfigMap").count());
        }
        coverage.settled().await;
        assert!(!coverage.covers("closed", "ConfigMap") && coverage.covers("gone", "ConfigMap"));
        let metrics = String::from_utf8(context.metrics.render().unwrap()).unwrap();
        assert!(metrics.contains(r#"{cause="unreadable",watched_namespace="closed"} 1"#));
    }
}
