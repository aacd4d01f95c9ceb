//! Distinguishes a pause that a resource specified from one that a person requested on the server. Pure.

use jetstream_api::keys::APPLIED;
use k8s_openapi::jiff::Timestamp;

use super::{CONSUMER_FIELDS, Config};

pub(super) const FIELD: &str = "pause_until";

fn deadline(config: &Config) -> Option<Timestamp> {
    config.get(FIELD)?.as_str()?.parse().ok()
}

fn applied_deadline(observed: &Config) -> Option<Timestamp> {
    let (_, until) = observed.label(APPLIED)?.split_once(' ')?;
    until.parse().ok()
}

/// Whether the operator applied this deadline last. Release 0.4.0 recorded it only in the hash of the configuration.
fn was_applied(until: Timestamp, desired: &Config, observed: &Config) -> bool {
    let mut paused = desired.clone();
    paused.set(FIELD, until.to_string());
    applied_deadline(observed) == Some(until)
        || observed.applied() == Some(paused.hash(CONSUMER_FIELDS).as_str())
}

/// The end of a pause that was requested on the server, and that outlasts the spec's. A new `pauseUntil` replaces it.
pub(crate) fn manual(desired: &Config, observed: &Config) -> Option<Timestamp> {
    let until = deadline(observed)?;
    let is_manual = match deadline(desired) {
        Some(specified) => until > specified && was_applied(specified, desired, observed),
        None => !was_applied(until, desired, observed),
    };
    is_manual.then_some(until)
}

/// The deadline that an update records in [`APPLIED`]. It outlasts the update that precedes a resume, in case the resume fails.
pub(super) fn to_record(desired: &Config, observed: Option<&Config>) -> Option<Timestamp> {
    deadline(desired).or_else(|| {
        let observed = observed?;
        deadline(observed).filter(|until| was_applied(*until, desired, observed))
    })
}
