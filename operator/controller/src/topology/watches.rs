//! Fills the stores of the `World`, and publishes the changes that affect other objects.

use std::collections::HashMap;

use futures::future::{BoxFuture, ready};
use futures::{FutureExt, StreamExt, TryStreamExt};
use kube::api::DynamicObject;
use kube::core::DeserializeGuard;
use kube::runtime::reflector::{self, Store};
use kube::runtime::watcher::{Config, Event, watcher};
use kube::runtime::{Controller, WatchStreamExt};
use kube::{Api, Resource, ResourceExt};
use serde_json::Value;

use super::clusters::{self, ClusterView};
use super::reading::Unread;
use super::triggers::{Change, Dependent, Feed};
use crate::context::Context;
use crate::stop::Stop;

/// The controllers of a kind, one for each watched namespace.
pub type Controllers<K> = Vec<Controller<DeserializeGuard<K>>>;

pub fn controllers<K: Dependent>(context: &Context, feed: &Feed) -> Controllers<K> {
    let controller = |api: Api<DeserializeGuard<K>>| {
        let (store, writer) = reflector::store();
        let (feed, mut seen) = (feed.clone(), Seen::default());
        let objects = watcher(api, Config::default())
            // Managed fields would take most of the store's memory.
            .modify(|object| object.meta_mut().managed_fields = None)
            .reflect(writer)
            .inspect_ok(move |event| {
                let interest =
                    |object: &DeserializeGuard<K>| object.0.as_ref().ok().map(K::interest).into();
                if let Some(DeserializeGuard(Ok(object))) = seen.changed(event, interest) {
                    feed.publish(Change::of(object, matches!(event, Event::Delete(_))));
                }
            })
            .applied_objects();
        Controller::for_stream(objects, store)
    };
    context.watched().into_iter().map(controller).collect()
}

/// The stores of Clusters, and the futures that fill them.
pub fn clusters(
    context: &Context,
    stop: &Stop,
    feed: &Feed,
    unread: &Unread,
) -> (Vec<Store<DynamicObject>>, Vec<BoxFuture<'static, ()>>) {
    let resource = ClusterView::resource();
    let watch = |api: Api<DynamicObject>| {
        let writer = reflector::store::Writer::new(resource.clone());
        let store = writer.as_reader();
        let (feed, mut seen) = (feed.clone(), Seen::default());
        let watching = watcher(api, Config::default())
            .default_backoff()
            .reflect(writer)
            .take_until(stop.clone().wait())
            .for_each(move |event| {
                match event
                    .as_ref()
                    .map(|event| seen.changed(event, clusters::interest))
                {
                    Ok(Some(cluster)) => {
                        feed.publish(Change::Cluster(ClusterView::of(cluster).id()))
                    }
                    Ok(None) => {}
                    Err(error) => tracing::warn!(%error, "watch of Clusters failed; retrying"),
                }
                ready(())
            });
        (store.clone(), unread.count(store, watching.boxed()))
    };
    context.watched_as(&resource).into_iter().map(watch).unzip()
}

/// For each object, the last seen value of the fields that affect other objects.
#[derive(Default)]
struct Seen(HashMap<(Option<String>, String), String>);

impl Seen {
    /// The event's object, if the event deletes it or changes the fields that `interest` selects.
    fn changed<'a, K: Resource>(
        &mut self,
        event: &'a Event<K>,
        interest: impl Fn(&K) -> Value,
    ) -> Option<&'a K> {
        let name = |object: &K| (object.namespace(), object.name_any());
        match event {
            Event::Apply(object) | Event::InitApply(object) => {
                let interest = interest(object).to_string();
                (self.0.insert(name(object), interest.clone()) != Some(interest)).then_some(object)
            }
            Event::Delete(object) => {
                self.0.remove(&name(object));
                Some(object)
            }
            Event::Init | Event::InitDone => None,
        }
    }
}
