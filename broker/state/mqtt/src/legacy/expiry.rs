//! Frees the expired messages of sessions that do not read their queues.

use super::state::SessionKey;
use super::{ENTRY_BYTES, Store};

/// A sweep pauses until the next tick once it has visited this many sessions and entries.
const TICK_STEPS: usize = 20_000;
/// About what an entry takes in the journal.
const JOURNALED_ENTRY_BYTES: usize = 8;

#[derive(Default)]
pub(super) struct Sweep {
    /// When the next one begins.
    due_ms: Option<u64>,
    /// The last session that the current one has visited.
    cursor: Option<SessionKey>,
}

impl Sweep {
    pub fn schedule(&mut self, expires_ms: Option<u64>) {
        if let Some(at) = expires_ms {
            self.due_ms = Some(self.due_ms.map_or(at, |due| due.min(at)));
        }
    }

    pub fn is_idle(&self) -> bool {
        self.due_ms.is_none() && self.cursor.is_none()
    }
}

impl Store {
    pub(super) fn sweep_queues(&mut self) {
        if self.sweep.cursor.is_none() {
            self.sweep.cursor = self
                .sweep
                .due_ms
                .take_if(|at| *at <= self.now_ms)
                .map(|_| 0);
        }
        let mut steps = 0;
        while steps < TICK_STEPS
            && !self.is_round_full()
            && let Some(last) = self.sweep.cursor.take()
            && let Some((key, session)) = self.state.sessions.after(last)
        {
            self.sweep.cursor = Some(key);
            steps += 1 + session.queue.len();
            let mut expired_bytes = 0;
            for entry in &session.queue {
                match self.state.messages.get(&entry.message) {
                    Some(it) if !it.is_expired(self.now_ms) => self.sweep.schedule(it.expires_ms),
                    _ => expired_bytes += ENTRY_BYTES + entry.size as usize + entry.share_bytes(),
                }
            }
            // Wait until the removal frees more than it writes.
            let text_bytes = session.filter_bytes + session.share_bytes;
            if expired_bytes > session.queue.len() * JOURNALED_ENTRY_BYTES + text_bytes {
                self.drop_expired(key);
            }
        }
    }

    /// Journals the whole session.
    pub(super) fn drop_expired(&mut self, key: SessionKey) {
        for entry in self.withdraw(key, Store::is_expired) {
            self.stats.expired_messages += 1;
            self.discard(&entry);
        }
    }
}
