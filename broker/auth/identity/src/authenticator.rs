//! Turns credentials into a [`Login`].
//!
//! There are two ways. Servers with configured users look the user up and compare a password, a
//! token or the signature of a nonce. Servers in operator mode trust operators, whose signatures
//! reach over accounts down to the token that a user presents. Either may delegate the decision
//! to a [`callout`] service.
//!
//! [`Authenticator::decide`] is the entry point. `configured`, `claims` and `tokens` find out which user a
//! client claims to be, and `admission` applies the same checks to all of them.

mod admission;
mod aliases;
pub mod callout;
mod claims;
mod configured;
mod inspection;
mod leafnodes;
mod passwords;
mod scope;
mod time_and_place;
mod token_sessions;
mod tokens;

use std::collections::HashMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};
use std::net::IpAddr;
use std::sync::Arc;

use wire::ConnectOptions;

use self::admission::Context;
pub use self::aliases::{Alias, Presented};
use self::callout::{Callout, Verdict};
pub use self::configured::{is_bcrypt, same_password};
pub use self::inspection::inspect;
pub use self::leafnodes::LeafRules;
use self::tokens::Offered;
use crate::comparisons::Comparisons;
use crate::jwt::{self, AccountClaims, OperatorClaims};
use crate::{DistinguishedName, Login, MalformedDeny, Permissions, TokenGrant, nkey, token};

/// The account of clients that no rule puts elsewhere.
pub const GLOBAL_ACCOUNT: &str = "$G";

/// The user of clients that present nothing, where only the system account is configured.
pub const ANYBODY: &str = "anybody";

/// How a client connected. Users may be limited to some of these.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ConnectionKind {
    Standard,
    WebSocket,
    LeafNode,
    LeafNodeWs,
    Mqtt,
    MqttWs,
    InProcess,
}

impl ConnectionKind {
    const ALL: [ConnectionKind; 7] = [
        ConnectionKind::Standard,
        ConnectionKind::WebSocket,
        ConnectionKind::LeafNode,
        ConnectionKind::LeafNodeWs,
        ConnectionKind::Mqtt,
        ConnectionKind::MqttWs,
        ConnectionKind::InProcess,
    ];

    /// The name in configuration and tokens.
    pub fn name(self) -> &'static str {
        match self {
            ConnectionKind::Standard => "STANDARD",
            ConnectionKind::WebSocket => "WEBSOCKET",
            ConnectionKind::LeafNode => "LEAFNODE",
            ConnectionKind::LeafNodeWs => "LEAFNODE_WS",
            ConnectionKind::Mqtt => "MQTT",
            ConnectionKind::MqttWs => "MQTT_WS",
            ConnectionKind::InProcess => "IN_PROCESS",
        }
    }

    pub fn is_leafnode(self) -> bool {
        matches!(self, ConnectionKind::LeafNode | ConnectionKind::LeafNodeWs)
    }

    pub fn is_mqtt(self) -> bool {
        matches!(self, ConnectionKind::Mqtt | ConnectionKind::MqttWs)
    }

    /// The kind with this name, in any case.
    pub fn from_name(name: &str) -> Option<ConnectionKind> {
        Self::ALL
            .into_iter()
            .find(|kind| kind.name().eq_ignore_ascii_case(name))
    }
}

/// One attempt to log in.
#[derive(Clone, Copy, Debug)]
pub struct Attempt<'a> {
    pub options: &'a ConnectOptions,
    /// The nonce this connection was given in `INFO`.
    pub nonce: &'a [u8],
    pub kind: ConnectionKind,
    pub peer: Option<IpAddr>,
    /// Names in the verified client certificate, the most specific first: mail addresses, DNS
    /// names, URIs, then the distinguished name as text.
    pub certificate_names: &'a [String],
    /// Whose certificate it is.
    pub certificate_subject: Option<&'a DistinguishedName>,
    /// Unix time in seconds.
    pub now_s: i64,
    /// `None` computes every bcrypt hash.
    pub comparisons: Option<&'a Comparisons>,
}

impl Attempt<'_> {
    fn same_password(&self, configured: &str, presented: &str) -> bool {
        match self.comparisons.filter(|_| is_bcrypt(configured)) {
            Some(comparisons) => comparisons.matches(configured, presented),
            None => same_password(configured, presented),
        }
    }
}

