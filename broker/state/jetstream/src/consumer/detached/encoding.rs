//! The binary form of detached messages and of their changes.

use bytes::Bytes;
use messages::StoredMessage;

use super::expired::{Expired, Run, read_deliveries};
use super::{Attempt, Change, Detached, Letter, LetterId, REMEMBERED_MAX, Reason};
use crate::codec::{Damaged, Reader, UNLIMITED, Writer};
use crate::consumer::config::dead_letter::MAX_DETAIL_BYTES;
use crate::consumer::progress::sequence;

const REDRIVE: u8 = 1;
const ATTEMPT: u8 = 2;
const FINISH: u8 = 3;
const FAIL: u8 = 4;
const LETTER: u8 = 5;
const COPIED: u8 = 6;
const EXPIRED_RUN: u8 = 7;

const MAX_DELIVER: u8 = 1;
const TERMINATED: u8 = 2;
const EXPIRED: u8 = 3;

impl Change {
    pub(crate) fn write(&self, out: &mut Writer) {
        match self {
            Change::Redrive { id, message } => {
                out.u8(REDRIVE);
                out.option(id.as_ref(), write_id);
                write_message(out, message);
            }
            Change::Attempt {
                stream_seq,
                attempt,
            } => {
                out.u8(ATTEMPT);
                out.u64(*stream_seq);
                write_attempt(out, attempt);
            }
            Change::Finish { stream_seq } => {
                out.u8(FINISH);
                out.u64(*stream_seq);
            }
            Change::Fail {
                stream_seq,
                number,
                reason,
            } => {
                out.u8(FAIL);
                out.u64(*stream_seq);
                out.u64(*number);
                write_reason(out, reason);
            }
            Change::Letter(letter) => {
                out.u8(LETTER);
                write_letter(out, letter);
            }
            Change::Expired(run) => {
                out.u8(EXPIRED_RUN);
                run.write(out);
            }
            Change::Copied { through, dropped } => {
                out.u8(COPIED);
                out.u64(*through);
                out.u64(*dropped);
            }
        }
    }

    pub(crate) fn read(input: &mut Reader) -> Result<Change, Damaged> {
        Ok(match input.u8("change kind")? {
            REDRIVE => Change::Redrive {
                id: input.option("dead letter ID", read_id)?,
                message: read_message(input)?,
            },
            ATTEMPT => Change::Attempt {
                stream_seq: sequence(input)?,
                attempt: read_attempt(input)?,
            },
            FINISH => Change::Finish {
                stream_seq: sequence(input)?,
            },
            FAIL => Change::Fail {
                stream_seq: sequence(input)?,
                number: sequence(input)?,
                reason: read_reason(input)?,
            },
            LETTER => Change::Letter(read_letter(input)?),
            COPIED => Change::Copied {
                through: sequence(input)?,
                dropped: sequence(input)?,
            },
            EXPIRED_RUN => Change::Expired(Run::read(input)?),
            _ => return Err(input.damaged("change kind")),
        })
    }
}

impl Detached {
    pub(crate) fn encode(&self, out: &mut Writer) {
        out.u64(self.redriven.len() as u64);
        for redriven in self.redriven.values() {
            write_message(out, &redriven.message);
            write_attempt(out, &redriven.attempt);
        }
        out.u64(self.letters.len() as u64);
        for letter in &self.letters {
            write_letter(out, letter);
        }
        out.u64(self.remembered.len() as u64);
        for id in &self.remembered {
            write_id(out, id);
        }
        for value in [self.last_number, self.moves, self.copied, self.dropped] {
            out.u64(value);
        }
        self.expired.encode(out);
    }

    pub(crate) fn decode(input: &mut Reader) -> Result<Detached, Damaged> {
        let mut all = Detached::default();
        for _ in 0..input.count(UNLIMITED, "redriven count")? {
            all.insert(read_message(input)?, read_attempt(input)?);
        }
        for _ in 0..input.count(UNLIMITED, "dead letter count")? {
            all.push(read_letter(input)?);
        }
        all.remembered = input.list(REMEMBERED_MAX, "dead letter ID count", read_id)?;
        all.last_number = all.last_number.max(sequence(input)?);
        all.moves = sequence(input)?;
        all.copied = sequence(input)?;
        all.dropped = sequence(input)?;
        all.expired = Expired::decode(input)?;
        Ok(all)
    }
}

fn write_id(out: &mut Writer, id: &LetterId) {
    out.u64(id.seq);
    out.i64(id.time_ns);
}

fn read_id(input: &mut Reader) -> Result<LetterId, Damaged> {
    Ok(LetterId {
        seq: input.u64("dead letter sequence")?,
        time_ns: input.i64("dead letter time")?,
    })
}

fn write_message(out: &mut Writer, message: &StoredMessage) {
    out.u64(message.seq);
    out.i64(message.time_ns);
    out.bytes(&message.subject);
    out.bytes(&message.headers);
    out.bytes(&message.payload);
}

fn read_message(input: &mut Reader) -> Result<StoredMessage, Damaged> {
    Ok(StoredMessage {
        seq: sequence(input)?,
        time_ns: input.i64("message time")?,
        subject: read_copy(input, "subject")?,
        headers: read_copy(input, "headers")?,
        payload: read_copy(input, "payload")?,
    })
}

/// A slice would keep the whole log entry or checkpoint in memory.
fn read_copy(input: &mut Reader, what: &'static str) -> Result<Bytes, Damaged> {
    Ok(Bytes::copy_from_slice(&input.bytes(UNLIMITED, what)?))
}

fn write_attempt(out: &mut Writer, attempt: &Attempt) {
    out.u64(u64::from(attempt.deliveries));
    out.u64(attempt.consumer_seq);
    out.bool(attempt.is_in_flight);
    out.i64(attempt.deadline_ns);
}

fn read_attempt(input: &mut Reader) -> Result<Attempt, Damaged> {
    Ok(Attempt {
        deliveries: read_deliveries(input)?,
        consumer_seq: sequence(input)?,
        is_in_flight: input.bool("delivery state")?,
        deadline_ns: input.i64("deadline")?,
    })
}

fn write_reason(out: &mut Writer, reason: &Reason) {
    match reason {
        Reason::MaxDeliver => out.u8(MAX_DELIVER),
        Reason::Expired => out.u8(EXPIRED),
        Reason::Terminated(detail) => {
            out.u8(TERMINATED);
            out.str(detail);
        }
    }
}

fn read_reason(input: &mut Reader) -> Result<Reason, Damaged> {
    match input.u8("dead letter reason")? {
        MAX_DELIVER => Ok(Reason::MaxDeliver),
        EXPIRED => Ok(Reason::Expired),
        TERMINATED => {
            let detail = input.string(MAX_DETAIL_BYTES, "termination reason")?;
            Ok(Reason::Terminated(detail.into()))
        }
        _ => Err(input.damaged("dead letter reason")),
    }
}

fn write_letter(out: &mut Writer, letter: &Letter) {
    out.u64(letter.number);
    write_reason(out, &letter.reason);
    out.u64(u64::from(letter.deliveries));
    write_message(out, &letter.message);
}

fn read_letter(input: &mut Reader) -> Result<Letter, Damaged> {
    Ok(Letter {
        number: sequence(input)?,
        reason: read_reason(input)?,
        deliveries: read_deliveries(input)?,
        message: read_message(input)?,
    })
}
