//! Tells who listens to it what the API is asked and what it answers.

use std::time::Duration;

use consensus::NodeId;
use jetstream::api::advisory::ApiAudit;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::sync::mpsc;

use crate::advisory;
use crate::api::{Job, RequestKey};
use crate::engine::Engine;
use crate::meta::ReplyTo;
use crate::peer::Question;

const SUBJECT: &str = "$JS.EVENT.ADVISORY.API";
/// How long another server may take to say whose request it was.
const CALL_TIMEOUT: Duration = Duration::from_millis(100);

/// A request that was not answered when it came.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Audit {
    subject: String,
    request: String,
}

impl Audit {
    pub fn of(job: &Job) -> Self {
        Audit {
            subject: job.subject.clone(),
            request: String::from_utf8_lossy(&job.payload).into_owned(),
        }
    }
}

/// Whether anybody listens.
pub fn is_wanted(engine: &Engine, account: &str) -> bool {
    engine.env().bus.has_interest(account, SUBJECT)
}

/// Who asks, also if it is a client of another server.
pub async fn client(engine: &Engine, job: &Job) -> Value {
    let shared = wire::headers::request_info(&job.headers, job.reply.as_bytes());
    if let Some(Ok(info)) = shared.map(serde_json::from_slice) {
        return info;
    }
    let client = match job.connection {
        0 => client_elsewhere(engine, job).await,
        connection => engine.env().bus.client(connection),
    };
    // What is known of another account's client is that account's to share.
    match client["acc"] == *job.account {
        true => client,
        false => json!({ "acc": job.account }),
    }
}

/// The client of this server that wants an answer there; null if none does.
pub fn client_here(engine: &Engine, reply: &str, request: &RequestKey) -> Value {
    let connection = engine.shared.requests.asker(reply, request);
    connection.map_or(Value::Null, |connection| {
        engine.env().bus.client(connection)
    })
}

async fn client_elsewhere(engine: &Engine, job: &Job) -> Value {
    let peers: Vec<NodeId> = engine.shared.peers_up.lock().iter().copied().collect();
    let (reply, request) = (job.reply.clone(), RequestKey::of(job));
    let question = Question::Asker { reply, request }.encode();
    let (found, mut answers) = mpsc::channel(1);
    for peer in peers {
        let call = engine
            .env()
            .peers
            .call(peer, question.clone(), CALL_TIMEOUT);
        let found = found.clone();
        engine.spawn(async move {
            let client = call.await;
            let client = client.and_then(|answer| serde_json::from_slice::<Value>(&answer).ok());
            if let Some(client) = client.filter(|client| !client.is_null()) {
                found.send(client).await.ok();
            }
        });
    }
    // Ends when all have answered.
    drop(found);
    answers.recv().await.unwrap_or_default()
}

/// Tells what a request was answered.
pub fn tell(engine: &Engine, account: &str, asked: &Audit, client: &Value, response: &[u8]) {
    let event = ApiAudit {
        server: engine.env().options.server_name.clone(),
        client: client.clone(),
        subject: asked.subject.clone(),
        request: asked.request.clone(),
        response: String::from_utf8_lossy(response).into_owned(),
        domain: engine.env().options.domain.clone(),
    };
    advisory::api_audit(engine.env(), account, event);
}

/// The same of an answer that came later.
pub fn tell_late(engine: &Engine, reply: &ReplyTo, response: &[u8]) {
    if let Some(asked) = &reply.audit {
        tell(engine, &reply.account, asked, &reply.client, response);
    }
}
