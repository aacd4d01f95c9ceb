//! A stored dead letter, and the message that it was.

use std::str::FromStr as _;

use anyhow::{Context as _, Result};
use async_nats::{HeaderMap, HeaderName, HeaderValue};
use bytes::Bytes;

use client::StoredMessage;

const PREFIX: &str = "Weir-Dead-Letter-";
/// Starts the name of a header of the original that was renamed.
const RENAMED_PREFIX: &str = "Weir-Dead-Letter-Original-";
/// Has the original's `Nats-Msg-Id`, under which the origin would take the message for a duplicate.
const ORIGINAL_ID: &str = "Weir-Original-Msg-Id";

pub struct Letter {
    /// Its sequence in the dead-letter stream.
    pub seq: u64,
    /// When it was stored there.
    pub(super) time: String,
    headers: Vec<u8>,
    payload: Bytes,
}

impl Letter {
    pub(super) fn new(stored: StoredMessage) -> Result<Letter> {
        let decode = |text: &str| {
            let bytes = data_encoding::BASE64.decode(text.as_bytes());
            bytes.context("the server sent a message that is not base64")
        };
        Ok(Letter {
            seq: stored.seq,
            headers: decode(&stored.hdrs)?,
            payload: decode(&stored.data)?.into(),
            time: stored.time,
        })
    }

    /// The value of the header `Weir-Dead-Letter-<name>`.
    pub fn field(&self, name: &str) -> Option<&str> {
        let is_it = |key: &[u8]| key.strip_prefix(PREFIX.as_bytes()) == Some(name.as_bytes());
        let (_, value) = lines(&self.headers).find(|(key, _)| is_it(key))?;
        std::str::from_utf8(value).ok()
    }

    pub(super) fn size(&self) -> usize {
        self.headers.len() + self.payload.len()
    }

    /// The original's headers and payload, without the headers that were instructions for its first publish. `None` if a
    /// client library cannot send them.
    pub(super) fn original(&self) -> Option<(HeaderMap, Bytes)> {
        let in_payload = self.field("Header-Bytes");
        let (block, payload) = match in_payload {
            Some(length) => {
                let length: usize = length.parse().ok()?;
                (self.payload.get(..length)?, self.payload.slice(length..))
            }
            None => (&self.headers[..], self.payload.clone()),
        };
        let mut headers = HeaderMap::new();
        for (name, value) in lines(block) {
            let name = std::str::from_utf8(name).ok()?;
            let name = match name.strip_prefix(RENAMED_PREFIX) {
                _ if in_payload.is_some() => name,
                Some(original) => original,
                None if name.starts_with(PREFIX) => continue,
                None => name,
            };
            let name = match name {
                "Nats-Msg-Id" => ORIGINAL_ID,
                _ if name.starts_with("Nats-") => continue,
                _ => name,
            };
            let value = HeaderValue::from_str(std::str::from_utf8(value).ok()?).ok()?;
            headers.append(HeaderName::from_str(name).ok()?, value);
        }
        Some((headers, payload))
    }
}

fn lines(block: &[u8]) -> impl Iterator<Item = (&[u8], &[u8])> {
    block
        .split(|byte| *byte == b'\n')
        .skip(1)
        .filter_map(|line| {
            let (name, value) = line.split_at(line.iter().position(|byte| *byte == b':')?);
            Some((name, value[1..].trim_ascii()))
        })
}

/// Bytes that the headers take of `max_payload`.
pub(super) fn encoded_size(headers: &HeaderMap) -> usize {
    let lines = headers.iter().flat_map(|(name, values)| {
        let name: &str = name.as_ref();
        (values.iter()).map(|value| name.len() + ": \r\n".len() + value.as_str().len())
    });
    match lines.sum() {
        0 => 0,
        bytes => "NATS/1.0\r\n\r\n".len() + bytes,
    }
}
