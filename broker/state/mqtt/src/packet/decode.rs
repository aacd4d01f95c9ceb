//! Reads the packets that clients send.

use super::field::{self, Reader};
use super::property::{self, read_list};
use super::reason::{OF_DISCONNECT, OF_PUBACK, OF_PUBREL};
use super::{
    Ack, AckKind, Connect, Disconnect, Error, MAX_SIZE, MessageProperties, Packet, Publish, Reason,
    Subscribe, Subscription, Unsubscribe, Version, Will,
};
use crate::session::{QoS, RetainHandling, SubscriptionOptions};
use crate::topic;

const CONNECT: u8 = 0x10;
const PUBLISH: u8 = 0x30;
const PUBLISH_LAST: u8 = 0x3F;
const PUBACK: u8 = AckKind::PubAck as u8;
const PUBREC: u8 = AckKind::PubRec as u8;
const PUBREL: u8 = AckKind::PubRel as u8;
const PUBCOMP: u8 = AckKind::PubComp as u8;
const SUBSCRIBE: u8 = 0x82;
const UNSUBSCRIBE: u8 = 0xA2;
const PINGREQ: u8 = 0xC0;
const DISCONNECT: u8 = 0xE0;
const AUTH: u8 = 0xF0;
const DUP: u8 = 0x08;
/// In the protocol level of a bridge.
const BRIDGE: u8 = 0x80;

const BAD_QOS: Error = Error::malformed("the QoS is 3");
const BAD_TOPIC: Error = Error::new(
    Reason::TopicNameInvalid,
    "the topic name is empty or has a wildcard",
);
const BAD_REASON: Error = Error::protocol("the reason code is not valid for this packet");
const NO_FILTER: Error = Error::protocol("the packet has no topic filter");

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decoded<'a> {
    /// The first packet of the input, and its size.
    Packet(Packet<'a>, usize),
    /// The input must have at least this many bytes in all. Once the fixed header is complete it is the size of the packet, and
    /// within the limit.
    Incomplete(usize),
}

/// Reads the first packet of `input`. `version` is `None` until CONNECT has been read, and `max_size` includes the fixed header.
pub fn decode(
    input: &[u8],
    version: Option<Version>,
    max_size: usize,
) -> Result<Decoded<'_>, Error> {
    match input.first() {
        Some(first) => decode_as(*first, input, version, max_size),
        None => Ok(Decoded::Incomplete(2)),
    }
}

/// [`decode`] after the CONNECT of an MQTT 3.1 client, which sets DUP on every packet that it sends again.
pub fn decode_v31(input: &[u8], max_size: usize) -> Result<Decoded<'_>, Error> {
    let version = Some(Version::V311);
    match input.first().map(|first| first & !DUP) {
        Some(first @ (PUBREL | SUBSCRIBE | UNSUBSCRIBE)) => {
            decode_as(first, input, version, max_size)
        }
        _ => decode(input, version, max_size),
    }
}

/// `first` replaces the first byte of `input`.
fn decode_as(
    first: u8,
    input: &[u8],
    version: Option<Version>,
    max_size: usize,
) -> Result<Decoded<'_>, Error> {
    let max_length = check_type(first, version)?;
    let Some((length, length_size)) = field::varint(&input[1..])? else {
        return Ok(Decoded::Incomplete(input.len() + 1));
    };
    if length > max_length {
        return Err(Error::malformed(
            "the remaining length is too large for this type of packet",
        ));
    }
    let size = 1 + length_size + length as usize;
    if size > max_size {
        return Err(Error::new(
            Reason::PacketTooLarge,
            "the packet exceeds the maximum packet size",
        ));
    }
    let Some(body) = input.get(1 + length_size..size) else {
        return Ok(Decoded::Incomplete(size));
    };
    let mut body = Reader(body);
    let is_first = version.is_none();
    let (version, level) = version.map_or_else(|| protocol(&mut body), |known| Ok((known, 0)))?;
    // 3.1.1 does not forbid padding.
    if version == Version::V5 && length_size != field::varint_size(length as usize) {
        return Err(field::NOT_MINIMAL);
    }
    let packet = match first {
        _ if is_first => Packet::Connect(Box::new(connect(body, version, level)?)),
        PUBLISH..=PUBLISH_LAST => Packet::Publish(publish(first, body, version)?),
        PUBACK => ack(AckKind::PubAck, OF_PUBACK, body)?,
        PUBREC => ack(AckKind::PubRec, OF_PUBACK, body)?,
        PUBREL => ack(AckKind::PubRel, OF_PUBREL, body)?,
        PUBCOMP => ack(AckKind::PubComp, OF_PUBREL, body)?,
        SUBSCRIBE => Packet::Subscribe(subscribe(body, version)?),
        UNSUBSCRIBE => Packet::Unsubscribe(unsubscribe(body, version)?),
        PINGREQ => Packet::PingReq,
        DISCONNECT => Packet::Disconnect(disconnect(body)?),
        _ => auth(body)?,
    };
    Ok(Decoded::Packet(packet, size))
}

