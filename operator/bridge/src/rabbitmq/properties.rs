//! Headers as the properties of an AMQP 0.9.1 message.

use aws_lc_rs::digest::{SHA256, digest};
use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use bytes::Bytes;
use lapin::BasicProperties;
use lapin::types::{AMQPValue, FieldTable, ShortString};
use serde_json::{Value, json};

use crate::message::{
    CONTENT_ENCODING, CONTENT_TYPE, CORRELATION_ID, ESCAPED_HEADER_PREFIX, Headers, MESSAGE_ID,
    Message, PRIORITY, REPLY_TO, TIME_TO_LIVE, TYPE, copy, find_header, has_prefix, parse_header,
    size_of, with_properties,
};

const APP_ID: &str = "App-Id";
/// RabbitMQ closes the channel of a publisher that names it without consuming from it.
const DIRECT_REPLY_TO: &str = "amq.rabbitmq.reply-to";
const PERSISTENT: u8 = 2;
/// Properties must fit one frame, which is 128 KiB by default.
const MAX_HEADER_BYTES: usize = 96 << 10;
/// For the lengths and the type of a field, and an escaped name.
const FIELD_OVERHEAD: usize = 18;

pub fn read(properties: &BasicProperties) -> Headers {
    let standard = [
        (CONTENT_TYPE, properties.content_type()),
        (CONTENT_ENCODING, properties.content_encoding()),
        (CORRELATION_ID, properties.correlation_id()),
        (MESSAGE_ID, properties.message_id()),
        (REPLY_TO, properties.reply_to()),
        (TYPE, properties.kind()),
        (APP_ID, properties.app_id()),
        (TIME_TO_LIVE, properties.expiration()),
    ];
    let standard = standard.map(|(name, value)| (name, value.as_ref().map(|it| copy(it.as_str()))));
    let priority = (
        PRIORITY,
        properties.priority().map(|it| it.to_string().into()),
    );
    let fields = properties.headers().iter().flat_map(FieldTable::inner);
    with_properties(
        standard.into_iter().chain([priority]),
        fields.map(|(name, value)| (copy(name.as_str()), text(value))),
    )
}

pub fn timestamp(properties: &BasicProperties) -> Option<i64> {
    i64::try_from((*properties.timestamp())?)
        .ok()?
        .checked_mul(1000)
}

/// These stay in the headers too, where consumers of release 0.1.0 read them.
fn add_standard(mut properties: BasicProperties, message: &Message) -> BasicProperties {
    type Setter = fn(BasicProperties, ShortString) -> BasicProperties;
    let headers = &message.outgoing.headers;
    for (name, set) in [
        (
            CONTENT_ENCODING,
            BasicProperties::with_content_encoding as Setter,
        ),
        (REPLY_TO, BasicProperties::with_reply_to),
        (TYPE, BasicProperties::with_type),
        (APP_ID, BasicProperties::with_app_id),
    ] {
        let value = find_header(headers, name).and_then(|value| str::from_utf8(value).ok());
        let value = value.filter(|value| name != REPLY_TO || *value != DIRECT_REPLY_TO);
        if let Some(value) = value.and_then(|value| ShortString::try_new(value).ok()) {
            properties = set(properties, value);
        }
    }
    if let Some(priority) = parse_header(headers, PRIORITY) {
        properties = properties.with_priority(priority);
    }
    if let Some(millis) = parse_header::<u32>(headers, TIME_TO_LIVE) {
        properties = properties.with_expiration(millis.to_string().into());
    }
    if let Some(millis) = message.outgoing.timestamp {
        properties = properties.with_timestamp(millis.unsigned_abs() / 1000);
    }
    properties
}

fn text(value: &AMQPValue) -> Bytes {
    match value {
        AMQPValue::LongString(text) => copy(text.as_bytes()),
        AMQPValue::ShortString(text) => copy(text.as_str()),
        AMQPValue::ByteArray(bytes) => copy(bytes.as_slice()),
        AMQPValue::Void => Bytes::new(),
        other => to_json(other).to_string().into(),
    }
}

