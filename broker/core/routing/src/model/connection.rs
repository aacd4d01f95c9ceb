//! The half of a connection that other tasks may access.
//!
//! A connection is driven by one task, the only one that reads. Any task writes: a message is appended to the target's
//! queue under its lock and written to the target's socket by the publisher's own task, so that a delivery costs no
//! wake-up. Only a full socket (or TLS, whose state cannot be shared) leaves the writing to the target's task.

use std::{
    io::IoSlice,
    net::SocketAddr,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, AtomicU8, AtomicU16, AtomicU32, AtomicU64, AtomicUsize, Ordering},
    },
    time::{Duration, Instant, SystemTime},
};

use budget::Share;
use futures::task::AtomicWaker;
use identity::Login;
use parking_lot::{Mutex, RwLock};
use wire::{CloseReason, ConnectOptions};

use super::{
    account::Account, delivery::OriginKind, receiver::Receiver, subs::SubTable, subscription::Sub,
};
use crate::{
    claimed::{Claimed, CookieLogin},
    liveness::Liveness,
    outbound::{Outbound, Writer},
    permission::ReplyGrants,
    reserved,
    worklist::Reminder,
};

/// Requests to the connection's own task, as bits of [`Connection::take_signals`].
pub mod signal {
    /// Flush the queue: with TLS only the task itself can.
    pub const FLUSH: u8 = 1;
    /// The user's permissions may have changed: authenticate again.
    pub const REAUTHENTICATE: u8 = 2;
    /// The server's limits may have changed: read them again.
    pub const REFRESH_LIMITS: u8 = 4;
    /// Events are queued for the connection's protocol.
    pub const EVENTS: u8 = 8;
    /// The socket has been full for a while, and may have room that the kernel has not reported.
    pub const RETRY_WRITE: u8 = 16;
}

/// Bits of [`Connection::set_trait`].
pub mod traits {
    /// Supports headers.
    pub const HEADERS: u16 = 1;
    /// Receives its own messages.
    pub const ECHO: u16 = 2;
    /// May respond to the requests that it receives (`allow_responses`).
    pub const REPLIES: u16 = 4;
    /// Understands INFO at any time.
    pub const ASYNC_INFO: u16 = 8;
    /// Was sent its first ping.
    pub const PINGED: u16 = 16;
    /// A link whose peer has identified itself and was accepted.
    pub const INTRODUCED: u16 = 32;
    /// Came over WebSocket.
    pub const WEBSOCKET: u16 = 64;
    /// When it is far behind, messages to it are dropped instead of stalling their publishers.
    pub const DROPS_WHEN_SLOW: u16 = 128;
    /// A link whose peer pauses its publishers when it gets a [`Notice`](crate::backpressure::Notice).
    pub const NOTICES: u16 = 256;
    /// Its permissions decide which consumers may deliver to its inboxes.
    pub const RESTRICTED_RECEIVER: u16 = 512;
    /// A leafnode link to a hub that this server chose to dial.
    pub const UPLINK: u16 = 1024;
}

/// Whether a connection accepts messages.
mod state {
    pub const OPEN: u8 = 0;
    /// The connection is so far behind that some messages are dropped.
    pub const FULL: u8 = 1;
    pub const CLOSED: u8 = 2;
}

