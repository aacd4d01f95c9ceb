//! The metadata that a stream or consumer has under its policy in this server's meta state.
//!
//! The functions for existing ones return `None` if nothing has to change.

use coordination::meta_group::MetaGroup;
use jetstream::consumer::ConsumerConfig;
use jetstream::consumer::config::check_settings;
use jetstream::policy::{Policy, is_eligible};
use jetstream::settings::{self, Metadata};
use jetstream::{ApiError, StreamConfig, keys};
use replicas::archive::check_after;
use replicas::replica::Replica;

fn policy_of(
    meta: &MetaGroup,
    account: &str,
    stream: &str,
    consumer: Option<&str>,
) -> Option<Policy> {
    meta.read(|meta| meta.policies().find(account, stream, consumer).cloned())
}

/// `check` validates a candidate for the stream's configuration.
pub(crate) fn of_stream(
    meta: &MetaGroup,
    account: &str,
    config: &StreamConfig,
    check: impl Fn(&StreamConfig) -> Result<(), ApiError>,
) -> Option<Metadata> {
    let policy = policy_of(meta, account, &config.name, None);
    settings::follow(&config.metadata, policy.as_ref(), |metadata| {
        let candidate = StreamConfig {
            metadata,
            ..config.clone()
        };
        check_after(&candidate, Some(config))?;
        check(&candidate)
    })
}

/// Gives a stream that is about to be created or restored its policy.
pub(super) fn begin_stream(
    meta: &MetaGroup,
    account: &str,
    config: &mut StreamConfig,
    check: impl Fn(&StreamConfig) -> Result<(), ApiError>,
) {
    if let Some(metadata) = of_stream(meta, account, config, check) {
        log_failure(account, &config.name, "", &metadata);
        config.metadata = metadata;
    }
}

/// The configuration that an existing consumer has to get.
pub(crate) fn of_consumer(
    meta: &MetaGroup,
    replica: &Replica,
    name: &str,
) -> Option<ConsumerConfig> {
    let (account, stream) = replica.key();
    let policy = policy_of(meta, &account, &stream, Some(name));
    replica.read(|machine| {
        let old = &machine.consumers().get(name)?.config;
        let metadata = follow(old, Some(old), machine.config(), policy.as_ref())?;
        Some(ConsumerConfig {
            metadata,
            ..old.clone()
        })
    })
}

/// Merges a request with the settings of the existing consumer, or gives a new consumer its policy. Needs the
/// consumer's lock.
pub(super) fn complete_request(
    meta: &MetaGroup,
    replica: &Replica,
    config: &mut ConsumerConfig,
) -> Result<(), ApiError> {
    let (account, stream) = replica.key();
    let policy = policy_of(meta, &account, &stream, Some(&config.name));
    let requested = std::mem::take(&mut config.metadata);
    replica.read(|machine| {
        let existing = machine.consumers().get(&config.name);
        config.metadata = settings::merge(existing.map(|it| &it.config.metadata), requested)?;
        if existing.is_none()
            && let Some(metadata) = follow(config, None, machine.config(), policy.as_ref())
        {
            log_failure(&account, &stream, &config.name, &metadata);
            config.metadata = metadata;
        }
        Ok(())
    })
}

fn follow(
    config: &ConsumerConfig,
    old: Option<&ConsumerConfig>,
    stream: &StreamConfig,
    policy: Option<&Policy>,
) -> Option<Metadata> {
    let policy = policy.filter(|_| is_eligible(config));
    settings::follow(&config.metadata, policy, |metadata| {
        let candidate = ConsumerConfig {
            metadata,
            ..config.clone()
        };
        check_settings(&candidate, old, stream)
    })
}

/// Logs if new metadata reports that it differs from its policy.
pub(crate) fn log_failure(account: &str, stream: &str, consumer: &str, metadata: &Metadata) {
    if let Some(error) = metadata.get(keys::POLICY_ERROR) {
        let policy = metadata.get(keys::POLICY).map_or("", String::as_str);
        tracing::warn!(
            account,
            stream,
            consumer,
            policy,
            %error,
            "policy is not fully in effect"
        );
    }
}
