//! Counts and logs an account's refusals.

use std::time::Duration;

use super::Share;
use crate::refusal::Reason;

/// The least time between two log lines about the same limit and account.
const LOG_INTERVAL_MS: u64 = 10_000;

/// The refusals of one account for one reason. Times are those of the pool's clock.
#[derive(Debug, Default)]
pub(super) struct Count {
    total: u64,
    last_ms: u64,
    /// The total at the last log line.
    logged: u64,
    next_log_ms: u64,
}

impl Count {
    /// Returns the refusals since the last log line, if another line is due.
    fn add(&mut self, count: usize, now_ms: u64) -> Option<u64> {
        (self.total, self.last_ms) = (self.total + count as u64, now_ms);
        (now_ms >= self.next_log_ms).then(|| {
            self.next_log_ms = now_ms + LOG_INTERVAL_MS;
            self.total - std::mem::replace(&mut self.logged, self.total)
        })
    }
}

impl Share {
    /// Counts and logs operations that were refused, messages that were dropped or connections that were closed because of
    /// a limit.
    pub fn refuse(&self, reason: Reason, count: usize) {
        self.refuse_at(None, reason, count);
    }

    /// Like [`Share::refuse`], and names the affected stream in the log.
    #[cold]
    pub fn refuse_at(&self, stream: Option<&str>, reason: Reason, count: usize) {
        let (account, now_ms) = (self.account(), self.pool().now_ms());
        let add = || (self.refusals.lock().entry(reason).or_default()).add(count, now_ms);
        if let Some(count) = (count > 0).then(add).flatten() {
            let text = format!("limit reached: {}; {}", reason.cause(), reason.remedy());
            tracing::warn!(account, reason = reason.label(), count, stream, "{text}");
        }
    }

    /// The count for each reason that has occurred.
    pub fn refusals(&self) -> Vec<(Reason, u64)> {
        let all = self.refusals.lock();
        Vec::from_iter(all.iter().map(|(reason, count)| (*reason, count.total)))
    }

    /// The time since this reason last occurred.
    pub fn time_since(&self, reason: Reason) -> Option<Duration> {
        let last_ms = self.refusals.lock().get(&reason)?.last_ms;
        Some(Duration::from_millis(self.pool().now_ms() - last_ms))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_line_is_logged_for_each_interval() {
        let mut count = Count::default();
        assert_eq!(count.add(1, 0), Some(1));
        assert_eq!(count.add(5, LOG_INTERVAL_MS - 1), None);
        assert_eq!(count.add(1, LOG_INTERVAL_MS), Some(6));
    }
}
