//! Routes responses back to the requesting account.
//!
//! A request that crosses into an account carries a reply subject of that account, `_R_.<account's prefix>.<token>`.
//! The server that imported the request subscribes to it, and forwards the response to the requester's reply subject.

use std::{
    sync::{Arc, Weak},
    time::Instant,
};

use parking_lot::Mutex;
use wire::{
    Field,
    headers::{self, SERVICE_REPLY},
};

use super::{Message, NoTrace, latency::Outcome};
use crate::{
    batch, deliver,
    import_chain::{Crossing, ImportChain},
    model::{
        account::Account,
        delivery::{Delivery, Handler, OriginKind},
        pending::{Destination, PendingResponse, PendingTable, Token},
        subscription::{NewSub, Sub, Target},
        trace,
    },
    reserved,
    sharing::remote_latency,
    worklist::Reminder,
};

/// The lengths of an account's prefix and of a token.
const PREFIX_LEN: usize = 6;
const TOKEN_LEN: usize = 11;
/// Imports through which a reply subject is followed back to its requester.
const MAX_REPLY_HOPS: usize = 8;
const ALPHABET: &[u8; 62] = b"0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";

/// The pending responses of one account.
pub struct Responses {
    prefix: String,
    table: Mutex<PendingTable>,
    expiry: Arc<Reminder<String>>,
}

impl Account {
    /// This account's pending responses. The first call subscribes to their reply subjects.
    pub fn responses(self: &Arc<Self>) -> Arc<Responses> {
        if let Some(responses) = self.response_table.get() {
            return responses.clone();
        }
        let mut is_new = false;
        let responses = self.response_table.get_or_init(|| {
            is_new = true;
            let letter = || char::from(ALPHABET[rand::random_range(..ALPHABET.len())]);
            let prefix: String = (0..PREFIX_LEN).map(|_| letter()).collect();
            Arc::new(Responses {
                prefix: format!("{SERVICE_REPLY}{prefix}."),
                expiry: self.expiry.clone(),
                table: Mutex::default(),
            })
        });
        if is_new {
            let listener = Listener {
                responses: responses.clone(),
                account: Arc::downgrade(self),
            };
            let sub = Sub::new(NewSub {
                target: Target::Handler(Arc::new(listener)),
                subject: format!("{}>", responses.prefix).as_bytes(),
                queue: b"",
                sid: b"",
                deny: None,
                weight: 1,
                gossip: true,
            });
            batch::run(|| self.insert(&sub));
        }
        responses.clone()
    }

    /// Whether a message on `subject` reaches a subscriber. The reply subject of a request that this
    /// server imported counts only while the requester still listens.
    pub fn has_recipient(&self, subject: &[u8]) -> bool {
        let is_reachable = |account: &Account, subject: &[u8]| {
            account.has_interest(subject) || account.reply_routes.get(subject).is_some()
        };
        self.at_recipient(subject, is_reachable) == Some(true)
    }

    /// Calls `ask` with the account and subject where a message on `subject` ends up on this server, if it does
    /// anywhere.
    pub fn at_recipient<T>(
        &self,
        subject: &[u8],
        ask: impl FnOnce(&Account, &[u8]) -> T,
    ) -> Option<T> {
        self.follow_reply(subject, MAX_REPLY_HOPS, ask)
    }

    fn follow_reply<T>(
        &self,
        subject: &[u8],
        hops: usize,
        ask: impl FnOnce(&Account, &[u8]) -> T,
    ) -> Option<T> {
        let responses = self.response_table.get().filter(|_| hops > 0);
        let Some((responses, token)) =
            responses.and_then(|table| Some((table, table.token(subject)?)))
        else {
            return Some(ask(self, subject));
        };
        let requester =
            |expected: &PendingResponse| (expected.account.clone(), expected.reply.clone());
        let requester = responses.table.lock().get(token).map(requester);
        requester.and_then(|(account, reply)| {
            let mapped = account.mapped(&reply);
            account.follow_reply(mapped.as_deref().unwrap_or(&reply), hops - 1, ask)
        })
    }

