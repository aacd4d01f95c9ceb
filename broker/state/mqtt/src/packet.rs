//! The control packets of MQTT 3.1.1 and 5.0: [`decode()`] for those that clients send, [`encode`] for those that servers send.

mod decode;
pub mod encode;
pub(crate) mod field;
pub(crate) mod property;
mod reason;

pub use decode::{Decoded, connect_version, decode, decode_v31};
pub use property::UserProperties;
pub use reason::Reason;

use crate::session::{QoS, RetainHandling, SubscriptionOptions};
use field::Reader;

/// The largest packet that the format can express.
pub const MAX_SIZE: usize = 5 + field::MAX_VARINT as usize;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Version {
    V311,
    V5,
}

/// Why the connection must be closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{detail}")]
pub struct Error {
    pub reason: Reason,
    /// For logs and reason strings. It never quotes the input.
    pub detail: &'static str,
}

impl Error {
    pub const fn new(reason: Reason, detail: &'static str) -> Error {
        Error { reason, detail }
    }

    pub const fn malformed(detail: &'static str) -> Error {
        Error::new(Reason::MalformedPacket, detail)
    }

    pub const fn protocol(detail: &'static str) -> Error {
        Error::new(Reason::ProtocolError, detail)
    }
}

/// A packet from a client. What 3.1.1 lacks has its default value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Packet<'a> {
    Connect(Box<Connect<'a>>),
    Publish(Publish<'a>),
    Ack(Ack),
    Subscribe(Subscribe<'a>),
    Unsubscribe(Unsubscribe<'a>),
    PingReq,
    Disconnect(Disconnect),
    /// Well-formed, but only legal after a CONNECT with an authentication method was accepted.
    Auth,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Connect<'a> {
    pub version: Version,
    /// MQTT 3.1, which is otherwise served as 3.1.1.
    pub is_v31: bool,
    /// Mosquitto's extension: every subscription has No Local and Retain As Published.
    pub is_bridge: bool,
    /// Clean Session in 3.1.1.
    pub clean_start: bool,
    pub keep_alive_seconds: u16,
    /// May be empty.
    pub client_id: &'a str,
    pub will: Option<Will<'a>>,
    pub username: Option<&'a str>,
    pub password: Option<&'a [u8]>,
    pub session_expiry_seconds: u32,
    /// At least 1.
    pub receive_maximum: u16,
    /// At least 1; [`MAX_SIZE`] if the client names none.
    pub maximum_packet_size: usize,
    pub authentication_method: Option<&'a str>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Will<'a> {
    /// A valid topic name.
    pub topic: &'a str,
    pub payload: &'a [u8],
    pub qos: QoS,
    pub retain: bool,
    pub delay_seconds: u32,
    pub properties: MessageProperties<'a>,
}

/// The properties that travel with an application message.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MessageProperties<'a> {
    /// The payload format indicator.
    pub is_utf8: Option<bool>,
    pub expiry_seconds: Option<u32>,
    pub content_type: Option<&'a str>,
    /// A valid topic name.
    pub response_topic: Option<&'a str>,
    pub correlation_data: Option<&'a [u8]>,
    pub user: UserProperties<'a>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Publish<'a> {
    /// A valid topic name, or empty if there is an alias.
    pub topic: &'a str,
    /// Never 0.
    pub topic_alias: Option<u16>,
    pub qos: QoS,
    pub retain: bool,
    pub duplicate: bool,
    /// 0 exactly for QoS 0.
    pub packet_id: u16,
    pub properties: MessageProperties<'a>,
    pub payload: &'a [u8],
}

/// The values are the first byte of the packet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AckKind {
    PubAck = 0x40,
    PubRec = 0x50,
    PubRel = 0x62,
    PubComp = 0x70,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ack {
    pub kind: AckKind,
    pub packet_id: u16,
    pub reason: Reason,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Subscribe<'a> {
    pub packet_id: u16,
    identifier: u32,
    entries: Reader<'a>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Subscription<'a> {
    /// Valid UTF-8; [`crate::topic::filter`] checks the rest.
    pub filter: &'a str,
    /// With the QoS that was asked for.
    pub options: SubscriptionOptions,
    pub retained: RetainHandling,
}

impl<'a> Subscribe<'a> {
    /// At least one.
    pub fn subscriptions(&self) -> impl Iterator<Item = Subscription<'a>> + use<'a> {
        let (mut entries, identifier) = (self.entries, self.identifier);
        std::iter::from_fn(move || {
            let filter = entries.string().ok()?;
            decode::subscription(filter, entries.byte().ok()?, identifier).ok()
        })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Unsubscribe<'a> {
    pub packet_id: u16,
    entries: Reader<'a>,
}

impl<'a> Unsubscribe<'a> {
    /// At least one.
    pub fn filters(&self) -> impl Iterator<Item = &'a str> + use<'a> {
        let mut entries = self.entries;
        std::iter::from_fn(move || entries.string().ok())
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Disconnect {
    /// The will is discarded only for [`Reason::Success`].
    pub reason: Reason,
    pub session_expiry_seconds: Option<u32>,
}
