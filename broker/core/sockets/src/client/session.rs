//! One client: the operations of the client protocol.
//!
//! A [`Session`] is owned by the connection's task. [`Session::process`] takes bytes and never
//! waits; whatever needs waiting (a login) is handed back to the driver.

mod login;
mod traced;

use std::sync::{Arc, atomic::Ordering};

use routing::{
    account::{Account, ToolSlot},
    backpressure,
    connection::{Connection, traits},
    deliver::{MaybeTrace, Message, NoTrace},
    ingress::{self, Sender},
    protocol_log, reserved,
    subscription::{NewSub, Sub, Target},
    trace,
};
use wire::{
    CloseReason, ConnectOptions, Error, Field,
    client::{Op, Parsed, Publish},
    encode,
    headers::Builder,
};

use super::Clients;
use crate::{
    drive::{InboundBudget, Next, Protocol},
    login::{ReauthFailure, kind_of},
    shared::ClientEvent,
};

/// From this size on, a message waits for a paused link before it is published.
const LARGE_MESSAGE_BYTES: usize = 64 * 1024;
use routing::snapshot::{ClosedRecord, snapshot};

/// Buffer space for a short control message.
const SHORT_BYTES: usize = 256;

pub(crate) struct Session {
    clients: Arc<Clients>,
    connection: Arc<Connection>,
    limits: wire::client::Limits,
    /// Present after the login.
    sender: Option<Sender>,
    tool_slot: Option<ToolSlot>,
    /// The server was at `max_connections` when this connection arrived.
    is_excess: bool,
    max_subscriptions: usize,
    verbose: bool,
    pedantic: bool,
    no_responders: bool,
    async_info: bool,
    has_sent_connect_info: bool,
    /// A CONNECT was received.
    has_connected: bool,
    /// The next large message has waited for a paused link already.
    has_waited_for_link: bool,
    in_messages: u64,
    in_bytes: u64,
}

impl Protocol for Session {
    fn inbound_budget(&self) -> InboundBudget<'_> {
        let sender = self.sender.as_ref();
        sender.map_or(InboundBudget::Anonymous, |it| {
            InboundBudget::of(it.account(), &it.throttle)
        })
    }

    /// Processes every complete operation in `buf`. Returns the number of bytes consumed.
    fn process(&mut self, buf: &[u8]) -> (usize, Next) {
        let (messages, bytes) = (self.in_messages, self.in_bytes);
        let mut done = 0;
        let next = loop {
            if self.sender.is_none()
                && let Some(next) = self.before_login(&buf[done..])
            {
                break next;
            }
            let limits = match buf.get(done) {
                Some(b'C' | b'c') => &self.connect_limits(),
                _ => &self.limits,
            };
            match wire::client::parse(&buf[done..], limits) {
                Ok(Parsed::Complete { op, consumed }) => {
                    if let Op::Pub(publish) = &op
                        && publish.message.len() >= LARGE_MESSAGE_BYTES
                        && self.waits_for_link(publish)
                    {
                        break Next::Backpressure;
                    }
                    if let (Op::Pub(publish), Some(sender)) = (&op, &mut self.sender)
                        && let Some(pause) = sender
                            .throttle
                            .delay(&publish.subject, publish.message.len())
                    {
                        break Next::Wait(pause);
                    }
                    done += consumed;
                    match self.handle_op(op) {
                        Ok(None) if backpressure::must_stop() => break Next::Backpressure,
                        Ok(None) => {}
                        Ok(Some(next)) => break next,
                        Err(error) => break self.fail(error),
                    }
                }
                Ok(Parsed::Incomplete { needed }) => break Next::Read { needed },
                Err(error) => {
                    if matches!(error, Error::MaxPayload) {
                        self.trace_oversized_message(&buf[done..]);
                    }
                    break self.fail(error);
                }
            }
        };
        self.flush_counters(messages, bytes);
        protocol_log::received(&self.connection, &buf[..done]);
        (done, next)
    }

    async fn login(&mut self, options: Option<Box<ConnectOptions>>) -> Result<(), Next> {
        let is_explicit = options.is_some();
        // The client has met its deadline. The authenticator has its own timeout.
        self.connection.set_deadline_ms(u64::MAX);
        match self.try_login(options.unwrap_or_default()).await {
            Ok(()) if is_explicit => self.ok(),
            Ok(()) => {}
            Err(error) => return Err(self.fail(error)),
        }
        let connection = &self.connection;
        self.clients
            .shared
            .notify_watcher(|| ClientEvent::Connected(snapshot(connection)));
        Ok(())
    }

    async fn reauthenticate(&mut self) -> Result<(), Next> {
        match self.try_reauthenticate().await {
            Ok(()) => Ok(()),
            Err(ReauthFailure::WithError(error)) => Err(self.fail(error)),
            Err(ReauthFailure::Silent) => {
                self.connection.close(CloseReason::ClientClosed);
                Err(Next::Close)
            }
        }
    }

    fn refresh_limits(&mut self) {
        Session::refresh_limits(self);
    }

    fn stalls_on_slow_consumers(&self) -> bool {
        !self.clients.shared.limits().no_fast_producer_stall
    }

    fn end(&mut self) {
        self.connection.close(CloseReason::ClientClosed);
        let closed_record = ClosedRecord::of(&self.connection);
        self.leave_account();
        self.clients
            .shared
            .record_closed_client(&self.connection, closed_record);
    }
}

