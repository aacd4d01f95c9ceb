//! Message headers to and from HTTP headers.

use axum::http::{HeaderMap, HeaderName, HeaderValue};
use bytes::Bytes;

use crate::message::{ESCAPED_HEADER_PREFIX, Headers, copy, has_prefix};
use crate::nats::headers::{encode_name, encode_value};

/// The names that concern one HTTP exchange or its credentials, and not the message.
const TRANSPORT: [&str; 22] = [
    "accept",
    "accept-charset",
    "accept-encoding",
    "accept-language",
    "authorization",
    "connection",
    "content-length",
    "cookie",
    "expect",
    "host",
    "http2-settings",
    "idempotency-key",
    "keep-alive",
    "proxy-authenticate",
    "proxy-authorization",
    "proxy-connection",
    "set-cookie",
    "te",
    "trailer",
    "transfer-encoding",
    "upgrade",
    "user-agent",
];
/// A webhook sink sets them.
const SIGNED: [&str; 3] = ["webhook-id", "webhook-signature", "webhook-timestamp"];
/// Prefixes of the names by which proxies and servers route or trust a request.
const ROUTING: [&str; 9] = [
    "forwarded",
    "proxy-",
    "x-forwarded-",
    "x-real-ip",
    "x-original-",
    "x-rewrite-",
    "x-http-method",
    "x-method-",
    "x-envoy-",
];

fn is_one_of(name: &[u8], names: &[&str]) -> bool {
    names
        .iter()
        .any(|other| name.eq_ignore_ascii_case(other.as_bytes()))
}

/// With names in the usual spelling, since NATS headers are case-sensitive.
pub fn read(map: &HeaderMap) -> Headers {
    let kept = map
        .iter()
        .filter(|(name, _)| !is_one_of(name.as_ref(), &TRANSPORT));
    kept.map(|(name, value)| (title_case(name.as_ref()), copy(value)))
        .collect()
}

fn title_case(name: &[u8]) -> Bytes {
    let mut name = name.to_vec();
    name.split_mut(|byte| *byte == b'-')
        .filter_map(<[u8]>::first_mut)
        .for_each(u8::make_ascii_uppercase);
    name.into()
}

pub fn write(headers: &Headers) -> Result<HeaderMap, String> {
    let mut map = HeaderMap::new();
    for (name, value) in headers {
        let escape = if is_one_of(name, &TRANSPORT)
            || is_one_of(name, &SIGNED)
            || has_prefix(name, &ROUTING)
        {
            ESCAPED_HEADER_PREFIX
        } else {
            ""
        };
        let name = HeaderName::try_from(format!("{escape}{}", encode_name(name)))
            .map_err(|error| error.to_string())?;
        let value = HeaderValue::from_bytes(encode_value(value).as_bytes())
            .map_err(|error| error.to_string())?;
        map.try_append(name, value)
            .map_err(|error| error.to_string())?;
    }
    Ok(map)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::message::header;

    #[test]
    fn a_message_cannot_address_or_authorise_a_request() {
        let headers = [
            ("Host", "a"),
            ("Authorization", "b"),
            ("Webhook-Id", "c"),
            ("X-Forwarded-For", "d"),
            ("Expected-Version", "7"),
            ("team", "e\r\n"),
        ];
        let map = write(&headers.map(|(name, value)| header(name, value)).into()).unwrap();
        let expected = [
            ("Weir-Header-Host", "a"),
            ("Weir-Header-Authorization", "b"),
            ("Weir-Header-Webhook-Id", "c"),
            ("Weir-Header-X-Forwarded-For", "d"),
            ("Expected-Version", "7"),
            ("Team", "=?binary?B?ZQ0K?="),
        ];
        assert_eq!(
            read(&map),
            expected.map(|(name, value)| header(name, value))
        );
    }
}
