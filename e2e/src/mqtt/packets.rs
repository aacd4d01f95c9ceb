//! Writes the packets of a client, and reads those of a server strictly.

use super::id::*;

pub const PUBACK: u8 = 0x40;
pub const PUBREC: u8 = 0x50;
pub const PUBREL: u8 = 0x62;
pub const PUBCOMP: u8 = 0x70;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Version {
    V311 = 4,
    V5 = 5,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Value {
    Number(u32),
    /// A string or binary data.
    Bytes(Vec<u8>),
    Pair(String, String),
}

impl From<u32> for Value {
    fn from(number: u32) -> Value {
        Value::Number(number)
    }
}

impl From<&str> for Value {
    fn from(text: &str) -> Value {
        Value::Bytes(text.into())
    }
}

impl From<(&str, &str)> for Value {
    fn from((name, value): (&str, &str)) -> Value {
        Value::Pair(name.to_owned(), value.to_owned())
    }
}

/// In order, by their [identifiers](super::id). They are not sent in 3.1.1.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Properties(pub Vec<(u8, Value)>);

/// The size of a property that is an integer of fixed size.
fn width(id: u8) -> Option<usize> {
    match id {
        PAYLOAD_FORMAT
        | REQUEST_PROBLEM_INFORMATION
        | REQUEST_RESPONSE_INFORMATION
        | MAXIMUM_QOS
        | RETAIN_AVAILABLE
        | WILDCARDS_AVAILABLE..=SHARING_AVAILABLE => Some(1),
        SERVER_KEEP_ALIVE | RECEIVE_MAXIMUM | TOPIC_ALIAS_MAXIMUM | TOPIC_ALIAS => Some(2),
        MESSAGE_EXPIRY | SESSION_EXPIRY | WILL_DELAY | MAXIMUM_PACKET_SIZE => Some(4),
        _ => None,
    }
}

impl Properties {
    pub fn of(id: u8, value: impl Into<Value>) -> Properties {
        Properties(vec![(id, value.into())])
    }

    pub fn all(&self, id: u8) -> Vec<Value> {
        let found = self.0.iter().filter(|(other, _)| *other == id);
        found.map(|(_, value)| value.clone()).collect()
    }

    pub fn number(&self, id: u8) -> Option<u32> {
        match self.all(id).pop()? {
            Value::Number(number) => Some(number),
            _ => None,
        }
    }

    pub fn text(&self, id: u8) -> Option<String> {
        match self.all(id).pop()? {
            Value::Bytes(bytes) => String::from_utf8(bytes).ok(),
            _ => None,
        }
    }

    pub fn encode(&self, version: Version) -> Vec<u8> {
        if version == Version::V311 {
            return Vec::new();
        }
        let mut list = Vec::new();
        for (id, value) in &self.0 {
            list.push(*id);
            list.extend(match (value, width(*id)) {
                (Value::Number(number), Some(width)) => number.to_be_bytes()[4 - width..].to_vec(),
                (Value::Number(number), None) => varint(*number as usize),
                (Value::Bytes(bytes), _) => string(bytes),
                (Value::Pair(name, value), _) => [string(name), string(value)].concat(),
            });
        }
        [varint(list.len()), list].concat()
    }
}

/// A PUBLISH in either direction, or a will.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Message {
    pub topic: String,
    pub payload: Vec<u8>,
    pub qos: u8,
    pub retain: bool,
    pub duplicate: bool,
    pub packet_id: u16,
    pub properties: Properties,
}

impl Message {
    pub fn new(topic: &str, payload: impl AsRef<[u8]>, qos: u8) -> Message {
        Message {
            topic: topic.to_owned(),
            payload: payload.as_ref().to_vec(),
            qos,
            ..Message::default()
        }
    }

    pub fn retained(self) -> Message {
        Message {
            retain: true,
            ..self
        }
    }

    pub fn numbered(self, packet_id: u16) -> Message {
        Message { packet_id, ..self }
    }

    pub fn with(mut self, id: u8, value: impl Into<Value>) -> Message {
        self.properties.0.push((id, value.into()));
        self
    }

    pub fn text(&self) -> &str {
        std::str::from_utf8(&self.payload).expect("the payload is text")
    }

    pub fn encode(&self, version: Version) -> Vec<u8> {
        let mut body = string(&self.topic);
        if self.qos > 0 {
            body.extend(self.packet_id.to_be_bytes());
        }
        body.extend(self.properties.encode(version));
        body.extend_from_slice(&self.payload);
        let flags = 8 * u8::from(self.duplicate) + 2 * self.qos + u8::from(self.retain);
        packet(0x30 + flags, &body)
    }
}

