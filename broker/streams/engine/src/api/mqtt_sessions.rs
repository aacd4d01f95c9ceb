//! `STREAM.SESSIONS`: lists the MQTT sessions of an account. The leader of their stream answers.

use std::time::Duration;

use jetstream::ApiError;
use jetstream::api::ApiRequest;
use jetstream::timestamp::Timestamp;
use mqtt::limits::STREAM;
use mqtt::store::SessionSummary;
use mqtt_runtime::Stores;
use replicas::leader::LocalStream;
use serde::Deserialize;
use serde_json::{Value, json};

use super::{Handled, Job, Outcome};

/// The session store lists sessions only between rounds, so it does not respond while a commit is stuck.
const STORE_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct SessionsRequest {
    /// Selects only the client IDs that contain this text.
    filter: String,
}

pub(crate) async fn list(
    stores: &Stores,
    local: &LocalStream,
    job: &Job,
    request: &ApiRequest<'_>,
) -> Handled {
    if request.stream != STREAM {
        return Err(ApiError::stream_general_error(format!("only {STREAM} has sessions")).into());
    }
    let SessionsRequest { filter } = job.read_if_any()?;
    if local.leadership().is_none() {
        return Err(Outcome::Leaderless);
    }
    let group = local.replica.id();
    let listing = stores.list(group, filter);
    let Ok(Some(listing)) = tokio::time::timeout(STORE_TIMEOUT, listing).await else {
        return Err(ApiError::CLUSTER_NOT_AVAIL.into());
    };
    let stats = listing.stats;
    let response = json!({
        "state": {
            "sessions": stats.sessions,
            "connected": stats.connected_sessions,
            "subscriptions": stats.subscriptions,
            "queued": stats.queued_messages,
            "retained": stats.retained_messages,
            "dropped": stats.dropped_messages,
            "bytes": stats.state_bytes,
        },
        "total": listing.total,
        "sessions": listing.sessions.iter().map(session).collect::<Vec<_>>(),
    });
    Ok(Outcome::respond(request.verb, &response))
}

fn session(session: &SessionSummary) -> Value {
    let time = |ms: u64| Timestamp(i64::try_from(ms.saturating_mul(1_000_000)).unwrap_or(i64::MAX));
    let subscriptions = session.subscriptions.iter();
    let subscriptions =
        subscriptions.map(|(filter, qos)| json!({"filter": filter, "qos": *qos as u8}));
    json!({
        "client_id": session.client_id,
        "connected": session.disconnected_ms.is_none(),
        "disconnected": session.disconnected_ms.map(time),
        "expires": session.expires_ms.map(time),
        "has_will": session.has_will,
        "num_subscriptions": session.subscription_count,
        "subscriptions": subscriptions.collect::<Vec<_>>(),
        "queued": session.queued,
        "in_flight": session.in_flight,
        "bytes": session.bytes,
    })
}
