//! The resources of `weir.dev/v1`: what people write to say which accounts, users, streams,
//! consumers and buckets a broker cluster should hold.
//!
//! - [`Account`], [`User`], [`Policy`], [`Stream`], [`Consumer`], [`KVBucket`], [`ObjectStore`]: the kinds, each in its own file
//!   with its rules. The schemas in `crds/` are generated from them.
//! - [`Cluster`]: the brokers themselves, which only Kubernetes runs.
//! - [`Bridge`]: a connector to another system; the crate `bridge-spec` has its pipeline.
//! - [`Duration`] and [`Quantity`]: values as people write them, such as `7d` and `256Mi`.
//! - [`parse_manifest`]: reads a file as kubectl does and validates it as the API server does.
//! - [`status`]: what is reported back, the same for every kind, with a [`Reason`].
//!
//! This crate must not know brokers, connections or Kubernetes clients. Start with [`Stream`].

#![expect(
    clippy::duplicated_attributes,
    reason = "several printer columns of one kind have the same type"
)]

pub mod account;
pub mod backup;
pub mod bridge;
pub mod cluster;
pub mod consumer;
pub mod container;
pub mod crds;
mod documents;
mod duration;
pub mod kv_bucket;
pub mod object_store;
pub mod pod;
pub mod policy;
mod quantity;
mod rate_limits;
mod reason;
mod reference;
mod resource;
mod rules;
pub mod settings_policy;
mod spelling;
pub mod status;
pub mod stream;
mod unmanaged;
pub mod user;

pub use account::{Account, AccountSpec, AccountStatus};
pub use backup::{Backup, Restore, ScheduledBackup};
pub use bridge::{Bridge, BridgeSpec, BridgeStatus};
pub use cluster::{Cluster, ClusterSpec, ClusterStatus};
pub use consumer::{Consumer, ConsumerSpec, ConsumerStatus};
pub use documents::{
    Located, Manifest, Position, Problem, parse_document, parse_documents, parse_manifest,
    parse_objects,
};
pub use duration::{Duration, DurationError};
pub use kv_bucket::{KVBucket, KVBucketSpec, KVBucketStatus};
pub use object_store::{ObjectStore, ObjectStoreSpec, ObjectStoreStatus};
pub use policy::{AdoptionPolicy, DeletionPolicy, ManagementPolicy, Policies};
pub use quantity::{Quantity, QuantityError, quantity_value};
pub use rate_limits::{RateLimits, StreamRateLimits};
pub use reason::{Explanation, Reason};
pub use reference::{AccountRef, ClusterRef, Connection, ConnectionTls, SecretKeyRef, StreamRef};
pub use resource::{Kind, Resource, ResourceId};
pub use settings_policy::{Policy, PolicySpec, PolicyStatus};
pub use status::{FieldDiff, SyncStatus};
pub use stream::{Stream, StreamSpec, StreamStatus};
pub use unmanaged::{Unmanaged, UnmanagedList};
pub use user::{User, UserSpec, UserStatus};

/// The API group of every kind.
pub const GROUP: &str = "weir.dev";
/// The version that the API server stores, and that manifests should have.
pub const VERSION: &str = "v1";
pub const API_VERSION: &str = "weir.dev/v1";
/// The deprecated version that is still served. It has the same fields and fewer rules, so it accepts every stored object.
pub const ALPHA_VERSION: &str = "v1alpha1";
pub const ALPHA_API_VERSION: &str = "weir.dev/v1alpha1";
/// The namespace of a resource that names none.
pub const DEFAULT_NAMESPACE: &str = "default";
/// Approves a change that loses data, or an upgrade. Its value is the name that the condition `Ready` gives the change; several are
/// separated by commas.
pub const APPROVE_ANNOTATION: &str = "weir.dev/approve";
/// Holds a resource until what it stands for is cleaned up.
pub const FINALIZER: &str = "weir.dev/cleanup";

/// Whether an `apiVersion` is one of Weir's. All have the same fields.
pub fn is_served(api_version: &str) -> bool {
    [API_VERSION, ALPHA_API_VERSION].contains(&api_version)
}
