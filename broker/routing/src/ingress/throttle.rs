//! Rate limits of accounts and users on this server. A connection that exceeds one is not read for a while.

use std::{
    collections::HashMap,
    sync::{
        Arc, LazyLock,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use budget::{Cost, Limiter, Rates};
use identity::Login;
use parking_lot::Mutex;

use crate::{account::Account, reserved};

/// Acknowledgements and answers to flow control are free up to this size: delaying them only causes redeliveries.
const FREE_ACK_BYTES: usize = 256;

fn now() -> Duration {
    static START: LazyLock<Instant> = LazyLock::new(Instant::now);
    START.elapsed()
}

/// The limiters of an account and its users.
#[derive(Default)]
pub struct RateLimits {
    account: Limiter,
    users: Mutex<HashMap<String, Arc<Limiter>>>,
    throttled_ns: AtomicU64,
}

impl RateLimits {
    pub fn set(&self, rates: Rates) {
        self.account.set_rates(rates);
    }

    /// How long the account's connections have had to wait, together.
    pub fn throttled(&self) -> Duration {
        Duration::from_nanos(self.throttled_ns.load(Relaxed))
    }

    /// A user's limiter outlives its connections, so that reconnecting gains nothing.
    fn of_user(&self, login: &Login) -> Option<Arc<Limiter>> {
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

/// The limits as one connection meets them.
pub struct Throttle {
    limits: Arc<RateLimits>,
    user: Option<Arc<Limiter>>,
    /// When the message that waits may pass. It has been charged.
    due: Option<Duration>,
}

impl Throttle {
    pub fn new(account: &Account, login: &Login) -> Throttle {
        let limits = account.rate_limits.clone();
        Throttle {
            user: limits.of_user(login),
            limits,
            due: None,
        }
    }

    pub fn set_login(&mut self, login: &Login) {
        self.user = self.limits.of_user(login);
    }

    #[inline]
    pub fn is_limited(&self) -> bool {
        self.user.is_some() || self.limits.account.is_limited()
    }

    /// How long the next message has to wait. If at all, the same message must be offered next.
    #[inline]
    pub fn delay(&mut self, subject: &[u8], bytes: usize) -> Option<Duration> {
        match self.is_limited() {
            true => self.charge(subject, bytes),
            false => None,
        }
    }

    #[cold]
    fn charge(&mut self, subject: &[u8], bytes: usize) -> Option<Duration> {
        if reserved::is_consumer_reply(subject) && bytes <= FREE_ACK_BYTES {
            return None;
        }
        let now = now();
        let due = self.due.take().unwrap_or_else(|| {
            let cost = Cost {
                bytes: bytes as u64,
                is_api_request: reserved::is_management_request(subject),
            };
            let of_user = self.user.as_ref().map(|user| user.reserve(cost, now));
            let wait = self
                .limits
                .account
                .reserve(cost, now)
                .max(of_user.unwrap_or_default());
            self.limits
                .throttled_ns
                .fetch_add(wait.as_nanos() as u64, Relaxed);
            now + wait
        });
        self.due = Some(due).filter(|due| *due > now);
        self.due.map(|due| due - now)
    }
}
