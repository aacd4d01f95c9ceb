//! Runs tasks that wake each other one after the other, in one poll of a tokio task.
//!
//! A replicated publish passes through a dozen short tasks. Tokio wakes another worker whenever two of them are ready,
//! which costs more than their work. A [`chained`] task that is woken by another one is therefore queued on the same
//! thread. Any other wake starts a new *chain*: a tokio task that runs such a queue until it is empty.
//!
//! Queued tasks wait for the running one, so it must [`release`] them before it does much work, and use
//! [`block_in_place`] to block.

#[cfg(test)]
mod tests;

use std::cell::RefCell;
use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Arc, Weak};
use std::task::{Context, Wake, Waker};

use futures::FutureExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::task::coop;

use crate::when_woken::stable_waker;

/// Work on more data than this is worth waking another worker for. Less is copied in about the time that a wake-up takes.
const SMALL_WORK_BYTES_MAX: usize = 64 << 10;
/// A queue of this length is released to another worker.
const QUEUE_MAX: usize = 24;
/// The most tasks that a chain starts with.
const WOKEN_TOGETHER_MAX: usize = 4;
/// After this many polls, a chain lets the worker's other tasks run.
const POLLS_MAX: usize = 48;

/// The bits of a task's state. A task that has ended stays `RUNNING`, so it is never queued again.
const WOKEN: u8 = 1;
const RUNNING: u8 = 2;

thread_local! {
    static CURRENT: RefCell<Option<Chain>> = const { RefCell::new(None) };
    /// The queue of the chain that this thread spawned last. It is empty once that chain has started.
    static SPAWNED: RefCell<Weak<Mutex<Queue>>> = const { RefCell::new(Weak::new()) };
}

/// Makes `future` a chained task, which runs from the first poll of the returned future until that is dropped.
pub fn chained<F>(future: F) -> impl Future<Output = F::Output> + Send
where
    F: Future<Output: Send> + Send + 'static,
{
    let (sender, outcome) = tokio::sync::oneshot::channel();
    let caught = AssertUnwindSafe(future).catch_unwind();
    let future: BoxFuture<'static, ()> = Box::pin(caught.map(move |it| drop(sender.send(it))));
    async move {
        let _cancel = CancelOnDrop(Task::start(future));
        let outcome = outcome.await.expect("the task sends its outcome");
        outcome.unwrap_or_else(|panic| resume_unwind(panic))
    }
}

/// Starts a chained task that nothing cancels, so it must end by itself.
pub fn detach(future: impl Future<Output = ()> + Send + 'static) {
    Task::start(Box::pin(future));
}

/// Runs `work` after the tasks of this chain. It gets a chain of its own, so that it holds up none of them if it blocks.
pub fn defer(work: impl FnOnce() + Send + 'static) {
    let task: BoxFuture<'static, ()> = Box::pin(async { run(work, Queue::new()) });
    let mut task = Some(task);
    with_current(|chain| chain.deferred.extend(task.take()));
    drop(task.map(tokio::spawn));
}

/// Hands everything that waits for the running task to another worker.
pub fn release() {
    if with_current(std::mem::take).is_some_and(Chain::resume) {
        // Tokio reserves the task that was spawned last for this worker.
        tokio::spawn(async {});
    }
}

/// Calls [`release`] if the running task is about to process much data.
pub fn before_work(bytes: usize) {
    if bytes > SMALL_WORK_BYTES_MAX {
        release();
    }
}

/// Runs `work` on this thread, while another takes over its chain and its tokio tasks.
pub fn block_in_place(work: &mut dyn FnMut()) {
    if !Handle::try_current().is_ok_and(|it| it.runtime_flavor() == RuntimeFlavor::MultiThread) {
        return work();
    }
    release();
    let _scope = Scope::enter(None);
    tokio::task::block_in_place(work);
}

fn with_current<T>(change: impl FnOnce(&mut Chain) -> T) -> Option<T> {
    // A task may be woken while its thread exits.
    CURRENT
        .try_with(|it| it.borrow_mut().as_mut().map(change))
        .ok()?
}

