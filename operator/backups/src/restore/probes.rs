//! Finds out by trying what servers do not report: how large a request may be, and whether a stream can be placed.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use async_nats::Request;
use client::{RequestError, codes, request};
use serde_json::{Value, json};

use crate::Account;
use crate::format::new_id;

/// Servers give a restore up after about 4 s without a chunk.
const REQUEST_TIME_MAX: Duration = Duration::from_secs(1);
/// One failure may be a stall or an unrelated reconnect.
const SIZE_ATTEMPTS: u32 = 2;
const RECONNECT_POLL: Duration = Duration::from_millis(20);
/// The reservation of a probe stream, for accounts that require one.
const PROBE_BYTES: i64 = 1024;
/// Placement errors that the deletion of the replaced stream may end.
const CAPACITY_ERRORS: [&str; 2] = ["max_ha_assets", "insufficient storage"];

#[derive(Clone, Copy, PartialEq, Eq)]
enum Passage {
    Prompt,
    /// As with a rate limit.
    Slow,
    /// As with a payload limit, for which servers close the connection.
    Refused,
}

/// The size for a restore's chunks, from `least` to `most`. `None` if a request of `least` bytes is too large.
///
/// The client library knows only the server's payload limit, not the account's or the user's.
pub(super) async fn chunk_bytes(account: &Account, least: usize, most: usize) -> Option<usize> {
    let of_server = account.api.client.max_payload();
    if least > of_server || passage(account, least).await == Passage::Refused {
        return None;
    }
    let (mut bytes, most) = (least, most.min(of_server));
    while bytes < most {
        let next = most.min(bytes * 2);
        if passage(account, next).await != Passage::Prompt {
            break;
        }
        bytes = next;
    }
    Some(bytes)
}

async fn passage(account: &Account, bytes: usize) -> Passage {
    let mut outcome = Passage::Refused;
    for _ in 0..SIZE_ATTEMPTS {
        outcome = send_padded(account, bytes).await;
        if outcome == Passage::Prompt {
            break;
        }
    }
    outcome
}

/// Sends a request of this size that changes nothing.
async fn send_padded(account: &Account, bytes: usize) -> Passage {
    let client = &account.api.client;
    let mut body = br#"{"subject":"weir.restore.probe"}"#.to_vec();
    body.resize(bytes.max(body.len()), b' ');
    let subject = format!("{}.STREAM.NAMES", account.api.api);
    let statistics = client.statistics();
    let connects = statistics.connects.load(Relaxed);
    let reconnected = async {
        while statistics.connects.load(Relaxed) == connects {
            tokio::time::sleep(RECONNECT_POLL).await;
        }
    };
    let started = tokio::time::Instant::now();
    tokio::select! {
        () = reconnected => Passage::Refused,
        response = request(client, &subject, Request::new().payload(body.into())) => {
            match response.is_ok() && started.elapsed() <= REQUEST_TIME_MAX {
                true => Passage::Prompt,
                false => Passage::Slow,
            }
        }
    }
}

/// The part of a configuration that decides where a stream goes. `None` if any server will do.
pub(super) fn placement_of(config: &Value) -> Option<Value> {
    let is_demanding = config["num_replicas"].as_u64() > Some(1) || config["placement"].is_object();
    let max_bytes = config["max_bytes"].as_i64().unwrap_or(-1).min(PROBE_BYTES);
    is_demanding.then(|| {
        json!({
            "num_replicas": config["num_replicas"], "placement": config["placement"],
            "storage": config["storage"], "max_bytes": max_bytes,
        })
    })
}

/// Creates and deletes an empty stream with a [placement](placement_of). Returns the refusal, if there are no servers for it.
pub(super) async fn refusal_to_place(account: &Account, placement: &Value) -> Option<String> {
    let name = format!("weir-restore-probe-{}", new_id().replace('.', "-"));
    let mut config = placement.clone();
    config["name"] = name.as_str().into();
    config["subjects"] = json!([account.api.client.new_inbox()]);
    let call = format!("STREAM.CREATE.{name}");
    let created = account.api.call_once::<Value>(&call, &config).await;
    if let Some(RequestError::Refused {
        error_code,
        description,
        ..
    }) = created.as_ref().err().and_then(anyhow::Error::downcast_ref)
    {
        let is_capacity = CAPACITY_ERRORS.iter().any(|it| description.contains(it));
        return (*error_code == codes::NO_SUITABLE_PEERS && !is_capacity)
            .then(|| description.clone());
    }
    if let Err(error) = account.api.delete_stream(&name).await {
        let warning = format_args!("warning: cannot delete the empty stream {name}: {error:#}");
        client::progress::say(&account.name, warning);
    }
    None
}
