//! Divides a long purge into commands of bounded size, between which the stream takes writes.

use messages::Filters;

use super::StreamMachine;
use crate::command::Purge;

/// Removing a message costs about as much as visiting this many subjects.
const SUBJECTS_PER_REMOVAL: u64 = 16;

impl StreamMachine {
    /// A purge of the oldest `messages_max` messages that `purge` would remove. `None` if it removes no more than that, or
    /// drops whole segments.
    pub fn purge_step(&self, purge: &Purge, mut messages_max: u64) -> Option<Purge> {
        let state = self.store.state();
        let filters = match &purge.filter[..] {
            b"" | b">" => Filters::everything(),
            filter if subject::is_valid_subscribe(filter) => Filters::one(purge.filter.clone()),
            _ => return None,
        };
        let end_seq = match purge.upto_seq {
            0 => u64::MAX,
            seq => seq,
        };
        if filters.is_everything() && purge.keep == 0 && end_seq > state.last_seq {
            return None;
        }
        if !filters.is_everything() && !subject::is_literal(&purge.filter) {
            // Each step may have to visit all subjects to find its first message.
            messages_max = messages_max.max(state.num_subjects / SUBJECTS_PER_REMOVAL);
        }
        let is_short = |messages: u64| messages.saturating_sub(purge.keep) <= messages_max;
        if is_short(state.messages) || is_short(self.store.count_matching(&filters, 0)) {
            return None;
        }
        let next = |seq| self.store.next_matching(&filters, seq);
        let upto_seq = std::iter::successors(next(0), |seq| next(seq + 1))
            .take_while(|seq| *seq < end_seq)
            .nth(messages_max as usize)?;
        Some(Purge {
            filter: purge.filter.clone(),
            upto_seq,
            keep: 0,
        })
    }
}
