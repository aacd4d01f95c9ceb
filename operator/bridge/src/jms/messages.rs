//! JMS text and bytes messages, as the AMQP JMS mapping encodes them.

use std::borrow::Cow;

use bridge_spec::MessageType;
use bytes::Bytes;
use fe2o3_amqp::types::messaging::annotations::OwnedKey;
use fe2o3_amqp::types::messaging::{
    AmqpValue, ApplicationProperties, Body, Data, Header, Message as AmqpMessage,
    MessageAnnotations, MessageId, Priority, Properties,
};
use fe2o3_amqp::types::primitives::{OrderedMap, SimpleValue, Timestamp, Value};

use crate::message::{
    CONTENT_ENCODING, CONTENT_TYPE, CORRELATION_ID, Cause, ESCAPED_HEADER_PREFIX, MESSAGE_ID,
    Message, PRIORITY, REPLY_TO, TIME_TO_LIVE, TYPE, copy, find_header, has_prefix, parse_header,
    with_properties,
};
use crate::nats::headers::encode_value;

const TYPE_ANNOTATION: &str = "x-opt-jms-msg-type";
const BYTES_MESSAGE: i8 = 3;
const TEXT_MESSAGE: i8 = 5;
/// Brokers and JMS clients act on properties with these prefixes.
const RESERVED: [&str; 4] = ["JMS", "_AMQ", "_HQ", "AMQ_"];

pub fn read(destination: &str, incoming: AmqpMessage<Body<Value>>) -> Message {
    let mut message = Message {
        subject: copy(destination),
        ..Message::default()
    };
    let properties = incoming.properties.unwrap_or_default();
    message.key = properties.group_id.map(Bytes::from);
    message.timestamp = properties
        .creation_time
        .map(Timestamp::into_inner)
        .filter(|time| *time > 0);
    let delivery = incoming.header.unwrap_or_default();
    let priority = Some(delivery.priority).filter(|it| *it != Priority::default());
    let (payload, default_type) = match incoming.body {
        Body::Data(sections) => (
            Ok(sections
                .iter()
                .flat_map(|data| data.0.iter().copied())
                .collect()),
            None,
        ),
        Body::Value(AmqpValue(Value::String(text))) => {
            (Ok(text.into_bytes()), Some("text/plain; charset=utf-8"))
        }
        Body::Value(AmqpValue(Value::Binary(bytes))) => (Ok(bytes.into_vec()), None),
        Body::Value(AmqpValue(Value::Null)) | Body::Empty => (Ok(Vec::new()), None),
        // Map and stream messages.
        Body::Value(AmqpValue(value)) => (to_json(&value), Some("application/json")),
        Body::Sequence(sections) => {
            let items: Vec<Value> = sections.into_iter().flat_map(|section| section.0).collect();
            (to_json(&Value::List(items)), Some("application/json"))
        }
    };
    message.payload = Some(
        payload
            .unwrap_or_else(|dump| {
                message.refuse(
                    Cause::Unmappable,
                    "its body is neither text nor bytes, and has no JSON form",
                );
                dump
            })
            .into(),
    );
    let standard = [
        (
            CONTENT_TYPE,
            properties
                .content_type
                .map(|it| it.0)
                .or(default_type.map(str::to_owned))
                .map(Bytes::from),
        ),
        (CORRELATION_ID, properties.correlation_id.map(id_text)),
        (MESSAGE_ID, properties.message_id.map(id_text)),
        (REPLY_TO, properties.reply_to.map(Bytes::from)),
        (TYPE, properties.subject.map(Bytes::from)),
        (
            CONTENT_ENCODING,
            properties.content_encoding.map(|it| it.0.into()),
        ),
        (PRIORITY, priority.map(|it| it.0.to_string().into())),
        (TIME_TO_LIVE, delivery.ttl.map(|it| it.to_string().into())),
    ];
    let own = incoming
        .application_properties
        .into_iter()
        .flat_map(|properties| properties.0);
    let own = own.map(|(name, value)| (name.into(), property_text(value)));
    message.headers = with_properties(standard, own);
    message
}

/// The error is a dump of the value, for the dead letter.
fn to_json(value: &Value) -> Result<Vec<u8>, Vec<u8>> {
    serde_json::to_vec(value).map_err(|_| format!("{value:?}").into_bytes())
}

fn id_text(id: MessageId) -> Bytes {
    match id {
        MessageId::String(text) => text.into(),
        MessageId::Ulong(number) => number.to_string().into(),
        MessageId::Binary(bytes) => bytes.into_vec().into(),
        MessageId::Uuid(uuid) => format!("{:032x}", u128::from_be_bytes(uuid.into_inner())).into(),
    }
}

fn property_text(value: SimpleValue) -> Bytes {
    match value {
        SimpleValue::Null => Bytes::new(),
        SimpleValue::String(text) => text.into(),
        SimpleValue::Symbol(symbol) => symbol.0.into(),
        SimpleValue::Char(character) => character.to_string().into(),
        SimpleValue::Binary(bytes) => bytes.into_vec().into(),
        other => serde_json::to_string(&other)
            .unwrap_or_else(|_| format!("{other:?}"))
            .into(),
    }
}

