//! Step 2: validates a resource and converts it to a complete desired state.

mod account;
mod bucket;
mod consumer;
mod object_store;
mod policy;
mod stream;
#[cfg(test)]
mod tests;
mod user;

use api::{APPROVE_ANNOTATION, Duration, Policies, Quantity, Resource, ResourceId};
use data_encoding::HEXLOWER;
use jetstream_api::keys::{BYTE_RATE, MESSAGE_RATE};
use sha2::{Digest, Sha256};

use crate::config::{Config, Field};
use crate::dereference::{AckCeilings, Place, References};

pub(crate) use account::{Exporter, Rotation, Signing, ValidatedAccount, export_kind};
pub(crate) use consumer::{complete as complete_consumer, follow_stream_replicas};
pub(crate) use policy::{ValidatedPolicy, settings as policy_settings};
pub use user::user_limits;
pub(crate) use user::{Life, Proof, ValidatedUser, check_size};

/// The shortest age and duplicate window that servers accept.
const SHORTEST: Duration = Duration::from_nanos(100_000_000);

/// A validation error that the resource's schema and CEL rules do not catch.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{field}: {message}")]
pub(crate) struct Invalid {
    pub(crate) field: &'static str,
    pub(crate) message: String,
}

/// The desired state of a valid resource, with all defaults applied.
#[derive(Clone, Debug)]
pub(crate) enum Validated {
    Account(Box<ValidatedAccount>),
    User(ValidatedUser),
    Policy(ValidatedPolicy),
    Asset(ValidatedAsset),
}

/// The desired state of a stream, a bucket or a consumer.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct ValidatedAsset {
    pub(crate) id: ResourceId,
    pub(crate) place: Place,
    /// The JetStream domain. `None` means the servers' own domain.
    pub(crate) domain: Option<String>,
    pub(crate) address: Address,
    /// A replica count that the spec omits is 0, until [`crate::replicas`] has decided it.
    pub(crate) config: Config,
    pub(crate) fields: Fields,
    pub(crate) policies: Policies,
    pub(crate) approval: Approval,
    pub(crate) max_ack_pending: AckCeilings,
}

/// The field table for an asset's kind.
pub(crate) type Fields = &'static [Field];

/// Identifies an asset on the server.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Address {
    Stream(String),
    Consumer { stream: String, name: String },
}

impl std::fmt::Display for Address {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Address::Stream(name) => write!(f, "stream {name}"),
            Address::Consumer { stream, name } => write!(f, "consumer {name} of stream {stream}"),
        }
    }
}

/// The destructive changes that a user has approved.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Approval {
    /// The resource's generation, so that an approval does not apply to a later change.
    pub(crate) generation: Option<i64>,
    /// The names of the approved changes.
    changes: Vec<String>,
}

/// Validates a resource and builds its desired state.
pub(crate) fn validate(resource: &Resource, to: References) -> Result<Validated, Invalid> {
    // A deletion needs only the address, so a mistake in another field does not prevent it.
    if resource.is_deleted()
        && let Some((address, domain)) = address_of(resource, to.stream.clone())
    {
        return Ok(Validated::Asset(ValidatedAsset {
            id: resource.id(),
            place: to.place,
            domain,
            address,
            config: Config::default(),
            fields: &[],
            policies: resource.policies(),
            approval: Approval::of(resource),
            max_ack_pending: to.max_ack_pending,
        }));
    }
    match resource {
        Resource::Account(account) => account::validate(account, to)
            .map(Box::new)
            .map(Validated::Account),
        Resource::User(user) => user::validate(user, to).map(Validated::User),
        Resource::Policy(policy) => policy::validate(policy, to).map(Validated::Policy),
        Resource::Stream(stream) => stream::validate(stream, to).map(Validated::Asset),
        Resource::KVBucket(bucket) => bucket::validate(bucket, to).map(Validated::Asset),
        Resource::ObjectStore(store) => object_store::validate(store, to).map(Validated::Asset),
        Resource::Consumer(consumer) => consumer::validate(consumer, to).map(Validated::Asset),
    }
}