/// What the world knows and this crate does not.
pub trait AccountLookup {
    /// The claims of an account by its public key, as [`Authenticator::verify_account`] returned
    /// them.
    fn account(&self, public_key: &str) -> Option<Arc<AccountClaims>>;

    /// The claims of all accounts that are known now, among which a token selects its user.
    fn accounts(&self) -> Vec<Arc<AccountClaims>>;

    /// Seconds by which a time zone such as `Europe/Berlin` is ahead of UTC at a Unix time. Users
    /// limited to times of day in a zone that is not known are refused.
    fn utc_offset_s(&self, zone: &str, at_s: i64) -> Option<i64> {
        let _ = at_s;
        matches!(zone, "" | "UTC").then_some(0)
    }
}

/// Why a login was refused. Clients are only told `Authorization Violation`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AuthError {
    #[error("invalid credentials")]
    Refused,
    #[error("too many logins wait for a password hash")]
    Overloaded,
    #[error("maximum account active connections exceeded")]
    AccountFull,
    #[error("unknown user")]
    UnknownUser,
    #[error("user JWT is required in operator mode")]
    NoToken,
    #[error("user JWT: {0}")]
    UserToken(String),
    #[error("user JWT is expired or not yet valid")]
    UserTime,
    #[error("user {user} is revoked in account {account}")]
    UserRevoked { user: String, account: String },
    #[error("unknown account {0:?}; push its JWT to the resolver")]
    UnknownAccount(String),
    #[error("account {0} is not in resolver_pinned_accounts")]
    AccountNotPinned(String),
    #[error("account JWT: {0}")]
    AccountToken(String),
    #[error("account {0} is not signed by a trusted operator key")]
    AccountNotTrusted(String),
    #[error("account {0} is expired or not yet valid")]
    AccountTime(String),
    #[error("key {0} is not a signing key of this account")]
    UnknownSigner(String),
    #[error("users issued by a scoped signing key cannot have their own permissions or limits")]
    ScopedUser,
    #[error("permission template {template:?}: {reason}")]
    Template {
        template: String,
        reason: &'static str,
    },
    #[error(transparent)]
    Permissions(#[from] MalformedDeny),
    #[error("account does not allow bearer tokens")]
    BearerToken,
    #[error("connection type {} is not allowed for this user", .0.name())]
    ConnectionKind(ConnectionKind),
    #[error("nonce: {0}")]
    Nonce(nkey::Error),
    #[error("user may not connect from this address")]
    Source,
    #[error("user may not connect at this time of day")]
    TimeOfDay,
    #[error("proxy connection required")]
    ProxyRequired,
    #[error("proxy is not trusted")]
    ProxyNotTrusted,
    #[error("clients cannot select an account")]
    AccountChosen,
    #[error("auth callout: {0}")]
    Service(String),
    #[error(transparent)]
    Token(token::Error),
}

impl AuthError {
    /// Whether it says no more than that the credentials are nobody's.
    fn is_mismatch(&self) -> bool {
        matches!(
            self,
            AuthError::Refused | AuthError::UnknownUser | AuthError::NoToken
        )
    }

    /// The token issuer whose present keys may lead to another answer. An issuer may replace a key without changing
    /// its id, or use no ids, so a known key that does not fit counts like an unknown one.
    pub fn outdated_issuer(&self) -> Option<&str> {
        match self {
            AuthError::Token(
                token::Error::UnknownKey { issuer, .. }
                | token::Error::KeyAlgorithm { issuer, .. }
                | token::Error::Signature { issuer },
            ) => Some(issuer),
            _ => None,
        }
    }

    /// The account whose present claims may lead to another answer.
    pub fn missing_account(&self) -> Option<&str> {
        match self {
            AuthError::UnknownAccount(account) | AuthError::AccountTime(account) => Some(account),
            _ => None,
        }
    }
}

