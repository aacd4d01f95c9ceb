//! Keeps the rare branches of a `select!` from being polled each time that a busy branch wakes their task.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

/// Polls `future` only after it has been woken itself.
pub fn when_woken<F: Future>(future: F) -> WhenWoken<F> {
    WhenWoken {
        future,
        signal: None,
    }
}

pin_project_lite::pin_project! {
    /// The future of [`when_woken`].
    pub struct WhenWoken<F> {
        #[pin]
        future: F,
        signal: Option<(Arc<Signal>, Waker)>,
    }
}

struct Signal {
    is_woken: AtomicBool,
    task: Waker,
}

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        self.is_woken.store(true, Ordering::Release);
        self.task.wake_by_ref();
    }
}

impl<F: Future> Future for WhenWoken<F> {
    type Output = F::Output;

    #[inline]
    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<F::Output> {
        let this = self.project();
        let (signal, waker) = match this.signal {
            Some(known) if known.0.task.will_wake(context.waker()) => known,
            slot => slot.insert(signal_for(context.waker())),
        };
        match signal.is_woken.load(Ordering::Relaxed)
            && signal.is_woken.swap(false, Ordering::AcqRel)
        {
            true => this.future.poll(&mut Context::from_waker(waker)),
            false => Poll::Pending,
        }
    }
}

#[cold]
fn signal_for(task: &Waker) -> (Arc<Signal>, Waker) {
    let signal = Arc::new(Signal {
        is_woken: AtomicBool::new(true),
        task: task.clone(),
    });
    (signal.clone(), stable_waker(signal))
}

/// A waker whose clones all pass [`Waker::will_wake`]. That of `Waker::from` can have another copy of the vtable.
pub(crate) fn stable_waker(wake: Arc<impl Wake + Send + Sync + 'static>) -> Waker {
    Waker::clone(&wake.into())
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use futures::FutureExt;
    use tokio::sync::oneshot;

    use super::*;

    #[tokio::test]
    async fn wakes_of_another_branch_cause_no_poll() {
        let task = tokio::spawn(async {
            let ((sender, mut receiver), mut polls) = (oneshot::channel(), 0);
            let rare = when_woken(poll_fn(|context| {
                polls += 1;
                receiver.poll_unpin(context)
            }));
            let busy = async {
                for _ in 0..100 {
                    tokio::task::yield_now().await;
                }
                sender.send(7).unwrap();
            };
            (futures::future::join(rare, busy).await.0, polls)
        });
        assert_eq!(task.await.unwrap(), (Ok(7), 2));
    }

    #[tokio::test]
    async fn it_follows_a_move_to_another_task() {
        let (sender, receiver) = oneshot::channel();
        let mut rare = when_woken(receiver);
        assert_eq!((&mut rare).now_or_never(), None);
        let task = tokio::spawn(rare);
        tokio::task::yield_now().await;
        sender.send(7).unwrap();
        assert_eq!(task.await.unwrap(), Ok(7));
    }
}
