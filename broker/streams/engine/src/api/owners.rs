//! Keeps a confined user to the consumers that it created.
//!
//! Clients choose the names of their watchers, so permissions must allow any name. The user's own server therefore
//! names the user in such a request. The header only narrows what a request may do, so it needs no protection here.

use jetstream::consumer::ConsumerConfig;
use jetstream::{ApiError, level};
use replicas::replica::Replica;
use wire::headers::{self, CONSUMER_OWNER};

use super::Job;

fn owner(job: &Job) -> Option<String> {
    let owner = headers::get(&job.headers, CONSUMER_OWNER)?;
    Some(String::from_utf8_lossy(owner).into_owned())
}

/// Whether the consumer belongs to `owner`; `None` if it does not exist. Logs the refusal that follows if it does not.
fn is_owned_by(replica: &Replica, job: &Job, name: &str, owner: &str) -> Option<bool> {
    let is_owned = replica.read(|machine| {
        let metadata = &machine.consumers().get(name)?.config.metadata;
        Some(metadata.get(level::OWNER).is_some_and(|it| it == owner))
    })?;
    if !is_owned {
        let (account, subject) = (&job.account, &job.subject);
        tracing::warn!(
            "Refused JetStream request '{account} > {subject}': confined user {owner:?} did not create this consumer"
        );
    }
    Some(is_owned)
}

/// Records the owner in a new configuration, unless it would replace another's consumer. Needs the consumer's lock.
pub(super) fn claim(
    replica: &Replica,
    job: &Job,
    config: &mut ConsumerConfig,
) -> Result<(), ApiError> {
    let Some(owner) = owner(job) else {
        return Ok(());
    };
    if is_owned_by(replica, job, &config.name, &owner) == Some(false) {
        return Err(ApiError::CONSUMER_ALREADY_EXISTS);
    }
    config.metadata.insert(level::OWNER.to_owned(), owner);
    Ok(())
}

/// Hides the consumers of others from a request that names an owner.
pub(super) fn check(replica: &Replica, job: &Job, name: &str) -> Result<(), ApiError> {
    match owner(job) {
        Some(owner) if is_owned_by(replica, job, name, &owner) != Some(true) => {
            Err(ApiError::CONSUMER_NOT_FOUND)
        }
        _ => Ok(()),
    }
}
