//! Applies [transactions](Transaction), and collects the parts of large ones.

use bytes::Bytes;
use wire::headers::Builder;

use super::StreamMachine;
use super::effect::{Answer, Changes};
use super::headers::Ttl;
use super::manage::Outcome;
use crate::codec::{Damaged, Reader, UNLIMITED, Writer};
use crate::command::{Transaction, TransactionPart, Write};
use crate::error::ApiError;

/// An upper bound on the header block that holds a TTL.
const TTL_HEADER_BYTES: usize = 64;

/// What a stream remembers between transactions.
#[derive(Debug, Default)]
pub(super) struct Transactions {
    /// Of the last transaction.
    writer_bytes: u64,
    /// The parts of an incomplete transaction. Its writer may have failed, so the next transaction discards them.
    staged: Vec<u8>,
}

impl Transactions {
    pub(super) fn memory_bytes(&self) -> u64 {
        self.staged.len() as u64
    }

    /// `None` if there is nothing to remember.
    pub(super) fn encode(&self) -> Option<Bytes> {
        (self.writer_bytes > 0 || !self.staged.is_empty()).then(|| {
            let mut out = Writer::default();
            out.u64(self.writer_bytes);
            out.bytes(&self.staged);
            out.finish()
        })
    }

    pub(super) fn decode(input: &mut Reader) -> Result<Transactions, Damaged> {
        Ok(Transactions {
            writer_bytes: input.u64("writer memory")?,
            staged: input.bytes(UNLIMITED, "staged transaction")?.to_vec(),
        })
    }
}

impl StreamMachine {
    /// [`Transaction::writer_bytes`] of the last transaction; 0 if there was none.
    pub fn writer_bytes(&self) -> u64 {
        self.transactions.writer_bytes
    }

    /// An upper bound on the messages that a transaction removes, besides those that it replaces.
    pub fn removal_count(&self, transaction: &Transaction) -> u64 {
        let counts = transaction.writes.iter().map(|write| match write {
            Write::Put { .. } => 0,
            Write::Clear { subject, .. } => self.store.subject_count(subject),
            Write::Remove(seqs) => seqs.end.saturating_sub(seqs.start),
        });
        counts.fold(0, u64::saturating_add)
    }

    /// Whether a restored message keeps its TTL. Those of an MQTT session store do so whatever the configuration says.
    pub(super) fn restores_ttl_of(&self, subject: &[u8]) -> bool {
        self.config.allow_msg_ttl
            || (self.config.subjects == [wire::mqtt::STATE] && subject.starts_with(b"$MQTT."))
    }

    /// Its result has the stream's new last sequence.
    pub(super) fn transact(
        &mut self,
        transaction: &Transaction,
        changes: &mut Changes,
    ) -> Result<Outcome, messages::Error> {
        self.transactions.staged = Vec::new();
        if let Err(error) = self.check_transaction(transaction) {
            return Ok(Err(error));
        }
        self.transactions.writer_bytes = transaction.writer_bytes;
        for write in &transaction.writes {
            match write {
                Write::Put {
                    subject,
                    payload,
                    replaces,
                    ttl_seconds,
                } => {
                    let seq = self.put(subject, payload, *ttl_seconds)?;
                    changes.stored(seq);
                    if *replaces {
                        self.remove_subject(subject, seq, changes)?;
                    }
                }
                Write::Clear {
                    subject,
                    before_seq,
                } => self.remove_subject(subject, *before_seq, changes)?,
                Write::Remove(seqs) if seqs.is_empty() => {}
                Write::Remove(seqs) => self.remove_range(&(seqs.start..=seqs.end - 1), changes)?,
            }
        }
        let seq = self.store.last_seq();
        Ok(Ok(Answer::Published { seq }))
    }

    pub(super) fn transact_part(
        &mut self,
        part: &TransactionPart,
        changes: &mut Changes,
    ) -> Result<Outcome, messages::Error> {
        let mut staged = std::mem::take(&mut self.transactions.staged);
        if part.offset == 0 {
            staged = Vec::new();
        }
        if part.offset != staged.len() as u64 {
            return Ok(Err(ApiError::BAD_REQUEST));
        }
        staged.extend_from_slice(&part.bytes);
        if !part.is_last {
            self.transactions.staged = staged;
            let seq = self.store.last_seq();
            return Ok(Ok(Answer::Published { seq }));
        }
        let mut input = Reader::new(staged.into());
        match Transaction::read(&mut input) {
            Ok(transaction) if input.remaining() == 0 => self.transact(&transaction, changes),
            _ => Ok(Err(ApiError::BAD_REQUEST)),
        }
    }

    /// Finds every reason to refuse a transaction before its first write.
    fn check_transaction(&self, transaction: &Transaction) -> Result<(), ApiError> {
        let last_seq = self.store.last_seq();
        let fits = |(subject, payload): (&Bytes, &Bytes)| {
            let size = (self.store).message_size(subject.len(), TTL_HEADER_BYTES, payload.len());
            subject.len() <= usize::from(u16::MAX) && size <= messages::MESSAGE_SIZE_BYTES_MAX
        };
        if !self.is_complete() {
            Err(ApiError::stream_store_failed("stream is being restored"))
        } else if transaction.after_seq != last_seq {
            Err(ApiError::stream_wrong_last_sequence(last_seq))
        } else if !transaction.puts().all(fits) {
            Err(ApiError::stream_store_failed("message too large"))
        } else {
            Ok(())
        }
    }

    fn put(
        &mut self,
        subject: &[u8],
        payload: &[u8],
        ttl_seconds: Option<u32>,
    ) -> Result<u64, messages::Error> {
        let seq = self.store.last_seq() + 1;
        let time_ns = self.timeline.stamp(seq);
        // The header carries the TTL into backups.
        let header = |seconds: u32| Builder::new().add_number("Nats-TTL", seconds.into());
        let headers = ttl_seconds.map_or_else(Vec::new, |seconds| header(seconds).build());
        self.store
            .append(seq, time_ns, subject, &headers, payload)?;
        if let Some(seconds) = ttl_seconds {
            self.ttls
                .insert(seq, Ttl::Seconds(seconds.into()), self.now_ns());
        }
        Ok(seq)
    }
}
