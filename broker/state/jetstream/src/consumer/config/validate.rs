//! Validates consumer configurations and their updates.

use crate::config::{
    MAX_DESCRIPTION_BYTES, MAX_METADATA_BYTES, MAX_NAME_BYTES, Retention, StreamConfig,
    is_valid_name, metadata_bytes,
};
use crate::error::ApiError;

use super::defaults::{Correct, complete};
use super::{
    AckPolicy, ConsumerConfig, DEFAULT_INACTIVE_THRESHOLD_NS, DeliverPolicy, PriorityPolicy,
};

mod extensions;
mod flow_control;
mod mode;
mod start;

/// Longest name of a priority group, bytes.
const MAX_GROUP_BYTES: usize = 16;

/// The properties of the stream that validation needs.
#[derive(Clone, Copy, Debug)]
pub struct StreamFacts<'a> {
    pub config: &'a StreamConfig,
    /// The number of the stream's consumers, excluding those of mirrors and sources.
    pub consumer_count: u64,
    /// The stream's other consumers. Read only if the stream is a work queue.
    pub others: &'a [&'a ConsumerConfig],
}

/// Limits of the server and the account. Zero means no limit.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CreateLimits {
    pub server_max_ack_pending: i64,
    pub account_max_ack_pending: i64,
    pub max_request_batch: i64,
    /// The account's limit on the consumers of one stream.
    pub account_max_consumers: i64,
    /// The stream's consumers that do not count towards `account_max_consumers`.
    pub consumers_in_other_tiers: u64,
    /// Most consumers of one stream if neither the stream nor the account sets a limit.
    pub default_max_consumers: i64,
    /// Whether this server belongs to a cluster, so that consumers can have replicas.
    pub clustered: bool,
    /// Reject invalid settings instead of correcting them silently.
    pub pedantic: bool,
    /// The memory for the large configuration of a consumer in a backup, whose lists have no other limit.
    pub restored_bytes_max: Option<u64>,
}

/// Validates the configuration of a new consumer and completes it with defaults.
///
/// The caller has already made sure that no consumer has this name.
pub fn validate_create(
    config: ConsumerConfig,
    stream: &StreamFacts<'_>,
    limits: &CreateLimits,
) -> Result<ConsumerConfig, ApiError> {
    let config = admitted(config, stream, limits)?;
    extensions::check(&config, None, stream.config)?;
    if stream.config.retention == Retention::WorkQueue && !config.is_copying() {
        check_work_queue(&config, stream)?;
    }
    Ok(config)
}

/// Validates a consumer from a backup. `consumer_count` is the number of restored consumers that count towards limits.
///
/// The stream and the rules for new consumers may have changed since the consumer was created. So the stream's own
/// restrictions are ignored, and only the limits of the account and the server apply.
pub fn validate_restored(
    config: ConsumerConfig,
    stream: &StreamConfig,
    consumer_count: u64,
    limits: &CreateLimits,
) -> Result<ConsumerConfig, ApiError> {
    let unrestricted = StreamConfig {
        num_replicas: stream.num_replicas,
        // A stream with its own `max_consumers` stays exempt from the server's default limit.
        max_consumers: i64::MAX * stream.max_consumers.signum(),
        ..StreamConfig::default()
    };
    let facts = StreamFacts {
        config: &unrestricted,
        consumer_count,
        others: &[],
    };
    admitted(config.with_replicas_of(stream), &facts, limits)
}

/// Validates and completes the configuration, and checks the limit on the number of consumers.
fn admitted(
    config: ConsumerConfig,
    stream: &StreamFacts<'_>,
    limits: &CreateLimits,
) -> Result<ConsumerConfig, ApiError> {
    let mut config = checked(config, stream, limits)?;
    if !config.is_copying() {
        check_room(stream, limits)?;
    }
    if !config.is_durable() && config.inactive_threshold_ns == 0 {
        config.inactive_threshold_ns = DEFAULT_INACTIVE_THRESHOLD_NS;
    }
    Ok(config)
}