    /// Drops pending responses that have timed out or whose requester has unsubscribed.
    pub fn expire_responses(&self, now: Instant) {
        if let Some(responses) = self.response_table.get() {
            responses.expire(now);
        }
    }
}

impl Responses {
    /// Registers a pending response; `None` if that is refused.
    pub fn expect(&self, expected: PendingResponse) -> Option<Token> {
        let token = self.table.lock().insert(expected);
        self.expiry.set();
        token
    }

    /// Calls `show` with every pending response.
    pub fn with_each<R>(&self, mut show: impl FnMut(Token, &PendingResponse) -> R) -> Vec<R> {
        let table = self.table.lock();
        table
            .iter()
            .map(|(token, expected)| show(token, expected))
            .collect()
    }

    /// The reply subject of a measured request.
    pub fn measured_subject(&self, token: Token) -> Vec<u8> {
        let mut subject = self.subject(token);
        subject.extend_from_slice(remote_latency::MARK);
        subject
    }

    /// The reply subject for a token.
    pub fn subject(&self, token: Token) -> Vec<u8> {
        let mut subject = self.prefix.clone().into_bytes();
        let mut rest = token;
        for _ in 0..TOKEN_LEN {
            subject.push(ALPHABET[(rest % ALPHABET.len() as u64) as usize]);
            rest /= ALPHABET.len() as u64;
        }
        subject
    }

    fn token(&self, subject: &[u8]) -> Option<Token> {
        let rest = subject.strip_prefix(self.prefix.as_bytes())?;
        let (letters, mark) = rest.split_at_checked(TOKEN_LEN)?;
        if !matches!(mark, b"" | remote_latency::MARK | reserved::MEASUREMENT) {
            return None;
        }
        letters.iter().rev().try_fold(0, |token: Token, letter| {
            let digit = ALPHABET.iter().position(|known| known == letter)?;
            token
                .checked_mul(ALPHABET.len() as u64)?
                .checked_add(digit as u64)
        })
    }

    /// Drops the pending response of a request that had no responders.
    pub fn no_responders(&self, token: Token) {
        let expected = self.table.lock().remove(token);
        if let Some(measure) = expected.and_then(|expected| expected.measure) {
            measure.report(Outcome::Unavailable);
        }
    }

    pub fn forget(&self, token: Token) {
        self.table.lock().remove(token);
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
            return;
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
        // With that reply subject, the sender's own header would pass for a server's.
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
        let delivered = deliver::deliver_uncached(&message, NoTrace);
        if !delivered {
            self.responses.forget(token);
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
            kind: expected.kind,
            threshold: expected.threshold,
            share: false,
            measure: None,
        })?;
        Some(responses.subject(token))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::worklist::Worklist;

    #[test]
    fn a_token_is_read_back_from_its_subject() {
        let responses = Responses {
            prefix: "_R_.AbCdEf.".to_owned(),
            expiry: Arc::new(Arc::new(Worklist::default()).reminder(String::new())),
            table: Mutex::default(),
        };
        for token in [0, 1, 61, 62, u64::MAX, 0x0123_4567_89ab_cdef] {
            assert_eq!(responses.token(&responses.subject(token)), Some(token));
            let measured = responses.measured_subject(token);
            assert!(remote_latency::is_measured(&measured));
            assert_eq!(responses.token(&measured), Some(token));
        }
        for subject in [
            "_R_.AbCdEf.",
            "_R_.AbCdEf.x",
            "_R_.AbCdEf.00000000000.X",
            "_R_.other.00000000000",
            "_R_.AbCdEf.0000000000!",
            "_R_.AbCdEf.zzzzzzzzzzz",
        ] {
            assert_eq!(responses.token(subject.as_bytes()), None, "{subject}");
        }
    }
}
