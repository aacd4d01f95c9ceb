//! The cache of watched objects, which serves lookups without API requests.

use std::collections::BTreeSet;
use std::sync::Arc;

use api::{
    Account, Bridge, ClusterRef, Consumer, KVBucket, Kind, ObjectStore, Policy, Resource,
    ResourceId, Stream, User,
};
use kube::core::DeserializeGuard;
use kube::runtime::reflector::{ObjectRef, Store};
use reconcile::{Lookup, Selection, account_id};

use super::clusters::ClusterView;
use super::coverage::{ALL, Coverage, State};
use super::kinds::{Parent, Topological};

/// A store of objects, including those that cannot be parsed.
pub type Guarded<K> = Store<DeserializeGuard<K>>;

/// The objects of all kinds. One store for each watched namespace.
#[derive(Default)]
pub struct World {
    pub accounts: Vec<Guarded<Account>>,
    pub users: Vec<Guarded<User>>,
    pub policies: Vec<Guarded<Policy>>,
    pub streams: Vec<Guarded<Stream>>,
    pub kv_buckets: Vec<Guarded<KVBucket>>,
    pub object_stores: Vec<Guarded<ObjectStore>>,
    pub consumers: Vec<Guarded<Consumer>>,
    pub bridges: Vec<Guarded<Bridge>>,
    pub clusters: Vec<Store<super::clusters::ClusterObject>>,
    /// The watched namespaces. Empty means all.
    pub namespaces: Vec<String>,
    pub coverage: Coverage,
}

/// Why an Account's Cluster cannot be determined.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NoCluster {
    #[error("Cluster {namespace}/{name} does not exist; create it or correct clusterRef")]
    NotFound { namespace: String, name: String },
    #[error(
        "Cluster {namespace}/{name} does not allow accounts of namespace {of}; add it to the Cluster's \
         allowedNamespaces"
    )]
    NotAllowed {
        namespace: String,
        name: String,
        of: String,
    },
    #[error("namespace {namespace} has no Cluster; create one or set clusterRef")]
    None { namespace: String },
    #[error("namespace {namespace} has several Clusters; set clusterRef to choose one")]
    Several { namespace: String },
    #[error(
        "the operator cannot read the Clusters of namespace {namespace}; restore its Role there"
    )]
    Unreadable { namespace: String },
}

impl World {
    /// Waits until every store has seen all objects once, or has failed to list them.
    pub async fn ready(&self) {
        self.coverage.settled().await;
    }

    /// The cluster whose brokers serve an account.
    pub fn cluster_of(&self, account: &Account) -> Result<ClusterView, NoCluster> {
        let namespace = account.metadata.namespace.clone().unwrap_or_default();
        if let Some(reference) = &account.spec.cluster_ref {
            return self.cluster_named(reference, namespace);
        }
        let pinned = account
            .status
            .as_ref()
            .and_then(|it| it.cluster.as_ref()?.split_once('/'));
        if let Some((of, name)) = pinned {
            let reference = ClusterRef {
                name: name.to_owned(),
                namespace: Some(of.to_owned()),
            };
            return self.cluster_named(&reference, namespace);
        }
        let mut found = self.clusters().filter(|found| found.namespace == namespace);
        match found.next() {
            Some(cluster) if found.next().is_none() => Ok(cluster),
            Some(_) => Err(NoCluster::Several { namespace }),
            None if !self.coverage.covers(&namespace, "Cluster") => {
                Err(NoCluster::Unreadable { namespace })
            }
            None => Err(NoCluster::None { namespace }),
        }
    }

    /// The Cluster that an Account of namespace `of` refers to.
    fn cluster_named(&self, reference: &ClusterRef, of: String) -> Result<ClusterView, NoCluster> {
        let namespace = reference.namespace.clone().unwrap_or_else(|| of.clone());
        let name = reference.name.clone();
        match self.cluster(&namespace, &name) {
            Some(found) if found.allows(&of) => Ok(found),
            Some(_) => Err(NoCluster::NotAllowed {
                namespace,
                name,
                of,
            }),
            None if !self.coverage.covers(&namespace, "Cluster") => {
                Err(NoCluster::Unreadable { namespace })
            }
            None => Err(NoCluster::NotFound { namespace, name }),
        }
    }

    /// The Account or connection behind a parent. `None` if it is a Stream that is missing.
    pub fn resolve(&self, parent: Parent) -> Option<Parent> {
        match parent {
            Parent::Resource(id) if id.kind == Kind::Stream => {
                Some(get(&self.streams, &id)?.0.as_ref().ok()?.parent())
            }
            parent => Some(parent),
        }
    }

