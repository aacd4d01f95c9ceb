//! The message bus as JetStream sees it: subscribe, publish, and query interest. The server implements it with live
//! connections, and the simulation with a queue in memory.

use std::fmt;
use std::sync::Arc;

use budget::Ticket;
use bytes::Bytes;
use serde_json::Value;

use crate::peer::Forwarded;

/// Identifies a subscription from [`Bus::subscribe`], to be passed to [`Bus::unsubscribe`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct SubscriptionId(pub u64);

/// Identifies a watch from [`Bus::watch_interest`], to be passed to [`Bus::unwatch_interest`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct WatchId(pub u64);

/// A callback for changes of interest. It runs on the task that read the subscription from its connection, so it must
/// only queue work.
pub type InterestWatcher = Arc<dyn Fn() + Send + Sync>;

/// A message that reached a subscription. Borrowed: a handler copies what it keeps.
#[derive(Debug, Clone, Copy)]
pub struct Incoming<'a> {
    pub account: &'a str,
    pub subject: &'a [u8],
    pub reply: Option<&'a [u8]>,
    /// The header block with its closing empty line, or nothing.
    pub headers: &'a [u8],
    pub payload: &'a [u8],
    /// The ID of the local client connection that sent the message; 0 if it came from elsewhere.
    pub connection: u64,
    /// Present if the message is traced.
    pub trace: Option<&'a dyn Trace>,
}

impl<'a> Incoming<'a> {
    /// Bytes of subject, headers and payload.
    pub(crate) fn size(&self) -> usize {
        self.subject.len() + self.headers.len() + self.payload.len()
    }

    pub(crate) fn size_with_reply(&self) -> usize {
        self.size() + self.reply.map_or(0, <[u8]>::len)
    }

    pub fn to_forwarded(self) -> Forwarded {
        Forwarded {
            subject: self.subject.to_vec(),
            reply: self.reply.map(<[u8]>::to_vec),
            headers: self.headers.to_vec(),
            payload: self.payload.to_vec(),
        }
    }

    pub fn from_forwarded(copy: &'a Forwarded, account: &'a str) -> Incoming<'a> {
        Incoming {
            account,
            subject: &copy.subject,
            reply: copy.reply.as_deref(),
            headers: &copy.headers,
            payload: &copy.payload,
            connection: 0,
            trace: None,
        }
    }
}

/// Records what happens to a message, for the client that requested a trace.
pub trait Trace: fmt::Debug + Send + Sync {
    /// Records that the message has reached a stream. The stream reports its decision to the returned follower.
    fn enter(&self, stream: &str) -> Arc<dyn Follower>;
    /// The header block to store with the message, changed so that later deliveries are not traced again.
    fn kept_headers(&self, headers: &[u8]) -> Vec<u8>;
}

/// Receives a stream's decision about one message.
pub trait Follower: fmt::Debug + Send + Sync {
    /// Reports how the stream stores the message, or why it rejects it.
    fn decided(&self, outcome: Result<Kept<'_>, String>);
    /// Whether the sender itself retries a message without an outcome. Such a message must not be forwarded to the next
    /// leader.
    fn is_retried(&self) -> bool {
        false
    }
}

/// How a stream stores a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Kept<'a> {
    pub subject: &'a [u8],
    /// Whether the stream's retention policy keeps the message at all.
    pub is_wanted: bool,
}

/// A message that JetStream sends.
#[derive(Debug, Clone)]
pub struct Outgoing {
    /// The subject that the message is sent to.
    pub subject: Bytes,
    /// The subject that the receiver sees; `None` if that is `subject`. A consumer sends a message to its client's
    /// inbox, but shows the subject with which the message was stored.
    pub shown: Option<Bytes>,
    pub reply: Option<Bytes>,
    pub headers: Bytes,
    pub payload: Bytes,
}

impl Outgoing {
    /// Bytes of headers and payload.
    pub fn size(&self) -> usize {
        self.headers.len() + self.payload.len()
    }

    /// A message that has only headers, such as a status.
    pub(crate) fn status(subject: impl Into<Bytes>, headers: Bytes) -> Self {
        let empty = Outgoing::new(subject, "");
        Outgoing { headers, ..empty }
    }

    /// A message without reply subject and headers.
    pub fn new(subject: impl Into<Bytes>, payload: impl Into<Bytes>) -> Self {
        Outgoing {
            subject: subject.into(),
            shown: None,
            reply: None,
            headers: Bytes::new(),
            payload: payload.into(),
        }
    }
}

