//! Direct gets, which return stored messages without a JSON response around them.

use std::fmt::Write;

use bytes::{Bytes, BytesMut};
use messages::{Filters, StoredMessage};
use wire::headers::Builder;

use super::{Unexpired, filter};
use crate::api::stream::MsgGetRequest;
use crate::timestamp::Timestamp;

/// Most subjects that a `multi_last` request may match.
pub const MULTI_LAST_MAX: usize = 1024;
/// The size of the headers added to a message, without the names of its stream and its subject.
const HEADERS_BYTES: usize = 208;
/// The header blocks of a batch share allocations of this size.
const HEADER_BLOCKS_BYTES: usize = 4096;

/// The body of a direct get is not JSON; the client gets `408 Malformed Request`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Malformed;

/// One message to send to the reply subject of a direct get.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DirectReply {
    /// The header block; empty to send none.
    pub headers: Bytes,
    pub payload: Bytes,
}

/// Reads the body of a direct get. Unlike other requests it may have unknown fields. `subject` is
/// the last part of `DIRECT.GET.<stream>.<subject>`, empty without one.
pub fn parse_request(body: &[u8], subject: &str) -> Result<MsgGetRequest, Malformed> {
    let mut request = match body {
        b"" => MsgGetRequest::default(),
        _ => crate::json::pass_over(body).map_err(|_| Malformed)?,
    };
    if !subject.is_empty() {
        request.last_by_subj = subject.to_owned();
    }
    Ok(request)
}

/// The state of one direct get, between its replies.
///
/// It does not borrow the store: the engine may send one reply, let others use the stream, and
/// come back. Call [`next`](DirectGet::next) until it gives `None`.
#[derive(Debug)]
pub struct DirectGet {
    stream: String,
    source: Source,
    no_headers: bool,
    /// Whether this is a batch request. Each reply then has the number of remaining messages, and an end-of-batch
    /// status follows.
    batch: bool,
    at: Position,
    up_to_seq: Option<u64>,
    /// The last reply's timestamp and its text form. It is cached because messages that were stored together share a
    /// timestamp.
    time: (Option<i64>, String),
    /// A batch's header blocks are built in `scratch`, and then copied into the shared allocation `blocks`.
    scratch: Vec<u8>,
    blocks: BytesMut,
}

/// How far a direct get has come.
#[derive(Clone, Copy, Debug, Default)]
pub struct Position {
    /// No message below this sequence remains to be sent.
    from_seq: u64,
    remaining_messages: u64,
    remaining_bytes: u64,
    num_pending: u64,
    last_seq: u64,
    sent: u64,
    done: bool,
}

#[derive(Debug)]
enum Source {
    /// Exactly the message with this sequence.
    Exact(u64),
    /// The newest message of a subject.
    Last(String),
    /// The matching messages.
    Next(Filters),
    /// The sequences that a `multi_last` request selected, ascending.
    Chosen(Vec<u64>),
}

impl DirectGet {
    /// Validates a request and starts the direct get. `max_bytes` is the most the server sends for one request.
    ///
    /// # Errors
    /// The outer error is the store's. The inner one is the only reply to send.
    pub fn start(
        stored: &Unexpired<'_>,
        stream: &str,
        request: &MsgGetRequest,
        max_bytes: u64,
    ) -> Result<Result<DirectGet, DirectReply>, messages::Error> {
        if let Some(reason) = contradiction(request) {
            return Ok(Err(status(408, reason)));
        }
        let limit = u64::try_from(request.max_bytes).ok().filter(|it| *it > 0);
        let batch = u64::try_from(request.batch).unwrap_or(0);
        let mut get = DirectGet {
            stream: stream.to_owned(),
            source: Source::Last(request.last_by_subj.clone()),
            no_headers: request.no_hdr,
            batch: batch > 0,
            at: Position {
                remaining_messages: batch.max(1),
                remaining_bytes: limit.map_or(max_bytes, |limit| limit.min(max_bytes)),
                ..Position::default()
            },
            up_to_seq: None,
            time: (None, String::new()),
            scratch: Vec::new(),
            blocks: BytesMut::new(),
        };
        if !request.multi_last.is_empty() {
            return get.choose(stored, request);
        }
        if request.last_by_subj.is_empty() {
            get.source = get.first(stored, request)?;
        }
        Ok(Ok(get))
    }

