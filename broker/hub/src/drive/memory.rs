//! Charges the buffers of one connection to its account. The driver does this for every protocol.

use std::{
    pin::Pin,
    sync::{Arc, atomic::Ordering},
    task::Context,
    time::Duration,
};

use budget::{Holding, Share};
use routing::{account::Account, connection::Connection, ingress::Throttle, memory::Memory};
use tokio::time::{Instant, Sleep};

use crate::{stream::AsyncStream, transport::Transport};

/// A peer that is silent for this long in the middle of an operation is closed if its account is short of that memory.
const STALL_MAX: Duration = Duration::from_secs(10);
/// Time between further checks of that.
const STALL_RECHECK: Duration = Duration::from_millis(500);
/// The account that peers are charged to before their login. No real account has this name.
const ANONYMOUS: &str = "";

/// Who is charged for a connection's buffers.
#[derive(Clone, Copy)]
pub(crate) enum InboundBudget<'a> {
    /// The peer has not logged in.
    Anonymous,
    Account {
        account: &'a Account,
        is_rate_limited: bool,
    },
    /// A trusted server, whose connection carries the messages of many clients and is never paused.
    Unmetered,
}

impl<'a> InboundBudget<'a> {
    pub fn of(account: &'a Account, throttle: &Throttle) -> InboundBudget<'a> {
        InboundBudget::Account {
            account,
            is_rate_limited: throttle.is_limited(),
        }
    }

    /// Whether only a little may be read at once.
    pub(super) fn is_tight(self) -> bool {
        match self {
            InboundBudget::Anonymous => true,
            InboundBudget::Account {
                account,
                is_rate_limited,
            } => is_rate_limited || account.inbound.is_short(),
            InboundBudget::Unmetered => false,
        }
    }
}

pub(super) struct Charges {
    /// For unprocessed input, if that is or will be large.
    input: Option<Box<Holding>>,
    stall_check: Option<Pin<Box<Sleep>>>,
    anonymous: Arc<Share>,
    /// For TLS, WebSocket and compression.
    transport: Option<Box<Holding>>,
}

impl Charges {
    pub fn new(memory: &Memory) -> Charges {
        Charges {
            input: None,
            stall_check: None,
            transport: None,
            anonymous: memory.inbound.share(ANONYMOUS),
        }
    }

    /// Charges what a transport holds between two turns. Returns false if its account cannot afford that.
    pub fn hold_transport(&mut self, budget: InboundBudget<'_>, transport: &Transport) -> bool {
        let memory = transport.memory();
        let (share, bytes) = match budget {
            InboundBudget::Account { account, .. } => {
                (account.session_memory(), memory.idle + memory.buffered)
            }
            // Strangers must not use up the memory that logins need.
            InboundBudget::Anonymous => (&self.anonymous, memory.buffered),
            InboundBudget::Unmetered => {
                self.transport = None;
                return true;
            }
        };
        self.transport.take_if(|it| !Arc::ptr_eq(it.share(), share));
        let holding = self
            .transport
            .get_or_insert_with(|| Box::new(Holding::new(share)));
        holding.set(bytes as u64);
        memory.buffered == 0 || !share.is_overdrawn()
    }

    /// `None` if the connection is unmetered.
    fn input(&mut self, budget: InboundBudget<'_>) -> Option<&Holding> {
        let share = match budget {
            InboundBudget::Anonymous => &self.anonymous,
            InboundBudget::Account { account, .. } => &account.inbound,
            InboundBudget::Unmetered => return None,
        };
        Some(
            self.input
                .get_or_insert_with(|| Box::new(Holding::new(share))),
        )
    }

    /// Reserves memory for an operation of this size. Returns whether it may be read.
    pub fn reserve_input(&mut self, budget: InboundBudget<'_>, bytes: usize) -> bool {
        self.input(budget).is_none_or(|input| {
            let missing = (bytes as u64).saturating_sub(input.amount());
            // A throttled message holds its memory while it waits, so it must leave half of the budget to the account's
            // other users.
            let headroom = match budget {
                InboundBudget::Account {
                    is_rate_limited: true,
                    ..
                } => input.share().limit() / 2,
                _ => 0,
            };
            missing == 0 || input.try_add_whole(missing, headroom)
        })
    }

    /// Charges input that has been read already.
    pub fn hold_input(&mut self, budget: InboundBudget<'_>, bytes: usize) {
        if let Some(input) = self.input(budget) {
            input.set(bytes as u64);
        }
    }

    pub fn release_input(&mut self) {
        self.input = None;
    }

    /// Whether the peer has stopped in the middle of an operation and holds memory that its account is short of.
    pub fn is_stalled(
        &mut self,
        connection: &Connection,
        is_in_operation: bool,
        cx: &mut Context<'_>,
    ) -> bool {
        let Some(input) = self.input.as_ref().filter(|_| is_in_operation) else {
            self.stall_check = None;
            return false;
        };
        let timer = self
            .stall_check
            .get_or_insert_with(|| Box::pin(tokio::time::sleep(STALL_MAX)));
        while timer.as_mut().poll(cx).is_ready() {
            let last_in_ms = connection.last_in_ms.load(Ordering::Relaxed);
            let silence = Duration::from_millis(connection.age_ms().saturating_sub(last_in_ms));
            if silence >= STALL_MAX && input.share().left() < input.amount() {
                return true;
            }
            timer.as_mut().reset(Instant::now() + STALL_RECHECK);
        }
        false
    }
}
