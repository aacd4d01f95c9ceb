//! The publishing side of a logged-in client or device.

use std::sync::Arc;

use identity::{Login, Permissions};
use subject::MatchCache;
use wire::{Field, client::Publish};

use super::{Envelope, Principal, Reach, Refusal, Throttle, authorize, with_owner};
use crate::{
    deliver::{self, MaybeTrace, NoTrace},
    model::{
        account::Account,
        connection::Connection,
        delivery::{Origin, OriginKind},
        message::Message,
        subscription::{Sub, Target},
    },
    reserved,
    router::Router,
};

/// The size of one publisher's match cache.
const MATCHES_CACHED: u16 = 256;

pub struct Sender {
    account: Arc<Account>,
    connection: Arc<Connection>,
    permissions: Permissions,
    is_in_system_account: bool,
    has_direct_api: bool,
    cache: MatchCache<Sub>,
    pub throttle: Throttle,
}

impl Sender {
    pub fn new(
        router: &Router,
        account: Arc<Account>,
        connection: Arc<Connection>,
        login: &Login,
    ) -> Sender {
        Sender {
            permissions: login.permissions.clone(),
            is_in_system_account: account.name() == router.system_account(),
            has_direct_api: login.has_direct_api,
            cache: router.match_cache(&account, MATCHES_CACHED),
            throttle: Throttle::new(&account, connection.clone(), login),
            account,
            connection,
        }
    }

    /// Replaces the login with another in the same account.
    pub fn set_login(&mut self, login: &Login) {
        self.permissions = login.permissions.clone();
        self.has_direct_api = login.has_direct_api;
        self.throttle.set_login(login);
    }

    pub fn account(&self) -> &Arc<Account> {
        &self.account
    }

    pub fn permissions(&self) -> &Permissions {
        &self.permissions
    }

    /// For a subject that is mapped already.
    #[inline(always)]
    pub fn authorize(&self, subject: &[u8], reply: Option<&[u8]>) -> Result<(), Refusal> {
        self.authorize_envelope(Envelope::of_subjects(subject, reply))?;
        Ok(())
    }

    /// The same for a message of which more is known.
    #[inline(always)]
    pub fn authorize_envelope(&self, envelope: Envelope<'_>) -> Result<Reach, Refusal> {
        let principal = Principal::User {
            connection: &self.connection,
            permissions: &self.permissions,
            is_in_system_account: self.is_in_system_account,
        };
        authorize(principal, envelope)
    }

    /// The message as routing sees it.
    #[inline]
    pub fn message<'a>(&'a self, publish: &Publish<'a>) -> Message<'a> {
        message(&self.account, &self.connection, publish)
    }

    /// Maps, authorizes and delivers a message. `accepted` is called before any delivery, and `unanswered` if no
    /// subscriber receives it.
    #[inline]
    pub fn publish<F: MaybeTrace>(
        &mut self,
        publish: &Publish<'_>,
        traced: F,
        accepted: impl FnOnce(),
        unanswered: impl FnOnce(&Message<'_>),
    ) -> Result<(), Refusal> {
        let (account, reply) = (&self.account, publish.reply.as_deref());
        if self.has_direct_api && reserved::is_local_jetstream(&publish.subject) {
            self.authorize(&publish.subject, reply)?;
            accepted();
            deliver_direct(&self.message(publish), traced, unanswered);
            return Ok(());
        }
        // Permissions apply to the mapped subject.
        let is_restricted = self.permissions.rules().is_some();
        let mapped = match is_restricted || reserved::is_closed_to_clients(&publish.subject) {
            true => account.mapped(&publish.subject),
            false => None,
        };
        let subject = mapped.as_deref().unwrap_or(&publish.subject);
        let reach = self.authorize_envelope(Envelope {
            headers: publish.headers(),
            payload: publish.message.get(publish.header_len..),
            ..Envelope::of_subjects(subject, reply)
        })?;
        accepted();
        let message = message(account, &self.connection, publish);
        if reach == Reach::OwnConsumers {
            deliver_with_owner(&self.connection, &message, subject, traced, unanswered);
            return Ok(());
        }
        if let Some(mapped) = &mapped {
            deliver_mapped(&message, mapped, traced, unanswered);
            return Ok(());
        }
        match &account.cached_matches(&mut self.cache, &publish.subject, true) {
            Ok(matches) => {
                if !deliver::deliver(&message, matches, traced) {
                    unanswered(&message);
                }
            }
            // The mapping was added after the permissions were checked.
            Err(_) if is_restricted => {
                deliver_mapped(&message, &publish.subject, traced, unanswered)
            }
            Err(mapped) => deliver_mapped(&message, mapped, traced, unanswered),
        }
        Ok(())
    }

    /// Delivers a device's message that has passed [`Sender::authorize`]. Returns whether any subscriber received it.
    #[inline]
    pub fn publish_deferred(&mut self, publish: &Publish<'_>) -> bool {
        let (account, subject) = (&self.account, publish.subject.as_bytes());
        let envelope = Envelope::of_subjects(subject, publish.reply.as_deref());
        if authorize(Principal::Deferred, envelope).is_err() {
            return false;
        }
        let message = message(account, &self.connection, publish);
        let matches = account.cached_matches(&mut self.cache, subject, false);
        matches.is_ok_and(|matches| deliver::deliver(&message, &matches, NoTrace))
    }
}

#[inline]
fn message<'a>(
    account: &'a Arc<Account>,
    connection: &Connection,
    publish: &Publish<'a>,
) -> Message<'a> {
    Message {
        account,
        subject: publish.subject,
        shown: None,
        reply: publish.reply,
        header_len: publish.header_len,
        body: publish.message,
        origin: Origin {
            kind: OriginKind::Client,
            connection: connection.id,
        },
        chain: None,
        relayed: None,
        export: None,
    }
}

/// Delivers without the account's mappings and service imports.
#[cold]
fn deliver_direct<F: MaybeTrace>(
    message: &Message<'_>,
    traced: F,
    unanswered: impl FnOnce(&Message<'_>),
) {
    let mut matches = message.account.matches(&message.subject);
    matches.retain_plain(|sub: &Sub| !matches!(sub.target, Target::Service(_)));
    if !deliver::deliver(message, &matches, traced) {
        unanswered(message);
    }
}

#[cold]
fn deliver_with_owner<F: MaybeTrace>(
    connection: &Connection,
    message: &Message<'_>,
    subject: &[u8],
    traced: F,
    unanswered: impl FnOnce(&Message<'_>),
) {
    let (headers, payload) = message.body.split_at(message.header_len);
    let (header_len, body) = with_owner(connection, headers, payload);
    let message = Message {
        header_len,
        body: &body,
        ..*message
    };
    deliver_mapped(&message, subject, traced, unanswered);
}

#[cold]
fn deliver_mapped<F: MaybeTrace>(
    message: &Message<'_>,
    subject: &[u8],
    traced: F,
    unanswered: impl FnOnce(&Message<'_>),
) {
    if let Some(trace) = traced.trace()
        && *subject != *message.subject
    {
        trace.mapped(subject);
    }
    // A mapping function may produce an empty or a reserved subject.
    let is_open = |subject: &Field<'_>| {
        subject == &message.subject || !reserved::is_closed_to_clients(subject)
    };
    let Some(subject) = Field::new(subject).filter(is_open) else {
        return unanswered(message);
    };
    let message = Message {
        subject,
        ..*message
    };
    if !deliver::deliver_uncached(&message, traced) {
        unanswered(&message);
    }
}
