//! Reading a stream: its state, and its messages one by one or in batches.
//!
//! Everything here is a pure function of a message store. The engine calls it and sends the result.

mod direct;
mod subjects;
#[cfg(test)]
mod tests;
mod unexpired;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use messages::{Filters, MessageStore, StoredMessage};

use crate::api::Paged;
use crate::api::stream::{InfoRequest, MsgGetRequest, StoredMsg, StreamState};
use crate::error::ApiError;
use crate::stream::StreamMachine;
use crate::timestamp::Timestamp;

pub use direct::{DirectGet, DirectReply, MULTI_LAST_MAX, Malformed, Position, parse_request};
pub use subjects::{SubjectScan, SubjectsPage};
pub use unexpired::Unexpired;

/// Most deleted sequences a stream info response lists.
pub const MAX_DELETED_DETAILS: usize = 1_000_000;

/// Why a read failed.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// An error for the client.
    #[error(transparent)]
    Api(#[from] ApiError),
    /// The store of this server failed; a corrupt message may be intact on another replica.
    #[error(transparent)]
    Store(#[from] messages::Error),
}

impl StreamMachine {
    /// The stream's state, with the details that the request selects.
    pub fn info_state(&self, request: &InfoRequest) -> (Paged, StreamState) {
        self.info_page(request, u64::MAX)
    }

    /// As [`Self::info_state`], but the page ends with the subject at which its names exceed `bytes_max`.
    pub fn info_page(&self, request: &InfoRequest, bytes_max: u64) -> (Paged, StreamState) {
        let scan = SubjectScan::new(request, bytes_max);
        let page = scan.map(|scan| scan.run(|step| step(self.store())));
        let (paged, subjects) = page.unwrap_or_default();
        let mut state = self.info_without_subjects(request);
        state.subjects = subjects;
        (paged, state)
    }

    /// The stream's state, with the details that the request selects except those that a [`SubjectScan`] finds.
    pub fn info_without_subjects(&self, request: &InfoRequest) -> StreamState {
        let store = self.store();
        let mut state = summary(store);
        state.first_seq = state.first_seq.max(self.lowest_first_seq());
        state.consumer_count = self.consumers().public_len();
        if request.deleted_details {
            let deleted = store.deleted().flatten().take(MAX_DELETED_DETAILS);
            state.deleted = deleted.collect();
        }
        state
    }
}

/// The state of a store in the API's terms, without details.
pub fn summary(store: &dyn MessageStore) -> StreamState {
    let state = store.state();
    let time = |time_ns: i64, known: bool| {
        if known {
            Timestamp(time_ns)
        } else {
            Timestamp::UNSET
        }
    };
    StreamState {
        messages: state.messages,
        bytes: state.bytes,
        first_seq: state.first_seq,
        first_ts: time(store.first_time_ns(), state.messages > 0),
        last_seq: state.last_seq,
        last_ts: time(state.last_time_ns, state.last_time_ns != 0),
        num_subjects: state.num_subjects,
        num_deleted: state.num_deleted,
        ..StreamState::default()
    }
}

/// Finds the message that a `STREAM.MSG.GET` request selects.
///
/// # Errors
/// [`ApiError::BAD_REQUEST`] if the request contradicts itself, [`ApiError::NO_MESSAGE_FOUND`].
pub fn msg_get(stored: &Unexpired<'_>, request: &MsgGetRequest) -> Result<StoredMsg, ReadError> {
    let by_last = !request.last_by_subj.is_empty();
    let by_next = !request.next_by_subj.is_empty();
    let by_time = request.start_time.is_some();
    let batched = request.batch != 0 || request.max_bytes != 0 || !request.multi_last.is_empty();
    let nothing = request.seq == 0 && !by_last && !by_next && !by_time;
    let contradiction = (by_last && (request.seq > 0 || by_next || by_time))
        || (request.seq > 0 && by_time)
        || batched;
    if nothing || contradiction {
        return Err(ApiError::BAD_REQUEST.into());
    }
    let found = match by_last {
        true => stored.last(&request.last_by_subj)?,
        false => first_message(stored, request)?,
    };
    Ok(stored_msg(
        &found.ok_or(ApiError::NO_MESSAGE_FOUND)?,
        request.no_hdr,
    ))
}

/// The message at the requested sequence. With `next_by_subj` or `start_time`, the first match from the requested start
/// on.
fn first_message(
    stored: &Unexpired<'_>,
    request: &MsgGetRequest,
) -> Result<Option<StoredMessage>, messages::Error> {
    let from = match request.start_time {
        Some(time) => stored.seq_at_time(time.0)?,
        None => request.seq,
    };
    if request.next_by_subj.is_empty() && request.start_time.is_none() {
        return stored.get(from);
    }
    stored.first(&filter(&request.next_by_subj), from)
}

/// A filter in which empty text means everything.
fn filter(subject: &str) -> Filters {
    match subject {
        "" => Filters::everything(),
        subject => Filters::one(Bytes::copy_from_slice(subject.as_bytes())),
    }
}

fn stored_msg(message: &StoredMessage, no_headers: bool) -> StoredMsg {
    StoredMsg {
        subject: String::from_utf8_lossy(&message.subject).into_owned(),
        seq: message.seq,
        hdrs: if no_headers {
            String::new()
        } else {
            STANDARD.encode(&message.headers)
        },
        data: STANDARD.encode(&message.payload),
        time: Timestamp(message.time_ns),
    }
}
