//! Records the gaps and [`Mark`]s of mirrors and sources. A gap is a range that an origin removed before it was copied.
//!
//! Both are stored in the position table, so they survive checkpoints and moves. A gap entry without missing sequences
//! means that gap detection has started. From then on, the position also covers the sequences that the copy has
//! skipped.

use super::StreamMachine;
use super::copy::Position;
use crate::api::source::Gap;
use crate::command::{Mark, OriginNote};
use crate::config::StreamConfig;

/// The key prefixes in the position table. They cannot clash with a source's key, because no stream name begins with `>`.
pub(super) const GAP_PREFIX: &str = ">";
pub(super) const MARK_PREFIX: &str = ">>";
/// The prefix of the entry that holds the last [`OriginNote::Lost`], so that a repeated note counts only once.
const LOST_PREFIX: &str = ">>>";
/// An update that gives this metadata key a new value clears the stream's gaps.
const CLEAR_KEY: &str = "weir.clear-gaps";

impl StreamMachine {
    /// The sequences that the mirror or source with this key has missed since its gaps were last cleared.
    pub fn gap(&self, source: &str) -> Option<Gap> {
        let entry = self.copied.get(&key(source))?;
        let (first, last) = entry.identity.split_once(' ')?;
        Some(Gap {
            first_seq: first.parse().ok()?,
            last_seq: last.parse().ok()?,
            missing: entry.seq,
        })
    }

    /// Whether gap detection has started for this origin.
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

    /// Adds the sequences in `after + 1..=up_to` to the source's gap. An empty range only records that gap detection
    /// has started.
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

    /// Applies the new configuration `next`. Clears the gaps if `CLEAR_KEY` has a new value, and drops the gaps and
    /// marks of origins that were removed.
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
