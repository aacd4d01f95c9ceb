//! Decides how each stream moves, and in which order.

mod mappings;
mod text;

use anyhow::{Result, bail, ensure};
use client::{ConsumerInfo, StreamInfo, StreamState, is_local};
use jetstream_api::config::{Placement, Retention, Storage};
use jetstream_api::keys;

use crate::config::{self, Phase};
use crate::consumers::PAUSE_VERSION;
use crate::redirect::Redirect;
use crate::survey::{Link, Survey};
use crate::{duplicates, placeholder};

pub use mappings::MissingMappings;

/// The first version with stream metadata, where the state of a migration is kept.
const SOURCE_VERSION_MIN: (u32, u32) = (2, 10);
/// The longest inactive threshold that a mirror asks for, on a slow link.
const MIRROR_INACTIVE_NS: u64 = 120_000_000_000;
/// The first version that feeds a mirror from an interest stream without losing messages.
const INTEREST_MIRROR_VERSION: (u32, u32) = (2, 14);
/// The first version that restores the backups of every source.
const TARGET_VERSION_MIN: (u32, u32) = (2, 15);
/// The first version that can back up a memory stream.
const MEMORY_BACKUP_VERSION: (u32, u32) = (2, 15);

/// Begins the names of the streams in which nats-server and Weir keep MQTT sessions, each in its own format.
const MQTT_PREFIX: &str = "$MQTT_";

/// What the user has asked for.
#[derive(Clone, Debug, Default)]
pub struct Choices {
    /// Only these streams; all if empty.
    pub streams: Vec<String>,
    pub skipped: Vec<String>,
    /// Streams to move by backup although they could move live.
    pub by_backup: Vec<String>,
    /// Move everything by backup.
    pub offline: bool,
    /// Move consumers live although that changes their deliver policy, or loses the positions of their keys.
    pub rewrite_consumers: bool,
    /// Move consumers live although they repeat finished messages.
    pub accept_repeats: bool,
    pub replicas: Option<u32>,
    /// The domain under which the target reaches the source, if it is not to be detected.
    pub source_domain: Option<String>,
}

#[derive(Debug)]
pub struct Plan {
    /// Origins come before the streams that mirror or source them.
    pub(crate) steps: Vec<Step>,
    pub(crate) link: Link,
    /// The domain of the mapping that the source needs for a link; `None` if its own domain serves.
    mapped_domain: Option<String>,
    /// Streams of MQTT sessions, which stay on the source.
    mqtt_streams: Vec<String>,
}

#[derive(Debug)]
pub(crate) struct Step {
    pub name: String,
    pub method: Method,
    state: StreamState,
    consumers: usize,
    notes: Vec<String>,
    /// The streams of the account that mirror or source it.
    pub dependants: Vec<String>,
    /// With interest retention, it would remove messages until its dependants have moved.
    is_interest: bool,
    redirect: Option<Redirect>,
}

impl Step {
    /// Whether no client of the source reaches the source's stream any more.
    pub fn is_redirected(&self) -> bool {
        matches!(self.redirect, Some(Redirect::Stopped | Redirect::Forwarded))
    }

