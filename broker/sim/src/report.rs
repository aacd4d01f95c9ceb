//! The outcome of a run.

use crate::trace::Counts;

/// How a run ended.
#[derive(Debug, Default)]
pub struct Report {
    pub seed: u64,
    /// Equal for equal runs.
    pub trace_hash: u64,
    pub events: u64,
    /// Publishes and puts that were acknowledged.
    pub acked: usize,
    /// Acknowledgements of the consumer that were confirmed.
    pub confirmed: usize,
    /// Reads through the leader that were answered.
    pub visits: usize,
    /// Objects that were stored in the archive, or in the busiest one.
    pub archived: usize,
    /// Holes punched into WAL segments that streams have borrowed from.
    pub holes: u64,
    pub counts: Counts,
    /// Promises that were broken.
    pub violations: Vec<String>,
    /// What happened, for the reader of a failure.
    pub lines: Vec<String>,
}

impl Report {
    /// Fails with everything a person needs to look into it.
    pub fn expect_no_violation(&self) {
        assert!(
            self.violations.is_empty(),
            "seed {seed} broke promises:\n  {violations}\nwhat happened:\n  {lines}",
            seed = self.seed,
            violations = self.violations.join("\n  "),
            lines = self.lines.join("\n  "),
        );
    }
}
