//! What the servers of one cluster say to each other: parsing here, writing in [`encode`].
//!
//! A route may be dedicated to one account. The account is then not written on the line, and
//! [`Limits::dedicated`] tells the parser so.
//!
//! Routes may be compressed: [`compression`] says whether and how much, [`block`] how it looks. Leafnode
//! links use the stream format of [`s2`].

pub mod block;
pub mod compression;
pub mod encode;
pub mod s2;

use smart_default::SmartDefault;

use crate::field::splits_into_fields;
use crate::lexer::{self, Args, Gap, Step, Word, word};
use crate::{Error, Field};

/// How much longer than a client's the control lines of a route may be.
pub const CONTROL_LINE_FACTOR: usize = 16;

/// Longest argument part of a control line that a server accepts from another.
const CONTROL_LINE_MAX: usize = crate::client::MAX_CONTROL_LINE_DEFAULT * CONTROL_LINE_FACTOR;
/// How much of that is left for account, subject, reply and queue groups, beside sizes and separators.
pub const FIELDS_BYTES_MAX: usize = CONTROL_LINE_MAX - 64;

/// What the other server may send.
#[derive(Clone, Debug, SmartDefault)]
pub struct Limits {
    /// Longest argument part of a control line in bytes: the server option times
    /// [`CONTROL_LINE_FACTOR`].
    #[default(CONTROL_LINE_MAX)]
    pub max_control_line: usize,
    /// Largest headers plus payload in bytes.
    // Sizes have at most nine digits, so this refuses none: the limit that counts is the
    // publishing client's, whose server already applied it.
    #[default(999_999_999)]
    pub max_payload: usize,
    /// Whether this route carries one account only, which is then absent from the lines.
    pub dedicated: bool,
}

/// The outcome of [`parse`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Parsed<'a> {
    /// One operation, and how many bytes of the buffer it took.
    Complete { op: Op<'a>, consumed: usize },
    /// The operation is not complete before the buffer holds at least `needed` bytes.
    Incomplete { needed: usize },
}

