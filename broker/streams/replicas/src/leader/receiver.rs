//! Makes the replies to a get wait until their receiver, and the memory for backlogs, can take them.
//!
//! The size of a reply is known only once it has been read. So a get reads first, asks [`Receiver::admit`], and sends
//! without an await in between. If it has to wait, it keeps the reply only while memory is plentiful, and otherwise reads
//! it again.
//!
//! For a receiver on another server, the other servers are probed: in the background while the last answer was good, and
//! otherwise before the reply is sent.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use budget::{Holding, Purpose};
use tokio::sync::OwnedSemaphorePermit;

use super::pacing::{self, PROBE_BYTES};
use crate::memory::readers::{Line, Place, WINDOW_BYTES};
use crate::replica::Replica;

/// A response up to this size never waits.
pub const SMALL_REPLY_BYTES: usize = 4 << 10;
/// A smaller response to another server does not wait either, because a probe would cost more than it does.
const REMOTE_REPLY_BYTES_MIN: usize = 64 << 10;
/// A waiting get keeps its reply only while the account's queues hold less than the free memory divided by this.
const FREE_PER_KEPT: u64 = 16;
/// The memory of a waiting get, without its reply.
const WAITING_BYTES: u64 = 2 << 10;

/// The subscribers of one get's reply subject.
pub struct Receiver {
    replica: Arc<Replica>,
    line: Arc<Line>,
    subject: String,
    /// The bytes of the response that have been admitted.
    sent_bytes: usize,
    /// `sent_bytes` when the last probe began.
    probed_bytes: Option<usize>,
    /// The answer to the latest probe for this subject.
    is_congested: Arc<AtomicBool>,
    /// Present from a good answer until the reply that waited for it is sent.
    clearance: Option<OwnedSemaphorePermit>,
    /// Its rank in the line, from its first wait on.
    number: Option<u64>,
    waiting: Option<Waiting>,
}

struct Waiting {
    place: Place,
    bytes: usize,
    memory: Holding,
}

/// What a get does with the reply that it has read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Admission {
    Send,
    /// It keeps the reply, [waits](Receiver::wait), and asks again.
    Keep,
    /// It drops the reply, [waits](Receiver::wait), and reads it again.
    Drop,
}

impl Receiver {
    pub(super) fn new(replica: &Arc<Replica>, line: &Arc<Line>, subject: &[u8]) -> Receiver {
        Receiver {
            replica: replica.clone(),
            line: line.clone(),
            subject: String::from_utf8_lossy(subject).into_owned(),
            sent_bytes: 0,
            probed_bytes: None,
            is_congested: Arc::default(),
            clearance: None,
            number: None,
            waiting: None,
        }
    }

    /// Decides about the next `bytes` of the response.
    pub fn admit(&mut self, bytes: usize) -> Admission {
        if self.clearance.take().is_some() || self.takes(bytes) {
            self.sent_bytes += bytes;
            self.waiting = None;
            return Admission::Send;
        }
        let share = self.replica.memory_share();
        let number = *self.number.get_or_insert_with(|| self.line.next_number());
        let waiting = self.waiting.get_or_insert_with(|| Waiting {
            place: self.line.join(number),
            bytes,
            memory: share.holding(Purpose::Queues),
        });
        waiting.bytes = bytes;
        waiting.memory.set(WAITING_BYTES);
        if share.used(Purpose::Queues) + bytes as u64 > share.pool().free() / FREE_PER_KEPT {
            return Admission::Drop;
        }
        waiting.memory.add(bytes as u64);
        Admission::Keep
    }

    fn takes(&mut self, bytes: usize) -> bool {
        let total_bytes = self.sent_bytes + bytes;
        if total_bytes <= SMALL_REPLY_BYTES {
            return true;
        }
        let backlog = self.backlog();
        match backlog.is_remote {
            false => !backlog.is_congested,
            true if total_bytes < REMOTE_REPLY_BYTES_MIN => true,
            true => !backlog.is_congested && self.fits_window(bytes),
        }
    }

    /// Whether a reply may go to another server before that has answered a probe. Begins one if it is due.
    fn fits_window(&mut self, bytes: usize) -> bool {
        if self.line.is_congested.load(Relaxed) || self.is_congested.load(Relaxed) {
            return false;
        }
        let unprobed_bytes = self.line.unprobed_bytes.load(Relaxed) + bytes;
        // The first probe also makes the other server count the receiver's backlog.
        let is_recent = |probed_bytes| self.sent_bytes - probed_bytes < PROBE_BYTES;
        if unprobed_bytes < PROBE_BYTES && self.probed_bytes.is_some_and(is_recent) {
            self.line.unprobed_bytes.fetch_add(bytes, Relaxed);
            return true;
        }
        let window = self.line.window.clone();
        let Ok(permit) = window.try_acquire_many_owned(permits(unprobed_bytes)) else {
            return false;
        };
        self.line.unprobed_bytes.store(0, Relaxed);
        let probe = self.probe();
        tokio::spawn(async move {
            probe.await;
            drop(permit);
        });
        true
    }

    /// Waits until the reply that was not admitted is likely to be, or the replica has ended. The wait counts as the
    /// account's backpressure.
    pub async fn wait(&mut self) {
        let since = tokio::time::Instant::now();
        while let Some(bytes) = self.waiting.as_ref().map(|it| it.bytes)
            && !self.replica.has_ended()
            && !self.poll(bytes).await
        {
            if let Some(waiting) = &self.waiting {
                waiting.place.pause().await;
            }
        }
        self.replica.memory_share().add_paused(since.elapsed());
    }

    async fn poll(&mut self, bytes: usize) -> bool {
        let backlog = self.backlog();
        if backlog.is_congested || !backlog.is_remote {
            return !backlog.is_congested;
        }
        let window = self.line.window.clone();
        let permit = window.acquire_many_owned(permits(bytes)).await;
        // The link may have filled meanwhile.
        if self.backlog().is_congested || self.probe().await {
            return false;
        }
        self.clearance = permit.ok();
        true
    }

    fn backlog(&self) -> crate::bus::Backlog {
        let account = self.replica.memory_share().account();
        self.replica.env.bus.reply_backlog(account, &self.subject)
    }

    /// Asks the other servers whether the receiver is congested, and records the answer.
    fn probe(&mut self) -> impl Future<Output = bool> + Send + use<> {
        self.probed_bytes = Some(self.sent_bytes);
        let account = self.replica.memory_share().account();
        let answer = pacing::probe(&self.replica.env, account, &self.subject, true);
        let line = self.line.clone();
        let own = self.is_congested.clone();
        async move {
            let is_congested = answer.await;
            line.is_congested.store(is_congested, Relaxed);
            own.store(is_congested, Relaxed);
            is_congested
        }
    }
}

fn permits(bytes: usize) -> u32 {
    bytes.min(WINDOW_BYTES) as u32
}
