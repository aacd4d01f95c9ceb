//! One connection as a state machine: packets and [events](Event) in; packets, store requests and routing actions out, through a
//! [`Host`].
//!
//! - `connect`: from CONNECT to CONNACK, and the end.
//! - `publish`: what the device publishes.
//! - `captured`: publishes whose acknowledgement also waits for a stream.
//! - `copy`: what NATS subscribers get of a publish.
//! - `subscribe`: its subscriptions.
//! - `pending`: what waits for the store.
//! - `replies`: acknowledgements, which wait for the store and leave in order.
//! - `outgoing`: messages to the device.

mod captured;
mod connect;
mod copy;
mod outgoing;
mod pending;
mod publish;
mod replies;
mod subscribe;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use ahash::AHashSet;
use bytes::Bytes;
use wire::mqtt::StoreQueue;

pub use outgoing::{Feed, Routed};

use crate::capture::{Stream, Unavailable};
use crate::packet::{self, Ack, AckKind, Decoded, Error, Packet, Reason, Version, encode};
use crate::session::{Closure, Event, Exclusion, Filter, Message, Request, Space};
use captured::Captures;
use outgoing::Format;
use pending::{Pending, PendingQueue};
use publish::Buffers;

/// Reading pauses while a connection waits for this many answers from the store or from streams.
pub const MAX_UNANSWERED: usize = 1024;
/// QoS 1 and 2 publishes that a 5.0 client may have in flight.
pub const RECEIVE_MAXIMUM: u16 = 1024;
/// The highest topic alias that a client may use.
pub const TOPIC_ALIAS_MAXIMUM: u16 = 64;
/// Topic filters in one SUBSCRIBE or UNSUBSCRIBE.
pub const MAX_FILTERS: usize = 50_000;
/// Enough for the five variable fields of a CONNECT at their largest, and 64 KiB of properties.
pub const MAX_CONNECT_SIZE: usize = 384 * 1024;
/// Devices may neither publish nor subscribe to these subjects, whatever their permissions.
pub const JETSTREAM_PREFIX: &[u8] = b"$JS.";
/// Room for a control packet.
const CONTROL_BYTES: usize = 64;

/// The broker around one connection. Only [`Host::write`] and [`Host::new_client_id`] are called before the login.
pub trait Host {
    /// Appends about `size` bytes for the device.
    fn write(&mut self, size: usize, encode: impl FnOnce(&mut Vec<u8>));
    /// Appends a stored message, whose payload other devices may be sent too.
    fn write_publish(&mut self, publish: &encode::Publish<'_>, version: Version) {
        self.write(publish.size(version), |out| publish.encode(out, version));
    }
    /// A stored message is about to be written.
    fn note_delivery(&mut self, reply: &[u8], payload_size: usize);
    fn new_client_id(&mut self) -> String;