/// Who may connect, as the configuration says.
#[derive(Clone, Debug, Default)]
pub struct Rules {
    pub users: Vec<User>,
    /// The user of clients that present nothing. In `users`, by name or public key.
    pub no_auth_user: Option<String>,
    /// One secret for everybody, beside or instead of users.
    pub shared: Option<SharedSecret>,
    /// Users are told by their client certificate.
    pub map_certificates: bool,
    /// The same for users that come over WebSocket.
    pub map_websocket_certificates: bool,
    /// The same for MQTT clients, over either transport.
    pub map_mqtt_certificates: bool,
    /// Operators whose accounts are served. Any operator or trusted key means operator mode.
    pub operators: Vec<OperatorClaims>,
    /// Operator keys that are trusted without claims.
    pub trusted_keys: Vec<String>,
    /// The only accounts that clients may use, when not empty. Operator mode.
    pub pinned_accounts: Vec<String>,
    /// The token of clients that present none. Operator mode.
    pub default_sentinel: Option<String>,
    /// Logins for clients without a JWT. Operator mode.
    pub aliases: Vec<Alias>,
    /// Issuers whose tokens select users.
    pub token_issuers: Vec<token::Issuer>,
    /// Public keys of proxies.
    pub trusted_proxies: Vec<String>,
    /// Clients with the shared secret must come through a proxy.
    pub proxy_required: bool,
    /// The service that decides who else may connect. Not in operator mode, where accounts say so.
    pub callout: Option<Callout>,
    /// The accounts there are, for the service to choose from.
    pub accounts: Vec<String>,
    /// What counts for WebSocket clients in place of the shared secret and the user above.
    pub websocket: Option<ListenerRules>,
    /// The same for MQTT clients, over either transport.
    pub mqtt: Option<ListenerRules>,
    pub leafnodes: LeafRules,
}

/// How one listener's clients log in, where that differs from the other clients.
#[derive(Clone, Debug, Default, Hash)]
pub struct ListenerRules {
    pub no_auth_user: Option<String>,
    pub shared: Option<SharedSecret>,
}

/// A configured user.
#[derive(Clone, Debug)]
pub struct User {
    /// The name, or the public key.
    pub name: String,
    pub secret: Secret,
    /// The account's name.
    pub account: String,
    pub permissions: Permissions,
    /// Empty allows all.
    pub allowed_connections: Vec<ConnectionKind>,
    pub proxy_required: bool,
    pub rates: crate::Rates,
}

/// How a configured user proves to be itself.
#[derive(Clone, PartialEq, Eq, Hash)]
pub enum Secret {
    /// Plain or the hash by bcrypt, which starts with `$2`.
    Password(String),
    /// By signing the nonce; the user's name is the public key.
    Nkey,
    /// By the token of a trusted issuer.
    Token(token::Selector),
}

/// One secret for everybody.
#[derive(Clone, PartialEq, Eq, Hash)]
pub enum SharedSecret {
    /// Plain or the hash by bcrypt.
    Token(String),
    /// The password is plain or the hash by bcrypt.
    User { name: String, password: String },
}

/// Secrets stay out of logs.
impl std::fmt::Debug for Secret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Secret::Password(_) => "Password",
            Secret::Nkey => "Nkey",
            Secret::Token(_) => "Token",
        })
    }
}

/// Secrets stay out of logs.
impl std::fmt::Debug for SharedSecret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            SharedSecret::Token(_) => f.write_str("Token"),
            SharedSecret::User { name, .. } => f.debug_tuple("User").field(name).finish(),
        }
    }
}

/// Decides who may connect. Holds no connection state, and is replaced as a whole on reload.
#[derive(Clone, Debug, Default)]
pub struct Authenticator {
    rules: Rules,
    /// Positions in the rules' users.
    by_name: HashMap<String, usize>,
    /// Keys that may sign accounts, and whether accounts may then sign users with their own key.
    trusted: HashMap<String, OwnKey>,
    callout_inputs_hash: Option<u64>,
}

/// Whether an account's own key may sign users, or only its signing keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum OwnKey {
    MaySign,
    MayNotSign,
}

impl Authenticator {
    pub fn new(rules: Rules) -> Authenticator {
        let by_name = rules.users.iter().map(|user| user.name.clone()).zip(0..);
        let mut trusted: HashMap<String, OwnKey> = rules
            .trusted_keys
            .iter()
            .map(|key| (key.clone(), OwnKey::MaySign))
            .collect();
        for operator in &rules.operators {
            let own_key = match operator.body.strict_signing_key_usage {
                true => OwnKey::MayNotSign,
                false => OwnKey::MaySign,
            };
            trusted.extend(operator.trusted_keys().map(|key| (key.to_owned(), own_key)));
        }
        Authenticator {
            by_name: by_name.collect(),
            trusted,
            callout_inputs_hash: rules.callout_inputs_hash(),
            rules,
        }
    }

    /// Whether clients must authenticate at all.
    pub fn required(&self) -> bool {
        self.is_operator_mode()
            || !self.rules.users.is_empty()
            || self.rules.shared.is_some()
            || self.rules.callout.is_some()
            || !self.rules.token_issuers.is_empty()
    }