/// Validates an update, and completes the new configuration with defaults.
///
/// `bound` is true if the old deliver subject has a subscriber. An unchanged configuration is accepted.
pub fn validate_update(
    old: &ConsumerConfig,
    new: ConsumerConfig,
    stream: &StreamFacts<'_>,
    limits: &CreateLimits,
    bound: bool,
) -> Result<ConsumerConfig, ApiError> {
    let mut new = checked(new, stream, limits)?;
    if stream.config.retention == Retention::WorkQueue && !new.is_copying() {
        let loses_filters = old.filters().next().is_some() && new.filters().next().is_none();
        if loses_filters && stream.others.iter().any(|other| !other.is_copying()) {
            return Err(ApiError::CONSUMER_WQ_MULTIPLE_UNFILTERED);
        }
        check_filters_unique(&new, stream)?;
    }
    check_immutable(old, &new)?;
    extensions::check(&new, Some(old), stream.config)?;
    if old.deliver_subject != new.deliver_subject {
        let refusal = match (old.is_push(), new.is_push()) {
            (false, _) => "can not update pull consumer to push based",
            (_, false) => "can not update push consumer to pull based",
            _ if bound => return Err(ApiError::CONSUMER_NAME_EXIST),
            _ => "",
        };
        refuse_if(!refusal.is_empty(), refusal)?;
    }
    refuse_if(
        old.max_waiting != new.max_waiting,
        "max waiting can not be updated",
    )?;
    if !old.is_durable() && new.inactive_threshold_ns == 0 {
        new.inactive_threshold_ns = DEFAULT_INACTIVE_THRESHOLD_NS;
    }
    Ok(new)
}

/// Checks only the metadata of a new consumer, or of one that replaces `old`.
pub fn check_settings(
    config: &ConsumerConfig,
    old: Option<&ConsumerConfig>,
    stream: &StreamConfig,
) -> Result<(), ApiError> {
    check_metadata(config)?;
    extensions::check(config, old, stream)
}

fn check_immutable(old: &ConsumerConfig, new: &ConsumerConfig) -> Result<(), ApiError> {
    let fixed = [
        ("deliver policy", old.deliver_policy != new.deliver_policy),
        ("storage type", old.mem_storage != new.mem_storage),
        ("direct", old.direct != new.direct),
        ("sourcing", old.sourcing != new.sourcing),
        ("start sequence", old.opt_start_seq != new.opt_start_seq),
        ("start time", old.opt_start_time != new.opt_start_time),
        ("ack policy", old.ack_policy != new.ack_policy),
        ("replay policy", old.replay_policy != new.replay_policy),
        (
            "heart beats",
            old.idle_heartbeat_ns != new.idle_heartbeat_ns,
        ),
        ("flow control", old.flow_control != new.flow_control),
    ];
    for (what, changed) in fixed {
        refuse_if(changed, format_args!("{what} can not be updated"))?;
    }
    Ok(())
}

fn refuse_if(refused: bool, why: impl std::fmt::Display) -> Result<(), ApiError> {
    if refused {
        Err(ApiError::consumer_create(why))
    } else {
        Ok(())
    }
}

/// Completes the configuration, and runs the checks that do not depend on other consumers.
///
/// # Errors
/// The API error that the client gets.
pub fn checked(
    mut config: ConsumerConfig,
    stream: &StreamFacts<'_>,
    limits: &CreateLimits,
) -> Result<ConsumerConfig, ApiError> {
    let correct = if limits.pedantic {
        Correct::Never
    } else {
        Correct::Silently
    };
    complete(&mut config, stream, limits, correct)?;
    check_names(&config)?;
    if config.num_replicas > 1 && !limits.clustered {
        return Err(ApiError::STREAM_REPLICAS_NOT_SUPPORTED);
    }
    check_replicas(&config, stream.config)?;
    check_ack_waits(&config)?;
    if config.ack_policy == AckPolicy::FlowControl {
        flow_control::complete(&mut config, correct)?;
    }
    check_backoff_steps(&config)?;
    if config.description.len() > MAX_DESCRIPTION_BYTES {
        return Err(ApiError::consumer_description_too_long(
            MAX_DESCRIPTION_BYTES,
        ));
    }
    mode::check(&config, stream.config, limits)?;
    check_ceilings(&config, stream.config, limits)?;
    check_filters(&config)?;
    start::check(&config)?;
    check_sampling(&config)?;
    if config.flow_control && config.idle_heartbeat_ns == 0 {
        return Err(ApiError::CONSUMER_WITH_FLOW_CONTROL_NEEDS_HEARTBEATS);
    }
    if config.is_durable() && !config.name.is_empty() && config.name != config.durable_name {
        return Err(ApiError::CONSUMER_CREATE_DURABLE_AND_NAME_MISMATCH);
    }
    check_metadata(&config)?;

    check_priorities(&config)?;
    check_direct(&config)?;
    if config.is_durable() {
        config.name.clone_from(&config.durable_name);
    }
    config.state_required_level();
    Ok(config)
}

fn check_names(config: &ConsumerConfig) -> Result<(), ApiError> {
    let invalid = |what| {
        let text = format_args!(r"consumer {what} can not contain '.', '*', '>', '\', '/'");
        Err(ApiError::stream_invalid_config(text))
    };
    if !config.name.is_empty() && !is_valid_name(&config.name) {
        return invalid("name");
    }
    if config.is_durable() && !is_valid_name(&config.durable_name) {
        return invalid("durable name");
    }
    if config.consumer_name().len() > MAX_NAME_BYTES {
        return Err(ApiError::consumer_name_too_long(MAX_NAME_BYTES));
    }
    Ok(())
}

