//! Maps changes to the dependent objects that must be reconciled.

use std::collections::HashSet;
use std::time::Duration;

use api::status::{RECONCILING, Reported, STALLED, SYNCED};
use api::{
    Account, Consumer, KVBucket, Kind, ObjectStore, Policy, Reason, ResourceId, Stream, User,
};
use futures::{StreamExt, stream};
use kube::ResourceExt;
use kube::core::DeserializeGuard;
use kube::runtime::reflector::{ObjectRef, Store};
use reconcile::account_id;
use serde_json::{Value, json};
use tokio::sync::broadcast;
use tokio::sync::broadcast::error::{RecvError, TryRecvError};

use super::kinds::{Parent, Topological};
use super::world::World;
use crate::drive::Driven;

/// A subscriber that falls further behind treats everything as changed.
const CHANGES_MAX: usize = 4096;
/// Each batch of changes costs a scan of all objects, so they are collected for this long.
const BATCH_DELAY: Duration = Duration::from_millis(200);

#[derive(Clone, Debug)]
pub enum Change {
    /// A watch has listed its objects again, and may have missed deletions.
    Everything,
    /// A Cluster or the reachability of its brokers has changed. The value is its `namespace/name`.
    Cluster(String),
    Object {
        id: ResourceId,
        parent: Parent,
        is_removed: bool,
    },
}

impl Change {
    pub fn of(object: &impl Topological, is_removed: bool) -> Change {
        Change::Object {
            id: object.resource_id(),
            parent: object.parent(),
            is_removed,
        }
    }
}

/// A batch of changes.
#[derive(Debug, Default)]
pub struct Changes {
    /// Some changes were missed, so everything counts as changed.
    pub is_everything: bool,
    pub clusters: HashSet<String>,
    pub accounts: HashSet<ResourceId>,
    streams: HashSet<ResourceId>,
    /// The parents of streams, buckets and consumers whose resources are gone.
    removed_from: HashSet<Parent>,
    /// The parents of streams, buckets and consumers that are new or changed.
    changed_in: HashSet<Parent>,
}

impl Changes {
    fn add(&mut self, change: Change) {
        match change {
            Change::Everything => self.is_everything = true,
            Change::Cluster(id) => drop(self.clusters.insert(id)),
            Change::Object {
                id,
                parent,
                is_removed,
            } => {
                if id.kind > Kind::User {
                    let parents = if is_removed {
                        &mut self.removed_from
                    } else {
                        &mut self.changed_in
                    };
                    parents.insert(parent);
                }
                match id.kind {
                    Kind::Account => drop(self.accounts.insert(id)),
                    Kind::Stream => drop(self.streams.insert(id)),
                    _ => {}
                }
            }
        }
    }
}

#[derive(Clone)]
pub struct Feed(broadcast::Sender<Change>);

impl Default for Feed {
    fn default() -> Feed {
        Feed(broadcast::Sender::new(CHANGES_MAX))
    }
}

impl Feed {
    pub fn publish(&self, change: Change) {
        // Sending fails only if there are no subscribers.
        self.0.send(change).ok();
    }

    pub fn subscribe(&self) -> impl stream::Stream<Item = Changes> + Send + use<> {
        stream::unfold(self.0.subscribe(), |mut receiver| async move {
            let mut changes = Changes::default();
            match receiver.recv().await {
                Ok(change) => changes.add(change),
                Err(RecvError::Lagged(_)) => changes.is_everything = true,
                Err(RecvError::Closed) => return None,
            }
            tokio::time::sleep(BATCH_DELAY).await;
            loop {
                match receiver.try_recv() {
                    Ok(change) => changes.add(change),
                    Err(TryRecvError::Lagged(_)) => changes.is_everything = true,
                    Err(_) => return Some((changes, receiver)),
                }
            }
        })
    }
}

/// The objects of a store that each batch of changes affects.
pub fn matching<K: Driven>(
    batches: impl stream::Stream<Item = Changes>,
    store: Store<DeserializeGuard<K>>,
    is_affected: impl Fn(&K, &Changes) -> bool,
) -> impl stream::Stream<Item = ObjectRef<DeserializeGuard<K>>> {
    batches.flat_map(move |changes| {
        let mut objects = store.state();
        objects.retain(|it| {
            it.0.as_ref()
                .is_ok_and(|it| changes.is_everything || is_affected(it, &changes))
        });
        stream::iter(objects).map(|object| ObjectRef::from_obj(&*object))
    })
}

pub fn is_affected<K: Dependent>(world: &World, object: &K, changes: &Changes) -> bool {
    let is_of_cluster = || {
        world
            .group_of(object)
            .is_none_or(|group| changes.clusters.contains(&group))
    };
    let is_of_account = || matches!(world.resolve(object.parent()), Some(Parent::Resource(id)) if changes.accounts.contains(&id));
    !changes.clusters.is_empty() && is_of_cluster()
        || !changes.accounts.is_empty() && K::KIND != Kind::Account && is_of_account()
        // A removed resource may have been the cause of a stalled one's conflict.
        || !changes.removed_from.is_empty() && object.true_condition(STALLED).is_some()
        // Any change may have removed the last reference that a deletion waits for.
        || object.meta().deletion_timestamp.is_some() && object.true_condition(STALLED).is_some_and(|it| it.reason == Reason::StillUsed.as_str())
        || object.depends_on(world, changes)
}

/// The dependencies of a kind, beyond those that all have.
pub trait Dependent: Topological {
    /// The fields of an object whose changes trigger the reconciliation of others.
    fn interest(&self) -> Value {
        json!([
            self.meta().generation,
            self.meta().deletion_timestamp.is_some()
        ])
    }

