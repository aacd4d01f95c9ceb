//! The command by which a stream's only writer, an MQTT session store, changes it.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use primitives::varint;

use super::Action;
use crate::codec::{Damaged, Reader, UNLIMITED, Writer};

/// An upper bound on a command's bytes besides its writes, or besides the bytes of its part.
const COMMAND_OVERHEAD_BYTES: usize = 128;
/// An upper bound on a write's bytes besides its subject and payload.
const WRITE_OVERHEAD_BYTES: usize = 2 + 3 * varint::BYTES_MAX;

const PUT: u8 = 1;
const CLEAR: u8 = 2;
const REMOVE: u8 = 3;

/// Writes that apply in order, and all or none. No rule of publishing and no limit of the stream applies to them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Transaction {
    /// The stream's last sequence must be this one. Each [`Write::Put`] then takes the next.
    pub after_seq: u64,
    /// The memory of the writer. Every replica keeps as much free, so that it can lead.
    pub writer_bytes: u64,
    pub writes: Vec<Write>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Write {
    Put {
        subject: Bytes,
        payload: Bytes,
        /// It removes the earlier messages of its subject.
        replaces: bool,
        /// Applies even if the stream does not allow TTLs.
        ttl_seconds: Option<u32>,
    },
    /// Removes the messages of a literal subject that are below a sequence.
    Clear { subject: Bytes, before_seq: u64 },
    /// Removes those of these messages that still exist.
    Remove(Range<u64>),
}

/// A part of an encoded [`Transaction`] that exceeds one command. The transaction applies with its last part.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransactionPart {
    /// The total size of the earlier parts.
    pub offset: u64,
    pub is_last: bool,
    pub bytes: Bytes,
}

impl Transaction {
    /// The actions that apply it, for commands of at most `command_bytes`. Propose each once the one before is applied.
    pub fn into_actions(self, command_bytes: usize) -> Vec<Action> {
        let size_bound = self.size_bound();
        if size_bound <= command_bytes {
            return vec![Action::Transact(Arc::new(self))];
        }
        let mut out = Writer::with_capacity(size_bound);
        self.write(&mut out);
        let encoded = out.finish();
        let step = command_bytes.saturating_sub(COMMAND_OVERHEAD_BYTES).max(1);
        let part = |offset: usize| {
            let end = encoded.len().min(offset + step);
            Action::TransactPart(TransactionPart {
                offset: offset as u64,
                is_last: end == encoded.len(),
                bytes: encoded.slice(offset..end),
            })
        };
        (0..encoded.len()).step_by(step).map(part).collect()
    }

    /// An upper bound on the size of its command.
    pub(super) fn size_bound(&self) -> usize {
        let sizes = self.writes.iter().map(|write| match write {
            Write::Put {
                subject, payload, ..
            } => subject.len() + payload.len(),
            Write::Clear { subject, .. } => subject.len(),
            Write::Remove(_) => 0,
        });
        COMMAND_OVERHEAD_BYTES + self.writes.len() * WRITE_OVERHEAD_BYTES + sizes.sum::<usize>()
    }

    /// The subjects and payloads that it stores.
    pub fn puts(&self) -> impl Iterator<Item = (&Bytes, &Bytes)> {
        self.writes.iter().filter_map(|write| match write {
            Write::Put {
                subject, payload, ..
            } => Some((subject, payload)),
            Write::Clear { .. } | Write::Remove(_) => None,
        })
    }

    pub(super) fn write(&self, out: &mut Writer) {
        out.u64(self.after_seq);
        out.u64(self.writer_bytes);
        out.list(&self.writes, |out, write| write.write(out));
    }

    pub(crate) fn read(input: &mut Reader) -> Result<Transaction, Damaged> {
        Ok(Transaction {
            after_seq: input.u64("transaction sequence")?,
            writer_bytes: input.u64("writer memory")?,
            writes: input.list(UNLIMITED, "write count", Write::read)?,
        })
    }
}

impl Write {
    fn write(&self, out: &mut Writer) {
        match self {
            Write::Put {
                subject,
                payload,
                replaces,
                ttl_seconds,
            } => {
                out.u8(PUT);
                out.bytes(subject);
                out.bytes(payload);
                out.bool(*replaces);
                out.option(ttl_seconds.map(u64::from), Writer::u64);
            }
            Write::Clear {
                subject,
                before_seq,
            } => {
                out.u8(CLEAR);
                out.bytes(subject);
                out.u64(*before_seq);
            }
            Write::Remove(seqs) => {
                out.u8(REMOVE);
                out.u64(seqs.start);
                out.u64(seqs.end);
            }
        }
    }

    fn read(input: &mut Reader) -> Result<Write, Damaged> {
        Ok(match input.u8("write kind")? {
            PUT => Write::Put {
                subject: input.bytes(UNLIMITED, "subject")?,
                payload: input.bytes(UNLIMITED, "payload")?,
                replaces: input.bool("replacement")?,
                ttl_seconds: input.option("ttl", |input| {
                    u32::try_from(input.u64("ttl")?).map_err(|_| input.damaged("ttl"))
                })?,
            },
            CLEAR => Write::Clear {
                subject: input.bytes(UNLIMITED, "subject")?,
                before_seq: input.u64("end sequence")?,
            },
            REMOVE => Write::Remove(input.u64("first sequence")?..input.u64("end sequence")?),
            _ => return Err(input.newer("write kind")),
        })
    }
}

impl TransactionPart {
    pub(super) fn write(&self, out: &mut Writer) {
        out.u64(self.offset);
        out.bool(self.is_last);
        out.bytes(&self.bytes);
    }

    pub(super) fn read(input: &mut Reader) -> Result<TransactionPart, Damaged> {
        Ok(TransactionPart {
            offset: input.u64("part offset")?,
            is_last: input.bool("last part")?,
            bytes: input.bytes(UNLIMITED, "part")?,
        })
    }
}
