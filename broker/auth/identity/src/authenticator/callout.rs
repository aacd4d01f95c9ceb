//! Logins that an authentication service decides.
//!
//! The server asks on [`SUBJECT`] in the service's account, with a token it signed, about a user key
//! made for this question alone. The answer is a token of the service's, and in it one of the user
//! that the client becomes.

mod response;

use std::collections::BTreeMap;
use std::sync::Arc;

use super::claims::Origin;
use super::{AccountLookup, Attempt, AuthError, Authenticator, GLOBAL_ACCOUNT, Rules, hash_of};
use crate::Permissions;
use crate::jwt::AccountClaims;
use crate::xkey::XKey;
use crate::{CalloutGrant, Login, TokenGrant};

/// Where services are asked. Nobody but the server may publish to it in their account.
pub const SUBJECT: &str = "$SYS.REQ.USER.AUTH";
/// The prefix of the subjects on which services respond.
pub const INBOX_PREFIX: &str = "$SYS._INBOX.AUTH.";
/// Covers those subjects, and the ones that nats-server uses.
const INBOXES: &str = "$SYS._INBOX.>";
/// Who the question's token is for.
pub const AUDIENCE: &str = "nats-authorization-request";
/// The header that tells with which key a question was sealed.
pub const XKEY_HEADER: &str = "Nats-Server-Xkey";
/// What people see in place of a secret.
pub const REDACTED: &str = "[REDACTED]";

/// The service that decides, as the configuration says.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Callout {
    /// Public account key that signs answers and users.
    pub issuer: String,
    /// The account that the service listens in.
    pub account: String,
    /// Users that are let in without asking the service: it is one of them.
    pub auth_users: Vec<String>,
    /// Public curve key that questions are sealed for.
    pub xkey: Option<String>,
    /// The accounts whose own users are asked about, too; empty for all.
    pub allowed_accounts: Vec<String>,
    /// The service may decide by them, so a change ends its grants.
    pub server_tags: Vec<String>,
}

/// What comes of credentials before any service was asked.
#[derive(Debug)]
#[allow(
    clippy::large_enum_variant,
    reason = "never stored, and usually the large variant"
)]
pub enum Verdict {
    Decided(Result<Login, AuthError>),
    /// A service has to be asked.
    Delegated(Delegation),
}

/// Which service decides, and on which terms.
#[derive(Clone, Debug)]
pub struct Delegation {
    /// The account that the service listens in.
    pub account: String,
    /// What the question's token is about.
    pub subject: String,
    /// The key to seal the question for.
    pub xkey: Option<String>,
    /// The user's token, when it was not the client that presented it.
    pub token: String,
    /// The client's login before the callout, if its credentials are valid by themselves.
    pub verified: Option<Box<Login>>,
    /// The configuration requires a proxy and the client has none; no service can waive that.
    lacks_proxy: bool,
    /// The claims of the service's account, in operator mode.
    claims: Option<Arc<AccountClaims>>,
}

/// An answer of a service, and what was asked.
#[derive(Clone, Copy, Debug)]
pub struct Answer<'a> {
    pub bytes: &'a [u8],
    /// The public key that the question was about.
    pub user: &'a str,
    /// The public key of the server that asked.
    pub server: &'a str,
    /// The key that answers can be sealed for.
    pub xkey: &'a XKey,
}

impl Authenticator {
    /// Whether the configured service overrides what the configured users `decided` about the user that the client `named`.
    pub(super) fn delegate_configured(
        &self,
        attempt: &Attempt<'_>,
        named: Option<&str>,
        decided: Result<Login, AuthError>,
    ) -> Verdict {
        let Some(callout) = &self.rules.callout else {
            return Verdict::Decided(decided);
        };
        let is_account_exempt = decided.as_ref().is_ok_and(|login| {
            login.account != GLOBAL_ACCOUNT && !callout.decides_for(&login.account)
        });
        let is_user_exempt =
            named.is_some_and(|user| callout.auth_users.iter().any(|name| name == user));
        // As in nats-server, `allowed_accounts` exempts no leafnode.
        if is_account_exempt && !attempt.kind.is_leafnode() {
            return Verdict::Decided(decided);
        }
        if is_user_exempt {
            return Verdict::Decided(decided.map(|login| guarded(login, &callout.account)));
        }
        Verdict::Delegated(Delegation {
            account: callout.account.clone(),
            subject: callout.issuer.clone(),
            xkey: callout.xkey.clone(),
            token: String::new(),
            lacks_proxy: matches!(decided, Err(AuthError::ProxyRequired)),
            verified: decided.ok().map(Box::new),
            claims: None,
        })
    }

    /// Whether a user's account delegates to a service. This takes a [`Login`] because services
    /// rely on the presented JWT: they only ever see one that passed every check.
    pub(super) fn delegate_verified(
        &self,
        login: Login,
        origin: Origin,
        account: Option<Arc<AccountClaims>>,
    ) -> Verdict {
        let Some(account) = account.filter(|account| account.body.authorization.is_enabled())
        else {
            return Verdict::Decided(Ok(login));
        };
        let external = &account.body.authorization;
        if external.auth_users.contains(&login.user) {
            return Verdict::Decided(Ok(guarded(login, &account.subject)));
        }
        let sentinel = self.rules.default_sentinel.as_ref();
        let sentinel = sentinel.filter(|_| origin == Origin::Sentinel);
        Verdict::Delegated(Delegation {
            account: account.subject.clone(),
            subject: account.subject.clone(),
            xkey: Some(external.xkey.clone()).filter(|key| !key.is_empty()),
            token: sentinel.cloned().unwrap_or_default(),
            lacks_proxy: false,
            verified: Some(Box::new(login)),
            claims: Some(account),
        })
    }

