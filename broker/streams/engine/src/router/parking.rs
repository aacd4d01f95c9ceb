//! Bounds the API requests that wait for a leader, so that one stream without quorum leaves space for the others.

use std::collections::HashMap;
use std::sync::Arc;

use budget::{Lease, Slots};
use parking_lot::Mutex;
use replicas::meta::StreamKey;

/// The slots for waiting requests. A large request takes several. One stream gets at most half of the slots that other
/// streams leave free.
const SLOTS: u64 = 2048;
const SLOT_BYTES: usize = 8 * 1024;

#[derive(Default)]
pub(super) struct Parking {
    slots: Slots,
    by_stream: Mutex<HashMap<StreamKey, Lease>>,
}

/// The slots of one waiting request, which are freed when this is dropped.
pub(super) struct Permit {
    parking: Arc<Parking>,
    stream: StreamKey,
    slots: u64,
}

impl Parking {
    pub(super) fn reserve(self: &Arc<Self>, stream: StreamKey, bytes: usize) -> Option<Permit> {
        let slots = bytes.div_ceil(SLOT_BYTES).max(1) as u64;
        let mut by_stream = self.by_stream.lock();
        let lease = by_stream
            .entry(stream.clone())
            .or_insert_with(|| self.slots.lease(&stream.0));
        if !lease.try_take(SLOTS) {
            if lease.count() == 0 {
                by_stream.remove(&stream);
            }
            return None;
        }
        lease.set(lease.count() + slots - 1);
        Some(Permit {
            parking: self.clone(),
            stream,
            slots,
        })
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let mut by_stream = self.parking.by_stream.lock();
        if let Some(lease) = by_stream.get(&self.stream) {
            lease.set(lease.count() - self.slots);
            if lease.count() == 0 {
                by_stream.remove(&self.stream);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flooded_stream_leaves_space_for_others() {
        let parking = Arc::<Parking>::default();
        let flood = |stream: &str| -> Vec<Permit> {
            std::iter::from_fn(|| parking.reserve(("A".into(), stream.into()), 100)).collect()
        };
        let permits = ["dead", "other", "third"].map(flood);
        assert_eq!(permits.each_ref().map(Vec::len), [1024, 512, 256]);
        drop(permits);
        assert!(parking.by_stream.lock().is_empty());
        assert_eq!(flood("other").len(), 1024);
    }
}
