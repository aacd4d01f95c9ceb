//! The keys of a KV bucket and the objects of an object bucket.

use data_encoding::BASE64URL_NOPAD;
use futures::{StreamExt as _, TryStreamExt as _};
use serde_json::{Value, json};

use crate::failure::Failure;
use crate::json::number;
use crate::messages::{Message, PAGE, READS_IN_FLIGHT};
use crate::query::{Filter, Name, Query};
use crate::session::Session;

/// The latest entry of each key that matches, in the order of the keys.
pub async fn keys(
    session: &Session,
    stream: &Name,
    pattern: &str,
    offset: usize,
) -> Result<Value, Failure> {
    // A mirror keeps the subjects of its origin's bucket.
    let filter = Filter::new(&format!("$KV.*.{pattern}"))?;
    let info = session
        .ask(Query::Subjects(stream, &filter, offset))
        .await?;
    let mut subjects = subjects(&info);
    subjects.sort_unstable();
    page(session, stream, subjects, offset, Message::row).await
}

/// The objects whose name contains `part`, in the order of their names. Their chunks are not read.
pub async fn objects(
    session: &Session,
    stream: &Name,
    part: &str,
    offset: usize,
) -> Result<Value, Failure> {
    let filter = Filter::new("$O.*.M.>")?;
    let info = session.ask(Query::Subjects(stream, &filter, 0)).await?;
    let subjects = subjects(&info);
    let (listed, total) = (subjects.len() as u64, number(&info["total"]));
    let named = subjects.into_iter().map(|it| (object_name(&it), it));
    let mut named: Vec<_> = named.filter(|(name, _)| name.contains(part)).collect();
    named.sort_unstable();
    let subjects = named.into_iter().skip(offset).map(|(_, subject)| subject);
    let mut page = page(session, stream, subjects.collect(), offset, object).await?;
    if total > listed {
        page["note"] = json!(format!("Only {listed} of {total} objects are searched."));
    }
    Ok(page)
}

fn subjects(info: &Value) -> Vec<String> {
    let subjects = info["state"]["subjects"].as_object().into_iter().flatten();
    subjects.map(|(subject, _)| subject.clone()).collect()
}

/// The last messages of the first subjects, which are those from `offset` on.
async fn page(
    session: &Session,
    stream: &Name,
    mut subjects: Vec<String>,
    offset: usize,
    row: fn(&Message) -> Value,
) -> Result<Value, Failure> {
    let next = (subjects.len() > PAGE).then(|| offset.saturating_add(PAGE).to_string());
    subjects.truncate(PAGE);
    let rows = futures::stream::iter(subjects).map(|subject| async move {
        let message = Message::read(session, Query::LastMessage(stream, &subject)).await?;
        Ok::<_, Failure>(message.as_ref().map(row))
    });
    let rows: Vec<_> = rows.buffered(READS_IN_FLIGHT).try_collect().await?;
    Ok(json!({"rows": rows.into_iter().flatten().collect::<Vec<_>>(), "next": next}))
}

/// Clients encode the name in the subject of an object's description, some with padding and some without.
fn object_name(subject: &str) -> String {
    let encoded = subject.splitn(4, '.').last().unwrap_or_default();
    match BASE64URL_NOPAD.decode(encoded.trim_end_matches('=').as_bytes()) {
        // The JavaScript client encodes it as Latin-1.
        Ok(name) => String::from_utf8(name)
            .unwrap_or_else(|error| error.as_bytes().iter().copied().map(char::from).collect()),
        Err(_) => encoded.to_owned(),
    }
}

/// Any publisher can write the description, so the browser gets only fields of a known type.
fn object(message: &Message) -> Value {
    let info: Value = serde_json::from_slice(&message.payload()).unwrap_or_default();
    let link = &info["options"]["link"];
    let target = link["bucket"].as_str().map(|bucket| {
        let name = link["name"].as_str().unwrap_or_default();
        format!("{bucket}/{name}")
    });
    json!({
        "name": object_name(message.subject()),
        "size": number(&info["size"]),
        "chunks": number(&info["chunks"]),
        "description": info["description"].as_str(),
        "link": target,
        "isDeleted": info["deleted"] == true,
        "message": message.row(),
    })
}