    /// An Account's Cluster, as `namespace/name`: the one in `clusterRef`, or else the one that its status records.
    pub fn host_of(&self, account: &ResourceId) -> Option<String> {
        let (namespace, name) =
            crate::account::host_of(get(&self.accounts, account)?.0.as_ref().ok()?)?;
        Some(format!("{namespace}/{name}"))
    }

    /// The worker group of an object: its Cluster, or its namespace if it uses a `connection`. `None` until that is known.
    pub fn group_of<K: Topological>(&self, object: &K) -> Option<String> {
        match self.resolve(object.parent())? {
            Parent::Resource(account) => self.host_of(&account),
            Parent::Connection => object.meta().namespace.clone(),
        }
    }

    /// How many objects of a kind there are.
    pub fn count(&self, kind: Kind) -> usize {
        fn count<K: Topological>(stores: &[Guarded<K>]) -> usize {
            stores.iter().map(Store::len).sum()
        }
        match kind {
            Kind::Account => count(&self.accounts),
            Kind::User => count(&self.users),
            Kind::Policy => count(&self.policies),
            Kind::Stream => count(&self.streams),
            Kind::KVBucket => count(&self.kv_buckets),
            Kind::ObjectStore => count(&self.object_stores),
            Kind::Consumer => count(&self.consumers),
        }
    }

    pub fn cluster(&self, namespace: &str, name: &str) -> Option<ClusterView> {
        let desired = ObjectRef::new_with(name, ClusterView::resource()).within(namespace);
        let found = self.clusters.iter().find_map(|store| store.get(&desired))?;
        Some(ClusterView::of(&found))
    }

    /// Whether the object exists, even if it cannot be parsed.
    pub fn has(&self, id: &ResourceId) -> bool {
        match id.kind {
            Kind::Account => get(&self.accounts, id).is_some(),
            Kind::User => get(&self.users, id).is_some(),
            Kind::Policy => get(&self.policies, id).is_some(),
            Kind::Stream => get(&self.streams, id).is_some(),
            Kind::KVBucket => get(&self.kv_buckets, id).is_some(),
            Kind::ObjectStore => get(&self.object_stores, id).is_some(),
            Kind::Consumer => get(&self.consumers, id).is_some(),
        }
    }

    /// The Account that a resource belongs to, or the resource itself if it is an Account.
    pub fn account_of(&self, resource: &Resource) -> Option<Account> {
        let found = match resource {
            Resource::Account(account) => return Some((**account).clone()),
            other => {
                let (reference, _) = other.target();
                self.find(&account_id(&other.id().namespace, reference?))?
            }
        };
        match found {
            Resource::Account(account) => Some(*account),
            _ => None,
        }
    }

    fn assets_of(&self, account: &ResourceId) -> Vec<Resource> {
        let mut all = select(&self.streams, |it| it.parent().is(account));
        let streams = BTreeSet::from_iter(all.iter().map(Resource::id));
        let is_member = |parent| matches!(parent, Parent::Resource(id) if id == *account || streams.contains(&id));
        all.extend(select(&self.kv_buckets, |it| it.parent().is(account)));
        all.extend(select(&self.object_stores, |it| it.parent().is(account)));
        all.extend(select(&self.consumers, |it| is_member(it.parent())));
        all
    }

    /// Each live Bridge in the form of its User, which need not exist: a paused or invalid Bridge gets none.
    fn bridge_users(&self) -> impl Iterator<Item = Resource> {
        self.bridges.iter().flat_map(Store::state).filter_map(|it| {
            let bridge = it.0.as_ref().ok()?;
            let is_live = bridge.metadata.deletion_timestamp.is_none();
            is_live.then(|| bridge.user().into_resource())
        })
    }

    /// The deleted resources of an account that the operator has yet to clean up.
    pub fn leaving(&self, account: &Account) -> Vec<ResourceId> {
        let mut all = self.select(Selection::MembersOf(&account.resource_id()));
        all.retain(|it| {
            let is_held = it
                .metadata()
                .finalizers
                .iter()
                .flatten()
                .any(|it| it == api::FINALIZER);
            it.is_deleted() && is_held && account.allows(&it.id().namespace)
        });
        all.iter().map(Resource::id).collect()
    }

    pub fn clusters(&self) -> impl Iterator<Item = ClusterView> {
        let stores = self.clusters.iter();
        stores
            .flat_map(|store| store.state())
            .map(|object| ClusterView::of(&object))
    }
}

fn get<K: Topological>(stores: &[Guarded<K>], id: &ResourceId) -> Option<Arc<DeserializeGuard<K>>> {
    let reference = ObjectRef::new(&id.name).within(&id.namespace);
    stores.iter().find_map(|store| store.get(&reference))
}