/// One operation of another server. Borrows from the read buffer. `account` is `None` on a
/// dedicated route.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Op<'a> {
    Connect(&'a [u8]),
    Info(&'a [u8]),
    Ping,
    Pong,
    Ok,
    Err(&'a [u8]),
    /// `RS+`, or `LS+` when there is an origin.
    Sub(Interest<'a>),
    /// `RS-`, or `LS-` when there is an origin. The weight of a queue is not on the line.
    Unsub(Interest<'a>),
    /// `RP+`, or `LP+` when there is an origin: the queue behind an interest is full, so its publishers should wait. It is
    /// written like [`Op::Unsub`], and sent only to servers with a [`weir_link`](crate::ServerInfo::weir_link) of 2 or more.
    Pause(Interest<'a>),
    /// `RP-` or `LP-`: the end of a pause.
    Resume(Interest<'a>),
    /// `RMSG`, `HMSG`, or `LMSG` when there is an origin.
    Msg(Message<'a>),
    /// A message or interest with an argument that is no [`Field`]. Older servers forward those from their clients,
    /// so it is skipped, and the route stays open.
    Invalid,
    /// `A+` and `A-`, which only gateways act upon.
    AccountSub(&'a [u8]),
    AccountUnsub(&'a [u8]),
}

/// Interest of another server in a subject.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Interest<'a> {
    /// The cluster of the leaf node that is interested; `_` when it has none.
    pub origin: Option<Field<'a>>,
    pub account: Option<Field<'a>>,
    pub subject: Field<'a>,
    pub queue: Option<Queue<'a>>,
}

/// A queue group, with the number of its members at the other server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Queue<'a> {
    pub name: Field<'a>,
    pub weight: u32,
}

/// A message from another server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Message<'a> {
    /// The cluster of the leaf node that published.
    pub origin: Option<Field<'a>>,
    pub account: Option<Field<'a>>,
    pub subject: Field<'a>,
    pub reply: Option<Field<'a>>,
    /// The queue groups that the sender chose this server for.
    pub queues: Queues<'a>,
    /// How many bytes of [`Message::message`] are the header block.
    pub header_len: usize,
    /// Header block and payload.
    pub message: &'a [u8],
}

impl<'a> Message<'a> {
    /// The header block, empty without headers.
    pub fn headers(&self) -> &'a [u8] {
        self.message.get(..self.header_len).unwrap_or_default()
    }

    /// The message without its header block.
    pub fn payload(&self) -> &'a [u8] {
        self.message.get(self.header_len..).unwrap_or_default()
    }
}

/// Names of queue groups, still on the line. Iterates without allocating.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Queues<'a> {
    text: &'a [u8],
    count: usize,
}

impl<'a> Queues<'a> {
    pub fn len(&self) -> usize {
        self.count
    }

    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    pub fn iter(&self) -> impl Iterator<Item = Field<'a>> + 'a {
        Args(self.text).take(self.count).map(Field::lexed)
    }
}

#[derive(Clone, Copy)]
pub(crate) enum Verb {
    RMsg,
    HMsg,
    LMsg,
    RSub,
    RUnsub,
    LSub,
    LUnsub,
    Pause(Origin),
    Resume(Origin),
    Ping,
    Pong,
    Info,
    Connect,
    Ok,
    Err,
    AccountSub,
    AccountUnsub,
}

const WORDS: [Word<Verb>; 19] = [
    word(b"RMSG", Verb::RMsg, Gap::Required),
    word(b"HMSG", Verb::HMsg, Gap::Required),
    word(b"LMSG", Verb::LMsg, Gap::Required),
    word(b"RS+", Verb::RSub, Gap::Required),
    word(b"RS-", Verb::RUnsub, Gap::Required),
    word(b"LS+", Verb::LSub, Gap::Required),
    word(b"LS-", Verb::LUnsub, Gap::Required),
    word(b"PING", Verb::Ping, Gap::Ignored),
    word(b"PONG", Verb::Pong, Gap::Ignored),
    word(b"INFO", Verb::Info, Gap::Optional),
    word(b"CONNECT", Verb::Connect, Gap::Optional),
    word(b"+OK", Verb::Ok, Gap::Ignored),
    word(b"-ERR", Verb::Err, Gap::Required),
    word(b"A+", Verb::AccountSub, Gap::Required),
    word(b"A-", Verb::AccountUnsub, Gap::Required),
    word(b"RP+", Verb::Pause(Origin::Absent), Gap::Required),
    word(b"RP-", Verb::Resume(Origin::Absent), Gap::Required),
    word(b"LP+", Verb::Pause(Origin::Present), Gap::Required),
    word(b"LP-", Verb::Resume(Origin::Present), Gap::Required),
];

/// Parses the first operation of `buf`. Copies nothing and allocates nothing. An error ends the
/// route.
#[inline]
pub fn parse<'a>(buf: &'a [u8], limits: &Limits) -> Result<Parsed<'a>, Error> {
    match plain_message(buf, *b"RMSG", limits) {
        Some(parsed) => Ok(parsed),
        None => parse_words(buf, &WORDS, limits),
    }
}

/// Reads a complete `verb` or `HMSG` without queue groups in one pass. `None` for whatever else [`parse_words`] may
/// understand or refuse.
#[inline]
pub(crate) fn plain_message<'a>(
    buf: &'a [u8],
    verb: [u8; 4],
    limits: &Limits,
) -> Option<Parsed<'a>> {
    let (typed, mut rest) = buf.split_first_chunk()?;
    let with_headers = typed == b"HMSG";
    if *typed != verb && !with_headers {
        return None;
    }
    let next = |rest: &mut &'a [u8]| {
        let (field, after) = lexer::field(rest)?;
        *rest = after;
        Some(field)
    };
    let account = match limits.dedicated {
        true => None,
        false => Some(next(&mut rest)?),
    };
    let (subject, first) = (next(&mut rest)?, next(&mut rest)?);
    let second = if with_headers {
        next(&mut rest)?
    } else {
        first
    };
    let (reply, header_len, total) = match rest.starts_with(lexer::CRLF) {
        true => (None, first, second),
        false => (Some(first), second, next(&mut rest)?),
    };
    let header_len = if with_headers {
        lexer::size(header_len)?
    } else {
        0
    };
    let total = lexer::size(total).filter(|it| (header_len..=limits.max_payload).contains(it))?;
    if buf.len() - rest.len() > limits.max_control_line {
        return None;
    }
    let (message, rest) = rest.strip_prefix(lexer::CRLF)?.split_at_checked(total)?;
    Some(Parsed::Complete {
        consumed: buf.len() - rest.strip_prefix(lexer::CRLF)?.len(),
        op: Op::Msg(Message {
            origin: None,
            account: account.map(Field::lexed),
            subject: Field::lexed(subject),
            reply: reply.map(Field::lexed),
            queues: Queues::default(),
            header_len,
            message,
        }),
    })
}

