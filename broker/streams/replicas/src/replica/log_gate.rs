//! Holds back a stream's messages while the write-ahead log grows faster than checkpoints can free it.
//!
//! All streams share the log. Each may still append a little meanwhile, so only those that fill it have to wait.

use std::time::Duration;

use jetstream::command::{Action, Restore};
use tokio::time::Instant;

/// The bytes that a stream may append while the log is ahead of the checkpoints. The last command may overshoot.
const QUOTA_BYTES: usize = 1 << 20;

#[derive(Default)]
pub(super) struct LogGate {
    /// The bytes appended since the log got ahead of the checkpoints.
    spent_bytes: usize,
    /// When a command was last held back, unless one has passed since.
    held_at: Option<Instant>,
}

impl LogGate {
    /// Whether the gate applies to an action. Only commands that store messages are large, and the others must pass
    /// because they free space.
    pub(super) fn applies_to(action: &Action) -> bool {
        matches!(
            action,
            Action::PublishBatch(_)
                | Action::ObjectBatch(_)
                | Action::FastBatch { .. }
                | Action::AtomicBatch { .. }
                | Action::Transact(_)
                | Action::TransactPart(_)
                | Action::Copy(_)
                | Action::Restore(Restore::Messages(_))
                | Action::StoreDeadLetters(_)
        )
    }

    /// Returns `None` if a command may pass. Otherwise returns the time since the previous attempt, which the command
    /// spent waiting.
    pub(super) fn hold(&mut self, is_log_ahead: bool) -> Option<Duration> {
        if !is_log_ahead {
            *self = LogGate::default();
        }
        (self.spent_bytes >= QUOTA_BYTES).then(|| {
            let now = Instant::now();
            now - self.held_at.replace(now).unwrap_or(now)
        })
    }

    pub(super) fn spend(&mut self, bytes: usize) {
        self.spent_bytes += bytes;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_stream_that_has_spent_its_quota_waits_for_checkpoints() {
        let (mut gate, second) = (LogGate::default(), Duration::from_secs(1));
        gate.spend(QUOTA_BYTES - 1);
        assert_eq!(gate.hold(true), None);
        gate.spend(1);
        assert_eq!(gate.hold(true), Some(Duration::ZERO));
        tokio::time::advance(second).await;
        assert_eq!(gate.hold(true), Some(second));
        assert_eq!([gate.hold(false), gate.hold(true)], [None; 2]);
    }
}
