//! The deliveries' side of copying dead letters; `engine::dead_letters` does the copying.

use jetstream::ApiError;
use jetstream::consumer::{Delivery, State};
use jetstream::dead_letter::refusal;

use super::Consumers;
use crate::replica::Replica;

impl Consumers {
    /// Starts copying the consumer's committed dead letters.
    pub(super) fn copy_dead_letters(&self, name: String) {
        self.mailbox.dead_letters.lock().insert(name);
        self.mailbox.dead_letters_arrived.notify_one();
    }

    /// How many dead letters of a consumer wait, committed or not.
    pub(crate) fn dead_letters_waiting(&self, name: &str) -> usize {
        let state = self.delivery(name).map(Delivery::state);
        state.map_or(0, State::dead_letters_waiting)
    }

    /// Refuses a `change` of the consumer that would abandon dead letters.
    pub fn check_no_dead_letters(&self, name: &str, change: &str) -> Result<(), ApiError> {
        match self.dead_letters_waiting(name) {
            0 => Ok(()),
            count => Err(refusal(format!(
                "cannot {change} while dead letters are pending ({count}); repair the dead-letter stream or remove the setting"
            ))),
        }
    }

    /// Changes a delivery, which then runs in the next round.
    pub fn with_delivery<T>(
        &mut self,
        replica: &Replica,
        name: &str,
        work: impl FnOnce(&mut Delivery) -> T,
    ) -> Option<T> {
        let id = self.wake(name)?;
        self.mailbox.wake.notify_one();
        self.with_source(replica, id, |delivery, _| work(delivery))
    }
}
