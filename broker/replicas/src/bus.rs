//! The message bus as JetStream sees it: subscribe, publish, ask for interest. The server joins it
//! to live connections; the simulation joins it to a queue in memory.

use std::fmt;
use std::sync::Arc;

use budget::Ticket;
use bytes::Bytes;
use serde_json::Value;

/// Names one subscription of [`Bus::subscribe`] until it is given back to [`Bus::unsubscribe`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct SubscriptionId(pub u64);

/// Names one watch of [`Bus::watch_interest`] until it is given back to [`Bus::unwatch_interest`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct WatchId(pub u64);

/// Called on the task that read the subscription from its connection, so it only queues work.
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
    /// The client of this server that sent it; 0 if it came from elsewhere.
    pub connection: u64,
    /// Present when the message's way is followed.
    pub trace: Option<&'a dyn Trace>,
}

/// Records the fate of a message, for the client that requested a trace.
pub trait Trace: fmt::Debug + Send + Sync {
    /// Records that the message has reached a stream. The stream reports its decision to the returned follower.
    fn enter(&self, stream: &str) -> Arc<dyn Follower>;
    /// The header block with which the message is kept, so that it is not followed again when it is sent on.
    fn kept_headers(&self, headers: &[u8]) -> Vec<u8>;
}

/// Receives a stream's decision about one message.
pub trait Follower: fmt::Debug + Send + Sync {
    /// How the stream keeps it, or why it does not take it.
    fn decided(&self, outcome: Result<Kept<'_>, String>);
    /// Whether its sender repeats an undecided message, so that it must not be forwarded to the next leader.
    fn is_retried(&self) -> bool {
        false
    }
}

/// How a stream keeps a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Kept<'a> {
    pub subject: &'a [u8],
    /// Whether the stream's retention wants it at all.
    pub is_wanted: bool,
}

/// A message that JetStream sends.
#[derive(Debug, Clone)]
pub struct Outgoing {
    /// The subject that the message is sent to.
    pub subject: Bytes,
    /// The subject the receiver sees; `None` if it is the one above. A consumer sends a message to
    /// its reader's inbox under the subject it was stored with.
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
/// It is called on the task that read the message from its connection, so it only queues work.
pub trait Handler: Send + Sync {
    fn deliver(&self, message: &Incoming<'_>);
    /// A trace asks what would happen to this message, see [`Incoming::trace`]. It must have no effect.
    fn start_dry_run(&self, _: &Incoming<'_>) {}
    /// What the sender of the last message has to wait for, if the handler's queue is full.
    fn backpressure(&self) -> Option<Ticket> {
        None
    }
    /// Whether it gets what consumers send, under the stored subject. No permission is checked for that subject or for
    /// the one it is sent to, so a handler that executes requests must not.
    fn reads_consumers(&self) -> bool {
        false
    }
}

/// The state of the connections that a message would go to.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Backlog {
    /// The subscribers have so much unsent data that senders should wait if they can.
    pub is_congested: bool,
    /// One of the connections leads to another server, which knows about its own clients.
    pub is_remote: bool,
}

/// JetStream's interface to core NATS.
pub trait Bus: Send + Sync {
    /// Subscribes in `account`; the interest is visible in the whole cluster.
    fn subscribe(&self, account: &str, subject: &str, handler: Arc<dyn Handler>) -> SubscriptionId;
    /// Subscribes as one of a queue group: each message reaches one member. A bus that knows no groups
    /// gives it to all.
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
    /// Sends the wills of devices, which can reach no subject that is closed to clients.
    fn publish_wills(&self, account: &str, wills: &[Outgoing]) {
        self.publish(account, wills);
    }

    /// Like [`Bus::publish`]. Returns the positions of the messages without a subscriber; a bus that cannot tell names
    /// none.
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
    /// A bus without queues has no backlog.
    fn backlog(&self, _account: &str, _subject: &str) -> Backlog {
        Backlog::default()
    }

    /// Whether any client subscribes to exactly `subject`, not to a wildcard. A bus that cannot tell
    /// counts wildcards.
    fn has_literal_interest(&self, account: &str, subject: &str) -> bool {
        self.has_interest(account, subject)
    }
    /// Whether any client subscribes to exactly `subject`, in the queue group or in none. A bus that cannot tell
    /// counts everybody.
    fn has_subscriber(&self, account: &str, subject: &str, _queue: Option<&str>) -> bool {
        self.has_interest(account, subject)
    }
    /// Bytes of headers plus payload that the account's clients may publish at once. A bus that knows no limit names
    /// the one that servers have by default.
    fn max_payload(&self, _account: &str) -> u64 {
        1024 * 1024
    }
    /// Describes a client of this server, in the server's format for client info; null if it is gone.
    fn client(&self, _connection: u64) -> Value {
        Value::Null
    }
    /// Calls `watcher` whenever the answers about interest in a subject may have changed. A bus that
    /// cannot tell is asked again now and then instead.
    fn watch_interest(&self, _: &str, _: &str, _: InterestWatcher) -> Option<WatchId> {
        None
    }
    fn unwatch_interest(&self, _: WatchId) {}
    /// Ends every subscription and every watch, and begins no more: JetStream stops. It may still publish.
    fn stop_listening(&self) {}
}
