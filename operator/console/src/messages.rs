//! Reads stored messages by sequence and subject, which consumes nothing.

use std::time::Duration;

use client::codes::NO_MESSAGE_FOUND;
use data_encoding::BASE64;
use futures::{StreamExt as _, TryStreamExt as _};
use serde_json::{Value, json};
use tokio::time::Instant;

use crate::failure::Failure;
use crate::query::{Filter, Name, Query};
use crate::session::Session;

const PAGE: usize = 25;
/// After this, a page ends early and the next one continues.
const PAGE_TIME_MAX: Duration = Duration::from_secs(5);
/// Of a payload, and of a header block, that the browser gets. Divisible by 3, so that it is whole groups of base64.
const SHOWN_BYTES_MAX: usize = 48 * 1024;
const VALUES_IN_FLIGHT: usize = 4;

/// The newest messages that match and have at most the sequence `up_to`, newest first.
pub async fn page(
    session: &Session,
    stream: &Name,
    filter: &Filter,
    up_to: Option<u64>,
) -> Result<Value, Failure> {
    let info = session.ask(Query::Stream(stream)).await?;
    let bound = |field: &str| info["state"][field].as_u64().unwrap_or_default();
    let first = bound("first_seq").max(1);
    let mut last = bound("last_seq").min(up_to.unwrap_or(u64::MAX));
    let deadline = Instant::now() + PAGE_TIME_MAX;
    let mut rows = Vec::new();
    while first <= last && rows.len() < PAGE && Instant::now() < deadline {
        match newest(session, stream, filter, first, last).await? {
            Some((sequence, message)) => {
                rows.push(row(&message));
                last = sequence - 1;
            }
            None => last = 0,
        }
    }
    Ok(json!({"rows": rows, "next": (first <= last).then(|| last.to_string())}))
}

/// The last match in `first..=last`. The API only searches forwards, so this steps back in doubling strides until it has a
/// match, then bisects: one request where messages are dense, and a logarithmic number across a gap.
async fn newest(
    session: &Session,
    stream: &Name,
    filter: &Filter,
    first: u64,
    mut last: u64,
) -> Result<Option<(u64, Value)>, Failure> {
    let mut best: Option<(u64, Value)> = None;
    let mut stride = 0_u64;
    loop {
        let from = match &best {
            Some((found, _)) if *found >= last => return Ok(best),
            Some((found, _)) => found + (last - found).div_ceil(2),
            None if last < first => return Ok(None),
            None => last.saturating_sub(stride).max(first),
        };
        let message = get(session, Query::NextMessage(stream, filter, from)).await?;
        let found = message.and_then(|message| Some((message["seq"].as_u64()?, message)));
        match found.filter(|(sequence, _)| (from..=last).contains(sequence)) {
            Some(found) => best = Some(found),
            None => last = from - 1,
        }
        stride = stride.saturating_mul(2).max(1);
    }
}

/// The latest entry of each key that matches, in the order of the keys.
pub async fn keys(
    session: &Session,
    stream: &Name,
    filter: &Filter,
    offset: usize,
) -> Result<Value, Failure> {
    let info = session.ask(Query::Subjects(stream, filter, offset)).await?;
    let subjects = info["state"]["subjects"].as_object().into_iter().flatten();
    let mut subjects: Vec<String> = subjects.map(|(subject, _)| subject.clone()).collect();
    subjects.sort_unstable();
    let next = (subjects.len() > PAGE).then(|| offset.saturating_add(PAGE).to_string());
    subjects.truncate(PAGE);
    let entries = futures::stream::iter(subjects).map(|subject| async move {
        let message = get(session, Query::LastMessage(stream, &subject)).await?;
        Ok::<_, Failure>(message.as_ref().map(row))
    });
    let entries: Vec<_> = entries.buffered(VALUES_IN_FLIGHT).try_collect().await?;
    Ok(json!({"rows": entries.into_iter().flatten().collect::<Vec<_>>(), "next": next}))
}

async fn get(session: &Session, query: Query<'_>) -> Result<Option<Value>, Failure> {
    match session.ask(query).await {
        Ok(mut answer) => Ok(Some(answer["message"].take())),
        Err(Failure::Refused(error)) if error.code() == Some(NO_MESSAGE_FOUND) => Ok(None),
        Err(failure) => Err(failure),
    }
}

fn row(message: &Value) -> Value {
    let (data, size) = shown(&message["data"]);
    let (headers, header_size) = shown(&message["hdrs"]);
    let headers = BASE64.decode(headers.as_bytes()).unwrap_or_default();
    let headers = String::from_utf8_lossy(&headers);
    // The first line is the version.
    let headers = headers.lines().skip(1).filter(|line| !line.is_empty());
    let headers = headers.map(|line| {
        let (name, value) = line.split_once(':').unwrap_or((line, ""));
        [name, value.trim()]
    });
    json!({
        // As text, since JavaScript would round large numbers.
        "sequence": message["seq"].to_string(),
        "subject": message["subject"],
        "time": message["time"],
        "headers": headers.collect::<Vec<_>>(),
        "hasMoreHeaders": header_size > SHOWN_BYTES_MAX,
        "data": data,
        "size": size,
    })
}

/// The start of a base64 field, and the size of all of it when decoded.
fn shown(field: &Value) -> (&str, usize) {
    let encoded = field.as_str().unwrap_or_default();
    let start = encoded.get(..SHOWN_BYTES_MAX / 3 * 4).unwrap_or(encoded);
    (start, encoded.trim_end_matches('=').len() * 3 / 4)
}
