//! A bounded channel whose buffer grows and shrinks with its length.
//!
//! Tokio's channel allocates blocks of 32 messages and keeps them, which would be a fifth of an idle group's memory.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};

use openraft::async_runtime::mpsc::{SendError, TryRecvError};
use openraft::async_runtime::{Mpsc, MpscReceiver, MpscSender, MpscWeakSender};
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::task::coop;

/// An empty queue keeps a buffer for at most this many messages.
const KEPT_CAPACITY_MAX: usize = 16;

pub(crate) struct CompactMpsc;

pub(crate) struct Sender<T>(Arc<Channel<T>>);
pub(crate) struct WeakSender<T>(Arc<Channel<T>>);
pub(crate) struct Receiver<T>(Arc<Channel<T>>);

struct Channel<T> {
    /// The free slots, which waiting senders get in order. It is closed when the receiver is.
    places: Semaphore,
    state: Mutex<State<T>>,
}

struct State<T> {
    queue: VecDeque<T>,
    senders: usize,
    /// Present while the receiver waits.
    receiver: Option<Waker>,
}

impl Mpsc for CompactMpsc {
    type Sender<T: Send> = Sender<T>;
    type Receiver<T: Send> = Receiver<T>;
    type WeakSender<T: Send> = WeakSender<T>;

    fn channel<T: Send>(buffer: usize) -> (Sender<T>, Receiver<T>) {
        let state = State {
            queue: VecDeque::new(),
            senders: 1,
            receiver: None,
        };
        let channel = Arc::new(Channel {
            places: Semaphore::new(buffer),
            state: Mutex::new(state),
        });
        (Sender(channel.clone()), Receiver(channel))
    }

    fn buffer_size_range() -> std::ops::RangeInclusive<usize> {
        1..=Semaphore::MAX_PERMITS
    }
}

impl<T: Send> MpscSender<CompactMpsc, T> for Sender<T> {
    async fn send(&self, message: T) -> Result<(), SendError<T>> {
        let Channel { places, state } = &*self.0;
        let place = places.acquire().await;
        let mut state = state.lock();
        // The receiver closes the semaphore before it empties the queue.
        let Some(place) = place.ok().filter(|_| !places.is_closed()) else {
            return Err(SendError(message));
        };
        place.forget();
        state.queue.push_back(message);
        let receiver = state.receiver.take();
        drop(state);
        receiver.into_iter().for_each(Waker::wake);
        Ok(())
    }

    fn downgrade(&self) -> WeakSender<T> {
        WeakSender(self.0.clone())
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
        let is_last = state.senders == 0;
        let receiver = state.receiver.take_if(|_| is_last);
        drop(state);
        receiver.into_iter().for_each(Waker::wake);
    }
}

impl<T: Send> MpscWeakSender<CompactMpsc, T> for WeakSender<T> {
    fn upgrade(&self) -> Option<Sender<T>> {
        let mut state = self.0.state.lock();
        (state.senders > 0).then(|| {
            state.senders += 1;
            Sender(self.0.clone())
        })
    }
}

impl<T> Clone for WeakSender<T> {
    fn clone(&self) -> Self {
        WeakSender(self.0.clone())
    }
}

impl<T> Receiver<T> {
    /// Registers `waker` if the channel is empty.
    fn take(&self, waker: Option<&Waker>) -> Result<T, TryRecvError> {
        let mut state = self.0.state.lock();
        if let Some(message) = state.queue.pop_front() {
            drop(state);
            self.0.places.add_permits(1);
            return Ok(message);
        }
        if state.senders == 0 {
            return Err(TryRecvError::Disconnected);
        }
        if let Some(waker) = waker {
            match &mut state.receiver {
                Some(known) => known.clone_from(waker),
                none => *none = Some(waker.clone()),
            }
            if state.queue.capacity() > KEPT_CAPACITY_MAX {
                state.queue = VecDeque::new();
            }
        }
        Err(TryRecvError::Empty)
    }

    fn poll_recv(&self, context: &mut Context<'_>) -> Poll<Option<T>> {
        let budget = ready!(coop::poll_proceed(context));
        let received = match self.take(Some(context.waker())) {
            Err(TryRecvError::Empty) => return Poll::Pending,
            received => received.ok(),
        };
        budget.made_progress();
        Poll::Ready(received)
    }
}

impl<T: Send> MpscReceiver<T> for Receiver<T> {
    fn recv(&mut self) -> impl Future<Output = Option<T>> + Send {
        poll_fn(|context| self.poll_recv(context))
    }

    fn try_recv(&mut self) -> Result<T, TryRecvError> {
        self.take(None)
    }
}

impl<T> Drop for Receiver<T> {
    fn drop(&mut self) {
        self.0.places.close();
        let mut state = self.0.state.lock();
        // A message may hold a sender, so it is dropped without the lock.
        let _unread = (std::mem::take(&mut state.queue), state.receiver.take());
        drop(state);
    }
}
