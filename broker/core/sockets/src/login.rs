//! The steps of a login that every listener shares.

pub(crate) mod servers;

use std::sync::Arc;

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use identity::{Login, authenticator::ConnectionKind};
use routing::{
    account::Account,
    claimed::Claimed,
    connection::{Connection, traits},
    delivery::OriginKind,
};
use wire::{ConnectOptions, Error};

use crate::{
    auth::{AuthFailure, ConnectRequest},
    options::Limits,
    shared::Shared,
};

/// Records the client's self-reported details, which are not verified.
pub(crate) fn record_connect_options(connection: &Connection, options: &ConnectOptions) {
    let mut facts = connection.facts.lock();
    facts.name = options.name.as_str().into();
    facts.lang = options.lang.as_str().into();
    facts.version = options.version.as_str().into();
    facts.claimed = Claimed::new(options);
    facts.introduced = true;
}

/// Calls the authenticator. `login` is the connection's current login, if this is a reauthentication.
pub(crate) async fn authenticate(
    shared: &Shared,
    connection: &Connection,
    options: &ConnectOptions,
    login: Option<Login>,
) -> Result<Login, AuthFailure> {
    let scope_before = login.as_ref().map(|login| login.scope_hash);
    let mut options = options.clone();
    let request = {
        let facts = connection.facts.lock();
        if let Some(cookies) = &facts.cookies
            && connection.kind == OriginKind::Client
        {
            cookies.complete(&mut options);
        }
        ConnectRequest {
            cid: connection.id,
            options,
            kind: kind_of(connection),
            nonce: facts.nonce.to_string(),
            mqtt_client: facts.mqtt_client.to_string(),
            peer: connection.peer,
            tls: facts.tls.as_deref().cloned(),
            login,
        }
    };
    let mut login = shared.authenticator().authenticate(request).await?;
    if connection.is_mqtt() {
        fill_in_client_id(shared, connection, &mut login)?;
    }
    match scope_before.is_none_or(|before| before == login.scope_hash) {
        true => Ok(login),
        false => Err(AuthFailure::ScopeChanged),
    }
}

/// Replaces the variable for the client id in an MQTT client's permissions.
fn fill_in_client_id(
    shared: &Shared,
    connection: &Connection,
    login: &mut Login,
) -> Result<(), AuthFailure> {
    let mut client_id = Vec::new();
    ::mqtt::topic::to_subject(&connection.facts.lock().mqtt_client, &mut client_id);
    let filled = (login.permissions).with_client_id(&String::from_utf8_lossy(&client_id));
    login.permissions = filled.map_err(|error| {
        shared.log_client_error(connection, error);
        AuthFailure::Violation
    })?;
    Ok(())
}

/// Records an authenticated user that was rejected, so that the disconnect event names its account.
pub(crate) fn record_rejected_login(shared: &Shared, connection: &Connection, login: Login) {
    let mut facts = connection.facts.lock();
    connection.set_account(&mut facts, Some(shared.router.account(&login.account)));
    facts.login = Some(Box::new(login));
}

/// Records a successful login, after the client has joined its account.
pub(crate) fn record_login(
    connection: &Connection,
    account: Option<Arc<Account>>,
    options: Box<ConnectOptions>,
    login: Login,
) {
    let mut facts = connection.facts.lock();
    connection.set_account(&mut facts, account);
    facts.was_admitted = true;
    facts.login = Some(Box::new(login));
    facts.options = has_credentials(&options).then_some(options);
}

/// Checks the credentials of a client of `account` again, and stores its new login.
pub(crate) async fn reauthenticate(
    shared: &Shared,
    connection: &Connection,
    account: &Arc<Account>,
) -> Result<Login, ReauthFailure> {
    let (options, login) = {
        let facts = connection.facts.lock();
        let login = facts.login.as_deref().cloned();
        (facts.options.clone().unwrap_or_default(), login)
    };
    let login = match authenticate(shared, connection, &options, login).await {
        Ok(login) => login,
        Err(AuthFailure::UnknownUser) => return Err(ReauthFailure::Silent),
        Err(failure) => return Err(ReauthFailure::WithError(failure.on_established())),
    };
    if login.account != account.name() || account.is_removed() {
        return Err(ReauthFailure::Silent);
    }
    let mut facts = connection.facts.lock();
    connection.set_account(&mut facts, Some(account.clone()));
    facts.login = Some(Box::new(login.clone()));
    Ok(login)
}

