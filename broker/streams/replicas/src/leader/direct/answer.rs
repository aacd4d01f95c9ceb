//! Reads the replies to one direct get, piece by piece.

use bytes::Bytes;
use jetstream::StreamMachine;
use jetstream::api::stream::MsgGetRequest;
use jetstream::consumer::status;
use jetstream::read::{self, DirectGet, DirectReply, Position};
use messages::{Error, without_waiting};
use tokio::time::Instant;

use crate::bus::{Incoming, Outgoing};
use crate::leader::LocalStream;
use crate::leader::receiver::{Admission, Receiver, SMALL_REPLY_BYTES};
use crate::replica::Replica;
use crate::replica::archive::{self, ArchivedGet};
use crate::replica::repair::repair_if_corrupt;

/// The maximum bytes sent in response to one request.
const RESPONSE_BYTES_MAX: u64 = 64 * 1024 * 1024;
/// Bytes read under one lock. The client can begin with them while the next ones are read.
const PIECE_BYTES: usize = 64 * 1024;

const ARCHIVE_FAILED: &str = "500 Archived Message Unavailable";

/// What remains to do after one piece of a response.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Rest {
    Nothing,
    Readable,
    /// The next piece begins with this archived message.
    Archived(u64),
    /// The store failed to read the next piece. Holds the sequence if a message is corrupt.
    Unreadable(Option<u64>),
    /// The replica has failed or closed, or is installing a snapshot.
    Offline,
}

pub(super) struct Answer {
    reply: Bytes,
    request: MsgGetRequest,
    /// Present once the request is validated.
    get: Option<DirectGet>,
    /// Replies that are read and not sent.
    pub(super) piece: Vec<Outgoing>,
    piece_start: Option<Position>,
    /// Absent if the whole response is small.
    receiver: Option<Box<Receiver>>,
    /// The receiver has not admitted the piece.
    is_waiting: bool,
    has_sent: bool,
}

impl Answer {
    pub(super) const TOO_LARGE: &str = "413 Too Many Filters Or Tokens";

