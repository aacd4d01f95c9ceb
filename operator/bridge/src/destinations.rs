//! Enforces `--allow-destination`.

use anyhow::{Result, ensure};
use bridge_spec::Destination;

/// Patterns; none means no restriction.
#[derive(Clone)]
pub struct AllowedDestinations(pub Vec<String>);

impl AllowedDestinations {
    pub fn check(&self, destination: &Destination) -> Result<()> {
        ensure!(
            self.0.is_empty() || self.0.iter().any(|pattern| destination.matches(pattern)),
            "{destination} is not an allowed destination; allowed are {}",
            self.0.join(", ")
        );
        Ok(())
    }
}
