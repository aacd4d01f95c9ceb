//! The messages that a transfer has received, in one or more stores. A closed store takes no memory.

use std::collections::VecDeque;
use std::ops::RangeInclusive;

use consensus::MachineError;
use messages::{Erase, Filters, MessageStore, ReadLimits, StoredMessage};

use crate::replica::error::store_error;
use crate::replica::{OpenError, Replica};

/// Messages merged or removed under one lock.
pub(super) const BATCH: ReadLimits = ReadLimits {
    messages_max: 4096,
    bytes_max: 1 << 20,
};

/// A store in a generation of its own.
pub(super) struct Part {
    pub(super) generation: u64,
    store: Option<Box<dyn MessageStore>>,
}

impl Part {
    fn create(replica: &Replica) -> Result<Part, MachineError> {
        let assignment = replica.assignment.read().clone();
        let directory = &replica.files.directory;
        let created = directory.next_store(&replica.storage, &assignment);
        let (generation, store) = created.map_err(MachineError::new)?;
        Ok(Part {
            generation,
            store: Some(store),
        })
    }

    /// The store, which is opened if it was closed.
    pub(super) fn open(
        &mut self,
        replica: &Replica,
    ) -> Result<&mut Box<dyn MessageStore>, MachineError> {
        let store = match self.store.take() {
            Some(store) => store,
            None => {
                let assignment = replica.assignment.read().clone();
                let directory = &replica.files.directory;
                let opened = directory.reopen_store(&replica.storage, &assignment, self.generation);
                opened.map_err(open_error)?
            }
        };
        Ok(self.store.insert(store))
    }

    /// Makes the store durable and frees its memory.
    fn close(&mut self) -> Result<(), MachineError> {
        if let Some(store) = &mut self.store {
            store.checkpoint(b"").map_err(store_error)?;
        }
        self.store = None;
        Ok(())
    }
}

fn open_error(error: OpenError) -> MachineError {
    match error {
        OpenError::Store(error) => store_error(error),
        OpenError::Io(error) => store_error(error),
        error => MachineError::new(error),
    }
}

/// Parts with ascending sequences. Only the last one is open.
pub(super) struct Parts {
    closed: Vec<Part>,
    /// The size of the messages in the closed parts.
    closed_bytes: u64,
    generation: u64,
    pub(super) last: Box<dyn MessageStore>,
}

impl Parts {
    pub(super) fn create(replica: &Replica) -> Result<Parts, MachineError> {
        let Part { generation, store } = Part::create(replica)?;
        Ok(Parts {
            closed: Vec::new(),
            closed_bytes: 0,
            generation,
            last: store.expect("a new part is open"),
        })
    }

    pub(super) fn bytes(&self) -> u64 {
        self.closed_bytes + self.last.bytes()
    }

    /// Frees the memory of the last part, and continues in a new one.
    pub(super) fn roll(&mut self, replica: &Replica) -> Result<(), MachineError> {
        self.last.checkpoint(b"").map_err(store_error)?;
        let mut next = Parts::create(replica)?;
        next.last.skip_to(self.last.last_seq() + 1);
        next.closed_bytes = self.bytes();
        next.closed = std::mem::take(&mut self.closed);
        next.closed.push(Part {
            generation: self.generation,
            store: None,
        });
        *self = next;
        Ok(())
    }

    /// Removes the messages in `gaps`, which ascend, and then passes each part to `inspect`. One part is open at a time.
    /// It erases those that it removes, until about `erasures_max` are erased.
    pub(super) fn trim(
        &mut self,
        replica: &Replica,
        gaps: impl Iterator<Item = RangeInclusive<u64>>,
        mut erasures_max: u64,
        mut inspect: impl FnMut(&dyn MessageStore) -> Result<(), MachineError>,
    ) -> Result<(), MachineError> {
        let mut gaps = gaps.peekable();
        let mut trim = |store: &mut dyn MessageStore| {
            let last_seq = store.last_seq();
            let bytes = store.bytes();
            while let Some(gap) = gaps.peek() {
                let mut has_more = true;
                while has_more {
                    let erase = if erasures_max > 0 {
                        Erase::Yes
                    } else {
                        Erase::No
                    };
                    let before = store.state().messages;
                    has_more = remove_some(store, gap, erase)?;
                    erasures_max = erasures_max.saturating_sub(before - store.state().messages);
                }
                if gaps.next_if(|gap| *gap.end() <= last_seq).is_none() {
                    break;
                }
            }
            inspect(store).map(|()| store.bytes() != bytes)
        };
        for part in &mut self.closed {
            let trimmed = trim(&mut **part.open(replica)?);
            match trimmed {
                Ok(true) => part.close()?,
                // Any removal that is forgotten here is repeated by the next transfer.
                _ => part.store = None,
            }
            trimmed?;
        }
        trim(&mut *self.last).map(drop)
    }

    pub(super) fn into_queue(self) -> VecDeque<Part> {
        let mut parts = VecDeque::from(self.closed);
        parts.push_back(Part {
            generation: self.generation,
            store: Some(self.last),
        });
        parts
    }
}

/// Appends a message, unless an earlier transfer has already delivered it.
pub(super) fn append(
    store: &mut dyn MessageStore,
    message: &StoredMessage,
) -> Result<(), MachineError> {
    let StoredMessage {
        seq,
        time_ns,
        subject,
        headers,
        payload,
    } = message;
    if *seq <= store.last_seq() {
        return Ok(());
    }
    store
        .append(*seq, *time_ns, subject, headers, payload)
        .map_err(store_error)
}

pub(super) fn present(
    store: &dyn MessageStore,
    range: &RangeInclusive<u64>,
    everything: &Filters,
) -> impl Iterator<Item = u64> {
    let next = |seq: u64| {
        store
            .next_matching(everything, seq)
            .filter(|seq| range.contains(seq))
    };
    std::iter::successors(next(*range.start()), move |seq| next(seq + 1))
}

/// Removes a batch of the messages in a range; true if there may be more.
pub(super) fn remove_some(
    store: &mut dyn MessageStore,
    range: &RangeInclusive<u64>,
    erase: Erase,
) -> Result<bool, MachineError> {
    let seqs: Vec<u64> = present(store, range, &Filters::everything())
        .take(BATCH.messages_max)
        .collect();
    for seq in &seqs {
        store.remove(*seq, erase).map_err(store_error)?;
    }
    Ok(seqs.len() == BATCH.messages_max)
}
