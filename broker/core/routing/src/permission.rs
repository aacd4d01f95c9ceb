//! Response grants: beyond its static permissions, a connection may reply to the requests that it was sent.

use std::{
    collections::{HashMap, VecDeque},
    sync::Arc,
    time::{Duration, Instant},
};

use identity::Permissions;

/// Memory for the unanswered requests of one connection: about 400,000 with the usual inboxes.
/// Beyond it, each new request evicts the oldest.
const GRANT_BYTES_MAX: usize = 64 << 20;
/// The bytes charged for a grant besides its subject.
const GRANT_OVERHEAD_BYTES: usize = 128;
/// Stale queue entries are not worth compacting below this size.
const STALE_BYTES_MIN: usize = 8 << 10;

/// Reply subjects a connection may publish to because it received a request that named them
/// (`allow_responses`). Every operation takes amortised constant time.
#[derive(Default)]
pub struct ReplyGrants {
    permissions: Permissions,
    /// Responses allowed per request; `None` is unlimited.
    max: Option<u32>,
    /// How long after the request; `None` is unlimited.
    expires: Option<Duration>,
    grants: HashMap<Arc<[u8]>, Grant>,
    /// Subjects and serials, oldest first. An entry is stale once its grant is used up or renewed.
    queue: VecDeque<(Arc<[u8]>, u64)>,
    last_serial: u64,
    live_bytes: usize,
    stale_bytes: usize,
}

struct Grant {
    left: Option<u32>,
    granted_at: Instant,
    serial: u64,
}

impl ReplyGrants {
    /// Applies the connection's current permissions, also to outstanding grants.
    pub fn set_permissions(&mut self, permissions: &Permissions) {
        let rules = permissions.responses().unwrap_or_default();
        let max = u32::try_from(rules.max_msgs).ok();
        if max != self.max {
            for grant in self.grants.values_mut() {
                grant.left = grant.left.into_iter().chain(max).min();
            }
        }
        self.max = max;
        self.expires = u64::try_from(rules.expires_ns)
            .ok()
            .map(Duration::from_nanos);
        self.permissions = permissions.clone();
    }

    /// Records a request. Requests that share a reply subject each add their quota of responses.
    pub fn grant(&mut self, reply: &[u8], now: Instant) {
        // Such a grant would never be used up.
        if self.permissions.can_publish(reply) {
            return;
        }
        let earlier = self
            .remove(reply)
            .filter(|grant| !grant.is_expired(self.expires, now));
        let unused = earlier.and_then(|grant| grant.left).unwrap_or(0);
        self.last_serial += 1;
        let grant = Grant {
            left: self.max.map(|max| max.saturating_add(unused)),
            granted_at: now,
            serial: self.last_serial,
        };
        self.live_bytes += cost(reply);
        let reply: Arc<[u8]> = reply.into();
        self.queue.push_back((reply.clone(), grant.serial));
        self.grants.insert(reply, grant);
        self.evict(now);
    }

    /// Whether one more response to `reply` is allowed; if so it is counted.
    pub fn take(&mut self, reply: &[u8], now: Instant) -> bool {
        let Some(grant) = self.grants.get_mut(reply) else {
            return false;
        };
        let is_allowed = !grant.is_expired(self.expires, now);
        grant.left = grant.left.map(|left| left.saturating_sub(1));
        if !is_allowed || grant.left == Some(0) {
            self.remove(reply);
            self.compact();
        }
        is_allowed
    }

    fn remove(&mut self, reply: &[u8]) -> Option<Grant> {
        let grant = self.grants.remove(reply)?;
        self.live_bytes -= cost(reply);
        self.stale_bytes += cost(reply);
        Some(grant)
    }

    /// Drops the oldest grants while they are expired or exceed the limit.
    fn evict(&mut self, now: Instant) {
        while let Some((reply, serial)) = self.queue.front() {
            match self
                .grants
                .get(reply)
                .filter(|grant| grant.serial == *serial)
            {
                None => self.stale_bytes -= cost(reply),
                Some(grant)
                    if self.live_bytes > GRANT_BYTES_MAX || grant.is_expired(self.expires, now) =>
                {
                    self.grants.remove(reply);
                    self.live_bytes -= cost(reply);
                }
                Some(_) => break,
            }
            self.queue.pop_front();
        }
        self.compact();
    }