    /// Parses a direct get. The error is the status to send to the client.
    pub(super) fn parse(message: &Incoming<'_>) -> Result<Answer, &'static str> {
        const MALFORMED: &str = "408 Malformed Request";
        // The key is the part of the subject after `$JS.API.DIRECT.GET.<stream>`.
        let key = message.subject.splitn(6, |byte| *byte == b'.').nth(5);
        let key = std::str::from_utf8(key.unwrap_or_default()).map_err(|_| MALFORMED)?;
        if jetstream::api::demands_higher_level(message.headers) {
            return Err(status::REQUIRED_API_LEVEL);
        }
        if message.payload.is_empty() && key.is_empty() {
            return Err("408 Empty Request");
        }
        let request = read::parse_request(message.payload, key).map_err(|_| MALFORMED)?;
        jetstream::api::lists::check_get(&request).map_err(|_| Answer::TOO_LARGE)?;
        Ok(Answer {
            request,
            reply: Bytes::copy_from_slice(message.reply.unwrap_or_default()),
            get: None,
            piece: Vec::new(),
            piece_start: None,
            receiver: None,
            is_waiting: false,
            has_sent: false,
        })
    }

    fn is_batch(&self) -> bool {
        self.request.batch > 0 || !self.request.multi_last.is_empty()
    }

    /// Whether the lookup may visit many subjects.
    fn has_wildcards(&self) -> bool {
        let single = [&self.request.next_by_subj, &self.request.last_by_subj];
        let mut subjects = self.request.multi_last.iter().chain(single);
        subjects.any(|subject| subject.contains(['*', '>']))
    }

    /// Reads the reply to a cheap get of one message; false if it would wait for the stream's lock or the disk. It must be
    /// cheap, because the caller cannot yield between the gets that a connection sent together.
    pub(super) fn read_single(&mut self, replica: &Replica) -> bool {
        if self.is_batch() || self.has_wildcards() {
            return false;
        }
        let read = replica.try_serve(|machine| {
            let state = machine.store().state();
            let has_small_messages = state.bytes <= state.messages * PIECE_BYTES as u64;
            has_small_messages.then(|| without_waiting(|| self.read(replica, machine)).ok())?
        });
        read.flatten().is_some()
    }

    pub(super) async fn read_piece(&mut self, local: &LocalStream) -> Rest {
        let replica = &*local.replica;
        let mut attempt = || {
            // The files of a replica that has ended may be gone, which is not corruption.
            if replica.has_ended() {
                return Ok(Rest::Offline);
            }
            let is_long =
                self.get.is_none() && self.is_batch() && self.has_wildcards() && replica.is_large();
            let read = crate::blocking::run(is_long, || {
                replica.serve(|machine| self.read(replica, machine))
            });
            read.unwrap_or(Ok(Rest::Offline))
        };
        let mut read = without_waiting(&mut attempt);
        if matches!(read, Err(Error::Cold(_))) {
            drop(read);
            let _slot = local.gets.cold.acquire().await;
            read = replica.retry_cold(attempt).await;
        }
        match read {
            Ok(rest) => rest,
            Err(Error::Archived { seq }) => Rest::Archived(seq),
            Err(error) => {
                repair_if_corrupt(replica, &error);
                Rest::Unreadable(match error {
                    Error::Damaged { seq } => Some(seq),
                    _ => None,
                })
            }
        }
    }

    /// Reads the next piece. The next call continues where this one ended, even after an error.
    fn read(&mut self, replica: &Replica, machine: &StreamMachine) -> Result<Rest, Error> {
        let stored = machine.unexpired(|| replica.moment(machine));
        let stream = &machine.config().name;
        let outgoing = |message: DirectReply| Outgoing {
            headers: message.headers,
            ..Outgoing::new(self.reply.clone(), message.payload)
        };
        let get = match &mut self.get {
            Some(get) => get,
            None => match DirectGet::start(&stored, stream, &self.request, RESPONSE_BYTES_MAX)? {
                Ok(get) => self.get.insert(get),
                Err(refusal) => {
                    self.piece.push(outgoing(refusal));
                    return Ok(Rest::Nothing);
                }
            },
        };
        if self.piece.is_empty() {
            self.piece_start = Some(get.position());
        }
        let mut size_bytes = 0;
        while size_bytes < PIECE_BYTES || get.is_done() {
            let message = match get.next(&stored) {
                Ok(Some(message)) => outgoing(message),
                Ok(None) => return Ok(Rest::Nothing),
                Err(Error::Cold(_)) if !self.piece.is_empty() => break,
                Err(error) => return Err(error),
            };
            size_bytes += message.subject.len() + message.size();
            self.piece.push(message);
        }
        Ok(Rest::Readable)
    }

    /// The bytes of the piece.
    pub(super) fn size(&self) -> usize {
        self.piece.iter().map(Outgoing::size).sum()
    }

    /// Whether the piece may be sent now. If not, it may be dropped, to be read again.
    fn admit(&mut self, local: &LocalStream) -> bool {
        let bytes = self.size();
        let is_last = self.get.as_ref().is_none_or(DirectGet::is_done);
        if bytes == 0 || is_last && bytes <= SMALL_REPLY_BYTES {
            self.is_waiting = false;
            return true;
        }
        let find = || Box::new(local.receiver(&self.reply));
        let admission = self.receiver.get_or_insert_with(find).admit(bytes);
        if admission == Admission::Drop {
            self.piece = Vec::new();
            if let Some((get, position)) = self.get.as_mut().zip(self.piece_start) {
                get.rewind(position);
            }
        }
        self.is_waiting = admission != Admission::Send;
        !self.is_waiting
    }

    /// Sends the piece, unless it has to wait. Then [`Answer::finish`] continues.
    pub(super) fn try_send(&mut self, local: &LocalStream) -> bool {
        if !self.admit(local) {
            return false;
        }
        let replica = &*local.replica;
        let account = replica.memory_share().account();
        replica.env.bus.publish(account, &self.piece);
        self.has_sent |= !self.piece.is_empty();
        self.piece.clear();
        true
    }

    /// Sends the piece, if that is still to do, and all that follows, at the pace of the receiver.
    pub(super) async fn finish(
        mut self,
        local: &LocalStream,
        mut rest: Rest,
        mut archived: Option<ArchivedGet>,
    ) {
        let replica = &local.replica;
        let (account, stream) = replica.key();
        loop {
            if let Some(receiver) = self.receiver.as_mut().filter(|_| self.is_waiting) {
                receiver.wait().await;
                if replica.has_ended() {
                    self.piece.clear();
                }
                if self.piece.is_empty() {
                    rest = self.read_piece(local).await;
                }
            }
            let is_empty = self.piece.is_empty();
            if !self.try_send(local) {
                continue;
            }
            if let Some(get) = archived.as_mut().filter(|_| !is_empty) {
                get.extend();
            }
            match rest {
                Rest::Unreadable(_) | Rest::Offline if !self.has_sent => {
                    let refusal = super::refusal(&self.reply, super::UNAVAILABLE);
                    return replica.env.bus.publish(&account, &[refusal]);
                }
                Rest::Nothing | Rest::Unreadable(_) | Rest::Offline => return,
                Rest::Readable => task_cpu::yield_now().await,
                Rest::Archived(seq) => {
                    let get =
                        archived.get_or_insert_with(|| ArchivedGet::new(replica, Instant::now()));
                    let fetched = if self.is_batch() {
                        archive::request(replica, seq);
                        get.fetch_segment(replica, seq).await
                    } else {
                        get.fetch(replica, seq).await
                    };
                    if let Err(error) = fetched {
                        tracing::warn!(account, stream, seq, %error, "direct get failed: cannot fetch message from the archive");
                        let refusal = super::refusal(&self.reply, ARCHIVE_FAILED);
                        replica.env.bus.publish(&account, &[refusal]);
                        return;
                    }
                }
            }
            rest = self.read_piece(local).await;
        }
    }
}
