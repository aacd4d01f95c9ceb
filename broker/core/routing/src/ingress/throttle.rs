//! Applies rate limits to a connection. One that exceeds a limit is not read for a while.

use std::{
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use budget::{Cost, Limiter};
use identity::Login;

use crate::{
    model::{account::Account, connection::Connection},
    rate_limits::{RateLimits, now},
    reserved,
};

/// Acknowledgements and flow control responses up to this size are exempt, because delaying them only causes
/// redeliveries.
const FREE_ACK_BYTES: usize = 256;
/// The number of acks that are exempt for each message that a consumer has delivered to the connection. It is bounded
/// because any client can publish to ack subjects.
const FREE_ACKS_PER_DELIVERY: u64 = 4;

/// The account's and the user's limits, as applied to one connection.
pub struct Throttle {
    limits: Arc<RateLimits>,
    connection: Arc<Connection>,
    /// The acknowledgements that were not charged.
    free_acks: u64,
    user: Option<Arc<Limiter>>,
    /// False for the management user, whose own limiter has the account's rates.
    shares_account_limit: bool,
    /// The time at which the delayed message may pass. It has already been charged.
    due: Option<Duration>,
}

impl Throttle {
    pub fn new(account: &Account, connection: Arc<Connection>, login: &Login) -> Throttle {
        let limits = account.rate_limits.clone();
        Throttle {
            user: limits.of_user(login),
            shares_account_limit: !login.is_management,
            limits,
            connection,
            free_acks: 0,
            due: None,
        }
    }

    pub fn set_login(&mut self, login: &Login) {
        self.user = self.limits.of_user(login);
        self.shares_account_limit = !login.is_management;
    }

    #[inline]
    pub fn is_limited(&self) -> bool {
        self.user.is_some() || self.limits.account.is_limited()
    }

    /// The delay of the next message. After a delay, the same message must be offered again.
    #[inline]
    pub fn delay(&mut self, subject: &[u8], bytes: usize) -> Option<Duration> {
        match self.is_limited() {
            true => self.charge(subject, bytes),
            false => None,
        }
    }

    #[cold]
    fn charge(&mut self, subject: &[u8], bytes: usize) -> Option<Duration> {
        if self.due.is_none()
            && reserved::is_consumer_reply(subject)
            && bytes <= FREE_ACK_BYTES
            && self.free_acks
                < FREE_ACKS_PER_DELIVERY * self.connection.out.lock().consumer_deliveries
        {
            self.free_acks += 1;
            return None;
        }
        let now = now();
        let due = self.due.take().unwrap_or_else(|| {
            let cost = Cost {
                bytes: bytes as u64,
                is_api_request: reserved::is_management_request(subject),
            };
            let of_user = self.user.as_ref().map(|user| user.reserve(cost, now));
            let account = self.shares_account_limit.then_some(&self.limits.account);
            let of_account = account.map(|account| account.reserve(cost, now));
            let wait = of_account.max(of_user).unwrap_or_default();
            self.limits
                .throttled_ns
                .fetch_add(wait.as_nanos() as u64, Relaxed);
            now + wait
        });
        self.due = Some(due).filter(|due| *due > now);
        self.due.map(|due| due - now)
    }
}
