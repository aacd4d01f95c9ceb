//! The rules for mirrors and sources.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::*;
use crate::config::{External, StreamSource};
use subject::Transform;

/// The prefix of the API that every account has, without its last dot.
const API_PREFIX: &str = "$JS.API";

/// Validates the mirror and the sources, and fills in the settings that a mirror inherits from its origin.
pub(super) fn complete(config: &mut StreamConfig, context: &Context) -> Result<(), ApiError> {
    let streams = Streams::from_iter(context.streams.iter().map(|it| (it.name.as_str(), it)));
    if let Some(mirror) = &config.mirror {
        check_mirror(config, mirror, &streams)?;
        if mirror.external.is_none()
            && let Some(origin) = find(&mirror.name, &streams)
        {
            if config.mirror_direct != origin.allow_direct {
                context
                    .allow_correction("origin stream has direct get set, mirror has it disabled")?;
            }
            config.mirror_direct = origin.allow_direct;
        }
    }
    for source in &config.sources {
        check_source(config, source, &streams)?;
    }
    check_distinct(&config.sources)?;
    let root = StreamSubjects::of(config);
    let open_ended = open_ended_subjects(&root, &streams);
    let mut checked = BTreeSet::new();
    let origins = config.mirror.iter().chain(&config.sources);
    for external in origins.filter_map(|origin| origin.external.as_ref()) {
        if checked.insert((&external.api, &external.deliver)) {
            check_external(external, &open_ended)?;
        }
    }
    check_cycles(&root, &streams)
}

/// The account's existing streams by name.
type Streams<'a> = BTreeMap<&'a str, &'a StreamSubjects>;

fn find<'a>(name: &str, streams: &Streams<'a>) -> Option<&'a StreamSubjects> {
    streams.get(name).copied()
}

fn check_mirror(
    config: &StreamConfig,
    mirror: &StreamSource,
    streams: &Streams<'_>,
) -> Result<(), ApiError> {
    let excluded = [
        (config.first_seq > 0, ApiError::MIRROR_WITH_FIRST_SEQ),
        (!config.subjects.is_empty(), ApiError::MIRROR_WITH_SUBJECTS),
        (!config.sources.is_empty(), ApiError::MIRROR_WITH_SOURCES),
        (config.allow_msg_counter, ApiError::MIRROR_WITH_COUNTERS),
        (config.allow_atomic, ApiError::MIRROR_WITH_ATOMIC_PUBLISH),
        (config.allow_batched, ApiError::MIRROR_WITH_BATCH_PUBLISH),
        (
            config.allow_msg_schedules,
            ApiError::MIRROR_WITH_MSG_SCHEDULES,
        ),
    ];
    if let Some((_, error)) = excluded.into_iter().find(|(is_set, _)| *is_set) {
        return Err(error);
    }
    if config.subject_delete_marker_ttl_ns > 0 {
        return refuse("subject delete markers forbidden on mirrors");
    }
    if !mirror.filter_subject.is_empty() && !mirror.subject_transforms.is_empty() {
        return Err(ApiError::MIRROR_MULTIPLE_FILTERS_NOT_ALLOWED);
    }
    if !has_valid_consumer(mirror) {
        return Err(ApiError::MIRROR_DURABLE_CONSUMER_CFG_INVALID);
    }
    check_rewrites(
        mirror,
        ApiError::mirror_invalid_subject_filter,
        ApiError::mirror_invalid_transform_destination,
        ApiError::MIRROR_OVERLAPPING_SUBJECT_FILTERS,
    )?;
    if !is_valid_name(&mirror.name) {
        return Err(ApiError::MIRROR_INVALID_STREAM_NAME);
    }
    if mirror.external.is_none() && has_smaller_messages(config, mirror, streams) {
        return Err(ApiError::MIRROR_MAX_MESSAGE_SIZE_TOO_BIG);
    }
    if !is_valid_filter(&mirror.filter_subject) {
        let filter = &mirror.filter_subject;
        return Err(ApiError::stream_create(format_args!(
            "subject filter '{filter}' for the mirror invalid subject"
        )));
    }
    Ok(())
}

fn check_source(
    config: &StreamConfig,
    source: &StreamSource,
    streams: &Streams<'_>,
) -> Result<(), ApiError> {
    if config.allow_msg_schedules {
        return Err(ApiError::SOURCE_WITH_MSG_SCHEDULES);
    }
    if !is_valid_name(&source.name) {
        return Err(ApiError::SOURCE_INVALID_STREAM_NAME);
    }
    if source.external.is_none() && has_smaller_messages(config, source, streams) {
        return Err(ApiError::SOURCE_MAX_MESSAGE_SIZE_TOO_BIG);
    }
    if !source.filter_subject.is_empty() && !source.subject_transforms.is_empty() {
        return Err(ApiError::SOURCE_MULTIPLE_FILTERS_NOT_ALLOWED);
    }
    if !has_valid_consumer(source) {
        return Err(ApiError::SOURCE_DURABLE_CONSUMER_CFG_INVALID);
    }
    check_rewrites(
        source,
        ApiError::source_invalid_subject_filter,
        ApiError::source_invalid_transform_destination,
        ApiError::SOURCE_OVERLAPPING_SUBJECT_FILTERS,
    )?;
    if !is_valid_filter(&source.filter_subject) {
        let filter = &source.filter_subject;
        return Err(ApiError::stream_create(format_args!(
            "subject filter '{filter}' for the source: invalid subject"
        )));
    }
    Ok(())
}

