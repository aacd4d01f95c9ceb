//! Forwards a request into the account that exports the service.

use std::{
    sync::Arc,
    time::{Instant, SystemTime},
};

use wire::{Field, headers};

use super::{NoTrace, latency};
use crate::{
    deliver,
    import_chain::{self, Crossing, ImportChain},
    model::{
        account::Account,
        delivery::Origin,
        imports::ServiceLink,
        latency::Measurement,
        message::Message,
        pending::{PendingResponse, Token},
        registry::Registry,
        subscription::Sub,
        trace::{self, Trace},
    },
    request_info, reserved,
    sharing_rules::ResponseKind,
};

/// Forwards a request that matched the import's subscription `sub` into the exporting account. Returns whether any
/// subscriber received it.
pub fn deliver(
    message: &Message<'_>,
    sub: &Sub,
    link: &ServiceLink,
    trace: Option<&Arc<Trace>>,
) -> bool {
    // The server where it was published has already applied the import.
    let is_taken = message.relayed.is_some_and(|relayed| !relayed.uses_imports);
    if is_taken || !import_chain::may_cross(message.chain, &link.service) {
        return false;
    }
    let (Some(registry), Some(importer)) = (link.registry.upgrade(), link.importer.upgrade())
    else {
        return false;
    };
    let renamed = link.renaming.as_ref().map(|it| it.undo(&message.subject));
    let imported = match &renamed {
        None => message.subject.as_bytes(),
        Some(Some(name)) => &name[..],
        Some(None) => return false,
    };
    let mapped = link.exporter.mapped(imported);
    let Some(subject) = Field::new(mapped.as_deref().unwrap_or(imported)) else {
        return false;
    };
    let is_snapshot_chunk = message
        .reply
        .as_deref()
        .is_some_and(reserved::is_local_jetstream);
    let chain = ImportChain {
        last: &link.service,
        crossing: match message.is_from_consumer() || is_snapshot_chunk {
            true => Crossing::FromConsumer,
            false => Crossing::Request,
        },
        before: message.chain,
    };
    if is_forged_server_request(message, &subject, &chain) {
        return false;
    }
    let is_dry_run = trace.is_some_and(|trace| trace.is_dry_run());
    if let Some(trace) = trace {
        trace.served(&link.exporter, &message.subject, &subject);
        if is_dry_run && !link.allow_trace {
            return false;
        }
    }
    let (header_len, body) = with_request_info(message, link, &registry, &importer);
    let responses = link.exporter.responses();
    let mut expected: Option<(Token, Vec<u8>)> = None;
    if let Some(reply) = message.reply.filter(|_| !is_dry_run) {
        let measure = measure(message, link, &registry, &importer);
        let is_measured = measure.is_some();
        let token = responses.expect(PendingResponse {
            account: importer.clone(),
            reply: reply.as_bytes().into(),
            service: link.service.clone(),
            request: imported.into(),
            is_reverse: false,
            kind: link.responses,
            threshold: link.threshold,
            share: link.share,
            measure,
        });
        let Some(token) = token else {
            return false;
        };
        // The import may have ended, and its responses been rechecked, just before this one was registered.
        if sub.is_closed() && !importer.links.lock().covers(link.exporter.name(), imported) {
            responses.forget(token);
            return false;
        }
        let subject = match is_measured {
            true => responses.measured_subject(token),
            false => responses.subject(token),
        };
        expected = Some((token, subject));
    }
    let request = Message {
        account: &link.exporter,
        subject,
        shown: None,
        reply: expected.as_ref().and_then(|(_, reply)| Field::new(reply)),
        header_len,
        body: &body,
        origin: message.origin,
        chain: Some(&chain),
        relayed: None,
        export: None,
    };
    let delivered = match trace {
        None => deliver::deliver_uncached(&request, NoTrace),
        Some(trace) => deliver_traced(&request, imported, link, trace, &importer),
    };
    if !delivered && let Some((token, _)) = expected {
        responses.no_responders(token);
    }
    delivered
}