    /// Whether clients of this kind must authenticate.
    pub fn required_of(&self, kind: ConnectionKind) -> bool {
        self.required() || self.own_rules(kind).is_some() || self.has_leaf_users(kind)
    }

    /// Whether they must, or may act as a configured `no_auth_user`.
    pub fn has_configured_users(&self, kind: ConnectionKind) -> bool {
        self.announced_to(kind)
            || self.required() && self.rules.no_auth_user.as_deref() != Some(ANYBODY)
    }

    fn own_rules(&self, kind: ConnectionKind) -> Option<&ListenerRules> {
        match kind {
            ConnectionKind::WebSocket => self.rules.websocket.as_ref(),
            ConnectionKind::Mqtt | ConnectionKind::MqttWs => self.rules.mqtt.as_ref(),
            _ => None,
        }
    }

    /// Whether `INFO` tells clients of this kind that they must authenticate. It does not when there
    /// is a user for those that present nothing, unless that user is for this kind alone.
    pub fn announced_to(&self, kind: ConnectionKind) -> bool {
        self.own_rules(kind).is_some()
            || self.has_leaf_users(kind)
            || self.required() && self.rules.no_auth_user.is_none()
    }

    fn no_auth_user(&self, kind: ConnectionKind) -> Option<&str> {
        if let Some(rules) = self.own_rules(kind) {
            return rules.no_auth_user.as_deref();
        }
        match &self.rules.websocket {
            Some(ListenerRules {
                no_auth_user: Some(user),
                ..
            }) if kind == ConnectionKind::LeafNodeWs => Some(user),
            _ => self.rules.no_auth_user.as_deref(),
        }
    }

    fn shared(&self, kind: ConnectionKind) -> Option<&SharedSecret> {
        match self.own_rules(kind) {
            Some(rules) => rules.shared.as_ref(),
            None => self.rules.shared.as_ref(),
        }
    }

    /// Whether `INFO` must carry a nonce to sign.
    pub fn needs_nonce(&self) -> bool {
        self.is_operator_mode()
            || !self.rules.trusted_proxies.is_empty()
            || self.rules.users.iter().any(configured::is_nkey)
    }

    /// Whether users that connect this way are told by their client certificate.
    pub fn maps_certificates(&self, kind: ConnectionKind) -> bool {
        match kind {
            ConnectionKind::WebSocket => self.rules.map_websocket_certificates,
            _ if kind.is_mqtt() => self.rules.map_mqtt_certificates,
            _ if kind.is_leafnode() => self.rules.leafnodes.map_certificates,
            _ => self.rules.map_certificates,
        }
    }

    pub fn is_operator_mode(&self) -> bool {
        !self.trusted.is_empty()
    }

    /// The public key of the operator, where there is one only.
    pub fn only_operator(&self) -> Option<&str> {
        match self.rules.operators.as_slice() {
            [operator] => Some(&operator.subject),
            _ => None,
        }
    }

    /// Whether this key signs for a trusted operator.
    pub fn is_trusted(&self, key: &str) -> bool {
        self.trusted.contains_key(key)
    }

    /// Decodes the claims of an account, and checks that a trusted operator signed them, that they
    /// are valid now and that nothing is wrong with them.
    pub fn verify_account(&self, token: &str, now_s: i64) -> Result<AccountClaims, AuthError> {
        let account = AccountClaims::decode(token)
            .map_err(|error| AuthError::AccountToken(error.to_string()))?;
        self.accept_account(account, now_s)
    }

    /// The same for a token that has been decoded, which checked its signature.
    pub fn accept_account(
        &self,
        account: AccountClaims,
        now_s: i64,
    ) -> Result<AccountClaims, AuthError> {
        self.check_account(&account, now_s)?;
        match account.faults().is_empty() {
            true => Ok(account),
            false => Err(AuthError::AccountToken(account.faults().join("; "))),
        }
    }

    /// Checks the credentials. Passwords hashed by bcrypt take tens of milliseconds on purpose, so
    /// this does not belong on a thread that serves other connections.
    pub fn decide(&self, attempt: &Attempt<'_>, accounts: &dyn AccountLookup) -> Verdict {
        self.try_decide(attempt, None, accounts)
            .unwrap_or_else(|error| Verdict::Decided(Err(error)))
    }