/// A user-created consumer has its own filter and start position, so the mirror or source must not set them too.
fn has_valid_consumer(origin: &StreamSource) -> bool {
    let Some(consumer) = &origin.consumer else {
        return true;
    };
    is_valid_name(&consumer.name)
        && subject::is_valid_publish(consumer.deliver_subject.as_bytes())
        && origin.filter_subject.is_empty()
        && origin.opt_start_seq == 0
        && origin.opt_start_time.is_none()
}

fn is_valid_filter(filter: &str) -> bool {
    filter.is_empty() || subject::is_valid_subscribe(filter.as_bytes())
}

/// Whether messages of the origin may be too large for the stream.
fn has_smaller_messages(
    config: &StreamConfig,
    origin: &StreamSource,
    streams: &Streams<'_>,
) -> bool {
    find(&origin.name, streams).is_some_and(|stream| {
        config.max_msg_size > 0
            && stream.max_msg_size > 0
            && config.max_msg_size < stream.max_msg_size
    })
}

fn check_rewrites(
    origin: &StreamSource,
    bad_source: impl Fn(String) -> ApiError,
    bad_destination: impl Fn(String) -> ApiError,
    overlapping: ApiError,
) -> Result<(), ApiError> {
    let filters = origin.subject_transforms.iter();
    let filters = filters.map(|it| if it.src.is_empty() { ">" } else { &it.src });
    let colliding = subject::overlap_within(&Vec::<&str>::from_iter(filters));
    for (index, rewrite) in origin.subject_transforms.iter().enumerate() {
        let source = &rewrite.src;
        if !is_valid_filter(source) {
            return Err(bad_source(format!("invalid subject {source}")));
        }
        Transform::new(source, &rewrite.dest).map_err(|why| bad_destination(why.to_string()))?;
        if colliding.is_some_and(|(first, _)| first == index) {
            return Err(overlapping);
        }
    }
    Ok(())
}

fn check_distinct(sources: &[StreamSource]) -> Result<(), ApiError> {
    if has_twins(sources.iter().map(StreamSource::key)) {
        return Err(ApiError::SOURCE_DUPLICATE_DETECTED);
    }
    // Two sources must not read through the same consumer.
    let through_consumers = sources.iter().filter(|source| source.consumer.is_some());
    if has_twins(through_consumers.map(StreamSource::origin)) {
        return Err(ApiError::SOURCE_DURABLE_CONSUMER_DUPLICATE_DETECTED);
    }
    Ok(())
}

fn has_twins(names: impl Iterator<Item = String>) -> bool {
    let mut names: Vec<String> = names.collect();
    names.sort_unstable();
    names.windows(2).any(|pair| pair[0] == pair[1])
}

fn check_external(external: &External, open_ended: &[&String]) -> Result<(), ApiError> {
    let (api, deliver) = (&external.api, &external.deliver);
    if !deliver.is_empty() {
        if !subject::is_valid_publish(deliver.as_bytes()) {
            return Err(ApiError::stream_invalid_external_delivery_subj(deliver));
        }
        check_delivery(deliver, open_ended)?;
    }
    if api.is_empty() {
        return Ok(());
    }
    if !subject::is_valid_publish(api.as_bytes()) {
        return refuse(format_args!(
            "stream external api prefix {api:?} must be a valid subject without wildcards"
        ));
    }
    match api == API_PREFIX {
        true => Err(ApiError::stream_external_api_overlap(api, API_PREFIX)),
        false => Ok(()),
    }
}

/// The subjects of the local origins that end in `>`. No other subject overlaps with a longer one.
fn open_ended_subjects<'a>(root: &StreamSubjects, streams: &Streams<'a>) -> Vec<&'a String> {
    let mut visited = BTreeSet::new();
    let origins = root
        .origins
        .iter()
        .filter(|it| visited.insert(it.name.as_str()));
    let origins = origins.filter_map(|origin| find(&origin.name, streams));
    let subjects = origins.flat_map(|stream| &stream.subjects);
    subjects.filter(|subject| subject.ends_with('>')).collect()
}

/// Checks that messages delivered from another account or domain cannot be mistaken for those of
/// local origins.
fn check_delivery(prefix: &str, open_ended: &[&String]) -> Result<(), ApiError> {
    let mut subjects = open_ended.iter().copied();
    let is_taken = |subject: &&String| {
        let delivered = format!("{prefix}.{subject}");
        subject::overlaps(subject.as_bytes(), delivered.as_bytes())
    };
    match subjects.find(is_taken) {
        Some(subject) => Err(ApiError::stream_external_del_prefix_overlaps(
            prefix, subject,
        )),
        None => Ok(()),
    }
}

/// Refuses a stream whose messages would loop back to it, or would reach it on two paths, such as from a stream and
/// from that stream's mirror. Two streams may copy each other if neither gets its own subjects back.
///
/// As in nats-server, a second path counts only if a breadth-first walk has already visited its origin, so the order of
/// the sources matters.
fn check_cycles(root: &StreamSubjects, streams: &Streams<'_>) -> Result<(), ApiError> {
    // An existing stream with two paths can still be updated in other respects.
    let has_new_origins = find(&root.name, streams).is_none_or(|old| old.origins != root.origins);
    let mut queue = VecDeque::from([root]);
    let mut visited = BTreeSet::new();
    while let Some(stream) = queue.pop_front() {
        let is_first_visit = visited.insert(&stream.name);
        for origin in &stream.origins {
            if visited.contains(&origin.name) {
                let overlaps = origin.brings_any_of(&stream.subjects);
                let is_loop = overlaps && origin.name == root.name;
                if is_loop || (has_new_origins && (overlaps || stream.is_mirror)) {
                    return refuse("detected cycle");
                }
            } else if is_first_visit {
                queue.extend(find(&origin.name, streams));
            }
        }
    }
    Ok(())
}