impl Session {
    pub fn new(clients: Arc<Clients>, connection: Arc<Connection>, is_excess: bool) -> Session {
        let defaults = ConnectOptions::default();
        let limits = wire::client::Limits {
            max_control_line: clients.shared.limits().max_control_line,
            max_payload: Some(clients.shared.limits().max_payload),
            headers: false,
        };
        Session {
            clients,
            connection,
            limits,
            sender: None,
            tool_slot: None,
            is_excess,
            max_subscriptions: usize::MAX,
            verbose: defaults.verbose,
            pedantic: defaults.pedantic,
            no_responders: false,
            async_info: false,
            has_sent_connect_info: false,
            has_connected: false,
            has_waited_for_link: false,
            in_messages: 0,
            in_bytes: 0,
        }
    }

    fn account(&self) -> Option<&Arc<Account>> {
        self.sender.as_ref().map(Sender::account)
    }

    fn leave_account(&mut self) {
        self.tool_slot = None;
        if let Some(sender) = self.sender.take() {
            self.drop_subscriptions(sender.account());
            match std::mem::take(&mut self.connection.facts.lock().is_reserved) {
                true => sender.account().leave_reserved(),
                false => sender.account().leave(),
            }
        }
    }

    /// Whether a large message must wait for a paused link. Each message waits at most once, so that it keeps its place
    /// among the waiting publishers.
    #[cold]
    fn waits_for_link(&mut self, publish: &Publish<'_>) -> bool {
        let (subject, bytes) = (&*publish.subject, publish.message.len());
        let must_wait =
            |account: &Arc<Account>| backpressure::must_wait_before(account, subject, bytes);
        self.has_waited_for_link =
            !self.has_waited_for_link && self.account().is_some_and(must_wait);
        self.has_waited_for_link
    }

    /// Publishes the counters, once per buffer.
    fn flush_counters(&mut self, messages_before: u64, bytes_before: u64) {
        let messages = self.in_messages - messages_before;
        if messages == 0 {
            return;
        }
        self.connection
            .in_messages
            .store(self.in_messages, Ordering::Relaxed);
        self.connection
            .in_bytes
            .store(self.in_bytes, Ordering::Relaxed);
        if let Some(account) = self.account() {
            account.in_messages.fetch_add(messages, Ordering::Relaxed);
            account
                .in_bytes
                .fetch_add(self.in_bytes - bytes_before, Ordering::Relaxed);
        }
    }