/// Sets the thread's chain. When it ends, even by a panic, the rest of that chain continues in a new tokio task.
struct Scope(Option<Chain>);

impl Scope {
    fn enter(chain: Option<Chain>) -> Scope {
        Scope(CURRENT.replace(chain))
    }
}

impl Drop for Scope {
    fn drop(&mut self) {
        if let Some(rest) = CURRENT.replace(self.0.take()) {
            rest.resume();
        }
    }
}

type Queue = VecDeque<Arc<Task>>;

#[derive(Default)]
struct Chain {
    ready: Queue,
    deferred: Vec<BoxFuture<'static, ()>>,
}

impl Chain {
    /// Continues in new tokio tasks. Returns false if there was nothing left to do.
    fn resume(self) -> bool {
        let has_work = !self.ready.is_empty() || !self.deferred.is_empty();
        if !self.ready.is_empty() {
            tokio::spawn(async move { run(|| (), self.ready) });
        }
        for work in self.deferred {
            tokio::spawn(work);
        }
        has_work
    }
}

fn run(first: impl FnOnce(), ready: Queue) {
    let deferred = Vec::new();
    let _scope = Scope::enter(Some(Chain { ready, deferred }));
    first();
    poll_queue();
}

fn poll_queue() {
    for _ in 0..POLLS_MAX {
        let Some(task) = with_current(|chain| chain.ready.pop_front()).flatten() else {
            break;
        };
        task.poll();
        if !coop::has_budget_remaining() {
            break;
        }
    }
}

struct Task {
    state: AtomicU8,
    /// The future with its waker, until it has ended.
    future: Mutex<Option<(BoxFuture<'static, ()>, Waker)>>,
    runtime: Handle,
}

impl Task {
    fn start(future: BoxFuture<'static, ()>) -> Arc<Task> {
        let task = Arc::new(Task {
            state: AtomicU8::new(WOKEN),
            future: Mutex::default(),
            runtime: Handle::current(),
        });
        *task.future.lock() = Some((future, stable_waker(task.clone())));
        task.enqueue();
        task
    }

    fn enqueue(self: &Arc<Self>) {
        let length = with_current(|chain| {
            chain.ready.push_back(self.clone());
            chain.ready.len()
        });
        match length {
            None => self.start_chain(),
            Some(QUEUE_MAX..) => release(),
            Some(_) => {}
        }
    }

    /// Tasks that are woken together, such as by the responses of two followers, share a chain.
    fn start_chain(self: &Arc<Self>) {
        if let Ok(Some(spawned)) = SPAWNED.try_with(|it| it.borrow().upgrade()) {
            let mut ready = spawned.lock();
            let runtime = ready.front().map(|it| it.runtime.id());
            if runtime == Some(self.runtime.id()) && ready.len() < WOKEN_TOGETHER_MAX {
                return ready.push_back(self.clone());
            }
        }
        let mut ready = Queue::with_capacity(QUEUE_MAX);
        ready.push_back(self.clone());
        let spawned = Arc::new(Mutex::new(ready));
        SPAWNED
            .try_with(|it| it.replace(Arc::downgrade(&spawned)))
            .ok();
        self.runtime.spawn(async move {
            let ready = std::mem::take(&mut *spawned.lock());
            run(|| (), ready);
        });
    }

    fn poll(self: Arc<Self>) {
        self.state.swap(RUNNING, Ordering::AcqRel);
        let mut slot = self.future.lock();
        let Some((future, waker)) = &mut *slot else {
            return;
        };
        let poll = || future.as_mut().poll(&mut Context::from_waker(waker));
        if !catch_unwind(AssertUnwindSafe(poll)).is_ok_and(|it| it.is_pending()) {
            *slot = None;
            return;
        }
        drop(slot);
        if self.state.fetch_and(!RUNNING, Ordering::AcqRel) & WOKEN != 0 {
            self.enqueue();
        }
    }
}

impl Wake for Task {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if self.state.fetch_or(WOKEN, Ordering::AcqRel) == 0 {
            self.enqueue();
        }
    }
}

/// Drops a task's future, after a poll that is running on another thread.
struct CancelOnDrop(Arc<Task>);

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        *self.0.future.lock() = None;
    }
}
