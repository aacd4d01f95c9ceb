//! How many clients of the cluster would get a message.
//!
//! `$SYS.DEBUG.SUBSCRIBERS` is asked with a subject, and a queue group if only its members count. The
//! server of who asks has the other ones count, too, on `$SYS.REQ.ACCOUNT.NSUBS`.

use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use hub::{Delivery, Publish};
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;

use super::request::options;
use super::{Request, Shared, envelope};

/// How long other servers are waited for.
const PATIENCE: Duration = Duration::from_millis(500);

/// What one server asks the others.
#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(default)]
struct Question {
    acc: String,
    subject: String,
    /// In base64.
    #[serde(skip_serializing_if = "String::is_empty")]
    queue: String,
}

/// The number of subscribers in the cluster, which is the whole answer.
pub(super) async fn everywhere(shared: &Shared, request: &Request) -> Vec<u8> {
    let body = String::from_utf8_lossy(&request.body);
    let mut words = body.split_ascii_whitespace();
    let question = Question {
        acc: request.account.name().to_owned(),
        subject: words.next().unwrap_or_default().to_owned(),
        queue: words
            .next()
            .map_or(String::new(), |queue| BASE64.encode(queue)),
    };
    let count = match shared.sources.other_servers() {
        0 => count(shared, &question),
        others => ask_all(shared, &question, others + 1).await,
    };
    envelope::json(&count)
}

/// The number of subscribers on this server, for one that asks all.
pub(super) fn here(shared: &Shared, body: &[u8]) -> Result<Vec<u8>, String> {
    Ok(envelope::json(&count(shared, &options(body)?)))
}

/// Asks every server, this one too.
async fn ask_all(shared: &Shared, question: &Question, servers: usize) -> usize {
    let inbox = format!("$SYS._INBOX.{}", envelope::event_id());
    let (sender, mut answers) = mpsc::channel(servers);
    let hear = move |delivery: &Delivery<'_>| {
        let count = std::str::from_utf8(delivery.payload());
        let count = count.ok().and_then(|count| count.parse::<usize>().ok());
        // There is room for one answer of each server.
        sender.try_send(count.unwrap_or(0)).ok();
    };
    let system = shared.system.name();
    let id = shared
        .hub
        .router
        .subscribe(system, &inbox, None, Arc::new(hear));
    let publish = Publish {
        subject: b"$SYS.REQ.ACCOUNT.NSUBS",
        reply: inbox.as_bytes(),
        payload: &envelope::json(question),
        ..Publish::default()
    };
    shared.hub.router.publish(&shared.system, &publish);
    let mut total = 0;
    let gather = async {
        for _ in 0..servers {
            total += answers.recv().await.unwrap_or(0);
        }
    };
    tokio::time::timeout(PATIENCE, gather).await.ok();
    shared.hub.router.unsubscribe(id);
    total
}

/// Subscriptions of clients that a message on a subject reaches, or those that lie within a subject
/// with wildcards.
fn count(shared: &Shared, question: &Question) -> usize {
    let Some(account) = shared.hub.router.existing_account(&question.acc) else {
        return 0;
    };
    let asked = question.subject.as_bytes();
    let is_meant = |of: &str| match subject::is_literal(asked) {
        true => subject::matches(of.as_bytes(), asked),
        false => subject::is_subset(of.as_bytes(), asked),
    };
    let queue = BASE64.decode(&question.queue).unwrap_or_default();
    let is_member =
        |of: Option<&str>| queue.is_empty() || of.map(str::as_bytes) == Some(&queue[..]);
    let subscriptions = shared.hub.router.subscriptions(&account).into_iter();
    subscriptions
        .filter(|sub| sub.cid != 0 && is_meant(&sub.subject))
        .filter(|sub| is_member(sub.queue.as_deref()))
        .count()
}
