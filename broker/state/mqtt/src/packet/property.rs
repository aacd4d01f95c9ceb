//! The property lists of MQTT 5.0.

use super::field::Reader;
use super::{Error, MessageProperties, Reason, Version};

pub const PAYLOAD_FORMAT: u8 = 0x01;
pub const MESSAGE_EXPIRY: u8 = 0x02;
pub const CONTENT_TYPE: u8 = 0x03;
pub const RESPONSE_TOPIC: u8 = 0x08;
pub const CORRELATION_DATA: u8 = 0x09;
pub const SUBSCRIPTION_IDENTIFIER: u8 = 0x0B;
pub const SESSION_EXPIRY: u8 = 0x11;
pub const ASSIGNED_CLIENT_ID: u8 = 0x12;
pub const AUTHENTICATION_METHOD: u8 = 0x15;
pub const AUTHENTICATION_DATA: u8 = 0x16;
pub const REQUEST_PROBLEM_INFORMATION: u8 = 0x17;
pub const WILL_DELAY: u8 = 0x18;
pub const REQUEST_RESPONSE_INFORMATION: u8 = 0x19;
pub const SERVER_REFERENCE: u8 = 0x1C;
pub const REASON_STRING: u8 = 0x1F;
pub const RECEIVE_MAXIMUM: u8 = 0x21;
pub const TOPIC_ALIAS_MAXIMUM: u8 = 0x22;
pub const TOPIC_ALIAS: u8 = 0x23;
pub const MAXIMUM_QOS: u8 = 0x24;
pub const USER_PROPERTY: u8 = 0x26;
pub const MAXIMUM_PACKET_SIZE: u8 = 0x27;

const MISPLACED: Error = Error::malformed("a property is unknown or not valid for this packet");

/// A property's value: `number` for the integer types, `text` for strings and the value of a pair, `bytes` for binary data.
#[derive(Clone, Copy, Default)]
pub(super) struct Property<'a> {
    pub id: u8,
    pub number: u32,
    pub name: &'a str,
    pub text: &'a str,
    pub bytes: &'a [u8],
}

/// Reads one of the properties that clients send.
fn read<'a>(list: &mut Reader<'a>) -> Result<Property<'a>, Error> {
    let mut it = Property {
        id: list.byte()?,
        ..Property::default()
    };
    match it.id {
        PAYLOAD_FORMAT | REQUEST_PROBLEM_INFORMATION | REQUEST_RESPONSE_INFORMATION => {
            it.number = list.byte()?.into()
        }
        RECEIVE_MAXIMUM | TOPIC_ALIAS_MAXIMUM | TOPIC_ALIAS => it.number = list.u16()?.into(),
        MESSAGE_EXPIRY | SESSION_EXPIRY | WILL_DELAY | MAXIMUM_PACKET_SIZE => {
            it.number = list.u32()?
        }
        SUBSCRIPTION_IDENTIFIER => it.number = list.varint()?,
        CONTENT_TYPE
        | RESPONSE_TOPIC
        | AUTHENTICATION_METHOD
        | SERVER_REFERENCE
        | REASON_STRING => it.text = list.string()?,
        CORRELATION_DATA | AUTHENTICATION_DATA => it.bytes = list.binary()?,
        USER_PROPERTY => (it.name, it.text) = (list.string()?, list.string()?),
        _ => return Err(MISPLACED),
    }
    Ok(it)
}

fn check_value(property: &Property<'_>) -> Result<(), Error> {
    Err(match (property.id, property.number) {
        (PAYLOAD_FORMAT | REQUEST_PROBLEM_INFORMATION | REQUEST_RESPONSE_INFORMATION, 2..) => {
            Error::protocol("a property is neither 0 nor 1")
        }
        (RECEIVE_MAXIMUM, 0) => Error::protocol("the receive maximum is 0"),
        (MAXIMUM_PACKET_SIZE, 0) => Error::protocol("the maximum packet size is 0"),
        (SUBSCRIPTION_IDENTIFIER, 0) => Error::protocol("the subscription identifier is 0"),
        (TOPIC_ALIAS, 0) => Error::new(Reason::TopicAliasInvalid, "the topic alias is 0"),
        (RESPONSE_TOPIC, _) if !crate::topic::is_name(property.text.as_bytes()) => {
            Error::protocol("the response topic is empty or has a wildcard")
        }
        _ => return Ok(()),
    })
}

/// Reads a property list, which 3.1.1 does not have. `accept` gets all but the user properties, and says whether the packet may
/// have that one.
pub(super) fn read_list<'a>(
    packet: &mut Reader<'a>,
    version: Version,
    mut accept: impl FnMut(Property<'a>) -> bool,
) -> Result<UserProperties<'a>, Error> {
    let mut user = UserProperties::default();
    if version == Version::V311 {
        return Ok(user);
    }
    let length = packet.varint()?;
    let mut list = Reader(packet.take(length as usize)?);
    let mut seen = 0u64;
    while !list.is_empty() {
        let from_here = list;
        let property = read(&mut list)?;
        if property.id == USER_PROPERTY {
            if user.0.is_empty() {
                user.0 = from_here;
            }
            continue;
        }
        if !accept(property) {
            return Err(MISPLACED);
        }
        if seen & (1 << property.id) != 0 {
            return Err(Error::protocol("a property appears twice"));
        }
        seen |= 1 << property.id;
        check_value(&property)?;
    }
    Ok(user)
}

impl<'a> MessageProperties<'a> {
    /// Whether this is a property of the message.
    pub(super) fn accept(&mut self, property: Property<'a>) -> bool {
        match property.id {
            PAYLOAD_FORMAT => self.is_utf8 = Some(property.number == 1),
            MESSAGE_EXPIRY => self.expiry_seconds = Some(property.number),
            CONTENT_TYPE => self.content_type = Some(property.text),
            RESPONSE_TOPIC => self.response_topic = Some(property.text),
            CORRELATION_DATA => self.correlation_data = Some(property.bytes),
            _ => return false,
        }
        true
    }
}

/// Names and values in order, read from a list that was validated.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct UserProperties<'a>(Reader<'a>);

impl<'a> UserProperties<'a> {
    pub fn iter(&self) -> impl Iterator<Item = (&'a str, &'a str)> + use<'a> {
        let mut list = self.0;
        std::iter::from_fn(move || read(&mut list).ok())
            .filter(|property| property.id == USER_PROPERTY)
            .map(|property| (property.name, property.text))
    }
}
