//! The audit trail: who changed what. Each change is logged, and published for a stream that keeps the trail.

use jetstream::api::{ApiRequest, Verb};
use jetstream::json;
use jetstream::timestamp::Timestamp;
use replicas::bus::Outgoing;
use replicas::env::Env;
use replicas::replica::Replica;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use wire::reserved::AUDIT;

use crate::router::lookup::is_read;

/// A client chooses its own name, so the name is cut to this many characters.
const NAME_CHARS_MAX: usize = 256;

#[derive(Serialize)]
struct Event<'a> {
    #[serde(rename = "type")]
    kind: &'static str,
    timestamp: Timestamp,
    server: &'a str,
    /// The verb of the API, such as `STREAM.PURGE`.
    action: &'static str,
    #[serde(skip_serializing_if = "str::is_empty")]
    stream: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    consumer: &'a str,
    /// The policy, or the account that a request of the system account names.
    #[serde(skip_serializing_if = "str::is_empty")]
    target: &'a str,
    user: &'a str,
    client: String,
    host: &'a str,
}

/// What the trail reads of a request to create a consumer.
#[derive(Deserialize)]
struct Creation {
    config: Durable,
}

#[derive(Deserialize)]
struct Durable {
    durable_name: String,
}

#[derive(Deserialize)]
struct Response {
    error: Option<IgnoredAny>,
}

/// Whether a request belongs in the trail. Requests for consumers without a durable name do not, because those come and
/// go with their clients.
pub(crate) fn records(request: &ApiRequest<'_>, payload: &[u8], replica: Option<&Replica>) -> bool {
    use Verb::*;
    match request.verb {
        ConsumerCreate | ConsumerDurableCreate => {
            json::pass_over(payload).is_ok_and(|it: Creation| !it.config.durable_name.is_empty())
        }
        ConsumerDelete | ConsumerPause | ConsumerReset => replica.is_some_and(|replica| {
            replica.read(|machine| {
                let consumer = machine.consumers().get(request.consumer);
                consumer.is_some_and(|it| !it.config.durable_name.is_empty())
            })
        }),
        verb => is_change(verb),
    }
}

/// Whether requests with this verb change streams, consumers or servers.
pub(crate) fn is_change(verb: Verb) -> bool {
    use Verb::*;
    !is_read(verb) && !matches!(verb, StreamSnapshot | ConsumerMsgNext | DirectGet)
}

/// Records a request, unless it was refused.
pub(crate) fn record(env: &Env, account: &str, subject: &str, client: &Value, response: &[u8]) {
    let Some(request) = ApiRequest::parse(subject).filter(|it| is_change(it.verb)) else {
        return;
    };
    if json::pass_over(response).is_ok_and(|it: Response| it.error.is_some()) {
        return;
    }
    let users = [&client["name_tag"], &client["user"]].map(text);
    let event = Event {
        kind: "dev.weir.audit.v1",
        timestamp: Timestamp(env.now_ns()),
        server: &env.options.server_name,
        action: request.verb.name(),
        stream: request.stream,
        consumer: request.consumer,
        target: if request.verb.is_system_only() || request.verb.is_about_policies() {
            request.rest
        } else {
            ""
        },
        user: users.into_iter().find(|it| !it.is_empty()).unwrap_or(""),
        client: text(&client["name"]).chars().take(NAME_CHARS_MAX).collect(),
        host: text(&client["host"]),
    };
    let object = [event.target, event.stream, event.consumer];
    let object = Vec::from_iter(object.into_iter().filter(|it| !it.is_empty())).join(" > ");
    tracing::info!(account, action = event.action, ?object, user = ?event.user, client = ?event.client, host = event.host, "audit");
    // Require a literal subscription, because clients that watch all events with a wildcard expect only nats-server's
    // events.
    if env.bus.has_literal_interest(account, AUDIT)
        && let Ok(payload) = serde_json::to_vec(&event)
    {
        env.bus.publish(account, &[Outgoing::new(AUDIT, payload)]);
    }
}

fn text(field: &Value) -> &str {
    field.as_str().unwrap_or_default()
}