/// Receives the messages of one subscription.
///
/// It is called on the task that read the message from its connection, so it only queues work. An idle connection's
/// match cache keeps it after it is unsubscribed, so it must refer to the engine or a replica only weakly.
pub trait Handler: Send + Sync {
    fn deliver(&self, message: &Incoming<'_>);
    /// Starts a dry run, which reports to [`Incoming::trace`] what would happen to this message. It must have no other
    /// effect.
    fn start_dry_run(&self, _: &Incoming<'_>) {}
    /// The backpressure ticket that the sender of the last message must wait for, if the handler's queue is full.
    fn backpressure(&self) -> Option<Ticket> {
        None
    }
    /// Whether the handler receives consumer deliveries, which show the stored subject. No permission is checked for
    /// the stored subject or the deliver subject, so a handler that executes requests must return false.
    fn reads_consumers(&self) -> bool {
        false
    }
}

/// The state of the connections that a message would go to.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Backlog {
    /// The subscribers have so much unsent data that senders should wait if they can.
    pub is_congested: bool,
    /// One of the connections is to another server. Only that server knows the backlog of its own clients.
    pub is_remote: bool,
}

/// JetStream's interface to core NATS.
pub trait Bus: Send + Sync {
    /// Subscribes in `account`; the interest is visible in the whole cluster.
    fn subscribe(&self, account: &str, subject: &str, handler: Arc<dyn Handler>) -> SubscriptionId;
    /// Subscribes as a member of a queue group, so that each message reaches one member. A bus without queue groups
    /// delivers to all members.
    fn subscribe_in_group(
        &self,
        account: &str,
        subject: &str,
        _group: &str,
        handler: Arc<dyn Handler>,
    ) -> SubscriptionId {
        self.subscribe(account, subject, handler)
    }
    fn unsubscribe(&self, id: SubscriptionId);
    /// Sends the messages in order.
    fn publish(&self, account: &str, messages: &[Outgoing]);
    /// Publishes the will messages of MQTT devices. They cannot reach subjects that clients may not publish to.
    fn publish_wills(&self, account: &str, wills: &[Outgoing]) {
        self.publish(account, wills);
    }

    /// Like [`Bus::publish`], but returns the positions of the messages that had no subscriber. A bus that cannot
    /// detect this returns an empty list.
    fn deliver(&self, account: &str, messages: &[Outgoing]) -> Vec<usize> {
        self.publish(account, messages);
        Vec::new()
    }
    /// Whether any client of the cluster subscribes to `subject`.
    fn has_interest(&self, account: &str, subject: &str) -> bool;
    /// Whether a subscriber behind a leafnode link gets messages on `subject` too.
    fn has_leafnode_interest(&self, _account: &str, _subject: &[u8]) -> bool {
        false
    }
    /// Whether one of the account's subject mappings applies to `subject`.
    fn is_mapped(&self, _account: &str, _subject: &[u8]) -> bool {
        false
    }
    /// Whether this server accepts leafnodes or has remotes, even if no link is up.
    fn is_configured_for_leafnodes(&self) -> bool {
        false
    }
    /// The backlog of the subscribers of `subject`. It is empty for a bus without queues.
    fn backlog(&self, _account: &str, _subject: &str) -> Backlog {
        Backlog::default()
    }

    /// Like [`Bus::backlog`], for a reply that a client waits for. It is congested later.
    fn reply_backlog(&self, account: &str, subject: &str) -> Backlog {
        self.backlog(account, subject)
    }

    /// Whether any client subscribes to exactly `subject`, not to a wildcard. A bus that cannot distinguish the two
    /// counts wildcards too.
    fn has_literal_interest(&self, account: &str, subject: &str) -> bool {
        self.has_interest(account, subject)
    }
    /// Whether a client subscribes to exactly `subject` in the given queue group, or without a group if that is `None`.
    /// A bus that cannot distinguish this counts every subscriber.
    fn has_subscriber(&self, account: &str, subject: &str, _queue: Option<&str>) -> bool {
        self.has_interest(account, subject)
    }
    /// The maximum size of headers plus payload that the account's clients may publish. A bus without a configured
    /// limit returns the server default.
    fn max_payload(&self, _account: &str) -> u64 {
        1024 * 1024
    }
    /// Describes a client of this server, in the server's format for client info; null if it is gone.
    fn client(&self, _connection: u64) -> Value {
        Value::Null
    }
    /// Calls `watcher` whenever the interest in a subject may have changed. Returns `None` if the bus cannot report
    /// changes; the caller must then poll.
    fn watch_interest(&self, _: &str, _: &str, _: InterestWatcher) -> Option<WatchId> {
        None
    }
    fn unwatch_interest(&self, _: WatchId) {}
    /// Ends all subscriptions and watches and accepts no new ones, because JetStream is stopping. Publishing still works.
    fn stop_listening(&self) {}
}
