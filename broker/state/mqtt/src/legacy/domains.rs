//! Retained messages that the stores of linked JetStream domains send each other, at most once.
//!
//! An update only sets the retained message. Current subscribers get the ordinary copy that routing carries.

use super::Store;
use crate::session::Message;
use crate::store::Access;
use crate::store::exchange::decode_retained;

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
        match decode_retained(subject, payload) {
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