/// The lower of the user's and the server's subscription limits.
pub(crate) fn max_subscriptions(login: &Login, server_limit: Option<u64>) -> usize {
    let limits = [login.limits.max_subscriptions, server_limit];
    let lowest = limits.into_iter().flatten().min();
    lowest.map_or(usize::MAX, |max| max as usize)
}

/// The lowest of the user's, the account's and the server's payload limits.
pub(crate) fn max_payload(login: &Login, account: Option<&Account>, server: &Limits) -> usize {
    let account = account.filter(|_| !login.is_management);
    let account_limit = account.map(|account| account.limits().max_payload);
    let account_limit = account_limit.and_then(|max| u64::try_from(max).ok());
    let limits = login.limits.max_payload.into_iter().chain(account_limit);
    let limits = limits.map(|max| usize::try_from(max).unwrap_or(usize::MAX));
    limits.fold(server.max_payload, usize::min)
}

/// A failed reauthentication. The client is closed with an error line or silently.
pub(crate) enum ReauthFailure {
    WithError(Error),
    Silent,
}

/// Sets the connection's deadline to the expiry of its login.
pub(crate) fn set_expiry(connection: &Connection, login: &Login) {
    let deadline_ms = login.ends_at_s().map_or(u64::MAX, |at_s| {
        let at_ms = u64::try_from(at_s).unwrap_or(0).saturating_mul(1000);
        at_ms.saturating_sub(connection.started_unix_ms())
    });
    connection.set_deadline_ms(deadline_ms);
}

/// Whether the connection's time is up because it needs a new token from its issuer, which leaves its user valid.
pub(crate) fn needs_new_token(connection: &Connection) -> bool {
    let facts = connection.facts.lock();
    let login = facts.login.as_deref();
    login.is_some_and(Login::ends_with_session) && connection.age_ms() >= connection.deadline_ms()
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

/// The listener that accepted a client. The client is sent the URLs of listeners of the same kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ListenerKind {
    Clients,
    WebSockets,
}

impl ListenerKind {
    /// The listener that accepted `connection`.
    pub fn of(connection: &Connection) -> ListenerKind {
        match connection.has_trait(traits::WEBSOCKET) {
            true => ListenerKind::WebSockets,
            false => ListenerKind::Clients,
        }
    }

    pub fn kind(self) -> ConnectionKind {
        match self {
            ListenerKind::Clients => ConnectionKind::Standard,
            ListenerKind::WebSockets => ConnectionKind::WebSocket,
        }
    }
}

/// The connection type of a client or leafnode, for permissions and authentication.
pub(crate) fn kind_of(connection: &Connection) -> ConnectionKind {
    let is_leaf = connection.kind == OriginKind::Leaf;
    match (connection.is_mqtt(), ListenerKind::of(connection)) {
        (_, ListenerKind::Clients) if is_leaf => ConnectionKind::LeafNode,
        (_, ListenerKind::WebSockets) if is_leaf => ConnectionKind::LeafNodeWs,
        (true, ListenerKind::Clients) => ConnectionKind::Mqtt,
        (true, ListenerKind::WebSockets) => ConnectionKind::MqttWs,
        (false, listener) => listener.kind(),
    }
}

/// Random bytes in a nonce; 15 characters in base64.
const NONCE_BYTES: usize = 11;

/// A fresh nonce, base64url without padding.
pub(crate) fn nonce() -> String {
    URL_SAFE_NO_PAD.encode(rand::random::<[u8; NONCE_BYTES]>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_nonce_has_fifteen_characters_and_does_not_repeat() {
        let (one, two) = (nonce(), nonce());
        assert_eq!(one.len(), 15);
        assert_ne!(one, two);
    }
}
