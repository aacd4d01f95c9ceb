//! How a message is written to a route, with the two things that the protocol has no field for: the subject that a
//! consumer's delivery was stored under, and how often a message was passed on for a queue group.

use std::sync::LazyLock;

use wire::{
    Field,
    route::{FIELDS_BYTES_MAX, encode},
};

use crate::{
    deliver::{Message, PASSES_MAX},
    rate::Rate,
    reserved,
};

/// Separates an ack subject from the stored subject in the reply field.
const SHOWN_MARK: u8 = 0x01;
/// Dots in an ack subject up to the end of the stream's and the consumer's name, which may contain the mark. Only
/// numbers follow.
const DOTS_THROUGH_NAMES: usize = 4;

const WARNINGS_PER_SECOND: u64 = 1;
static WARNINGS: LazyLock<Rate> = LazyLock::new(Rate::new);

/// Splits the reply field into reply subject and shown subject. Only an ack subject is followed by one: clients cannot
/// use those as reply subjects, so what they write is never split.
pub(super) fn split_shown(field: Field<'_>) -> (Option<Field<'_>>, Option<Field<'_>>) {
    let text = field.as_bytes();
    let mark =
        names_end(text).and_then(|end| Some(end + memchr::memchr(SHOWN_MARK, &text[end..])?));
    match mark {
        None => (Some(field), None),
        Some(at) => (Field::new(&text[..at]), Field::new(&text[at + 1..])),
    }
}

/// Where the names in an ack subject end; `None` for any other reply subject.
fn names_end(reply: &[u8]) -> Option<usize> {
    if !reply.starts_with(reserved::ACK) {
        return None;
    }
    memchr::memchr_iter(b'.', reply).nth(DOTS_THROUGH_NAMES - 1)
}

/// Reads how often a message has been passed on from what [`encode_message`] wrote as its origin: there are no leaf nodes
/// that it could name.
pub(super) fn passes(origin: Option<Field<'_>>) -> u8 {
    match origin.as_deref() {
        None => 0,
        Some([digit]) => digit.wrapping_sub(b'0').clamp(1, PASSES_MAX),
        Some(_) => PASSES_MAX,
    }
}

/// Writes a message for another server, which serves `queues` for it. A message that is passed on, see
/// [`crate::deliver::deliver_routed`], is for nobody else there.
///
/// A line that the other server refuses would close a route that all accounts share. So queue groups that do not fit one
/// line follow in further ones, and a message whose subjects alone are too long is dropped.
pub(crate) fn encode_message(
    out: &mut Vec<u8>,
    message: &Message<'_>,
    mut queues: &[&[u8]],
    mut passes: u8,
) {
    let with_shown;
    let reply = match (message.reply, message.shown) {
        (Some(ack), Some(shown)) if ack.starts_with(reserved::ACK) => {
            with_shown = [&*ack, &*shown].join(&SHOWN_MARK);
            Field::new(&with_shown)
        }
        (reply, _) => reply,
    };
    let name = message.account.name();
    let fixed_bytes = name.len() + message.subject.len() + reply.map_or(0, |reply| reply.len());
    let (Some(account), Some(spare_bytes)) = (
        Field::new(name.as_bytes()),
        FIELDS_BYTES_MAX.checked_sub(fixed_bytes),
    ) else {
        return warn_unroutable(name, "message");
    };
    loop {
        let (now, later) = queues.split_at(fitting(queues, spare_bytes));
        let origin = [b'0' + passes];
        let to = encode::Address {
            origin: Field::new(&origin).filter(|_| passes > 0),
            account: Some(account),
            subject: message.subject,
            reply,
            queues: now.iter().copied().filter_map(Field::new),
        };
        encode::msg(out, to, message.header_len, message.body);
        queues = match later {
            [_too_long, rest @ ..] if now.is_empty() => {
                warn_unroutable(name, "message");
                rest
            }
            later => later,
        };
        if queues.is_empty() {
            return;
        }
        passes = passes.max(1);
    }
}

/// How many of the first queue groups fit, each with its separator.
fn fitting(queues: &[&[u8]], spare_bytes: usize) -> usize {
    let mut bytes = 0;
    let fits = |queue: &&&[u8]| {
        bytes += queue.len() + 1;
        bytes <= spare_bytes
    };
    queues.iter().take_while(fits).count()
}

#[cold]
pub(super) fn warn_unroutable(account: &str, what: &str) {
    if WARNINGS.allows(WARNINGS_PER_SECOND) {
        tracing::warn!(
            account,
            "{what} not sent to other servers: its names contain whitespace or exceed {FIELDS_BYTES_MAX} bytes"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_mark_after_an_ack_subject_is_one() {
        for (text, reply, shown) in [
            ("inbox\x01other", "inbox\x01other", ""),
            ("\x01other", "\x01other", ""),
            ("a.b.c.d.e\x01other", "a.b.c.d.e\x01other", ""),
            ("$JS.ACK.S.C.1.2.3.4.5", "$JS.ACK.S.C.1.2.3.4.5", ""),
            (
                "$JS.ACK.S.C.1.2.3.4.5\x01a\x01b",
                "$JS.ACK.S.C.1.2.3.4.5",
                "a\x01b",
            ),
            (
                "$JS.ACK.S\x01.C\x01x.1.2.3.4.5\x01a",
                "$JS.ACK.S\x01.C\x01x.1.2.3.4.5",
                "a",
            ),
        ] {
            let [text, reply, shown] = [text, reply, shown].map(|text| Field::new(text.as_bytes()));
            assert_eq!(split_shown(text.unwrap()), (reply, shown));
        }
    }
}