    /// Decides by the verb alone, so that nothing is buffered for an unauthenticated client. A client that is not
    /// required to authenticate may start with any operation: it is then logged in with default options, and the
    /// operation is parsed again.
    #[cold]
    fn before_login(&self, input: &[u8]) -> Option<Next> {
        let begins = |verb: &[u8]| {
            input
                .iter()
                .zip(verb)
                .all(|(a, b)| a.eq_ignore_ascii_case(b))
        };
        if begins(b"CONNECT") {
            return None;
        }
        let (authenticator, kind) = (
            self.clients.shared.authenticator(),
            kind_of(&self.connection),
        );
        if authenticator.auth_required_of(kind) {
            return Some(self.fail(Error::AuthorizationViolation));
        }
        let needs_account = [&b"PUB"[..], b"HPUB", b"SUB", b"UNSUB"]
            .into_iter()
            .any(begins);
        // If users are configured, a ping also logs in, which cancels the authentication timeout.
        let logs_in = needs_account || begins(b"PING") && authenticator.has_users(kind);
        // One letter does not tell PUB from PONG.
        (logs_in && input.len() > 1).then_some(Next::ImplicitLogin)
    }

    fn handle_op(&mut self, op: Op<'_>) -> Result<Option<Next>, Error> {
        match op {
            Op::Pub(publish) => self.publish(&publish)?,
            Op::InvalidPub => self.report_error(&Error::InvalidPublishSubject),
            Op::Sub {
                subject,
                queue,
                sid,
            } => self.subscribe(subject, queue, sid)?,
            Op::Unsub { sid, max } => self.unsubscribe(sid, max),
            Op::Ping => self.ping(),
            Op::Pong => self.connection.note_pong(),
            Op::Connect(json) => {
                let mut options = ConnectOptions::parse(json)
                    .map_err(|_| Error::Malformed { verb: "CONNECT" })?;
                if let Some(account) = self.account() {
                    self.inherit_omitted_options(json, &mut options);
                    if self.has_connected {
                        // A repeated CONNECT starts without subscriptions.
                        self.drop_subscriptions(account);
                    }
                }
                self.has_connected = true;
                return Ok(Some(Next::Login(Box::new(options))));
            }
            Op::Info(_) | Op::Ok => {}
            Op::Err(_) => return Err(Error::ReportedByClient),
        }
        Ok(None)
    }

    /// Logs an error, and sends it to the client if it has a protocol text.
    fn report_error(&self, error: &Error) {
        self.clients.shared.log_violation(&self.connection, error);
        self.send_error(error);
    }

    fn send_error(&self, error: &Error) {
        if let Some(text) = error.text() {
            self.connection
                .send(SHORT_BYTES + text.len(), |out| encode::err(out, &text));
        }
    }

    fn fail(&self, error: Error) -> Next {
        self.report_error(&error);
        self.connection.close(error.close_reason());
        Next::Close
    }

    fn ok(&self) {
        if self.verbose {
            self.connection.send(SHORT_BYTES, encode::ok);
        }
    }

    fn publish(&mut self, publish: &Publish<'_>) -> Result<(), Error> {
        self.in_messages += 1;
        self.in_bytes += publish.message.len() as u64;
        if publish.header_len > 0 && wire::mqtt::is_from_device(publish.headers()) {
            self.publish_unmarked(publish);
        } else {
            self.route(publish);
        }
        Ok(())
    }

    /// Publishes a message without its MQTT capture header. Streams ignore messages with that header, but one that a
    /// client republishes is a new message and must be stored.
    #[cold]
    fn publish_unmarked(&mut self, publish: &Publish<'_>) {
        if wire::headers::get(publish.headers(), wire::mqtt::CAPTURED).is_none() {
            return self.route(publish);
        }
        let mut message = wire::headers::without(publish.headers(), |name| {
            name == wire::mqtt::CAPTURED.as_bytes()
        });
        let header_len = message.len();
        message.extend_from_slice(&publish.message[publish.header_len..]);
        self.route(&Publish {
            header_len,
            message: &message,
            ..*publish
        });
    }