    /// The next reply; `None` when all has been sent.
    pub fn next(&mut self, stored: &Unexpired<'_>) -> Result<Option<DirectReply>, messages::Error> {
        if self.at.done {
            return Ok(None);
        }
        if self.at.remaining_messages == 0 || self.at.remaining_bytes == 0 {
            return Ok(self.end());
        }
        match self.message(stored)? {
            Some(message) => Ok(Some(self.reply(message))),
            None if self.at.sent == 0 => {
                self.at.done = true;
                Ok(Some(status(404, "Message Not Found")))
            }
            None => Ok(self.end()),
        }
    }

    /// Whether the last reply has been returned.
    pub fn is_done(&self) -> bool {
        self.at.done
    }

    pub fn position(&self) -> Position {
        self.at
    }

    /// Returns to an earlier position, because the replies since then were not sent.
    pub fn rewind(&mut self, position: Position) {
        self.at = position;
    }

    fn first(
        &mut self,
        stored: &Unexpired<'_>,
        request: &MsgGetRequest,
    ) -> Result<Source, messages::Error> {
        let from_seq = match request.start_time {
            Some(time) => stored.seq_at_time(time.0)?,
            None => request.seq,
        };
        let is_by_seq = request.next_by_subj.is_empty() && request.start_time.is_none();
        if is_by_seq && !self.batch {
            return Ok(Source::Exact(from_seq));
        }
        let filters = filter(&request.next_by_subj);
        if self.batch {
            self.at.num_pending = stored.count(&filters, from_seq)?;
        }
        self.at.from_seq = from_seq;
        Ok(Source::Next(filters))
    }

    fn choose(
        mut self,
        stored: &Unexpired<'_>,
        request: &MsgGetRequest,
    ) -> Result<Result<DirectGet, DirectReply>, messages::Error> {
        let last_seq = stored.last_seq();
        let up_to_seq = match request.up_to_time {
            Some(time) => stored.seq_at_time(time.0)?.saturating_sub(1),
            None if request.up_to_seq > 0 => request.up_to_seq,
            None => last_seq,
        };
        let subjects = request.multi_last.iter();
        let filters = Filters::new(subjects.map(|text| Bytes::copy_from_slice(text.as_bytes())));
        let Some(mut chosen) = stored.last_per_subject(&filters, up_to_seq, MULTI_LAST_MAX)? else {
            return Ok(Err(status(413, "Too Many Results")));
        };
        chosen.retain(|seq| *seq >= request.seq);
        if chosen.is_empty() {
            return Ok(Err(status(404, "No Results")));
        }
        if !self.batch {
            self.at.remaining_messages = u64::MAX;
        }
        self.batch = true;
        self.no_headers = false;
        self.at.num_pending = chosen.len() as u64;
        self.up_to_seq = Some(up_to_seq);
        self.source = Source::Chosen(chosen);
        Ok(Ok(self))
    }

    fn message(
        &mut self,
        stored: &Unexpired<'_>,
    ) -> Result<Option<StoredMessage>, messages::Error> {
        match &self.source {
            Source::Exact(seq) => stored.get(*seq),
            Source::Last(subject) => stored.last(subject),
            Source::Next(filters) => {
                // Read before advancing, so that the next call retries a failed read.
                let message = stored.first(filters, self.at.from_seq)?;
                match &message {
                    Some(message) => self.at.from_seq = message.seq + 1,
                    None => self.at.num_pending = 0,
                }
                Ok(message)
            }
            // A selected message may have been removed since. Skip it and continue with the next.
            Source::Chosen(chosen) => {
                let next = chosen.partition_point(|seq| *seq < self.at.from_seq);
                for seq in &chosen[next..] {
                    let message = stored.get(*seq)?;
                    self.at.from_seq = seq + 1;
                    if message.is_some() {
                        return Ok(message);
                    }
                    self.at.num_pending = self.at.num_pending.saturating_sub(1);
                }
                Ok(None)
            }
        }
    }

