//! Brings a far-behind replica up to date without stopping the stream.
//!
//! The reader copies messages while commands go on being applied, and takes the exact state at the
//! end: which messages are alive, the machine's state, and the index it stands at. What was removed
//! in between is removed at the receiver then, and commands up to that index, which the log sends
//! again, are skipped by it. So the picture may be later than the position consensus gave it, never
//! in between two commands.
//!
//! A message that is damaged here goes as what is known of it. The receiver keeps its own copy, if it has one; else the
//! message is damaged there, too, until another replica helps.
//!
//! The stream of chunks is a sequence of records `length: u32 LE, tag: u8, body`, cut anywhere. A snapshot that does not
//! start with a version record is version 1.

use std::ops::RangeInclusive;
use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use consensus::{MachineError, SNAPSHOT_CHUNK_MAX_BYTES, SnapshotReader, SnapshotWriter};
use jetstream::StreamMachine;
use jetstream::codec::{Damaged, Reader as Fields, Writer as FieldWriter};
use messages::{DamagedMessage, Erase, MemoryStore, MessageStore, ReadLimits, StoredMessage};
use storage::format::Format;

use super::directory::Sealed;
use super::{Asset, State};

const FORMAT: Format = Format::new("stream snapshot", 1);

const VERSION: u8 = 0;
const MESSAGE: u8 = 1;
const DELETED: u8 = 2;
const STATE: u8 = 3;
const DAMAGED: u8 = 4;

/// Longest record of a snapshot, in bytes: the largest message, or the machine's state.
const RECORD_BYTES_MAX: usize = 1 << 30;
const FIELD_BYTES_MAX: usize = messages::MESSAGE_SIZE_BYTES_MAX as usize;
/// Messages read under one lock.
const BATCH: ReadLimits = ReadLimits {
    messages_max: 4096,
    bytes_max: SNAPSHOT_CHUNK_MAX_BYTES / 2,
};

/// Reads a replica from front to back.
pub struct Reader {
    asset: Arc<Asset>,
    next_seq: u64,
    out: BytesMut,
    complete: bool,
}

impl Reader {
    pub fn new(asset: Arc<Asset>) -> Self {
        Reader {
            asset,
            next_seq: 0,
            out: BytesMut::new(),
            complete: false,
        }
    }

    fn read_more(&mut self) -> Result<(), MachineError> {
        let asset = self.asset.clone();
        let state = asset.state.read();
        let store = state.machine.store();
        let batch = store.read_batch(self.next_seq, BATCH);
        let batch = match batch {
            Ok(batch) => batch,
            Err(messages::Error::Damaged { seq }) => return self.tell_damaged(store, seq),
            Err(messages::Error::Archived { seq }) => {
                crate::archive::request(&asset, seq);
                return Err(MachineError::passing(messages::Error::Archived { seq }));
            }
            Err(error) => return Err(MachineError::new(error)),
        };
        for message in &batch {
            self.next_seq = message.seq + 1;
            put_message(&mut self.out, message);
        }
        if self.next_seq > store.last_seq() || batch.is_empty() {
            for range in store.deleted() {
                put_deleted(&mut self.out, &range);
            }
            put_state(&mut self.out, &state);
            self.complete = true;
        }
        Ok(())
    }

    /// Sends what is known of a message that cannot be read. The receiver may get its content from another
    /// replica, unless there is none.
    fn tell_damaged(&mut self, store: &dyn MessageStore, seq: u64) -> Result<(), MachineError> {
        let (here, group) = (self.asset.env.node(), self.asset.group());
        if group.is_some_and(|group| group.members().voters.iter().all(|voter| *voter == here)) {
            store.give_up(seq);
        }
        let known = store.damaged_message(seq);
        put_damaged(&mut self.out, &known.ok_or_else(|| gone(seq))?);
        self.next_seq = seq + 1;
        Ok(())
    }
}

fn gone(seq: u64) -> MachineError {
    MachineError::new(format!("message {seq} is gone"))
}

impl SnapshotReader for Reader {
    fn next_chunk(&mut self) -> Result<Option<Bytes>, MachineError> {
        while self.out.is_empty() && !self.complete {
            self.read_more()?;
        }
        if self.out.is_empty() {
            return Ok(None);
        }
        let length = self.out.len().min(SNAPSHOT_CHUNK_MAX_BYTES);
        Ok(Some(self.out.split_to(length).freeze()))
    }
}

