//! Keeps many messages from reaching `max_age` in one command.
//!
//! A command first removes everything that has expired, so that no rule sees such a message. Its work can therefore be
//! limited only by how far the leader moves the cutoff from one command to the next.

use messages::Filters;

use super::StreamMachine;
use super::purge_steps::SUBJECTS_PER_REMOVAL;
use crate::config::StreamConfig;

impl StreamMachine {
    /// The stream time until which at most `messages_max` messages reach `max_age`. `None` if the stream has no more than
    /// that to expire.
    pub fn age_backlog_ns(&self, messages_max: u64) -> Option<i64> {
        if self.config.max_age_ns == 0 || self.store.state().messages <= messages_max {
            return None;
        }
        let everything = Filters::everything();
        let oldest_seq = self.store.next_matching(&everything, self.aged_below)?;
        let seq = self
            .store
            .next_matching(&everything, oldest_seq.saturating_add(messages_max))?;
        Some(self.stored_ns(seq)?.saturating_add(self.config.max_age_ns))
    }

    /// The present configuration with a `max_age` that is closer to that of `target`, and that expires about
    /// `messages_max` messages at `now_ns`. `None` if `target` expires no more than that, or drops whole segments.
    pub fn age_step(
        &self,
        target: &StreamConfig,
        now_ns: i64,
        mut messages_max: u64,
    ) -> Option<StreamConfig> {
        let present = &self.config;
        let is_lower = |max_age_ns: i64| present.max_age_ns == 0 || max_age_ns < present.max_age_ns;
        // These settings decide which messages expire, and what they leave behind.
        let expires_alike = present.allow_msg_ttl == target.allow_msg_ttl
            && present.subject_delete_marker_ttl_ns == target.subject_delete_marker_ttl_ns;
        if target.max_age_ns == 0 || !is_lower(target.max_age_ns) || !expires_alike {
            return None;
        }
        let everything = Filters::everything();
        let age_ns = |seq: u64| Some(now_ns.saturating_sub(self.stored_ns(seq)?));
        let newest_seq = self
            .store
            .last_matching(&everything, self.store.last_seq())?;
        let removes_in_bulk = self.ttls.len() == 0 && present.subject_delete_marker_ttl_ns == 0;
        if removes_in_bulk && age_ns(newest_seq)? >= target.max_age_ns {
            return None;
        }
        if self.subject_limit_to_check().is_some() {
            // Each update visits all subjects.
            messages_max = messages_max.max(self.store.state().num_subjects / SUBJECTS_PER_REMOVAL);
        }
        let next = |seq| self.store.next_matching(&everything, seq);
        let last_seq = std::iter::successors(next(self.aged_below), |seq| next(seq + 1))
            .nth(messages_max.saturating_sub(1) as usize)?;
        let max_age_ns = age_ns(last_seq)?;
        (max_age_ns > target.max_age_ns && is_lower(max_age_ns)).then(|| StreamConfig {
            max_age_ns,
            // A valid window is no longer than `max_age`.
            duplicate_window_ns: target.duplicate_window_ns,
            ..present.clone()
        })
    }

    /// The stream time at which a message was stored; `None` if that cannot be read.
    fn stored_ns(&self, seq: u64) -> Option<i64> {
        let time_ns = self.store.time_of(seq).ok()??;
        Some(self.timeline.stored_at(seq, time_ns))
    }
}