fn to_json(value: &AMQPValue) -> Value {
    match value {
        AMQPValue::FieldArray(items) => items.as_slice().iter().map(to_json).collect(),
        AMQPValue::FieldTable(table) => table
            .inner()
            .iter()
            .map(|(name, value)| (name.as_str(), to_json(value)))
            .collect(),
        AMQPValue::LongString(text) => json!(String::from_utf8_lossy(text.as_bytes())),
        // Serialised as `{"TYPE": VALUE}`.
        other => json!(other)
            .as_object()
            .and_then(|tagged| tagged.values().next().cloned())
            .unwrap_or_default(),
    }
}

/// The routing key and the properties.
pub fn write(message: &Message) -> Result<(ShortString, BasicProperties), String> {
    let short = |what: &str, text: String| {
        ShortString::try_new(text).map_err(|_| format!("{what} is longer than 255 bytes"))
    };
    let headers = &message.outgoing.headers;
    if size_of(headers) + headers.len() * FIELD_OVERHEAD > MAX_HEADER_BYTES {
        return Err(format!("its headers exceed {MAX_HEADER_BYTES} bytes"));
    }
    let id = ShortString::try_new(message.id()).unwrap_or_else(|_| {
        BASE64_URL_SAFE_NO_PAD
            .encode(digest(&SHA256, message.id().as_bytes()))
            .into()
    });
    let mut properties = BasicProperties::default()
        .with_delivery_mode(PERSISTENT)
        .with_message_id(id);
    let mut table = FieldTable::default();
    for (name, value) in headers {
        let is = |other: &str| name.eq_ignore_ascii_case(other.as_bytes());
        let as_property = || ShortString::try_new(str::from_utf8(value).ok()?).ok();
        if is(CONTENT_TYPE)
            && let Some(value) = as_property()
        {
            properties = properties.with_content_type(value);
        } else if is(CORRELATION_ID)
            && let Some(value) = as_property()
        {
            properties = properties.with_correlation_id(value);
        } else {
            // RabbitMQ routes by CC and BCC, and it and its plugins act on names that start with `x-`.
            let acts = is("CC")
                || is("BCC")
                || (has_prefix(name, &["x-"]) && !name.iter().any(u8::is_ascii_uppercase));
            let name = format!(
                "{}{}",
                if acts { ESCAPED_HEADER_PREFIX } else { "" },
                String::from_utf8_lossy(name)
            );
            let name = short("the name of a header", name)?;
            let joined = match table.inner().get(&name) {
                Some(earlier) => [&text(earlier)[..], b", ", value].concat(),
                None => value.to_vec(),
            };
            table.insert(name, AMQPValue::LongString(joined.into()));
        }
    }
    Ok((
        short("the routing key", message.outgoing.target.to_string())?,
        add_standard(properties, message).with_headers(table),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::message::header;

    #[test]
    fn headers_cannot_route_a_message() {
        let mut message = Message {
            local_id: "i".repeat(300),
            ..Message::default()
        };
        let headers = [
            ("BCC", "other"),
            ("x-delay", "9"),
            ("X-Trace", "a"),
            ("X-Trace", "b"),
            ("content-type", "text/csv"),
        ];
        message.outgoing.headers = headers.map(|(name, value)| header(name, value)).into();
        let (_, properties) = write(&message).unwrap();
        let mut back = read(&properties);
        back.retain(|(name, _)| name != "Message-Id");
        let expected = [
            ("Content-Type", "text/csv"),
            ("Weir-Header-BCC", "other"),
            ("Weir-Header-x-delay", "9"),
            ("X-Trace", "a, b"),
        ];
        assert_eq!(back, expected.map(|(name, value)| header(name, value)));
    }
}