/// Builds the received replica beside the one in force.
pub struct Writer {
    asset: Arc<Asset>,
    generation: u64,
    store: Box<dyn MessageStore>,
    input: BytesMut,
    end: Option<End>,
    /// All of it, durable, waiting to be put in force.
    machine: Option<StreamMachine>,
}

struct End {
    first_seq: u64,
    last_seq: u64,
    machine: Bytes,
}

impl Writer {
    pub fn new(asset: Arc<Asset>) -> Result<Self, MachineError> {
        let assignment = asset.assignment.read().clone();
        let (generation, store) = asset
            .directory
            .next_store(&asset.env, &assignment)
            .map_err(MachineError::new)?;
        Ok(Writer {
            asset,
            generation,
            store,
            input: BytesMut::new(),
            end: None,
            machine: None,
        })
    }

    /// Makes the received messages durable with the seal, and a machine of them.
    fn build(&mut self, seal: Bytes) -> Result<StreamMachine, MachineError> {
        let Some(end) = &self.end else {
            return Err(MachineError::new("snapshot ended before its state"));
        };
        self.store.compact(end.first_seq).map_err(failed)?;
        self.store.skip_to(end.last_seq + 1);
        let sealed = Sealed {
            consensus: seal,
            machine: end.machine.clone(),
        };
        self.store.checkpoint(&sealed.encode()).map_err(failed)?;
        let store = std::mem::replace(&mut self.store, Box::new(MemoryStore::new()));
        StreamMachine::decode_state(sealed.machine, store).map_err(MachineError::new)
    }

    fn record(&mut self, tag: u8, body: Bytes) -> Result<(), MachineError> {
        let mut fields = Fields::new(body);
        match tag {
            VERSION => {
                let version = fields.u8("version").map_err(MachineError::new)?;
                FORMAT.check(version.into()).map_err(MachineError::new)
            }
            MESSAGE => {
                let message = read_message(&mut fields).map_err(MachineError::new)?;
                self.append(&message)
            }
            DAMAGED => {
                let message = read_damaged(&mut fields).map_err(MachineError::new)?;
                match self.own_copy(&message)? {
                    Some(own) => self.append(&own),
                    None => self
                        .store
                        .append_damaged(&message)
                        .map_err(MachineError::new),
                }
            }
            DELETED => {
                let range = read_deleted(&mut fields).map_err(MachineError::new)?;
                self.remove(range)
            }
            STATE => {
                self.end = Some(read_end(&mut fields).map_err(MachineError::new)?);
                Ok(())
            }
            _ => Err(MachineError::new("snapshot has an unknown record")),
        }
    }

    fn append(&mut self, message: &StoredMessage) -> Result<(), MachineError> {
        let StoredMessage {
            seq,
            time_ns,
            subject,
            headers,
            payload,
        } = message;
        self.store
            .append(*seq, *time_ns, subject, headers, payload)
            .map_err(MachineError::new)
    }

    /// What this replica has of a message that the sender cannot read. It may be the only copy, and the store that it
    /// is in is about to go.
    ///
    /// # Errors
    /// It is archived. It will be here when the sender begins anew, or is known to be lost.
    fn own_copy(&self, damaged: &DamagedMessage) -> Result<Option<StoredMessage>, MachineError> {
        let own = match self.asset.read(|machine| machine.store().get(damaged.seq)) {
            Ok(own) => own,
            Err(error @ messages::Error::Archived { seq }) => {
                crate::archive::request(&self.asset, seq);
                return Err(MachineError::passing(error));
            }
            Err(_) => None,
        };
        Ok(own.filter(|own| {
            let subject = damaged.subject.as_ref();
            subject.is_none_or(|subject| *subject == own.subject)
        }))
    }

    fn remove(&mut self, range: RangeInclusive<u64>) -> Result<(), MachineError> {
        let filters = messages::Filters::everything();
        let mut seq = *range.start();
        while let Some(found) = self.store.next_matching(&filters, seq)
            && found <= *range.end()
        {
            self.store
                .remove(found, Erase::No)
                .map_err(MachineError::new)?;
            seq = found + 1;
        }
        Ok(())
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        self.asset.directory.give_up(self.generation);
    }
}

