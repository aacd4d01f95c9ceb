//! The interface between routing and in-process publishers and subscribers.

use std::{fmt, sync::Arc};

use budget::Ticket;

use super::{account::Account, trace::Trace};
use crate::import_chain::ImportChain;

/// An in-process subscriber. Called on the task that read the message, so it must be quick: copy what it needs, hand it
/// to a queue, return.
pub trait Handler: Send + Sync + 'static {
    fn deliver(&self, delivery: &Delivery<'_>);
    /// A dry run of a traced message, see [`Delivery::trace`]. It must have no side effects.
    fn dry_run(&self, _: &Delivery<'_>) {}
    /// The ticket that the sender of the last message must wait on, if the handler's queue is full.
    fn backpressure(&self) -> Option<Ticket> {
        None
    }
    /// Whether the handler receives the deliveries of JetStream consumers. A consumer's user chooses both
    /// [`Delivery::subject`] and [`Delivery::routed`] without a permission check, so a handler that executes requests
    /// must return false.
    fn reads_consumers(&self) -> bool {
        false
    }
}

impl<F: Fn(&Delivery<'_>) + Send + Sync + 'static> Handler for F {
    fn deliver(&self, delivery: &Delivery<'_>) {
        self(delivery)
    }
}

/// One message as a [`Handler`] sees it. Everything is borrowed from the reader's buffer.
#[derive(Clone, Copy)]
pub struct Delivery<'a> {
    pub account: &'a Arc<Account>,
    pub subject: &'a [u8],
    /// The subject that it was routed by; equal to `subject`, unless [`Handler::reads_consumers`].
    pub routed: &'a [u8],
    /// Empty when there is none.
    pub reply: &'a [u8],
    /// The header block and the payload, one after the other.
    pub body: &'a [u8],
    /// Length of the header block at the start of `body`; 0 when there is none.
    pub header_len: usize,
    pub origin: Origin,
    /// Present when the message is traced.
    pub trace: Option<&'a Arc<Trace>>,
    pub(crate) chain: Option<&'a ImportChain<'a>>,
}

impl<'a> Delivery<'a> {
    /// The header block with its closing empty line, or nothing.
    pub fn headers(&self) -> &'a [u8] {
        &self.body[..self.header_len]
    }

    pub fn payload(&self) -> &'a [u8] {
        &self.body[self.header_len..]
    }
}

impl fmt::Debug for Delivery<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Delivery")
            .field("account", &self.account.name())
            .field("subject", &String::from_utf8_lossy(self.subject))
            .field("reply", &String::from_utf8_lossy(self.reply))
            .field("bytes", &self.body.len())
            .field("origin", &self.origin)
            .finish()
    }
}

/// The sender of a message. `Router::connection` has the details of a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Origin {
    pub kind: OriginKind,
    /// Connection id; 0 for [`OriginKind::System`].
    pub connection: u64,
}

impl Origin {
    /// Code of this process.
    pub const SYSTEM: Origin = Origin {
        kind: OriginKind::System,
        connection: 0,
    };
}

/// The kind of connection a message came in on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OriginKind {
    Client,
    Route,
    /// A leafnode link, whichever side is the hub.
    Leaf,
    Gateway,
    System,
}

/// A message published by code of this process.
#[derive(Clone, Copy, Debug, Default)]
pub struct Publish<'a> {
    pub subject: &'a [u8],
    /// The subject that its receivers see, with whitespace escaped; empty to use `subject`. It reaches other servers
    /// only if the reply subject is an ack subject.
    pub shown: &'a [u8],
    /// Empty when there is none.
    pub reply: &'a [u8],
    /// Header block with its closing empty line; empty when there is none.
    pub headers: &'a [u8],
    pub payload: &'a [u8],
}

/// Names an internal subscription until it is cancelled with `Router::unsubscribe`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct SubscriptionId(pub u64);

/// Names a watch until it is cancelled with `Router::unwatch_interest` or `Hub::unwatch_routes`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct WatchId(pub u64);
