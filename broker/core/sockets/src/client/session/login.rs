//! CONNECT: authenticating a client and applying its login.

use std::{collections::HashMap, sync::Arc};

use identity::{Login, Permissions};
use routing::{account::Account, connection::traits, ingress::Sender, subscription::Sub};
use serde::de::IgnoredAny;
use wire::{ConnectOptions, Error};

use super::Session;

use crate::login::{
    self, ReauthFailure, grant_responses, max_payload, max_subscriptions, set_expiry,
};

/// The newest version of the client protocol.
const PROTOCOL_MAX: i64 = 1;
/// The number of subscriptions that each reserved connection of an account's management user may have, regardless of
/// limits.
const RESERVED_SUBSCRIPTIONS: usize = 16;

impl Session {
    /// Logs the client in; an error ends the connection.
    pub(super) async fn try_login(&mut self, options: Box<ConnectOptions>) -> Result<(), Error> {
        self.connection.note_first_answer();
        login::record_connect_options(&self.connection, &options);
        let login =
            login::authenticate(&self.clients.shared, &self.connection, &options, None).await?;
        if !(0..=PROTOCOL_MAX).contains(&options.protocol) {
            return Err(Error::InvalidClientProtocol);
        }
        // Clients can neither create nor choose an account.
        if !options.account.is_empty() || options.new_account {
            return Err(Error::AuthorizationViolation);
        }
        let headers = options.headers && !self.clients.shared.limits().no_header_support;
        if options.no_responders && !headers {
            return Err(Error::NoRespondersRequiresHeaders);
        }
        if let Err(error) = self.join_account(&login, &options.name) {
            login::record_rejected_login(&self.clients.shared, &self.connection, login);
            return Err(error);
        }
        self.apply_options(&options, headers);
        // A second CONNECT may be another user, in another account.
        *self.connection.replies.lock() = None;
        self.apply_login(&login);
        login::record_login(&self.connection, self.account().cloned(), options, login);
        Ok(())
    }

    /// The limits for `CONNECT`, the only operation that begins with that letter.
    #[cold]
    pub(super) fn connect_limits(&self) -> wire::client::Limits {
        let max = self.clients.shared.limits().max_connect_line;
        wire::client::Limits {
            max_control_line: max.unwrap_or(self.limits.max_control_line),
            ..self.limits
        }
    }

    /// Applies the limits of the server and of the account, which may have changed.
    pub(super) fn refresh_limits(&mut self) {
        let server = self.clients.shared.limits();
        self.limits.max_control_line = server.max_control_line;
        self.connection
            .set_trait(traits::DROPS_WHEN_SLOW, server.no_fast_producer_stall);
        drop(server);
        let login = self.connection.facts.lock().login.clone();
        match login {
            Some(login) => self.apply_limits(&login),
            None => self.limits.max_payload = Some(self.clients.shared.limits().max_payload),
        }
    }

    /// Options that a repeated CONNECT omits keep their previous values.
    pub(super) fn inherit_omitted_options(&self, json: &[u8], options: &mut ConnectOptions) {
        let keys: HashMap<String, IgnoredAny> = serde_json::from_slice(json).unwrap_or_default();
        let has_key = |name: &str| keys.keys().any(|key| key.eq_ignore_ascii_case(name));
        let keep = |name: &str, current: bool, option: &mut bool| {
            if !has_key(name) {
                *option = current;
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

    /// Moves the connection into the login's account.
    fn join_account(&mut self, login: &Login, client_name: &str) -> Result<(), Error> {
        let account = self.clients.router.account(&login.account);
        if self.is_excess && account.name() != self.clients.router.system_account() {
            return Err(Error::MaxConnections);
        }
        if self
            .account()
            .is_some_and(|current| Arc::ptr_eq(current, &account))
        {
            return Ok(());
        }
        self.leave_account();
        match login.is_management && account.join_reserved() {
            true => self.connection.facts.lock().is_reserved = true,
            false => self.tool_slot = account.join_as(client_name)?,
        }
        self.sender = Some(Sender::new(
            &self.clients.router,
            account,
            self.connection.clone(),
            login,
        ));
        Ok(())
    }

    fn apply_options(&mut self, options: &ConnectOptions, headers: bool) {
        self.verbose = options.verbose;
        self.pedantic = options.pedantic;
        self.no_responders = options.no_responders;
        self.async_info = options.protocol >= 1;
        self.limits.headers = headers;
        self.connection.set_trait(
            traits::ASYNC_INFO,
            self.async_info && self.has_sent_connect_info,
        );
        self.connection.set_trait(traits::HEADERS, headers);
        self.connection.set_trait(traits::ECHO, options.echo);
    }

    fn apply_login(&mut self, login: &Login) {
        self.apply_limits(login);
        if let Some(sender) = &mut self.sender {
            sender.set_login(login);
            self.connection
                .set_receiver_permissions(sender.account(), &login.permissions);
        }
        grant_responses(&self.connection, login);
        set_expiry(&self.connection, login);
    }

    /// Applies the strictest of the user's, the account's and the server's limits.
    fn apply_limits(&mut self, login: &Login) {
        let server = self.clients.shared.limits();
        let account = self.account().map(Arc::as_ref);
        self.limits.max_payload = Some(max_payload(login, account, &server));
        let is_exempt =
            server.system_reserve > 0 && login.account == self.clients.router.system_account();
        let server_limit = server.max_subscriptions.filter(|_| !is_exempt);
        self.max_subscriptions = max_subscriptions(login, server_limit);
    }

    /// Checks the credentials again, and ends the subscriptions that are no longer allowed. A client whose user
    /// was removed or moved to another account is closed without an error; its reconnect then gets the right outcome.
    pub(super) async fn try_reauthenticate(&mut self) -> Result<(), ReauthFailure> {
        let Some(account) = self.account().cloned() else {
            return Ok(());
        };
        let login = login::reauthenticate(&self.clients.shared, &self.connection, &account).await?;
        self.revoke_subscriptions(&account, &login.permissions);
        self.apply_login(&login);
        // The server cannot choose which subscriptions to keep.
        let count = self.connection.subs.lock().len();
        match count > self.subscriptions_allowed(&account) && count > self.reserved_subscriptions()
        {
            true => account
                .admit_subscription(count, true)
                .map_err(ReauthFailure::WithError),
            false => Ok(()),
        }
    }

    /// How many subscriptions the client may have in its account.
    pub(super) fn subscriptions_allowed(&self, account: &Account) -> usize {
        let account_limit = usize::try_from(account.limits().max_subscriptions);
        self.max_subscriptions
            .min(account_limit.unwrap_or(usize::MAX))
    }

    /// How many subscriptions the client may have whatever the limits are.
    pub(super) fn reserved_subscriptions(&self) -> usize {
        match self.connection.facts.lock().is_reserved {
            true => RESERVED_SUBSCRIPTIONS,
            false => 0,
        }
    }

    /// Removes the subscriptions that the permissions deny.
    fn revoke_subscriptions(&self, account: &Account, permissions: &Permissions) {
        for sub in self.connection.subs.lock().iter() {
            sub.set_deny(permissions.delivery_filter(sub.subject(), sub.queue()));
        }
        let denied: Vec<_> = {
            let subs = self.connection.subs.lock();
            let denied = |sub: &&Sub| !permissions.can_subscribe(sub.subject(), sub.queue());
            subs.iter().filter(denied).cloned().collect()
        };
        for sub in denied {
            let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
            self.report_error(&Error::SubscriptionRevoked {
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