    /// Drops stale entries once they outweigh the live ones, which amortises the cost of the pass, and frees the memory
    /// of a past burst.
    fn compact(&mut self) {
        if self.stale_bytes > self.live_bytes.max(STALE_BYTES_MIN) {
            self.queue.retain(|(reply, serial)| {
                self.grants
                    .get(reply)
                    .is_some_and(|grant| grant.serial == *serial)
            });
            self.stale_bytes = 0;
        }
        let needed = self.queue.len().max(STALE_BYTES_MIN / GRANT_OVERHEAD_BYTES);
        if self.queue.capacity() > 4 * needed {
            self.queue.shrink_to(2 * needed);
            self.grants.shrink_to(2 * needed);
        }
    }
}

impl Grant {
    fn is_expired(&self, expires: Option<Duration>, now: Instant) -> bool {
        expires.is_some_and(|limit| now - self.granted_at > limit)
    }
}

fn cost(reply: &[u8]) -> usize {
    reply.len() + GRANT_OVERHEAD_BYTES
}

#[cfg(test)]
mod tests {
    use identity::{PermissionRules, ResponseRules};

    use super::*;

    const UNLIMITED: i64 = -1;
    const SECOND: i64 = 1_000_000_000;

    fn permissions(max_msgs: i64, expires_ns: i64) -> Permissions {
        Permissions::new(PermissionRules {
            allow_responses: Some(ResponseRules {
                max_msgs,
                expires_ns,
            }),
            ..PermissionRules::default()
        })
    }

    fn grants(max_msgs: i64, expires_ns: i64) -> ReplyGrants {
        let mut grants = ReplyGrants::default();
        grants.set_permissions(&permissions(max_msgs, expires_ns));
        grants
    }

    #[test]
    fn a_grant_is_used_up() {
        let now = Instant::now();
        let mut grants = grants(2, SECOND);
        grants.grant(b"inbox", now);
        assert!(grants.take(b"inbox", now));
        assert!(!grants.take(b"other", now));
        assert!(grants.take(b"inbox", now));
        assert!(!grants.take(b"inbox", now));
    }

    #[test]
    fn requests_that_share_a_reply_subject_each_get_their_responses() {
        let now = Instant::now();
        let mut grants = grants(1, UNLIMITED);
        grants.grant(b"inbox", now);
        grants.grant(b"inbox", now);
        let answers = [(); 3].map(|()| grants.take(b"inbox", now));
        assert_eq!(answers, [true, true, false]);
    }

    #[test]
    fn a_grant_expires() {
        let now = Instant::now();
        let mut grants = grants(UNLIMITED, SECOND);
        grants.grant(b"inbox", now);
        assert!(grants.take(b"inbox", now + Duration::from_millis(999)));
        assert!(!grants.take(b"inbox", now + Duration::from_millis(1001)));
    }

    #[test]
    fn a_burst_is_answered_completely_and_its_memory_returned() {
        let now = Instant::now();
        let mut grants = grants(1, SECOND);
        grants.grant(b"slow", now);
        let replies = (0..20_000u32).map(u32::to_be_bytes);
        replies.clone().for_each(|reply| grants.grant(&reply, now));
        assert!(replies.rev().all(|reply| grants.take(&reply, now)));
        assert!(grants.queue.capacity() < 1000 && grants.grants.capacity() < 1000);
        assert!(grants.take(b"slow", now));
    }

    #[test]
    fn renewed_and_expired_grants_do_not_accumulate() {
        let now = Instant::now();
        let mut grants = grants(UNLIMITED, SECOND);
        grants.grant(b"slow", now);
        (0..1000).for_each(|_| grants.grant(b"same", now));
        assert!(grants.queue.len() < 100);
        grants.grant(b"late", now + Duration::from_secs(2));
        assert_eq!((grants.grants.len(), grants.queue.len()), (1, 1));
        assert_eq!((grants.live_bytes, grants.stale_bytes), (cost(b"late"), 0));
    }

    #[test]
    fn the_limit_evicts_only_the_oldest() {
        let now = Instant::now();
        let mut grants = grants(1, UNLIMITED);
        // As if other grants left space for two.
        grants.live_bytes = GRANT_BYTES_MAX - 2 * cost(b"a");
        let replies = [b"a", b"b", b"c"];
        replies.iter().for_each(|reply| grants.grant(*reply, now));
        assert_eq!(
            replies.map(|reply| grants.take(reply, now)),
            [false, true, true]
        );
    }

    #[test]
    fn new_permissions_keep_grants_and_limit_them() {
        let now = Instant::now();
        let mut grants = grants(UNLIMITED, UNLIMITED);
        grants.grant(b"inbox", now);
        grants.set_permissions(&permissions(1, UNLIMITED));
        assert_eq!([(); 2].map(|()| grants.take(b"inbox", now)), [true, false]);
    }
}
