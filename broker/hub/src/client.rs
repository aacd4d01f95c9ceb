//! One client: the operations of the client protocol.
//!
//! A [`Session`] is owned by the connection's task. [`Session::process`] takes bytes and never
//! waits; whatever needs waiting (a login) is handed back to the driver.

mod follow;
mod login;
mod reply;

use std::sync::{Arc, atomic::Ordering};

use identity::Permissions;
use routing::{
    account::Account,
    connection::Connection,
    deliver::{self, Followed, Message, Unseen},
    delivery::{Origin, OriginKind},
    protocol_log, reserved,
    subscription::{NewSub, Sub, Target},
    trace,
};
use subject::{MatchCache, Matches};
use wire::{
    CloseReason, ConnectOptions, Error, Field,
    client::{Op, Parsed, Publish},
    encode,
    headers::Builder,
};

use crate::{
    admission::Refusal,
    drive::{Next, Protocol},
    hub::Hub,
    info::kind_of,
    snapshot::Remains,
    snapshot::snapshot,
    watch::ClientEvent,
};

/// Recent matches one publisher remembers.
const MATCHES_CACHED: usize = 256;
/// Room for a short control message.
const SHORT_BYTES: usize = 256;

pub(crate) struct Session {
    hub: Arc<Hub>,
    connection: Arc<Connection>,
    limits: wire::client::Limits,
    account: Option<Arc<Account>>,
    permissions: Permissions,
    restricted: bool,
    max_subscriptions: usize,
    verbose: bool,
    pedantic: bool,
    no_responders: bool,
    async_info: bool,
    told_connect_info: bool,
    /// There was a CONNECT.
    has_connected: bool,
    cache: MatchCache<Sub>,
    in_messages: u64,
    in_bytes: u64,
}

impl Protocol for Session {
    /// Acts on every complete operation of `buf`. Returns how many bytes are done with.
    fn process(&mut self, buf: &[u8]) -> (usize, Next) {
        let (messages, bytes) = (self.in_messages, self.in_bytes);
        let mut done = 0;
        let next = loop {
            let limits = match buf.get(done) {
                Some(b'C' | b'c') => &self.connect_limits(),
                _ => &self.limits,
            };
            match wire::client::parse(&buf[done..], limits) {
                Ok(Parsed::Complete { op, consumed }) => {
                    if self.account.is_none()
                        && let Some(next) = self.before_login(&op)
                    {
                        break next;
                    }
                    done += consumed;
                    match self.operate(op) {
                        Ok(None) => {}
                        Ok(Some(next)) => break next,
                        Err(error) => break self.fail(error),
                    }
                }
                Ok(Parsed::Incomplete { needed }) => break Next::Read { needed },
                Err(error) => {
                    if matches!(error, Error::MaxPayload) {
                        self.refuse_too_large(&buf[done..]);
                    }
                    break self.fail(error);
                }
            }
        };
        self.count(messages, bytes);
        protocol_log::received(&self.connection, &buf[..done]);
        (done, next)
    }

    async fn login(&mut self, options: Option<Box<ConnectOptions>>) -> Result<(), Next> {
        let asked = options.is_some();
        // From here on it is not the client that is late: whoever is asked about it has a deadline of their own.
        self.connection
            .deadline_ms
            .store(u64::MAX, Ordering::Relaxed);
        match self.try_login(options.unwrap_or_default()).await {
            Ok(()) if asked => self.ok(),
            Ok(()) => {}
            Err(error) => return Err(self.fail(error)),
        }
        let connection = &self.connection;
        self.hub
            .tell(|| ClientEvent::Connected(snapshot(connection)));
        Ok(())
    }

    async fn login_again(&mut self) -> Result<(), Next> {
        match self.try_login_again().await {
            Ok(()) => Ok(()),
            Err(Refusal::Told(error)) => Err(self.fail(error)),
            Err(Refusal::Silent) => {
                self.connection.close(CloseReason::ClientClosed);
                Err(Next::Close)
            }
        }
    }

    fn refresh_limits(&mut self) {
        Session::refresh_limits(self);
    }

    fn stalls(&self) -> bool {
        !self.hub.limits().no_fast_producer_stall
    }

    fn end(&mut self) {
        self.connection.close(CloseReason::ClientClosed);
        let remains = Remains::of(&self.connection);
        if let Some(account) = self.account.take() {
            self.drop_subscriptions(&account);
            account.connections.fetch_sub(1, Ordering::Relaxed);
        }
        self.hub.forget_client(&self.connection, remains);
    }
}

impl Session {
    pub fn new(hub: Arc<Hub>, connection: Arc<Connection>) -> Session {
        let defaults = ConnectOptions::default();
        let limits = wire::client::Limits {
            max_control_line: hub.limits().max_control_line,
            max_payload: Some(hub.limits().max_payload),
            headers: false,
        };
        Session {
            hub,
            connection,
            limits,
            account: None,
            permissions: Permissions::default(),
            restricted: false,
            max_subscriptions: usize::MAX,
            verbose: defaults.verbose,
            pedantic: defaults.pedantic,
            no_responders: false,
            async_info: false,
            told_connect_info: false,
            has_connected: false,
            cache: MatchCache::new(0),
            in_messages: 0,
            in_bytes: 0,
        }
    }

