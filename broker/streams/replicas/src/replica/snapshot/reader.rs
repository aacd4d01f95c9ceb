//! The sending side of a snapshot.

use std::collections::VecDeque;
use std::sync::Arc;

use budget::Holding;
use bytes::{Bytes, BytesMut};
use consensus::{MachineError, SNAPSHOT_CHUNK_MAX_BYTES, SnapshotReader};
use jetstream::StreamMachine;
use jetstream::codec::{Reader as Fields, Writer as FieldWriter};
use messages::{Filters, MessageStore, ReadLimits};

use super::charge;
use super::record::{
    self, End, RESUMED, Size, put_damaged, put_deleted, put_message, put_record, put_reference,
    put_size, put_summary, read_seq,
};
use super::references::newest_objects;
use crate::level::Feature;
use crate::replica::Replica;
use crate::replica::archive::disk_bytes;

/// Messages read under one lock.
const BATCH: ReadLimits = ReadLimits {
    messages_max: 4096,
    bytes_max: SNAPSHOT_CHUNK_MAX_BYTES / 2,
};

/// Reads a replica from front to back.
pub struct Reader {
    replica: Arc<Replica>,
    next_seq: u64,
    out: BytesMut,
    /// The last records, which follow `out`. They share the message IDs with the replica.
    tail: VecDeque<Bytes>,
    /// Charges the encoded state.
    memory: Holding,
    has_begun: bool,
    complete: bool,
    is_resumed: bool,
    /// The receiver's resume point, until it has been sent back.
    point: Option<Bytes>,
    sends_references: bool,
    /// Keeps the result of the latest disk read in memory.
    loaded: Option<messages::Loaded>,
}

impl Reader {
    pub(crate) fn new(replica: Arc<Replica>) -> Self {
        Reader {
            tail: VecDeque::new(),
            memory: charge::transient(&replica),
            replica,
            next_seq: 0,
            out: BytesMut::new(),
            has_begun: false,
            complete: false,
            is_resumed: false,
            point: None,
            sends_references: false,
            loaded: None,
        }
    }

    fn read_more(&mut self) -> Result<(), MachineError> {
        if self.sends_references && self.send_reference()? {
            return Ok(());
        }
        let replica = self.replica.clone();
        let state = replica.owner.read();
        if state.is_merging || state.failure().is_some() {
            return Err(MachineError::new("replica is offline"));
        }
        let store = state.machine.store();
        let batch = match messages::without_waiting(|| store.read_batch(self.next_seq, BATCH)) {
            Ok(batch) => batch,
            Err(messages::Error::Cold(read)) => {
                drop(state);
                self.loaded = Some(read.run());
                return Ok(());
            }
            Err(messages::Error::Damaged { seq }) => return self.report_corrupt(store, seq),
            Err(messages::Error::Archived { seq }) => {
                crate::replica::archive::request(&replica, seq);
                return Err(MachineError::passing(messages::Error::Archived { seq }));
            }
            Err(error) => return Err(MachineError::new(error)),
        };
        for message in &batch {
            self.next_seq = message.seq + 1;
            put_message(&mut self.out, message);
        }
        if self.next_seq > store.last_seq() || batch.is_empty() {
            match self.is_resumed {
                true => put_summary(&mut self.out, &state),
                false => store
                    .deleted()
                    .for_each(|range| put_deleted(&mut self.out, &range)),
            }
            self.capture_state(&state.machine);
        }
        Ok(())
    }

    fn capture_state(&mut self, machine: &StreamMachine) {
        let (encoded, pages) = match self.replica.env.level.has(Feature::SnapshotIdPages) {
            true => machine.encode_state_and_id_pages(),
            false => (machine.encode_state(), Vec::new()),
        };
        self.memory.set(encoded.len() as u64);
        let held = machine.store().state();
        self.tail.extend(pages.into_iter().flat_map(record::ids));
        self.tail.extend(record::end(End {
            first_seq: held.first_seq,
            last_seq: held.last_seq,
            machine: encoded,
        }));
        self.complete = true;
    }

