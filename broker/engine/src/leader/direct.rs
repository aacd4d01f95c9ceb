//! Direct gets: any replica of a stream answers them with plain messages.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use jetstream::api::stream::MsgGetRequest;
use jetstream::consumer::status;
use jetstream::read::{self, DirectGet, DirectReply};
use tokio::sync::OwnedSemaphorePermit;

use crate::bus::Outgoing;
use crate::leader::inbox::Request;
use crate::leader::pacing::Pacer;
use crate::replica::Replica;
use crate::replica::repair::repair_if_damaged;

/// Most bytes sent for one request.
const ANSWER_BYTES_MAX: u64 = 64 * 1024 * 1024;
/// Bytes read before they are sent. The client can begin with them while the next ones are read, and what else the
/// stream has to do does not wait for a long answer.
const PIECE_BYTES: usize = 32 * 1024;

const CONGESTION_PAUSE: Duration = Duration::from_millis(2);

/// Answers `DIRECT.GET.<stream>[.<subject>]`. What is short is added to `out`.
pub fn direct_get(replica: &Replica, request: &Request, out: &mut Vec<Outgoing>) {
    let Some(reply) = &request.reply else { return };
    let (_, stream) = replica.key();
    let Ok(subject) = std::str::from_utf8(&request.subject) else {
        return;
    };
    // The name may be that of the stream which this one mirrors.
    let wanted = subject
        .split_once("DIRECT.GET.")
        .and_then(|(_, name)| name.split_once('.'))
        .map_or("", |(_, wanted)| wanted);
    let refuse = |status| outgoing(reply, plain_status(status));
    if jetstream::api::demands_higher_level(&request.headers) {
        out.push(refuse(status::REQUIRED_API_LEVEL));
        return;
    }
    if request.payload.is_empty() && wanted.is_empty() {
        out.push(refuse("408 Empty Request"));
        return;
    }
    let Ok(wanted) = read::parse_request(&request.payload, wanted) else {
        out.push(refuse("408 Malformed Request"));
        return;
    };
    let is_long = (wanted.batch > 0 || !wanted.multi_last.is_empty()) && replica.is_large();
    let mut answer = Answer {
        reply: reply.clone(),
        stream,
        wanted,
        get: None,
    };
    let begin = out.len();
    let mut rest = crate::blocking::run(is_long, || answer.go_on(replica, out));
    if rest == Rest::Nothing {
        return;
    }
    if let Some((replica, place)) = replica.this().zip(replica.place_for_long_get()) {
        let piece = out.split_off(begin);
        tokio::spawn(finish(replica, answer, piece, rest, place));
        return;
    }
    // With too many under way this one is answered at once. If it had to wait for the archive, it is as if the rest had
    // been lost: clients ask again.
    while rest == Rest::Readable {
        rest = answer.go_on(replica, out);
    }
}

/// What is still to be sent after a piece of an answer.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Rest {
    Nothing,
    Readable,
    /// It begins with a message that is archived.
    Archived(u64),
}

/// A direct get that is being answered.
struct Answer {
    reply: Bytes,
    stream: String,
    wanted: MsgGetRequest,
    /// Once the request has been judged.
    get: Option<DirectGet>,
}

impl Answer {
    /// Adds the next piece to `out`.
    fn go_on(&mut self, replica: &Replica, out: &mut Vec<Outgoing>) -> Rest {
        match self.read(replica, out) {
            Ok(true) => Rest::Nothing,
            Ok(false) => Rest::Readable,
            Err(messages::Error::Archived { seq }) => Rest::Archived(seq),
            Err(error) => {
                repair_if_damaged(replica, &error);
                Rest::Nothing
            }
        }
    }

    /// Whether that was all. Also after an error, the next call goes on where this one ended.
    fn read(
        &mut self,
        replica: &Replica,
        out: &mut Vec<Outgoing>,
    ) -> Result<bool, messages::Error> {
        replica.read(|machine| {
            let store = machine.store();
            let get = match &mut self.get {
                Some(get) => get,
                None => {
                    match DirectGet::start(
                        store,
                        machine.timeline(),
                        &self.stream,
                        &self.wanted,
                        ANSWER_BYTES_MAX,
                    )? {
                        Ok(get) => self.get.insert(get),
                        Err(refusal) => {
                            out.push(outgoing(&self.reply, refusal));
                            return Ok(true);
                        }
                    }
                }
            };
            let mut size_bytes = 0;
            while let Some(message) = get.next(store)? {
                size_bytes += message.headers.len() + message.payload.len();
                out.push(outgoing(&self.reply, message));
                if size_bytes >= PIECE_BYTES {
                    return Ok(false);
                }
            }
            Ok(true)
        })
    }
}

/// Sends a piece and all that follows, while the stream goes on.
async fn finish(
    replica: Arc<Replica>,
    mut answer: Answer,
    mut piece: Vec<Outgoing>,
    mut rest: Rest,
    _place: OwnedSemaphorePermit,
) {
    let (pacer, account, reply) = (
        Pacer::default(),
        replica.account(),
        String::from_utf8_lossy(&answer.reply).into_owned(),
    );
    loop {
        while pacer.must_wait(&replica.env, &account, &reply) && !replica.has_ended() {
            tokio::time::sleep(CONGESTION_PAUSE).await;
        }
        replica.env.bus.publish(&account, &piece);
        pacer.sent(piece.drain(..).map(|message| message.size()).sum());
        match rest {
            Rest::Nothing => return,
            Rest::Readable => tokio::task::yield_now().await,
            Rest::Archived(seq) => {
                if let Err(error) = replica.bring_back(seq).await {
                    let (account, stream) = replica.key();
                    tracing::warn!(account, stream, seq, %error, "direct get failed: cannot fetch message from the archive");
                    return;
                }
            }
        }
        rest = answer.go_on(&replica, &mut piece);
    }
}

fn outgoing(reply: &Bytes, message: DirectReply) -> Outgoing {
    Outgoing {
        headers: message.headers,
        payload: message.payload,
        ..Outgoing::new(reply.clone(), "")
    }
}

fn plain_status(status: &str) -> DirectReply {
    DirectReply {
        headers: status::line(status),
        payload: Bytes::new(),
    }
}