    fn must_log_in(&self) -> bool {
        let kind = kind_of(&self.connection);
        self.hub.authenticator().auth_required_of(kind)
    }

    /// Publishes the counters, once per buffer.
    fn count(&mut self, messages_before: u64, bytes_before: u64) {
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
        if let Some(account) = &self.account {
            account.in_messages.fetch_add(messages, Ordering::Relaxed);
            account
                .in_bytes
                .fetch_add(self.in_bytes - bytes_before, Ordering::Relaxed);
        }
    }

    /// A client that nobody asked to log in may start with any operation: it is logged in with
    /// default options then, and the operation is looked at again.
    #[cold]
    fn before_login(&self, op: &Op<'_>) -> Option<Next> {
        match op {
            Op::Connect(_) => None,
            Op::Ping | Op::Pong | Op::Info(_) | Op::Ok | Op::Err(_) if !self.must_log_in() => None,
            _ if self.must_log_in() => Some(self.fail(Error::AuthorizationViolation)),
            _ => Some(Next::ImplicitLogin),
        }
    }

    fn operate(&mut self, op: Op<'_>) -> Result<Option<Next>, Error> {
        match op {
            Op::Pub(publish) => self.publish(&publish)?,
            Op::InvalidPub => self.complain(&Error::InvalidPublishSubject),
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
                if let Some(account) = &self.account {
                    self.keep_unmentioned(json, &mut options);
                    if self.has_connected {
                        // Whoever introduces itself anew begins anew.
                        self.drop_subscriptions(account);
                    }
                }
                self.has_connected = true;
                return Ok(Some(Next::Login(Box::new(options))));
            }
            Op::Info(_) | Op::Ok => {}
            Op::Err(_) => return Err(Error::Malformed { verb: "-ERR" }),
        }
        Ok(None)
    }

    /// Tells the client what it did wrong, if it is told at all.
    fn complain(&self, error: &Error) {
        self.hub.log_mistake(&self.connection, error);
        if let Some(text) = error.text() {
            self.connection
                .send(SHORT_BYTES + text.len(), |out| encode::err(out, &text));
        }
    }

    fn fail(&self, error: Error) -> Next {
        self.complain(&error);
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
        if publish.header_len > 0
            && let Some(account) = &self.account
            && trace::request::is_possible(publish.headers(), account)
        {
            self.publish_if_followed(publish);
        } else {
            self.pass_on(publish, Unseen);
        }
        Ok(())
    }

    /// Gives a message to everybody who may and wants to have it.
    #[inline]
    fn pass_on<F: Followed>(&mut self, publish: &Publish<'_>, followed: F) {
        let Some(account) = &self.account else { return };
        if self.pedantic && !subject::is_valid_publish(&publish.subject) {
            self.complain(&Error::InvalidPublishSubject);
        }
        // Permissions are about the subject that a message really goes to.
        let is_checked = self.restricted || reserved::is_closed_to_clients(&publish.subject);
        let elsewhere = match is_checked {
            true => account.mapped(&publish.subject),
            false => None,
        };
        let subject = elsewhere.as_deref().unwrap_or(&publish.subject);
        if is_checked && !self.may_publish(subject) {
            if let Some(trace) = followed.trace() {
                trace.refused(follow::denied(subject));
            }
            return;
        }
        if let Some(reply) = publish.reply.as_deref()
            && reserved::is_reply(reply)
        {
            self.refuse_reply(reply, followed.trace());
            return;
        }
        self.ok();
        let message = Message {
            shown: None,
            account,
            subject: publish.subject,
            reply: publish.reply,
            header_len: publish.header_len,
            body: publish.message,
            origin: Origin {
                kind: OriginKind::Client,
                connection: self.connection.id,
            },
            way: None,
            relayed: None,
        };
        if let Some(elsewhere) = &elsewhere {
            self.publish_mapped(&message, elsewhere, followed);
            return;
        }
        let generation = account.generation();
        let matches = match self.cache.get(generation, &publish.subject) {
            Some(matches) => matches,
            None => {
                // Mappings and matches are read together: a mapping that is set later makes the
                // remembered match invalid. Subjects that are mapped away are never remembered.
                let found = account.with_list(|list| match account.mapped(&publish.subject) {
                    Some(elsewhere) => Err(elsewhere),
                    None => Ok(self.cache.fill(list, &publish.subject)),
                });
                match found {
                    Ok(matches) => matches,
                    Err(elsewhere) => {
                        // A mapping may have come since the permissions were asked.
                        let subject = match self.restricted {
                            true => publish.subject.as_bytes(),
                            false => &elsewhere,
                        };
                        self.publish_mapped(&message, subject, followed);
                        return;
                    }
                }
            }
        };
        let delivered = deliver::deliver(&message, matches, followed);
        if !delivered && self.no_responders && publish.reply.is_some() {
            self.nobody_answers(&message);
        }
    }

    #[cold]
    fn publish_mapped<F: Followed>(&self, message: &Message<'_>, subject: &[u8], followed: F) {
        if let Some(trace) = followed.trace()
            && *subject != *message.subject
        {
            trace.mapped(subject);
        }
        // A mapping function may leave nothing of the subject.
        let Some(subject) = Field::new(subject) else {
            if self.no_responders {
                self.nobody_answers(message);
            }
            return;
        };
        let message = Message {
            subject,
            ..*message
        };
        let delivered = deliver::deliver_uncached(&message, followed);
        if !delivered && self.no_responders && message.reply.is_some() {
            self.nobody_answers(&message);
        }
    }

    /// Checks the publish permissions and tells the client if they forbid the message.
    fn may_publish(&self, subject: &[u8]) -> bool {
        if !self.is_for_servers(subject)
            && (self.permissions.can_publish(subject) || self.connection.may_reply(subject))
        {
            return true;
        }
        let subject = String::from_utf8_lossy(subject).into_owned();
        self.complain(&Error::PublishDenied { subject });
        false
    }

    /// A request nobody is there to answer: the requester learns it at once. For the subscription by which it does that is
    /// no message.
    #[cold]
    fn nobody_answers(&self, message: &Message<'_>) {
        let Some(reply) = message.reply else { return };
        let header = Builder::with_status(503, "")
            .add("Nats-Subject", &*message.subject)
            .build();
        let mut matches = Matches::default();
        message.account.match_into(&reply, &mut matches);
        let own = matches.plain().iter().find(|sub| match &sub.target {
            Target::Client(target) => Arc::ptr_eq(target, &self.connection),
            _ => false,
        });
        if let Some(sid) = own.and_then(|sub| Field::new(sub.sid())) {
            let size = SHORT_BYTES + reply.len() + sid.len() + header.len();
            self.connection.send(size, |out| {
                encode::hmsg(out, reply, sid, None, header.len(), &header);
            });
        }
    }

    fn subscribe(&mut self, subject: &[u8], queue: Option<&[u8]>, sid: &[u8]) -> Result<(), Error> {
        let Some(account) = self.account.clone() else {
            return Ok(());
        };
        if let Err(error) = self.check_subscribe(&account, subject, queue, sid) {
            self.complain(&error);
            return Ok(());
        }
        let sub = Sub::new(NewSub {
            target: Target::Client(self.connection.clone()),
            subject,
            queue: queue.unwrap_or_default(),
            sid,
            deny: self.deny_for(subject, queue),
            weight: 1,
            gossip: true,
        });
        // A sid that is taken keeps its subscription; the client is not told.
        if self.connection.subs.lock().insert(sub.clone()) {
            account.insert(&sub);
        }
        self.ok();
        Ok(())
    }

    /// The permissions that deliveries of this subscription must be checked against, if they must.
    fn deny_for(&self, subject: &[u8], queue: Option<&[u8]>) -> Option<Permissions> {
        let filters = self.permissions.filters_delivery(subject, queue);
        filters.then(|| self.permissions.clone())
    }

    fn check_subscribe(
        &self,
        account: &Account,
        subject: &[u8],
        queue: Option<&[u8]>,
        sid: &[u8],
    ) -> Result<(), Error> {
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        if queue.is_some_and(reserved::is_queue) || !self.permissions.can_subscribe(subject, queue)
        {
            return Err(Error::SubscribeDenied {
                subject: text(subject),
                queue: queue.map(text),
            });
        }
        let max_tokens = self.hub.limits().max_sub_tokens;
        if max_tokens > 0 && subject::tokens(subject).count() > max_tokens {
            return Err(Error::TooManyTokens {
                subject: text(subject),
            });
        }
        if self.connection.subs.lock().len() >= self.subscriptions_allowed(account) {
            return Err(Error::MaxSubscriptions);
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
        if let (true, Some(account)) = (sub.close(), &self.account) {
            account.remove(&sub);
        }
    }

    fn ping(&mut self) {
        self.connection.send(SHORT_BYTES, encode::pong);
        if self.account.is_none() || self.told_connect_info || !self.async_info {
            return;
        }
        self.told_connect_info = true;
        let info = self.hub.connect_info(&self.connection);
        self.connection
            .send(SHORT_BYTES, |out| encode::info(out, &info));
    }

    /// Ends every subscription: the connection is gone or belongs to another account now.
    fn drop_subscriptions(&self, account: &Account) {
        let subs = self.connection.subs.lock().take_all();
        for sub in subs {
            if sub.close() {
                account.remove(&sub);
            }
        }
    }
}
