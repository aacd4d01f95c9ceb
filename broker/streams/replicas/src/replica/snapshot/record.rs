//! The records of a snapshot: `length: u32 LE, tag: u8, body`, cut into chunks anywhere. A snapshot that does not start
//! with a version record is version 1.

use std::ops::RangeInclusive;

use bytes::{BufMut, Bytes, BytesMut};
use jetstream::codec::{Damaged, Reader as Fields, Writer as FieldWriter};
use messages::{DamagedMessage, StoredMessage};
use storage::format::Format;

use crate::replica::owner::State;
use crate::replica::pages::PAGE_BYTES_MAX;

pub(super) const FORMAT: Format = Format::new("stream snapshot", 1);
pub(super) const VERSION: u8 = 0;
pub(super) const MESSAGE: u8 = 1;
pub(super) const DELETED: u8 = 2;
pub(super) const STATE: u8 = 3;
pub(super) const DAMAGED: u8 = 4;
// The next two are sent only to a receiver that has named a resume point.
/// The first record of a resumed transfer: the sequence up to which messages are left out.
pub(super) const RESUMED: u8 = 5;
/// A [`Summary`], which replaces all `DELETED` records.
pub(super) const SUMMARY: u8 = 6;
/// Messages in the archive, with the paths of objects to look for. Only for a receiver whose resume point accepts that.
pub(super) const REFERENCE: u8 = 7;
/// A [`Size`], before the first message. Only with [`crate::level::Feature::SnapshotSizes`].
pub(super) const SIZE: u8 = 8;
/// A page of the message IDs that the following state leaves out. Only with [`crate::level::Feature::SnapshotIdPages`].
pub(super) const IDS: u8 = 9;

/// Several objects are probed, so that one lost object does not make a shared archive look like a separate one.
pub(super) const PROBED_OBJECTS_MAX: usize = 2;

/// Longest record of a snapshot, in bytes: the largest message, or the machine's state.
pub(super) const RECORD_BYTES_MAX: usize = 1 << 30;
const FIELD_BYTES_MAX: usize = messages::MESSAGE_SIZE_BYTES_MAX as usize;

pub(super) struct End {
    pub first_seq: u64,
    pub last_seq: u64,
    pub machine: Bytes,
}

/// The size of the sender's messages.
pub(super) struct Size {
    pub stream_bytes: u64,
    /// The part of them that is not sent as references.
    pub sent_bytes: u64,
    /// The memory of the whole state.
    pub memory_bytes: u64,
}

pub(super) fn put_size(out: &mut BytesMut, size: &Size) {
    let mut body = FieldWriter::default();
    body.u64(size.stream_bytes);
    body.u64(size.sent_bytes);
    body.u64(size.memory_bytes);
    put_record(out, SIZE, &body.finish());
}

pub(super) fn read_size(fields: &mut Fields) -> Result<Size, Damaged> {
    Ok(Size {
        stream_bytes: fields.u64("stream size")?,
        sent_bytes: fields.u64("transfer size")?,
        memory_bytes: fields.u64("state size")?,
    })
}

/// Which messages the sender has.
#[derive(Default)]
pub(super) struct Summary {
    /// The sender's message count. `None` if it left nothing out.
    pub messages: Option<u64>,
    /// No command after this index has erased a message.
    pub erased_until: u64,
    /// The gaps of a summary stay encoded, because there may be one for each message.
    encoded_gaps: Bytes,
    /// The gaps of `DELETED` records.
    pub deleted: Vec<RangeInclusive<u64>>,
}

impl Summary {
    /// The sequences that the sender does not have, ascending.
    pub(super) fn gaps(&self, first_seq: u64) -> impl Iterator<Item = RangeInclusive<u64>> + use<> {
        let mut fields = Fields::new(self.encoded_gaps.clone());
        let mut end = 0_u64;
        let encoded = std::iter::from_fn(move || {
            let start = end.saturating_add(fields.u64("gap").ok()?);
            end = start.saturating_add(fields.u64("gap").ok()?);
            Some(start..=end)
        });
        let before = 0..=first_seq.saturating_sub(1);
        [before]
            .into_iter()
            .chain(self.deleted.clone())
            .chain(encoded)
    }
}

pub(super) fn put_summary(out: &mut BytesMut, state: &State) {
    let (store, mut body, mut previous) = (state.machine.store(), FieldWriter::default(), 0);
    body.u64(store.state().messages);
    body.u64(state.erased_until);
    for gap in store.deleted() {
        body.u64(gap.start() - previous);
        body.u64(gap.end() - gap.start());
        previous = *gap.end();
    }
    put_record(out, SUMMARY, &body.finish());
}

pub(super) fn read_summary(fields: &mut Fields) -> Result<Summary, Damaged> {
    let messages = Some(fields.u64("message count")?);
    let erased_until = fields.u64("last erasure")?;
    let mut check = fields.clone();
    while check.remaining() > 0 {
        check.u64("gap")?;
        check.u64("gap")?;
    }
    Ok(Summary {
        messages,
        erased_until,
        encoded_gaps: Bytes::copy_from_slice(&fields.take_rest()),
        deleted: Vec::new(),
    })
}

