//! The commands in a replicated stream's Raft log.
//!
//! From 2.12 on, nats-server acknowledges a message once it is in the log, and writes the stream's blocks later. After a
//! kill, the newest messages and deletions can therefore be in the log alone.

use bytes::Bytes;
use serde_json::Value;
use stream_snapshot::legacy::{FILE_BYTES_MAX, number, take};
use stream_snapshot::{Entry, decompress_block};

use crate::raft::{Item, UNKNOWN_COMMAND, little_endian, prefixed};

const MESSAGE: u8 = 4;
const PURGE: u8 = 5;
const DELETE: u8 = 6;
const COMPRESSED_MESSAGE: u8 = 14;
const SKIP: u8 = 15;
const BATCH_MESSAGE: u8 = 16;
const BATCH_COMMIT: u8 = 17;
const SNAPSHOT_MAGIC: u8 = 42;

pub enum Command {
    /// A snapshot says how many of the earlier proposals were rejected.
    Snapshot {
        rejected: u64,
    },
    /// Its `seq` counts the proposals, rejected ones too. One without a subject only uses up a sequence.
    Message(Entry),
    Delete(u64),
    /// A mirror passes over the sequences up to this one.
    Skip(u64),
    /// An empty filter matches all subjects.
    Purge {
        filter: String,
        through_seq: u64,
    },
}

/// Turns the items of a log into commands.
#[derive(Default)]
pub struct Decoder {
    /// The messages of an atomic batch that is not committed yet.
    batch: Vec<Command>,
}

impl Decoder {
    pub fn decode(&mut self, item: Item<'_>) -> Result<Vec<Command>, &'static str> {
        let json = |text: &[u8]| serde_json::from_slice::<Value>(text).map_err(|_| "invalid JSON");
        let field = |value: &Value| value.as_u64().unwrap_or(0);
        let command = match item {
            Item::Snapshot([SNAPSHOT_MAGIC, _version, state @ ..]) => {
                // The number of rejected proposals is the fifth field, after the message count, the size, and the first
                // and last sequence.
                let input = &mut &*state;
                let rejected = (0..5).try_fold(0, |_, _| number(input))?;
                Some(Command::Snapshot { rejected })
            }
            Item::Snapshot(text) => Some(Command::Snapshot {
                rejected: field(&json(text)?["clfs"]),
            }),
            Item::Command([kind @ (BATCH_MESSAGE | BATCH_COMMIT), input @ ..]) => {
                let input = &mut &*input;
                let _id = prefixed(input, 2)?;
                if number(input)? == 1 {
                    self.batch.clear();
                }
                self.batch.extend(message(input)?);
                return Ok(match *kind {
                    BATCH_COMMIT => std::mem::take(&mut self.batch),
                    _ => Vec::new(),
                });
            }
            Item::Command([DELETE, text @ ..]) => Some(Command::Delete(field(&json(text)?["seq"]))),
            Item::Command([SKIP, text @ ..]) => {
                let range = json(text)?;
                let end = field(&range["First"]).saturating_add(field(&range["Num"]));
                Some(Command::Skip(end.saturating_sub(1)))
            }
            Item::Command([PURGE, text @ ..]) => {
                let purge = json(text)?;
                let (request, last_seq) = (&purge["request"], field(&purge["last_seq"]));
                // Skip a purge with `keep`. It is not idempotent, so nats-server does not replay it either.
                (field(&request["keep"]) == 0).then(|| Command::Purge {
                    filter: request["filter"].as_str().unwrap_or_default().to_owned(),
                    through_seq: field(&request["seq"]).wrapping_sub(1).min(last_seq),
                })
            }
            Item::Command(input) => message(input)?,
        };
        Ok(Vec::from_iter(command))
    }
}

/// `None` for flow control, and for a message of 2.10. That release stores a message before it acknowledges it, and logs
/// publishes that it then rejects.
fn message(input: &[u8]) -> Result<Option<Command>, &'static str> {
    let plain = match input {
        [MESSAGE, plain @ ..] => Bytes::copy_from_slice(plain),
        [COMPRESSED_MESSAGE, packed @ ..] => {
            let plain = decompress_block(packed, FILE_BYTES_MAX);
            plain.map_err(|_| "compressed message is corrupt")?.into()
        }
        _ => return Err(UNKNOWN_COMMAND),
    };
    let input = &mut &plain[..];
    let (previous, time_ns) = (little_endian(input, 8)?, little_endian(input, 8)?);
    let (subject, reply) = (prefixed(input, 2)?, prefixed(input, 2)?);
    let (headers, payload) = (prefixed(input, 2)?, prefixed(input, 4)?);
    let has_flags = take(input, 1).is_ok();
    let is_flow_control =
        payload.is_empty() && !reply.is_empty() && headers.starts_with(b"NATS/1.0 100 ");
    Ok((has_flags && !is_flow_control).then(|| {
        Command::Message(Entry {
            name: plain.slice_ref(subject),
            time_ns: time_ns.cast_signed(),
            seq: previous.saturating_add(1),
            headers: plain.slice_ref(headers),
            payload: plain.slice_ref(payload),
        })
    }))
}
