//! A watch channel for few receivers.
//!
//! Tokio's spreads its receivers over eight wait lists, and locks all of them for each value. openraft sends about ten values
//! for each event of a group, most of them to one receiver or none.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};

use openraft::async_runtime::watch::{RecvError, SendError};
use openraft::async_runtime::{Watch, WatchReceiver, WatchSender};
use parking_lot::{Mutex, RwLock, RwLockReadGuard};
use tokio::task::coop;

pub(crate) struct CompactWatch;

pub(crate) struct Sender<T>(Arc<Channel<T>>);

pub(crate) struct Receiver<T> {
    channel: Arc<Channel<T>>,
    id: u64,
    seen: u64,
}

/// `value` is locked before `state`.
struct Channel<T> {
    value: RwLock<T>,
    state: Mutex<State>,
}

type Waiting = smallvec::SmallVec<(u64, Waker), 2>;

#[derive(Default)]
struct State {
    /// Changes only while the value is locked for writing.
    version: u64,
    senders: usize,
    receivers: usize,
    last_id: u64,
    /// At most one for each receiver, with its ID.
    waiting: Waiting,
}

impl State {
    fn remove_waiting(&mut self, id: u64) -> Option<Waker> {
        let position = self.waiting.iter().position(|(other, _)| *other == id)?;
        Some(self.waiting.remove(position).1)
    }
}

impl Watch for CompactWatch {
    type Sender<T: Send + Sync> = Sender<T>;
    type Receiver<T: Send + Sync> = Receiver<T>;
    type Ref<'a, T: Send + 'a> = RwLockReadGuard<'a, T>;

    fn channel<T: Send + Sync>(init: T) -> (Sender<T>, Receiver<T>) {
        let state = State {
            senders: 1,
            ..State::default()
        };
        let channel = Arc::new(Channel {
            value: RwLock::new(init),
            state: Mutex::new(state),
        });
        (Sender(channel.clone()), Receiver::new(channel))
    }
}

fn wake_all(waiting: Waiting) {
    waiting.into_iter().for_each(|(_, waker)| waker.wake());
}

impl<T: Send + Sync> WatchSender<CompactWatch, T> for Sender<T> {
    fn send(&self, mut value: T) -> Result<(), SendError<T>> {
        if self.0.state.lock().receivers == 0 {
            return Err(SendError(value));
        }
        self.send_if_modified(|current| {
            std::mem::swap(current, &mut value);
            true
        });
        Ok(())
    }

    fn send_if_modified<F: FnOnce(&mut T) -> bool>(&self, modify: F) -> bool {
        let mut value = self.0.value.write();
        if !modify(&mut value) {
            return false;
        }
        let mut state = self.0.state.lock();
        state.version += 1;
        let waiting = std::mem::take(&mut state.waiting);
        drop((state, value));
        wake_all(waiting);
        true
    }

    fn borrow_watched(&self) -> RwLockReadGuard<'_, T> {
        self.0.value.read()
    }

    fn subscribe(&self) -> Receiver<T> {
        Receiver::new(self.0.clone())
    }
}

impl<T> Clone for Sender<T> {
    fn clone(&self) -> Self {
        self.0.state.lock().senders += 1;
        Sender(self.0.clone())
    }
}

impl<T> Drop for Sender<T> {
    fn drop(&mut self) {
        let mut state = self.0.state.lock();
        state.senders -= 1;
        if state.senders == 0 {
            let waiting = std::mem::take(&mut state.waiting);
            drop(state);
            wake_all(waiting);
        }
    }
}

impl<T> Receiver<T> {
    fn new(channel: Arc<Channel<T>>) -> Self {
        let mut state = channel.state.lock();
        state.receivers += 1;
        state.last_id += 1;
        let (id, seen) = (state.last_id, state.version);
        drop(state);
        Receiver { channel, id, seen }
    }

    fn poll_changed(&mut self, context: &mut Context<'_>) -> Poll<Result<(), RecvError>> {
        let mut state = self.channel.state.lock();
        let (version, is_changed) = (state.version, state.version != self.seen);
        if is_changed || state.senders == 0 {
            drop(state);
            ready!(coop::poll_proceed(context)).made_progress();
            self.seen = version;
            return Poll::Ready(is_changed.then_some(()).ok_or(RecvError(())));
        }
        let is_registered =
            |(id, waker): &(u64, Waker)| *id == self.id && waker.will_wake(context.waker());
        if !state.waiting.iter().any(is_registered) {
            let _former = state.remove_waiting(self.id);
            state.waiting.push((self.id, context.waker().clone()));
            // A waker may hold the last reference to a task, so it is dropped without the lock.
            drop(state);
        }
        Poll::Pending
    }
}

impl<T: Send + Sync> WatchReceiver<CompactWatch, T> for Receiver<T> {
    fn changed(&mut self) -> impl Future<Output = Result<(), RecvError>> + Send {
        poll_fn(|context| self.poll_changed(context))
    }

    fn borrow_watched(&self) -> RwLockReadGuard<'_, T> {
        self.channel.value.read()
    }

    fn borrow_and_update(&mut self) -> RwLockReadGuard<'_, T> {
        let value = self.channel.value.read();
        self.seen = self.channel.state.lock().version;
        value
    }
}

impl<T> Clone for Receiver<T> {
    fn clone(&self) -> Self {
        let mut clone = Receiver::new(self.channel.clone());
        clone.seen = self.seen;
        clone
    }
}

impl<T> Drop for Receiver<T> {
    fn drop(&mut self) {
        let mut state = self.channel.state.lock();
        state.receivers -= 1;
        let _waker = state.remove_waiting(self.id);
        drop(state);
    }
}
