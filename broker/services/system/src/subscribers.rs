//! Counts the clients in the cluster that would receive a message.
//!
//! A request on `$SYS.DEBUG.SUBSCRIBERS` carries a subject and, to count only its members, a queue
//! group. The requester's server collects the other servers' counts on `$SYS.REQ.ACCOUNT.NSUBS`.

use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde::{Deserialize, Serialize};
use sockets::{Delivery, Publish};
use tokio::sync::mpsc;

use super::request::options;
use super::{Request, Shared, envelope};

/// Timeout for the other servers' responses.
const RESPONSE_TIMEOUT: Duration = Duration::from_millis(500);

/// The body of an `NSUBS` request between servers.
#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(default)]
struct CountRequest {
    acc: String,
    subject: String,
    /// In base64.
    #[serde(skip_serializing_if = "String::is_empty")]
    queue: String,
}

/// The number of subscribers in the cluster, as a bare number without an envelope.
pub(super) async fn count_in_cluster(shared: &Shared, request: &Request) -> Vec<u8> {
    let body = String::from_utf8_lossy(&request.body);
    let mut words = body.split_ascii_whitespace();
    let query = CountRequest {
        acc: request.account.name().to_owned(),
        subject: words.next().unwrap_or_default().to_owned(),
        queue: words
            .next()
            .map_or(String::new(), |queue| BASE64.encode(queue)),
    };
    let count = match shared.sources.other_servers() {
        0 => count(shared, &query),
        others => query_all_servers(shared, &query, others + 1).await,
    };
    envelope::json(&count)
}

/// The number of subscribers on this server, in response to an `NSUBS` request.
pub(super) fn count_local(shared: &Shared, body: &[u8]) -> Result<Vec<u8>, String> {
    Ok(envelope::json(&count(shared, &options(body)?)))
}

/// Sums the counts of all servers, including this one.
async fn query_all_servers(shared: &Shared, query: &CountRequest, servers: usize) -> usize {
    let inbox = format!("$SYS._INBOX.{}", envelope::event_id());
    let (sender, mut responses) = mpsc::channel(servers);
    let handler = move |delivery: &Delivery<'_>| {
        let count = std::str::from_utf8(delivery.payload());
        let count = count.ok().and_then(|count| count.parse::<usize>().ok());
        // The channel holds one response per server.
        sender.try_send(count.unwrap_or(0)).ok();
    };
    let system = shared.system.name();
    let id = shared
        .hub
        .router
        .subscribe(system, &inbox, None, Arc::new(handler));
    let publish = Publish {
        subject: b"$SYS.REQ.ACCOUNT.NSUBS",
        reply: inbox.as_bytes(),
        payload: &envelope::json(query),
        ..Publish::default()
    };
    shared.hub.router.publish(&shared.system, &publish);
    let mut total = 0;
    let gather = async {
        for _ in 0..servers {
            total += responses.recv().await.unwrap_or(0);
        }
    };
    tokio::time::timeout(RESPONSE_TIMEOUT, gather).await.ok();
    shared.hub.router.unsubscribe(id);
    total
}

/// Counts the client subscriptions that match a literal subject, or that are subsets of a wildcard
/// subject.
fn count(shared: &Shared, query: &CountRequest) -> usize {
    let Some(account) = shared.hub.router.existing_account(&query.acc) else {
        return 0;
    };
    let filter = query.subject.as_bytes();
    let is_match = |candidate: &[u8]| match subject::is_literal(filter) {
        true => subject::matches(candidate, filter),
        false => subject::is_subset(candidate, filter),
    };
    let queue = BASE64.decode(&query.queue).unwrap_or_default();
    let is_member = |candidate: Option<&[u8]>| queue.is_empty() || candidate == Some(&queue[..]);
    let (total, _) = shared.hub.router.subscriptions(
        &[account],
        |sub| sub.cid() != 0 && is_match(sub.subject()) && is_member(sub.queue()),
        (0, 0),
    );
    total
}
