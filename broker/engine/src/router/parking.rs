//! Bounds the API requests that wait for a leader, so that one stream without quorum leaves space for the others.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::meta::StreamKey;
use budget::{Budget, Holding};

/// Most bytes of all requests that wait. One stream gets at most half of what the others leave.
const BYTES_MAX: u64 = 16 * 1024 * 1024;
/// What each request counts at least, so that there are not too many.
const REQUEST_BYTES_MIN: u64 = 8 * 1024;

pub(super) struct Parking {
    budget: Arc<Budget>,
    /// What each stream holds, and for how many requests.
    by_stream: Mutex<HashMap<StreamKey, (Holding, usize)>>,
}

/// The space of one request; given back when dropped.
pub(super) struct Permit {
    parking: Arc<Parking>,
    stream: StreamKey,
    bytes: u64,
}

impl Parking {
    pub(super) fn new() -> Arc<Parking> {
        Arc::new(Parking {
            budget: Budget::new(BYTES_MAX),
            by_stream: Mutex::default(),
        })
    }

    pub(super) fn reserve(self: &Arc<Self>, stream: StreamKey, bytes: usize) -> Option<Permit> {
        let bytes = REQUEST_BYTES_MIN.max(bytes as u64);
        let mut by_stream = self.by_stream.lock();
        let (holding, count) = by_stream
            .entry(stream.clone())
            .or_insert_with(|| (self.budget.holding(&stream.0), 0));
        if !holding.try_add(bytes) {
            if *count == 0 {
                by_stream.remove(&stream);
            }
            return None;
        }
        *count += 1;
        Some(Permit {
            parking: self.clone(),
            stream,
            bytes,
        })
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let mut by_stream = self.parking.by_stream.lock();
        if let Some((holding, count)) = by_stream.get_mut(&self.stream) {
            holding.release(self.bytes);
            *count -= 1;
            if *count == 0 {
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
        let parking = Parking::new();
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
