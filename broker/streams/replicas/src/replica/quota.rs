//! Bytes that an account may still store, counted as messages are applied.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use jetstream::ApiError;
use smart_default::SmartDefault;

/// The bytes that streams with shared limits may still store in memory or in files, counting every replica. It is
/// periodically set from all servers' reports. In between, it is adjusted as the streams led by this server store and
/// remove messages.
#[derive(Debug, SmartDefault)]
pub struct Quota {
    /// [`Quota::UNLIMITED`], or bytes; negative when more is stored than allowed.
    #[default(AtomicI64::new(Quota::UNLIMITED))]
    left: AtomicI64,
}

impl Quota {
    const UNLIMITED: i64 = i64::MAX;

    /// The value of `left` that forbids all storing, however much is removed.
    pub const NOTHING: i64 = i64::MIN / 2;

    /// Sets the remaining quota; `None` means no limit.
    pub fn set(&self, left: Option<i64>) {
        let left = left.map_or(Quota::UNLIMITED, |left| left.min(Quota::UNLIMITED - 1));
        self.left.store(left, Ordering::Relaxed);
    }

    /// Counts what was stored, or removed if it is negative.
    fn take(&self, bytes: i64) {
        let taken = |left| (left != Quota::UNLIMITED).then(|| i64::saturating_sub(left, bytes));
        // Without a limit there is nothing to count.
        self.left
            .try_update(Ordering::Relaxed, Ordering::Relaxed, taken)
            .ok();
    }

    /// Bytes that may still be stored; `None` if there is no limit.
    pub fn left(&self) -> Option<i64> {
        let left = self.left.load(Ordering::Relaxed);
        (left != Quota::UNLIMITED).then_some(left)
    }
}

/// A stream's link to the storage quotas of its account and of this server.
#[derive(Debug, Clone, Default)]
pub struct Share {
    pub room: Arc<Quota>,
    /// This server's quota for all streams of this storage type. Every local replica counts.
    pub server: Arc<Quota>,
    /// How many times each byte counts towards the account's quota.
    pub replicas: u64,
    /// The account's whole quota, counting every replica; `None` if there is no limit.
    pub account_limit: Option<i64>,
    /// Why the account may store nothing: it no longer has JetStream, or has no tier for this replica count.
    pub prohibition: Option<ApiError>,
}

impl Share {
    /// Counts a change of the stream's size towards the account's quota.
    pub(crate) fn count(&self, before: u64, after: u64) {
        let grown = after as i64 - before as i64;
        if grown != 0 {
            self.room
                .take(grown.saturating_mul(self.replicas.max(1) as i64));
        }
    }

    /// Counts a change of the local replica's size towards this server's quota.
    pub(crate) fn count_here(&self, before: u64, after: u64) {
        self.server.take(after as i64 - before as i64);
    }

    /// Whether streams have used up what this server offers.
    pub(crate) fn is_used_up(&self) -> bool {
        self.server.left().is_some_and(|left| left < 0)
    }

    /// Whether the account may store this many bytes more.
    pub fn is_allowed(&self, bytes: u64) -> bool {
        self.account_left()
            .is_none_or(|left| i64::try_from(bytes).is_ok_and(|bytes| bytes <= left))
    }

    /// How much the account's quota lets the stream grow; `None` if there is no limit.
    pub fn account_left(&self) -> Option<i64> {
        Some(self.room.left()?.div_euclid(self.replicas.max(1) as i64))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fits(share: &Share, bytes: u64) -> bool {
        !share.is_used_up() && share.is_allowed(bytes)
    }

    #[test]
    fn what_is_stored_and_removed_counts_for_every_replica() {
        let share = Share {
            replicas: 3,
            ..Share::default()
        };
        assert!(fits(&share, u64::MAX));
        share.room.set(Some(300));
        assert!(fits(&share, 100) && !fits(&share, 101));
        share.count(0, 60);
        assert!(fits(&share, 40) && !fits(&share, 41));
        share.count(60, 10);
        assert!(fits(&share, 90) && !fits(&share, 91));
        share.room.set(Some(-5));
        assert!(!fits(&share, 0));
    }

    #[test]
    fn nothing_more_fits_once_the_server_has_stored_more_than_it_offers() {
        let share = Share::default();
        share.server.set(Some(100));
        share.count_here(0, 100);
        assert!(fits(&share, 1) && !share.is_used_up());
        share.count_here(100, 101);
        assert!(!fits(&share, 1) && share.is_used_up());
        assert!(share.is_allowed(1), "the account has no limit");
        share.count_here(101, 50);
        assert!(fits(&share, 1));
    }

    #[test]
    fn no_limit_stays_none() {
        let room = Quota::default();
        room.take(5);
        assert_eq!(room.left(), None);
    }
}
