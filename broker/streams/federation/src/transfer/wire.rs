//! The messages between the two leaders of a moving stream.

use bytes::Bytes;
use jetstream::Command;
use jetstream::codec::{Reader, Writer};
use jetstream::command::Action;
use serde::{Deserialize, Serialize};

/// Parts that the source sends before it waits for a reply.
pub(crate) const WINDOW: usize = 8;

/// Parts are numbered within a session. Part 0 opens the session, and any failure ends it, so no part is ever skipped.
pub struct Part {
    pub session: u64,
    pub number: u64,
    /// Encoded commands for the log of the copy.
    pub commands: Vec<Bytes>,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Reply {
    Applied(Progress),
    /// The source is to open another session.
    Interrupted,
    /// The move cannot succeed.
    Refused(String),
}

/// The progress of the copy.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub struct Progress {
    pub has_begun: bool,
    pub is_complete: bool,
    pub last_seq: u64,
    /// The feature level of the target. Releases up to 0.2.0 do not report it.
    #[serde(default)]
    pub level: replicas::level::Level,
}

pub(crate) fn encode_action(action: Action) -> Bytes {
    let command = Command {
        time_ns: 0,
        proposal: None,
        action,
    };
    command.encode()
}

impl Part {
    pub(crate) fn encode(&self) -> Bytes {
        let mut out = Writer::default();
        out.u64(self.session);
        out.u64(self.number);
        self.commands.iter().for_each(|command| out.bytes(command));
        out.finish()
    }

    pub(crate) fn decode(payload: Bytes) -> Option<Part> {
        let mut input = Reader::new(payload);
        let mut part = Part {
            session: input.u64("session").ok()?,
            number: input.u64("number").ok()?,
            commands: Vec::new(),
        };
        while input.remaining() > 0 {
            let command = input.bytes(input.remaining(), "command").ok()?;
            part.commands.push(command);
        }
        Some(part)
    }
}
