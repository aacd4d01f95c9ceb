//! Return-path prefixes for replies.
//!
//! Interest and messages travel on different gateway connections, so a request can overtake the subscription for its
//! reply. While that subscription is new, the reply subject is therefore prefixed with the server where it was made:
//! `_GR_.<cluster>.<server>.`. The responder's server hides the prefix from its clients and restores it on their reply.
//!
//! A clustered spoke has the same race when one server takes a request from the hub for another to answer, whose own
//! link may also be down. It uses the same prefix on its routes.

use std::{
    collections::{HashMap, VecDeque},
    sync::{
        Arc, LazyLock,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use sha2::{Digest, Sha256};

use crate::reserved;

/// How long a subscription counts as new, and how long a prefix is remembered.
const WINDOW: Duration = Duration::from_secs(2);
/// Reply subjects of one account whose prefixes are remembered, in bytes. Beyond it the oldest are forgotten.
const REMEMBERED_BYTES_MAX: usize = 8 << 20;
/// The bytes charged for an entry besides its subject.
const ENTRY_OVERHEAD_BYTES: usize = 128;
const HASH_LEN: usize = 6;
pub const PREFIX_LEN: usize = reserved::GATEWAY_REPLY.len() + 2 * (HASH_LEN + 1);

/// Names a cluster or a server in a prefix.
pub type Hash = [u8; HASH_LEN];

/// The first bytes of the SHA-256 of a name, each as a letter or digit. nats-server derives its hashes the same way.
pub fn digest<const LEN: usize>(name: &[u8]) -> [u8; LEN] {
    const DIGITS: &[u8; 62] = b"0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";
    let sum = Sha256::digest(name);
    std::array::from_fn(|at| DIGITS[usize::from(sum[at]) % DIGITS.len()])
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReplyPrefix {
    pub cluster: Hash,
    pub server: Hash,
}

impl ReplyPrefix {
    pub fn new(cluster_name: &str, server_id: &str) -> ReplyPrefix {
        ReplyPrefix {
            cluster: digest(cluster_name.as_bytes()),
            server: digest(server_id.as_bytes()),
        }
    }

    /// The prefix of a subject that has one, and the rest.
    #[inline]
    pub fn split(subject: &[u8]) -> Option<(ReplyPrefix, &[u8])> {
        let rest = subject.strip_prefix(reserved::GATEWAY_REPLY)?;
        let (cluster, rest) = rest.split_first_chunk()?;
        let (server, rest) = rest.strip_prefix(b".")?.split_first_chunk()?;
        let rest = rest.strip_prefix(b".").filter(|rest| !rest.is_empty())?;
        let prefix = ReplyPrefix {
            cluster: *cluster,
            server: *server,
        };
        Some((prefix, rest))
    }

    pub fn prepend_to(&self, subject: &[u8]) -> Vec<u8> {
        let (cluster, server) = (&self.cluster[..], &self.server[..]);
        [
            reserved::GATEWAY_REPLY,
            cluster,
            b".",
            server,
            b".",
            subject,
        ]
        .concat()
    }
}

/// Strips a gateway reply prefix; permissions apply to the rest.
#[inline]
pub fn without_gateway_prefix(subject: &[u8]) -> &[u8] {
    ReplyPrefix::split(subject).map_or(subject, |(_, plain)| plain)
}

/// The time in tenths of a second, on a process-local clock that is never 0.
pub(crate) fn ticks() -> u32 {
    static START: LazyLock<Instant> = LazyLock::new(Instant::now);
    (START.elapsed().as_millis() / 100) as u32 + 1
}

pub(crate) fn is_recent(tick: u32, now: u32) -> bool {
    tick > 0 && u128::from(now.saturating_sub(tick)) <= WINDOW.as_millis() / 100
}

/// The prefixes that recent requests of one account arrived with.
#[derive(Default)]
pub struct ReplyRoutes {
    any: AtomicBool,
    table: Mutex<Table>,
}

#[derive(Default)]
struct Table {
    prefixes: HashMap<Arc<[u8]>, (ReplyPrefix, Instant)>,
    /// Oldest first. A subject appears once for each time that it was remembered.
    order: VecDeque<(Arc<[u8]>, Instant)>,
    bytes: usize,
}

impl ReplyRoutes {
    pub(crate) fn remember(&self, reply: &[u8], prefix: ReplyPrefix, now: Instant) {
        let reply: Arc<[u8]> = reply.into();
        let mut table = self.table.lock();
        table.bytes += reply.len() + ENTRY_OVERHEAD_BYTES;
        table.order.push_back((reply.clone(), now));
        table.prefixes.insert(reply, (prefix, now));
        table.evict(now);
        self.any.store(true, Ordering::Relaxed);
    }

    #[inline]
    pub(crate) fn get(&self, subject: &[u8]) -> Option<ReplyPrefix> {
        match self.any.load(Ordering::Relaxed) {
            true => self.look_up(subject),
            false => None,
        }
    }

    #[cold]
    fn look_up(&self, subject: &[u8]) -> Option<ReplyPrefix> {
        let table = self.table.lock();
        table.prefixes.get(subject).map(|(prefix, _)| *prefix)
    }

    pub(crate) fn is_active(&self) -> bool {
        self.any.load(Ordering::Relaxed)
    }

    pub(crate) fn expire(&self, now: Instant) {
        let mut table = self.table.lock();
        table.evict(now);
        if table.order.is_empty() {
            *table = Table::default();
            self.any.store(false, Ordering::Relaxed);
        }
    }
}

impl Table {
    fn evict(&mut self, now: Instant) {
        while let Some((reply, since)) = self.order.front()
            && (self.bytes > REMEMBERED_BYTES_MAX || now.duration_since(*since) > WINDOW)
        {
            if self
                .prefixes
                .get(reply)
                .is_some_and(|(_, last)| last == since)
            {
                self.prefixes.remove(reply);
            }
            self.bytes -= reply.len() + ENTRY_OVERHEAD_BYTES;
            self.order.pop_front();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prefix_reads_back() {
        let prefix = ReplyPrefix::new("east", "NSERVER");
        let subject = prefix.prepend_to(b"_INBOX.a");
        assert_eq!(subject.len(), PREFIX_LEN + 8);
        assert_eq!(
            ReplyPrefix::split(&subject),
            Some((prefix, &b"_INBOX.a"[..]))
        );
        for plain in ["_GR_.aaaaaa.bbbbbb.", "_GR_.a.b.c.d.e.f.g.h", "inbox"] {
            assert_eq!(ReplyPrefix::split(plain.as_bytes()), None);
        }
    }

    #[test]
    fn a_prefix_is_kept_for_a_while_after_its_last_use() {
        let (routes, start) = (ReplyRoutes::default(), Instant::now());
        let prefix = ReplyPrefix::new("east", "NSERVER");
        routes.remember(b"once", prefix, start);
        routes.remember(b"twice", prefix, start);
        routes.remember(b"twice", prefix, start + WINDOW);
        routes.expire(start + WINDOW * 3 / 2);
        assert_eq!(
            (routes.get(b"once"), routes.get(b"twice")),
            (None, Some(prefix))
        );
        routes.expire(start + WINDOW * 3);
        assert!(!routes.is_active());
    }

    #[test]
    fn a_flood_of_requests_takes_bounded_memory() {
        let (routes, now) = (ReplyRoutes::default(), Instant::now());
        let prefix = ReplyPrefix::new("east", "NSERVER");
        for number in 0..4000 {
            routes.remember(format!("{number:4000}").as_bytes(), prefix, now);
        }
        assert!(routes.table.lock().prefixes.len() <= REMEMBERED_BYTES_MAX / 4000);
    }
}
