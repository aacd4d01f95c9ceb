//! Admits a request that names its keys in the payload, if the one that names them in the subject is allowed.
//!
//! Official clients get and watch keys in both forms. An allow list cannot have the first, because a server that ignores
//! confinement would then open the whole stream.

use identity::Permissions;
use jetstream::{
    api::{ApiRequest, Verb, consumer::CreateRequest, stream::MsgGetRequest},
    json,
};

use super::api_request;
use crate::ingress::Envelope;

/// Stands for the consumer's name in a request that has none.
const ANY_CONSUMER: &str = "_";

/// Whether a confined user may send this message, although no allow entry matches its subject.
#[inline(never)]
pub(in crate::ingress) fn has_allowed_equivalent(
    permissions: &Permissions,
    envelope: Envelope<'_>,
) -> bool {
    if !permissions.is_confined() || permissions.denies_publishing(envelope.subject) {
        return false;
    }
    let request = api_request(envelope.subject).filter(|request| request.rest.is_empty());
    let Some((request, payload)) = request.zip(envelope.payload) else {
        return false;
    };
    match request.verb {
        Verb::ConsumerCreate => is_allowed_watch(permissions, &request, payload),
        Verb::DirectGet | Verb::StreamMsgGet => is_allowed_get(permissions, &request, payload),
        _ => false,
    }
}

/// Whether the user may create the request's consumer with this filter in the subject.
pub(super) fn may_watch(permissions: &Permissions, request: &ApiRequest<'_>, filter: &str) -> bool {
    let consumer = match request.consumer {
        "" => ANY_CONSUMER,
        name => name,
    };
    let call = format!("CONSUMER.CREATE.{}.{consumer}.{filter}", request.stream);
    may_call(permissions, request, &call)
}

/// Whether the user may create the request's consumer as a durable one. No grant implies that, so its permissions do.
pub(super) fn may_manage(permissions: &Permissions, request: &ApiRequest<'_>) -> bool {
    let (stream, consumer) = (request.stream, request.consumer);
    let call = format!("CONSUMER.DURABLE.CREATE.{stream}.{consumer}");
    may_call(permissions, request, &call)
}

fn is_allowed_watch(permissions: &Permissions, request: &ApiRequest<'_>, payload: &[u8]) -> bool {
    let Ok(CreateRequest { config, .. }) = json::parse_tolerantly(payload) else {
        return false;
    };
    // Permissions would not see such a name. No official client sends one.
    let hides_name = request.consumer.is_empty() && !config.name.is_empty();
    let filters = Vec::from_iter(config.filters());
    !hides_name && may_watch_all(permissions, request, &filters)
}

/// No filter at all stands for the whole stream, and has no equivalent.
pub(super) fn may_watch_all(
    permissions: &Permissions,
    request: &ApiRequest<'_>,
    filters: &[&str],
) -> bool {
    let is_allowed = |filter: &&str| may_watch(permissions, request, filter);
    !filters.is_empty() && filters.iter().all(is_allowed)
}

/// Only a get of a subject's last message has an equivalent. Any other field could select another message.
fn is_allowed_get(permissions: &Permissions, request: &ApiRequest<'_>, payload: &[u8]) -> bool {
    let Ok(body) = json::parse::<MsgGetRequest>(payload) else {
        return false;
    };
    let call = format!("DIRECT.GET.{}.{}", request.stream, body.last_by_subj);
    let other_fields = MsgGetRequest {
        last_by_subj: String::new(),
        no_hdr: false,
        ..body
    };
    other_fields == MsgGetRequest::default() && may_call(permissions, request, &call)
}

/// In the request's domain. A call with an empty or malformed filter is not a valid subject, and is refused.
fn may_call(permissions: &Permissions, request: &ApiRequest<'_>, call: &str) -> bool {
    let subject = match request.domain {
        Some(domain) => format!("$JS.{domain}.API.{call}"),
        None => format!("$JS.API.{call}"),
    };
    permissions.can_publish_all(subject.as_bytes())
}
