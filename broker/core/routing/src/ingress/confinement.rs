//! Keeps a confined user from reaching, through a message that it may publish, subjects that it may not.
//!
//! Permissions cover only a message's subject. Its reply subject, its headers and the body of an API request can name
//! others, on which a server or a responder would then act with its own rights. Each is checked here against the same
//! permissions, and read with the parser of the code that acts on it.

mod equivalents;

use identity::{Permissions, inboxes};
use jetstream::{
    api::{ApiRequest, Verb, consumer::CreateRequest, stream::InfoRequest},
    consumer::{AckPolicy, ConsumerConfig},
    json, keys,
};
use wire::headers;

pub(super) use self::equivalents::has_allowed_equivalent;
use super::{Envelope, Refusal};
use crate::{
    model::{connection::Connection, trace},
    reserved,
};

/// How long a watcher may outlive its subscriber: one hour. Client libraries use at most five minutes by default.
const INACTIVE_THRESHOLD_NS_MAX: i64 = 3600 * 1_000_000_000;

/// What an authorized message may act on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reach {
    /// Whatever it names.
    Named,
    /// Only the consumers that its publisher created. It must be delivered as `with_owner` returns it.
    OwnConsumers,
}

/// How a confined user's message would reach beyond its permissions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Breach {
    #[error("a wildcard in the subject is wider than the permissions")]
    Wildcard,
    #[error("the reply subject is not the user's own")]
    Reply,
    #[error("the {0} header reaches beyond the permissions")]
    Header(&'static str),
    #[error("the request cannot be checked on this kind of connection")]
    Unchecked,
    #[error("the request is malformed")]
    Malformed,
    #[error("a direct get for one subject has a body")]
    GetBody,
    #[error("a filter is wider than what the user may read")]
    Filter,
    #[error("the deliver subject is not one of the user's inboxes")]
    DeliverSubject,
    #[error("the user's consumer cannot have this value of {0}")]
    Setting(&'static str),
}

/// Checks a message whose subject, or whose equivalent, the permissions allow.
#[inline(never)]
pub(super) fn check(permissions: &Permissions, envelope: Envelope<'_>) -> Result<Reach, Refusal> {
    check_parts(permissions, envelope).map_err(|breach| {
        let denied = envelope.reply.filter(|_| breach == Breach::Reply);
        Refusal::Confined(denied.unwrap_or(envelope.subject).to_vec(), breach)
    })
}

/// The header length and body of a request that is limited to [`Reach::OwnConsumers`].
#[cold]
pub(crate) fn with_owner(
    connection: &Connection,
    block: &[u8],
    payload: &[u8],
) -> (usize, Vec<u8>) {
    let facts = connection.facts.lock();
    let owner = facts.login.as_ref().map_or("", |login| login.user.as_str());
    let block = headers::with_trusted(block, headers::CONSUMER_OWNER, owner);
    trace::with_block(block, payload)
}

fn check_parts(permissions: &Permissions, envelope: Envelope<'_>) -> Result<Reach, Breach> {
    let subject = envelope.subject;
    // Permissions match a published `>` like any other token, but a stream reads it as a filter.
    if !subject::is_literal(subject) && !permissions.can_publish_all(subject) {
        return Err(Breach::Wildcard);
    }
    // The frames of a leafnode's MQTT devices hold whole messages.
    if wire::mqtt::is_internal(subject) {
        return Err(Breach::Unchecked);
    }
    if envelope
        .reply
        .is_some_and(|reply| !is_own_reply(permissions, reply))
    {
        return Err(Breach::Reply);
    }
    for (name, value) in headers::iter(envelope.headers) {
        check_header(permissions, name, value)?;
    }
    match api_request(subject) {
        Some(request) => check_request(permissions, &request, envelope),
        None => Ok(Reach::Named),
    }
}

fn is_own_inbox(permissions: &Permissions, subject: &[u8]) -> bool {
    inboxes::contain(subject)
        && subject::is_valid_publish(subject)
        && permissions.can_deliver(subject, None)
}

/// Permission to subscribe is not enough outside inboxes, because a stream or a service may also receive the subject.
fn is_own_reply(permissions: &Permissions, reply: &[u8]) -> bool {
    let is_own_subject = || {
        !reply.starts_with(b"$")
            && subject::is_valid_publish(reply)
            && permissions.can_publish(reply)
            && permissions.can_deliver(reply, None)
    };
    // Only a leafnode gets here with the reply subject of an import, and it may publish to those itself.
    is_own_inbox(permissions, reply)
        || reply.starts_with(headers::SERVICE_REPLY.as_bytes())
        || is_own_subject()
}

/// The values that a header may have.
#[derive(Clone, Copy)]
enum Allowed {
    /// A subject or filter that the user may publish to.
    Publishable,
    /// This one, in any case.
    Only(&'static str),
    Nothing,
}

/// The headers that name another subject, or act on one. The others affect only their message and its own subject.
const HEADERS: [(&str, Allowed); 8] = [
    ("Nats-Rollup", Allowed::Only("sub")),
    ("Nats-Schedule-Rollup", Allowed::Only("sub")),
    ("Nats-Schedule-Target", Allowed::Publishable),
    // It copies a stored message to the target.
    ("Nats-Schedule-Source", Allowed::Nothing),
    // It cancels the schedule on that subject.
    ("Nats-Scheduler", Allowed::Publishable),
    // The refusal reveals that subject's last sequence.
    (
        "Nats-Expected-Last-Subject-Sequence-Subject",
        Allowed::Publishable,
    ),
    // A redrive delivers the message with that subject.
    ("Weir-Dead-Letter-Subject", Allowed::Publishable),
    // A report names the subscriptions of others, including their inboxes.
    (trace::request::DESTINATION, Allowed::Only(trace::DISABLED)),
];

fn check_header(permissions: &Permissions, name: &[u8], value: &[u8]) -> Result<(), Breach> {
    let Some(&(name, allowed)) = HEADERS.iter().find(|(known, _)| known.as_bytes() == name) else {
        return Ok(());
    };
    let is_allowed = match allowed {
        _ if value.is_empty() => true,
        Allowed::Publishable => permissions.can_publish_all(value),
        Allowed::Only(only) => value.eq_ignore_ascii_case(only.as_bytes()),
        Allowed::Nothing => false,
    };
    is_allowed.then_some(()).ok_or(Breach::Header(name))
}

/// The API ignores the subjects that this does not parse.
fn api_request(subject: &[u8]) -> Option<ApiRequest<'_>> {
    if !reserved::is_api_request(subject) {
        return None;
    }
    ApiRequest::parse(str::from_utf8(subject).ok()?)
}

fn check_request(
    permissions: &Permissions,
    request: &ApiRequest<'_>,
    envelope: Envelope<'_>,
) -> Result<Reach, Breach> {
    let payload = envelope.payload.ok_or(Breach::Unchecked);
    match request.verb {
        Verb::ConsumerCreate | Verb::ConsumerDurableCreate => {
            let body: CreateRequest =
                json::parse_tolerantly(payload?).map_err(|_| Breach::Malformed)?;
            let config = &body.config;
            check_destinations(permissions, config)?;
            let filters = Vec::from_iter(config.filters());
            check_filters(permissions, request, &filters)?;
            let has_one_name = config.name.is_empty() || config.name == request.consumer;
            if has_one_name && equivalents::may_manage(permissions, request) {
                return Ok(Reach::Named);
            }
            check_watcher(config)?;
            Ok(Reach::OwnConsumers)
        }
        // A consumer's info has its deliver subject, which may be another user's inbox.
        Verb::ConsumerInfo | Verb::ConsumerDelete
            if !permissions.names_last_token(envelope.subject)
                && !equivalents::may_manage(permissions, request) =>
        {
            payload.map(|_| Reach::OwnConsumers)
        }
        Verb::StreamInfo if json::is_structured(payload?) => {
            let body: InfoRequest =
                json::parse_tolerantly(payload?).map_err(|_| Breach::Malformed)?;
            if !body.subjects_filter.is_empty() {
                check_filters(permissions, request, &[body.subjects_filter.as_str()])?;
            }
            Ok(Reach::Named)
        }
        Verb::DirectGet if !request.rest.is_empty() && !json::is_blank(payload?) => {
            Err(Breach::GetBody)
        }
        _ => Ok(Reach::Named),
    }
}

/// A confined user's consumers deliver only to the user.
fn check_destinations(permissions: &Permissions, config: &ConsumerConfig) -> Result<(), Breach> {
    if config.is_push() && !is_own_inbox(permissions, config.deliver_subject.as_bytes()) {
        return Err(Breach::DeliverSubject);
    }
    let is_extension = |key: &String| key.starts_with(keys::WEIR_PREFIX);
    check_settings(&[
        ("direct", config.direct),
        ("sourcing", config.sourcing),
        ("metadata", config.metadata.keys().any(is_extension)),
    ])
}

/// A watcher holds no messages, and ends with its user.
fn check_watcher(config: &ConsumerConfig) -> Result<(), Breach> {
    let expires = (0..=INACTIVE_THRESHOLD_NS_MAX).contains(&config.inactive_threshold_ns);
    let is_paused = config.pause_until.is_some_and(|until| !until.is_unset());
    check_settings(&[
        ("durable_name", config.is_durable()),
        ("inactive_threshold", !expires),
        ("pause_until", is_paused),
        ("ack_policy", config.ack_policy != AckPolicy::None),
    ])
}

/// Each setting comes with whether it is refused.
fn check_settings(settings: &[(&'static str, bool)]) -> Result<(), Breach> {
    match settings.iter().find(|(_, is_refused)| *is_refused) {
        Some(&(name, _)) => Err(Breach::Setting(name)),
        None => Ok(()),
    }
}

/// A user may read a filter if it may create a consumer with that filter in the request's subject. Some clients put
/// their filters only in the body. No filter at all stands for the whole stream.
fn check_filters(
    permissions: &Permissions,
    request: &ApiRequest<'_>,
    filters: &[&str],
) -> Result<(), Breach> {
    let may_watch = |filter: &str| equivalents::may_watch(permissions, request, filter);
    let bucket = request.stream.strip_prefix("KV_");
    let is_allowed = may_watch(">")
        || bucket.is_some_and(|bucket| may_watch(&format!("$KV.{bucket}.>")))
        || equivalents::may_watch_all(permissions, request, filters);
    is_allowed.then_some(()).ok_or(Breach::Filter)
}

#[cfg(test)]
mod tests;
