//! Tells periodic work which replicas to visit, so that idle ones cost nothing.
//!
//! A replica is queued whenever its state is accessed ([`Tracked`]), its task runs ([`Activity::track`]), or something
//! outside its state changes ([`Activity::note_change`]). Each [`Duty`] has its own queue, which holds a replica at most once.

use std::collections::BTreeSet;
use std::future::poll_fn;
use std::ops::{Deref, DerefMut};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;

/// A kind of periodic work. Only one task may take its queue.
#[derive(Debug, Clone, Copy)]
pub enum Duty {
    Reconcile,
    CountUsage,
    CountMemory,
    ReportFull,
    RetryFull,
    Sweep,
    FollowClock,
    Repack,
    CheckCopies,
    Balance,
    Census,
    // A read also makes the following duties due, so their own visits must use `Tracked::untracked`.
    ReportPulls,
    Repair,
    CheckReads,
    ReleaseBuffers,
}

impl Duty {
    const COUNT: usize = Duty::ReleaseBuffers as usize + 1;
    const AFTER_CHANGE: u32 = (1 << Duty::COUNT) - 1;
    const AFTER_READ: u32 = Duty::ReportPulls.bit()
        | Duty::Repair.bit()
        | Duty::CheckReads.bit()
        | Duty::ReleaseBuffers.bit();

    const fn bit(self) -> u32 {
        1 << self as u32
    }
}

/// The groups that are due, for each duty.
#[derive(Default)]
pub struct Queues([Mutex<Option<BTreeSet<u64>>>; Duty::COUNT]);

impl Queues {
    /// Takes the groups that are due. Returns `None` on the first call, which means all groups. Nothing is queued
    /// before that call, so a duty that never runs on this server uses no memory.
    pub fn take(&self, duty: Duty) -> Option<BTreeSet<u64>> {
        self.0[duty as usize].lock().replace(BTreeSet::new())
    }

    /// Queues a group that was opened or closed.
    pub fn push_all(&self, group: u64) {
        self.push(group, Duty::AFTER_CHANGE, |_| {});
    }

    /// Calls `mark` with each duty's bit while that duty's queue is locked.
    fn push(&self, group: u64, duties: u32, mark: impl Fn(u32)) {
        for (duty, queue) in self.0.iter().enumerate() {
            let bit = 1 << duty;
            if duties & bit == 0 {
                continue;
            }
            let mut queue = queue.lock();
            mark(bit);
            if let Some(groups) = &mut *queue {
                groups.insert(group);
            }
        }
    }
}

/// The duties for which one replica is queued.
#[derive(Default)]
pub struct Activity {
    queued: AtomicU32,
    registration: OnceLock<(Arc<Queues>, u64)>,
}

impl Activity {
    pub(crate) fn register(&self, queues: &Arc<Queues>, group: u64) {
        self.registration.get_or_init(|| (queues.clone(), group));
        queues.push_all(group);
    }

    pub(crate) fn dequeue(&self, duty: Duty) {
        self.queued.fetch_and(!duty.bit(), Ordering::SeqCst);
    }

    pub(crate) fn revisit(&self, duty: Duty) {
        self.queue(duty.bit());
    }

    /// Queues the replica after a change outside its state, which reports must show before its task has run.
    pub(crate) fn note_change(&self) {
        self.queue(Duty::AFTER_CHANGE);
    }

    /// Counts each poll of the replica's task as a change.
    pub(crate) async fn track(&self, task: impl Future<Output = ()>) {
        let mut task = std::pin::pin!(task);
        let polls = poll_fn(|context| {
            let poll = task.as_mut().poll(context);
            self.queue(Duty::AFTER_CHANGE);
            poll
        });
        polls.await;
    }

    #[inline]
    fn queue(&self, duties: u32) {
        // A busy replica is nearly always queued already, and then writes to no shared cache line.
        let missing = duties & !self.queued.load(Ordering::SeqCst);
        if missing != 0
            && let Some((queues, group)) = self.registration.get()
        {
            // A bit is set under its queue's lock, so a thread that sees the bit can rely on the next visit.
            queues.push(*group, missing, |bit| {
                self.queued.fetch_or(bit, Ordering::SeqCst);
            });
        }
    }
}

/// A replica's state, wrapped so that every access queues the replica. The wrapper is inside the state's lock, so no
/// visit can happen between queueing the replica and changing its state.
pub(crate) struct Tracked<T> {
    value: T,
    activity: Arc<Activity>,
}

impl<T> Tracked<T> {
    pub(crate) fn new(value: T, activity: Arc<Activity>) -> Self {
        Tracked { value, activity }
    }

    pub(crate) fn untracked(&self) -> &T {
        &self.value
    }

    pub(crate) fn untracked_mut(&mut self) -> &mut T {
        &mut self.value
    }
}

impl<T> Deref for Tracked<T> {
    type Target = T;

    fn deref(&self) -> &T {
        self.activity.queue(Duty::AFTER_READ);
        &self.value
    }
}

impl<T> DerefMut for Tracked<T> {
    fn deref_mut(&mut self) -> &mut T {
        self.activity.queue(Duty::AFTER_CHANGE);
        &mut self.value
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_access_queues_the_replica_until_its_next_visit() {
        let (queues, activity) = (Arc::<Queues>::default(), Arc::<Activity>::default());
        activity.register(&queues, 7);
        let mut state = Tracked::new(0, activity.clone());
        let visit = || {
            [Duty::CountUsage, Duty::Repair].map(|duty| {
                activity.dequeue(duty);
                queues.take(duty).is_none_or(|due| due.contains(&7))
            })
        };
        assert_eq!(visit(), [true, true]);
        *state += 1;
        assert_eq!(visit(), [true, true]);
        assert_eq!((*state, visit()), (1, [false, true]));
        assert_eq!((*state.untracked(), visit()), (1, [false, false]));
    }
}
