//! Counters: messages that add to a number kept for each subject.
//!
//! A publish carries an increment; what is stored is the sum so far, `{"val":"n"}`. A message that
//! was copied from another counter stream replaces that stream's share of the sum, which the
//! header `Nats-Counter-Sources` keeps.

use std::borrow::Cow;
use std::collections::BTreeMap;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::StreamMachine;
use super::ahead::Ahead;
use super::headers::PublishHeaders;
use super::publish::Refusal;
use crate::command::Publish;
use crate::decimal::Integer;
use crate::error::ApiError;

const INCREMENT: &str = "Nats-Incr";
const SOURCES: &str = "Nats-Counter-Sources";
/// This header marks messages that were added to a counter after its value was lost. It holds the corrupt message's
/// sequence.
const LOST: &str = "Weir-Counter-Lost";

/// The payload of a counter's message.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Value {
    #[serde(default)]
    val: String,
}

/// The contributions of other streams, by stream and by their subject.
type Shares = BTreeMap<String, BySubject>;

/// A map as a sorted list. A publisher can name any number of streams in the header, and a tree takes 500 bytes for each.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(from = "BTreeMap<String, String>")]
struct BySubject(Vec<(String, String)>);

impl BySubject {
    fn insert(&mut self, subject: String, total: String) -> Option<String> {
        match self.0.binary_search_by(|(other, _)| other.cmp(&subject)) {
            Ok(at) => Some(std::mem::replace(&mut self.0[at].1, total)),
            Err(at) => {
                self.0.insert(at, (subject, total));
                None
            }
        }
    }
}

impl From<BTreeMap<String, String>> for BySubject {
    fn from(map: BTreeMap<String, String>) -> Self {
        let mut entries = Vec::with_capacity(map.len());
        entries.extend(map);
        BySubject(entries)
    }
}

impl Serialize for BySubject {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.iter().map(|(subject, total)| (subject, total)))
    }
}

/// The state of one counter.
#[derive(Clone, Debug, Default)]
pub(super) struct Counter {
    total: Integer,
    shares: Shares,
    /// The sequence of the corrupt message that held the total, if the total is lost.
    lost: Option<u64>,
}

impl Counter {
    fn lost(seq: u64) -> Counter {
        Counter {
            lost: Some(seq),
            ..Counter::default()
        }
    }

    /// Reads a counter from its newest message; `None` if that is not a valid counter message.
    fn read(headers: &[u8], payload: &[u8]) -> Option<Counter> {
        let shares = match wire::headers::get(headers, SOURCES) {
            Some(text) => serde_json::from_slice(text).ok()?,
            None => Shares::new(),
        };
        if let Some(total) = value(payload) {
            let lost = None;
            return Some(Counter {
                total,
                shares,
                lost,
            });
        }
        wire::headers::get_number(headers, LOST).map(Counter::lost)
    }
}

/// The result of an increment: the message to store, and the updated counter.
pub(super) struct Counted {
    pub(super) message: Publish,
    pub(super) counter: Counter,
    /// The new total as text; empty if the total is lost.
    pub(super) value: String,
}

/// Validates the headers and payload of an increment. The order of the checks determines which error the client gets.
pub(super) fn check_headers(
    headers: &PublishHeaders<'_>,
    payload: &[u8],
    is_copy: bool,
) -> Result<(), ApiError> {
    let Some(increment) = headers.increment else {
        return Err(ApiError::MESSAGE_INCR_MISSING);
    };
    if Integer::parse(increment).is_none() {
        return Err(ApiError::MESSAGE_INCR_INVALID);
    }
    if !is_copy && !payload.is_empty() {
        return Err(ApiError::MESSAGE_INCR_PAYLOAD);
    }
    if headers.rollup.is_some() || headers.has_expectations() {
        return Err(ApiError::MESSAGE_INCR_INVALID);
    }
    Ok(())
}

