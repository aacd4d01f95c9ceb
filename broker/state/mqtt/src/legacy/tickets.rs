//! A device may repeat a QoS 2 publish at any broker, and may reuse its packet identifier for an identical message once it has
//! released it. So the id by which a stream recognises a repeat, the *ticket*, is part of the session.

use bytes::Bytes;
use wire::mqtt::CAPTURED;

use super::Store;
use super::state::{Alteration, SessionKey};
use crate::connection::MAX_UNANSWERED;
use crate::session::{Message, Outcome, QoS};

/// Of one session: for its connection, and for as many publishes as an earlier one may have left.
const MAX_TICKETS: usize = 2 * MAX_UNANSWERED;

impl Store {
    #[inline]
    pub(super) fn needs_ticket(&self, message: &Message<&[u8]>) -> bool {
        message.qos == QoS::ExactlyOnce && wire::headers::get(message.headers, CAPTURED).is_some()
    }

    /// `ticket` is issued if the publish has none yet.
    pub(super) fn publish_with_ticket(
        &mut self,
        key: SessionKey,
        message: &Message<&[u8]>,
        packed: Option<Bytes>,
        packet_id: u16,
        ticket: u64,
    ) -> Outcome {
        let Some(session) = self.state.sessions.get(&key) else {
            return Outcome::Detached;
        };
        self.state.has_tickets = true;
        if session.committed.contains(&packet_id) {
            return Outcome::Committed;
        }
        if let Some(&ticket) = session.tickets.get(&packet_id) {
            return Outcome::Ticket {
                ticket,
                is_new: false,
            };
        }
        if session.tickets.len() >= MAX_TICKETS {
            self.stats.refused_publishes += 1;
            return Outcome::QuotaExceeded;
        }
        match self.publish_from(key, message, packed, packet_id) {
            taken @ (Outcome::Done | Outcome::NoSubscribers | Outcome::Duplicate) => {
                self.alter(key, Alteration::Ticket(packet_id, Some(ticket)));
                Outcome::Ticket {
                    ticket,
                    is_new: taken != Outcome::Duplicate,
                }
            }
            refused => refused,
        }
    }

    /// From now on a repeat is recognised even after the stream's duplicate window.
    pub(super) fn note_committed(&mut self, key: SessionKey, packet_id: u16, ticket: u64) {
        let session = self.state.sessions.get(&key);
        if session.is_some_and(|it| it.tickets.get(&packet_id) == Some(&ticket)) {
            self.alter(key, Alteration::Ticket(packet_id, None));
        }
    }
}
