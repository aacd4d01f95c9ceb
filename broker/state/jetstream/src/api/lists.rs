//! The limits on the lists of a request. They are checked when a client's request is read, before any other work.
//!
//! They are no part of validation, so a stored configuration or a backup may exceed them. So may a request for an existing
//! stream or consumer, as long as the list does not grow. The metadata that the server adds does not count.

use super::stream::MsgGetRequest;
use crate::config::StreamConfig;
use crate::consumer::ConsumerConfig;
use crate::error::ApiError;
use crate::json::TOO_LARGE;
use crate::level;

pub const SUBJECTS_MAX: usize = 25_000;
pub const SOURCES_MAX: usize = 10_000;
/// Of a stream's mirror, or of all its sources together.
pub const TRANSFORMS_MAX: usize = 10_000;
pub const TAGS_MAX: usize = 256;
pub const METADATA_ENTRIES_MAX: usize = 4096;
pub const FILTERS_MAX: usize = 25_000;
pub const BACKOFF_STEPS_MAX: usize = 10_000;
pub const PRIORITY_GROUPS_MAX: usize = 1024;
/// Four times the subjects that a get may match.
pub const GET_FILTERS_MAX: usize = 4096;
/// Of one subject. It is twice what fits into the default `max_control_line`.
pub const TOKENS_MAX: usize = 4096;
/// Of all subjects together. Each token becomes a node of an index.
pub const STREAM_TOKENS_MAX: usize = 200_000;
pub const CONSUMER_TOKENS_MAX: usize = 100_000;
pub const GET_TOKENS_MAX: usize = 32_768;

/// What is counted, how many there are, and the limit.
type Count = (&'static str, usize, usize);

/// Checks a stream's configuration. `stored` returns that of the existing stream.
pub fn check_stream(
    config: &StreamConfig,
    stored: impl FnOnce() -> Option<StreamConfig>,
) -> Result<(), ApiError> {
    check(of_stream(config), || {
        let mut stored = stored()?;
        level::forget_all(&mut stored.metadata);
        Some(of_stream(&stored))
    })
}

/// Checks a consumer's configuration. `stored` returns that of the existing consumer.
pub fn check_consumer(
    config: &ConsumerConfig,
    stored: impl FnOnce() -> Option<ConsumerConfig>,
) -> Result<(), ApiError> {
    check(of_consumer(config), || {
        let mut stored = stored()?;
        level::forget_all(&mut stored.metadata);
        Some(of_consumer(&stored))
    })
}

pub fn check_get(request: &MsgGetRequest) -> Result<(), ApiError> {
    let [longest, all] = tokens(request.multi_last.iter(), GET_TOKENS_MAX);
    let filters = ("filters", request.multi_last.len(), GET_FILTERS_MAX);
    check([filters, longest, all], || None)
}

/// Whether an error is the refusal of a list, by this module or by the parser.
pub fn is_refusal(error: &ApiError) -> bool {
    error.description.contains(TOO_LARGE)
}

fn check<const N: usize>(
    counts: [Count; N],
    stored: impl FnOnce() -> Option<[Count; N]>,
) -> Result<(), ApiError> {
    if counts.iter().all(|(_, count, limit)| count <= limit) {
        return Ok(());
    }
    let stored = stored().map_or([0; N], |counts| counts.map(|(_, count, _)| count));
    for ((what, count, limit), stored) in counts.into_iter().zip(stored) {
        if count > limit.max(stored) {
            return Err(ApiError::stream_invalid_config(format_args!(
                "{TOO_LARGE}: {count} {what}, maximum allowed is {limit}"
            )));
        }
    }
    Ok(())
}

fn of_stream(config: &StreamConfig) -> [Count; 7] {
    let origins = config.mirror.iter().chain(&config.sources);
    let transforms = origins.map(|it| it.subject_transforms.len()).sum();
    let tags = config.placement.as_ref().map_or(0, |it| it.tags.len());
    let [longest, all] = tokens(config.all_subjects(), STREAM_TOKENS_MAX);
    [
        ("subjects", config.subjects.len(), SUBJECTS_MAX),
        ("sources", config.sources.len(), SOURCES_MAX),
        ("subject transforms", transforms, TRANSFORMS_MAX),
        ("placement tags", tags, TAGS_MAX),
        (
            "metadata entries",
            config.metadata.len(),
            METADATA_ENTRIES_MAX,
        ),
        longest,
        all,
    ]
}

fn of_consumer(config: &ConsumerConfig) -> [Count; 6] {
    let single = [&config.filter_subject, &config.deliver_subject];
    let subjects = config.filter_subjects.iter().chain(single);
    let [longest, all] = tokens(subjects, CONSUMER_TOKENS_MAX);
    [
        ("filter subjects", config.filter_subjects.len(), FILTERS_MAX),
        ("backoff steps", config.backoff_ns.len(), BACKOFF_STEPS_MAX),
        (
            "priority groups",
            config.priority_groups.len(),
            PRIORITY_GROUPS_MAX,
        ),
        (
            "metadata entries",
            config.metadata.len(),
            METADATA_ENTRIES_MAX,
        ),
        longest,
        all,
    ]
}

fn tokens<'a>(subjects: impl Iterator<Item = &'a String>, all_max: usize) -> [Count; 2] {
    let given = subjects.filter(|subject| !subject.is_empty());
    let counts = given.map(|subject| subject::tokens(subject.as_bytes()).count());
    let (longest, all) = counts.fold((0, 0), |(longest, all), count| {
        (count.max(longest), all + count)
    });
    [
        ("tokens in one subject", longest, TOKENS_MAX),
        ("tokens in all subjects", all, all_max),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_subjects(count: usize) -> StreamConfig {
        StreamConfig {
            subjects: vec!["a".to_owned(); count],
            ..StreamConfig::default()
        }
    }

    #[test]
    fn a_list_may_exceed_its_limit_only_as_far_as_the_stored_one() {
        let stored = || Some(with_subjects(SUBJECTS_MAX + 5));
        assert_eq!(check_stream(&with_subjects(SUBJECTS_MAX), || None), Ok(()));
        let error = check_stream(&with_subjects(SUBJECTS_MAX + 1), || None).unwrap_err();
        let expected = "request too large: 25001 subjects, maximum allowed is 25000";
        assert_eq!(error.description, expected);
        assert!(is_refusal(&error));
        assert_eq!(
            check_stream(&with_subjects(SUBJECTS_MAX + 5), stored),
            Ok(())
        );
        assert!(check_stream(&with_subjects(SUBJECTS_MAX + 6), stored).is_err());
        let other_list = StreamConfig {
            sources: vec![Default::default(); SOURCES_MAX + 1],
            ..with_subjects(1)
        };
        assert!(check_stream(&other_list, stored).is_err());
    }
}