    /// Sends the point back, with the sequence and time of the last message that is left out.
    fn confirm_resume_point(&mut self, point: &[u8]) {
        let last = self.replica.query(|machine| {
            let store = machine.store();
            let seq = store.last_matching(&Filters::everything(), self.next_seq - 1)?;
            Some((seq, store.time_of(seq).ok()??))
        });
        let mut fields = FieldWriter::default();
        if let Some((seq, time_ns)) = last {
            fields.u64(seq);
            fields.i64(time_ns);
        }
        put_record(&mut self.out, RESUMED, &[point, &fields.finish()].concat());
    }

    fn announce_size(&mut self) {
        let size = self.replica.read(|machine| Size {
            stream_bytes: machine.store().bytes(),
            memory_bytes: self.replica.leader_bytes(machine),
            sent_bytes: match self.sends_references {
                true => disk_bytes(machine.store()),
                false => machine.store().bytes(),
            },
        });
        put_size(&mut self.out, &size);
    }

    /// Sends the next segment as a reference, if live objects have all of it.
    fn send_reference(&mut self) -> Result<bool, MachineError> {
        let found = self.replica.read(|machine| {
            let (table, store) = (machine.archive(), machine.store());
            let reference = store.reference(self.next_seq)?;
            let is_covered = table.uncovered(store, reference.seqs()).is_none();
            is_covered.then(|| (reference, newest_objects(&self.replica, table)))
        });
        let Some((reference, paths)) = found else {
            return Ok(false);
        };
        let last_seq = *reference.seqs().end();
        let Some(encoded) = reference.encode().map_err(MachineError::new)? else {
            return Ok(false);
        };
        put_reference(&mut self.out, &paths, &encoded);
        self.next_seq = last_seq + 1;
        Ok(true)
    }

    /// Sends the metadata of a message that cannot be read. The receiver may get the content from another replica; if
    /// there is no other replica, the message is given up as lost.
    fn report_corrupt(&mut self, store: &dyn MessageStore, seq: u64) -> Result<(), MachineError> {
        let (here, group) = (self.replica.env.node(), self.replica.group());
        if group.is_some_and(|group| group.members().voters.iter().all(|voter| *voter == here)) {
            store.give_up(seq);
        }
        let gone = || MachineError::new(format!("message {seq} no longer exists"));
        let known = store.damaged_message(seq);
        put_damaged(&mut self.out, &known.ok_or_else(gone)?);
        self.next_seq = seq + 1;
        Ok(())
    }
}

impl SnapshotReader for Reader {
    fn resume(&mut self, point: Bytes) {
        let mut fields = Fields::new(point.clone());
        if let Ok(after_seq) = read_seq(&mut fields) {
            self.sends_references = fields.bool("references").unwrap_or(false);
            self.point = Some(point);
            (self.next_seq, self.is_resumed) = (after_seq + 1, true);
        }
    }

    fn next_chunk(&mut self) -> Result<Option<Bytes>, MachineError> {
        if let Some(point) = self.point.take() {
            self.confirm_resume_point(&point);
        }
        if !std::mem::replace(&mut self.has_begun, true)
            && self.replica.env.level.has(Feature::SnapshotSizes)
        {
            self.announce_size();
        }
        while self.out.len() < BATCH.bytes_max / 2 && !self.complete {
            self.read_more()?;
        }
        while let room @ 1.. = SNAPSHOT_CHUNK_MAX_BYTES.saturating_sub(self.out.len())
            && let Some(piece) = self.tail.front_mut()
        {
            self.out
                .extend_from_slice(&piece.split_to(room.min(piece.len())));
            self.tail.pop_front_if(|piece| piece.is_empty());
        }
        if self.out.is_empty() {
            self.memory.set(0);
            return Ok(None);
        }
        // A transfer that waits for its turn keeps no buffer.
        let chunk = match self.out.len() > SNAPSHOT_CHUNK_MAX_BYTES {
            true => self.out.split_to(SNAPSHOT_CHUNK_MAX_BYTES),
            false => std::mem::take(&mut self.out),
        };
        Ok(Some(chunk.freeze()))
    }
}
