//! Fills the stores of the `World`, and publishes the changes that affect other objects.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use api::Bridge;
use futures::channel::mpsc;
use futures::future::{BoxFuture, ready};
use futures::{FutureExt, Stream, StreamExt, TryStreamExt};
use kube::api::DynamicObject;
use kube::core::DeserializeGuard;
use kube::runtime::reflector::{self, Store};
use kube::runtime::watcher::{self, Event};
use kube::runtime::{Controller, WatchStreamExt};
use kube::{Api, Resource, ResourceExt};
use serde_json::Value;

use super::clusters::{self, ClusterView};
use super::coverage::Coverage;
use super::triggers::{Change, Dependent, Feed};
use crate::context::Context;
use crate::drive::Driven;
use crate::stop::Stop;

/// The changed objects that may wait for their controller.
const QUEUED_OBJECTS_MAX: usize = 1024;

/// The controllers of a kind, one for each watched namespace.
pub type Controllers<K> = Vec<Controller<DeserializeGuard<K>>>;

pub fn controllers<K: Dependent>(
    context: &Arc<Context>,
    feed: &Feed,
    coverage: &Coverage,
) -> Controllers<K> {
    let controller = |api: Api<DeserializeGuard<K>>| {
        let (store, writer) = reflector::store();
        let (feed, mut seen) = (feed.clone(), Seen::default());
        let objects = coverage
            .watch(context, api, K::KIND.as_str())
            // Managed fields would take most of the store's memory.
            .modify(|object| object.meta_mut().managed_fields = None)
            .reflect(writer)
            .inspect_ok(move |event| {
                let interest =
                    |object: &DeserializeGuard<K>| object.0.as_ref().ok().map(K::interest).into();
                if let Some(DeserializeGuard(Ok(object))) = seen.changed(event, &feed, interest) {
                    feed.publish(Change::of(object, matches!(event, Event::Delete(_))));
                }
            })
            .applied_objects();
        driven_separately(context, objects, store)
    };
    context.watched().into_iter().map(controller).collect()
}

/// A change of a Bridge is published as one of its User, so that deletions which wait for it are checked again.
pub fn bridges(context: &Arc<Context>, feed: &Feed, coverage: &Coverage) -> Controllers<Bridge> {
    let controller = |api: Api<DeserializeGuard<Bridge>>| {
        let (store, writer) = reflector::store();
        let (feed, mut seen) = (feed.clone(), Seen::default());
        let objects = coverage
            .watch(context, api, api::bridge::KIND)
            .reflect(writer)
            .inspect_ok(move |event| {
                let changed = seen.changed(event, &feed, |it| it.meta().generation.into());
                if let Some(DeserializeGuard(Ok(bridge))) = changed {
                    feed.publish(Change::of(&bridge.user(), false));
                }
            })
            .applied_objects();
        driven_separately(context, objects, store)
    };
    context.watched().into_iter().map(controller).collect()
}

/// A controller whose main watch runs in a task of its own. kube pauses all of a controller's watches whenever one fails,
/// and every namespace waits for the first result of this one.
fn driven_separately<K: Driven>(
    context: &Arc<Context>,
    objects: impl Stream<Item = watcher::Result<DeserializeGuard<K>>> + Send + 'static,
    store: Store<DeserializeGuard<K>>,
) -> Controller<DeserializeGuard<K>> {
    let (context, (sender, changed)) = (Arc::clone(context), mpsc::channel(QUEUED_OBJECTS_MAX));
    let objects = objects.default_backoff().filter_map(move |object| {
        if let Err(error) = &object {
            let kind = K::kind(&());
            context.metrics.watch_failed(&kind);
            tracing::warn!(%kind, %error, "watch failed; retrying");
        }
        ready(object.ok().map(Ok))
    });
    let (watching, handle) = objects.forward(sender).remote_handle();
    tokio::spawn(watching);
    // The handle passes a panic on, and ends the task when the controller is dropped.
    let end = handle.into_stream().filter_map(|_| ready(None));
    Controller::for_stream(changed.map(Ok).chain(end), store)
}

