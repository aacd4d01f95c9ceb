//! CONNECT: who the client is, and what follows from it.

use std::{
    collections::HashMap,
    sync::{Arc, atomic::Ordering},
};

use identity::Login;
use routing::{
    account::Account,
    claimed::Claimed,
    connection::{Connection, traits},
};
use serde::de::IgnoredAny;
use wire::{ConnectOptions, Error};

use super::{MATCHES_CACHED, Session};
use crate::{
    auth::{AuthFailure, ConnectRequest},
    info::Door,
    options::Limits,
};

/// The newest version of the client protocol.
const PROTOCOL_MAX: i64 = 1;

impl Session {
    /// Logs the client in; an error ends the connection.
    pub(super) async fn try_login(&mut self, options: Box<ConnectOptions>) -> Result<(), Error> {
        self.introduce(&options);
        let login = self.ask(&options, None).await?;
        if !(0..=PROTOCOL_MAX).contains(&options.protocol) {
            return Err(Error::InvalidClientProtocol);
        }
        // Clients cannot make accounts here, nor choose one.
        if !options.account.is_empty() || options.new_account {
            return Err(Error::AuthorizationViolation);
        }
        let headers = options.headers && !self.hub.limits().no_header_support;
        if options.no_responders && !headers {
            return Err(Error::NoRespondersRequiresHeaders);
        }
        if let Err(error) = self.enter(&login) {
            // Whoever is told of its end is told where it would have been.
            let mut facts = self.connection.facts.lock();
            facts.account = Some(self.hub.account(&login.account));
            facts.login = Some(Box::new(login));
            return Err(error);
        }
        self.apply_options(&options, headers);
        // A second CONNECT may be another user, in another account.
        *self.connection.replies.lock() = None;
        self.apply_login(&login);
        self.remember(options, login);
        Ok(())
    }

    /// The limits of the server or of the account may have changed.
    pub(super) fn refresh_limits(&mut self) {
        let server = self.hub.limits();
        self.limits.max_control_line = server.max_control_line;
        self.connection
            .set_trait(traits::MISSES, server.no_fast_producer_stall);
        drop(server);
        let login = self.connection.facts.lock().login.clone();
        match login {
            Some(login) => self.limit(&login),
            None => self.limits.max_payload = Some(self.hub.limits().max_payload),
        }
    }

    /// What a second CONNECT does not mention stays as the first one said.
    pub(super) fn keep_unmentioned(&self, json: &[u8], options: &mut ConnectOptions) {
        let keys: HashMap<String, IgnoredAny> = serde_json::from_slice(json).unwrap_or_default();
        let mentions = |name: &str| keys.keys().any(|key| key.eq_ignore_ascii_case(name));
        let keep = |name: &str, now: bool, option: &mut bool| {
            if !mentions(name) {
                *option = now;
            }
        };
        keep("verbose", self.verbose, &mut options.verbose);
        keep("pedantic", self.pedantic, &mut options.pedantic);
        keep("headers", self.limits.headers, &mut options.headers);
        keep(
            "no_responders",
            self.no_responders,
            &mut options.no_responders,
        );
        keep(
            "echo",
            self.connection.has_trait(traits::ECHO),
            &mut options.echo,
        );
    }

    async fn ask(
        &self,
        options: &ConnectOptions,
        login: Option<Login>,
    ) -> Result<Login, AuthFailure> {
        let mut options = options.clone();
        let (nonce, tls) = {
            let facts = self.connection.facts.lock();
            if let Some(cookies) = &facts.cookies {
                cookies.complete(&mut options);
            }
            (facts.nonce.to_string(), facts.tls.as_deref().cloned())
        };
        let request = ConnectRequest {
            cid: self.connection.id,
            options,
            kind: Door::of(&self.connection).kind(),
            nonce,
            peer: self.connection.peer,
            tls,
            login,
        };
        self.hub.authenticator().authenticate(request).await
    }

