//! Keeps the bulk work of one account from delaying the single publishes of another.
//!
//! All accounts share the worker threads and the fsyncs of the log, so a publish waits for whatever batch is ahead of it.
//! While an account publishes [interactively](Contention::note_interactive), the others therefore work in short
//! [`Turns`]. Otherwise batches are as large as their senders make them.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// How long an account counts as interactive after such a publish. The time is short, so a rare publish costs other
/// accounts little.
const CONTENTION_TIME: Duration = Duration::from_millis(5);

/// The sizes of a stream's normal and slow turns, in small messages per worker thread, and a turn's maximum duration.
pub(crate) const TURN_MESSAGES: usize = 2;
const SLOW_TURN_MESSAGES: usize = 96;
pub const TURN_TIME: Duration = Duration::from_millis(2);
/// A message counts as one more small message for each multiple of this size.
pub(crate) const BYTES_PER_MESSAGE: usize = 4096;

/// The last two accounts that have published interactively, and when.
#[derive(Default)]
pub struct Contention(Mutex<[(String, Option<Instant>); 2]>);

impl Contention {
    /// Records that a publisher of the account waits for each acknowledgement.
    pub(crate) fn note_interactive(&self, account: &str, now: Instant) {
        let mut latest = self.0.lock();
        if latest[0].0 != account {
            latest.swap(0, 1);
            account.clone_into(&mut latest[0].0);
        }
        latest[0].1 = Some(now);
    }

    /// Whether the account must work in turns, because another account is publishing interactively.
    pub fn affects(&self, account: &str, now: Instant) -> bool {
        let is_recent = |at: Instant| now < at + CONTENTION_TIME;
        (self.0.lock().iter()).any(|(other, at)| at.is_some_and(is_recent) && other != account)
    }
}

/// Divides work into turns. The next one begins when the work of the last has finished, or its time is up.
pub struct Turns {
    size: usize,
    /// The size after a turn that did not finish in time. The disk or the network sets the latency then, and small batches
    /// would only cost throughput.
    slow_size: usize,
    duration: Duration,
    /// When the current turn ends at the latest, and the work that it may still begin.
    current: Option<(Instant, usize)>,
}

impl Turns {
    /// The sizes are multiplied by the number of worker threads, because more threads leave more time for other accounts.
    pub fn new(size: usize, slow_size: usize, duration: Duration) -> Turns {
        let workers =
            tokio::runtime::Handle::try_current().map_or(1, |it| it.metrics().num_workers());
        Turns {
            size: size * workers,
            slow_size: slow_size * workers,
            duration,
            current: None,
        }
    }

    /// The turns in which one stream stores its messages.
    pub fn of_stream() -> Turns {
        Turns::new(TURN_MESSAGES, SLOW_TURN_MESSAGES, TURN_TIME)
    }

    /// Returns the amount of work that may begin now. The error is the time until which to wait, unless the earlier
    /// work finishes first.
    pub fn allowance(&mut self, now: Instant, has_finished: bool) -> Result<usize, Instant> {
        let size = match self.current.filter(|_| !has_finished) {
            Some((end, 0)) if now < end => return Err(end),
            Some((end, left)) if now < end => return Ok(left),
            Some(_) => self.slow_size,
            None => self.size,
        };
        self.current = Some((now + self.duration, size));
        Ok(size)
    }

    pub fn spend(&mut self, work: usize) {
        if let Some((_, left)) = &mut self.current {
            *left = left.saturating_sub(work);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_recent_publish_of_another_account_is_contention() {
        let (contention, now) = (Contention::default(), Instant::now());
        contention.note_interactive("A", now);
        assert!(!contention.affects("A", now) && contention.affects("B", now));
        contention.note_interactive("B", now);
        contention.note_interactive("B", now);
        assert!(contention.affects("A", now) && contention.affects("B", now));
        assert!(!contention.affects("C", now + CONTENTION_TIME));
    }

    #[test]
    fn a_turn_ends_with_its_work_or_its_time() {
        let (second, now) = (Duration::from_secs(1), Instant::now());
        let mut turns = Turns::new(10, 160, second);
        assert_eq!(turns.allowance(now, true), Ok(10));
        turns.spend(4);
        assert_eq!(turns.allowance(now, false), Ok(6));
        turns.spend(7);
        assert_eq!(turns.allowance(now, false), Err(now + second));
        assert_eq!(turns.allowance(now, true), Ok(10));
        turns.spend(10);
        assert_eq!(turns.allowance(now + second, false), Ok(160));
    }
}
