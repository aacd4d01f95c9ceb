//! Finds the streams, consumers and accounts that have no resource, and identifies assets that block the creation of another.

use std::collections::{BTreeMap, BTreeSet};

use api::status::SYNCED;
use api::{Account, Resource, ResourceId, Unmanaged, UnmanagedList};
use client::{ConsumerInfo, StreamInfo, codes};
use jetstream_api::keys::OWNER;
use serde_json::{Value, json};

use crate::broker::RequestError;
use crate::observe::Observer;
use crate::owner::{Mark, OwnerId};
use crate::set::{Lookup, Selection};
use crate::validate::{Address, ValidatedAsset};

/// The most streams of an account whose consumers are listed in one pass.
const CONSUMER_LISTS_MAX: usize = 256;

/// Uses the ownership marks on the server to find assets that have no resource.
#[derive(Clone, Copy)]
pub(crate) struct Survey<'a> {
    pub(crate) observer: Observer<'a>,
    pub(crate) owner: &'a OwnerId,
    pub(crate) lookup: &'a dyn Lookup,
}

impl Survey<'_> {
    pub(crate) async fn of_account(
        self,
        account: &ResourceId,
    ) -> Result<Option<UnmanagedList>, RequestError> {
        let streams = self.streams().await?;
        let members = self.lookup.select(Selection::AssetsOf(account));
        let (mut managed, mut synced_consumers) = (BTreeSet::new(), BTreeMap::new());
        for (address, resource) in members.iter().filter_map(|it| Some((address(it)?, it))) {
            if let Address::Consumer { stream, .. } = &address
                && resource.sync_status().is_some_and(|it| it.is_true(SYNCED))
            {
                *synced_consumers.entry(stream.clone()).or_insert(0) += 1;
            }
            managed.insert(address);
        }
        let (mut found, mut lists) = (Vec::new(), 0..CONSUMER_LISTS_MAX);
        for info in streams.iter().filter(|it| !is_internal_stream(it.name())) {
            let (name, stream) = (info.name(), Asset::stream(info));
            let expected = synced_consumers.get(name).copied().unwrap_or(0);
            if !managed.contains(&stream.address) {
                found.extend(self.unmanaged(account, &stream));
            } else if info.state.consumer_count > expected && lists.next().is_some() {
                for info in self.consumers(name).await? {
                    let consumer = Asset::consumer(name, &info);
                    if !managed.contains(&consumer.address) && is_lasting_consumer(&info) {
                        found.extend(self.unmanaged(account, &consumer));
                    }
                }
            }
        }
        Ok(UnmanagedList::new(found))
    }

    /// Describes the asset that made the server refuse another one, for errors that do not name it.
    pub(crate) async fn blockers(
        self,
        refused: &ValidatedAsset,
        error: &RequestError,
    ) -> Option<String> {
        let own = |field: &str| {
            let listed = refused.config.get(field).and_then(Value::as_array);
            Vec::from_iter(listed.into_iter().flatten().filter_map(Value::as_str))
        };
        let (others, ours) = match (&refused.address, error.code()?) {
            (Address::Stream(_), codes::SUBJECTS_OVERLAP) => {
                let streams = self.streams().await.ok()?;
                (
                    Vec::from_iter(streams.iter().map(Asset::stream)),
                    own("subjects"),
                )
            }
            (
                Address::Consumer { stream, .. },
                codes::SEVERAL_UNFILTERED_CONSUMERS | codes::FILTER_NOT_UNIQUE,
            ) => {
                let consumers = self.consumers(stream).await.ok()?;
                let others = consumers.iter().map(|it| Asset::consumer(stream, it));
                (others.collect(), or_all(own("filter_subjects")))
            }
            (
                _,
                codes::TOO_MANY_CONSUMERS
                | codes::TOO_MANY_STREAMS
                | codes::INSUFFICIENT_MEMORY
                | codes::INSUFFICIENT_STORAGE,
            ) => {
                return Some(
                    "`kubectl weir status` lists what counts towards the limit without a resource"
                        .to_owned(),
                );
            }
            _ => return None,
        };
        let overlaps = |theirs: &String| {
            ours.iter()
                .any(|it| subject::overlaps(it.as_bytes(), theirs.as_bytes()))
        };
        let mut others = others.iter().filter(|it| it.address != refused.address);
        let other = others.find(|it| it.subjects.iter().any(overlaps))?;
        let (address, remove) = (&other.address, removal(&other.address));
        Some(match (&other.mark, self.former_owner(other)) {
            (_, Some(former)) => format!(
                "it overlaps {address}, which the deleted {former} left behind; to delete that, run `{remove}`"
            ),
            (Some(owner), None) => format!("it overlaps {address}, which is owned by {owner}"),
            (None, None) => format!(
                "it overlaps {address}, which has no resource; to delete that, run `{remove}`"
            ),
        })
    }

    async fn streams(self) -> Result<Vec<StreamInfo>, RequestError> {
        self.observer.list("STREAM.LIST", "streams").await
    }

    async fn consumers(self, stream: &str) -> Result<Vec<ConsumerInfo>, RequestError> {
        let request = format!("CONSUMER.LIST.{stream}");
        self.observer.list(&request, "consumers").await
    }

    /// The resource that created an asset, if it is gone or was created again for another asset.
    fn former_owner(self, asset: &Asset) -> Option<ResourceId> {
        let id = self.owner.resource_of(asset.mark.as_ref()?)?;
        let current = self.lookup.find(&id).as_ref().and_then(address);
        (self.lookup.is_gone(&id) || current.is_some_and(|it| it != asset.address)).then_some(id)
    }

    /// Describes an unmanaged asset. `None` if its resource is in another installation, or in a namespace that is not watched.
    fn unmanaged(self, account: &ResourceId, asset: &Asset) -> Option<Unmanaged> {
        let former = self.former_owner(asset);
        if asset.mark.is_some() && former.is_none() {
            return None;
        }
        Some(Unmanaged {
            name: asset.address.to_string(),
            former_owner: former.map(|id| id.to_string()),
            adopt: format!(
                "apply its manifest from `kubectl weir export --account {} -n {}`",
                account.name, account.namespace
            ),
            remove: removal(&asset.address),
        })
    }
}

