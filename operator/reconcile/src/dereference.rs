//! Step 1: resolves the references of a resource.

use std::collections::BTreeMap;

use api::{Account, AccountRef, Connection, Consumer, Kind, Resource, ResourceId, SecretKeyRef};

use crate::keys::Entry;
use crate::location::Location;
use crate::set::{Lookup, account_id};

/// The resolved references of a resource.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct References {
    pub(crate) place: Place,
    /// The name on the server of the stream that a consumer reads from.
    pub(crate) stream: Option<String>,
    /// The accounts that an account imports from, in the order of its imports that name one.
    pub(crate) exporters: Vec<AccountPlace>,
    /// The public keys of the users that an account's `authorization` names, for those whose status reports one.
    pub(crate) user_keys: BTreeMap<String, String>,
    pub(crate) max_ack_pending: AckCeilings,
}

impl References {
    fn to(place: Place) -> References {
        References {
            place,
            stream: None,
            exporters: Vec::new(),
            user_keys: BTreeMap::new(),
            max_ack_pending: AckCeilings::default(),
        }
    }
}

/// The account's limits on the unacknowledged messages of one consumer.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct AckCeilings {
    pub(crate) all: Option<u32>,
    /// The limits by number of replicas, if the account has tiers.
    pub(crate) tiers: BTreeMap<u64, u32>,
}

impl AckCeilings {
    fn of(account: &Account) -> AckCeilings {
        let all = account.spec.jetstream_limits.as_ref();
        let tiers = account.spec.jetstream_tiers.iter();
        let tiers = tiers.filter_map(|(name, limits)| {
            let replicas = name.strip_prefix('R')?.parse().ok()?;
            Some((replicas, limits.max_ack_pending?))
        });
        AckCeilings {
            all: all.and_then(|limits| limits.max_ack_pending),
            tiers: tiers.collect(),
        }
    }

    /// The limit for a consumer with this number of replicas.
    pub(crate) fn ceiling(&self, replicas: u64) -> Option<u64> {
        let ceiling = self.all.or_else(|| self.tiers.get(&replicas).copied());
        ceiling.map(u64::from)
    }
}

/// The account or external connection that a resource belongs to.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Place {
    Account(AccountPlace),
    /// External servers, which no Cluster describes.
    Connection,
}

/// An account, and the location of its seed.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct AccountPlace {
    pub(crate) id: ResourceId,
    pub(crate) key: Entry,
    /// The account's public key, once its status reports one. A stored seed for any other key is then rejected.
    pub(crate) public_key: Option<String>,
}

impl AccountPlace {
    /// An account that may have outlived its resource.
    fn of_deleted(id: ResourceId) -> AccountPlace {
        let key = Entry::AccountSeed {
            namespace: id.namespace.clone(),
            name: id.name.clone(),
        };
        AccountPlace {
            id,
            key,
            public_key: None,
        }
    }

    pub(crate) fn of(account: &Account) -> AccountPlace {
        let status = account.status.as_ref();
        AccountPlace {
            id: Resource::Account(Box::new(account.clone())).id(),
            key: account_key(account),
            public_key: status.and_then(|status| status.public_key.clone()),
        }
    }
}

/// Why the references of a resource cannot be resolved.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum DereferenceError {
    #[error("{0} does not exist; create it or correct the reference")]
    NotFound(ResourceId),
    #[error("{0} is being deleted; change the reference or delete this resource too")]
    Deleted(ResourceId),
    #[error(
        "{account} does not allow namespace {namespace}; add it to the Account's allowedNamespaces"
    )]
    NotAllowed {
        account: ResourceId,
        namespace: String,
    },
    #[error(
        "{stream} has a different accountRef, connection or domain; use the same values in both resources"
    )]
    OtherPlace { stream: ResourceId },
    #[error("neither accountRef nor connection is set; set one of them")]
    Nowhere,
}

/// A Consumer that names only its Stream, completed with that Stream's account or connection, and its domain. `None` for
/// any other resource, and while the Stream is missing. A deleted Consumer whose Stream is gone uses its [`Location`].
pub fn inherit(lookup: &dyn Lookup, resource: &Resource) -> Option<Resource> {
    if resource.is_deleted() && lookup.is_gone(&stream_id(resource)?) {
        return Location::recorded(resource)?.detach(resource);
    }
    let (Resource::Consumer(consumer), (None, None)) = (resource, resource.target()) else {
        return None;
    };
    let Resource::Stream(stream) = lookup.find(&stream_id(resource)?)? else {
        return None;
    };
    let mut consumer = consumer.clone();
    consumer.spec.account_ref = stream.spec.account_ref;
    consumer.spec.connection = stream.spec.connection;
    consumer.spec.domain = consumer.spec.domain.take().or(stream.spec.domain);
    Some(Resource::Consumer(consumer))
}