    /// See [`Login::user`](crate::session::Login::user).
    fn identity(&self) -> String;
    /// Sends a request to the session store.
    fn request(&mut self, request: &Request<'_>);
    /// Whether the store is so far behind that no request should be added.
    fn is_congested(&self) -> bool;
    /// [`Link::space`](crate::link::Link::space), as of the whole frame that brought the last event.
    fn space(&self) -> Option<Space>;

    /// How long a PUBLISH of this size has to wait for a rate limit. If at all, it is offered again next.
    fn delay(&mut self, bytes: usize) -> Option<Duration>;
    /// Whether the connection may add a subscription. `is_at_limit` if it has as many as it is allowed.
    fn admits_subscription(&self, is_at_limit: bool) -> bool;
    /// The subject that an account mapping puts in place of this one.
    fn map(&self, subject: &[u8]) -> Option<Vec<u8>>;
    /// `headers` builds the header block, which only the rules of some users need.
    fn may_publish(
        &mut self,
        subject: &[u8],
        reply: &[u8],
        headers: impl FnOnce() -> Vec<u8>,
    ) -> bool;
    fn may_subscribe(&mut self, filter: &Filter) -> bool;
    fn may_receive(&self, subject: &[u8]) -> bool;
    /// What the user may not receive of a filter that it may subscribe to.
    fn exclusions(&self, _filter: &Filter) -> Vec<Exclusion> {
        Vec::new()
    }
    /// The user's name, if every broker of the store finds it in its configuration.
    fn source(&self) -> Option<&str> {
        None
    }
    /// Whether the [source](Host::source) of a retained message may still publish it.
    fn is_source_allowed(&self, _source: &[u8], _subject: &[u8]) -> bool {
        true
    }

    /// The stream that has to commit a QoS 1 or 2 publish before it is acknowledged.
    fn capturing_stream(&mut self, _subject: &[u8]) -> Result<Option<Stream>, Unavailable> {
        Ok(None)
    }
    /// Answered by [`Event::Written`] with this number.
    fn write_to_stream(&mut self, _stream: Stream, _message: Message<Bytes>, _number: u64) {}

    /// Publishes to NATS subscribers and [feeds](Feed). Returns whether anybody took the message.
    fn publish(&mut self, message: &Routed<'_>) -> bool;
    /// Routes plain messages to a feed, or applies changed permissions if they are routed already.
    fn subscribe(&mut self, feed: &Arc<Feed>);
    fn unsubscribe(&mut self, filter: &Filter);
}

/// The server's MQTT options, fixed for the life of a connection.
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    /// QoS 1 and 2 deliveries in flight, at least 1.
    pub window: u16,
    /// For 3.1.1: 5.0 forbids sending a message again on the same connection.
    pub resend_ms: u32,
    pub max_expiry_seconds: u32,
    pub reject_qos2_publish: bool,
    pub downgrade_qos2_subscribe: bool,
    /// Milliseconds since the Unix epoch, for Sparkplug death certificates.
    pub clock: fn() -> u64,
}

/// What the user, its account and the server allow.
#[derive(Clone, Copy, Debug, Default)]
pub struct Limits {
    /// Headers and payload of a message in its NATS form.
    pub max_payload: usize,
    /// Subject and reply subject together; subject and queue group of a subscription.
    pub max_subject: usize,
    pub max_subscriptions: usize,
}

/// Who a CONNECT says it is from.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Credentials {
    /// The assigned one if the client sent none.
    pub client_id: String,
    pub username: String,
    pub password: Vec<u8>,
}

/// What the machine needs before it goes on with the rest of the input.
#[derive(PartialEq, Eq)]
pub enum Step {
    /// At least this many bytes.
    Read(usize),
    /// A login, and then [`Machine::set_limits`]. To refuse it, call [`Machine::close`].
    Login(Box<Credentials>),
    /// Events, until [`Machine::is_paused`] is false.
    Pause,
    /// A moment for the store to catch up.
    Congested,
    /// So much time, for a rate limit.
    Throttled(Duration),
    /// The client sent DISCONNECT.
    Disconnected,
    /// [`Machine::close`] with this error.
    Failed(Error),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    AwaitingConnect,
    /// The CONNECT is still at the start of the input.
    LoggingIn,
    /// The store has not answered the CONNECT.
    Attaching,
    Connected,
    /// The session is lost, and the store is about to say why.
    Detached,
    Closed,
}

pub struct Machine {
    phase: Phase,
    settings: Settings,
    limits: Limits,
    format: Format,
    /// See [`packet::Connect`].
    is_v31: bool,
    is_bridge: bool,
    /// The Maximum Packet Size that a 5.0 client was told.
    max_packet_size: usize,
    keep_alive_seconds: u16,
    /// As the client asked for it.
    expiry_seconds: u32,
    /// Until CONNACK.
    assigned_id: Box<str>,
    /// The CONNECT packet, while the store may still request a claim to the session.
    connect_packet: Option<Box<[u8]>>,
    /// The session had no user before this connection.
    has_claimed: bool,
    /// See [`Event::Evicted`].
    was_evicted: bool,
    will_subject: Option<Box<[u8]>>,
    /// The will's reply subject; empty if it has none.
    will_reply: Box<[u8]>,
    /// The time of CONNACK, until the first publish to the topic of the will.
    accepted_ms: Option<u64>,
    /// From CONNACK on.
    store: Option<StoreQueue>,
    /// The subjects of topic aliases 1 and up; empty where one is not set.
    aliases: Vec<Box<[u8]>>,
    /// Sorted by filter.
    feeds: Vec<Arc<Feed>>,
    /// A feed may be [forbidden](Feed::is_forbidden).
    has_forbidden: bool,
    /// A delivery was withheld since the permissions last changed.
    has_withheld: bool,
    pending: PendingQueue,
    /// From the first publish that a stream captures.
    captures: Option<Box<Captures>>,
    /// The reason codes so far of the oldest unacknowledged SUBSCRIBE or UNSUBSCRIBE.
    reasons: Vec<Reason>,
    unanswered_qos0: usize,
    /// When the store last answered a QoS 0 publish, while that is recent.
    answered_qos0_ms: Option<u64>,
    /// QoS 2 publishes of a 5.0 client that it has not released.
    unreleased: AHashSet<u16>,
    received: Received,
}