    fn reply(&mut self, message: StoredMessage) -> DirectReply {
        self.at.num_pending = self.at.num_pending.saturating_sub(1);
        let size = message.subject.len() + message.headers.len() + message.payload.len();
        self.at.remaining_bytes = self.at.remaining_bytes.saturating_sub(size as u64);
        self.at.remaining_messages -= 1;
        self.at.sent += 1;
        let headers = if self.no_headers {
            Bytes::new()
        } else {
            self.headers(&message)
        };
        self.at.last_seq = message.seq;
        if !self.batch {
            self.at.done = true;
        }
        DirectReply {
            headers,
            payload: message.payload,
        }
    }

    fn headers(&mut self, message: &StoredMessage) -> Bytes {
        let (time_ns, time) = &mut self.time;
        if time_ns.replace(message.time_ns) != Some(message.time_ns) {
            time.clear();
            write!(time, "{}", Timestamp(message.time_ns)).ok();
        }
        let added_bytes = HEADERS_BYTES + self.stream.len() + message.subject.len();
        self.scratch.reserve(message.headers.len() + added_bytes);
        let headers = Builder::extending_in(std::mem::take(&mut self.scratch), &message.headers)
            .add("Nats-Stream", &self.stream)
            .add("Nats-Subject", wire::Escaped::new(&message.subject))
            .add_number("Nats-Sequence", message.seq)
            .add("Nats-Time-Stamp", time);
        if !self.batch {
            return headers.build().into();
        }
        self.scratch = self.add_progress(headers).build();
        if self.blocks.capacity() < self.scratch.len() {
            self.blocks = BytesMut::with_capacity(HEADER_BLOCKS_BYTES);
        }
        self.blocks.extend_from_slice(&self.scratch);
        self.blocks.split().freeze()
    }

    fn add_progress(&self, headers: Builder) -> Builder {
        headers
            .add_number("Nats-Num-Pending", self.at.num_pending)
            .add_number("Nats-Last-Sequence", self.at.last_seq)
    }

    /// The reply that ends a batch.
    fn end(&mut self) -> Option<DirectReply> {
        self.at.done = true;
        if !self.batch {
            return None;
        }
        let mut headers = self.add_progress(Builder::with_status(204, "EOB"));
        if let Some(seq) = self.up_to_seq {
            headers = headers.add_number("Nats-UpTo-Sequence", seq);
        }
        Some(DirectReply {
            headers: headers.build().into(),
            payload: Bytes::new(),
        })
    }
}

/// A reply that is only a status.
fn status(code: u16, description: &str) -> DirectReply {
    let headers = Builder::with_status(code, description).build().into();
    DirectReply {
        headers,
        payload: Bytes::new(),
    }
}

impl Malformed {
    /// The reply for the client.
    pub fn reply(self) -> DirectReply {
        status(408, "Malformed Request")
    }
}

fn contradiction(request: &MsgGetRequest) -> Option<&'static str> {
    let by_seq = request.seq > 0;
    let by_last = !request.last_by_subj.is_empty();
    let by_next = !request.next_by_subj.is_empty();
    let by_time = request.start_time.is_some();
    let multi = !request.multi_last.is_empty();
    if !by_seq && !by_last && !by_next && !by_time && !multi {
        return Some("Empty Request");
    }
    let bad = (by_last && (by_seq || by_next || by_time || multi || request.batch > 0))
        || (by_seq && by_time)
        || (by_next && multi)
        || (request.up_to_seq > 0 && request.up_to_time.is_some());
    bad.then_some("Bad Request")
}
