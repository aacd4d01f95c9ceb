//! Invariants that the state machines check with every command, in constant time.
//!
//! A violation is a bug, and takes the replica out of service. So a check must hold for every state that a backup, a
//! released version or corruption can produce. Two obvious checks are therefore omitted, because a consumer may be
//! ahead of its stream, and the byte count of a stream with corrupt messages is an estimate.

/// An invariant that does not hold, with the values that show it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invariant violated: {0}")]
pub struct Violation(String);

impl Violation {
    pub(crate) fn of_consumer(self, name: &str) -> Violation {
        Violation(format!("consumer {name:?}: {}", self.0))
    }

    /// Fails with the first rule that does not hold.
    pub(crate) fn check<const N: usize>(
        rules: [(bool, &str); N],
        values: impl FnOnce() -> String,
    ) -> Result<(), Violation> {
        match rules.iter().find(|(holds, _)| !holds) {
            Some((_, rule)) => Err(Violation(format!("{rule} ({})", values()))),
            None => Ok(()),
        }
    }
}
