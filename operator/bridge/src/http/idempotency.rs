//! Tells the repeat of a request from another request with the same `Idempotency-Key`.
//!
//! A stream only knows the key, and an endpoint may not read its stream. So this covers the requests of one process.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use crate::message::{Message, Receipt, fingerprint};

const MAX_REMEMBERED: usize = 65_536;

#[derive(Clone, Copy)]
pub struct Keyed {
    key: u64,
    content: u64,
}

impl Keyed {
    /// `None` without a key.
    pub fn of(message: &Message, query: &str) -> Option<Keyed> {
        let payload = message.payload.as_deref().unwrap_or_default();
        (!message.local_id.is_empty()).then(|| Keyed {
            key: fingerprint([message.local_id.as_bytes()]),
            content: fingerprint([&message.subject[..], query.as_bytes(), payload]),
        })
    }
}

/// The latest stored requests, by sequence.
#[derive(Default)]
pub struct Requests(Mutex<BTreeMap<u64, Keyed>>);

impl Requests {
    /// Records a request that was stored. False if the stream took it for the duplicate of a different one.
    pub fn admit(&self, request: Keyed, receipt: &Receipt) -> bool {
        let mut stored = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if receipt.duplicate {
            let first = stored.get(&receipt.sequence);
            return first
                .is_none_or(|first| first.key != request.key || first.content == request.content);
        }
        stored.insert(receipt.sequence, request);
        if stored.len() > MAX_REMEMBERED {
            stored.pop_first();
        }
        true
    }
}
