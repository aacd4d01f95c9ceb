//! A message on its way through an account, and the interface for encoding it in another protocol.

use std::sync::Arc;

use wire::{Field, route::Queues};

use super::{account::Account, connection::Connection, delivery::Origin, subscription::Sub};
use crate::{
    import_chain::ImportChain,
    outbound::Outbound,
    policy::{LinkKind, Source},
    reply_routes::ReplyPrefix,
    reserved,
};

/// Limit on how often a message is forwarded again because the chosen server has no member of its queue group left.
/// Each further pass requires another server to lose its last member at the same moment, so a higher limit would only
/// prolong loops.
pub const PASSES_MAX: u8 = 4;

/// A message being routed in an account.
#[derive(Clone, Copy)]
pub struct Message<'a> {
    pub account: &'a Arc<Account>,
    /// The subject that is matched against subscriptions.
    pub subject: Field<'a>,
    /// The subject that receivers see instead: the one that a consumer's delivery was stored under.
    pub shown: Option<Field<'a>>,
    pub reply: Option<Field<'a>>,
    pub header_len: usize,
    /// Header block and payload.
    pub body: &'a [u8],
    pub origin: Origin,
    /// The service imports that it crossed to reach this account.
    pub chain: Option<&'a ImportChain<'a>>,
    /// Present if it came into this account over a link.
    pub relayed: Option<&'a Relayed<'a>>,
    /// Present if this account imports it: the exporting account, and the subscription that it matched there.
    pub export: Option<(&'a Arc<Account>, &'a Sub)>,
}

/// The routing decisions of the server that forwarded a message.
#[derive(Clone, Copy)]
pub struct Relayed<'a> {
    pub from: LinkKind,
    /// The [`crate::link::Site`] that it must not return to.
    pub site: Option<&'a [u8]>,
    /// The prefix that its reply subject arrived with.
    pub reply_prefix: Option<ReplyPrefix>,
    /// The queue groups that this server was chosen for; `None` is all.
    pub queues: Option<Queues<'a>>,
    /// How often a route forwarded it again because the last member of a queue group had left. If above zero, plain
    /// subscriptions have already received it.
    pub passes: u8,
    /// Service imports apply to it.
    pub uses_imports: bool,
}

impl Message<'_> {
    #[inline]
    pub fn source(&self) -> Source {
        self.relayed
            .map_or(Source::Local, |relayed| Source::Link(relayed.from))
    }

    #[inline]
    pub(crate) fn is_for_queue(&self, name: &[u8]) -> bool {
        let chosen = self.relayed.and_then(|relayed| relayed.queues);
        chosen.is_none_or(|chosen| chosen.iter().any(|queue| *queue == *name))
            && (!wire::mqtt::is_store_queue(name) || self.is_for_store(name))
    }

    /// Whether the MQTT session store with this queue group wants the message. Checked before a link or an import is
    /// chosen, so that plain messages are never forwarded for a store alone.
    fn is_for_store(&self, queue: &[u8]) -> bool {
        wire::mqtt::is_for_store(queue, &self.subject, &self.body[..self.header_len])
            && !self.is_from_consumer()
    }

    #[inline]
    pub fn is_from_consumer(&self) -> bool {
        self.shown.is_some()
            || self
                .reply
                .as_deref()
                .is_some_and(reserved::is_consumer_reply)
    }
}

/// Writes the messages of one subscription in its client's protocol. Called on the publisher's task.
pub trait Encoder: Send + Sync {
    /// Whether the subscription wants this message at all.
    fn accepts(&self, message: &Message<'_>) -> bool;
    /// Appends the message, or nothing if the client cannot take it. Returns whether it did. The connection's outbound lock is held.
    fn encode(&self, message: &Message<'_>, out: &mut Outbound) -> bool;
}

/// A client, and how one of its subscriptions writes to it.
pub struct Encoded {
    pub connection: Arc<Connection>,
    pub encoder: Box<dyn Encoder>,
}
