//! A strict parser for the operations that a server sends. It shares no code with the broker's.

use bytes::Bytes;
use serde_json::Value;

#[derive(Clone, Debug)]
pub struct Message {
    pub subject: Bytes,
    pub sid: Bytes,
    pub reply: Bytes,
    pub headers: Bytes,
    pub payload: Bytes,
}

impl Message {
    pub fn json(&self) -> Value {
        serde_json::from_slice(&self.payload).unwrap_or_default()
    }

    /// The values that the most tolerant client library would find.
    pub fn header(&self, name: &str) -> Vec<String> {
        let text = String::from_utf8_lossy(&self.headers);
        let all = text
            .split(['\r', '\n'])
            .filter_map(|line| line.split_once(':'));
        all.filter(|(key, _)| key.trim().eq_ignore_ascii_case(name))
            .map(|(_, value)| value.trim().to_owned())
            .collect()
    }
}

#[derive(Debug)]
pub enum Frame {
    Message(Message),
    /// An operation without a payload: its line, with the terminator.
    Control(String),
}

#[derive(Debug)]
pub(crate) struct Malformed;

/// The first frame and its length, or `None` if it is incomplete.
pub(crate) fn parse(input: &[u8], is_leaf: bool) -> Result<Option<(Frame, usize)>, Malformed> {
    let Some(end) = input.iter().position(|byte| *byte == b'\n') else {
        return Ok(None);
    };
    let (line, rest) = input.split_at(end + 1);
    let words = line.strip_suffix(b"\r\n").ok_or(Malformed)?;
    let words: Vec<&[u8]> = words.split(u8::is_ascii_whitespace).collect();
    let control = || {
        let text = String::from_utf8_lossy(line).into_owned();
        Ok(Some((Frame::Control(text), line.len())))
    };
    let (address, header_len, size) = match &words[..] {
        [b"MSG", address @ .., size] if !is_leaf => (address, 0, number(size)?),
        [b"LMSG", address @ .., size] if is_leaf => (address, 0, number(size)?),
        [b"HMSG", address @ .., header_len, size] => (address, number(header_len)?, number(size)?),
        [b"LS+" | b"LS-", ..] if is_leaf => return control(),
        [b"PING" | b"PONG" | b"INFO" | b"+OK" | b"-ERR", ..] => return control(),
        _ => return Err(Malformed),
    };
    let none = &b""[..];
    let (subject, sid, reply) = match (is_leaf, address) {
        (true, &[subject] | &[subject, b"|", _, ..]) => (subject, none, none),
        (true, &[subject, reply] | &[subject, b"+", reply, _, ..]) => (subject, none, reply),
        (false, &[subject, sid @ [_, ..]]) => (subject, sid, none),
        // nats-server may leave an empty word in place of the reply.
        (false, &[subject, sid @ [_, ..], reply]) => (subject, sid, reply),
        _ => return Err(Malformed),
    };
    if subject.is_empty() {
        return Err(Malformed);
    }

    let Some(body) = rest.get(..size + 2) else {
        return Ok(None);
    };
    let content = body.strip_suffix(b"\r\n").ok_or(Malformed)?;
    let (headers, payload) = content.split_at_checked(header_len).ok_or(Malformed)?;
    let [subject, sid, reply, headers, payload] =
        [subject, sid, reply, headers, payload].map(Bytes::copy_from_slice);
    let message = Message {
        subject,
        sid,
        reply,
        headers,
        payload,
    };
    Ok(Some((Frame::Message(message), line.len() + body.len())))
}

fn number(word: &[u8]) -> Result<usize, Malformed> {
    String::from_utf8_lossy(word).parse().map_err(|_| Malformed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_frame_is_incomplete_until_its_last_byte() {
        let input = b"HMSG a 1 r 12 18\r\nNATS/1.0\r\n\r\nPING\r\n\r\n";
        for end in 0..input.len() {
            assert!(matches!(parse(&input[..end], false), Ok(None)), "{end}");
        }
        let Ok(Some((Frame::Message(message), len))) = parse(input, false) else {
            panic!("no message");
        };
        assert_eq!(message.payload, "PING\r\n");
        assert_eq!(len, input.len());
    }

    #[test]
    fn malformed_frames_are_refused() {
        for input in [
            "PING\n",
            "WHAT\r\n",
            "LS+ a\r\n",
            "MSG  1 0\r\n\r\n",
            "MSG a b 1 r 0\r\n\r\n",
            "MSG a 1 1\r\nxy\r\n",
            "HMSG a 1 2 1\r\nx\r\n",
        ] {
            assert!(parse(input.as_bytes(), false).is_err(), "{input:?}");
        }
    }
}