/// The version in which to refuse the CONNECT that `input` begins with, complete or not. It is 3.1.1, whose CONNACK every client
/// can read, unless the input is known to be 5.0.
pub fn connect_version(input: &[u8]) -> Version {
    let named = || {
        let rest = input.strip_prefix(&[CONNECT])?;
        let (_, length_size) = field::varint(rest).ok()??;
        protocol(&mut Reader(rest.get(length_size..)?)).ok()
    };
    named().map_or(Version::V311, |(version, _)| version)
}

/// The largest remaining length of a packet that begins with this byte.
fn check_type(first: u8, version: Option<Version>) -> Result<u32, Error> {
    use Version::{V5, V311};
    match (first, version) {
        (CONNECT, None) => Ok(field::MAX_VARINT),
        // The `G` of an HTTP request.
        (b'G', None) => Err(Error::protocol(
            "MQTT clients over websocket must connect to the Websocket port, not the MQTT port",
        )),
        (_, None) => Err(Error::protocol("the first packet should be a CONNECT")),
        (PUBLISH..=PUBLISH_LAST | SUBSCRIBE | UNSUBSCRIBE, _)
        | (PUBACK | PUBREC | PUBREL | PUBCOMP | DISCONNECT | AUTH, Some(V5)) => {
            Ok(field::MAX_VARINT)
        }
        (PUBACK | PUBREC | PUBREL | PUBCOMP, Some(V311)) => Ok(2),
        (PINGREQ, _) | (DISCONNECT, Some(V311)) => Ok(0),
        (CONNECT, _) => Err(Error::protocol("a second CONNECT")),
        (0x20 | 0x90 | 0xB0 | 0xD0, _) => Err(Error::protocol("only servers send this packet")),
        _ => Err(Error::malformed(
            "the packet type or its flags are reserved",
        )),
    }
}

/// The version and the protocol level.
fn protocol(body: &mut Reader<'_>) -> Result<(Version, u8), Error> {
    let (name, level) = (body.binary()?, body.byte()?);
    match (name, level & !BRIDGE) {
        (b"MQIsdp", 3) | (b"MQTT", 4) => Ok((Version::V311, level)),
        (b"MQTT", _) if level == 5 => Ok((Version::V5, level)),
        (b"MQTT" | b"MQIsdp", _) => Err(Error::new(
            Reason::UnsupportedProtocolVersion,
            "only MQTT 3.1, 3.1.1 and 5.0 are supported",
        )),
        _ => Err(Error::malformed("the protocol name is not MQTT")),
    }
}

