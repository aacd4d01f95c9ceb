//! Message and byte counters.

use std::sync::atomic::{AtomicU64, Ordering};

/// Messages, and the bytes of their headers and payloads.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Traffic {
    pub messages: u64,
    pub bytes: u64,
}

/// An atomic counter of [`Traffic`].
#[derive(Default)]
pub struct Tally {
    messages: AtomicU64,
    bytes: AtomicU64,
}

impl Tally {
    #[inline]
    pub fn add(&self, messages: u64, bytes: u64) {
        self.messages.fetch_add(messages, Ordering::Relaxed);
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    pub fn load(&self) -> Traffic {
        Traffic {
            messages: self.messages.load(Ordering::Relaxed),
            bytes: self.bytes.load(Ordering::Relaxed),
        }
    }
}

/// One account's traffic from and to one kind of server link.
#[derive(Default)]
pub struct LinkTraffic {
    pub inbound: Tally,
    pub outbound: Tally,
}