/// An account whose Account is gone. `cluster` is its Cluster's namespace and name.
pub(crate) fn account(key: &str, former: &ResourceId, cluster: (&str, &str)) -> Unmanaged {
    let ResourceId {
        namespace, name, ..
    } = former;
    // `CreateOnly` leaves the account's limits as they are, so that its streams can be listed for the approval.
    let manifest = json!({
        "apiVersion": api::API_VERSION,
        "kind": "Account",
        "metadata": {"name": name, "namespace": namespace, "finalizers": [api::FINALIZER]},
        "spec": {
            "clusterRef": {"namespace": cluster.0, "name": cluster.1},
            "managementPolicy": "CreateOnly",
            "deletionPolicy": "Delete",
        },
    });
    let (manifest, namespace, name) = (
        quoted(&manifest.to_string()),
        quoted(namespace),
        quoted(name),
    );
    Unmanaged {
        name: format!("account {key}"),
        former_owner: Some(former.to_string()),
        adopt: format!("apply the manifest of {former} again, beside the Secret with its seed"),
        remove: format!(
            "echo {manifest} | kubectl create -f - && kubectl delete accounts.weir.dev {name} -n {namespace}"
        ),
    }
}

pub(crate) fn has_jetstream(account: &Account) -> bool {
    account.spec.jetstream_limits.is_some() || !account.spec.jetstream_tiers.is_empty()
}

/// The address of a resource's asset. `None` for Accounts, Users and Policies, and for a Consumer whose stream is not known yet.
fn address(resource: &Resource) -> Option<Address> {
    Some(match resource {
        Resource::Stream(stream) => Address::Stream(stream.stream_name()),
        Resource::KVBucket(bucket) => Address::Stream(bucket.stream_name()),
        Resource::ObjectStore(store) => Address::Stream(store.stream_name()),
        Resource::Consumer(consumer) => Address::Consumer {
            stream: consumer.status.as_ref()?.stream.clone()?,
            name: consumer.consumer_name(),
        },
        Resource::Account(_) | Resource::User(_) | Resource::Policy(_) => return None,
    })
}

/// A stream or consumer on the server.
struct Asset {
    address: Address,
    mark: Option<Mark>,
    /// A stream's subjects, or a consumer's filters.
    subjects: Vec<String>,
}

impl Asset {
    fn stream(info: &StreamInfo) -> Asset {
        Asset {
            address: Address::Stream(info.name().to_owned()),
            mark: info.config.metadata.get(OWNER).map(|it| Mark::read(it)),
            subjects: info.config.subjects.clone(),
        }
    }

    fn consumer(stream: &str, info: &ConsumerInfo) -> Asset {
        let (stream, name) = (stream.to_owned(), info.name.clone());
        let filters = or_all(info.config.filters().collect());
        Asset {
            address: Address::Consumer { stream, name },
            mark: info.config.metadata.get(OWNER).map(|it| Mark::read(it)),
            subjects: filters.into_iter().map(str::to_owned).collect(),
        }
    }
}

/// A consumer without a filter matches every subject.
fn or_all(filters: Vec<&str>) -> Vec<&str> {
    if filters.is_empty() {
        vec![">"]
    } else {
        filters
    }
}

fn is_internal_stream(name: &str) -> bool {
    name.starts_with("$MQTT_") || name == bridge_spec::state_stream()
}

/// Whether a consumer is managed, or is durable and does not belong to a Bridge, a mirror or a source.
fn is_lasting_consumer(info: &ConsumerInfo) -> bool {
    let is_internal = info.config.is_copying() || info.name.starts_with("bridge_");
    info.config.metadata.contains_key(OWNER) || info.config.is_durable() && !is_internal
}

fn removal(address: &Address) -> String {
    match address {
        Address::Stream(name) => format!("nats stream rm -- {}", quoted(name)),
        Address::Consumer { stream, name } => {
            format!("nats consumer rm -- {} {}", quoted(stream), quoted(name))
        }
    }
}

/// Quotes a name as one word for a POSIX shell. Names are untrusted, because clients choose them.
fn quoted(text: &str) -> String {
    match text
        .chars()
        .all(|it| it.is_ascii_alphanumeric() || "-_.".contains(it))
    {
        true => text.to_owned(),
        false => format!("'{}'", text.replace('\'', r"'\''")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_cannot_add_to_a_command() {
        let command = |name: &str| removal(&Address::Stream(name.to_owned()));
        assert_eq!(command("ORDERS"), "nats stream rm -- ORDERS");
        assert_eq!(command("a';$(b)"), r"nats stream rm -- 'a'\'';$(b)'");
    }
}