fn check_replicas(config: &ConsumerConfig, stream: &StreamConfig) -> Result<(), ApiError> {
    let replicas = config.num_replicas;
    if replicas > stream.num_replicas {
        return Err(ApiError::CONSUMER_REPLICAS_EXCEEDS_STREAM);
    }
    if replicas < 0 {
        return Err(ApiError::REPLICAS_COUNT_CANNOT_BE_NEGATIVE);
    }
    let must_match = stream.retention != Retention::Limits;
    if must_match && replicas != 0 && replicas != stream.num_replicas {
        return Err(ApiError::CONSUMER_REPLICAS_SHOULD_MATCH_STREAM);
    }
    Ok(())
}

fn check_ack_waits(config: &ConsumerConfig) -> Result<(), ApiError> {
    if config.backoff_ns.iter().any(|&wait_ns| wait_ns < 0) {
        return Err(ApiError::CONSUMER_BACK_OFF_NEGATIVE);
    }
    if config.ack_wait_ns < 0 {
        return Err(ApiError::CONSUMER_ACK_WAIT_NEGATIVE);
    }
    Ok(())
}

fn check_backoff_steps(config: &ConsumerConfig) -> Result<(), ApiError> {
    let steps = config.backoff_ns.len() as i64;
    if steps > 0 && config.max_deliver != -1 && steps > config.max_deliver {
        return Err(ApiError::CONSUMER_MAX_DELIVER_BACKOFF);
    }
    Ok(())
}

fn check_ceilings(
    config: &ConsumerConfig,
    stream: &StreamConfig,
    limits: &CreateLimits,
) -> Result<(), ApiError> {
    let ceilings = [
        limits.server_max_ack_pending,
        limits.account_max_ack_pending,
        stream.consumer_limits.max_ack_pending,
    ];
    for ceiling in ceilings {
        if ceiling > 0 && config.max_ack_pending > ceiling {
            return Err(ApiError::consumer_max_pending_ack_excess(ceiling));
        }
    }
    let ceiling_ns = stream.consumer_limits.inactive_threshold_ns;
    if ceiling_ns > 0 && config.inactive_threshold_ns > ceiling_ns {
        let ceiling = crate::duration::go_text(ceiling_ns);
        return Err(ApiError::consumer_inactive_threshold_excess(ceiling));
    }
    Ok(())
}

fn check_filters(config: &ConsumerConfig) -> Result<(), ApiError> {
    if !config.filter_subject.is_empty() && !config.filter_subjects.is_empty() {
        return Err(ApiError::CONSUMER_DUPLICATE_FILTER_SUBJECTS);
    }
    if config.filter_subjects.iter().any(String::is_empty) {
        return Err(ApiError::CONSUMER_EMPTY_FILTER);
    }
    let filters: Vec<&[u8]> = config.filters().map(str::as_bytes).collect();
    let valid = filters
        .iter()
        .take_while(|filter| subject::is_valid_subscribe(filter))
        .count();
    let index = index_of(filters[..valid].iter().copied());
    for (id, filter) in (0..).zip(&filters[..valid]) {
        let mut wider = index
            .matching(filter)
            .flatten()
            .filter(|other| **other != id);
        if wider.any(|other| subject::is_subset(filter, filters[*other as usize])) {
            return Err(ApiError::CONSUMER_OVERLAPPING_SUBJECT_FILTERS);
        }
    }
    match valid == filters.len() {
        true => Ok(()),
        false => Err(ApiError::stream_invalid_config("invalid subject")),
    }
}

/// Builds an index in which each filter's ID is its position in the list.
fn index_of<'a>(filters: impl Iterator<Item = &'a [u8]>) -> subject::FilterIndex {
    let mut index = subject::FilterIndex::default();
    filters
        .zip(0..)
        .for_each(|(filter, id)| index.insert(filter, id));
    index
}

fn check_sampling(config: &ConsumerConfig) -> Result<(), ApiError> {
    if config.sample_freq.is_empty() {
        return Ok(());
    }
    let number = config
        .sample_freq
        .strip_suffix('%')
        .unwrap_or(&config.sample_freq);
    match number.parse::<i64>() {
        Ok(percent) if percent >= 0 => Ok(()),
        Ok(_) => Err(ApiError::consumer_invalid_sampling("<nil>")),
        Err(_) => Err(ApiError::consumer_invalid_sampling(format_args!(
            "strconv.Atoi: parsing {number:?}: invalid syntax"
        ))),
    }
}

