//! Reports API requests with their clients: all of them as nats-server's advisory, and the changes in the [`trail`].

pub mod trail;

use std::time::Duration;

use coordination::Cluster;
use jetstream::api::advisory::ApiAudit;
use replicas::env::Env;
use replicas::meta::{Audit, ReplyTo};
use replicas::peer::rpc;
use replicas::replica::advisory;
use serde_json::{Value, json};
use tokio::sync::mpsc;

use crate::router::{Job, Router};

const SUBJECT: &str = "$JS.EVENT.ADVISORY.API";
/// How long another server may take to identify the client that sent a request.
const CALL_TIMEOUT: Duration = Duration::from_millis(100);

/// Whether the advisory has a subscriber.
pub(crate) fn has_subscriber(env: &Env, account: &str) -> bool {
    env.bus.has_interest(account, SUBJECT)
}

/// Describes the client that sent the request, even if it is connected to another server.
pub(crate) async fn client(cluster: &Cluster, job: &Job) -> Value {
    let shared = wire::headers::request_info(&job.headers, job.reply.as_bytes());
    if let Some(Ok(info)) = shared.map(serde_json::from_slice) {
        return info;
    }
    let client = match job.connection {
        0 => client_elsewhere(cluster, job).await,
        connection => cluster.env.bus.client(connection),
    };
    // The details of a client of another account are shown only as far as that account shares them.
    match client["acc"] == *job.account {
        true => client,
        false => json!({ "acc": job.account }),
    }
}

/// Describes the local client that sent this request; null if no local client did.
pub(crate) fn client_here(env: &Env, router: &Router, query: &rpc::DescribeRequester) -> Value {
    let connection = router.queue.requester(&query.reply, &query.request);
    connection.map_or(Value::Null, |connection| env.bus.client(connection))
}

async fn client_elsewhere(cluster: &Cluster, job: &Job) -> Value {
    let peers = cluster.servers.connected();
    let (reply, request) = (job.reply.clone(), job.key());
    let query = rpc::DescribeRequester { reply, request };
    let (found, mut answers) = mpsc::channel(1);
    for peer in peers {
        let call = rpc::call(&*cluster.env.peers, peer, &query, CALL_TIMEOUT);
        let found = found.clone();
        cluster.tasks.spawn(async move {
            let client = call.await;

            if let Some(client) = client.filter(|client| !client.is_null()) {
                found.send(client).await.ok();
            }
        });
    }
    // Drop the sender, so that `recv` ends once all servers have responded.
    drop(found);
    answers.recv().await.unwrap_or_default()
}

pub(crate) fn publish_advisory(
    env: &Env,
    account: &str,
    asked: &Audit,
    client: &Value,
    response: &[u8],
) {
    let event = ApiAudit {
        server: env.options.server_name.clone(),
        client: client.clone(),
        subject: asked.subject.clone(),
        request: asked.request.clone(),
        response: String::from_utf8_lossy(response).into_owned(),
        domain: env.options.domain.clone(),
    };
    advisory::api_audit(env, account, event);
}

/// Reports a response that was sent after the meta group had applied the request.
pub(crate) fn publish_late(env: &Env, reply: &ReplyTo, response: &[u8]) {
    if let Some(request) = reply.request {
        env.latencies.record_late_response(request);
    }
    if let Some(asked) = &reply.audit {
        trail::record(env, &reply.account, &asked.subject, &reply.client, response);
        if has_subscriber(env, &reply.account) {
            publish_advisory(env, &reply.account, asked, &reply.client, response);
        }
    }
}