/// On a leafnode link, `LMSG`, `LS+` and `LS-` are what the `R` verbs are on a dedicated route. nats-server also
/// accepts those.
pub(crate) const LEAF_WORDS: [Word<Verb>; 15] = [
    word(b"LMSG", Verb::RMsg, Gap::Required),
    word(b"HMSG", Verb::HMsg, Gap::Required),
    word(b"LS+", Verb::RSub, Gap::Required),
    word(b"LS-", Verb::RUnsub, Gap::Required),
    word(b"PING", Verb::Ping, Gap::Ignored),
    word(b"PONG", Verb::Pong, Gap::Ignored),
    word(b"INFO", Verb::Info, Gap::Optional),
    word(b"CONNECT", Verb::Connect, Gap::Optional),
    word(b"+OK", Verb::Ok, Gap::Ignored),
    word(b"-ERR", Verb::Err, Gap::Required),
    word(b"RMSG", Verb::RMsg, Gap::Required),
    word(b"RS+", Verb::RSub, Gap::Required),
    word(b"RS-", Verb::RUnsub, Gap::Required),
    word(b"RP+", Verb::Pause(Origin::Absent), Gap::Required),
    word(b"RP-", Verb::Resume(Origin::Absent), Gap::Required),
];

pub(crate) fn parse_words<'a>(
    buf: &'a [u8],
    words: &[Word<Verb>],
    limits: &Limits,
) -> Result<Parsed<'a>, Error> {
    let line = match lexer::line(buf, words, limits.max_control_line)? {
        Step::Ready(line) => line,
        Step::Incomplete { needed } => return Ok(Parsed::Incomplete { needed }),
    };
    let op = match line.verb {
        Verb::RMsg | Verb::HMsg | Verb::LMsg => return message(buf, line, limits),
        Verb::RSub
        | Verb::RUnsub
        | Verb::LSub
        | Verb::LUnsub
        | Verb::Pause(_)
        | Verb::Resume(_)
            if !splits_into_fields(line.args) =>
        {
            Op::Invalid
        }
        Verb::RSub => Op::Sub(interest(line.args, Form::Sub, Origin::Absent, limits)?),
        Verb::RUnsub => Op::Unsub(interest(line.args, Form::Unsub, Origin::Absent, limits)?),
        Verb::LSub => Op::Sub(interest(line.args, Form::Sub, Origin::Present, limits)?),
        Verb::LUnsub => Op::Unsub(interest(line.args, Form::Unsub, Origin::Present, limits)?),
        Verb::Pause(origin) => Op::Pause(interest(line.args, Form::Unsub, origin, limits)?),
        Verb::Resume(origin) => Op::Resume(interest(line.args, Form::Unsub, origin, limits)?),
        Verb::Ping => Op::Ping,
        Verb::Pong => Op::Pong,
        Verb::Info => Op::Info(line.args),
        Verb::Connect => Op::Connect(line.args),
        Verb::Ok => Op::Ok,
        Verb::Err => Op::Err(line.args),
        Verb::AccountSub => Op::AccountSub(line.args),
        Verb::AccountUnsub => Op::AccountUnsub(line.args),
    };
    Ok(Parsed::Complete {
        op,
        consumed: line.len,
    })
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Form {
    Sub,
    Unsub,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    Absent,
    Present,
}

