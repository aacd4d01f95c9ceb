//! The progress of each fast batch of a stream, and the timing of its acks.

use std::collections::BTreeMap;

use crate::api::publish::{BatchReply, PubAck, StoredBatch};
use crate::codec::{Damaged, Reader, Writer};
use crate::command::BatchBounds;
use crate::error::ApiError;
use crate::fast::{Operation, Place};

/// The approximate total of messages between acks, which is divided among the stream's open batches.
const PACE_OF_ALL: u16 = 500;
/// Most batches in an encoded state.
const MAX_BATCHES: usize = 1024 * 1024;
/// Longest id or reply subject in an encoded state, bytes.
const MAX_WORD_BYTES: usize = 1024 * 1024;

/// The batches that wait for more messages, by the ids that their publishers chose.
#[derive(Debug, Default)]
pub(in crate::stream) struct Batches {
    by_id: BTreeMap<Vec<u8>, Batch>,
    /// No batch expires before this time.
    earliest_ns: i64,
}

#[derive(Debug, Default)]
struct Batch {
    /// The batch sequence of the last message that was processed.
    last: u64,
    /// The batch sequence of the last message that was acknowledged to the publisher.
    told: u64,
    /// The number of messages between acks.
    pace: u16,
    /// The highest `pace` that the publisher allows.
    pace_max: u16,
    takes_gaps: bool,
    /// The stream's sequence of the newest message, 0 if none is stored.
    stored_seq: u64,
    /// The batch is abandoned if no message arrives by this time, in nanoseconds since 1970.
    deadline_ns: i64,
    /// The reply subject of the batch's last message.
    reply: Vec<u8>,
}

impl Batches {
    pub(super) fn len(&self) -> usize {
        self.by_id.len()
    }

    pub(super) fn remove(&mut self, id: &[u8]) {
        self.by_id.remove(id);
    }

    /// Abandons all batches.
    pub(in crate::stream) fn clear(&mut self) {
        self.by_id.clear();
    }

    /// Abandons the batches whose idle deadline has passed.
    pub(in crate::stream) fn expire(&mut self, now_ns: i64) {
        if !self.by_id.is_empty() && self.earliest_ns <= now_ns {
            self.by_id.retain(|_, batch| batch.deadline_ns > now_ns);
            self.earliest_ns = self.first_deadline();
        }
    }

    /// The next time at which to check for idle batches.
    pub(in crate::stream) fn next_deadline(&self) -> Option<i64> {
        (!self.by_id.is_empty()).then_some(self.earliest_ns)
    }

    fn first_deadline(&self) -> i64 {
        let deadlines = self.by_id.values().map(|batch| batch.deadline_ns);
        deadlines.min().unwrap_or_default()
    }

    pub(super) fn greetings(&self) -> impl Iterator<Item = (&[u8], BatchReply)> {
        self.by_id.values().map(|batch| {
            let greeting = BatchReply::Ack {
                seq: batch.last,
                msgs: batch.pace,
            };
            (&batch.reply[..], greeting)
        })
    }

    /// Starts the message's batch unless it is already open. Fails if the message cannot start a batch.
    pub(super) fn find_or_begin(
        &mut self,
        place: &Place<'_>,
        bounds: &BatchBounds,
    ) -> Result<(), ApiError> {
        if self.by_id.contains_key(place.id) {
            return Ok(());
        }
        if place.sequence != 1 || place.operation == Operation::Ping {
            return Err(ApiError::BATCH_PUBLISH_UNKNOWN_BATCH_ID);
        }
        if self.by_id.len() as u64 >= bounds.count {
            return Err(ApiError::BATCH_PUBLISH_TOO_MANY_INFLIGHT);
        }
        let pace = match self.by_id.is_empty() {
            true => place.pace.min(PACE_OF_ALL),
            // Start slowly. This batch's pace then rises, while that of the other batches falls.
            false => 1,
        };
        let batch = Batch {
            pace,
            pace_max: place.pace,
            takes_gaps: place.takes_gaps,
            deadline_ns: i64::MAX,
            ..Batch::default()
        };
        self.by_id.insert(place.id.to_vec(), batch);
        Ok(())
    }

    /// Handles the arrival of a message for an open batch. Returns true if the message must be stored.
    pub(super) fn arrive(
        &mut self,
        place: &Place<'_>,
        reply: &[u8],
        deadline_ns: i64,
        told: &mut Vec<BatchReply>,
    ) -> bool {
        self.earliest_ns = match self.by_id.len() {
            1 => deadline_ns,
            _ => self.earliest_ns.min(deadline_ns),
        };
        let pace_of_each = self.pace_of_each();
        let Some(batch) = self.by_id.get_mut(place.id) else {
            return false;
        };
        batch.deadline_ns = deadline_ns;
        batch.reply.clear();
        batch.reply.extend_from_slice(reply);
        let is_ping = place.operation == Operation::Ping;
        // A ping repeats the number of the last message that was sent.
        let expected = batch.last + u64::from(!is_ping);
        let is_ahead = place.sequence > expected;
        if is_ahead || place.sequence < expected && !is_ping {
            told.push(BatchReply::Gap {
                last_seq: batch.last + 1,
                seq: place.sequence + u64::from(is_ping),
            });
            if !(is_ahead && batch.takes_gaps) {
                self.end(place.id, told);
                return false;
            }
        }
        batch.last = batch.last.max(place.sequence);
        match place.operation {
            Operation::Ping => {
                if !batch.keep_pace(pace_of_each, told) {
                    told.push(batch.flow());
                }
                false
            }
            Operation::End => {
                batch.last -= 1;
                self.end(place.id, told);
                false
            }
            _ => {
                if place.sequence == 1 && !place.is_last() {
                    told.push(batch.flow());
                }
                true
            }
        }
    }

