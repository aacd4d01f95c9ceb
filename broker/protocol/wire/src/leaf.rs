//! The leafnode protocol: that of a [`crate::route`] dedicated to one account, with verbs of its own.

use crate::encode::number;
use crate::lexer::CRLF;
use crate::route::encode::{Address, msg_arguments, word};
use crate::route::{self, Interest, Limits, Parsed};
use crate::{Error, Field};

/// Parses the first operation of `buf`. Nothing in it has an account or an origin.
#[inline]
pub fn parse(buf: &[u8], max_control_line: usize, max_payload: usize) -> Result<Parsed<'_>, Error> {
    let limits = Limits {
        max_control_line,
        max_payload,
        dedicated: true,
    };
    match route::plain_message(buf, *b"LMSG", &limits) {
        Some(parsed) => Ok(parsed),
        None => route::parse_words(buf, &route::LEAF_WORDS, &limits),
    }
}

/// `LS+`.
pub fn sub(out: &mut Vec<u8>, interest: &Interest<'_>) {
    out.extend_from_slice(b"LS+");
    word(out, interest.subject);
    if let Some(queue) = interest.queue {
        word(out, queue.name);
        out.push(b' ');
        number(out, u64::from(queue.weight));
    }
    out.extend_from_slice(CRLF);
}

/// `LS-`.
pub fn unsub(out: &mut Vec<u8>, interest: &Interest<'_>) {
    out.extend_from_slice(b"LS-");
    word(out, interest.subject);
    if let Some(queue) = interest.queue {
        word(out, queue.name);
    }
    out.extend_from_slice(CRLF);
}

/// `LMSG`, or `HMSG` when there are headers.
#[inline]
pub fn msg<'a, Q>(out: &mut Vec<u8>, to: Address<'a, Q>, header_len: usize, message: &[u8])
where
    Q: IntoIterator<Item = Field<'a>>,
{
    msg_line(out, to, header_len, message.len());
    out.extend_from_slice(message);
    out.extend_from_slice(CRLF);
}

/// The control line of [`msg`] alone. The message of `total_len` bytes and a line end must follow.
#[inline]
pub fn msg_line<'a, Q>(out: &mut Vec<u8>, to: Address<'a, Q>, header_len: usize, total_len: usize)
where
    Q: IntoIterator<Item = Field<'a>>,
{
    out.extend_from_slice(if header_len == 0 { b"LMSG" } else { b"HMSG" });
    let to = Address {
        origin: None,
        account: None,
        ..to
    };
    msg_arguments(out, to, header_len, total_len);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::route::Op;

    #[test]
    fn what_is_parsed_is_written_the_same() {
        for line in [
            "LS+ a.*\r\n",
            "LS+ a q 3\r\n",
            "LS- a.*\r\n",
            "LS- a q\r\n",
            "RP+ a.*\r\n",
            "RP- a q\r\n",
            "LMSG a 2\r\nhi\r\n",
            "LMSG a reply 2\r\nhi\r\n",
            "LMSG a | q1 q2 2\r\nhi\r\n",
            "HMSG a + reply q 12 14\r\nNATS/1.0\r\n\r\nhi\r\n",
        ] {
            let Ok(Parsed::Complete { op, consumed }) = parse(line.as_bytes(), 100, 100) else {
                panic!("{line:?} is not understood");
            };
            let mut out = Vec::new();
            match op {
                Op::Sub(interest) => sub(&mut out, &interest),
                Op::Unsub(interest) => unsub(&mut out, &interest),
                Op::Pause(interest) => route::encode::pause(&mut out, &interest, true),
                Op::Resume(interest) => route::encode::pause(&mut out, &interest, false),
                Op::Msg(message) => {
                    let to = Address {
                        origin: message.origin,
                        account: message.account,
                        subject: message.subject,
                        reply: message.reply,
                        queues: message.queues.iter(),
                    };
                    msg(&mut out, to, message.header_len, message.message);
                }
                other => panic!("{other:?}"),
            }
            assert_eq!((consumed, out.as_slice()), (line.len(), line.as_bytes()));
        }
    }

    #[test]
    fn an_oversized_message_is_refused_by_its_control_line() {
        assert_eq!(parse(b"LMSG a 101\r\n", 100, 100), Err(Error::MaxPayload));
    }
}
