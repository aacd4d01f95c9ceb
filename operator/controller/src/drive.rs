//! Runs the controller of one kind, with the parts that all kinds share: workers, deadline, backoff and metrics.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::fmt::Debug;
use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use api::Reason;
use api::status::{Reported, STALLED};
use futures::StreamExt;
use kube::core::DeserializeGuard;
use kube::runtime::reflector::{ObjectRef, Store};
use kube::runtime::{Controller, controller};
use kube::{Resource, ResourceExt};
use serde::de::DeserializeOwned;

use crate::backoff::{Failures, WatchPauses};
use crate::context::Context;
use crate::explain::chain;
use crate::stop::Stop;
use crate::workers::{self, Action, Lane};

/// Changes of one object within this time cause one reconciliation.
const DEBOUNCE: Duration = Duration::from_millis(100);
/// A reconciliation that takes longer is cancelled and retried. Each of its requests has a much shorter timeout.
const DEADLINE: Duration = Duration::from_secs(300);
const STALLED_COUNT_INTERVAL: Duration = Duration::from_secs(15);

/// One of Weir's kinds.
pub trait Driven:
    Resource<DynamicType = ()> + Reported + Clone + DeserializeOwned + Debug + Send + Sync + 'static
{
}

impl<K> Driven for K where
    K: Resource<DynamicType = ()>
        + Reported
        + Clone
        + DeserializeOwned
        + Debug
        + Send
        + Sync
        + 'static
{
}

/// The [group](Lane::group) of a kind whose namespaces share nothing.
pub fn by_namespace(object: &impl Resource) -> String {
    object.namespace().unwrap_or_default()
}

/// Reconciles objects until `stop`, and then finishes those in progress. kube's controller only watches: its own workers
/// are shared by all objects, so a few unreachable servers would occupy them.
pub async fn drive<K: Driven, E, F>(
    controller: Controller<DeserializeGuard<K>>,
    context: Arc<Context>,
    stop: Stop,
    group: impl Fn(&K) -> String,
    reconcile: impl Fn(Arc<DeserializeGuard<K>>, Arc<Context>) -> F,
) where
    E: std::error::Error + Send + 'static,
    F: Future<Output = Result<Action, E>> + Send + 'static,
{
    let (kind, store) = (K::kind(&()), controller.store());
    let backoff = Arc::new(Failures::default());
    let requests = controller
        .with_config(controller::Config::default().debounce(DEBOUNCE))
        .trigger_backoff(WatchPauses::default())
        .graceful_shutdown_on(stop.wait())
        .run(
            |_, _| ready(Ok::<_, Infallible>(controller::Action::await_change())),
            |_, _, _| controller::Action::await_change(),
            Arc::new(()),
        )
        .filter_map(|outcome| {
            ready(match outcome {
                Ok((reference, _)) => Some(reference),
                Err(controller::Error::ObjectNotFound(_)) => None,
                Err(error) => {
                    context.metrics.watch_failed(&kind);
                    tracing::warn!(%kind, error = %chain(&error), "watch failed; retrying");
                    None
                }
            })
        });
    let classify = |reference: &ObjectRef<DeserializeGuard<K>>| {
        let found = store.get(reference);
        let object = found.as_ref().and_then(|it| it.0.as_ref().ok());
        let lane = Lane {
            group: object.map(&group).unwrap_or_default(),
            namespace: reference.namespace.clone().unwrap_or_default(),
        };
        // A deletion increments the generation too.
        (
            lane,
            object.is_some_and(|it| it.observed_generation() != it.meta().generation),
        )
    };
    let work = |reference: ObjectRef<DeserializeGuard<K>>| {
        let reconciliation = store
            .get(&reference)
            .map(|it| Box::pin(reconcile(it, Arc::clone(&context))));
        let (context, backoff) = (Arc::clone(&context), Arc::clone(&backoff));
        async move {
            let outcome = match reconciliation {
                Some(reconciliation) => measured(&context, &K::kind(&()), reconciliation).await,
                None => Ok(Action::await_change()),
            };
            outcome.inspect(|_| backoff.forget(&reference)).unwrap_or_else(|error| {
                let wait = backoff.failed(reference.clone());
                tracing::warn!(object = %reference, error, wait_s = wait.as_secs(), "reconciliation failed");
                Action::requeue(wait)
            })
        }
    };
    tokio::select! {
        () = workers::run(requests, context.concurrency, classify, work) => {}
        () = count_stalled(&store, &context) => {}
    }
}

async fn measured<E: std::error::Error + 'static>(
    context: &Context,
    kind: &str,
    reconciliation: impl Future<Output = Result<Action, E>>,
) -> Result<Action, String> {
    let running = context.metrics.reconciling(kind);
    let outcome = match tokio::time::timeout(DEADLINE, reconciliation).await {
        Ok(outcome) => outcome.map_err(|error| chain(&error)),
        Err(_) => Err(format!("not finished after {DEADLINE:?}")),
    };
    running.finish(if outcome.is_ok() { "ok" } else { "error" });
    outcome
}

/// Keeps the metric of Stalled resources current, and never returns.
async fn count_stalled<K: Driven>(store: &Store<DeserializeGuard<K>>, context: &Context) {
    let mut counts: BTreeMap<(String, String), i64> = BTreeMap::new();
    loop {
        counts.retain(|_, count| std::mem::take(count) > 0);
        for object in store.state() {
            let reason = match &object.0 {
                Ok(object) => object.true_condition(STALLED).map(|it| it.reason.clone()),
                Err(_) => Some(Reason::NotUnderstood.to_string()),
            };
            if let Some(reason) = reason {
                *counts.entry((by_namespace(&*object), reason)).or_default() += 1;
            }
        }
        for ((namespace, reason), count) in &counts {
            context
                .metrics
                .set_stalled([&K::kind(&()), namespace, reason], *count);
        }
        tokio::time::sleep(STALLED_COUNT_INTERVAL).await;
    }
}