pub(super) fn put_record(out: &mut BytesMut, tag: u8, body: &[u8]) {
    out.put_u32_le(1 + body.len() as u32);
    out.put_u8(tag);
    out.put_slice(body);
}

pub(super) fn put_message(out: &mut BytesMut, message: &StoredMessage) {
    let size = message.subject.len() + message.headers.len() + message.payload.len();
    let mut body = FieldWriter::with_capacity(size + 48);
    body.u64(message.seq);
    body.i64(message.time_ns);
    body.bytes(&message.subject);
    body.bytes(&message.headers);
    body.bytes(&message.payload);
    put_record(out, MESSAGE, &body.finish());
}

/// Reads a sequence, and rejects `u64::MAX` so that adding one cannot overflow.
pub(super) fn read_seq(fields: &mut Fields) -> Result<u64, Damaged> {
    match fields.u64("sequence")? {
        u64::MAX => Err(fields.damaged("sequence")),
        seq => Ok(seq),
    }
}

pub(super) fn read_message(fields: &mut Fields) -> Result<StoredMessage, Damaged> {
    Ok(StoredMessage {
        seq: read_seq(fields)?,
        time_ns: fields.i64("time")?,
        subject: fields.bytes(FIELD_BYTES_MAX, "subject")?,
        headers: fields.bytes(FIELD_BYTES_MAX, "headers")?,
        payload: fields.bytes(FIELD_BYTES_MAX, "payload")?,
    })
}

pub(super) fn put_reference(out: &mut BytesMut, paths: &[String], reference: &[u8]) {
    let mut body = FieldWriter::default();
    body.u64(paths.len() as u64);
    paths.iter().for_each(|path| body.str(path));
    body.bytes(reference);
    put_record(out, REFERENCE, &body.finish());
}

pub(super) fn read_reference(fields: &mut Fields) -> Result<(Vec<String>, Bytes), Damaged> {
    let count = fields.count(PROBED_OBJECTS_MAX, "object count")?;
    let paths = (0..count).map(|_| fields.string(FIELD_BYTES_MAX, "object"));
    let paths = paths.collect::<Result<_, _>>()?;
    Ok((paths, fields.bytes(RECORD_BYTES_MAX, "reference")?))
}

pub(super) fn put_damaged(out: &mut BytesMut, message: &DamagedMessage) {
    let subject = message.subject.as_deref().unwrap_or_default();
    let mut body = FieldWriter::with_capacity(subject.len() + 48);
    body.u64(message.seq);
    body.i64(message.time_ns);
    body.u64(message.size_bytes);
    body.bool(message.is_lost);
    // An empty subject encodes an unknown one, because no real message has an empty subject.
    body.bytes(subject);
    put_record(out, DAMAGED, &body.finish());
}

pub(super) fn read_damaged(fields: &mut Fields) -> Result<DamagedMessage, Damaged> {
    Ok(DamagedMessage {
        seq: read_seq(fields)?,
        time_ns: fields.i64("time")?,
        size_bytes: fields.u64("size")?,
        is_lost: fields.bool("loss")?,
        subject: Some(fields.bytes(FIELD_BYTES_MAX, "subject")?)
            .filter(|subject| !subject.is_empty()),
    })
}

pub(super) fn put_deleted(out: &mut BytesMut, range: &RangeInclusive<u64>) {
    let mut body = FieldWriter::with_capacity(20);
    body.u64(*range.start());
    body.u64(*range.end());
    put_record(out, DELETED, &body.finish());
}

pub(super) fn read_deleted(fields: &mut Fields) -> Result<RangeInclusive<u64>, Damaged> {
    Ok(fields.u64("first deleted")?..=fields.u64("last deleted")?)
}

/// A record whose last field is `content`, in two pieces. It does not copy the content.
fn in_pieces(tag: u8, mut fields: FieldWriter, content: Bytes) -> [Bytes; 2] {
    fields.u64(content.len() as u64);
    let fields = fields.finish();
    let mut head = BytesMut::new();
    head.put_u32_le((1 + fields.len() + content.len()) as u32);
    head.put_u8(tag);
    head.put_slice(&fields);
    [head.freeze(), content]
}

pub(super) fn ids(page: Bytes) -> [Bytes; 2] {
    in_pieces(IDS, FieldWriter::default(), page)
}

pub(super) fn read_ids(fields: &mut Fields) -> Result<Bytes, Damaged> {
    fields.bytes(PAGE_BYTES_MAX as usize, "message IDs")
}

pub(super) fn end(end: End) -> [Bytes; 2] {
    let mut fields = FieldWriter::default();
    fields.u64(end.first_seq);
    fields.u64(end.last_seq);
    in_pieces(STATE, fields, end.machine)
}

pub(super) fn read_end(fields: &mut Fields) -> Result<End, Damaged> {
    Ok(End {
        first_seq: fields.u64("first sequence")?,
        last_seq: read_seq(fields)?,
        machine: fields.bytes(RECORD_BYTES_MAX, "machine state")?,
    })
}
