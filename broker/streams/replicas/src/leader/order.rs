//! Keeps each publisher's messages in order across a leader change.
//!
//! The former leader forwards the publishes that it could not store. By then the new leader may have received later
//! messages from the same publishers directly. A forwarded message would then be out of order or a duplicate, which
//! corrupts data that spans several messages, such as an object. So the new leader refuses it.

use std::collections::HashSet;
use std::collections::hash_map::DefaultHasher;
use std::hash::{Hash, Hasher};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::bus::Incoming;

/// How long after an election forwarded publishes are accepted. This is longer than the former leader tries to forward them.
const OPEN: Duration = Duration::from_secs(5);
/// The maximum number of remembered pairs of publisher and subject. Beyond it, all forwarded publishes are refused.
const HEARD_MAX: usize = 100_000;

/// The publishers seen since this leadership began, kept for as long as they affect the order.
pub struct Order {
    is_open: AtomicBool,
    begun: Instant,
    heard: Mutex<HashSet<u64>>,
}

impl Order {
    /// A standalone server has no former leader, so it tracks nothing.
    pub(crate) fn new(is_clustered: bool) -> Order {
        Order {
            is_open: AtomicBool::new(is_clustered),
            begun: Instant::now(),
            heard: Mutex::default(),
        }
    }

    /// Records the publisher of a message that arrived directly. Call it before the message is queued.
    pub(crate) fn hear(&self, message: &Incoming<'_>) {
        if !self.is_open.load(Ordering::Relaxed) {
            return;
        }
        let mut heard = self.heard.lock();
        if self.begun.elapsed() >= OPEN {
            self.is_open.store(false, Ordering::Relaxed);
            *heard = HashSet::new();
        } else if heard.len() < HEARD_MAX {
            heard.insert(publisher(message));
        }
    }

    /// Takes a message that the previous leader handed over, unless its publisher has already published here. Returns `None`
    /// if the message is dropped.
    pub fn hand_over<T>(&self, message: &Incoming<'_>, take: impl FnOnce() -> T) -> Option<T> {
        let heard = self.heard.lock();
        let is_in_time = self.is_open.load(Ordering::Relaxed) && heard.len() < HEARD_MAX;
        (is_in_time && !heard.contains(&publisher(message))).then(take)
    }
}

/// Identifies a publisher by the subject and the reply prefix. A client's reply subjects differ only in their last token.
fn publisher(message: &Incoming<'_>) -> u64 {
    let reply = message.reply.unwrap_or_default();
    let last = reply.iter().rposition(|byte| *byte == b'.').unwrap_or(0);
    let mut hasher = DefaultHasher::new();
    (message.subject, &reply[..last]).hash(&mut hasher);
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn no_message_is_handed_over_after_a_later_one() {
        let message = |subject: &'static str, reply: &'static str| Incoming {
            account: "A",
            subject: subject.as_bytes(),
            reply: Some(reply.as_bytes()),
            headers: b"",
            payload: b"",
            connection: 0,
            trace: None,
        };
        let order = Order::new(true);
        let is_taken = |subject, reply| order.hand_over(&message(subject, reply), || ()).is_some();
        assert!(is_taken("s", "_INBOX.a.1"));
        order.hear(&message("s", "_INBOX.a.3"));
        assert!(!is_taken("s", "_INBOX.a.2"));
        assert!(is_taken("other", "_INBOX.a.2") && is_taken("s", "_INBOX.b.2"));
        tokio::time::advance(OPEN).await;
        order.hear(&message("s", "_INBOX.a.4"));
        assert!(!is_taken("s", "_INBOX.b.2"), "it is too late");
    }
}
