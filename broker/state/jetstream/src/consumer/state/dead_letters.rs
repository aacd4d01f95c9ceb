//! The messages that a consumer has given up on and that are not in its dead-letter stream yet.
//!
//! They stay pending, which keeps them in a work queue or interest stream, but are never delivered again. They are
//! numbered and copied in order, so the target detects duplicates by the last number that it stored.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::codec::{Damaged, Reader, Writer};
use crate::consumer::progress::{sequence, termination, write_termination};

/// Estimated memory of a waiting dead letter, without its termination reason.
const LETTER_BYTES: u64 = 128;

/// One waiting dead letter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeadLetter {
    pub number: u64,
    /// The client's reason if it was terminated; `None` if it reached `max_deliver`.
    pub termination: Option<Arc<str>>,
}

/// A consumer's waiting dead letters and their counters. It is created with the first dead letter.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeadLetters {
    /// The number of the first dead letter. It distinguishes this consumer from earlier ones of the same name.
    epoch: u64,
    last_number: u64,
    /// The number of dead letters that the target stream has confirmed.
    pub copied: u64,
    /// The number of dead letters that were removed from the stream before they were copied.
    pub dropped: u64,
    /// The waiting dead letters, by stream sequence.
    waiting: BTreeMap<u64, DeadLetter>,
    /// Maps each waiting dead letter's number to its stream sequence.
    order: BTreeMap<u64, u64>,
    reason_bytes: u64,
}

impl DeadLetters {
    pub fn epoch(&self) -> u64 {
        self.epoch
    }

    pub fn last_number(&self) -> u64 {
        self.last_number
    }

    pub fn waiting(&self) -> &BTreeMap<u64, DeadLetter> {
        &self.waiting
    }

    /// The waiting dead letters with their stream sequences, in the order in which they are copied.
    pub fn in_order(&self) -> impl Iterator<Item = (u64, &DeadLetter)> {
        let seqs = self.order.values();
        seqs.filter_map(|seq| Some((*seq, self.waiting.get(seq)?)))
    }

    pub fn memory_bytes(&self) -> u64 {
        self.waiting.len() as u64 * LETTER_BYTES + self.reason_bytes
    }

    pub(super) fn push(&mut self, stream_seq: u64, number: u64, termination: Option<Arc<str>>) {
        if self.waiting.contains_key(&stream_seq) {
            return;
        }
        let letter = DeadLetter {
            number: number.max(self.last_number + 1),
            termination,
        };
        self.last_number = letter.number;
        if self.epoch == 0 {
            self.epoch = letter.number;
        }
        self.reason_bytes += reason_bytes(&letter);
        self.order.insert(letter.number, stream_seq);
        self.waiting.insert(stream_seq, letter);
    }

    /// Removes a waiting dead letter. Returns false if there is none with this sequence.
    pub(super) fn remove(&mut self, stream_seq: u64) -> bool {
        let Some(letter) = self.waiting.remove(&stream_seq) else {
            return false;
        };
        self.order.remove(&letter.number);
        self.reason_bytes -= reason_bytes(&letter);
        true
    }

    /// Drops the dead letters below a stream sequence.
    pub(super) fn drop_below(&mut self, stream_seq: u64) {
        while let Some((&oldest, _)) = self.waiting.range(..stream_seq).next() {
            self.remove(oldest);
            self.dropped += 1;
        }
    }

    pub(super) fn encode(&self, out: &mut Writer) {
        out.u64(self.waiting.len() as u64);
        for (stream_seq, letter) in self.in_order() {
            out.u64(stream_seq);
            out.u64(letter.number);
            write_termination(out, letter.termination.as_deref());
        }
        for value in [self.epoch, self.last_number, self.copied, self.dropped] {
            out.u64(value);
        }
    }

    /// `most` is the number of pending messages, which bounds the number of dead letters.
    pub(super) fn decode(input: &mut Reader, most: usize) -> Result<DeadLetters, Damaged> {
        let mut all = DeadLetters::default();
        for _ in 0..input.count(most, "dead letter count")? {
            let stream_seq = sequence(input)?;
            all.push(stream_seq, sequence(input)?, termination(input)?);
        }
        all.epoch = sequence(input)?;
        all.last_number = all.last_number.max(sequence(input)?);
        all.copied = sequence(input)?;
        all.dropped = sequence(input)?;
        Ok(all)
    }
}

fn reason_bytes(letter: &DeadLetter) -> u64 {
    letter.termination.as_deref().map_or(0, str::len) as u64
}
