//! Keeps one account from taking what others need: a [ledger](Budget) of shared resources, and [rate limits](Limiter).
//!
//! Neither reads a clock or waits. Callers refuse, or pause, as their protocol allows.

mod ledger;
mod rate;

pub use ledger::{Budget, Holding, Share};
pub use rate::{Cost, Limiter, Rates};
