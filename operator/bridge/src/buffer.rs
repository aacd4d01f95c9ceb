//! A bounded queue for sources whose peers push.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};

use tokio::sync::Notify;

use crate::endpoint::{Batch, POLL};
use crate::message::Message;

const MAX_BYTES: usize = 32 << 20;
/// About what a queued message takes beside its contents.
const MESSAGE_OVERHEAD: usize = 512;

#[derive(Default)]
pub struct Buffer {
    queue: Mutex<Queue>,
    arrived: Notify,
}

#[derive(Default)]
struct Queue {
    messages: VecDeque<Message>,
    bytes: usize,
}

impl Buffer {
    fn lock(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// False if the buffer is full.
    pub fn push(&self, message: Message) -> bool {
        let mut queue = self.lock();
        if queue.bytes >= MAX_BYTES {
            return false;
        }
        queue.bytes += message.weight() + MESSAGE_OVERHEAD;
        queue.messages.push_back(message);
        self.arrived.notify_one();
        true
    }

    pub fn queued(&self) -> u64 {
        self.lock().messages.len() as u64
    }

    /// Waits up to [`POLL`] for a batch.
    pub async fn take(&self) -> Vec<Message> {
        if self.queued() == 0 {
            // An empty batch follows a timeout.
            let _ = tokio::time::timeout(POLL, self.arrived.notified()).await;
        }
        let mut queue = self.lock();
        let mut batch = Batch::default();
        while !batch.is_full()
            && let Some(message) = queue.messages.pop_front()
        {
            queue.bytes -= message.weight() + MESSAGE_OVERHEAD;
            batch.push(message);
        }
        batch.messages
    }
}