/// A socket that any thread may write to.
pub trait Socket: Send + Sync {
    /// Writes what fits without waiting; fails with [`std::io::ErrorKind::WouldBlock`] if nothing does.
    fn try_write(&self, pieces: &[IoSlice<'_>]) -> std::io::Result<usize>;
}

/// Facts about a finished TLS handshake.
#[derive(Clone, Debug)]
pub struct PeerTls {
    /// `1.2` or `1.3`.
    pub version: &'static str,
    pub cipher: String,
    /// The client's certificates in DER, its own first; empty when it sent none.
    pub certificates: Vec<Vec<u8>>,
}

pub struct Connection {
    pub id: u64,
    pub kind: OriginKind,
    pub peer: SocketAddr,
    pub started: SystemTime,
    pub started_at: Instant,
    /// `None` for TLS, and after the connection ended: the descriptor must not live as long as the
    /// last cached match that names this connection.
    pub(crate) socket: RwLock<Option<Arc<dyn Socket>>>,
    pub out: Mutex<Outbound>,
    pub(crate) waker: AtomicWaker,
    signals: AtomicU8,
    state: AtomicU8,
    reason: Mutex<Option<CloseReason>>,
    pub max_pending: usize,
    /// The properties of the receiver that delivery depends on; see [`traits`].
    traits: AtomicU16,
    pub subs: Mutex<SubTable>,
    pub replies: Mutex<Option<Box<ReplyGrants>>>,
    /// Locked before `subs`.
    pub(crate) receiver: Mutex<Option<Box<Receiver>>>,
    pub in_messages: AtomicU64,
    pub in_bytes: AtomicU64,
    /// How often it was stalled because one of its subscribers was about to be closed as a slow consumer.
    pub stalls: AtomicU64,
    /// Milliseconds from `started_at` to the last data from the peer.
    pub last_in_ms: AtomicU64,
    /// Microseconds from `started_at` to the last ping sent to it.
    pub last_ping_us: AtomicU64,
    /// The current deadline, in milliseconds from `started_at`: the auth timeout before the login, and the login's
    /// expiry after it.
    deadline_ms: AtomicU64,
    /// An MQTT client is closed when it has been silent for this long; 0 = never.
    silence_limit_ms: AtomicU32,
    /// Triggers a recalculation of a client's deadlines. Links are checked periodically instead.
    pub(crate) reminder: OnceLock<Reminder<u64>>,
    is_mqtt: AtomicBool,
    pub pings_out: AtomicU32,
    /// Round trip in microseconds; 0 = not measured.
    pub rtt_us: AtomicU64,
    /// Routes and gateways only.
    pub liveness: Option<Box<Mutex<Liveness>>>,
    /// The number of subscriptions that a link's peer has announced.
    pub remote_interest: AtomicUsize,
    /// A route whose server has stopped responding, although the connection is open.
    pub is_unresponsive: AtomicBool,
    pub facts: Mutex<Facts>,
}

/// Rarely read details of the peer.
#[derive(Default)]
pub struct Facts {
    pub name: Box<str>,
    pub lang: Box<str>,
    pub version: Box<str>,
    /// The client id of an MQTT connection.
    pub mqtt_client: Box<str>,
    /// The unverified identity; `login` has the verified one.
    pub claimed: Claimed,
    /// The peer has sent a CONNECT.
    pub introduced: bool,
    /// The whole CONNECT, kept when it carried credentials: they may have to be checked again.
    pub options: Option<Box<ConnectOptions>>,
    pub login: Option<Box<Login>>,
    /// Changed by [`Connection::set_account`].
    pub account: Option<Arc<Account>>,
    /// The connection was admitted to the account.
    pub was_admitted: bool,
    /// The connection is one of the account's reserved connections.
    pub is_reserved: bool,
    /// The account whose auth callout refused it; empty if none did.
    pub refused_by: Box<str>,
    /// The reason for that refusal.
    pub refused_for: Box<str>,
    pub tls: Option<Box<PeerTls>>,
    /// The TLS handshake came before the INFO line.
    pub tls_first: bool,
    pub nonce: Box<str>,
    /// The credentials in a WebSocket client's cookies.
    pub cookies: Option<Box<CookieLogin>>,
}

/// The parameters of a new connection.
pub struct NewConnection {
    pub id: u64,
    pub kind: OriginKind,
    pub peer: SocketAddr,
    pub socket: Option<Arc<dyn Socket>>,
    /// Charged for its unsent bytes.
    pub memory: Arc<Share>,
    pub max_pending: usize,
    pub tls: Option<Box<PeerTls>>,
    pub nonce: Box<str>,
}

impl Connection {
    pub fn new(new: NewConnection) -> Arc<Connection> {
        Arc::new(Connection {
            id: new.id,
            kind: new.kind,
            peer: new.peer,
            started: SystemTime::now(),
            started_at: Instant::now(),
            socket: RwLock::new(new.socket),
            out: Mutex::new(Outbound::new(&new.memory)),
            waker: AtomicWaker::new(),
            signals: AtomicU8::new(0),
            state: AtomicU8::new(state::OPEN),
            reason: Mutex::new(None),
            max_pending: new.max_pending,
            traits: AtomicU16::new(traits::ECHO),
            subs: Mutex::default(),
            replies: Mutex::new(None),
            receiver: Mutex::new(None),
            in_messages: AtomicU64::new(0),
            in_bytes: AtomicU64::new(0),
            stalls: AtomicU64::new(0),
            last_in_ms: AtomicU64::new(0),
            last_ping_us: AtomicU64::new(0),
            deadline_ms: AtomicU64::new(u64::MAX),
            silence_limit_ms: AtomicU32::new(0),
            reminder: OnceLock::new(),
            is_mqtt: AtomicBool::new(false),
            pings_out: AtomicU32::new(0),
            rtt_us: AtomicU64::new(0),
            liveness: matches!(
                new.kind,
                OriginKind::Route | OriginKind::Gateway | OriginKind::Leaf
            )
            .then(Box::default),
            remote_interest: AtomicUsize::new(0),
            is_unresponsive: AtomicBool::new(false),
            facts: Mutex::new(Facts {
                tls: new.tls,
                nonce: new.nonce,
                ..Facts::default()
            }),
        })
    }

    /// Sets the account in its locked `facts`, and moves a client to that account's members.
    pub fn set_account(&self, facts: &mut Facts, account: Option<Arc<Account>>) {
        if facts.account.as_ref().map(Arc::as_ptr) == account.as_ref().map(Arc::as_ptr) {
            return;
        }
        let old = std::mem::replace(&mut facts.account, account);
        if self.kind != OriginKind::Client {
            return;
        }
        let devices = usize::from(self.is_mqtt());
        if let Some(new) = &facts.account {
            new.members.lock().insert(self.id);
            new.mqtt_connections.fetch_add(devices, Ordering::Relaxed);
        }
        if let Some(old) = old {
            old.members.lock().remove(&self.id);
            old.mqtt_connections.fetch_sub(devices, Ordering::Relaxed);
        }
        let total = facts.account.as_ref().map(|it| it.sent_to_clients.clone());
        self.out.lock().set_total(total);
    }

    /// The certificates that the peer presented, in DER, its own first.
    pub fn certificates(&self) -> Vec<Vec<u8>> {
        let facts = self.facts.lock();
        let tls = facts.tls.as_ref();
        tls.map_or(Vec::new(), |tls| tls.certificates.clone())
    }

    pub fn age_ms(&self) -> u64 {
        self.started_at.elapsed().as_millis() as u64
    }

    /// Unix time of the start.
    pub fn started_unix_ms(&self) -> u64 {
        let since_epoch = self.started.duration_since(SystemTime::UNIX_EPOCH);
        since_epoch.map_or(0, |elapsed| elapsed.as_millis() as u64)
    }

    pub fn age_us(&self) -> u64 {
        self.started_at.elapsed().as_micros() as u64
    }

    pub fn deadline_ms(&self) -> u64 {
        self.deadline_ms.load(Ordering::Relaxed)
    }

    pub fn set_deadline_ms(&self, age_ms: u64) {
        self.deadline_ms.store(age_ms, Ordering::Relaxed);
        self.deadlines_changed();
    }

    pub fn silence_limit_ms(&self) -> u32 {
        self.silence_limit_ms.load(Ordering::Acquire)
    }

    pub fn set_silence_limit_ms(&self, limit_ms: u32) {
        self.silence_limit_ms.store(limit_ms, Ordering::Release);
        self.deadlines_changed();
    }

    /// Schedules a recalculation of the deadlines. Also call it when the socket becomes full, which starts the write
    /// deadline.
    pub fn deadlines_changed(&self) {
        if let Some(reminder) = self.reminder.get() {
            reminder.set();
        }
    }

    pub fn is_closed(&self) -> bool {
        self.state.load(Ordering::Acquire) == state::CLOSED
    }

    /// Whether it is neither closed nor full.
    pub fn is_open(&self) -> bool {
        self.state.load(Ordering::Acquire) == state::OPEN
    }

    /// Records whether the connection is too far behind to accept more messages.
    pub fn set_full(&self, is_full: bool) {
        let (from, to) = match is_full {
            true => (state::OPEN, state::FULL),
            false => (state::FULL, state::OPEN),
        };
        // A closed connection stays closed.
        let _ = self
            .state
            .compare_exchange(from, to, Ordering::AcqRel, Ordering::Relaxed);
    }

    /// Whether it speaks MQTT, and so must be sent no NATS operation.
    pub fn is_mqtt(&self) -> bool {
        self.is_mqtt.load(Ordering::Relaxed)
    }

    /// Must be called before the connection is shared.
    pub fn set_mqtt(&self) {
        self.is_mqtt.store(true, Ordering::Relaxed);
    }

    pub fn set_trait(&self, bit: u16, on: bool) {
        if on {
            self.traits.fetch_or(bit, Ordering::Relaxed);
        } else {
            self.traits.fetch_and(!bit, Ordering::Relaxed);
        }
    }

    pub fn has_trait(&self, bit: u16) -> bool {
        self.traits.load(Ordering::Relaxed) & bit != 0
    }

    /// Takes an ended subscription out of the table.
    pub fn forget(&self, sub: &Sub) {
        let mut subs = self.subs.lock();
        if subs.get(sub.sid()) == Some(sub) {
            subs.remove(sub.sid());
        }
    }

    /// The server at the other end sent a ping.
    pub fn note_ping(&self) {
        if let Some(liveness) = &self.liveness {
            liveness.lock().note_ping();
        }
    }

    /// The peer answered a ping.
    pub fn note_pong(&self) {
        let now = self.started_at.elapsed();
        let since_last_ping = (self.pings_out.swap(0, Ordering::Relaxed) > 0).then(|| {
            now.saturating_sub(Duration::from_micros(
                self.last_ping_us.load(Ordering::Relaxed),
            ))
        });
        // Frequent pings overlap, so the pong may answer an earlier one.
        let exact = self
            .liveness
            .as_ref()
            .and_then(|it| it.lock().note_pong(now));
        if let Some(rtt) = exact.or(since_last_ping) {
            self.rtt_us
                .store((rtt.as_micros() as u64).max(1), Ordering::Relaxed);
        }
    }

    /// Takes the first round-trip estimate from the time between INFO and CONNECT. A pong replaces it.
    pub fn note_first_answer(&self) {
        if self.rtt_us.load(Ordering::Relaxed) == 0 {
            self.rtt_us.store(self.age_us().max(1), Ordering::Relaxed);
        }
    }

    /// Signals the connection's task to close it. Only the first reason is recorded.
    pub fn close(&self, reason: CloseReason) {
        self.reason.lock().get_or_insert(reason);
        self.state.store(state::CLOSED, Ordering::Release);
        self.deadlines_changed();
        self.waker.wake();
    }

    /// Closes it as a slow consumer because its account needs the memory that it holds.
    pub fn close_for_memory(&self) {
        self.out.lock().lacked_memory = true;
        self.close(CloseReason::SlowConsumerPendingBytes);
    }

    /// Whether it carries the messages of many accounts.
    pub fn is_shared(&self) -> bool {
        matches!(self.kind, OriginKind::Route | OriginKind::Gateway)
    }

    pub fn close_reason(&self) -> CloseReason {
        self.reason.lock().unwrap_or(CloseReason::ClientClosed)
    }

    /// Wakes the connection's task with a request; see [`signal`].
    pub fn signal(&self, what: u8) {
        self.signals.fetch_or(what, Ordering::AcqRel);
        self.waker.wake();
    }

    pub fn take_signals(&self) -> u8 {
        if self.signals.load(Ordering::Relaxed) == 0 {
            return 0;
        }
        self.signals.swap(0, Ordering::AcqRel)
    }

    pub fn register(&self, waker: &std::task::Waker) {
        self.waker.register(waker);
    }

    /// Drops the socket and the unsent bytes, because an idle publisher's match cache may keep this connection alive
    /// for a long time.
    pub fn release(&self) {
        self.socket.write().take();
        self.out.lock().clear();
    }

    /// Called by the connection's own task when a full socket becomes writable again.
    pub fn unblock(&self) {
        let mut out = self.out.lock();
        if out.writer == Writer::Blocked {
            out.writer = Writer::Idle;
        }
    }

    pub fn is_blocked(&self) -> bool {
        self.out.lock().writer == Writer::Blocked
    }

    /// Whether this connection holds a response grant for `subject`; if so, one response is used up.
    pub fn may_reply(&self, subject: &[u8]) -> bool {
        self.has_trait(traits::REPLIES)
            && self
                .replies
                .lock()
                .as_mut()
                .is_some_and(|grants| grants.take(subject, Instant::now()))
    }

    /// Grants a response to a request that is sent to this connection, if it has `allow_responses`.
    #[inline]
    pub fn allow_reply(&self, reply: &[u8]) {
        if self.has_trait(traits::REPLIES) {
            self.grant_reply(reply);
        }
    }

    #[cold]
    pub(crate) fn grant_reply(&self, reply: &[u8]) {
        // A response to an API subject would be an API request that the responder has no permission for.
        if !reserved::is_api_request(reply)
            && let Some(grants) = self.replies.lock().as_mut()
        {
            grants.grant(reply, Instant::now());
        }
    }
}
