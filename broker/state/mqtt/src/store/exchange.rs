//! What a store receives, and what it sends to edges and to other domains.

use bytes::Bytes;
use wire::mqtt::{RETAINED, SOURCE};

use super::{Access, MAX_MESSAGE_BYTES};
use crate::binary::{Binary, unpack};
use crate::frame::{EventHead, VERSION};
use crate::session::Message;

pub enum Input {
    /// From an edge. `is_remote` if it came through the tenant's account.
    Frame {
        frame: Bytes,
        is_remote: bool,
        access: Access,
    },
    /// An encoded [`RetainedUpdate`].
    Retained {
        subject: Bytes,
        payload: Bytes,
        access: Access,
    },
    /// From a NATS publisher, an import or another store.
    Message {
        message: Message<Bytes>,
        /// Where to confirm it.
        confirm: Option<Bytes>,
    },
}

impl Input {
    pub fn size(&self) -> usize {
        size_of::<Input>()
            + match self {
                Input::Frame { frame, access, .. } => frame.len() + access.size(),
                Input::Retained {
                    subject,
                    payload,
                    access,
                } => subject.len() + payload.len() + access.size(),
                Input::Message { message, .. } => message.size(),
            }
    }
}

#[derive(Debug)]
pub struct EventFrame {
    pub edge: u64,
    pub is_remote: bool,
    pub(crate) head: EventHead,
    pub(crate) pushes: Vec<u8>,
}

impl EventFrame {
    /// Left to the driver, which can do it while the store computes the next round.
    pub fn encode(&self) -> Bytes {
        let size = size_of::<EventHead>() + self.head.outcomes.len() + self.pushes.len();
        let mut frame = Vec::with_capacity(size);
        self.head.put(&mut frame);
        frame.extend_from_slice(&self.pushes);
        frame.into()
    }
}

/// A packed message with which one of the store's own devices has set or cleared a retained message.
#[derive(Debug)]
pub struct RetainedUpdate(pub(crate) Bytes);

impl RetainedUpdate {
    /// The subject and the payload that carry it.
    pub fn encode(&self) -> Option<(Vec<u8>, Vec<u8>)> {
        let message = unpack(&self.0)?;
        // Other domains have other users.
        let headers = wire::headers::without(message.headers, |name| name == SOURCE.as_bytes());
        let mut payload = Vec::with_capacity(self.0.len());
        VERSION.put(&mut payload);
        let sent = Message {
            subject: &[][..],
            headers: &headers[..],
            ..message
        };
        sent.put(&mut payload);
        Some(([RETAINED.as_bytes(), message.subject].concat(), payload))
    }
}

/// The message of an encoded [`RetainedUpdate`].
pub(crate) fn decode_retained<'a>(
    subject: &'a [u8],
    mut payload: &'a [u8],
) -> Option<Message<&'a [u8]>> {
    u16::take(&mut payload).filter(|version| *version == VERSION)?;
    let subject = subject.strip_prefix(RETAINED.as_bytes())?;
    let message = Message {
        subject,
        ..unpack(payload)?
    };
    (subject::is_literal(subject) && message.size() <= MAX_MESSAGE_BYTES).then_some(message)
}
