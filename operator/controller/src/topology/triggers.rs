//! When objects are looked at because of others.

use std::collections::HashMap;
use std::sync::Arc;

use api::{Account, Consumer, ResourceId, Stream, status};
use futures::StreamExt;
use futures::stream::{self, Stream as FutureStream};
use kube::core::DeserializeGuard;
use kube::runtime::reflector::ObjectRef;
use kube::{Resource, ResourceExt};
use parking_lot::Mutex;
use reconcile::account_id;
use serde_json::{Value, json};
use tokio::sync::broadcast;

use super::kinds::{Parent, Topological};
use super::world::Guarded;

/// What was of interest about objects when they were seen last. As large as the number of objects.
#[derive(Clone, Default)]
pub struct Interest(Arc<Mutex<HashMap<(String, String), Value>>>);

impl Interest {
    /// Whether an object differs from how it was seen last in what is of interest.
    pub fn is_new<K: Resource>(&self, object: &K, interest: Value) -> bool {
        let id = (object.namespace().unwrap_or_default(), object.name_any());
        let mut seen = self.0.lock();
        let is_new = seen.get(&id) != Some(&interest);
        seen.insert(id, interest);
        is_new
    }
}

/// What changed, as long as there can be more. Nothing stands for changes that were missed.
pub fn changes<T: Clone + Send + 'static>(
    receiver: broadcast::Receiver<T>,
) -> impl FutureStream<Item = Option<T>> + Send + 'static {
    stream::unfold(receiver, |mut receiver| async move {
        match receiver.recv().await {
            Ok(changed) => Some((Some(changed), receiver)),
            Err(broadcast::error::RecvError::Lagged(_)) => Some((None, receiver)),
            Err(broadcast::error::RecvError::Closed) => None,
        }
    })
}

/// The objects that have to do with what changes.
pub fn concerned<K: Topological>(
    changed: broadcast::Receiver<ResourceId>,
    store: Guarded<K>,
    concerns: impl Fn(&K, &ResourceId) -> bool + Send + 'static,
) -> impl FutureStream<Item = ObjectRef<DeserializeGuard<K>>> + Send + 'static {
    changes(changed).flat_map(move |changed| {
        let is_concerned = |object: &K| {
            let changed = changed.as_ref();
            changed.is_none_or(|changed| concerns(object, changed))
        };
        stream::iter(fitting(&store, is_concerned))
    })
}

/// Whether an object belongs to an account.
pub fn is_of_account<K: Topological>(object: &K, account: &ResourceId) -> bool {
    matches!(object.parent(), Parent::Resource(parent) if parent == *account)
}

/// Whether an Account may import from another one, or wait for its share of their quota.
pub fn depends_on(account: &Account, other: &ResourceId) -> bool {
    let namespace = account.namespace().unwrap_or_default();
    let imports = account.spec.imports.iter().any(|import| {
        let named = import.account_ref.as_ref();
        named.is_none_or(|named| account_id(&namespace, named) == *other)
    });
    let reported = account.status.as_ref();
    let is_stalled = reported.is_some_and(|found| found.sync.is_true(status::STALLED));
    imports || is_stalled && namespace == other.namespace
}

/// Whether a consumer reads from a stream.
pub fn is_of_stream(consumer: &Consumer, stream: &ResourceId) -> bool {
    let points = consumer.spec.stream_ref.as_ref();
    consumer.namespace().as_deref() == Some(&stream.namespace)
        && points.is_some_and(|points| points.name == stream.name)
}

/// What of an Account is of interest to those who belong to it.
pub fn interest_in_account(account: &Account) -> Value {
    let status = account.status.as_ref();
    let key = status.map(|status| (&status.public_key, &status.signing_key));
    json!({
        "generation": account.metadata.generation,
        "deleted": account.metadata.deletion_timestamp.is_some(),
        "key": key,
        "observed": status.map(|status| status.sync.observed_generation),
    })
}

/// What of a Stream is of interest to its consumers.
pub fn interest_in_stream(stream: &Stream) -> Value {
    let status = stream.status.as_ref();
    json!({
        "generation": stream.metadata.generation,
        "deleted": stream.metadata.deletion_timestamp.is_some(),
        "synced": status.is_some_and(|found| found.sync.is_true(status::SYNCED)),
    })
}

fn fitting<K: Topological>(
    store: &Guarded<K>,
    fits: impl Fn(&K) -> bool,
) -> Vec<ObjectRef<DeserializeGuard<K>>> {
    let objects = store.state();
    let fitting = objects
        .iter()
        .filter(|object| object.0.as_ref().is_ok_and(&fits));
    fitting
        .map(|object| ObjectRef::from_obj(object.as_ref()))
        .collect()
}

#[cfg(test)]
mod tests {
    use api::Kind;
    use kube::runtime::reflector::store::Writer;
    use kube::runtime::watcher::Event;

    use super::*;

    #[tokio::test]
    async fn those_of_an_account_are_looked_at_and_all_if_changes_were_missed() {
        let mut writer: Writer<DeserializeGuard<Stream>> = Writer::default();
        writer.apply_watcher_event(&Event::Init);
        for (name, account) in [("orders", "shop"), ("news", "press")] {
            let object = json!({
                "apiVersion": "weir.dev/v1alpha1", "kind": "Stream",
                "metadata": {"name": name, "namespace": "a"}, "spec": {"accountRef": {"name": account}},
            });
            let object = serde_json::from_value(object).expect("a stream");
            writer.apply_watcher_event(&Event::InitApply(object));
        }
        writer.apply_watcher_event(&Event::InitDone);
        let (sender, receiver) = broadcast::channel(1);
        let concerned = concerned(receiver, writer.as_reader(), is_of_account::<Stream>);
        let mut concerned = concerned.boxed();
        let changed = |name: &str| {
            let account = ResourceId {
                kind: Kind::Account,
                namespace: "a".to_owned(),
                name: name.to_owned(),
            };
            sender.send(account).expect("somebody listens");
        };
        changed("shop");
        let found = concerned.next().await.expect("a stream");
        assert_eq!(found.name, "orders");
        changed("other");
        changed("other");
        let missed = [concerned.next().await, concerned.next().await];
        let mut missed = missed.map(|found| found.expect("a stream").name);
        missed.sort();
        assert_eq!(missed, ["news", "orders"]);
    }
}