impl SnapshotWriter for Writer {
    fn chunk(&mut self, chunk: Bytes) -> Result<(), MachineError> {
        self.input.extend_from_slice(&chunk);
        while let Some(head) = self.input.first_chunk::<4>() {
            let length = u32::from_le_bytes(*head) as usize;
            if length == 0 || length > RECORD_BYTES_MAX {
                return Err(MachineError::new(
                    "snapshot has a record of impossible length",
                ));
            }
            if self.input.len() < 4 + length {
                break;
            }
            self.input.advance(4);
            let mut record = self.input.split_to(length).freeze();
            let tag = record.get_u8();
            self.record(tag, record)?;
        }
        Ok(())
    }

    fn finish(&mut self, seal: Bytes) -> Result<(), MachineError> {
        let machine = match self.machine.take() {
            Some(machine) => machine,
            None => self.build(seal)?,
        };
        // The old store's files go away with the switch: the lock keeps readers out meanwhile.
        let mut state = self.asset.state.write();
        let directory = &self.asset.directory;
        if let Err(error) = directory.switch_to(&*self.asset.env.fs, self.generation) {
            self.machine = Some(machine);
            return Err(failed(error));
        }
        *state = State {
            machine,
            failed: None,
        };
        Ok(())
    }
}

/// A full device has room again some day.
fn failed(error: impl Into<messages::Error>) -> MachineError {
    match error.into() {
        error @ messages::Error::Full => MachineError::passing(error),
        error => MachineError::new(error),
    }
}

fn put_record(out: &mut BytesMut, tag: u8, body: &[u8]) {
    out.put_u32_le(1 + body.len() as u32);
    out.put_u8(tag);
    out.put_slice(body);
}

fn put_message(out: &mut BytesMut, message: &StoredMessage) {
    let size = message.subject.len() + message.headers.len() + message.payload.len();
    let mut body = FieldWriter::with_capacity(size + 48);
    body.u64(message.seq);
    body.i64(message.time_ns);
    body.bytes(&message.subject);
    body.bytes(&message.headers);
    body.bytes(&message.payload);
    put_record(out, MESSAGE, &body.finish());
}

/// A sequence that has a successor.
fn read_seq(fields: &mut Fields) -> Result<u64, Damaged> {
    match fields.u64("sequence")? {
        u64::MAX => Err(fields.damaged("sequence")),
        seq => Ok(seq),
    }
}

fn read_message(fields: &mut Fields) -> Result<StoredMessage, Damaged> {
    Ok(StoredMessage {
        seq: read_seq(fields)?,
        time_ns: fields.i64("time")?,
        subject: fields.bytes(FIELD_BYTES_MAX, "subject")?,
        headers: fields.bytes(FIELD_BYTES_MAX, "headers")?,
        payload: fields.bytes(FIELD_BYTES_MAX, "payload")?,
    })
}

fn put_damaged(out: &mut BytesMut, message: &DamagedMessage) {
    let subject = message.subject.as_deref().unwrap_or_default();
    let mut body = FieldWriter::with_capacity(subject.len() + 48);
    body.u64(message.seq);
    body.i64(message.time_ns);
    body.u64(message.size_bytes);
    body.bool(message.is_lost);
    // No message has an empty subject.
    body.bytes(subject);
    put_record(out, DAMAGED, &body.finish());
}

fn read_damaged(fields: &mut Fields) -> Result<DamagedMessage, Damaged> {
    Ok(DamagedMessage {
        seq: read_seq(fields)?,
        time_ns: fields.i64("time")?,
        size_bytes: fields.u64("size")?,
        is_lost: fields.bool("loss")?,
        subject: Some(fields.bytes(FIELD_BYTES_MAX, "subject")?)
            .filter(|subject| !subject.is_empty()),
    })
}

fn put_deleted(out: &mut BytesMut, range: &RangeInclusive<u64>) {
    let mut body = FieldWriter::with_capacity(20);
    body.u64(*range.start());
    body.u64(*range.end());
    put_record(out, DELETED, &body.finish());
}

fn read_deleted(fields: &mut Fields) -> Result<RangeInclusive<u64>, Damaged> {
    Ok(fields.u64("first deleted")?..=fields.u64("last deleted")?)
}

fn put_state(out: &mut BytesMut, state: &State) {
    let held = state.machine.store().state();
    let machine = state.machine.encode_state();
    let mut body = FieldWriter::with_capacity(machine.len() + 48);
    body.u64(held.first_seq);
    body.u64(held.last_seq);
    body.bytes(&machine);
    put_record(out, STATE, &body.finish());
}

