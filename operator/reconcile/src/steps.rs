//! Rounds fluctuating amounts to steps, so that a status is written only after a significant change. Pure.

/// The step size to which an amount is rounded.
#[derive(Clone, Copy, Debug)]
pub struct Steps {
    /// The minimum step size.
    least: u64,
    /// A step is about the amount divided by this number.
    parts: u64,
}

/// The steps for storage sizes.
pub const BYTES: Steps = Steps {
    least: 1 << 20,
    parts: 64,
};
/// The steps for counts. Small counts are reported exactly.
pub const NUMBERS: Steps = Steps { least: 1, parts: 8 };

impl Steps {
    /// The value to report for an amount. The previously reported value is kept until it is below the amount or two steps above
    /// it, so that fluctuations do not change it.
    pub fn follow(self, former: Option<u64>, amount: u64) -> u64 {
        let holds = |former: &u64| {
            let over = former.checked_sub(amount);
            over.is_some_and(|over| over < 2 * self.step(*former))
        };
        let step = self.step(amount);
        let up = || amount.div_ceil(step).saturating_mul(step);
        former.filter(holds).unwrap_or_else(up)
    }

    fn step(self, amount: u64) -> u64 {
        (amount / self.parts).next_power_of_two().max(self.least)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MI: u64 = 1 << 20;

    #[test]
    fn an_amount_of_storage_is_followed_in_steps() {
        let reported = |former, bytes| BYTES.follow(former, bytes);
        assert_eq!(reported(None, 0), 0);
        assert_eq!(reported(None, 1), MI);
        assert_eq!(reported(None, 100 * MI + 1), 102 * MI);
        assert_eq!(reported(None, 1000 * MI), 1008 * MI);
        assert_eq!(reported(None, 1 << 40), 1 << 40);
        let full = i64::MAX as u64;
        assert!(reported(Some(full), full) >= full);
    }

    #[test]
    fn fluctuations_do_not_change_the_reported_amount() {
        for around in [MI, 64 * MI, 1000 * MI, 5000 * MI, (1 << 40) + 7] {
            let mut reported = BYTES.follow(None, around + 1000);
            let first = reported;
            for moved in [0, 1, 900, 1000, 10, 0, 999] {
                reported = BYTES.follow(Some(reported), around + moved);
                assert_eq!(reported, first, "{around} and {moved}");
            }
            let doubled = BYTES.follow(Some(reported), 2 * around);
            assert!(doubled >= 2 * around);
            let emptied = BYTES.follow(Some(doubled), 0);
            assert!(emptied < 2 * MI, "{emptied}");
        }
    }

    #[test]
    fn small_counts_are_exact_and_large_ones_rounded() {
        for few in 0..16 {
            assert_eq!(NUMBERS.follow(None, few), few);
        }
        let mut reported = NUMBERS.follow(None, 1000);
        assert_eq!(reported, 1024);
        for clients in [1003, 990, 1001, 950, 1000] {
            reported = NUMBERS.follow(Some(reported), clients);
        }
        assert_eq!(reported, 1024);
        assert_eq!(NUMBERS.follow(Some(5), 4), 5);
        assert_eq!(NUMBERS.follow(Some(5), 3), 3);
    }
}
