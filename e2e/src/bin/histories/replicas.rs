//! Compares the replicas of each stream. Only a leader serves reads, so each replica is made the leader in turn.

use std::collections::BTreeMap;

use e2e::DEADLINE;
use futures::{StreamExt as _, TryStreamExt as _};
use serde_json::{Value, json};

use crate::api::{Api, Connection, Stored};
use crate::catalog::Catalog;
use crate::convergence::members;
use crate::journal::{Journal, eventually};

const STREAMS_AT_ONCE: usize = 4;
/// Messages asked for at a time.
const BATCH: usize = 500;

/// The messages of each stream.
pub type Contents = BTreeMap<String, Vec<Stored>>;

/// One replica's copy of a stream.
struct View {
    /// The state of the stream and the positions of its consumers.
    state: Value,
    messages: Vec<Stored>,
}

/// For a healthy cluster without writers. Fails if a replica cannot be read.
pub async fn compare(api: &Api, catalog: &Catalog, journal: &Journal) -> Result<Contents, String> {
    let compared = futures::stream::iter(catalog.names()).map(async |name| {
        let messages = compare_stream(&api.any().patient(), catalog, journal, &name).await;
        Ok::<_, String>((
            name.clone(),
            messages.map_err(|why| format!("{name}: {why}"))?,
        ))
    });
    compared.buffered(STREAMS_AT_ONCE).try_collect().await
}

async fn compare_stream(
    connection: &Connection,
    catalog: &Catalog,
    journal: &Journal,
    name: &str,
) -> Result<Vec<Stored>, String> {
    let info = connection.get(&format!("STREAM.INFO.{name}")).await?;
    let mut views = Vec::new();
    for member in members(&info["cluster"]) {
        let info = lead(connection, name, &member).await?;
        if let Err(why) = catalog.identify(name, &info["config"]) {
            journal.violation(format!("{name}, led by {member}, {why}"));
        }
        let view = view(connection, catalog, name, &info["state"]).await;
        views.push((view.map_err(|why| format!("on {member}: {why}"))?, member));
    }
    let (first, first_member) = views.pop().ok_or("it has no replica")?;
    for (view, member) in views {
        let mut pairs = first.messages.iter().zip(&view.messages);
        let differing = pairs.find(|(one, other)| one != other);
        if view.state != first.state || differing.is_some() {
            journal.violation(format!(
                "{name} differs on {first_member} and {member}: {} and {}; messages: {differing:?}",
                first.state, view.state
            ));
        }
    }
    Ok(first.messages)
}

/// Makes a member the leader, and returns the stream's info as it reports it.
async fn lead(connection: &Connection, name: &str, member: &str) -> Result<Value, String> {
    let led_by_member = async || {
        let info = connection.get(&format!("STREAM.INFO.{name}")).await?;
        match info["cluster"]["leader"] == member {
            true => Ok(info),
            false => Err(format!("{member} does not lead: {}", info["cluster"])),
        }
    };
    if let Ok(info) = led_by_member().await {
        return Ok(info);
    }
    // A new leader refuses a successor that it has not heard from yet.
    eventually(DEADLINE, async || {
        let info = connection.get(&format!("STREAM.INFO.{name}")).await?;
        let mut followers = info["cluster"]["replicas"].as_array().into_iter().flatten();
        match followers.all(|follower| follower["current"] == true) {
            true => Ok(()),
            false => Err(format!("a follower is behind: {}", info["cluster"])),
        }
    })
    .await?;
    let (call, body) = (
        format!("STREAM.LEADER.STEPDOWN.{name}"),
        json!({"placement": {"preferred": member}}),
    );
    connection.call(&call, &body).await?;
    eventually(DEADLINE, led_by_member).await
}

async fn view(
    connection: &Connection,
    catalog: &Catalog,
    name: &str,
    state: &Value,
) -> Result<View, String> {
    let fields = ["messages", "bytes", "first_seq", "last_seq"];
    let mut summary: Value = fields
        .into_iter()
        .map(|key| (key, state[key].clone()))
        .collect();
    for (_, consumer, _) in catalog.consumers().iter().filter(|it| it.0 == name) {
        let info = connection
            .get(&format!("CONSUMER.INFO.{name}.{consumer}"))
            .await?;
        summary[*consumer] = json!({
            "delivered": info["delivered"]["stream_seq"],
            "ack_floor": info["ack_floor"]["stream_seq"],
            "num_ack_pending": info["num_ack_pending"],
        });
    }
    let messages = read(connection, name, state["messages"].as_u64().unwrap_or(0)).await?;
    Ok(View {
        state: summary,
        messages,
    })
}

async fn read(connection: &Connection, name: &str, count: u64) -> Result<Vec<Stored>, String> {
    let mut messages = Vec::new();
    // The work queues are empty, and take no further consumer.
    if count == 0 {
        return Ok(messages);
    }
    let config = json!({"name": "dump", "ack_policy": "none", "inactive_threshold": DEADLINE.as_nanos() as u64});
    let body = json!({"stream_name": name, "config": config});
    connection
        .call(&format!("CONSUMER.CREATE.{name}.dump"), &body)
        .await?;
    let request = json!({"batch": BATCH, "no_wait": true});
    while (messages.len() as u64) < count {
        let (batch, failure) = connection.pull(name, "dump", &request).await;
        if batch.is_empty() {
            let read = messages.len();
            return Err(format!(
                "{read} of {count} messages can be read: {failure:?}"
            ));
        }
        messages.extend(batch.into_iter().map(|message| message.stored));
    }
    connection
        .get(&format!("CONSUMER.DELETE.{name}.dump"))
        .await?;
    Ok(messages)
}