fn interest<'a>(
    args: &'a [u8],
    form: Form,
    origin: Origin,
    limits: &Limits,
) -> Result<Interest<'a>, Error> {
    let malformed = Error::Malformed {
        verb: if form == Form::Sub { "RS+" } else { "RS-" },
    };
    let mut args = Args(args);
    let head = head(&mut args, origin, limits).ok_or(malformed.clone())?;
    let queue = match (args.next().map(Field::lexed), form) {
        (None, _) => None,
        (Some(name), Form::Unsub) => Some(Queue { name, weight: 0 }),
        (Some(name), Form::Sub) => {
            let weight = args.next().and_then(lexer::size).ok_or(malformed.clone())?;
            Some(Queue {
                name,
                weight: u32::try_from(weight).unwrap_or(u32::MAX),
            })
        }
    };
    if args.next().is_some() {
        return Err(malformed);
    }
    Ok(Interest {
        origin: head.origin.map(Field::lexed),
        account: head.account.map(Field::lexed),
        subject: Field::lexed(head.subject),
        queue,
    })
}

struct Head<'a> {
    origin: Option<&'a [u8]>,
    account: Option<&'a [u8]>,
    subject: &'a [u8],
}

fn head<'a>(args: &mut Args<'a>, origin: Origin, limits: &Limits) -> Option<Head<'a>> {
    let origin = match origin {
        Origin::Present => Some(args.next()?),
        Origin::Absent => None,
    };
    let account = if limits.dedicated {
        None
    } else {
        Some(args.next()?)
    };
    Some(Head {
        origin,
        account,
        subject: args.next()?,
    })
}

fn message<'a>(
    buf: &'a [u8],
    line: lexer::Line<'a, Verb>,
    limits: &Limits,
) -> Result<Parsed<'a>, Error> {
    let (malformed, origin, with_headers) = match line.verb {
        Verb::HMsg => (Error::Malformed { verb: "HMSG" }, Origin::Absent, true),
        Verb::LMsg => (Error::Malformed { verb: "LMSG" }, Origin::Present, true),
        _ => (Error::Malformed { verb: "RMSG" }, Origin::Absent, false),
    };
    let mut args = Args(line.args);
    let Some(head) = head(&mut args, origin, limits) else {
        return Err(malformed);
    };
    let Some(tail) = tail(args, with_headers) else {
        return Err(malformed);
    };
    if tail.total > limits.max_payload {
        return Err(Error::MaxPayload);
    }
    match lexer::payload(buf, line.len, tail.total)? {
        Step::Incomplete { needed } => Ok(Parsed::Incomplete { needed }),
        Step::Ready((_, consumed)) if !splits_into_fields(line.args) => Ok(Parsed::Complete {
            op: Op::Invalid,
            consumed,
        }),
        Step::Ready((message, consumed)) => {
            let message = Message {
                origin: head.origin.map(Field::lexed),
                account: head.account.map(Field::lexed),
                subject: Field::lexed(head.subject),
                reply: tail.reply.map(Field::lexed),
                queues: tail.queues,
                header_len: tail.header_len,
                message,
            };
            Ok(Parsed::Complete {
                op: Op::Msg(message),
                consumed,
            })
        }
    }
}

/// What follows the subject: `[reply] sizes`, or `+ reply queues… sizes`, or `| queues… sizes`.
struct Tail<'a> {
    reply: Option<&'a [u8]>,
    queues: Queues<'a>,
    header_len: usize,
    total: usize,
}

fn tail<'a>(mut args: Args<'a>, with_headers: bool) -> Option<Tail<'a>> {
    let sizes = if with_headers { 2 } else { 1 };
    let fields = args.count();
    let mut reply = None;
    let mut queues = Queues::default();
    match fields.checked_sub(sizes)? {
        0 => {}
        1 => reply = Some(args.next()?),
        _ => {
            match args.next()? {
                b"+" => reply = Some(args.next()?),
                b"|" => {}
                _ => return None,
            }
            queues = Queues {
                text: args.0,
                count: args.count().checked_sub(sizes)?,
            };
            args.by_ref().take(queues.count).for_each(drop);
        }
    }
    let header_len = if with_headers {
        lexer::size(args.next()?)?
    } else {
        0
    };
    let total = lexer::size(args.next()?)?;
    if header_len > total {
        return None;
    }
    Some(Tail {
        reply,
        queues,
        header_len,
        total,
    })
}

#[cfg(test)]
mod tests;
