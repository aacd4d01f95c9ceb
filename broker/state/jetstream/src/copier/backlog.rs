//! The messages that have arrived from the origin and have not been handed to the log.

use crate::command::{CopiedMessage, MAX_BATCH_BYTES, MAX_BATCH_MESSAGES};

#[derive(Default)]
pub(super) struct Backlog {
    messages: Vec<CopiedMessage>,
    bytes: usize,
}

impl Backlog {
    pub fn messages(&self) -> &[CopiedMessage] {
        &self.messages
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn push(&mut self, copy: CopiedMessage) {
        self.bytes += copy.message.size();
        self.messages.push(copy);
    }

    /// Takes one batch of the messages up to `up_to`. It has at most `max_bytes`, unless its only message is larger.
    pub fn take(&mut self, up_to: u64, max_bytes: usize) -> Vec<CopiedMessage> {
        let (mut count, mut bytes) = (0, 0);
        let ready = self.messages.iter().take_while(|copy| copy.seq <= up_to);
        for copy in ready.take(MAX_BATCH_MESSAGES) {
            if count > 0 && bytes + copy.message.size() > max_bytes.min(MAX_BATCH_BYTES) {
                break;
            }
            (count, bytes) = (count + 1, bytes + copy.message.size());
        }
        self.bytes -= bytes;
        let rest = self.messages.split_off(count);
        std::mem::replace(&mut self.messages, rest)
    }
}