    /// The login that a service's answer allows.
    pub fn accept(
        &self,
        delegation: &Delegation,
        answer: &Answer<'_>,
        attempt: &Attempt<'_>,
        accounts: &dyn AccountLookup,
    ) -> Result<Login, AuthError> {
        let user = delegation
            .read_user(answer, attempt.now_s)
            .map_err(AuthError::Service)?;
        if delegation.lacks_proxy {
            return Err(AuthError::ProxyRequired);
        }
        let grant = Arc::new(CalloutGrant {
            user,
            service_account: delegation.account.clone(),
            inputs_hash: self.callout_inputs_hash,
            token: delegation.verified.as_ref().and_then(|it| it.token.clone()),
        });
        self.verify_grant(&grant, attempt, accounts)
            .map_err(|error| match error {
                // An invalid user is the service's fault, not the client's.
                AuthError::UserToken(_) | AuthError::Permissions(_) => {
                    AuthError::Service(delegation.reason(&error, attempt))
                }
                error => error,
            })
    }

    /// Verifies the user that a service issued, at login and after a reload or account update. The
    /// service is not asked again: each update would send it a request per connection.
    pub fn verify_grant(
        &self,
        grant: &Arc<CalloutGrant>,
        attempt: &Attempt<'_>,
        accounts: &dyn AccountLookup,
    ) -> Result<Login, AuthError> {
        if grant.inputs_hash != self.callout_inputs_hash {
            return Err(AuthError::UnknownUser);
        }
        let context = self.context(attempt, accounts)?;
        let (mut login, account) = self.verify_user(&grant.user, Origin::Callout, context)?;
        // The user's key is a throwaway, so monitoring shows a name if there is one.
        let name = Some(login.name_tag.clone()).filter(|name| !name.is_empty());
        if let Some(name) = name.or_else(|| shown_name(attempt)) {
            login.user = name;
        }
        let claimed = [
            &login.name_tag,
            &attempt.options.nkey,
            &attempt.options.user,
        ];
        login.is_anonymous = grant.token.is_none() && claimed.iter().all(|name| name.is_empty());
        login.callout = Some(grant.clone());
        if let Some(token) = &grant.token {
            let token = self.confirm_token_grant(TokenGrant::clone(token))?;
            login.token = Some(Arc::new(token));
        }
        if login.account == grant.service_account
            || account.is_some_and(|it| it.body.authorization.is_enabled())
        {
            login.permissions = confined(&login.permissions);
        }
        Ok(login)
    }
}

impl Rules {
    /// Identifies the options that determine which clients the configured service is asked about, and what it is told.
    pub(super) fn callout_inputs_hash(&self) -> Option<u64> {
        let callout = self.callout.as_ref()?;
        let leafnodes = &self.leafnodes;
        let users = [&self.users, &leafnodes.users].map(|users| {
            BTreeMap::from_iter(users.iter().map(|it| {
                let conditions = (&it.allowed_connections, it.proxy_required);
                (&it.name, (&it.secret, &it.account, conditions))
            }))
        });
        let defaults = (&self.shared, &self.no_auth_user, self.proxy_required);
        let listeners = (&self.websocket, &self.mqtt, &leafnodes.account);
        let maps = [
            self.map_certificates,
            self.map_websocket_certificates,
            self.map_mqtt_certificates,
            leafnodes.map_certificates,
        ];
        Some(hash_of((callout, users, defaults, listeners, maps)))
    }
}

impl Callout {
    /// Whether the service is asked about users of this account that have proved to be themselves.
    fn decides_for(&self, account: &str) -> bool {
        self.allowed_accounts.is_empty() || self.allowed_accounts.iter().any(|name| name == account)
    }
}

/// Under which name a user without one is shown: the one it came with.
fn shown_name(attempt: &Attempt<'_>) -> Option<String> {
    let options = attempt.options;
    let named = [&options.nkey, &options.user];
    let named = named.into_iter().find(|name| !name.is_empty()).cloned();
    named.or_else(|| (!options.auth_token.is_empty()).then(|| REDACTED.to_owned()))
}

/// Users that are placed in the account of any service may not read or answer the logins of others.
fn confined(permissions: &Permissions) -> Permissions {
    let subjects = [SUBJECT, INBOXES].map(str::to_owned);
    let mut rules = permissions.rules().cloned().unwrap_or_default();
    rules.publish.deny.extend(subjects.clone());
    rules.subscribe.deny.extend(subjects);
    Permissions::new(rules)
}

/// Users of the service's account may not ask in the server's place.
fn guarded(mut login: Login, account: &str) -> Login {
    if login.account == account {
        login.permissions = login.permissions.without_publishing_to(SUBJECT);
    }
    login
}
