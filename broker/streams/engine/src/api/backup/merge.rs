//! Merges a live MQTT session store into its staged backup, on the client's request.
//!
//! The requests go to the subject that received the backup, so only the leader that received it responds. If that leader
//! fails, the client discards the staged stream, and a partial merge never replaces the live one.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use coordination::Cluster;
use jetstream::ApiError;
use jetstream::api::{self, SUCCESS, Verb};
use replicas::bus::{Handler, Incoming, Outgoing};
use replicas::listening::Listening;
use replicas::meta::Ownership;
use replicas::replica::Replica;
use serde::Deserialize;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};

/// A client sends its next request when it has the response to the last.
const WAITING_REQUESTS: usize = 1;
/// How long this server's replica of the live stream may take to reach the freeze.
const CATCH_UP_MAX: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

#[derive(Deserialize)]
#[serde(tag = "weir_merge", rename_all = "snake_case")]
enum MergeRequest {
    /// Converts a backup of an earlier release, which can take longer than a freeze may.
    Prepare,
    /// The live stream is frozen at this sequence.
    Complete { last_seq: u64 },
}

struct Requests(mpsc::Sender<(Bytes, MergeRequest)>);

impl Handler for Requests {
    fn deliver(&self, message: &Incoming<'_>) {
        if let Some(reply) = message.reply
            && let Ok(request) = serde_json::from_slice::<MergeRequest>(message.payload)
        {
            (self.0.try_send((Bytes::copy_from_slice(reply), request))).ok();
        }
    }
}

/// Receives the merge requests for a staged stream.
pub(super) struct Merging {
    requests: mpsc::Receiver<(Bytes, MergeRequest)>,
    _listening: Listening,
}

impl Merging {
    pub(super) fn listen(cluster: &Cluster, staged: &Replica, subject: &str) -> Merging {
        let (sender, requests) = mpsc::channel(WAITING_REQUESTS);
        let handler = Arc::new(Requests(sender));
        Merging {
            requests,
            _listening: Listening::open(&cluster.env.bus, &staged.account(), subject, handler),
        }
    }

    /// Returns after the merge or a failure. Neither may be followed by another attempt.
    pub(super) async fn serve(mut self, cluster: &Cluster, staged: &Arc<Replica>, role_count: u64) {
        while let Some((reply, request)) = self.requests.recv().await {
            let outcome = execute(cluster, staged, role_count, &request).await;
            let name = Verb::StreamRestore.response_name();
            let response = match &outcome {
                Ok(()) => api::respond(name, &SUCCESS),
                Err(error) => api::refuse(name, error),
            };
            let response = Outgoing::new(reply, response);
            cluster.env.bus.publish(&staged.account(), &[response]);
            if outcome.is_err() || matches!(request, MergeRequest::Complete { .. }) {
                return;
            }
        }
    }
}

async fn execute(
    cluster: &Cluster,
    staged: &Arc<Replica>,
    role_count: u64,
    request: &MergeRequest,
) -> Result<(), ApiError> {
    let env = &cluster.env;
    let live = live_replica(cluster, staged).ok_or_else(|| {
        ApiError::stream_restore("the live stream has moved; run the restore again")
    })?;
    let MergeRequest::Complete { last_seq } = *request else {
        let prepared = mqtt_runtime::prepare_merge(env, staged, role_count).await;
        return prepared.map_err(ApiError::stream_restore);
    };
    let deadline = Instant::now() + CATCH_UP_MAX;
    while !live.read(|it| it.is_frozen() && it.store().last_seq() == last_seq) {
        if Instant::now() >= deadline {
            return Err(ApiError::stream_restore(format!(
                "the live stream is not frozen at sequence {last_seq}"
            )));
        }
        sleep(POLL_INTERVAL).await;
    }
    let merged = mqtt_runtime::merge(env, staged, &live, role_count).await;
    merged.map_err(ApiError::stream_restore)
}

/// This server's replica of the stream that is to be replaced.
fn live_replica(cluster: &Cluster, staged: &Replica) -> Option<Arc<Replica>> {
    let Some(Ownership::Staged { replaces, .. }) = staged.assignment().ownership else {
        return None;
    };
    Some(cluster.registry.of_group(replaces)?.replica.clone())
}