    #[inline(always)]
    fn route(&mut self, publish: &Publish<'_>) {
        if publish.header_len > 0
            && let Some(account) = self.account()
            && trace::request::is_possible(publish.headers(), account)
        {
            self.publish_maybe_traced(publish);
        } else {
            self.dispatch(publish, NoTrace);
        }
    }

    /// Delivers a message to all permitted, matching subscriptions.
    #[inline]
    fn dispatch<F: MaybeTrace>(&mut self, publish: &Publish<'_>, tracer: F) {
        if self.pedantic && !subject::is_valid_publish(&publish.subject) {
            self.report_error(&Error::InvalidPublishSubject);
        }
        let Some(sender) = &mut self.sender else {
            return;
        };
        let accepted = || {
            if self.verbose {
                self.connection.send(SHORT_BYTES, encode::ok);
            }
        };
        let unanswered = |message: &Message<'_>| {
            if self.no_responders && message.reply.is_some() {
                send_no_responders(&self.connection, message);
            }
        };
        if let Err(refusal) = sender.publish(publish, tracer, accepted, unanswered) {
            self.refuse(publish, &refusal, tracer);
        }
    }

    #[cold]
    fn refuse(&self, publish: &Publish<'_>, refusal: &ingress::Refusal, tracer: impl MaybeTrace) {
        let Some(error) = refusal.error() else { return };
        if let Some(trace) = tracer.trace() {
            trace.refused(error.text().unwrap_or_default());
        }
        let shared = &self.clients.shared;
        shared.log_refusal(&self.connection, &error, refusal.breach());
        self.send_error(&error);
        if let Some(sender) = &self.sender
            && sender.permissions().is_confined()
            && reserved::is_management_request(&publish.subject)
        {
            send_not_granted(&self.connection, &sender.message(publish));
        }
    }

    fn subscribe(&mut self, subject: &[u8], queue: Option<&[u8]>, sid: &[u8]) -> Result<(), Error> {
        let Some(sender) = &self.sender else {
            return Ok(());
        };
        if let Err(error) = self.check_subscribe(sender, subject, queue, sid) {
            self.report_error(&error);
            return Ok(());
        }
        let sub = Sub::new(NewSub {
            target: Target::Client(self.connection.clone()),
            subject,
            queue: queue.unwrap_or_default(),
            sid,
            deny: sender.permissions().delivery_filter(subject, queue),
            weight: 1,
            gossip: true,
        });
        // A duplicate sid keeps its existing subscription, without an error to the client.
        if self.connection.subs.lock().insert(sub.clone()) {
            sender.account().insert(&sub);
        }
        self.ok();
        Ok(())
    }

    fn check_subscribe(
        &self,
        sender: &Sender,
        subject: &[u8],
        queue: Option<&[u8]>,
        sid: &[u8],
    ) -> Result<(), Error> {
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        if queue.is_some_and(reserved::is_queue)
            || !sender.permissions().can_subscribe(subject, queue)
        {
            return Err(Error::SubscribeDenied {
                subject: text(subject),
                queue: queue.map(text),
            });
        }
        if self.clients.shared.limits().has_excess_tokens(subject) {
            return Err(Error::TooManyTokens {
                subject: text(subject),
            });
        }
        let account = sender.account();
        let count = self.connection.subs.lock().len();
        let is_at_limit = count >= self.subscriptions_allowed(account);
        let covers =
            |slot: &ToolSlot| slot.covers(count, subject, sid.len() + queue.map_or(0, <[u8]>::len));
        let is_exempt = !is_at_limit && self.tool_slot.as_ref().is_some_and(covers);
        if count >= self.reserved_subscriptions() && !is_exempt {
            account.admit_subscription(count, is_at_limit)?;
        }
        let is_field = |text| Field::new(text).is_some();
        if !(subject::is_valid_subscribe(subject) && queue.is_none_or(is_field) && is_field(sid)) {
            return Err(Error::InvalidSubject);
        }
        Ok(())
    }

    fn unsubscribe(&mut self, sid: &[u8], max: Option<u64>) {
        self.ok();
        let mut subs = self.connection.subs.lock();
        let Some(sub) = subs.get(sid).cloned() else {
            return;
        };
        if let Some(max) = max {
            sub.set_max(max);
            if sub.delivered() < max {
                return;
            }
        }
        subs.remove(sid);
        drop(subs);
        if let (true, Some(account)) = (sub.close(), self.account()) {
            account.remove(&sub);
        }
    }

    fn ping(&mut self) {
        self.connection.send(SHORT_BYTES, encode::pong);
        if self.sender.is_none() || self.has_sent_connect_info || !self.async_info {
            return;
        }
        self.has_sent_connect_info = true;
        // Not before the first PONG: nats.go fails to connect if an INFO precedes it.
        self.connection.set_trait(traits::ASYNC_INFO, true);
        let info = self.clients.connect_info(&self.connection);
        self.connection
            .send(SHORT_BYTES, |out| encode::info(out, &info));
    }

    /// Removes every subscription, because the connection has closed or moved to another account.
    fn drop_subscriptions(&self, account: &Account) {
        let subs = self.connection.subs.lock().take_all();
        for sub in subs {
            if sub.close() {
                account.remove(&sub);
            }
        }
    }
}