fn connect(mut body: Reader<'_>, version: Version, level: u8) -> Result<Connect<'_>, Error> {
    let is_v31 = level & !BRIDGE == 3;
    let flags = body.byte()?;
    let [
        reserved,
        clean_start,
        has_will,
        will_retain,
        has_password,
        has_username,
    ] = [0, 1, 2, 5, 6, 7].map(|bit| (flags >> bit) & 1 == 1);
    let will_qos = QoS::from_level((flags >> 3) & 3).ok_or(BAD_QOS)?;
    if reserved && !is_v31 {
        return Err(Error::malformed("the reserved connect flag is set"));
    }
    if !is_v31 && !has_will && (will_retain || will_qos != QoS::AtMostOnce) {
        return Err(Error::malformed(
            "will QoS or will retain is set without a will",
        ));
    }
    if version == Version::V311 && has_password && !has_username {
        return Err(Error::malformed("a password without a user name"));
    }
    let mut connect = Connect {
        version,
        is_v31,
        is_bridge: level & BRIDGE != 0,
        clean_start,
        keep_alive_seconds: body.u16()?,
        client_id: "",
        will: None,
        username: None,
        password: None,
        session_expiry_seconds: 0,
        receive_maximum: u16::MAX,
        maximum_packet_size: MAX_SIZE,
        authentication_method: None,
    };
    let mut has_authentication_data = false;
    read_list(&mut body, version, |it| {
        use property::*;
        match it.id {
            SESSION_EXPIRY => connect.session_expiry_seconds = it.number,
            RECEIVE_MAXIMUM => connect.receive_maximum = it.number as u16,
            MAXIMUM_PACKET_SIZE => connect.maximum_packet_size = MAX_SIZE.min(it.number as usize),
            TOPIC_ALIAS_MAXIMUM | REQUEST_RESPONSE_INFORMATION | REQUEST_PROBLEM_INFORMATION => {}
            AUTHENTICATION_METHOD => connect.authentication_method = Some(it.text),
            AUTHENTICATION_DATA => has_authentication_data = true,
            _ => return false,
        }
        true
    })?;
    if has_authentication_data && connect.authentication_method.is_none() {
        return Err(Error::protocol("authentication data without a method"));
    }
    connect.client_id = body.string()?;
    connect.will = has_will
        .then(|| will(&mut body, version, will_qos, will_retain))
        .transpose()?;
    // In 3.1 the remaining length takes precedence over these flags.
    let has_username = has_username && !(is_v31 && body.is_empty());
    connect.username = has_username.then(|| body.string()).transpose()?;
    let has_password = has_password && !(is_v31 && body.is_empty());
    connect.password = has_password.then(|| body.binary()).transpose()?;
    body.finish()?;
    Ok(connect)
}

fn will<'a>(
    body: &mut Reader<'a>,
    version: Version,
    qos: QoS,
    retain: bool,
) -> Result<Will<'a>, Error> {
    let mut properties = MessageProperties::default();
    let mut delay_seconds = 0;
    properties.user = read_list(body, version, |it| {
        if it.id == property::WILL_DELAY {
            delay_seconds = it.number;
            return true;
        }
        properties.accept(it)
    })?;
    let (topic, payload) = (body.string()?, body.binary()?);
    if !topic::is_name(topic.as_bytes()) {
        return Err(BAD_TOPIC);
    }
    Ok(Will {
        topic,
        payload,
        qos,
        retain,
        delay_seconds,
        properties,
    })
}

fn publish(first: u8, mut body: Reader<'_>, version: Version) -> Result<Publish<'_>, Error> {
    let qos = QoS::from_level((first >> 1) & 3).ok_or(BAD_QOS)?;
    let (retain, duplicate) = (first & 1 != 0, first & 8 != 0);
    let topic = body.string()?;
    let packet_id = match qos {
        QoS::AtMostOnce if duplicate => return Err(Error::malformed("DUP is set at QoS 0")),
        QoS::AtMostOnce => 0,
        _ => body.packet_id()?,
    };
    let mut properties = MessageProperties::default();
    let (mut topic_alias, mut has_identifier) = (None, false);
    properties.user = read_list(&mut body, version, |it| {
        match it.id {
            property::TOPIC_ALIAS => topic_alias = Some(it.number as u16),
            property::SUBSCRIPTION_IDENTIFIER => has_identifier = true,
            _ => return properties.accept(it),
        }
        true
    })?;
    if has_identifier {
        return Err(Error::protocol(
            "a client's PUBLISH has a subscription identifier",
        ));
    }
    match topic {
        "" if topic_alias.is_none() => {
            return Err(Error::protocol(
                "the PUBLISH has neither a topic name nor an alias",
            ));
        }
        "" => {}
        _ if !topic::is_name(topic.as_bytes()) => return Err(BAD_TOPIC),
        _ => {}
    }
    Ok(Publish {
        topic,
        topic_alias,
        qos,
        retain,
        duplicate,
        packet_id,
        properties,
        payload: body.0,
    })
}

/// The end of a packet, from which the properties, or both they and the reason code, may be left out.
fn reason_and_properties<'a>(
    mut body: Reader<'a>,
    allowed: &[Reason],
    accept: impl FnMut(property::Property<'a>) -> bool,
) -> Result<Reason, Error> {
    if body.is_empty() {
        return Ok(Reason::Success);
    }
    let code = body.byte()?;
    if !body.is_empty() {
        read_list(&mut body, Version::V5, accept)?;
    }
    body.finish()?;
    let mut allowed = allowed.iter().copied();
    allowed
        .find(|reason| *reason as u8 == code)
        .ok_or(BAD_REASON)
}

fn ack<'a>(kind: AckKind, allowed: &[Reason], mut body: Reader<'_>) -> Result<Packet<'a>, Error> {
    let packet_id = body.packet_id()?;
    let reason = reason_and_properties(body, allowed, |it| it.id == property::REASON_STRING)?;
    Ok(Packet::Ack(Ack {
        kind,
        packet_id,
        reason,
    }))
}

