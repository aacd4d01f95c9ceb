//! Finds the accounts that fill a route or gateway with messages whose senders cannot be paused.

use std::collections::HashMap;

/// An account is heavy if such messages make up more than this fraction of the link's backlog.
const HEAVY_SHARE: u64 = 16;

/// A leaky bucket for each account, which drains by one byte for each [`HEAVY_SHARE`] bytes that the link sends.
#[derive(Default)]
pub(crate) struct HeavySenders {
    /// By the account's address: how many bytes the link will have sent when the bucket is empty.
    empty_at: HashMap<usize, u64>,
}

impl HeavySenders {
    /// Counts a message that was queued on a link that has `sent` bytes behind it and `pending` ahead.
    pub fn record(&mut self, account: usize, bytes: u64, sent: u64, pending: u64) {
        let empty_at = self.empty_at.entry(account).or_default();
        // The limit lets an account stop being heavy once its messages have left.
        *empty_at = ((*empty_at).max(sent) + bytes * HEAVY_SHARE).min(sent + 2 * pending);
    }

    pub fn contains(&self, account: usize, sent: u64, pending: u64) -> bool {
        (self.empty_at.get(&account)).is_some_and(|empty_at| *empty_at > sent + pending)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PENDING: u64 = 16_000;

    #[test]
    fn an_account_is_heavy_only_if_it_keeps_using_more_than_its_share() {
        for rate in 1..=32 {
            let mut senders = HeavySenders::default();
            let mut was_heavy = false;
            for sent in (0..100 * PENDING).step_by(160) {
                senders.record(1, rate, sent, PENDING);
                was_heavy |= senders.contains(1, sent, PENDING);
                assert!(!senders.contains(2, sent, PENDING));
            }
            assert_eq!(was_heavy, rate > 160 / HEAVY_SHARE, "rate {rate}");
        }
    }

    #[test]
    fn an_account_stops_being_heavy_once_its_messages_have_left() {
        let mut senders = HeavySenders::default();
        senders.record(1, PENDING, 0, PENDING);
        let is_heavy = [0, PENDING - 1, PENDING].map(|sent| senders.contains(1, sent, PENDING));
        assert_eq!(is_heavy, [true, true, false]);
    }
}
