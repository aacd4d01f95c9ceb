//! The gaps of mirrors and sources: sequences that an origin removed before they were copied. Also their [`Mark`]s.
//!
//! They are kept among the positions, so they follow the stream through checkpoints and moves. An entry without missing
//! sequences says that the copy watches its origin: from then on its position covers all that it has passed over.

use super::StreamMachine;
use super::copy::Position;
use crate::api::source::Gap;
use crate::command::{Mark, OriginNote};
use crate::config::StreamConfig;

/// No stream name begins with it.
pub(super) const GAP_PREFIX: &str = ">";
pub(super) const MARK_PREFIX: &str = ">>";
/// The entry names the last [`OriginNote::Lost`], so that a repeated one counts once.
const LOST_PREFIX: &str = ">>>";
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

    /// The mark of the mirror or source with this key.
    pub fn origin_mark(&self, source: &str) -> Option<Mark> {
        let entry = self.copied.get(&format!("{MARK_PREFIX}{source}"))?;
        Some(Mark {
            seq: entry.seq,
            time_ns: entry.identity.parse().ok()?,
        })
    }

    pub(super) fn record_note(&mut self, source: &str, note: &OriginNote) {
        match note {
            OriginNote::Lineage(lineage) => self.set_origin_lineage(source, lineage.as_ref()),
            OriginNote::Mark(None) => {
                self.copied.remove(&format!("{MARK_PREFIX}{source}"));
            }
            OriginNote::Mark(Some(mark)) => {
                let entry = Position {
                    seq: mark.seq,
                    identity: mark.time_ns.to_string(),
                };
                self.copied.insert(format!("{MARK_PREFIX}{source}"), entry);
            }
            OriginNote::Lost {
                identity,
                after,
                up_to,
            } => {
                let entry = Position {
                    seq: *up_to,
                    identity: identity.clone(),
                };
                let last = self
                    .copied
                    .insert(format!("{LOST_PREFIX}{source}"), entry.clone());
                if last != Some(entry) {
                    self.record_gap(source, *after, *up_to);
                }
            }
        }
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

    /// Clears the gaps if `next` asks for that, and forgets the gaps and marks of origins that it does not name.
    pub(super) fn update_gaps(&mut self, next: &StreamConfig) {
        let asked = next.metadata.get(CLEAR_KEY);
        let clears = asked.is_some() && asked != self.config.metadata.get(CLEAR_KEY);
        let origins = next.mirror.iter().chain(&next.sources);
        let kept: std::collections::BTreeSet<String> = origins.map(|it| it.key()).collect();
        self.copied.retain(|key, entry| {
            let Some(source) = key.strip_prefix(GAP_PREFIX) else {
                return true;
            };
            if clears && !source.starts_with(GAP_PREFIX) {
                *entry = Position::default();
            }
            kept.contains(source.trim_start_matches(GAP_PREFIX))
        });
    }
}

fn key(source: &str) -> String {
    format!("{GAP_PREFIX}{source}")
}