    /// [`Authenticator::decide`] for a connected client that logged in with an issuer's token.
    pub fn decide_again(
        &self,
        grant: &TokenGrant,
        attempt: &Attempt<'_>,
        accounts: &dyn AccountLookup,
    ) -> Verdict {
        self.try_decide(attempt, Some(grant), accounts)
            .unwrap_or_else(|error| Verdict::Decided(Err(error)))
    }

    /// [`Authenticator::decide`] for callers that cannot ask a callout service: clients that need
    /// one are refused.
    pub fn authenticate(
        &self,
        attempt: &Attempt<'_>,
        accounts: &dyn AccountLookup,
    ) -> Result<Login, AuthError> {
        match self.decide(attempt, accounts) {
            Verdict::Decided(login) => login,
            Verdict::Delegated(_) => Err(AuthError::Refused),
        }
    }

    fn try_decide(
        &self,
        attempt: &Attempt<'_>,
        grant: Option<&TokenGrant>,
        accounts: &dyn AccountLookup,
    ) -> Result<Verdict, AuthError> {
        let context = self.context(attempt, accounts)?;
        if self.has_leaf_users(attempt.kind) {
            return Ok(Verdict::Decided(self.admit_leaf_user(context)));
        }
        if !self.required_of(attempt.kind) {
            let of_leafnodes = self.rules.leafnodes.account.as_deref();
            let account = of_leafnodes.filter(|_| attempt.kind.is_leafnode());
            let login = Login::unrestricted(account.unwrap_or(GLOBAL_ACCOUNT), "");
            return Ok(Verdict::Decided(Ok(login)));
        }
        if let Some(grant) = grant {
            return self.readmit_token(grant, context);
        }
        match self.offered_token(context) {
            Offered::Nothing => self.decide_by_credentials(context),
            Offered::Trusted(token, issuers) => self.admit_token(&token, &issuers, context),
            Offered::Foreign(reason) => match self.decide_by_credentials(context) {
                Ok(Verdict::Decided(Err(error))) | Err(error) if error.is_mismatch() => {
                    Err(AuthError::Token(reason))
                }
                verdict => verdict,
            },
        }
    }

    fn decide_by_credentials(&self, context: Context<'_>) -> Result<Verdict, AuthError> {
        let attempt = context.attempt;
        if !self.is_operator_mode() {
            let candidate = self.configured_candidate(attempt);
            let decided = candidate.and_then(|candidate| candidate.admit(context));
            let named = self
                .rules
                .callout
                .as_ref()
                .and_then(|_| self.named_user(attempt));
            return Ok(self.delegate_configured(attempt, named, decided));
        }
        let (user, origin) = match self.password_user(context)? {
            Some(user) => (user, claims::Origin::Listed),
            None => self.presented_user(&attempt.options.jwt)?,
        };
        let (login, account) = self.verify_user(&user, origin, context)?;
        Ok(self.delegate_verified(login, origin, account))
    }

    /// Applies the checks that do not depend on the user.
    fn context<'a>(
        &self,
        attempt: &'a Attempt<'a>,
        accounts: &'a dyn AccountLookup,
    ) -> Result<Context<'a>, AuthError> {
        let options = attempt.options;
        if !options.account.is_empty() || options.new_account {
            return Err(AuthError::AccountChosen);
        }
        let is_proxied = !options.proxy_sig.is_empty() && !self.rules.trusted_proxies.is_empty();
        if is_proxied && self.proxy(attempt).is_none() {
            return Err(AuthError::ProxyNotTrusted);
        }
        Ok(Context {
            attempt,
            accounts,
            is_proxied,
            requires_listed_kind: attempt.kind.is_leafnode()
                && self.rules.leafnodes.require_connection_type,
        })
    }

    /// The key of the trusted proxy that vouches for a client, if one does.
    pub fn proxy(&self, attempt: &Attempt<'_>) -> Option<&str> {
        let signature = attempt.options.proxy_sig.as_str();
        let signs = |proxy: &&String| nkey::verify_nonce(proxy, attempt.nonce, signature).is_ok();
        let mut proxies = self.rules.trusted_proxies.iter();
        let proxy = proxies.find(|proxy| !signature.is_empty() && signs(proxy))?;
        Some(proxy)
    }
}

/// For detecting changes within one process.
fn hash_of(value: impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(value)
}

impl From<jwt::Error> for AuthError {
    fn from(error: jwt::Error) -> AuthError {
        AuthError::UserToken(error.to_string())
    }
}

#[cfg(test)]
mod tests;
