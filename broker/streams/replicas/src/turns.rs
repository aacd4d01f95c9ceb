//! Keeps the bulk work of one account from delaying the single publishes of another.
//!
//! All accounts share the worker threads and the fsyncs of the log, so a publish waits for whatever batch is ahead of it.
//! While an account publishes [interactively](Contention::note_interactive), the others therefore work in short
//! [`Turns`]. Otherwise batches are as large as their senders make them.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use tokio::time::Instant;

/// How long an account counts as interactive after such a publish. The time is short, so a rare publish costs other
/// accounts little.
const CONTENTION_TIME: Duration = Duration::from_millis(5);

/// The sizes of a stream's normal and slow turns, in small messages per worker thread, and a turn's maximum duration.
pub(crate) const TURN_MESSAGES: usize = 2;
const SLOW_TURN_MESSAGES: usize = 96;
pub(crate) const TURN_TIME: Duration = Duration::from_millis(2);
/// A message counts as one more small message for each multiple of this size.
pub(crate) const BYTES_PER_MESSAGE: usize = 4096;

/// Until when the last two accounts that have published interactively count as such.
///
/// Times are whole milliseconds, so that a busy account rarely writes here. A race between two accounts can only
/// change the size of batches for [`CONTENTION_TIME`].
#[derive(Default)]
pub struct Contention {
    epoch: OnceLock<Instant>,
    /// The [`hash`] of the latest account.
    latest: AtomicU64,
    latest_until_ms: AtomicU64,
    previous_until_ms: AtomicU64,
}

impl Contention {
    /// Records that a publisher of the account waits for each acknowledgement.
    pub(crate) fn note_interactive(&self, account: &str, now: Instant) {
        let (account, before_ms) = (hash(account), self.latest_until_ms.load(Relaxed));
        if self.latest.load(Relaxed) != account {
            self.latest.store(account, Relaxed);
            self.previous_until_ms.store(before_ms, Relaxed);
        }
        let until_ms = self.millis(now) + CONTENTION_TIME.as_millis() as u64;
        if until_ms > before_ms {
            self.latest_until_ms.store(until_ms, Relaxed);
        }
    }

    /// Whether the account must work in turns, because another account is publishing interactively.
    pub fn affects(&self, account: &str, now: Instant) -> bool {
        let until_ms = match self.latest.load(Relaxed) == hash(account) {
            true => &self.previous_until_ms,
            false => &self.latest_until_ms,
        };
        self.millis(now) < until_ms.load(Relaxed)
    }

    fn millis(&self, now: Instant) -> u64 {
        let epoch = *self.epoch.get_or_init(|| now);
        now.saturating_duration_since(epoch).as_millis() as u64
    }
}

/// The FNV-1a hash of an account's name.
fn hash(account: &str) -> u64 {
    let add = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3);
    account.bytes().fold(0xcbf2_9ce4_8422_2325, add)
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
    pub(crate) fn of_stream() -> Turns {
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
