//! How many batches publishers may leave open, on one stream and on this server.

use std::sync::Arc;
use std::time::Duration;

use budget::{Lease, Slots};
use jetstream::command::{BatchBounds, MAX_ATOMIC_MESSAGES};
use parking_lot::RwLock;

/// Limits on open batches. They apply to atomic and to fast batches separately.
#[derive(Debug, Clone, Default)]
pub struct BatchLimits {
    /// The limit on one stream's batches. `None` means 50 atomic and 1000 fast ones.
    pub per_stream: Option<u64>,
    /// The limit on this server's batches. `None` means 1000 atomic and 50 000 fast ones.
    pub total: Option<u64>,
    /// The limit on the messages of an atomic batch. `None` means 1000.
    pub messages: Option<u64>,
    /// A batch that is idle for this long is abandoned; `None` means ten seconds.
    pub idle: Option<Duration>,
}

const IDLE: Duration = Duration::from_secs(10);
const MESSAGES: u64 = 1000;
const ATOMIC_PER_STREAM: u64 = 50;
const ATOMIC_TOTAL: u64 = 1000;
const FAST_PER_STREAM: u64 = 1000;
const FAST_TOTAL: u64 = 50_000;

/// The open batches on this server.
#[derive(Debug, Default)]
pub struct Batches {
    limits: Arc<RwLock<BatchLimits>>,
    atomic: Slots,
    fast: Slots,
}

impl Batches {
    pub fn new(limits: BatchLimits) -> Self {
        Batches {
            limits: Arc::new(RwLock::new(limits)),
            ..Batches::default()
        }
    }

    /// Changes the limits. Open batches continue.
    pub fn set_limits(&self, limits: BatchLimits) {
        *self.limits.write() = limits;
    }

    /// Creates the counter of one stream's open atomic batches.
    pub(crate) fn atomic(&self, account: &str) -> OpenBatches {
        self.open(&self.atomic, account, ATOMIC_PER_STREAM, ATOMIC_TOTAL)
    }

    /// Creates the counter of one stream's open fast batches.
    pub(crate) fn fast(&self, account: &str) -> OpenBatches {
        self.open(&self.fast, account, FAST_PER_STREAM, FAST_TOTAL)
    }

    /// The maximum number of messages in an atomic batch.
    pub(crate) fn messages_max(&self) -> usize {
        let messages = self.limits.read().messages.unwrap_or(MESSAGES);
        messages.min(MAX_ATOMIC_MESSAGES as u64) as usize
    }

    fn open(&self, all: &Slots, account: &str, per_stream: u64, total: u64) -> OpenBatches {
        OpenBatches {
            limits: self.limits.clone(),
            own: all.lease(account),
            per_stream,
            total,
        }
    }
}

/// Counts one stream's open batches towards the server's total, until it is dropped.
#[derive(Debug)]
pub(crate) struct OpenBatches {
    limits: Arc<RwLock<BatchLimits>>,
    own: Lease,
    /// The default limits, used if none are configured.
    per_stream: u64,
    total: u64,
}

impl OpenBatches {
    /// Sets the stream's current number of open batches.
    pub(crate) fn set(&self, count: usize) {
        self.own.set(count as u64);
    }

    /// The current limits on the stream's batches.
    pub(crate) fn bounds(&self) -> BatchBounds {
        let limits = self.limits.read();
        let per_stream = limits.per_stream.unwrap_or(self.per_stream);
        let total = limits.total.unwrap_or(self.total);
        let idle = limits.idle.unwrap_or(IDLE);
        BatchBounds {
            count: per_stream.min(self.own.max(total)),
            idle_ns: i64::try_from(idle.as_nanos()).unwrap_or(i64::MAX),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stream_may_have_what_the_others_leave() {
        let batches = Batches::new(BatchLimits {
            per_stream: Some(5),
            total: Some(8),
            ..BatchLimits::default()
        });
        let (one, other) = (batches.fast("A"), batches.fast("A"));
        assert_eq!(one.bounds().count, 5);
        other.set(4);
        other.set(5);
        one.set(2);
        assert_eq!((one.bounds().count, other.bounds().count), (2, 5));
        drop(other);
        assert_eq!(one.bounds().count, 5);
        assert_eq!(Batches::default().atomic("A").bounds().count, 50);
        assert_eq!(one.bounds().idle_ns, 10_000_000_000);
        batches.set_limits(BatchLimits::default());
        assert_eq!(one.bounds().count, 1000);
    }

    #[test]
    fn an_account_leaves_batches_to_the_others() {
        let batches = Batches::default();
        let streams = Vec::from_iter((0..30).map(|_| batches.atomic("A")));
        for stream in &streams {
            stream.set(stream.bounds().count as usize);
        }
        assert_eq!(batches.atomic("A").bounds().count, 0);
        assert_eq!(batches.atomic("B").bounds().count, 50);
    }
}
