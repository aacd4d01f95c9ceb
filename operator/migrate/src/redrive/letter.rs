//! A stored dead letter, and the message that it was.

use anyhow::{Context as _, Result};
use bytes::Bytes;
use client::StoredMessage;
use jetstream_api::consumer::redrive::RedriveRequest;
use jetstream_api::timestamp::Timestamp;

const BLOCK_START: &[u8] = b"NATS/1.0";
const PREFIX: &str = "Weir-Dead-Letter-";
/// Starts the name of a header of the original that was renamed.
const RENAMED_PREFIX: &str = "Weir-Dead-Letter-Original-";

pub struct Letter {
    /// Its sequence in the dead-letter stream.
    pub seq: u64,
    /// When it was stored there.
    time: String,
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

    /// The original as a request and its body. `None` if the headers do not describe one.
    pub(super) fn original(&self) -> Option<(RedriveRequest<'_>, Bytes)> {
        let (header_bytes, body) = match self.field("Header-Bytes") {
            Some(length) => {
                let length: usize = length.parse().ok()?;
                let block = self.payload.get(..length)?;
                let is_block = block.starts_with(BLOCK_START) && block.ends_with(b"\r\n\r\n");
                is_block.then(|| (length, self.payload.clone()))?
            }
            None => {
                let block = self.original_headers();
                (
                    block.len(),
                    Bytes::from([&block[..], &self.payload[..]].concat()),
                )
            }
        };
        let request = RedriveRequest {
            letter_seq: self.seq,
            letter_time_ns: Timestamp::parse(&self.time)?.0,
            seq: self.field("Sequence")?.parse().ok()?,
            time_ns: Timestamp::parse(self.field("Time")?)?.0,
            header_bytes,
            subject: self.field("Subject")?,
        };
        (request.seq > 0 && request.time_ns >= 0).then_some((request, body))
    }

    /// The header block of the original; empty if it had no headers.
    fn original_headers(&self) -> Vec<u8> {
        let mut block = Vec::new();
        for (name, value) in lines(&self.headers) {
            let name = match name.strip_prefix(RENAMED_PREFIX.as_bytes()) {
                Some(original) => original,
                None if name.starts_with(PREFIX.as_bytes()) => continue,
                None => name,
            };
            block.extend([name, b": ", value, b"\r\n"].concat());
        }
        match block.is_empty() {
            true => block,
            false => [BLOCK_START, b"\r\n", &block, b"\r\n"].concat(),
        }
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
