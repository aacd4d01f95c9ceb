//! One part of an outbound queue.

use std::{collections::VecDeque, time::Instant};

use super::payload::Payload;

/// A chunk is expanded in steps of about this size, so that a blocked connection holds few private copies.
const EXPANDED_BYTES: usize = 16 * 1024;

/// A shared body that ends an operation, and its position in the chunk's own bytes.
pub(super) struct Insert {
    pub at: usize,
    pub payload: Payload,
}

/// The chunks of one queue.
#[derive(Default)]
pub(super) struct Chunks {
    /// Closed chunks, oldest first.
    pub full: VecDeque<Chunk>,
    /// The chunk messages are appended to.
    pub tail: Vec<u8>,
    pub tail_inserts: Vec<Insert>,
}

/// Whole operations that are written together.
#[derive(Default)]
pub struct Chunk {
    pub(super) bytes: Vec<u8>,
    /// Small bodies that belong between those bytes. A chunk that has any is [expanded](Chunk::expand_front) to be written.
    pub(super) inserts: Vec<Insert>,
    /// The body of the last message, if other queues have it too.
    pub(super) payload: Option<Payload>,
    /// When it was closed, if it had to wait for a writer then.
    pub(super) closed_at: Option<Instant>,
    /// The number of bytes already written, counting the chunk's own bytes and then the shared body.
    start: usize,
}

impl Chunk {
    pub(super) fn new(bytes: Vec<u8>) -> Chunk {
        Chunk {
            bytes,
            ..Chunk::default()
        }
    }

    /// The memory that the chunk owns, excluding shared bodies.
    pub(super) fn capacity(&self) -> usize {
        self.bytes.capacity() + self.inserts.capacity() * size_of::<Insert>()
    }

    /// Removes the first messages that have inserts, and returns them as contiguous bytes.
    pub(super) fn expand_front(&mut self) -> Vec<u8> {
        let mut inserted = 0;
        let is_enough = |insert: &Insert| {
            inserted += insert.payload.bytes().len();
            insert.at + inserted >= EXPANDED_BYTES
        };
        let last = self.inserts.iter().position(is_enough);
        let count = last.map_or(self.inserts.len(), |last| last + 1);
        let mut expanded = Vec::with_capacity(self.inserts[count - 1].at + inserted);
        let mut end = 0;
        for insert in self.inserts.drain(..count) {
            expanded.extend_from_slice(&self.bytes[end..insert.at]);
            expanded.extend_from_slice(insert.payload.bytes());
            end = insert.at;
        }
        self.bytes.drain(..end);
        self.inserts.iter_mut().for_each(|insert| insert.at -= end);
        expanded
    }

    fn payload(&self) -> &[u8] {
        self.payload.as_ref().map_or(&[], Payload::bytes)
    }

    /// The next unwritten bytes that are contiguous. Empty once all are written.
    pub fn rest(&self) -> &[u8] {
        match self.start.checked_sub(self.bytes.len()) {
            Some(in_payload) => &self.payload()[in_payload..],
            None => &self.bytes[self.start..],
        }
    }

    /// The unwritten bytes that follow [`Chunk::rest`].
    pub fn after_rest(&self) -> &[u8] {
        match self.start < self.bytes.len() {
            true => self.payload(),
            false => &[],
        }
    }

    pub(super) fn unwritten(&self) -> usize {
        self.rest().len() + self.after_rest().len()
    }

    /// Whether nothing of it is written yet, so that it begins with an operation.
    pub fn is_untouched(&self) -> bool {
        self.start == 0
    }

    pub fn advance(&mut self, written: usize) {
        self.start += written;
    }
}
