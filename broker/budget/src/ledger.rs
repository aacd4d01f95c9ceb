//! Who holds how much of a shared resource.
//!
//! A [`Budget`] is the server's total. It is used only through an account's [`Share`], which may take seven eighths of
//! what the other accounts leave. Each user within the account, such as a stream or a connection, has a [`Holding`].

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

#[derive(Debug)]
pub struct Budget {
    limit: u64,
    used: AtomicU64,
    shares: Mutex<BTreeMap<Box<str>, Weak<Share>>>,
}

impl Budget {
    pub fn new(limit: u64) -> Arc<Budget> {
        Arc::new(Budget {
            limit,
            used: AtomicU64::new(0),
            shares: Mutex::default(),
        })
    }

    pub fn limit(&self) -> u64 {
        self.limit
    }

    pub fn used(&self) -> u64 {
        self.used.load(Relaxed)
    }

    /// Takes a lock, so callers on a hot path keep the result.
    pub fn share(self: &Arc<Self>, account: &str) -> Arc<Share> {
        let mut shares = self.shares.lock();
        if let Some(share) = shares.get(account).and_then(Weak::upgrade) {
            return share;
        }
        let share = Arc::new(Share {
            budget: self.clone(),
            account: account.into(),
            used: AtomicU64::new(0),
        });
        shares.insert(account.into(), Arc::downgrade(&share));
        share
    }

    /// An empty holding of an account.
    pub fn holding(self: &Arc<Self>, account: &str) -> Holding {
        Holding::new(&self.share(account))
    }
}

/// One account's part of a budget.
#[derive(Debug)]
pub struct Share {
    budget: Arc<Budget>,
    account: Box<str>,
    used: AtomicU64,
}

impl Share {
    pub fn used(&self) -> u64 {
        self.used.load(Relaxed)
    }

    /// The most that the account may hold now.
    pub fn limit(&self) -> u64 {
        let others = self.budget.used().saturating_sub(self.used());
        let free = self.budget.limit.saturating_sub(others);
        free - free / 8
    }

    pub fn left(&self) -> u64 {
        self.limit().saturating_sub(self.used())
    }

    /// Whether less than a quarter is left. Work that only prepares for later should stop.
    pub fn is_tight(&self) -> bool {
        self.used() / 3 >= self.limit() / 4
    }

    /// Whether less than an eighth is left. What can wait should, so that publishes are the last to be refused.
    pub fn is_short(&self) -> bool {
        self.used() / 7 >= self.limit() / 8
    }

    pub fn is_exhausted(&self) -> bool {
        self.used() >= self.limit()
    }

    /// Whether the use is a sixteenth beyond the limit. Until then, what helps to lower it is still allowed.
    pub fn is_overdrawn(&self) -> bool {
        self.used() / 17 >= self.limit() / 16
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        let mut shares = self.budget.shares.lock();
        // The account may have a new share already.
        if shares
            .get(&self.account)
            .is_some_and(|it| it.strong_count() == 0)
        {
            shares.remove(&self.account);
        }
    }
}

/// What one user holds of its account's share; given back when dropped.
#[derive(Debug)]
pub struct Holding {
    share: Arc<Share>,
    amount: AtomicU64,
}

impl Holding {
    pub fn new(share: &Arc<Share>) -> Holding {
        Holding {
            share: share.clone(),
            amount: AtomicU64::new(0),
        }
    }

    pub fn share(&self) -> &Arc<Share> {
        &self.share
    }

    pub fn amount(&self) -> u64 {
        self.amount.load(Relaxed)
    }

    /// Takes more, unless the account's share is exhausted or this user already holds as much as is left of the budget.
    /// So a user that is stuck leaves enough to the others of its account too. The last addition may overshoot.
    pub fn try_add(&self, amount: u64) -> bool {
        let budget = &self.share.budget;
        let fits = self.amount() < budget.limit.saturating_sub(budget.used())
            && !self.share.is_exhausted();
        if fits {
            self.add(amount);
        }
        fits
    }

    /// Takes more only if all of it fits, and leaves `kept` of the account's share free. An account that holds next to nothing
    /// else gets any amount, so that nothing waits forever.
    pub fn try_add_whole(&self, amount: u64, kept: u64) -> bool {
        let others = self.share.used().saturating_sub(self.amount());
        let fits =
            amount.saturating_add(kept) <= self.share.left() || others <= self.share.limit() / 16;
        if fits {
            self.add(amount);
        }
        fits
    }

    /// The amount at which [`Holding::try_add`] begins to refuse, as things are now.
    pub fn ceiling(&self) -> u64 {
        let (budget, own) = (&self.share.budget, self.amount());
        let free = budget
            .limit
            .saturating_sub(budget.used().saturating_sub(own));
        let in_share = self
            .share
            .limit()
            .saturating_sub(self.share.used().saturating_sub(own));
        in_share.min(free / 2)
    }

    /// Takes more, whether it fits or not.
    pub fn add(&self, amount: u64) {
        self.amount.fetch_add(amount, Relaxed);
        self.count(amount);
    }

    pub fn release(&self, amount: u64) {
        self.add(amount.wrapping_neg());
    }

    /// Reports what is held, whether it fits or not.
    pub fn set(&self, amount: u64) {
        let before = self.amount.swap(amount, Relaxed);
        if amount != before {
            self.count(amount.wrapping_sub(before));
        }
    }

    fn count(&self, change: u64) {
        self.share.used.fetch_add(change, Relaxed);
        self.share.budget.used.fetch_add(change, Relaxed);
    }
}

impl Drop for Holding {
    fn drop(&mut self) {
        self.set(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fill(holding: &Holding) -> u64 {
        while holding.try_add(1) {}
        holding.amount()
    }

    #[test]
    fn each_user_gets_half_of_what_is_left() {
        let budget = Budget::new(64);
        let users = [(); 3].map(|()| budget.holding("A"));
        assert_eq!(users[0].ceiling(), 32);
        assert_eq!(users.each_ref().map(fill), [32, 16, 8]);
        drop(users);
        assert_eq!(budget.used(), 0);
        assert!(budget.shares.lock().is_empty());
    }

    #[test]
    fn an_account_with_many_users_leaves_an_eighth() {
        let budget = Budget::new(640);
        let users = [(); 100].map(|()| budget.holding("A"));
        assert_eq!(users.iter().map(fill).sum::<u64>(), 560);
        assert!(budget.share("A").is_exhausted() && !budget.share("B").is_short());
        assert_eq!(fill(&budget.holding("B")), 40);
    }

    #[test]
    fn large_amounts_leave_room_for_another_account() {
        let budget = Budget::new(160);
        let [first, second] = [(); 2].map(|()| budget.holding("A"));
        assert!(first.try_add_whole(80, 0) && !second.try_add_whole(80, 0));
        assert!(!second.try_add_whole(10, 70) && second.try_add_whole(10, 0));
        assert!(budget.holding("B").try_add_whole(500, 0));
    }

    #[test]
    fn an_overdrawn_account_leaves_the_others_some() {
        let budget = Budget::new(1600);
        let hog = budget.holding("A");
        while !hog.share().is_overdrawn() {
            hog.add(1);
        }
        assert!(budget.share("B").left() >= 100);
    }
}
