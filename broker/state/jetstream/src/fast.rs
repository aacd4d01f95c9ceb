//! Parses the reply subject of a message in a fast batch: `PREFIX.ID.PACE.GAPS.SEQUENCE.OPERATION.$FI`.

use bytes::Bytes;
use serde::Deserialize;

const SUFFIX: &[u8] = b".$FI";
/// The default number of messages between acks, for a publisher that specifies none.
const USUAL_PACE: u16 = 10;

/// A message's position in its fast batch, and the batch's options.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Place<'a> {
    /// The batch ID that the publisher chose.
    pub id: &'a [u8],
    /// The publisher requests an ack after at most this many messages.
    pub pace: u16,
    /// Whether the batch continues after some of its messages were lost.
    pub takes_gaps: bool,
    /// The message's sequence within the batch, starting at 1.
    pub sequence: u64,
    pub operation: Operation,
}

/// What a message does to its batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    /// The message starts the batch.
    Start,
    Append,
    /// The message is the last of the batch.
    Commit,
    /// The message ends the batch and is not part of it.
    End,
    /// The message is not stored, and requests the batch's progress.
    Ping,
}

/// Whether a reply subject has the suffix of a fast batch. The rest of the subject may still be invalid.
pub fn is_fast(reply: &[u8]) -> bool {
    reply.len() > SUFFIX.len() && reply.ends_with(SUFFIX)
}

/// The subject that encodes a message's position in a fast batch: its reply subject, or the one that it
/// had in its original account. `None` if it is not in a fast batch.
pub fn subject_of_place(reply: &Bytes, headers: &[u8]) -> Option<Bytes> {
    if is_fast(reply) {
        return Some(reply.clone());
    }
    #[derive(Deserialize)]
    struct RequestInfo {
        reply: String,
    }
    let info = wire::headers::request_info(headers, reply)?;
    let info: RequestInfo = serde_json::from_slice(info).ok()?;
    is_fast(info.reply.as_bytes()).then(|| info.reply.into())
}

impl<'a> Place<'a> {
    /// Parses a reply subject; `None` if it is malformed.
    pub fn parse(reply: &'a [u8]) -> Option<Place<'a>> {
        let mut words = reply.strip_suffix(SUFFIX)?.rsplit(|byte| *byte == b'.');
        let operation = match number(words.next()?)? {
            0 => Operation::Start,
            1 => Operation::Append,
            2 => Operation::Commit,
            3 => Operation::End,
            4 => Operation::Ping,
            _ => return None,
        };
        // Refuse `u64::MAX`, so that the next sequence cannot overflow.
        let sequence = number(words.next()?).filter(|sequence| *sequence < u64::MAX)?;
        let is_possible = match operation {
            Operation::Start => sequence == 1,
            Operation::Append | Operation::End => sequence > 1,
            Operation::Commit | Operation::Ping => sequence > 0,
        };
        let takes_gaps = match words.next()? {
            b"ok" => true,
            b"fail" => false,
            _ => return None,
        };
        let pace = match number(words.next()?) {
            None | Some(0) => USUAL_PACE,
            Some(pace) => u16::try_from(pace).unwrap_or(u16::MAX),
        };
        let id = words.next()?;
        // The subject needs an inbox prefix before the ID.
        words.next()?;
        is_possible.then_some(Place {
            id,
            pace,
            takes_gaps,
            sequence,
            operation,
        })
    }

    /// Whether this message ends the batch.
    pub(crate) fn is_last(&self) -> bool {
        matches!(self.operation, Operation::Commit | Operation::End)
    }
}

fn number(text: &[u8]) -> Option<u64> {
    let text = std::str::from_utf8(text).ok()?;
    let is_plain = text.bytes().all(|byte| byte.is_ascii_digit());
    text.parse().ok().filter(|_| is_plain)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reply_subject_names_the_place_in_a_batch() {
        let place = Place::parse(b"_INBOX.x.id.200.ok.7.1.$FI").unwrap();
        let expected = Place {
            id: b"id",
            pace: 200,
            takes_gaps: true,
            sequence: 7,
            operation: Operation::Append,
        };
        assert_eq!(place, expected);
        let pace = |text: &str| {
            let reply = format!("p.id.{text}.fail.1.0.$FI");
            Place::parse(reply.as_bytes()).unwrap().pace
        };
        assert_eq!(["0", "x", "70000"].map(pace), [10, 10, u16::MAX]);
    }

    #[test]
    fn a_message_of_another_account_has_the_place_it_had_there() {
        let headers = wire::headers::Builder::new()
            .add(
                wire::headers::REQUEST_INFO,
                r#"{"acc":"A","reply":"p.id.5.fail.1.0.$FI"}"#,
            )
            .build();
        let place = |reply: &'static str| subject_of_place(&Bytes::from(reply), &headers);
        let expected = Some(Bytes::from_static(b"p.id.5.fail.1.0.$FI"));
        assert_eq!(place("_R_.x"), expected);
        assert_eq!(place("inbox"), None);
        assert_eq!(subject_of_place(&Bytes::from_static(b"_R_.x"), b""), None);
    }

    #[test]
    fn a_place_that_cannot_be_is_none() {
        for reply in [
            "$FI",
            ".$FI",
            "p.$FI",
            "5.fail.1.0.$FI",
            "id.5.fail.1.0.$FI",
            "p.id.5.some.1.0.$FI",
            "p.id.5.fail.1.5.$FI",
            "p.id.5.fail.1.x.$FI",
            "p.id.5.fail.2.0.$FI",
            "p.id.5.fail.1.1.$FI",
            "p.id.5.fail.1.3.$FI",
            "p.id.5.fail.0.4.$FI",
            "p.id.5.fail.+1.0.$FI",
            "p.id.5.fail.18446744073709551615.1.$FI",
        ] {
            assert_eq!(Place::parse(reply.as_bytes()), None, "{reply}");
        }
        assert!(is_fast(b"p.$FI") && !is_fast(b".$FI") && !is_fast(b"p.$FI.x"));
    }
}
