//! Where a consumer starts in the partitions that it is assigned.
//!
//! The offsets are set at the assignment, because Kafka refuses a commit from outside a group that has members.

use std::sync::{Mutex, MutexGuard, PoisonError};

use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::{Offset, TopicPartitionList};

use super::Events;
use super::source::{Offsets, offsets};
use crate::endpoint::PEER_TIMEOUT;

#[derive(Default)]
pub struct Starts(Mutex<Known>);

#[derive(Default)]
struct Known {
    /// What this consumer reads next.
    next: Offsets,
    /// If instances share the group, its offsets when `next` was chosen. A later commit overrides `next`.
    shared: Option<Offsets>,
}

impl Starts {
    fn lock(&self) -> MutexGuard<'_, Known> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn set(&self, next: Offsets, shared: Option<Offsets>) {
        *self.lock() = Known { next, shared };
    }

    pub fn advance(&self, next: Offsets) {
        self.lock().next.extend(next);
    }

    pub fn apply(&self, consumer: &BaseConsumer<Events>, assigned: &TopicPartitionList) {
        let known = self.lock();
        let mut committed = Offsets::new();
        if let Some(earlier) = known.shared.as_ref().filter(|_| assigned.count() > 0) {
            // Without an answer librdkafka asks again, and fails the poll if the group has no offset.
            let Ok(list) = consumer.committed_offsets(assigned.clone(), PEER_TIMEOUT) else {
                return;
            };
            committed = offsets(&list);
            committed.retain(|partition, offset| earlier.get(partition) != Some(offset));
        }
        for mut entry in assigned.elements() {
            let partition = (entry.topic().to_owned(), entry.partition());
            let start = committed.get(&partition).or(known.next.get(&partition));
            // It fails only for a negative offset.
            let _ = entry.set_offset(start.map_or(Offset::Beginning, |at| Offset::Offset(*at)));
        }
    }
}
