//! The resources of one installation, and lookups among them.

use std::collections::BTreeMap;

use api::cluster::NamespaceQuota;
use api::{Account, AccountRef, Kind, Resource, ResourceId};

use crate::fleet::Brokers;
use crate::token_login::Issuers;

/// Resources to find with [`Lookup::select`].
#[derive(Clone, Copy, Debug)]
pub enum Selection<'a> {
    Accounts,
    /// The streams, buckets and consumers of an Account.
    AssetsOf(&'a ResourceId),
    /// At least the resources that describe a stream of this name, in any account.
    StreamsNamed(&'a str),
    /// At least the Consumers that describe a consumer of this name, of any stream.
    ConsumersNamed(&'a str),
    /// The Policies that describe a policy of this name, in any account.
    PoliciesNamed(&'a str),
    /// At least the resources that consume, copy, bridge or send dead letters to this Stream, or a stream of this name in any account.
    ReferrersOf(&'a ResourceId, &'a str),
    /// At least the resources whose `accountRef` names this Account.
    MembersOf(&'a ResourceId),
}

/// Resolves references between resources, and provides the policies of their cluster.
/// The default methods describe a single cluster that allows every namespace.
pub trait Lookup: Send + Sync {
    fn find(&self, id: &ResourceId) -> Option<Resource>;

    fn select(&self, _selection: Selection<'_>) -> Vec<Resource> {
        Vec::new()
    }

    /// Whether there is certainly no such resource.
    fn is_gone(&self, id: &ResourceId) -> bool {
        self.find(id).is_none()
    }

    /// Describes a namespace or a live resource that cannot be read, so that its references are unknown.
    /// Only the namespaces that pass the filter count.
    fn unreadable(&self, _filter: &dyn Fn(&str) -> bool) -> Option<String> {
        None
    }

    /// The Account of this cluster whose status has this public key.
    fn account_with_key(&self, _key: &str) -> Option<ResourceId> {
        None
    }

    /// Whether an Account is on another cluster.
    fn is_elsewhere(&self, _account: &Account) -> bool {
        false
    }

    /// Whether the Cluster's approval annotation names this change.
    fn cluster_approves(&self, _change: &str) -> bool {
        false
    }

    /// When the Cluster resource was created, in Unix seconds.
    fn created_s(&self) -> Option<i64> {
        None
    }

    /// Whether the brokers also hold accounts that other clusters of a super-cluster manage.
    fn shares_accounts(&self) -> bool {
        false
    }

    /// The cluster's brokers, if they are known.
    fn brokers(&self) -> Option<Brokers> {
        None
    }

    /// Replicas of a new stream for MQTT sessions, if the cluster has an MQTT listener and stores its sessions.
    fn mqtt_replicas(&self) -> Option<u16> {
        None
    }

    /// The token issuers that the cluster trusts.
    fn issuers(&self) -> Issuers {
        Issuers::default()
    }

    /// Whether the cluster allows Accounts of a namespace.
    fn admits(&self, _namespace: &str) -> bool {
        true
    }

    /// The cluster's quota for a namespace.
    fn quota(&self, _namespace: &str) -> Option<NamespaceQuota> {
        None
    }

    /// Whether an account's storage limits may grow only into space that no other account has reserved.
    fn reserves_storage(&self) -> bool {
        false
    }
}

/// All resources of an installation, those that are being deleted included.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ResourceSet {
    resources: BTreeMap<ResourceId, Resource>,
    /// See [`Lookup::brokers`].
    pub brokers: Option<Brokers>,
    /// See [`Lookup::mqtt_replicas`].
    pub mqtt_replicas: Option<u16>,
    /// See [`Lookup::issuers`].
    pub issuers: Issuers,
}

impl ResourceSet {
    /// The resources in the order in which they depend on each other.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &Resource> {
        self.resources.values()
    }

    pub fn get(&self, id: &ResourceId) -> Option<&Resource> {
        self.resources.get(id)
    }

    /// Adds a resource, or replaces it.
    pub fn insert(&mut self, resource: Resource) {
        self.resources.insert(resource.id(), resource);
    }

    pub fn remove(&mut self, id: &ResourceId) -> Option<Resource> {
        self.resources.remove(id)
    }

    /// The resources of an earlier set that this one lacks, marked as being deleted.
    pub fn removed_since(
        &self,
        earlier: &ResourceSet,
        now: k8s_openapi::jiff::Timestamp,
    ) -> Vec<Resource> {
        let gone = earlier.iter().filter(|old| self.get(&old.id()).is_none());
        gone.cloned()
            .map(|mut resource| {
                let time = k8s_openapi::apimachinery::pkg::apis::meta::v1::Time(now);
                resource
                    .metadata_mut()
                    .deletion_timestamp
                    .get_or_insert(time);
                resource
            })
            .collect()
    }
}

impl Lookup for ResourceSet {
    fn find(&self, id: &ResourceId) -> Option<Resource> {
        self.get(id).cloned()
    }

    fn select(&self, selection: Selection<'_>) -> Vec<Resource> {
        let kinds: &[Kind] = match selection {
            Selection::Accounts => &[Kind::Account],
            Selection::StreamsNamed(_) => &[Kind::Stream, Kind::KVBucket, Kind::ObjectStore],
            Selection::ConsumersNamed(_) => &[Kind::Consumer],
            Selection::PoliciesNamed(name) => {
                let named = self.iter().filter(|resource| {
                    matches!(resource, Resource::Policy(policy) if policy.policy_name() == name)
                });
                return named.cloned().collect();
            }
            Selection::ReferrersOf(..) => &[
                Kind::User,
                Kind::Policy,
                Kind::Stream,
                Kind::KVBucket,
                Kind::Consumer,
            ],
            Selection::MembersOf(_) => &Kind::ALL,
            // Only resources on Kubernetes have a status in which to list unmanaged assets.
            Selection::AssetsOf(_) => &[],
        };
        Vec::from_iter(self.iter().filter(|it| kinds.contains(&it.kind())).cloned())
    }

    fn brokers(&self) -> Option<Brokers> {
        self.brokers.clone()
    }

    fn mqtt_replicas(&self) -> Option<u16> {
        self.mqtt_replicas
    }

    fn issuers(&self) -> Issuers {
        self.issuers.clone()
    }
}

impl FromIterator<Resource> for ResourceSet {
    fn from_iter<I: IntoIterator<Item = Resource>>(resources: I) -> ResourceSet {
        let by_id = |resource: Resource| (resource.id(), resource);
        ResourceSet {
            resources: resources.into_iter().map(by_id).collect(),
            ..ResourceSet::default()
        }
    }
}

/// The ID of the Account that a resource in `namespace` refers to.
pub fn account_id(namespace: &str, reference: &AccountRef) -> ResourceId {
    ResourceId {
        kind: Kind::Account,
        namespace: reference
            .namespace
            .clone()
            .unwrap_or_else(|| namespace.to_owned()),
        name: reference.name.clone(),
    }
}