/// The stores of Clusters, and the futures that fill them.
pub fn clusters(
    context: &Arc<Context>,
    stop: &Stop,
    feed: &Feed,
    coverage: &Coverage,
) -> (Vec<Store<DynamicObject>>, Vec<BoxFuture<'static, ()>>) {
    let resource = ClusterView::resource();
    let watch = |api: Api<DynamicObject>| {
        let writer = reflector::store::Writer::new(resource.clone());
        let store = writer.as_reader();
        let (feed, mut seen) = (feed.clone(), Seen::default());
        let watching = coverage
            .watch(context, api, "Cluster")
            .default_backoff()
            .reflect(writer)
            .take_until(stop.clone().wait())
            .for_each(move |event| {
                match event
                    .as_ref()
                    .map(|event| seen.changed(event, &feed, clusters::interest))
                {
                    Ok(Some(cluster)) => {
                        feed.publish(Change::Cluster(ClusterView::of(cluster).id()))
                    }
                    Ok(None) => {}
                    Err(error) => tracing::warn!(%error, "watch of Clusters failed; retrying"),
                }
                ready(())
            });
        (store, watching.boxed())
    };
    context.watched_as(&resource).into_iter().map(watch).unzip()
}

/// For each object, the last seen value of the fields that affect other objects.
#[derive(Default)]
struct Seen {
    objects: HashMap<Name, String>,
    /// The objects that a new listing has not returned yet.
    unlisted: HashSet<Name>,
}

/// Namespace and name.
type Name = (Option<String>, String);

impl Seen {
    /// The event's object, if the event deletes it or changes the fields that `interest` selects.
    /// Deletions that the watch missed are published to `feed`, because their objects are unknown.
    fn changed<'a, K: Resource>(
        &mut self,
        event: &'a Event<K>,
        feed: &Feed,
        interest: impl Fn(&K) -> Value,
    ) -> Option<&'a K> {
        let name = |object: &K| (object.namespace(), object.name_any());
        match event {
            Event::Apply(object) | Event::InitApply(object) => {
                let (name, interest) = (name(object), interest(object).to_string());
                self.unlisted.remove(&name);
                (self.objects.insert(name, interest.clone()) != Some(interest)).then_some(object)
            }
            Event::Delete(object) => {
                self.objects.remove(&name(object));
                Some(object)
            }
            Event::Init => {
                self.unlisted = self.objects.keys().cloned().collect();
                None
            }
            Event::InitDone => {
                if !self.unlisted.is_empty() {
                    let unlisted = std::mem::take(&mut self.unlisted);
                    self.objects.retain(|name, _| !unlisted.contains(name));
                    feed.publish(Change::Everything);
                }
                None
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use k8s_openapi::api::core::v1::Secret;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_paused_controller_does_not_delay_the_first_list() {
        let kubernetes = crate::kubernetes::Kubernetes::default();
        let context = Arc::new(kubernetes.context());
        let (feed, coverage) = (Feed::default(), Coverage::default());
        let _never_polled = bridges(&context, &feed, &coverage);
        let limit = std::time::Duration::from_secs(10);
        tokio::time::timeout(limit, coverage.settled())
            .await
            .unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn a_deletion_that_the_watch_missed_affects_everything() {
        for (is_listed_again, batches) in [(true, 0), (false, 1)] {
            let (feed, mut seen) = (Feed::default(), Seen::default());
            let changes = feed.subscribe();
            let listed = is_listed_again.then(|| Event::InitApply(Secret::default()));
            let events = [Event::Apply(Secret::default()), Event::Init]
                .into_iter()
                .chain(listed)
                .chain([Event::InitDone]);
            for event in events {
                seen.changed(&event, &feed, |_| Value::Null);
            }
            drop(feed);
            assert_eq!(
                changes.filter(|it| ready(it.is_everything)).count().await,
                batches
            );
        }
    }
}