fn read_end(fields: &mut Fields) -> Result<End, Damaged> {
    Ok(End {
        first_seq: fields.u64("first sequence")?,
        last_seq: read_seq(fields)?,
        machine: fields.bytes(RECORD_BYTES_MAX, "machine state")?,
    })
}

#[cfg(test)]
mod tests {
    use consensus::Machine;
    use jetstream::StreamConfig;
    use jetstream::command::{Action, Command, Publish};

    use super::*;
    use crate::testing;

    const PRECIOUS: &[u8] = b"precious";

    /// A replica with one precious message, in a segment that is finished.
    fn replica(engine: &crate::Engine) -> Arc<Asset> {
        let publish = |payload: &[u8]| Publish {
            subject: "a".into(),
            payload: Bytes::copy_from_slice(payload),
            ..Publish::default()
        };
        let asset = open(engine);
        let fill = vec![0; messages::FileOptions::default().segment_size_bytes as usize];
        for (index, payload) in [PRECIOUS, &fill, b"last"].into_iter().enumerate() {
            let command = Command {
                time_ns: 1,
                proposal: None,
                action: Action::PublishBatch(vec![publish(payload)]),
            };
            asset.apply(index as u64 + 1, command.encode());
        }
        Machine::checkpoint(&*asset, Bytes::new()).expect("durable");
        asset
    }

    fn open(engine: &crate::Engine) -> Arc<Asset> {
        let assignment = testing::assignment(StreamConfig::default());
        Asset::open(engine.env().clone(), assignment).expect("it opens")
    }

    /// A replica that has lost its precious message.
    fn broken(engine: &crate::Engine) -> Arc<Asset> {
        drop(replica(engine));
        let env = engine.env();
        let streams = env.options.store_dir.join("streams");
        assert!(testing::damage(&*env.fs, &streams, PRECIOUS));
        open(engine)
    }

    fn transfer(from: &Arc<Asset>, to: &Arc<Asset>) -> Result<(), MachineError> {
        let mut sent = Reader::new(from.clone());
        let mut received = Writer::new(to.clone())?;
        while let Some(chunk) = sent.next_chunk()? {
            received.chunk(chunk)?;
        }
        received.finish(Bytes::new())
    }

    fn precious(asset: &Asset) -> Result<Bytes, messages::Error> {
        let message = asset.read(|machine| machine.store().get(1))?;
        Ok(message.expect("there").payload)
    }

    #[tokio::test]
    async fn a_replica_keeps_its_copy_of_what_the_sender_has_lost() {
        let (first, _start) = testing::lone_server();
        let (second, _start) = testing::lone_server();
        let (broken, whole) = (broken(&first), replica(&second));
        transfer(&broken, &whole).expect("all is sent");
        assert_eq!(precious(&whole).expect("readable"), PRECIOUS);
    }

    #[tokio::test]
    async fn it_gets_that_copy_from_its_archive() {
        let (first, _start) = testing::lone_server();
        let (second, _start) = testing::archiving_server();
        let (broken, whole) = (broken(&first), replica(&second));
        whole.archive().await.expect("there is an archive");
        // The first names what is archived, the second lets the file go.
        for _ in 0..2 {
            Machine::checkpoint(&*whole, Bytes::new()).expect("durable");
        }
        assert!(matches!(
            precious(&whole),
            Err(messages::Error::Archived { seq: 1 })
        ));
        let refused = transfer(&broken, &whole).expect_err("it is not here");
        assert!(refused.may_pass());
        while precious(&whole).is_err() {
            tokio::task::yield_now().await;
        }
        transfer(&broken, &whole).expect("all is sent");
        assert_eq!(precious(&whole).expect("readable"), PRECIOUS);
    }

    #[tokio::test]
    async fn a_newer_snapshot_is_refused_and_the_replica_kept() {
        let (engine, _start) = testing::lone_server();
        let asset = replica(&engine);
        let mut chunk = BytesMut::new();
        put_record(&mut chunk, VERSION, &[2]);
        let refused = Writer::new(asset.clone()).unwrap().chunk(chunk.freeze());
        let refused = refused.unwrap_err().to_string();
        assert!(refused.contains("snapshot format version 2"), "{refused}");
        drop(asset);
        assert_eq!(precious(&open(&engine)).unwrap(), PRECIOUS);
    }
}