    /// Whether its cut-over cannot be finished before that of `other`.
    pub fn awaits(&self, other: &Step) -> bool {
        self.is_interest && self.dependants.contains(&other.name)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Method {
    Live,
    /// With the reason why not live.
    Backup(String),
    /// The target takes the publishes, but the cut-over was interrupted after that.
    Finish,
    Done,
    NeedsLink,
    Blocked {
        reason: String,
        remedy: String,
    },
}

impl Method {
    fn is_blocked(&self) -> bool {
        matches!(self, Method::NeedsLink | Method::Blocked { .. })
    }
}

impl Plan {
    /// # Errors
    /// Which streams are blocked.
    pub fn check_unblocked(&self) -> Result<()> {
        let blocked = self.steps.iter().filter(|step| step.method.is_blocked());
        let names: Vec<&str> = blocked.map(|step| step.name.as_str()).collect();
        ensure!(
            names.is_empty(),
            "nothing was changed, because these streams are blocked: {}",
            names.join(", ")
        );
        Ok(())
    }
}

pub fn plan(survey: &Survey, choices: &Choices) -> Result<Plan> {
    let Survey {
        source,
        target,
        link,
    } = survey;
    ensure!(
        source.version >= SOURCE_VERSION_MIN,
        "the source runs nats-server {}.{}; upgrade it to 2.10 or later first",
        source.version.0,
        source.version.1
    );
    ensure!(
        target.version >= TARGET_VERSION_MIN,
        "the target must be Weir, or nats-server 2.15 or later"
    );
    for name in [&choices.streams, &choices.skipped, &choices.by_backup]
        .into_iter()
        .flatten()
    {
        if source.stream(name).is_none() {
            let mut prefixed = ["KV_", "OBJ_"]
                .map(|prefix| format!("{prefix}{name}"))
                .into_iter();
            let hint = prefixed.find(|stream| source.stream(stream).is_some());
            let hint = hint.map(|stream| format!("; name that bucket by its stream, {stream}"));
            bail!(
                "the source has no stream {name:?}{}",
                hint.unwrap_or_default()
            );
        }
    }
    let is_chosen = |stream: &&StreamInfo| {
        let is_in = |names: &[String]| names.iter().any(|name| name == stream.name());
        (choices.streams.is_empty() || is_in(&choices.streams)) && !is_in(&choices.skipped)
    };
    let chosen = source.streams.iter().filter(is_chosen);
    let chosen = chosen.filter(|stream| !placeholder::is_placeholder(stream));
    let (mqtt, mut waiting): (Vec<&StreamInfo>, Vec<&StreamInfo>) =
        chosen.partition(|stream| stream.name().starts_with(MQTT_PREFIX));
    waiting.sort_by_key(|stream| stream.name());
    let mut steps: Vec<Step> = Vec::new();
    while !waiting.is_empty() {
        let is_waiting = |name: &str| waiting.iter().any(|stream| stream.name() == name);
        let is_ready = |stream: &&StreamInfo| !stream.local_origins().any(is_waiting);
        // Copies come right after their origins, whose limits may remove messages meanwhile.
        let is_ready_copy = |stream: &&StreamInfo| is_ready(stream) && stream.has_origins();
        let next = waiting.iter().position(is_ready_copy);
        let next = next.or_else(|| waiting.iter().position(is_ready));
        // In a cycle none is first, and each is blocked by its origin.
        let stream = waiting.remove(next.unwrap_or(0));
        let is_interest = stream.config.retention == Retention::Interest;
        let dependants = Vec::from_iter(
            source
                .streams
                .iter()
                .filter(|other| other.local_origins().any(|origin| origin == stream.name())),
        );
        let forgotten = dependants.iter().find(|other| {
            let copy = target.stream(other.name());
            is_interest
                && !is_chosen(other)
                && !choices.skipped.iter().any(|name| name == other.name())
                && !copy.is_some_and(|copy| is_cut_over(other, copy))
        });
        let method = match (method(stream, survey, choices, &steps), forgotten) {
            (Method::Live | Method::Backup(_) | Method::Finish, Some(other)) => {
                let other = other.name();
                blocked(
                    format!("it would not keep its messages for {other}, which copies it"),
                    format!("migrate {other} too, or pass --skip {other} to accept that"),
                )
            }
            (method, _) => method,
        };
        steps.push(Step {
            name: stream.name().to_owned(),
            dependants: dependants.iter().map(|it| it.name().to_owned()).collect(),
            is_interest,
            redirect: source.redirects.get(stream.name()).copied(),
            state: stream.state.clone(),
            consumers: source.consumers_of(stream).len(),
            notes: notes(stream, &method, survey),
            method,
        });
    }
    let has_own_domain = source.domain.is_some() && source.domain != target.domain;
    let mapped_domain = match &choices.source_domain {
        Some(domain) => (choices.source_domain != source.domain).then(|| domain.clone()),
        None => (!has_own_domain).then(|| crate::MAPPED_DOMAIN.to_owned()),
    };
    Ok(Plan {
        steps,
        link: link.clone(),
        mapped_domain,
        mqtt_streams: mqtt.iter().map(|stream| stream.name().to_owned()).collect(),
    })
}

fn blocked(reason: impl Into<String>, remedy: impl Into<String>) -> Method {
    Method::Blocked {
        reason: reason.into(),
        remedy: remedy.into(),
    }
}

/// Whether the target has taken over from this source. A copy on nats-server has no mark in the end.
pub fn is_cut_over(source: &StreamInfo, copy: &StreamInfo) -> bool {
    let takes_no_publishes = config::is_fenced(source) || source.config.sealed;
    // A client can remove the note of the fence from a stream that has no subjects to lose.
    let needs_no_fence = source.subjects().next().is_none() && has_taken_over(copy);
    match Phase::of(copy) {
        Some(Phase::Mirroring | Phase::Staged) => false,
        Some(Phase::Promoted | Phase::Done) => takes_no_publishes || needs_no_fence,
        None => config::is_fenced(source),
    }
}

/// Whether a cut-over has put the stream to use, whatever has become of its source since.
pub fn has_taken_over(copy: &StreamInfo) -> bool {
    matches!(Phase::of(copy), Some(Phase::Promoted | Phase::Done)) && !config::is_fenced(copy)
}

/// Explains a stream of the target that is in the way. It may hold the only copy of its messages.
fn occupied(copy: &StreamInfo) -> Method {
    let name = copy.name();
    if config::is_fenced(copy) {
        blocked(
            "the target's stream is the source of an earlier migration",
            "check --from and --to; to go back, follow \"The way back\" in the migration guide",
        )
    } else if has_taken_over(copy) {
        blocked(
            "a cut-over has put the target's stream to use, but the source's takes publishes too",
            format!(
                "keep both, as each may hold messages that the other lacks: stop the source's clients, compare, \
                 and pass --skip {name}"
            ),
        )
    } else {
        blocked(
            "the target has another stream of this name, which may be in use",
            format!("keep it, and pass --skip {name} or migrate into another account"),
        )
    }
}

fn method(stream: &StreamInfo, survey: &Survey, choices: &Choices, earlier: &[Step]) -> Method {
    let name = stream.name();
    let copy = survey.target.stream(name);
    let phase = copy.and_then(Phase::of);
    match (copy, phase) {
        (None, _) | (_, Some(Phase::Mirroring | Phase::Staged)) => {}
        (Some(copy), _) if copy.is_same_as(stream) => {
            return blocked(
                "the source and the target are the same stream",
                "check --from and --to, and the accounts of both users",
            );
        }
        (Some(copy), Some(Phase::Promoted)) if is_cut_over(stream, copy) => {
            return misdirected(name, survey).unwrap_or(Method::Finish);
        }
        (Some(copy), _) if is_cut_over(stream, copy) => return Method::Done,
        (Some(copy), _) => return occupied(copy),
    }
    let obstacle = misdirected(name, survey).or_else(|| obstacle(stream, survey, choices, earlier));
    if let Some(obstacle) = obstacle {
        return obstacle;
    }
    let is_mirrored = phase == Some(Phase::Mirroring);
    let can_back_up =
        stream.config.storage != Storage::Memory || survey.source.version >= MEMORY_BACKUP_VERSION;
    // A mirror of a stream that is empty but used may never learn its last sequence.
    let is_emptied = stream.state.messages == 0 && stream.state.last_seq > 0;
    let reason = why_not_live(stream, survey, choices, is_mirrored)
        .or_else(|| (is_emptied && can_back_up && !is_mirrored).then(|| "it is empty".to_owned()));
    // Only Weir's backups record which values a consumer skips, and a client cannot tell Weir from nats-server.
    if let Some(consumer) = survey.source.reading_last_values.get(name)
        && !choices.accept_repeats
    {
        return blocked(
            format!(
                "consumer {consumer} has yet to read the last value of each subject, and could get older values too"
            ),
            "let it catch up, delete it, or pass --accept-repeats",
        );
    }
    match reason {
        None if survey.link == Link::Missing => Method::NeedsLink,
        None => Method::Live,
        Some(reason) if can_back_up => Method::Backup(reason),
        Some(reason) => blocked(
            format!("{reason}, and nats-server before 2.15 cannot back up memory streams"),
            format!("upgrade the source, or drain the stream and pass --skip {name}"),
        ),
    }
}

/// A move must not begin or continue while its own requests would reach the wrong side.
fn misdirected(name: &str, survey: &Survey) -> Option<Method> {
    let sides = [("source", &survey.source), ("target", &survey.target)];
    let (side, _) = sides
        .into_iter()
        .find(|(_, system)| system.redirects.contains_key(name))?;
    Some(blocked(
        format!("the {side} maps its requests to another system"),
        format!("remove the mappings for {name} from the {side}"),
    ))
}

/// What keeps a stream from moving in any way.
fn obstacle(
    stream: &StreamInfo,
    survey: &Survey,
    choices: &Choices,
    earlier: &[Step],
) -> Option<Method> {
    let name = stream.name();
    let replicas = choices
        .replicas
        .map(u64::from)
        .or(client::limit(stream.config.num_replicas));
    if replicas > Some(1) && !survey.target.is_clustered {
        return Some(blocked(
            "it is replicated, and the target is a standalone server",
            "pass --replicas 1",
        ));
    }
    // The consumer would deliver to both instances of the stream over the link, and either could acknowledge.
    if (stream.origins()).any(|origin| is_local(origin) && origin.consumer.is_some()) {
        return Some(blocked(
            "it copies a stream through a durable consumer",
            format!("pass --skip {name}, and create it on the target afterwards"),
        ));
    }
    let original = config::unfenced(stream);
    let overlaps = |other: &&StreamInfo| {
        let is_taken = |own: &str| {
            other
                .subjects()
                .any(|its| subject::overlaps(own.as_bytes(), its.as_bytes()))
        };
        let is_own = other.name() == name || other.name() == placeholder::name_of(name);
        !is_own && config::subjects(&original).any(is_taken)
    };
    if let Some(other) = survey.target.streams.iter().find(overlaps) {
        return Some(blocked(
            format!(
                "its subjects overlap with those of {} on the target",
                other.name()
            ),
            "change the subjects of one of them",
        ));
    }
    stream.local_origins().find_map(|origin_name| {
        let origin = survey.source.stream(origin_name)?;
        let copy = survey.target.stream(origin_name);
        let step = earlier.iter().find(|step| step.name == origin_name);
        let is_moved = step.is_some_and(|step| !step.method.is_blocked())
            || copy.is_some_and(|copy| is_cut_over(origin, copy));
        // Both instances of such an origin go on storing messages, under different sequences.
        let diverges = origin.grows_by_itself() && origin.config.mirror.is_none();
        if diverges {
            Some(blocked(
                format!("it copies {origin_name}, which stores messages even after its cut-over"),
                format!("pass --skip {name}, and create it on the target afterwards"),
            ))
        } else if !is_moved {
            Some(blocked(
                format!("it copies {origin_name}, which does not move before it"),
                format!("migrate {origin_name} too, or pass --skip {name}"),
            ))
        } else {
            None
        }
    })
}

fn why_not_live(
    stream: &StreamInfo,
    survey: &Survey,
    choices: &Choices,
    is_mirrored: bool,
) -> Option<String> {
    let is_interest = stream.config.retention == Retention::Interest;
    // One for the verification, and one for the mirror.
    let consumers = stream.state.consumer_count as u64 + if is_mirrored { 1 } else { 2 };
    let reasons = [
        (
            stream.config.retention == Retention::WorkQueue,
            "a mirror would consume the work queue",
        ),
        (
            stream.config.allow_msg_counter,
            "counters cannot be mirrored",
        ),
        (
            stream.config.allow_msg_schedules,
            "a mirror does not run schedules",
        ),
        (stream.config.sealed, "it is sealed"),
        (
            stream.has_origins(),
            "it has a mirror or sources of its own",
        ),
        (
            is_interest && survey.source.version < INTEREST_MIRROR_VERSION,
            "a mirror of an interest stream needs nats-server 2.14",
        ),
        (
            is_interest && survey.source.consumers_of(stream).is_empty(),
            "a mirror would consume an interest stream without consumers",
        ),
        (
            client::limit(stream.config.max_consumers).is_some_and(|limit| consumers > limit),
            "max_consumers allows no consumer for the copy",
        ),
        (
            stream.config.consumer_limits.max_ack_pending > 0,
            "consumer_limits.max_ack_pending allows no consumer for a mirror",
        ),
        (
            client::limit(stream.config.consumer_limits.inactive_threshold_ns)
                .is_some_and(|ns| (1..MIRROR_INACTIVE_NS).contains(&ns)),
            "consumer_limits.inactive_threshold allows no consumer for a mirror",
        ),
        (choices.offline, "--offline was given"),
        (
            choices.by_backup.iter().any(|name| name == stream.name()),
            "--backup was given",
        ),
    ];
    if let Some((_, reason)) = reasons.into_iter().find(|(applies, _)| *applies) {
        return Some(reason.to_owned());
    }
    let mut consumers = survey.source.consumers_of(stream).iter();
    consumers
        .find_map(|consumer| why_consumer_not_live(stream, consumer, survey, choices, is_mirrored))
}

fn why_consumer_not_live(
    stream: &StreamInfo,
    consumer: &ConsumerInfo,
    survey: &Survey,
    choices: &Choices,
    is_mirrored: bool,
) -> Option<String> {
    let name = &consumer.name;
    let key = (stream.name().to_owned(), name.clone());
    // One slow job must not discard a mirror. The cut-over waits for it, or stops.
    let is_stuck = !is_mirrored && survey.source.stuck.contains(&key);
    // The same holds for a job that is being retried.
    let is_retrying = is_mirrored && consumer.num_redelivered <= consumer.num_ack_pending;
    let is_limited =
        stream.config.retention == Retention::Interest && consumer.config.max_deliver > 0;
    if !consumer.can_be_reset() && !choices.rewrite_consumers {
        let policy = consumer.deliver_policy();
        Some(format!(
            "consumer {name} has deliver policy {policy}, whose position cannot be set (see --rewrite-consumers)"
        ))
    } else if consumer.is_scheduled() && !choices.rewrite_consumers {
        Some(format!(
            "consumer {name} has a position for each key or tenant, which only a backup keeps (see --rewrite-consumers)"
        ))
    } else if is_limited || survey.source.exhausted.contains(&key) && !is_retrying {
        Some(describe_exhausted(consumer))
    } else if let Some(reason) = describe_waiting_letters(consumer).filter(|_| !is_mirrored) {
        Some(reason)
    } else if consumer.config.opt_start_time > Some(stream.state.last_ts)
        && consumer.num_pending + consumer.num_ack_pending > 0
    {
        Some(format!(
            "consumer {name} has messages from before its start time, which only a backup keeps"
        ))
    } else if is_stuck && !choices.accepts_repeats_of(consumer) {
        Some(format!(
            "{} (see --accept-repeats)",
            describe_repeats(consumer)
        ))
    } else if consumer.config.is_push() && stream.captures(&consumer.config.deliver_subject) {
        Some(format!(
            "consumer {name} delivers to a subject of its stream, which no new consumer may"
        ))
    } else {
        None
    }
}

fn notes(stream: &StreamInfo, method: &Method, survey: &Survey) -> Vec<String> {
    match method {
        Method::Live | Method::Backup(_) => notes_before(stream, method, survey),
        Method::Done => notes_when_done(stream, survey),
        _ => Vec::new(),
    }
}

fn notes_when_done(stream: &StreamInfo, survey: &Survey) -> Vec<String> {
    let clients = match survey.source.redirects.get(stream.name()) {
        None => "clients of the source can still read outdated messages: add the mappings",
        Some(Redirect::Incomplete) => "the source lacks some of its mappings",
        Some(Redirect::Stopped) => {
            "mappings verified: clients of the source get errors, as the link or the target's mappings are missing"
        }
        Some(Redirect::Forwarded) => "mappings verified: clients of the source reach the target",
    };
    let mut notes = vec![clients.to_owned()];
    notes.extend(leftovers(stream, survey));
    notes
}

/// A note for a moved stream whose configuration still has additions of the migration.
fn leftovers(stream: &StreamInfo, survey: &Survey) -> Option<String> {
    let copy = survey.target.stream(stream.name())?;
    let differs = !config::changed_starts(stream, copy).is_empty();
    (differs && !copy.config.sealed)
        .then(|| "its configuration differs from the original: run with --cut-over".to_owned())
}

/// What the user should know before the cut-over.
fn notes_before(stream: &StreamInfo, method: &Method, survey: &Survey) -> Vec<String> {
    let mut notes = Vec::new();
    let mut note = |applies: bool, text: &str| notes.extend(applies.then(|| text.to_owned()));
    note(
        config::is_fenced(stream),
        "an interrupted cut-over has stopped its publishes: run with --cut-over or --undo",
    );
    note(
        stream.name().starts_with("KV_") || stream.name().starts_with("OBJ_"),
        "after the cut-over, its clients need the target's address or the mappings that are printed then",
    );
    let is_active = |consumer: &ConsumerInfo| consumer.num_waiting > 0 || consumer.push_bound;
    note(
        survey.source.version < PAUSE_VERSION
            && survey.source.consumers_of(stream).iter().any(is_active),
        "nats-server 2.10 cannot pause consumers: stop its workers first, or they will get messages twice",
    );
    let is_owner = |key: &String| key == keys::OWNER || key.starts_with("io.nats.nack");
    note(
        stream.config.metadata.keys().any(is_owner),
        "an operator manages it: stop that first, or it will keep trying to give the subjects back to the source",
    );
    note(
        stream
            .config
            .placement
            .iter()
            .any(|it| *it != Placement::default()),
        "its placement is dropped",
    );
    note(
        stream.has_external_origin(),
        "the target must reach its external origins under the same API prefixes",
    );
    note(
        !stream.config.sources.is_empty() && stream.local_origins().next().is_some(),
        "its sources get an opt_start_seq until they have a position on the target",
    );
    notes.extend(duplicates::note(stream).map(str::to_owned));
    if *method == Method::Live {
        let consumers = survey.source.consumers_of(stream).iter();
        notes.extend(
            consumers
                .filter(|it| it.finished_after_resume_seq() > 0)
                .map(describe_repeats),
        );
        let fixed = survey
            .source
            .consumers_of(stream)
            .iter()
            .filter(|consumer| !consumer.can_be_reset());
        notes.extend(fixed.map(|consumer| {
            format!(
                "consumer {} gets deliver policy by_start_sequence",
                consumer.name
            )
        }));
    }
    let consumers = survey.source.consumers_of(stream).iter();
    for consumer in consumers.filter(|consumer| consumer.wants_scheduling()) {
        let name = &consumer.name;
        notes.push(format!(
            "consumer {name} asks for per-key order, fairness or priorities: the target must be Weir"
        ));
        if *method == Method::Live && consumer.is_scheduled() {
            notes.push(format!(
                "consumer {name} restarts at its ack floor: it repeats later messages, and those of blocked keys"
            ));
        }
    }
    notes
}

#[cfg(test)]
mod tests;

impl Choices {
    /// Whether the user has agreed that the consumer repeats finished messages.
    pub(crate) fn accepts_repeats_of(&self, consumer: &ConsumerInfo) -> bool {
        self.accept_repeats || self.rewrite_consumers && consumer.is_scheduled()
    }
}

/// A mirror does not get the expired or redriven messages that wait to become dead letters.
pub(crate) fn describe_waiting_letters(consumer: &ConsumerInfo) -> Option<String> {
    let name = &consumer.name;
    let count = consumer.dead_letter.as_ref()?.pending;
    (count > 0).then(|| {
        format!("consumer {name} has {count} waiting dead letters, which only a backup keeps")
    })
}

pub(crate) fn describe_repeats(consumer: &ConsumerInfo) -> String {
    let (name, count) = (&consumer.name, consumer.finished_after_resume_seq());
    format!("consumer {name} would repeat up to {count} finished messages in a live move")
}

pub(crate) fn describe_exhausted(consumer: &ConsumerInfo) -> String {
    let name = &consumer.name;
    format!(
        "consumer {name} may have messages that reached a max_deliver, which only a backup keeps"
    )
}
