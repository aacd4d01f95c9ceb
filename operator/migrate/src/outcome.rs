//! Failures that leave it unknown whether the target was promoted.

/// Marks a failure after which the target may have been promoted, so the source must stay fenced.
#[derive(Debug, thiserror::Error)]
#[error(
    "the source stays stopped, as the target may have taken over; run again with --cut-over or --undo"
)]
pub struct OutcomeUnknown;

pub fn unknown_unless_refused(error: anyhow::Error) -> anyhow::Error {
    match client::code(&error) {
        Some(_) => error,
        None => outcome_unknown(error),
    }
}

pub fn outcome_unknown(error: anyhow::Error) -> anyhow::Error {
    error.context(OutcomeUnknown)
}
