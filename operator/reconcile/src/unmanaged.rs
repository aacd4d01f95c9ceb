//! Finds the streams, consumers and accounts that have no resource, and identifies assets that block the creation of another.

use std::collections::{BTreeMap, BTreeSet};

use api::status::SYNCED;
use api::{Account, Resource, ResourceId, Unmanaged, UnmanagedList};
use client::codes;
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
        let streams = self.observer.list("STREAM.LIST", "streams").await?;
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
        for info in streams
            .iter()
            .filter(|info| !is_internal_stream(name(info)))
        {
            let stream = name(info);
            let address = Address::Stream(stream.to_owned());
            let expected = synced_consumers.get(stream).copied().unwrap_or(0);
            if !managed.contains(&address) {
                found.extend(self.unmanaged(account, &address, info));
            } else if info["state"]["consumer_count"].as_u64() > Some(expected)
                && lists.next().is_some()
            {
                for (address, info) in self.consumers(stream).await? {
                    if !managed.contains(&address) && is_lasting_consumer(&info) {
                        found.extend(self.unmanaged(account, &address, &info));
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
        let (others, field) = match (&refused.address, error.code()?) {
            (Address::Stream(_), codes::SUBJECTS_OVERLAP) => {
                let streams = self.observer.list("STREAM.LIST", "streams").await.ok()?;
                let addressed = |info| (Address::Stream(name(&info).to_owned()), info);
                (
                    Vec::from_iter(streams.into_iter().map(addressed)),
                    "subjects",
                )
            }
            (
                Address::Consumer { stream, .. },
                codes::SEVERAL_UNFILTERED_CONSUMERS | codes::FILTER_NOT_UNIQUE,
            ) => (self.consumers(stream).await.ok()?, "filter_subjects"),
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
        let own = json!({field: refused.config.get(field)});
        let overlaps = |config: &Value| {
            let (ours, theirs) = (subjects(&own, field), subjects(config, field));
            ours.iter().any(|a| {
                theirs
                    .iter()
                    .any(|b| subject::overlaps(a.as_bytes(), b.as_bytes()))
            })
        };
        let (address, info) = others
            .iter()
            .find(|(address, info)| *address != refused.address && overlaps(&info["config"]))?;
        let remove = removal(address);
        Some(match (mark(info), self.former_owner(address, info)) {
            (_, Some(former)) => format!(
                "it overlaps {address}, which the deleted {former} left behind; to delete that, run `{remove}`"
            ),
            (Some(owner), None) => format!("it overlaps {address}, which is owned by {owner}"),
            (None, None) => format!(
                "it overlaps {address}, which has no resource; to delete that, run `{remove}`"
            ),
        })
    }

    async fn consumers(self, stream: &str) -> Result<Vec<(Address, Value)>, RequestError> {
        let all = self
            .observer
            .list(&format!("CONSUMER.LIST.{stream}"), "consumers")
            .await?;
        let address = |info: &Value| Address::Consumer {
            stream: stream.to_owned(),
            name: name(info).to_owned(),
        };
        Ok(all.into_iter().map(|info| (address(&info), info)).collect())
    }

    /// The resource that created an asset, if it is gone or was created again for another asset.
    fn former_owner(self, asset: &Address, info: &Value) -> Option<ResourceId> {
        let id = self.owner.resource_of(&mark(info)?)?;
        let current = self.lookup.find(&id).as_ref().and_then(address);
        (self.lookup.is_gone(&id) || current.is_some_and(|it| it != *asset)).then_some(id)
    }

    /// Describes an unmanaged asset. `None` if its resource is in another installation, or in a namespace that is not watched.
    fn unmanaged(self, account: &ResourceId, address: &Address, info: &Value) -> Option<Unmanaged> {
        let former = self.former_owner(address, info);
        if mark(info).is_some() && former.is_none() {
            return None;
        }
        Some(Unmanaged {
            name: address.to_string(),
            former_owner: former.map(|id| id.to_string()),
            adopt: format!(
                "apply its manifest from `kubectl weir export --account {} -n {}`",
                account.name, account.namespace
            ),
            remove: removal(address),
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

/// The address of a resource's asset. `None` for Accounts and Users, and for a Consumer whose stream is not known yet.
fn address(resource: &Resource) -> Option<Address> {
    Some(match resource {
        Resource::Stream(stream) => Address::Stream(stream.stream_name()),
        Resource::KVBucket(bucket) => Address::Stream(bucket.stream_name()),
        Resource::ObjectStore(store) => Address::Stream(store.stream_name()),
        Resource::Consumer(consumer) => Address::Consumer {
            stream: consumer.status.as_ref()?.stream.clone()?,
            name: consumer.consumer_name(),
        },
        Resource::Account(_) | Resource::User(_) => return None,
    })
}

fn name(info: &Value) -> &str {
    info["name"]
        .as_str()
        .or(info["config"]["name"].as_str())
        .unwrap_or_default()
}

fn mark(info: &Value) -> Option<Mark> {
    info["config"]["metadata"][OWNER].as_str().map(Mark::read)
}

/// The subjects or filters in `field`. A consumer without a filter matches every subject.
fn subjects<'a>(config: &'a Value, field: &str) -> Vec<&'a str> {
    let listed = config[field]
        .as_array()
        .into_iter()
        .flatten()
        .chain([&config["filter_subject"]]);
    let subjects = Vec::from_iter(listed.filter_map(Value::as_str).filter(|it| !it.is_empty()));
    if subjects.is_empty() && field != "subjects" {
        vec![">"]
    } else {
        subjects
    }
}

fn is_internal_stream(name: &str) -> bool {
    name.starts_with("$MQTT_") || name == bridge_spec::state_stream()
}

/// Whether a consumer is managed, or is durable and does not belong to a Bridge, a mirror or a source.
fn is_lasting_consumer(info: &Value) -> bool {
    let config = &info["config"];
    let is_internal =
        config["sourcing"] == true || config["direct"] == true || name(info).starts_with("bridge_");
    mark(info).is_some()
        || config["durable_name"]
            .as_str()
            .is_some_and(|it| !it.is_empty())
            && !is_internal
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
