//! The gaps of mirrors and sources: sequences that an origin removed before they were copied.
//!
//! They are kept among the positions, so they follow the stream through checkpoints and moves. An entry without missing
//! sequences says that the copy watches its origin: from then on its position covers all that it has passed over.

use super::StreamMachine;
use super::copy::Position;
use crate::api::source::Gap;
use crate::config::StreamConfig;

/// No stream name begins with it.
pub(super) const GAP_PREFIX: &str = ">";
/// An update that gives this metadata key a new value clears the stream's gaps.
const CLEAR_KEY: &str = "weir.clear-gaps";

impl StreamMachine {
    /// What the mirror or source with this key has missed since its gaps were cleared.
    pub fn gap(&self, source: &str) -> Option<Gap> {
        let entry = self.copied.get(&key(source))?;
        let (first, last) = entry.identity.split_once(' ')?;
        Some(Gap {
            first_seq: first.parse().ok()?,
            last_seq: last.parse().ok()?,
            missing: entry.seq,
        })
    }

    /// Whether a leader has begun to watch this origin for gaps.
    pub fn is_watching(&self, source: &str) -> bool {
        self.copied.contains_key(&key(source))
    }

    /// Adds the sequences in `after + 1..=up_to`, which may be none.
    pub(super) fn record_gap(&mut self, source: &str, after: u64, up_to: u64) {
        let earlier = self.gap(source);
        let entry = self.copied.entry(key(source)).or_default();
        if up_to <= after {
            return;
        }
        let (first, last) = match earlier {
            Some(gap) => (gap.first_seq.min(after + 1), gap.last_seq.max(up_to)),
            None => (after + 1, up_to),
        };
        entry.seq = entry.seq.saturating_add(up_to - after);
        entry.identity = format!("{first} {last}");
    }

    /// Clears the gaps if `next` asks for that, and forgets those of origins that it does not name.
    pub(super) fn update_gaps(&mut self, next: &StreamConfig) {
        let asked = next.metadata.get(CLEAR_KEY);
        let clears = asked.is_some() && asked != self.config.metadata.get(CLEAR_KEY);
        let origins = next.mirror.iter().chain(&next.sources);
        let kept: std::collections::BTreeSet<String> = origins.map(|it| it.key()).collect();
        self.copied.retain(|key, entry| {
            let Some(source) = key.strip_prefix(GAP_PREFIX) else {
                return true;
            };
            if clears {
                *entry = Position::default();
            }
            kept.contains(source)
        });
    }
}

fn key(source: &str) -> String {
    format!("{GAP_PREFIX}{source}")
}
