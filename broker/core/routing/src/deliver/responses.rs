//! Routes responses back to the requesting account.
//!
//! A request that crosses into an account carries a reply subject of that account, `_R_.<account's prefix>.<token>`.
//! The server that imported the request subscribes to it, and forwards the response to the requester's reply subject.

use std::{
    sync::{Arc, Weak},
    time::Instant,
};

use wire::{Field, headers};

use super::{NoTrace, latency::Outcome};
use crate::{
    batch, deliver,
    import_chain::{Crossing, ImportChain},
    model::{
        account::Account,
        delivery::{Delivery, Handler, OriginKind},
        message::Message,
        pending::{Destination, PendingResponse, Token},
        responses::Responses,
        subscription::{Sub, Target},
        trace,
    },
    reserved,
};

impl Account {
    /// This account's pending responses. The first call subscribes to their reply subjects.
    pub fn responses(self: &Arc<Self>) -> Arc<Responses> {
        if let Some(responses) = self.response_table.get() {
            return responses.clone();
        }
        let mut is_new = false;
        let responses = self.response_table.get_or_init(|| {
            is_new = true;
            Arc::new(Responses::new(self.expiry.clone()))
        });
        if is_new {
            let listener = Listener {
                responses: responses.clone(),
                account: Arc::downgrade(self),
            };
            let target = Target::Handler(Arc::new(listener));
            let sub = Sub::internal(target, format!("{}>", responses.prefix).as_bytes(), true);
            batch::run(|| self.insert(&sub));
        }
        responses.clone()
    }

    /// Drops pending responses that have timed out or whose requester has unsubscribed.
    pub fn expire_responses(&self, now: Instant) {
        if let Some(responses) = self.response_table.get() {
            responses.expire(now);
        }
    }
}

impl Responses {
    /// Drops the pending response of a request that had no responders.
    pub fn no_responders(&self, token: Token) {
        let expected = self.table.lock().remove(token);
        if let Some(measure) = expected.and_then(|expected| expected.measure) {
            measure.report(Outcome::Unavailable);
        }
    }

    fn expire(&self, now: Instant) {
        let (late, others) = self.table.lock().check(now);
        // Checked outside the lock, so that requests do not wait for it.
        let is_abandoned = |to: &Destination| {
            let mapped = to.account.mapped(&to.reply);
            let reply = mapped.as_deref().unwrap_or(&to.reply);
            !to.account.has_interest(reply) && to.account.reply_routes.get(reply).is_none()
        };
        let abandoned: Vec<Destination> = others.into_iter().filter(is_abandoned).collect();
        let abandoned: Vec<PendingResponse> = {
            let mut table = self.table.lock();
            let tokens = abandoned.iter().map(|to| to.token);
            tokens.filter_map(|token| table.remove(token)).collect()
        };
        if self.table.lock().iter().next().is_some() {
            self.expiry.set();
        }
        let report = |ended: Vec<PendingResponse>, outcome| {
            for measure in ended.into_iter().filter_map(|expected| expected.measure) {
                measure.report(outcome);
            }
        };
        report(late, Outcome::ServiceTimeout);
        report(abandoned, Outcome::RequestTimeout);
    }
}

/// Receives the responses of one account.
struct Listener {
    responses: Arc<Responses>,
    account: Weak<Account>,
}

impl Handler for Listener {
    fn reads_consumers(&self) -> bool {
        true
    }

    fn deliver(&self, response: &Delivery<'_>) {
        let Some(token) = self.responses.token(response.routed) else {
            return;
        };
        if response.routed.ends_with(reserved::MEASUREMENT) {
            // Only servers may report a measurement.
            if matches!(
                response.origin.kind,
                OriginKind::Route | OriginKind::Gateway
            ) && let Ok(part) = serde_json::from_slice(response.payload())
            {
                self.responses.table.lock().complete(token, part);
            }
            return;
        }
        let Some(expected) = self
            .responses
            .table
            .lock()
            .take(token, response.body.is_empty())
        else {
            return report_if_delivery(response);
        };
        // A response with a reply subject is itself a request, in the other direction.
        let back = match response.reply {
            b"" => None,
            // Acknowledgements have an import of their own.
            ack if ack.starts_with(reserved::ACK) => Some(ack.to_vec()),
            _ => self.expect_back(response, &expected),
        };
        // The trace of a response records that it leaves this account, and ends there.
        let mut block = response.trace.map(|trace| {
            trace.served(&expected.account, response.routed, &expected.reply);
            trace::disabled(response.headers())
        });
        // With this reply subject, a request info header from the sender would be trusted as if a server had written
        // it.
        let current = block.as_deref().unwrap_or(response.headers());
        if headers::request_info(current, back.as_deref().unwrap_or_default()).is_some() {
            block = Some(headers::without(current, |name| {
                name == headers::REQUEST_INFO.as_bytes()
            }));
        }
        let rewritten = block.map(|block| trace::with_block(block, response.payload()));
        let (header_len, body) = match &rewritten {
            Some((header_len, body)) => (*header_len, &body[..]),
            None => (response.header_len, response.body),
        };
        let chain = ImportChain {
            last: &expected.service,
            crossing: Crossing::Response,
            before: response.chain,
        };
        let mapped = expected.account.mapped(&expected.reply);
        let Some(subject) = Field::new(mapped.as_deref().unwrap_or(&expected.reply)) else {
            return self.responses.forget(token);
        };
        let message = Message {
            account: &expected.account,
            subject,
            // Readers of a stream are shown the subject it was stored with.
            shown: match response.subject == response.routed {
                true => None,
                false => Field::new(response.subject),
            },
            reply: back.as_deref().and_then(Field::new),
            header_len,
            body,
            origin: response.origin,
            relayed: None,
            export: None,
            chain: Some(&chain),
        };
        let matches = expected.account.matches(&subject);
        if !deliver::deliver(&message, &matches, NoTrace) {
            self.responses.forget(token);
            report_if_delivery(response);
        }
        if let Some(measure) = &expected.measure {
            measure.report(Outcome::Responded(response.origin));
        }
    }
}

impl Listener {
    fn expect_back(&self, response: &Delivery<'_>, expected: &PendingResponse) -> Option<Vec<u8>> {
        let responses = expected.account.responses();
        let token = responses.expect(PendingResponse {
            account: self.account.upgrade()?,
            reply: response.reply.into(),
            service: expected.service.clone(),
            request: expected.request.clone(),
            is_reverse: !expected.is_reverse,
            kind: expected.kind,
            threshold: expected.threshold,
            share: false,
            measure: None,
        })?;
        Some(responses.subject(token))
    }
}

/// Lets a consumer take back a delivery that has reached no requester. A leader on another server cannot notice that
/// by itself, because it sees interest in all reply subjects of the exporting account.
fn report_if_delivery(response: &Delivery<'_>) {
    if response.reply.starts_with(reserved::ACK) {
        let exporter = response.account;
        exporter.report_refusal(response.reply, response.routed);
    }
}
