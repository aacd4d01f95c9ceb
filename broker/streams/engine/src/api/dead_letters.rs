//! The handling of dead letters in the requests that create, update and delete a consumer.

use std::time::Duration;

use jetstream::ApiError;
use jetstream::config::Retention;
use jetstream::consumer::ConsumerConfig;
use jetstream::dead_letter::{EXPIRED_KEY, refusal};
use replicas::env::Env;
use replicas::leader::LocalStream;
use replicas::level::Feature;
use replicas::replica::Replica;
use tokio::time::{Instant, sleep};

/// How long a request waits for pending dead letters to be copied.
const WAIT_MAX: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Refuses a setting with which older replicas would apply expiry differently.
pub(super) fn check_level(env: &Env, config: &ConsumerConfig) -> Result<(), ApiError> {
    if config.metadata.contains_key(EXPIRED_KEY) && !env.level.has(Feature::DetachedMessages) {
        return Err(refusal(
            "dead letters for expired messages need feature level 6; upgrade all brokers, and remove any max_feature_level",
        ));
    }
    Ok(())
}

/// Refuses filters that would release pending dead letters.
pub(super) async fn check_config(
    local: &LocalStream,
    config: &ConsumerConfig,
) -> Result<(), ApiError> {
    if config.dead_letter_stream().is_none() {
        return Ok(());
    }
    let changes_filters = local.replica.read(|machine| {
        let existing = machine.consumers().get(&config.name);
        existing.is_some_and(|existing| !existing.config.filters().eq(config.filters()))
    });
    match changes_filters && retention(&local.replica) != Retention::Limits {
        true => drain(local, &config.name, "change the filters").await,
        false => Ok(()),
    }
}

/// Waits for pending dead letters to be copied before a consumer is deleted. Refuses the deletion if it would lose some.
pub(super) async fn check_deletion(local: &LocalStream, name: &str) -> Result<(), ApiError> {
    warn_of_detached(&local.replica, name);
    let has_target = local.replica.read(|machine| {
        let consumer = machine.consumers().get(name);
        consumer.is_some_and(|consumer| consumer.config.dead_letter_stream().is_some())
    });
    if !has_target {
        return Ok(());
    }
    let drained = drain(local, name, "delete the consumer").await;
    if drained.is_err() && retention(&local.replica) != Retention::Interest {
        let (account, stream) = local.replica.key();
        tracing::warn!(
            account,
            stream,
            consumer = name,
            "deleting a consumer with pending dead letters; their messages stay in the stream"
        );
        return Ok(());
    }
    drained
}

/// A consumer has the only copy of its detached messages.
fn warn_of_detached(replica: &Replica, name: &str) {
    let count = replica.read(|machine| {
        let detached = machine.consumers().get(name)?.state.detached()?;
        Some(detached.redriven().len() + detached.letter_count())
    });
    if let Some(messages @ 1..) = count {
        let (account, stream) = replica.key();
        tracing::warn!(
            account,
            stream,
            consumer = name,
            messages,
            "deleting a consumer also deletes its unfinished redriven messages, their dead letters and those of expired messages"
        );
    }
}

fn retention(replica: &Replica) -> Retention {
    replica.read(|machine| machine.config().retention)
}

async fn drain(local: &LocalStream, name: &str, change: &str) -> Result<(), ApiError> {
    let deadline = Instant::now() + WAIT_MAX;
    // If this replica is not the leader, it does not propose the change, so there is nothing to wait for.
    while let Some(leadership) = local.leadership() {
        let checked = leadership.with_settled_consumers(&local.replica, |consumers| {
            consumers.check_no_dead_letters(name, change)
        });
        let is_committed = local.replica.read(|machine| {
            let consumer = machine.consumers().get(name);
            consumer.is_none_or(|consumer| consumer.state.dead_letters_waiting() == 0)
        });
        if checked.is_ok() && is_committed || Instant::now() >= deadline {
            return checked;
        }
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}