/// The Stream in a Consumer's `streamRef`.
pub fn stream_id(resource: &Resource) -> Option<ResourceId> {
    let Resource::Consumer(consumer) = resource else {
        return None;
    };
    Some(ResourceId {
        kind: Kind::Stream,
        namespace: resource.id().namespace,
        name: consumer.spec.stream_ref.as_ref()?.name.clone(),
    })
}

/// Follows the references of a resource.
pub(crate) fn dereference(
    lookup: &dyn Lookup,
    resource: &Resource,
) -> Result<References, DereferenceError> {
    let namespace = resource.id().namespace;
    if let Resource::Account(account) = resource {
        return Ok(exporters(lookup, &namespace, account));
    }
    let mut references = match resource.target() {
        (Some(reference), _) => match account(lookup, &namespace, reference) {
            Err(DereferenceError::NotFound(id))
                if resource.is_deleted() && resource.kind() > Kind::User && lookup.is_gone(&id) =>
            {
                References::to(Place::Account(AccountPlace::of_deleted(id)))
            }
            found => found?,
        },
        (None, Some(_)) => References::to(Place::Connection),
        (None, None) => {
            return Err(
                stream_id(resource).map_or(DereferenceError::Nowhere, DereferenceError::NotFound)
            );
        }
    };
    if let Resource::Consumer(consumer) = resource {
        references.stream = stream(lookup, &namespace, consumer, resource)?;
    }
    Ok(references)
}

fn exporters(lookup: &dyn Lookup, namespace: &str, importer: &Account) -> References {
    let mut exporters = Vec::new();

    let imports = importer.spec.imports.iter();
    for reference in imports.filter_map(|import| import.account_ref.as_ref()) {
        // Whether the exporter allows the import is checked later, for each import.
        let id = account_id(namespace, reference);
        exporters.push(match lookup.find(&id) {
            Some(Resource::Account(exporter)) => AccountPlace::of(&exporter),
            _ => AccountPlace::of_deleted(id),
        });
    }
    References {
        place: Place::Account(AccountPlace::of(importer)),
        stream: None,
        exporters,
        user_keys: user_keys(lookup, namespace, importer),
        max_ack_pending: AckCeilings::default(),
    }
}

fn user_keys(lookup: &dyn Lookup, namespace: &str, account: &Account) -> BTreeMap<String, String> {
    let authorization = account.spec.authorization.iter();
    let names = authorization.flat_map(|authorization| &authorization.auth_users);
    let keys = names.filter_map(|name| {
        let found = lookup.find(&ResourceId {
            kind: Kind::User,
            namespace: namespace.to_owned(),
            name: name.clone(),
        });
        let Some(Resource::User(user)) = found else {
            return None;
        };
        Some((name.clone(), user.status?.public_key?))
    });
    keys.collect()
}

/// The key store entry of an account's seed.
fn account_key(account: &Account) -> Entry {
    let id = Resource::Account(Box::new(account.clone())).id();
    match account.spec.key_secret_ref.clone() {
        Some(SecretKeyRef { name, key }) => Entry::Given {
            namespace: id.namespace,
            name,
            key,
        },
        None => Entry::AccountSeed {
            namespace: id.namespace,
            name: id.name,
        },
    }
}

fn account(
    lookup: &dyn Lookup,
    namespace: &str,
    reference: &AccountRef,
) -> Result<References, DereferenceError> {
    let id = account_id(namespace, reference);
    let Some(Resource::Account(account)) = lookup.find(&id) else {
        return Err(DereferenceError::NotFound(id));
    };
    if !account.allows(namespace) {
        return Err(DereferenceError::NotAllowed {
            account: id,
            namespace: namespace.to_owned(),
        });
    }
    Ok(References {
        max_ack_pending: AckCeilings::of(&account),
        ..References::to(Place::Account(AccountPlace::of(&account)))
    })
}

fn stream(
    lookup: &dyn Lookup,
    namespace: &str,
    consumer: &Consumer,
    resource: &Resource,
) -> Result<Option<String>, DereferenceError> {
    let Some(id) = stream_id(resource) else {
        return Ok(consumer.spec.stream_name.clone());
    };
    let Some(found) = lookup.find(&id) else {
        return Err(DereferenceError::NotFound(id));
    };
    let Resource::Stream(stream) = &found else {
        return Err(DereferenceError::NotFound(id));
    };
    let of_consumer = (place(namespace, resource.target()), &consumer.spec.domain);
    if (place(namespace, found.target()), &stream.spec.domain) != of_consumer {
        return Err(DereferenceError::OtherPlace { stream: id });
    }
    if found.is_deleted() && !resource.is_deleted() {
        return Err(DereferenceError::Deleted(id));
    }
    Ok(Some(stream.stream_name()))
}

/// The account and connection of a resource. Two resources of a namespace are in the same place if both are equal.
fn place<'a>(
    namespace: &str,
    target: (Option<&AccountRef>, Option<&'a Connection>),
) -> (Option<ResourceId>, Option<&'a Connection>) {
    let account = target.0.map(|reference| account_id(namespace, reference));
    (account, target.1)
}