/// Copies of the objects that pass a filter.
fn select<K: Topological>(stores: &[Guarded<K>], filter: impl Fn(&K) -> bool) -> Vec<Resource> {
    let objects = stores.iter().flat_map(Store::state);
    objects
        .filter_map(|it| {
            Some(
                it.0.as_ref()
                    .ok()
                    .filter(|it| filter(it))?
                    .clone()
                    .into_resource(),
            )
        })
        .collect()
}

/// Whether an account has been published to the brokers. Until then they admit none of its users.
pub fn is_known(account: &Account) -> bool {
    let status = account.status.as_ref();
    status.is_some_and(|status| status.public_key.is_some())
}

impl Lookup for World {
    fn find(&self, id: &ResourceId) -> Option<Resource> {
        fn find<K: Topological>(stores: &[Guarded<K>], id: &ResourceId) -> Option<Resource> {
            Some(get(stores, id)?.0.as_ref().ok()?.clone().into_resource())
        }
        match id.kind {
            Kind::Account => find(&self.accounts, id),
            Kind::User => find(&self.users, id),
            Kind::Policy => find(&self.policies, id),
            Kind::Stream => find(&self.streams, id),
            Kind::KVBucket => find(&self.kv_buckets, id),
            Kind::ObjectStore => find(&self.object_stores, id),
            Kind::Consumer => find(&self.consumers, id),
        }
    }

    fn select(&self, selection: Selection<'_>) -> Vec<Resource> {
        match selection {
            Selection::Accounts => select(&self.accounts, |_| true),
            Selection::AssetsOf(account) => self.assets_of(account),
            Selection::MembersOf(account) => {
                let mut all = self.assets_of(account);
                all.extend(select(&self.users, |it| it.parent().is(account)));
                all.extend(select(&self.policies, |it| it.parent().is(account)));
                all.extend(self.bridge_users());
                all
            }
            Selection::ReferrersOf(stream, name) => {
                let mut all = select(&self.consumers, |it| match &it.spec.stream_ref {
                    Some(reference) => {
                        reference.name == stream.name
                            && it.metadata.namespace.as_ref() == Some(&stream.namespace)
                    }
                    None => it.spec.stream_name.as_deref() == Some(name),
                });
                all.extend(select(&self.consumers, |it| {
                    it.spec.dead_letter.iter().any(|to| to.stream == name)
                }));
                all.extend(select(&self.policies, |it| {
                    it.spec.dead_letter.iter().any(|to| to.stream == name)
                }));
                all.extend(select(&self.streams, |it| {
                    it.spec
                        .mirror
                        .iter()
                        .chain(&it.spec.sources)
                        .any(|from| from.name == name)
                }));
                all.extend(select(&self.kv_buckets, |it| {
                    it.spec.mirror.is_some() || !it.spec.sources.is_empty()
                }));
                all.extend(self.bridge_users());
                all
            }
            Selection::StreamsNamed(name) => {
                let mut all = select(&self.streams, |it| it.stream_name() == name);
                all.extend(select(&self.kv_buckets, |it| it.stream_name() == name));
                all.extend(select(&self.object_stores, |it| it.stream_name() == name));
                all
            }
            Selection::PoliciesNamed(name) => select(&self.policies, |it| it.policy_name() == name),
            Selection::ConsumersNamed(name) => {
                select(&self.consumers, |it| it.consumer_name() == name)
            }
        }
    }

    fn unreadable(&self, filter: &dyn Fn(&str) -> bool) -> Option<String> {
        fn unparsable<K: kube::Resource<DynamicType = ()> + Clone + 'static>(
            stores: &[Guarded<K>],
            filter: &dyn Fn(&str) -> bool,
        ) -> Option<String> {
            stores.iter().flat_map(Store::state).find_map(|object| {
                let metadata = &object.0.as_ref().err()?.metadata;
                let (namespace, name) = (metadata.namespace.as_ref()?, metadata.name.as_ref()?);
                (metadata.deletion_timestamp.is_none() && filter(namespace))
                    .then(|| format!("{}/{namespace}/{name}", K::kind(&())))
            })
        }
        let mut namespaces = self.coverage.with_state(State::Unreadable).into_iter();
        namespaces
            .find(|it| it == ALL || filter(it))
            .map(|it| format!("namespace {it}"))
            .or_else(|| unparsable(&self.accounts, filter))
            .or_else(|| unparsable(&self.policies, filter))
            .or_else(|| unparsable(&self.streams, filter))
            .or_else(|| unparsable(&self.kv_buckets, filter))
            .or_else(|| unparsable(&self.object_stores, filter))
            .or_else(|| unparsable(&self.consumers, filter))
            .or_else(|| unparsable(&self.bridges, filter))
    }

    fn is_gone(&self, id: &ResourceId) -> bool {
        let is_watched = self.namespaces.is_empty() || self.namespaces.contains(&id.namespace);
        is_watched && self.coverage.covers(&id.namespace, id.kind.as_str()) && !self.has(id)
    }
}