/// PUBLISH packets from the device.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Received {
    pub messages: u64,
    pub payload_bytes: u64,
}

impl Machine {
    pub fn new(settings: Settings) -> Machine {
        Machine {
            phase: Phase::AwaitingConnect,
            settings,
            limits: Limits::default(),
            format: Format {
                version: Version::V311,
                max_size: packet::MAX_SIZE,
                clock: settings.clock,
            },
            is_v31: false,
            is_bridge: false,
            max_packet_size: 0,
            keep_alive_seconds: 0,
            expiry_seconds: 0,
            assigned_id: Box::default(),
            connect_packet: None,
            has_claimed: false,
            was_evicted: false,
            will_subject: None,
            will_reply: Box::default(),
            accepted_ms: None,
            store: None,
            aliases: Vec::new(),
            feeds: Vec::new(),
            has_forbidden: false,
            has_withheld: false,
            pending: PendingQueue::default(),
            captures: None,
            reasons: Vec::new(),
            unanswered_qos0: 0,
            answered_qos0_ms: None,
            unreleased: AHashSet::new(),
            received: Received::default(),
        }
    }

    pub fn set_limits(&mut self, limits: Limits) {
        self.limits = limits;
    }

    pub fn received(&self) -> Received {
        self.received
    }

    /// Whether no packet is taken until an event has come.
    pub fn is_paused(&self) -> bool {
        match self.phase {
            Phase::AwaitingConnect | Phase::LoggingIn => false,
            Phase::Connected => {
                self.pending.len() + self.queued() >= MAX_UNANSWERED || self.has_failed_capture()
            }
            Phase::Attaching | Phase::Detached | Phase::Closed => true,
        }
    }

    /// How long the client may be silent: one and a half times its keep-alive. 0 is no limit, as while it is not read.
    pub fn silence_limit_ms(&self) -> u32 {
        match self.phase == Phase::Connected && !self.is_paused() {
            true => u32::from(self.keep_alive_seconds) * 1500,
            false => 0,
        }
    }

    /// Acts on the complete packets of `input`. Returns how many bytes are done with.
    pub fn receive(&mut self, input: &[u8], host: &mut impl Host) -> (usize, Step) {
        if matches!(self.phase, Phase::AwaitingConnect | Phase::LoggingIn) {
            let step = self.receive_connect(input, host);
            return step.unwrap_or_else(|error| (0, Step::Failed(error)));
        }
        let (version, max_size) = (Some(self.format.version), self.max_incoming_size());
        Buffers::with(|buffers| {
            let mut done = 0;
            while !self.is_paused() {
                let decoded = match self.is_v31 {
                    true => packet::decode_v31(&input[done..], max_size),
                    false => packet::decode(&input[done..], version, max_size),
                };
                let (packet, size) = match decoded {
                    Ok(Decoded::Packet(packet, size)) => (packet, size),
                    Ok(Decoded::Incomplete(needed)) => return (done, Step::Read(needed)),
                    Err(error) => return (done, Step::Failed(error)),
                };
                if self.needs_store(&packet) && host.is_congested() {
                    return (done, Step::Congested);
                }
                if matches!(packet, Packet::Publish(_))
                    && let Some(pause) = host.delay(size)
                {
                    return (done, Step::Throttled(pause));
                }
                done += size;
                match self.act(&packet, buffers, host) {
                    Ok(()) if self.phase == Phase::Closed => return (done, Step::Disconnected),
                    Ok(()) => {}
                    Err(error) => return (done, Step::Failed(error)),
                }
            }
            (done, Step::Pause)
        })
    }

