//! The token bucket behind every rate limit.

/// A token bucket, represented by the time at which it was empty. While it is in debt, that time is in the future.
///
/// Costs, levels and capacities are given as the time that it takes to refill that many tokens.
#[derive(Clone, Copy, Debug)]
pub struct Bucket {
    pub empty_at_ns: i64,
}

impl Bucket {
    pub const FULL: Bucket = Bucket {
        empty_at_ns: i64::MIN,
    };

    /// When the bucket has the tokens. The cost must not exceed the capacity.
    #[inline]
    pub fn ready_at_ns(self, cost_ns: i64) -> i64 {
        self.empty_at_ns.saturating_add(cost_ns)
    }

    /// Negative while the bucket is in debt.
    #[inline]
    pub fn level_ns(self, capacity_ns: i64, now_ns: i64) -> i64 {
        now_ns.saturating_sub(self.empty_at_ns).min(capacity_ns)
    }

    /// Takes the tokens, even if that leaves a debt.
    #[inline]
    pub fn take(&mut self, cost_ns: i64, capacity_ns: i64, now_ns: i64) {
        let empty_at_ns = self.empty_at_ns.max(now_ns.saturating_sub(capacity_ns));
        self.empty_at_ns = empty_at_ns.saturating_add(cost_ns);
    }
}

impl Default for Bucket {
    fn default() -> Bucket {
        Bucket::FULL
    }
}