fn check_metadata(config: &ConsumerConfig) -> Result<(), ApiError> {
    if metadata_bytes(&config.metadata) > MAX_METADATA_BYTES {
        let limit = format_args!("{}KB", MAX_METADATA_BYTES / 1024);
        return Err(ApiError::consumer_metadata_length(limit));
    }
    Ok(())
}

fn check_priorities(config: &ConsumerConfig) -> Result<(), ApiError> {
    if config.priority_policy == PriorityPolicy::None {
        if !config.priority_groups.is_empty() {
            return Err(ApiError::CONSUMER_PRIORITY_GROUP_WITH_POLICY_NONE);
        }
        if config.priority_timeout_ns > 0 {
            return Err(ApiError::CONSUMER_PINNED_TTL_WITHOUT_PRIORITY_POLICY_NONE);
        }
    } else if config.is_push() {
        return Err(ApiError::CONSUMER_PUSH_WITH_PRIORITY_GROUP);
    } else if config.priority_groups.is_empty() {
        return Err(ApiError::CONSUMER_PRIORITY_POLICY_WITHOUT_GROUP);
    }
    config
        .priority_groups
        .iter()
        .try_for_each(|group| check_group(group))
}

/// Whether a priority group may have this name.
pub fn check_group(group: &str) -> Result<(), ApiError> {
    let is_allowed = |letter: u8| letter.is_ascii_alphanumeric() || b"-_/=".contains(&letter);
    if group.is_empty() {
        return Err(ApiError::CONSUMER_EMPTY_GROUP_NAME);
    }
    match group.len() <= MAX_GROUP_BYTES && group.bytes().all(is_allowed) {
        true => Ok(()),
        false => Err(ApiError::CONSUMER_INVALID_GROUP_NAME),
    }
}

/// A direct consumer serves a mirror or source, and must be an ephemeral push consumer.
fn check_direct(config: &ConsumerConfig) -> Result<(), ApiError> {
    if config.direct && !config.is_push() {
        return Err(ApiError::CONSUMER_DIRECT_REQUIRES_PUSH);
    }
    if config.direct && config.is_durable() {
        return Err(ApiError::CONSUMER_DIRECT_REQUIRES_EPHEMERAL);
    }
    Ok(())
}

fn check_room(stream: &StreamFacts<'_>, limits: &CreateLimits) -> Result<(), ApiError> {
    let of_account = limits.account_max_consumers;
    let of_stream = match stream.config.max_consumers {
        ..=0 if of_account <= 0 => limits.default_max_consumers,
        most => most,
    };
    let reaches = |count: u64, most: i64| most > 0 && count >= most.unsigned_abs();
    let all = stream.consumer_count;
    let in_tier = all.saturating_sub(limits.consumers_in_other_tiers);
    match reaches(all, of_stream) || reaches(in_tier, of_account) {
        true => Err(ApiError::MAXIMUM_CONSUMERS_LIMIT),
        false => Ok(()),
    }
}

fn check_work_queue(config: &ConsumerConfig, stream: &StreamFacts<'_>) -> Result<(), ApiError> {
    if !matches!(
        config.ack_policy,
        AckPolicy::Explicit | AckPolicy::FlowControl
    ) {
        return Err(ApiError::CONSUMER_WQ_REQUIRES_EXPLICIT_ACK);
    }
    if config.deliver_policy != DeliverPolicy::All {
        return Err(ApiError::CONSUMER_WQ_CONSUMER_NOT_DELIVER_ALL);
    }
    check_new_filters(config, stream)
}

/// Checks that the filters of a new work queue consumer do not conflict with those of the existing consumers.
pub(crate) fn check_new_filters(
    config: &ConsumerConfig,
    stream: &StreamFacts<'_>,
) -> Result<(), ApiError> {
    if stream.consumer_count > 0 && config.filters().next().is_none() {
        return Err(ApiError::CONSUMER_WQ_MULTIPLE_UNFILTERED);
    }
    check_filters_unique(config, stream)
}

/// Checks that no two consumers of a work queue match the same subject. Consumers of mirrors and sources are exempt.
pub(crate) fn check_filters_unique(
    config: &ConsumerConfig,
    stream: &StreamFacts<'_>,
) -> Result<(), ApiError> {
    let ours = index_of(config.filters().map(str::as_bytes));
    for other in stream.others.iter().filter(|other| !other.is_copying()) {
        let everything = other.filters().next().is_none();
        let shared = other
            .filters()
            .any(|theirs| ours.overlapping(theirs.as_bytes()).next().is_some());
        if everything || shared {
            return Err(ApiError::CONSUMER_WQ_CONSUMER_NOT_UNIQUE);
        }
    }
    Ok(())
}
