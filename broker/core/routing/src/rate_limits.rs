//! The rate limiters of an account and its users on this server.

use std::{
    collections::HashMap,
    sync::{
        Arc, LazyLock,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use budget::{Limiter, Rates};
use identity::Login;
use parking_lot::Mutex;

pub(crate) fn now() -> Duration {
    static START: LazyLock<Instant> = LazyLock::new(Instant::now);
    START.elapsed()
}

/// The limiters of an account and its users.
#[derive(Default)]
pub struct RateLimits {
    pub(crate) account: Limiter,
    users: Mutex<HashMap<String, Arc<Limiter>>>,
    pub(crate) throttled_ns: AtomicU64,
}

impl RateLimits {
    pub fn set(&self, rates: Rates) {
        self.account.set_rates(rates);
    }

    /// The total time that the account's connections have been throttled.
    pub fn throttled(&self) -> Duration {
        Duration::from_nanos(self.throttled_ns.load(Relaxed))
    }

    /// A user's limiter outlives its connections, so that reconnecting gains nothing.
    pub(crate) fn of_user(&self, login: &Login) -> Option<Arc<Limiter>> {
        let rates = Some(login.limits.rates).filter(|rates| !rates.is_unlimited())?;
        let mut users = self.users.lock();
        if users.len() == users.capacity() {
            users.retain(|_, limiter| Arc::strong_count(limiter) > 1 || !limiter.is_idle(now()));
        }
        let limiter = users.entry(login.user.clone()).or_default();
        limiter.set_rates(rates);
        Some(limiter.clone())
    }
}