/// The address and domain of the asset that a resource names, if servers can have one of that name. `stream` is a consumer's stream.
pub(crate) fn address_of(
    resource: &Resource,
    stream: Option<String>,
) -> Option<(Address, Option<String>)> {
    let valid = |name: String| Some(name).filter(|name| !name.contains('.'));
    let (address, domain) = match resource {
        Resource::Account(_) | Resource::User(_) | Resource::Policy(_) => return None,
        Resource::Stream(it) => (Address::Stream(valid(it.stream_name())?), &it.spec.domain),
        Resource::KVBucket(it) => (Address::Stream(valid(it.stream_name())?), &it.spec.domain),
        Resource::ObjectStore(it) => (Address::Stream(valid(it.stream_name())?), &it.spec.domain),
        Resource::Consumer(it) => {
            let (stream, name) = (valid(stream?)?, valid(it.consumer_name())?);
            (Address::Consumer { stream, name }, &it.spec.domain)
        }
    };
    Some((address, domain.clone()))
}

impl Approval {
    pub(crate) fn of(resource: &Resource) -> Approval {
        let annotation = resource.annotation(APPROVE_ANNOTATION).unwrap_or_default();
        let names = annotation.split([',', ' ']).filter(|name| !name.is_empty());
        Approval {
            generation: resource.metadata().generation,
            changes: names.map(str::to_owned).collect(),
        }
    }

    /// The name that approves the loss that `description` identifies.
    pub(crate) fn of_loss(description: &str) -> String {
        Approval::name("loss", description)
    }

    /// The name that approves the action on what `description` identifies.
    pub(crate) fn name(action: &str, description: &str) -> String {
        let hash = HEXLOWER.encode(&Sha256::digest(description)[..4]);
        format!("{action}-{hash}")
    }

    pub(crate) fn covers(&self, change: &str) -> bool {
        self.changes.iter().any(|name| name == change)
    }
}

fn invalid(field: &'static str, message: impl Into<String>) -> Invalid {
    Invalid {
        field,
        message: message.into(),
    }
}

/// A duration in nanoseconds, or 0 if it is unset.
fn nanos(duration: Option<Duration>) -> u64 {
    duration.map_or(0, Duration::as_nanos)
}

/// A limit in the servers' representation, where -1 is unlimited.
fn limit<N: TryInto<i64>>(limit: Option<N>) -> i64 {
    limit.and_then(|limit| limit.try_into().ok()).unwrap_or(-1)
}

pub(crate) fn rates(limits: Option<api::RateLimits>) -> identity::Rates {
    let limits = limits.unwrap_or_default();
    identity::Rates {
        messages: limits.messages.map_or(0, u64::from),
        // Brokers treat 0 as unlimited.
        bytes: limits.bytes.map_or(0, |bytes| bytes.bytes().max(1)),
        api_requests: limits.api_requests.map_or(0, u64::from),
    }
}

/// A stream's rate limits, as its metadata.
fn stream_rates(
    limits: Option<api::StreamRateLimits>,
) -> impl Iterator<Item = (&'static str, String)> {
    let rates = limits.unwrap_or_default();
    let messages = rates.messages.map(|rate| (MESSAGE_RATE, u64::from(rate)));
    let bytes = rates.bytes.map(|rate| (BYTE_RATE, rate.bytes().max(1)));
    let all = messages.into_iter().chain(bytes);
    all.map(|(key, rate)| (key, rate.to_string()))
}

fn bytes(quantity: Option<Quantity>) -> i64 {
    limit(quantity.map(Quantity::bytes))
}

/// Validates a message size, which servers store as a signed 32-bit integer.
fn message_bytes(field: &'static str, quantity: Option<Quantity>) -> Result<i64, Invalid> {
    let size = bytes(quantity);
    if size > i64::from(i32::MAX) {
        return Err(invalid(field, "must be below 2Gi"));
    }
    Ok(size)
}

fn long_enough(field: &'static str, duration: Option<Duration>) -> Result<(), Invalid> {
    match duration {
        Some(duration) if !duration.is_zero() && duration < SHORTEST => {
            Err(invalid(field, format!("must be at least {SHORTEST}")))
        }
        _ => Ok(()),
    }
}

/// The duplicate window that servers use by default.
fn default_duplicate_window(max_age: Option<Duration>) -> Duration {
    const DEFAULT: Duration = Duration::from_secs(120);
    match max_age {
        Some(age) if !age.is_zero() && age < DEFAULT => age,
        _ => DEFAULT,
    }
}