pub fn write(
    message: &Message,
    kind: MessageType,
) -> Result<AmqpMessage<Body<Value>>, &'static str> {
    let headers = &message.outgoing.headers;
    let content_type = find_header(headers, CONTENT_TYPE)
        .map(|value| encode_value(value))
        .filter(|value| value.is_ascii());
    let text = || String::from_utf8(message.body().to_vec()).ok();
    let text = match kind {
        MessageType::Text => Some(text().ok_or("a text message must be UTF-8")?),
        MessageType::Auto if content_type.as_deref().is_some_and(is_textual) => text(),
        MessageType::Auto | MessageType::Bytes => None,
    };
    let (body, jms_type) = match text {
        Some(text) => (Body::Value(AmqpValue(Value::String(text))), TEXT_MESSAGE),
        None => (
            Body::Data(vec![Data(message.body().to_vec().into())].into()),
            BYTES_MESSAGE,
        ),
    };
    let mut own: OrderedMap<String, SimpleValue> = OrderedMap::new();
    for (name, value) in headers {
        let name = property_name(name);
        let value = str::from_utf8(value).map_or_else(|_| encode_value(value), Cow::Borrowed);
        let joined = match own.get(&name) {
            Some(SimpleValue::String(earlier)) => format!("{earlier}, {value}"),
            _ => value.into_owned(),
        };
        own.insert(name, SimpleValue::String(joined));
    }
    let mut annotations = OrderedMap::new();
    annotations.insert(
        OwnedKey::Symbol(TYPE_ANNOTATION.into()),
        Value::Byte(jms_type),
    );
    // Brokers and clients choose the kind of message by this, and may deserialise a Java object. The property
    // `Content_Type` always has the original.
    let content_type = match jms_type {
        TEXT_MESSAGE => content_type.filter(|value| is_textual(value)),
        _ => Some("application/octet-stream".into()),
    };
    let standard = |name| find_header(headers, name).map(|value| encode_value(value).into_owned());
    Ok(AmqpMessage {
        header: Some(Header {
            durable: true,
            priority: parse_header(headers, PRIORITY)
                .map(Priority)
                .unwrap_or_default(),
            ttl: parse_header(headers, TIME_TO_LIVE),
            ..Header::default()
        }),
        delivery_annotations: None,
        message_annotations: Some(MessageAnnotations(annotations)),
        properties: Some(Properties {
            message_id: Some(MessageId::String(format!("ID:{}", message.id()))),
            correlation_id: standard(CORRELATION_ID).map(MessageId::String),
            reply_to: standard(REPLY_TO),
            subject: standard(TYPE),
            content_encoding: standard(CONTENT_ENCODING)
                .filter(|it| it.is_ascii())
                .map(Into::into),
            creation_time: message.outgoing.timestamp.map(Timestamp::from_milliseconds),
            group_id: message
                .outgoing
                .key
                .as_ref()
                .map(|key| encode_value(key).into_owned()),
            content_type: content_type.map(|value| value.into_owned().into()),
            ..Properties::default()
        }),
        application_properties: Some(ApplicationProperties(own)),
        body,
        footer: None,
    })
}

fn is_textual(content_type: &str) -> bool {
    let essence = content_type
        .split(';')
        .next()
        .unwrap_or_default()
        .trim()
        .to_ascii_lowercase();
    essence.starts_with("text/") || essence.ends_with("json") || essence.ends_with("xml")
}

/// JMS allows only Java identifiers that are no keyword of its selectors.
fn property_name(name: &[u8]) -> String {
    const KEYWORDS: [&str; 11] = [
        "NULL", "TRUE", "FALSE", "NOT", "AND", "OR", "BETWEEN", "LIKE", "IN", "IS", "ESCAPE",
    ];
    let identifier = |text: &str| text.replace(|c: char| !c.is_alphanumeric() && c != '$', "_");
    let name = identifier(&String::from_utf8_lossy(name));
    let is_plain = name.starts_with(|c: char| !c.is_numeric())
        && !has_prefix(name.as_bytes(), &RESERVED)
        && !KEYWORDS
            .iter()
            .any(|keyword| name.eq_ignore_ascii_case(keyword));
    if is_plain {
        name
    } else {
        identifier(ESCAPED_HEADER_PREFIX) + &name
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::message::header;

    #[test]
    fn property_names_are_identifiers_that_no_broker_acts_on() {
        for (name, expected) in [
            ("Trace-Id", "Trace_Id"),
            ("-AMQ-SCHED-DELIVERY", "Weir_Header__AMQ_SCHED_DELIVERY"),
            ("JMSXGroupID", "Weir_Header_JMSXGroupID"),
            ("1st", "Weir_Header_1st"),
            ("and", "Weir_Header_and"),
        ] {
            assert_eq!(property_name(name.as_bytes()), expected);
        }
    }

    #[test]
    fn the_content_type_chooses_between_text_and_bytes() {
        for (content_type, payload, is_text) in [
            ("application/ld+json; v=1", &b"{}"[..], true),
            ("text/plain", b"\xff", false),
            ("image/png", b"a", false),
        ] {
            let mut message = Message {
                payload: Some(copy(payload)),
                ..Message::default()
            };
            message.outgoing.headers = vec![header(CONTENT_TYPE, content_type)];
            let written = write(&message, MessageType::Auto).unwrap();
            assert_eq!(matches!(written.body, Body::Value(_)), is_text);
            assert_eq!(read("q", written).payload, message.payload);
        }
    }
}
