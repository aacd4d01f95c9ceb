//! The results of a reconciliation pass.

use std::time::Duration;

use api::stream::SourceStatus;
use api::{
    AccountStatus, ConsumerStatus, FieldDiff, KVBucketStatus, Kind, ObjectStoreStatus,
    PolicyStatus, Resource, ResourceId, StreamStatus, SyncStatus, UserStatus, status,
};
use k8s_openapi::jiff::Timestamp;

/// The results of one pass, for each resource.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Report {
    /// The outcomes, in the order in which the resources were reconciled.
    pub outcomes: Vec<Outcome>,
    /// Revocations and other restrictions that could not be delivered.
    pub unenforced: Vec<String>,
}

/// The result of reconciling one resource.
#[derive(Clone, Debug, PartialEq)]
pub struct Outcome {
    pub id: ResourceId,
    /// The status to write to the resource. Its common part has the conditions and the diff.
    pub status: Status,
    /// The change that was made on the server or in the key store.
    pub action: Option<Action>,
    /// Why the server does not match the resource, and how to fix that.
    pub error: Option<String>,
    /// Whether a prompt retry may succeed without any change to the resources.
    pub retry: bool,
    /// Whether the resource is being deleted and nothing is left to do for it.
    pub is_gone: bool,
}

/// A change that a reconciliation made.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    Created,
    Updated,
    /// Drift on the server was corrected.
    Corrected,
    /// A previously unmanaged asset was adopted.
    Adopted,
    /// Credentials were about to expire.
    Renewed,
    Deleted,
}

/// The status of a resource of any kind.
#[derive(Clone, Debug, PartialEq, serde::Serialize)]
#[serde(untagged)]
pub enum Status {
    Account(AccountStatus),
    User(UserStatus),
    Policy(PolicyStatus),
    Stream(StreamStatus),
    KVBucket(KVBucketStatus),
    ObjectStore(ObjectStoreStatus),
    Consumer(ConsumerStatus),
}

impl Report {
    /// Whether the servers match every resource.
    pub fn is_synced(&self) -> bool {
        self.unenforced.is_empty() && self.outcomes.iter().all(Outcome::is_synced)
    }

    /// Whether a prompt retry may succeed without any change to the resources.
    pub fn needs_retry(&self) -> bool {
        !self.unenforced.is_empty() || self.outcomes.iter().any(|outcome| outcome.retry)
    }

    /// The resources for which something was changed.
    pub fn changed(&self) -> impl Iterator<Item = (&ResourceId, Action)> {
        self.outcomes
            .iter()
            .filter_map(|outcome| Some((&outcome.id, outcome.action?)))
    }

    pub fn get(&self, id: &ResourceId) -> Option<&Outcome> {
        self.outcomes.iter().find(|outcome| outcome.id == *id)
    }
}

impl Outcome {
    pub fn is_synced(&self) -> bool {
        self.is_gone || self.sync().is_true(status::SYNCED)
    }

    /// How long until a rotation's overlap ends and the resource must be reconciled again.
    pub fn overlap_left(&self, now: Timestamp) -> Option<Duration> {
        let Status::User(user) = &self.status else {
            return None;
        };
        let end = user.overlap_ends_at.as_ref()?;
        let left = now.duration_until(end.0).try_into().ok();
        // If the overlap has ended since the reconciliation, reconcile again at once. Skip that after a failure,
        // because the status is then stale.
        left.or_else(|| {
            self.sync()
                .is_true(status::SYNCED)
                .then_some(Duration::ZERO)
        })
        .filter(|_| !self.is_gone)
    }

    /// The conditions, differences and times that every kind has.
    pub fn sync(&self) -> &SyncStatus {
        self.status.sync()
    }

    /// The differences between the server and the resource.
    pub fn diff(&self) -> &[FieldDiff] {
        &self.sync().diff
    }
}

impl Status {
    /// The replication status of its mirror or of each source.
    pub(crate) fn origins(&self) -> impl Iterator<Item = &SourceStatus> {
        let (mirror, sources) = match self {
            Status::Stream(status) => (status.mirror.as_ref(), &status.sources[..]),
            Status::KVBucket(status) => (status.mirror.as_ref(), &status.sources[..]),
            _ => (None, &[][..]),
        };
        mirror.into_iter().chain(sources)
    }

    /// An empty status of this kind.
    pub(crate) fn empty(kind: Kind) -> Status {
        match kind {
            Kind::Account => Status::Account(AccountStatus::default()),
            Kind::User => Status::User(UserStatus::default()),
            Kind::Policy => Status::Policy(PolicyStatus::default()),
            Kind::Stream => Status::Stream(StreamStatus::default()),
            Kind::KVBucket => Status::KVBucket(KVBucketStatus::default()),
            Kind::ObjectStore => Status::ObjectStore(ObjectStoreStatus::default()),
            Kind::Consumer => Status::Consumer(ConsumerStatus::default()),
        }
    }

    /// Keeps the previous status of a User or Account if this reconciliation learned no identity.
    /// The credentials are still in place, and the account's key still identifies it on the servers.
    pub(crate) fn keep_known(&mut self, resource: &Resource) {
        match (self, resource) {
            (Status::User(status), Resource::User(user)) if status.credentials.is_none() => {
                *status = user.status.clone().unwrap_or_default();
            }
            (Status::Account(status), Resource::Account(account))
                if status.public_key.is_none() =>
            {
                *status = account.status.clone().unwrap_or_default();
            }
            _ => {}
        }
    }

    /// Adds the name on the server, which the spec may leave to its default.
    pub(crate) fn name_asset(&mut self, resource: &Resource) {
        match (self, resource) {
            (Status::Stream(status), Resource::Stream(stream)) => {
                status.stream = Some(stream.stream_name())
            }
            (Status::KVBucket(status), Resource::KVBucket(bucket)) => {
                status.bucket = Some(bucket.bucket_name())
            }
            (Status::ObjectStore(status), Resource::ObjectStore(store)) => {
                status.bucket = Some(store.bucket_name())
            }
            (Status::Consumer(status), Resource::Consumer(consumer)) if status.stream.is_none() => {
                let before = consumer
                    .status
                    .as_ref()
                    .and_then(|before| before.stream.clone());
                status.stream = before.or(consumer.spec.stream_name.clone());
            }
            _ => {}
        }
    }

    pub fn sync(&self) -> &SyncStatus {
        match self {
            Status::Account(status) => &status.sync,
            Status::User(status) => &status.sync,
            Status::Policy(status) => &status.sync,
            Status::Stream(status) => &status.sync,
            Status::KVBucket(status) => &status.sync,
            Status::ObjectStore(status) => &status.sync,
            Status::Consumer(status) => &status.sync,
        }
    }

    pub(crate) fn sync_mut(&mut self) -> &mut SyncStatus {
        match self {
            Status::Account(status) => &mut status.sync,
            Status::User(status) => &mut status.sync,
            Status::Policy(status) => &mut status.sync,
            Status::Stream(status) => &mut status.sync,
            Status::KVBucket(status) => &mut status.sync,
            Status::ObjectStore(status) => &mut status.sync,
            Status::Consumer(status) => &mut status.sync,
        }
    }
}