#[derive(Clone, Debug)]
pub struct Connect {
    pub version: Version,
    pub client_id: String,
    pub clean_start: bool,
    pub keep_alive: u16,
    pub will: Option<Message>,
    pub username: Option<String>,
    pub password: Option<String>,
    pub properties: Properties,
}

impl Connect {
    /// A session that ends with the connection, without keep-alive.
    pub fn new(version: Version, client_id: &str) -> Connect {
        Connect {
            version,
            client_id: client_id.to_owned(),
            clean_start: true,
            keep_alive: 0,
            will: None,
            username: None,
            password: None,
            properties: Properties::default(),
        }
    }

    /// Resumes the session, and keeps it forever.
    pub fn persistent(self) -> Connect {
        self.resuming().with(SESSION_EXPIRY, u32::MAX)
    }

    pub fn resuming(self) -> Connect {
        Connect {
            clean_start: false,
            ..self
        }
    }

    pub fn login(self, username: &str, password: &str) -> Connect {
        Connect {
            username: Some(username.to_owned()),
            password: Some(password.to_owned()),
            ..self
        }
    }

    pub fn will(self, will: Message) -> Connect {
        Connect {
            will: Some(will),
            ..self
        }
    }

    pub fn with(mut self, id: u8, value: impl Into<Value>) -> Connect {
        self.properties.0.push((id, value.into()));
        self
    }

    pub fn encode(&self) -> Vec<u8> {
        let will_flags = |will: &Message| 4 + 8 * will.qos + 32 * u8::from(will.retain);
        let flags = 2 * u8::from(self.clean_start)
            + self.will.as_ref().map_or(0, will_flags)
            + 64 * u8::from(self.password.is_some())
            + 128 * u8::from(self.username.is_some());
        let mut body = string("MQTT");
        body.extend([self.version as u8, flags]);
        body.extend(self.keep_alive.to_be_bytes());
        body.extend(self.properties.encode(self.version));
        body.extend(string(&self.client_id));
        if let Some(will) = &self.will {
            body.extend(will.properties.encode(self.version));
            body.extend(string(&will.topic));
            body.extend(string(&will.payload));
        }
        body.extend(self.username.iter().chain(&self.password).flat_map(string));
        packet(0x10, &body)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConnAck {
    pub session_present: bool,
    /// The return code in 3.1.1.
    pub reason: u8,
    pub properties: Properties,
}

/// A packet from the server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Packet {
    ConnAck(ConnAck),
    Publish(Message),
    /// The first byte, such as [`PUBACK`], the packet identifier and the reason code.
    Ack(u8, u16, u8),
    SubAck(u16, Vec<u8>),
    UnsubAck(u16, Vec<u8>),
    PingResp,
    Disconnect(u8, Properties),
}

impl Packet {
    /// The first packet of `input` and its size, if it is complete.
    pub fn parse(input: &[u8], version: Version) -> Option<(Packet, usize)> {
        let header_size = 2 + input.iter().skip(1).position(|byte| *byte < 0x80)?;
        let size = header_size + Cursor(&input[1..], version).varint();
        let mut body = Cursor(input.get(header_size..size)?, version);
        let packet = body.packet(input[0]);
        assert!(body.0.is_empty(), "bytes follow {packet:?}");
        Some((packet, size))
    }
}

struct Cursor<'a>(&'a [u8], Version);

impl<'a> Cursor<'a> {
    fn packet(&mut self, first: u8) -> Packet {
        let is_v5 = self.1 == Version::V5;
        match first {
            0x20 => {
                let (flags, reason) = (self.number(1), self.number(1) as u8);
                assert!(
                    flags == 0 || (flags, reason) == (1, 0),
                    "CONNACK has the flags {flags}"
                );
                Packet::ConnAck(ConnAck {
                    session_present: flags == 1,
                    reason,
                    properties: self.properties(),
                })
            }
            0x30..=0x35 | 0x3A..=0x3D => Packet::Publish(self.publish(first)),
            PUBACK | PUBREC | PUBREL | PUBCOMP => {
                let id = self.packet_id();
                Packet::Ack(first, id, if is_v5 { self.ending().0 } else { 0 })
            }
            0x90 | 0xB0 => {
                let id = self.packet_id();
                self.properties();
                match first {
                    0x90 => Packet::SubAck(id, self.rest()),
                    _ => Packet::UnsubAck(id, if is_v5 { self.rest() } else { Vec::new() }),
                }
            }
            0xD0 => Packet::PingResp,
            0xE0 if is_v5 => {
                let (reason, properties) = self.ending();
                assert_eq!(properties.number(SESSION_EXPIRY), None);
                Packet::Disconnect(reason, properties)
            }
            _ => panic!("no packet from a server begins with {first:#04x}"),
        }
    }