/// Sends a no-responders status to the requester at once. It does not count as a message of the reply subscription.
#[cold]
fn send_no_responders(connection: &Arc<Connection>, message: &Message<'_>) {
    let Some(reply) = message.reply else { return };
    let header = Builder::with_status(503, "")
        .add("Nats-Subject", &*message.subject)
        .build();
    let own = own_subscription(connection, message.account, &reply);
    if let Some(sid) = own.as_ref().and_then(|sub| Field::new(sub.sid())) {
        let size = SHORT_BYTES + reply.len() + sid.len();
        if is_go_object_write(connection, &message.subject) {
            let share = message.account.share();
            share.refuse(budget::Reason::ObjectLeaderless, 1);
            return connection.send(size + UNAVAILABLE.len(), |out| {
                encode::msg(out, reply, sid, None, UNAVAILABLE);
            });
        }
        connection.send(size + header.len(), |out| {
            encode::hmsg(out, reply, sid, None, header.len(), &header);
        });
    }
}

/// Responds to a refused API request. Most clients do not link a protocol error to its request, and would time out.
#[cold]
fn send_not_granted(connection: &Arc<Connection>, message: &Message<'_>) {
    let Some(reply) = message.reply else { return };
    let own = own_subscription(connection, message.account, &reply);
    if let Some(sid) = own.as_ref().and_then(|sub| Field::new(sub.sid())) {
        let size = SHORT_BYTES + reply.len() + sid.len() + NOT_GRANTED.len();
        connection.send(size, |out| encode::msg(out, reply, sid, None, NOT_GRANTED));
    }
}

/// The connection's own subscription to a reply subject.
fn own_subscription(connection: &Arc<Connection>, account: &Account, reply: &[u8]) -> Option<Sub> {
    let matches = account.matches(reply);
    let own = matches.plain().find(|sub| match &sub.target {
        Target::Client(target) => Arc::ptr_eq(target, connection),
        _ => false,
    });
    own.cloned()
}

const NOT_GRANTED: &[u8] = br#"{"error":{"code":403,"description":"permissions violation: the user's grants do not cover this request or all of its keys"}}"#;

/// A publish ack with JetStream's error 10008.
const UNAVAILABLE: &[u8] = br#"{"error":{"code":503,"err_code":10008,"description":"JetStream system temporarily unavailable"}}"#;

/// After a no-responders status, nats.go resends a chunk out of order and from a reused buffer, and resends the metadata
/// even if a chunk has failed. Both corrupt the object, so that client gets an error instead, which it does not retry.
fn is_go_object_write(connection: &Connection, subject: &[u8]) -> bool {
    subject.starts_with(b"$O.")
        && matches!(subject.split(|it| *it == b'.').nth(2), Some([b'C' | b'M']))
        && &*connection.facts.lock().lang == "go"
}