    /// Moves the connection into the login's account.
    fn enter(&mut self, login: &Login) -> Result<(), Error> {
        let account = self.hub.account(&login.account);
        if self
            .account
            .as_ref()
            .is_some_and(|current| Arc::ptr_eq(current, &account))
        {
            return Ok(());
        }
        if let Some(left) = self.account.take() {
            self.drop_subscriptions(&left);
            left.connections.fetch_sub(1, Ordering::Relaxed);
        }
        join(&account)?;
        self.cache = self.hub.match_cache(&account, MATCHES_CACHED);
        self.account = Some(account);
        Ok(())
    }

    fn apply_options(&mut self, options: &ConnectOptions, headers: bool) {
        self.verbose = options.verbose;
        self.pedantic = options.pedantic;
        self.no_responders = options.no_responders;
        self.async_info = options.protocol >= 1;
        self.limits.headers = headers;
        self.connection
            .set_trait(traits::ASYNC_INFO, self.async_info);
        self.connection.set_trait(traits::HEADERS, headers);
        self.connection.set_trait(traits::ECHO, options.echo);
    }

    fn apply_login(&mut self, login: &Login) {
        self.limit(login);
        self.restricted = login.permissions.rules().is_some();
        self.permissions = login.permissions.clone();
        grant_responses(&self.connection, login);
        set_expiry(&self.connection, login);
    }

    /// The strictest of what the user, its account and the server allow.
    fn limit(&mut self, login: &Login) {
        let server = self.hub.limits();
        let account = self.account.as_deref();
        self.limits.max_payload = Some(max_payload(login, account, &server));
        let of_server = (server.max_subscriptions > 0).then_some(server.max_subscriptions as u64);
        let subscriptions = login
            .limits
            .max_subscriptions
            .into_iter()
            .chain(of_server)
            .min();
        self.max_subscriptions = subscriptions.map_or(usize::MAX, |max| max as usize);
    }

    /// What the client says about itself, true or not.
    fn introduce(&self, options: &ConnectOptions) {
        self.connection.note_first_answer();
        let mut facts = self.connection.facts.lock();
        facts.name = options.name.as_str().into();
        facts.lang = options.lang.as_str().into();
        facts.version = options.version.as_str().into();
        facts.claimed = Claimed::new(options);
        facts.introduced = true;
        facts.is_logging_in = true;
    }

    fn remember(&self, options: Box<ConnectOptions>, login: Login) {
        let mut facts = self.connection.facts.lock();
        facts.account = self.account.clone();
        facts.was_let_in = true;
        facts.is_logging_in = false;
        facts.login = Some(Box::new(login));
        facts.options = has_credentials(&options).then_some(options);
    }

    /// The user's rights may have changed: the credentials are checked again, and subscriptions
    /// that are not allowed any more end. A client whose user is gone or belongs to another account
    /// now is disconnected without a word: when it comes back everything is as it should be.
    pub(super) async fn try_login_again(&mut self) -> Result<(), Refusal> {
        let Some(account) = self.account.clone() else {
            return Ok(());
        };
        let (options, login) = {
            let facts = self.connection.facts.lock();
            let login = facts.login.as_deref().cloned();
            (facts.options.clone().unwrap_or_default(), login)
        };
        let login = match self.ask(&options, login).await {
            Ok(login) => login,
            Err(AuthFailure::UnknownUser) => return Err(Refusal::Silent),
            Err(AuthFailure::UserRevoked) => return Err(Refusal::Told(Error::UserRevoked)),
            Err(AuthFailure::UserExpired) => return Err(Refusal::Told(Error::UserExpired)),
            Err(AuthFailure::AccountExpired) => return Err(Refusal::Told(Error::AccountExpired)),
            Err(failure) => return Err(Refusal::Told(failure.into())),
        };
        if login.account != account.name() || account.is_removed() {
            return Err(Refusal::Silent);
        }
        self.apply_login(&login);
        {
            let mut facts = self.connection.facts.lock();
            facts.account = self.account.clone();
            facts.login = Some(Box::new(login));
        }
        self.revoke_subscriptions(&account);
        // Which of them should stay, only the client knows.
        match self.connection.subs.lock().len() > self.subscriptions_allowed(&account) {
            true => Err(Refusal::Told(Error::MaxSubscriptions)),
            false => Ok(()),
        }
    }