    fn publish(&mut self, first: u8) -> Message {
        let (topic, qos) = (self.text(), first / 2 % 4);
        assert!(!topic.contains(['+', '#']), "the topic name is {topic:?}");
        Message {
            topic,
            qos,
            retain: first & 1 != 0,
            duplicate: first & 8 != 0,
            packet_id: if qos == 0 { 0 } else { self.packet_id() },
            properties: self.properties(),
            payload: self.rest(),
        }
    }

    /// A reason code and properties that may be left out.
    fn ending(&mut self) -> (u8, Properties) {
        match self.0.len() {
            length @ (0 | 1) => (self.number(length) as u8, Properties::default()),
            _ => (self.number(1) as u8, self.properties()),
        }
    }

    fn properties(&mut self) -> Properties {
        let mut properties = Properties::default();
        let length = if self.1 == Version::V5 {
            self.varint()
        } else {
            0
        };
        let mut list = Cursor(self.take(length), self.1);
        while !list.0.is_empty() {
            let id = list.number(1) as u8;
            let may_repeat = matches!(id, USER_PROPERTY | SUBSCRIPTION_IDENTIFIER);
            assert!(
                may_repeat || properties.all(id).is_empty(),
                "property {id:#04x} is repeated"
            );
            let value = match (id, width(id)) {
                (_, Some(width)) => Value::Number(list.number(width)),
                (SUBSCRIPTION_IDENTIFIER, _) => Value::Number(list.varint() as u32),
                (USER_PROPERTY, _) => Value::Pair(list.text(), list.text()),
                (CORRELATION_DATA | AUTHENTICATION_DATA, _) => Value::Bytes(list.binary()),
                _ => Value::Bytes(list.text().into()),
            };
            properties.0.push((id, value));
        }
        properties
    }

    fn take(&mut self, length: usize) -> &'a [u8] {
        self.0
            .split_off(..length)
            .expect("the field lies within the packet")
    }

    fn rest(&mut self) -> Vec<u8> {
        self.take(self.0.len()).to_vec()
    }

    fn number(&mut self, width: usize) -> u32 {
        self.take(width)
            .iter()
            .fold(0, |sum, byte| sum * 256 + u32::from(*byte))
    }

    fn packet_id(&mut self) -> u16 {
        let id = self.number(2) as u16;
        assert_ne!(id, 0, "the packet identifier");
        id
    }

    fn varint(&mut self) -> usize {
        let size = 1 + self.0.iter().take_while(|byte| **byte >= 0x80).count();
        let bytes = self.take(size);
        let value = bytes
            .iter()
            .rfold(0, |sum, byte| sum * 128 + usize::from(byte % 128));
        assert_eq!(bytes, varint(value), "a variable byte integer is minimal");
        value
    }

    fn binary(&mut self) -> Vec<u8> {
        let length = self.number(2);
        self.take(length as usize).to_vec()
    }

    fn text(&mut self) -> String {
        let text = String::from_utf8(self.binary()).expect("strings are UTF-8");
        assert!(!text.contains('\0'), "{text:?} contains U+0000");
        text
    }
}

/// A packet with this first byte.
pub fn packet(first: u8, body: &[u8]) -> Vec<u8> {
    [&[first], &varint(body.len())[..], body].concat()
}

/// A PUBACK, PUBREC, PUBREL or PUBCOMP that reports success.
pub fn ack(kind: u8, packet_id: u16) -> Vec<u8> {
    packet(kind, &packet_id.to_be_bytes())
}

/// A string or binary data, after its length.
pub fn string(bytes: impl AsRef<[u8]>) -> Vec<u8> {
    let length = u16::try_from(bytes.as_ref().len()).expect("the string fits");
    [&length.to_be_bytes(), bytes.as_ref()].concat()
}

fn varint(value: usize) -> Vec<u8> {
    match value {
        ..128 => vec![value as u8],
        _ => [vec![(value % 128 + 128) as u8], varint(value / 128)].concat(),
    }
}
