//! Keeps a burst of gets of large values from filling the workers' queues, in which other accounts' work would wait behind it.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use smart_default::SmartDefault;
use tokio::sync::Semaphore;

/// Reading and sending a reply of this size takes as long as many small gets.
const LARGE_REPLY_BYTES: usize = 256 << 10;
/// The gets of one stream that may be ready to run at once while its replies are large.
const READY_MAX: usize = 8;

#[derive(SmartDefault)]
pub(super) struct Turnstile {
    #[default(Semaphore::new(READY_MAX))]
    ready: Semaphore,
    /// The size of a reply is not known before it is read, so the latest one stands in for it.
    was_large: AtomicBool,
}

impl Turnstile {
    pub(super) fn is_needed(&self) -> bool {
        self.was_large.load(Relaxed)
    }

    pub(super) fn note_reply(&self, bytes: usize) {
        let is_large = bytes >= LARGE_REPLY_BYTES;
        if is_large != self.is_needed() {
            self.was_large.store(is_large, Relaxed);
        }
    }

    /// Lets other tasks run first if replies are large.
    pub(super) async fn pass(&self) {
        if self.is_needed() {
            // Boxed, so that it does not enlarge the futures of small gets.
            Box::pin(async {
                let _permit = self.ready.acquire().await;
                task_cpu::yield_now().await;
            })
            .await;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::AtomicUsize;

    use super::*;

    #[tokio::test]
    async fn other_work_overtakes_a_burst_only_of_large_gets() {
        for (reply_bytes, is_overtaken) in [(100, false), (LARGE_REPLY_BYTES, true)] {
            let turnstile = Arc::new(Turnstile::default());
            turnstile.note_reply(reply_bytes);
            let served = Arc::new(AtomicUsize::new(0));
            for _ in 0..500 {
                let turnstile = turnstile.clone();
                let served = served.clone();
                tokio::spawn(async move {
                    turnstile.pass().await;
                    served.fetch_add(1, Relaxed);
                });
            }
            let before = tokio::spawn(async move { served.load(Relaxed) }).await;
            assert_eq!(before.unwrap() < 100, is_overtaken);
        }
    }
}