fn subscribe(mut body: Reader<'_>, version: Version) -> Result<Subscribe<'_>, Error> {
    let packet_id = body.packet_id()?;
    let mut identifier = 0;
    read_list(&mut body, version, |it| {
        identifier = it.number;
        it.id == property::SUBSCRIPTION_IDENTIFIER
    })?;
    let entries = body;
    if entries.is_empty() {
        return Err(NO_FILTER);
    }
    let reserved = match version {
        Version::V311 => 0xFC,
        Version::V5 => 0xC0,
    };
    while !body.is_empty() {
        let (filter, options) = (body.string()?, body.byte()?);
        if options & reserved != 0 {
            return Err(Error::malformed("a reserved subscription option is set"));
        }
        subscription(filter, options, identifier)?;
    }
    Ok(Subscribe {
        packet_id,
        identifier,
        entries,
    })
}

pub(super) fn subscription(
    filter: &str,
    bits: u8,
    identifier: u32,
) -> Result<Subscription<'_>, Error> {
    let options = SubscriptionOptions {
        qos: QoS::from_level(bits & 3).ok_or(Error::protocol("the maximum QoS is 3"))?,
        no_local: bits & 4 != 0,
        retain_as_published: bits & 8 != 0,
        identifier,
    };
    let retained = match (bits >> 4) & 3 {
        0 => RetainHandling::Always,
        1 => RetainHandling::IfNew,
        2 => RetainHandling::Never,
        _ => return Err(Error::protocol("retain handling is 3")),
    };
    if options.no_local && filter.starts_with(topic::SHARE_PREFIX) {
        return Err(Error::protocol("no local is set on a shared subscription"));
    }
    Ok(Subscription {
        filter,
        options,
        retained,
    })
}

fn unsubscribe(mut body: Reader<'_>, version: Version) -> Result<Unsubscribe<'_>, Error> {
    let packet_id = body.packet_id()?;
    read_list(&mut body, version, |_| false)?;
    let entries = body;
    if entries.is_empty() {
        return Err(NO_FILTER);
    }
    while !body.is_empty() {
        body.string()?;
    }
    Ok(Unsubscribe { packet_id, entries })
}

fn disconnect(body: Reader<'_>) -> Result<Disconnect, Error> {
    let mut session_expiry_seconds = None;
    let reason = reason_and_properties(body, OF_DISCONNECT, |it| {
        use property::*;
        if it.id == SESSION_EXPIRY {
            session_expiry_seconds = Some(it.number);
        }
        matches!(it.id, SESSION_EXPIRY | REASON_STRING | SERVER_REFERENCE)
    })?;
    Ok(Disconnect {
        reason,
        session_expiry_seconds,
    })
}

fn auth<'a>(mut body: Reader<'_>) -> Result<Packet<'a>, Error> {
    use property::{AUTHENTICATION_DATA, AUTHENTICATION_METHOD, REASON_STRING};
    if !body.is_empty() {
        // Success, Continue Authentication and Re-authenticate.
        if !matches!(body.byte()?, 0x00 | 0x18 | 0x19) {
            return Err(BAD_REASON);
        }
        read_list(&mut body, Version::V5, |it| {
            matches!(
                it.id,
                AUTHENTICATION_METHOD | AUTHENTICATION_DATA | REASON_STRING
            )
        })?;
    }
    body.finish().map(|()| Packet::Auth)
}