/// Whether the message would reach a server's API on `subject` without its sender's permissions having been checked.
fn is_forged_server_request(
    message: &Message<'_>,
    subject: &[u8],
    chain: &ImportChain<'_>,
) -> bool {
    // The requester chose where a response goes, and may not be allowed to publish there itself.
    if import_chain::includes(message.chain, Crossing::Response)
        && (reserved::is_api_request(subject) || reserved::is_consumer_reply(subject))
        && !reserved::is_consumer_reply(&message.subject)
    {
        return true;
    }
    // The same applies to a response that this server sends directly. The server's own requests all have a reply
    // subject.
    if message.origin.kind == Origin::SYSTEM.kind
        && message.reply.is_none()
        && reserved::is_api_request(subject)
    {
        return true;
    }
    // The new reply subject would hide that a consumer sent the request, and so bypass `Handler::reads_consumers`.
    reserved::is_server_api(subject) && import_chain::includes(Some(chain), Crossing::FromConsumer)
}

/// Delivers a traced request. Other servers see it only in the exporting account, so they send their reports to a
/// subject there, from which they are forwarded to the trace's destination.
fn deliver_traced(
    request: &Message<'_>,
    imported: &[u8],
    link: &ServiceLink,
    trace: &Arc<Trace>,
    importer: &Arc<Account>,
) -> bool {
    let (block, payload) = request.body.split_at(request.header_len);
    let deliver = |block, trace| {
        let (header_len, body) = trace::with_block(block, payload);
        let request = Message {
            header_len,
            body: &body,
            ..*request
        };
        deliver::deliver_uncached(&request, trace)
    };
    if !link.allow_trace {
        return deliver(trace::disabled(block), None);
    }
    let responses = link.exporter.responses();
    let token = responses.expect(PendingResponse {
        account: importer.clone(),
        reply: trace.destination(block).into(),
        service: link.service.clone(),
        request: imported.into(),
        is_reverse: false,
        kind: ResponseKind::Stream,
        threshold: link.threshold,
        share: false,
        measure: None,
    });
    let Some(token) = token else {
        return deliver(trace::disabled(block), None);
    };
    let hops = trace.hops();
    let reports = responses.subject(token);
    let delivered = deliver(trace::redirected(block, &reports), Some(trace));
    if trace.hops() == hops {
        responses.forget(token);
    }
    delivered
}

/// The length of the header block, and the message's bytes with the request info header.
fn with_request_info(
    message: &Message<'_>,
    link: &ServiceLink,
    registry: &Registry,
    importer: &Account,
) -> (usize, Vec<u8>) {
    let (block, payload) = message.body.split_at(message.header_len);
    // A server wrote the header of a request that crossed an import; that of a response is its sender's.
    let is_chained = message
        .chain
        .is_some_and(|chain| chain.crossing != Crossing::Response);
    let earlier = headers::get(block, headers::REQUEST_INFO).filter(|_| is_chained);
    let info = match earlier {
        Some(info) => request_info::forwarded_request_info(
            info,
            importer,
            link.share || link.is_system,
            registry,
        ),
        None => request_info::request_info(
            registry,
            requester(message),
            importer,
            link.share,
            link.is_system,
            message.reply.as_deref(),
        ),
    };
    let block = headers::with_trusted(block, headers::REQUEST_INFO, info);
    // Rewriting the headers can move a client's capture mark to the front, where it would be mistaken for a device's.
    wire::mqtt::without_capture_mark(&block, payload)
        .unwrap_or_else(|| trace::with_block(block, payload))
}

/// The origin that a request is attributed to. A response becomes a request only because the importing account chose a
/// service as its reply subject, so it must not borrow the identity of the client that responded.
fn requester(message: &Message<'_>) -> Origin {
    match import_chain::includes(message.chain, Crossing::Response) {
        true => Origin::SYSTEM,
        false => message.origin,
    }
}

fn measure(
    message: &Message<'_>,
    link: &ServiceLink,
    registry: &Arc<Registry>,
    importer: &Account,
) -> Option<Box<Measurement>> {
    let latency = link.latency.as_ref()?;
    let block = &message.body[..message.header_len];
    let header = latency::sampled(latency.sampling, block)?;
    Some(Box::new(Measurement {
        registry: Arc::downgrade(registry),
        exporter: Arc::downgrade(&link.exporter),
        latency: latency.clone(),
        requestor: request_info::of_sender(registry, requester(message), importer, link.share),
        header,
        started: SystemTime::now(),
        started_at: Instant::now(),
        remote: None,
    }))
}
