//! Estimates how much memory a run of commands can add to a stream, without applying them. It errs on the high side.

use std::collections::BTreeMap;

use super::config_memory;
use crate::command::{Action, ConsumerProgress, Publish, Restore};
use crate::consumer::{AckPolicy, Fact};

/// A new subject, a message ID and a TTL, besides their texts.
const MESSAGE_BYTES: u64 = 256;
/// A text is in an index, and in the file that the next checkpoint builds of it.
const TEXT_COPIES: u64 = 2;
/// A pending message or a lane, on a leader.
const PENDING_BYTES: u64 = 400;
/// A part of a transaction is staged, and then decoded and stored.
const PART_COPIES: u64 = 4;
/// What the other commands can build from one of their bytes.
const BYTES_PER_ENCODED_BYTE: u64 = 32;

/// The estimate for the commands that have been added.
pub struct Forecast<F> {
    is_in_memory: bool,
    /// Whether a consumer may keep its deliveries pending.
    awaits_acks: F,
    bytes: u64,
    consumers: BTreeMap<String, Deliveries>,
}

/// The deliveries of one consumer.
struct Deliveries {
    awaits_acks: bool,
    pending: u64,
    peak: u64,
}

impl Deliveries {
    fn new(awaits_acks: bool) -> Deliveries {
        Deliveries {
            awaits_acks,
            pending: 0,
            peak: 0,
        }
    }

    fn add(&mut self, fact: &Fact) {
        self.pending = match fact {
            Fact::Delivered { .. } | Fact::HeadDelivered { .. } if !self.awaits_acks => return,
            Fact::Delivered { count, .. } => self.pending.saturating_add(*count),
            Fact::Acked { count, .. } => self.pending.saturating_sub(*count),
            Fact::AckedThrough { .. } => 0,
            Fact::Skipped { .. } | Fact::Barrier { .. } => return,
            _ => self.pending.saturating_add(1),
        };
        self.peak = self.peak.max(self.pending);
    }
}

impl<F: FnMut(&str) -> bool> Forecast<F> {
    /// `is_in_memory` says whether the store keeps payloads in memory.
    pub fn new(is_in_memory: bool, awaits_acks: F) -> Self {
        Forecast {
            is_in_memory,
            awaits_acks,
            bytes: 0,
            consumers: BTreeMap::new(),
        }
    }

    pub fn add(&mut self, action: &Action, encoded_bytes: usize) {
        self.bytes += match action {
            Action::PublishBatch(messages)
            | Action::ObjectBatch(messages)
            | Action::FastBatch { messages, .. }
            | Action::AtomicBatch { messages, .. } => self.of_messages(messages.iter()),
            Action::Transact(transaction) => {
                let puts = transaction.puts();
                puts.map(|(subject, payload)| self.of_message(subject.len(), payload.len()))
                    .sum()
            }
            Action::TransactPart(_) => PART_COPIES * encoded_bytes as u64,
            Action::Copy(copied) => self.of_messages(copied.messages.iter().map(|it| &it.message)),
            Action::Restore(Restore::Messages(messages)) => {
                self.of_messages(messages.iter().map(|it| &it.message))
            }
            Action::StoreDeadLetters(batch) => {
                self.of_messages(batch.letters.iter().map(|(_, it)| it))
            }
            Action::CreateConsumer { name, config } => {
                let awaits_acks = config.ack_policy != AckPolicy::None;
                let new = || Deliveries::new(awaits_acks);
                let deliveries = self.consumers.entry(name.clone()).or_insert_with(new);
                deliveries.awaits_acks |= awaits_acks;
                config_memory::of_consumer(config)
            }
            Action::UpdateConfig(config) => config_memory::of_stream(config),
            Action::ConsumerProgress(all) => {
                all.iter().for_each(|it| self.add_progress(it));
                TEXT_COPIES * encoded_bytes as u64
            }
            _ => BYTES_PER_ENCODED_BYTE * encoded_bytes as u64,
        };
    }

    pub fn bytes(&self) -> u64 {
        let peaks = self.consumers.values().map(|it| it.peak);
        let pending = peaks.fold(0, u64::saturating_add);
        self.bytes
            .saturating_add(pending.saturating_mul(PENDING_BYTES))
    }

    fn of_messages<'a>(&self, messages: impl Iterator<Item = &'a Publish>) -> u64 {
        messages
            .map(|it| self.of_message(it.subject.len() + it.headers.len(), it.payload.len()))
            .sum()
    }

    fn of_message(&self, text_bytes: usize, payload_bytes: usize) -> u64 {
        let record = u64::from(self.is_in_memory) * (text_bytes + payload_bytes) as u64;
        MESSAGE_BYTES + TEXT_COPIES * text_bytes as u64 + record
    }

    fn add_progress(&mut self, of: &ConsumerProgress) {
        let new = || Deliveries::new((self.awaits_acks)(&of.consumer));
        let deliveries = self.consumers.entry(of.consumer.clone());
        let deliveries = deliveries.or_insert_with(new);
        of.progress.facts().iter().for_each(|it| deliveries.add(it));
    }
}