    /// How many subscriptions the client may have in its account.
    pub(super) fn subscriptions_allowed(&self, account: &Account) -> usize {
        let of_account = usize::try_from(account.limits().max_subscriptions);
        self.max_subscriptions.min(of_account.unwrap_or(usize::MAX))
    }

    fn revoke_subscriptions(&self, account: &Account) {
        for sub in self.connection.subs.lock().iter() {
            sub.set_deny(self.deny_for(sub.subject(), sub.queue()));
        }
        let denied: Vec<_> = {
            let subs = self.connection.subs.lock();
            let denied = |sub: &&_| !allowed(&self.permissions, sub);
            subs.iter().filter(denied).cloned().collect()
        };
        for sub in denied {
            let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
            self.complain(&Error::SubscriptionRevoked {
                subject: text(sub.subject()),
                queue: sub.queue().map(text),
                sid: text(sub.sid()),
            });
            if sub.close() {
                self.connection.forget(&sub);
                account.remove(&sub);
            }
        }
    }
}

/// Bytes of a message that a user, its account and the server all allow.
pub(crate) fn max_payload(login: &Login, account: Option<&Account>, server: &Limits) -> usize {
    let of_account = account.map(|account| account.limits().max_payload);
    let of_account = of_account.and_then(|max| u64::try_from(max).ok());
    let limits = login.limits.max_payload.into_iter().chain(of_account);
    let limits = limits.map(|max| usize::try_from(max).unwrap_or(usize::MAX));
    limits.fold(server.max_payload, usize::min)
}

/// Why a login that was good is not any more.
pub(super) enum Refusal {
    Told(Error),
    Silent,
}

fn allowed(permissions: &identity::Permissions, sub: &routing::subscription::Sub) -> bool {
    permissions.can_subscribe(sub.subject(), sub.queue())
}

/// Counts the connection in its account, if there is room in the cluster.
fn join(account: &Account) -> Result<(), Error> {
    let max = usize::try_from(account.limits().max_connections).unwrap_or(usize::MAX);
    let before = account.connections.fetch_add(1, Ordering::Relaxed) + account.elsewhere.total();
    if before >= max {
        account.connections.fetch_sub(1, Ordering::Relaxed);
        return Err(Error::MaxAccountConnections);
    }
    Ok(())
}

/// Makes a connection end when its login does.
pub(crate) fn set_expiry(connection: &Connection, login: &Login) {
    let deadline_ms = login.ends_at_s().map_or(u64::MAX, |at_s| {
        let at_ms = u64::try_from(at_s).unwrap_or(0).saturating_mul(1000);
        at_ms.saturating_sub(connection.started_unix_ms())
    });
    connection.deadline_ms.store(deadline_ms, Ordering::Relaxed);
}

/// Requests in flight stay answerable if the user keeps its response permission.
pub(crate) fn grant_responses(connection: &Connection, login: &Login) {
    let mut grants = connection.replies.lock();
    match login.permissions.responses() {
        Some(_) => grants
            .get_or_insert_default()
            .set_permissions(&login.permissions),
        None => *grants = None,
    }
    connection.set_trait(traits::REPLIES, grants.is_some());
}

fn has_credentials(options: &ConnectOptions) -> bool {
    [
        &options.user,
        &options.pass,
        &options.auth_token,
        &options.nkey,
        &options.jwt,
        &options.proxy_sig,
    ]
    .iter()
    .any(|credential| !credential.is_empty())
}
