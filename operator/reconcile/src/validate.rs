//! Step 2: what a resource wants, in a form that can not be wrong by itself.

mod account;
mod bucket;
mod consumer;
mod object_store;
mod stream;
#[cfg(test)]
mod tests;
mod user;

use api::{APPROVE_ANNOTATION, Duration, Policies, Quantity, Resource, ResourceId};

use crate::config::{Config, Field};
use crate::dereference::{AckCeilings, Place, References};

pub(crate) use account::{Exporter, Rotation, Signing, ValidatedAccount, export_kind};
pub(crate) use consumer::{complete as complete_consumer, follow_stream_replicas};
pub(crate) use user::{Life, Proof, ValidatedUser, user_limits};

/// The shortest age and duplicate window that servers accept.
const SHORTEST: Duration = Duration::from_nanos(100_000_000);

/// What is wrong with a resource although its schema and rules accept it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{field}: {message}")]
pub(crate) struct Invalid {
    pub(crate) field: &'static str,
    pub(crate) message: String,
}

/// A resource with everything decided.
#[derive(Clone, Debug)]
pub(crate) enum Validated {
    Account(Box<ValidatedAccount>),
    User(ValidatedUser),
    Asset(ValidatedAsset),
}

/// A stream, a bucket or a consumer.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct ValidatedAsset {
    pub(crate) id: ResourceId,
    pub(crate) place: Place,
    /// JetStream domain; that of the servers if there is none.
    pub(crate) domain: Option<String>,
    pub(crate) address: Address,
    pub(crate) config: Config,
    pub(crate) fields: Fields,
    pub(crate) policies: Policies,
    pub(crate) approval: Approval,
    pub(crate) max_ack_pending: AckCeilings,
}

/// The table that belongs to an asset.
pub(crate) type Fields = &'static [Field];

/// Where on the server it is.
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

/// What a person has allowed to lose data.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Approval {
    /// Of the resource: what was allowed once is not allowed again later.
    pub(crate) generation: Option<i64>,
    /// Names of changes.
    changes: Vec<String>,
}

/// Decides everything about a resource.
pub(crate) fn validate(resource: &Resource, to: References) -> Result<Validated, Invalid> {
    match resource {
        Resource::Account(account) => account::validate(account, to)
            .map(Box::new)
            .map(Validated::Account),
        Resource::User(user) => user::validate(user, to).map(Validated::User),
        Resource::Stream(stream) => stream::validate(stream, to).map(Validated::Asset),
        Resource::KVBucket(bucket) => bucket::validate(bucket, to).map(Validated::Asset),
        Resource::ObjectStore(store) => object_store::validate(store, to).map(Validated::Asset),
        Resource::Consumer(consumer) => consumer::validate(consumer, to).map(Validated::Asset),
    }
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

/// Nanoseconds, 0 if there is none.
fn nanos(duration: Option<Duration>) -> u64 {
    duration.map_or(0, Duration::as_nanos)
}

/// A limit as servers write it.
fn limit<N: TryInto<i64>>(limit: Option<N>) -> i64 {
    limit.and_then(|limit| limit.try_into().ok()).unwrap_or(-1)
}

pub(crate) fn rates(limits: Option<api::RateLimits>) -> identity::Rates {
    let limits = limits.unwrap_or_default();
    identity::Rates {
        messages: limits.messages.map_or(0, u64::from),
        // To brokers, 0 is no limit.
        bytes: limits.bytes.map_or(0, |bytes| bytes.bytes().max(1)),
        api_requests: limits.api_requests.map_or(0, u64::from),
    }
}

fn bytes(quantity: Option<Quantity>) -> i64 {
    limit(quantity.map(Quantity::bytes))
}

/// Message sizes have 32 bits with a sign on servers.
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

/// The duplicate window that servers choose themselves.
fn default_duplicate_window(max_age: Option<Duration>) -> Duration {
    const DEFAULT: Duration = Duration::from_secs(120);
    match max_age {
        Some(age) if !age.is_zero() && age < DEFAULT => age,
        _ => DEFAULT,
    }
}
