//! Retained messages that the stores of linked JetStream domains send each other, at most once.
//!
//! An update only sets the retained message. Current subscribers get the ordinary copy that routing carries.

use bytes::Bytes;
use wire::mqtt::{RETAINED, SOURCE};

use super::{Access, MAX_MESSAGE_BYTES, Store};
use crate::binary::{Binary, unpack};
use crate::frame::VERSION;
use crate::session::Message;

/// A packed message with which one of the store's own devices has set or cleared a retained message.
#[derive(Debug)]
pub struct RetainedUpdate(pub(super) Bytes);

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

fn decode<'a>(subject: &'a [u8], mut payload: &'a [u8]) -> Option<Message<&'a [u8]>> {
    u16::take(&mut payload).filter(|version| *version == VERSION)?;
    let subject = subject.strip_prefix(RETAINED.as_bytes())?;
    let message = Message {
        subject,
        ..unpack(payload)?
    };
    (subject::is_literal(subject) && message.size() <= MAX_MESSAGE_BYTES).then_some(message)
}

impl Store {
    /// A quarter of each limit is left to the store's own devices. Overwrites of a similar size may use it too.
    fn has_room_for_foreign(&self, message: &Message<&[u8]>) -> bool {
        let is_below = |used: usize, limit: usize| used < limit - limit / 4;
        let retained = &self.state.retained;
        message.payload.is_empty()
            || is_below(self.stats.state_bytes as usize, self.capacity())
                && !self.exceeds_storage_by(-(self.checkpoint_bytes() as i64) / 3)
                && (is_below(retained.len(), self.limits.max_retained_messages)
                    || retained.contains_key(message.subject))
            || self
                .retained_size(message.subject)
                .is_some_and(|old| message.size() <= 2 * old)
    }

    pub(super) fn receive_retained(&mut self, subject: &[u8], payload: &[u8], access: &Access) {
        match decode(subject, payload) {
            Some(message) if !access.may_publish(message.subject) => {
                self.stats.denied_messages += 1
            }
            Some(message) if !self.has_room_for_foreign(&message) => {
                self.stats.refused_retained += 1;
            }
            Some(message) => {
                self.distribute(&message, None, true, &mut Vec::new());
            }
            None => {}
        }
    }
}