    fn depends_on(&self, _world: &World, _changes: &Changes) -> bool {
        false
    }
}

impl Dependent for Account {
    fn interest(&self) -> Value {
        let keys = self
            .status
            .as_ref()
            .map(|it| (&it.public_key, &it.signing_key));
        // Streams that were refused for lack of storage can be created once it is reserved.
        let cause = self
            .true_condition(STALLED)
            .or(self.true_condition(RECONCILING));
        let lacks_storage =
            cause.is_some_and(|it| it.reason == Reason::StorageNotReserved.as_str());
        json!([
            self.metadata.generation,
            self.metadata.deletion_timestamp.is_some(),
            keys,
            lacks_storage,
            self.observed_generation()
        ])
    }

    /// An Account depends on its assets, because it lists the unmanaged ones.
    /// It also depends on Accounts that it imports from or shares a quota with.
    fn depends_on(&self, world: &World, changes: &Changes) -> bool {
        let has_unmanaged = self
            .status
            .as_ref()
            .is_some_and(|it| it.unmanaged.is_some());
        let parents = changes
            .removed_from
            .iter()
            .chain(changes.changed_in.iter().filter(|_| has_unmanaged));
        if parents
            .filter_map(|it| world.resolve(it.clone()))
            .any(|it| it == self.parent())
        {
            return true;
        }
        if changes.accounts.is_empty() {
            return false;
        }
        let namespace = self.namespace().unwrap_or_default();
        let imports = self.spec.imports.iter().any(|import| {
            let exporter = import.account_ref.as_ref();
            exporter.is_none_or(|it| changes.accounts.contains(&account_id(&namespace, it)))
        });
        imports
            || self.true_condition(STALLED).is_some()
                && changes.accounts.iter().any(|it| it.namespace == namespace)
    }
}

impl Dependent for Stream {
    fn interest(&self) -> Value {
        applied_spec(self)
    }
}

impl Dependent for Consumer {
    fn interest(&self) -> Value {
        applied_spec(self)
    }

    fn depends_on(&self, _world: &World, changes: &Changes) -> bool {
        let stream = self
            .spec
            .stream_ref
            .as_ref()
            .filter(|_| !changes.streams.is_empty());
        stream.is_some_and(|stream| {
            changes.streams.contains(&ResourceId {
                kind: Kind::Stream,
                namespace: self.namespace().unwrap_or_default(),
                name: stream.name.clone(),
            })
        })
    }
}

impl Dependent for User {
    /// Grants follow what the brokers have, so they are looked up again when an asset of the account has changed.
    fn depends_on(&self, world: &World, changes: &Changes) -> bool {
        let mut parents = changes.removed_from.iter().chain(&changes.changed_in);
        // The account of a Consumer is unknown once its Stream is gone, but that Stream's removal is a change too.
        self.spec.grants.is_some()
            && parents.any(|it| world.resolve(it.clone()) == Some(self.parent()))
    }
}

impl Dependent for KVBucket {
    fn interest(&self) -> Value {
        applied_spec(self)
    }
}

impl Dependent for ObjectStore {}

impl Dependent for Policy {}

/// Changes with an asset's spec, and again once the brokers have that spec.
fn applied_spec(object: &impl Topological) -> Value {
    json!([
        object.meta().generation,
        object.meta().deletion_timestamp.is_some(),
        object.true_condition(SYNCED).is_some(),
        object.observed_generation()
    ])
}

#[cfg(test)]
mod tests {
    use super::super::tests::{document, stored};
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_change_affects_the_objects_of_its_cluster_or_account() {
        let account =
            |name: &str| document("Account", name, &format!("clusterRef: {{name: {name}}}"));
        let stream =
            |name: &str| document("Stream", name, &format!("accountRef: {{name: {name}}}"));
        let world = World {
            accounts: stored(&[account("a"), account("b")]),
            ..World::default()
        };
        let streams = stored::<Stream>(&[stream("a"), stream("b")]).remove(0);
        let affected = async |change: Change, count: usize| {
            let feed = Feed::default();
            let batches = feed.subscribe();
            (0..count).for_each(|_| feed.publish(change.clone()));
            drop(feed);
            let found = matching(batches, streams.clone(), |it, changes| {
                is_affected(&world, it, changes)
            });
            let mut names: Vec<String> = found.map(|it| it.name).collect().await;
            names.sort();
            names.join(" ")
        };
        let changed: Account = serde_json::from_value(account("b")).unwrap();
        assert_eq!(affected(Change::Cluster("shop/a".to_owned()), 2).await, "a");
        assert_eq!(affected(Change::of(&changed, true), 1).await, "b");
        assert_eq!(
            affected(Change::of(&changed, false), CHANGES_MAX + 1).await,
            "a b"
        );
    }

    #[test]
    fn a_stream_affects_the_users_of_its_account_that_have_grants() {
        let stream = document("Stream", "orders", "accountRef: {name: a}");
        let stream: Stream = serde_json::from_value(stream).unwrap();
        let mut changes = Changes::default();
        changes.add(Change::of(&stream, false));
        for (spec, expected) in [
            ("accountRef: {name: a}\ngrants: {}", true),
            ("accountRef: {name: b}\ngrants: {}", false),
            ("accountRef: {name: a}", false),
        ] {
            let user: User = serde_json::from_value(document("User", "web", spec)).unwrap();
            let found = is_affected(&World::default(), &user, &changes);
            assert_eq!(found, expected, "{spec}");
        }
    }
}