impl StreamMachine {
    /// Adds the message to the counter of its subject.
    pub(super) fn count(
        &self,
        subject: &Bytes,
        message: &Publish,
        ahead: &Ahead,
    ) -> Result<Counted, Refusal> {
        let mut counter = match ahead.counter(subject) {
            Some(counter) => counter.clone(),
            None => self.stored_counter(subject)?,
        };
        if let Some(seq) = counter.lost {
            return Ok(uncounted(message, seq));
        }
        let mut headers = Cow::Borrowed(&message.headers[..]);
        let increment = match wire::headers::get(&message.headers, "Nats-Stream-Source") {
            Some(source) => {
                let increment = take_share(&mut counter.shares, source, subject, &message.payload)?;
                headers = replaced(&headers, INCREMENT, &increment.to_string()).into();
                increment
            }
            None => wire::headers::get(&message.headers, INCREMENT)
                .and_then(Integer::parse)
                .ok_or(ApiError::MESSAGE_INCR_INVALID)?,
        };
        counter.total = counter.total.plus(&increment);
        if !counter.shares.is_empty() {
            let shares = crate::json::to_vec(&counter.shares);
            headers = replaced(&headers, SOURCES, &String::from_utf8_lossy(&shares)).into();
        }
        let value = counter.total.to_string();
        let payload = crate::json::to_vec(&Value { val: value.clone() });
        let message = Publish {
            subject: message.subject.clone(),
            headers: Bytes::copy_from_slice(&headers),
            payload: payload.into(),
        };
        Ok(Counted {
            message,
            counter,
            value,
        })
    }

    fn stored_counter(&self, subject: &[u8]) -> Result<Counter, Refusal> {
        let Some(seq) = self.last_live(subject) else {
            return Ok(Counter::default());
        };
        match self.read_to_decide(seq)? {
            Some(last) => Counter::read(&last.headers, &last.payload)
                .ok_or(ApiError::MESSAGE_COUNTER_BROKEN.into()),
            None => Ok(Counter::lost(seq)),
        }
    }
}

/// The message to store if the counter's previous message, at sequence `lost`, is corrupt. It keeps its increment but
/// has no total.
///
/// The message cannot be refused, because this may be a log replay and the corruption may have happened since the first
/// apply. Its publisher would already have an ack, and later sequences depend on it. Publishers get a "counter is
/// broken" error until the subject is purged.
fn uncounted(message: &Publish, lost: u64) -> Counted {
    Counted {
        message: Publish {
            subject: message.subject.clone(),
            headers: replaced(&message.headers, LOST, &lost.to_string()).into(),
            payload: Bytes::new(),
        },
        counter: Counter::lost(lost),
        value: String::new(),
    }
}

/// Updates the contribution of the origin that the `Nats-Stream-Source` header names. Returns the change in that
/// contribution.
fn take_share(
    shares: &mut Shares,
    source: &[u8],
    subject: &[u8],
    payload: &[u8],
) -> Result<Integer, ApiError> {
    let total = value(payload).ok_or(ApiError::MESSAGE_COUNTER_BROKEN)?;
    let source = String::from_utf8_lossy(source);
    let mut fields = source.split(' ');
    let stream = fields.next().unwrap_or_default();
    let origin_subject = fields
        .nth(3)
        .map_or_else(|| String::from_utf8_lossy(subject), Cow::from);
    let of_stream = shares.entry(stream.to_owned()).or_default();
    let before = of_stream
        .insert(origin_subject.into_owned(), total.to_string())
        .map_or(Some(Integer::default()), |text| {
            Integer::parse(text.as_bytes())
        });
    Ok(total.minus(&before.ok_or(ApiError::MESSAGE_COUNTER_BROKEN)?))
}

fn value(payload: &[u8]) -> Option<Integer> {
    let value: Value = serde_json::from_slice(payload).ok()?;
    Integer::parse(value.val.as_bytes())
}

/// The header block with this header set once, at its end.
fn replaced(block: &[u8], name: &'static str, value: &str) -> Vec<u8> {
    if wire::headers::get(block, name) == Some(value.as_bytes()) {
        return block.to_vec();
    }
    wire::headers::with(block, name, value)
}