    /// Acts on an event of the store. After an error, call [`Machine::close`] with it.
    pub fn handle(&mut self, event: Event, host: &mut impl Host) -> Result<(), Error> {
        match (event, self.phase) {
            (
                Event::Attached {
                    is_present,
                    subscriptions,
                    store_id,
                },
                Phase::Attaching,
            ) => {
                self.accept(is_present, store_id, host)?;
                self.restore(subscriptions, host);
            }
            (Event::Unclaimed(filters), Phase::Attaching) => self.claim(&filters, host)?,
            (Event::Evicted, _) => self.was_evicted = true,
            (Event::Answer(outcome), _) => self.answer(outcome, host)?,
            (Event::Written(number, verdict), _) => {
                self.written(number, verdict);
                self.proceed(host)?;
            }
            (Event::Deliver(delivery), Phase::Connected) => self.deliver(&delivery, host),
            (Event::Release(id), _) => self.write_ack(AckKind::PubRel, id, Reason::Success, host),
            (Event::Closed(closure), _) => {
                self.give_up_pending(host);
                return Err(match closure {
                    Closure::TakenOver => Error::new(
                        Reason::SessionTakenOver,
                        "another connection has the same client ID",
                    ),
                    Closure::NotOwner => {
                        Error::new(Reason::NotAuthorized, "the session belongs to another user")
                    }
                    Closure::QuotaExceeded => {
                        Error::new(Reason::QuotaExceeded, "the session store is full")
                    }
                    Closure::Unavailable => Error::new(
                        Reason::ServerUnavailable,
                        "the session store is unavailable",
                    ),
                });
            }
            (Event::Attached { .. } | Event::Unclaimed(_) | Event::Deliver(_), _) => {}
        }
        Ok(())
    }

    /// The user's permissions have changed: a will that they forbid is removed, and what was withheld is delivered again.
    pub fn recheck(&mut self, host: &mut impl Host) {
        let will = self.will_subject.as_deref();
        if will.is_some_and(|subject| !host.may_publish(subject, &self.will_reply, Vec::new)) {
            self.drop_will(host);
        }
        self.recheck_subscriptions(host);
        if std::mem::take(&mut self.has_withheld) {
            host.request(&Request::Reoffer);
        }
    }

    fn max_incoming_size(&self) -> usize {
        match self.format.version {
            Version::V5 => self.max_packet_size,
            Version::V311 => {
                let Limits {
                    max_payload,
                    max_subject,
                    ..
                } = self.limits;
                max_payload.saturating_add(max_subject + CONTROL_BYTES)
            }
        }
    }

    fn needs_store(&self, packet: &Packet<'_>) -> bool {
        match packet {
            Packet::Publish(publish) => self.is_stored(publish) || self.holds_messages(),
            Packet::Ack(_) | Packet::Subscribe(_) | Packet::Unsubscribe(_) => true,
            Packet::Connect(_) | Packet::PingReq | Packet::Disconnect(_) | Packet::Auth => false,
        }
    }

    fn act(
        &mut self,
        packet: &Packet<'_>,
        buffers: &mut Buffers,
        host: &mut impl Host,
    ) -> Result<(), Error> {
        match packet {
            Packet::Publish(publish) => self.publish(publish, buffers, host)?,
            Packet::Ack(ack) => self.acknowledged(ack, host),
            Packet::Subscribe(subscribe) => self.subscribe(subscribe, host)?,
            Packet::Unsubscribe(unsubscribe) => self.unsubscribe(unsubscribe, host)?,
            // Not behind the acknowledgements: a failover of the store must not look like a dead connection.
            Packet::PingReq => self.write(host, |out| out.extend_from_slice(&encode::PINGRESP)),
            Packet::Disconnect(disconnect) => self.disconnect(disconnect, host)?,
            Packet::Connect(_) => return Err(Error::protocol("a second CONNECT")),
            Packet::Auth => return Err(Error::protocol("AUTH without an authentication method")),
        }
        Ok(())
    }

    fn acknowledged(&mut self, ack: &Ack, host: &mut impl Host) {
        let id = ack.packet_id;
        match ack.kind {
            AckKind::PubRel => {
                self.unreleased.remove(&id);
                self.ask(
                    &Request::Release(id),
                    Pending::Step(AckKind::PubComp, id),
                    host,
                );
            }
            AckKind::PubRec if !ack.reason.is_error() => {
                self.ask(
                    &Request::Received(id),
                    Pending::Step(AckKind::PubRel, id),
                    host,
                );
            }
            AckKind::PubAck | AckKind::PubRec | AckKind::PubComp => {
                host.request(&Request::Settle(id));
            }
        }
    }

    /// Writes a control packet, unless the connection has ended or the packet exceeds the client's Maximum Packet Size.
    fn write(&self, host: &mut impl Host, encode: impl FnOnce(&mut Vec<u8>)) {
        if matches!(self.phase, Phase::Detached | Phase::Closed) {
            return;
        }
        host.write(CONTROL_BYTES, |out| {
            let start = out.len();
            encode(out);
            if out.len() - start > self.format.max_size {
                out.truncate(start);
            }
        });
    }

    fn write_ack(&self, kind: AckKind, packet_id: u16, reason: Reason, host: &mut impl Host) {
        let version = self.format.version;
        self.write(host, |out| {
            encode::ack(out, version, kind, packet_id, reason)
        });
    }
}