    /// Records the outcome of publishing the batch's latest message, and adds the replies that are due to `told`.
    pub(super) fn note(
        &mut self,
        place: &Place<'_>,
        outcome: &Result<PubAck, ApiError>,
        told: &mut Vec<BatchReply>,
    ) {
        let pace_of_each = self.pace_of_each();
        let Some(batch) = self.by_id.get_mut(place.id) else {
            return;
        };
        let decides_alone = batch.last == 1 && !batch.takes_gaps;
        match outcome {
            Ok(ack) if ack.duplicate => {
                batch.keep_pace(pace_of_each, told);
                if place.is_last() && decides_alone {
                    told.push(BatchReply::End(Ok(PubAck {
                        batch: Some(stored_batch(place.id, place.sequence)),
                        ..ack.clone()
                    })));
                    return self.remove(place.id);
                }
            }
            Ok(ack) => {
                batch.stored_seq = ack.seq;
                if !place.is_last() {
                    batch.keep_pace(pace_of_each, told);
                }
            }
            Err(error) if decides_alone => {
                told.push(BatchReply::End(Err(error.clone())));
                return self.remove(place.id);
            }
            Err(error) => {
                told.push(BatchReply::Err {
                    seq: place.sequence,
                    error: error.clone(),
                });
                if !batch.takes_gaps || place.is_last() {
                    batch.last -= 1;
                    return self.end(place.id, told);
                }
            }
        }
        if place.is_last() {
            self.end(place.id, told);
        }
    }

    /// Ends a batch, and sends the final ack for its stored messages.
    fn end(&mut self, id: &[u8], told: &mut Vec<BatchReply>) {
        if let Some(batch) = self.by_id.remove(id) {
            told.push(BatchReply::End(Ok(PubAck {
                seq: batch.stored_seq,
                batch: Some(stored_batch(id, batch.last)),
                ..PubAck::default()
            })));
        }
    }

    fn pace_of_each(&self) -> u16 {
        let count = u16::try_from(self.by_id.len()).unwrap_or(u16::MAX);
        (PACE_OF_ALL / count.max(1)).max(1)
    }

    pub(in crate::stream) fn encode(&self, out: &mut Writer) {
        out.u64(self.by_id.len() as u64);
        for (id, batch) in &self.by_id {
            out.bytes(id);
            out.u64(batch.last);
            out.u64(batch.told);
            out.u64(u64::from(batch.pace));
            out.u64(u64::from(batch.pace_max));
            out.bool(batch.takes_gaps);
            out.u64(batch.stored_seq);
            out.i64(batch.deadline_ns);
            out.bytes(&batch.reply);
        }
    }

    pub(in crate::stream) fn decode(input: &mut Reader) -> Result<Batches, Damaged> {
        let mut batches = Batches::default();
        for _ in 0..input.count(MAX_BATCHES, "batch count")? {
            let id = input.bytes(MAX_WORD_BYTES, "batch id")?.to_vec();
            let batch = Batch {
                last: read_sequence(input)?,
                told: input.u64("reported batch sequence")?,
                pace: read_pace(input)?,
                pace_max: read_pace(input)?,
                takes_gaps: input.bool("batch with gaps")?,
                stored_seq: input.u64("stored batch sequence")?,
                deadline_ns: input.i64("batch deadline")?,
                reply: input.bytes(MAX_WORD_BYTES, "batch reply")?.to_vec(),
            };
            batches.by_id.insert(id, batch);
        }
        batches.earliest_ns = batches.first_deadline();
        Ok(batches)
    }
}

impl Batch {
    /// If an ack is due, acknowledges the batch's progress and announces the new ack interval.
    /// Returns whether one was due.
    fn keep_pace(&mut self, pace_of_each: u16, told: &mut Vec<BatchReply>) -> bool {
        let pace = u64::from(self.pace);
        let due = self.last.saturating_sub(self.told) / pace * pace;
        if due == 0 {
            return false;
        }
        self.told += due;
        let goal = pace_of_each.min(self.pace_max);
        self.pace = match self.pace < goal {
            true => self.pace.saturating_mul(2).min(goal),
            false => (self.pace / 2).max(goal),
        };
        told.push(self.flow());
        true
    }

    fn flow(&self) -> BatchReply {
        BatchReply::Ack {
            seq: self.told,
            msgs: self.pace,
        }
    }
}

/// Reads a batch sequence. It must be below `u64::MAX`, so that the next sequence cannot overflow.
fn read_sequence(input: &mut Reader) -> Result<u64, Damaged> {
    let sequence = Some(input.u64("batch sequence")?);
    let possible = sequence.filter(|sequence| (1..u64::MAX).contains(sequence));
    possible.ok_or_else(|| input.damaged("batch sequence"))
}

fn read_pace(input: &mut Reader) -> Result<u16, Damaged> {
    let pace = u16::try_from(input.u64("batch pace")?).ok();
    pace.filter(|pace| *pace > 0)
        .ok_or_else(|| input.damaged("batch pace"))
}

fn stored_batch(id: &[u8], count: u64) -> Box<StoredBatch> {
    Box::new(StoredBatch {
        id: String::from_utf8_lossy(id).into_owned(),
        count,
    })
}
