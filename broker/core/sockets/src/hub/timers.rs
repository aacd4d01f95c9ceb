//! One timer for each connection, ordered by expiry.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Instant,
};

#[derive(Default)]
pub(super) struct Timers {
    by_time: BTreeSet<(Instant, u64)>,
    by_id: BTreeMap<u64, Instant>,
}

impl Timers {
    /// Replaces or cancels a connection's timer.
    pub fn set(&mut self, id: u64, at: Option<Instant>) {
        if let Some(old) = self.by_id.remove(&id) {
            self.by_time.remove(&(old, id));
        }
        if let Some(at) = at {
            self.by_id.insert(id, at);
            self.by_time.insert((at, id));
        }
    }

    /// The connections whose timers have expired. They stay expired until they are set.
    pub fn expired(&self, now: Instant) -> impl Iterator<Item = u64> {
        self.by_time.range(..=(now, u64::MAX)).map(|(_, id)| *id)
    }
}
