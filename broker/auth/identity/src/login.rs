//! The outcome of authentication.

mod identity;

use std::sync::Arc;

use budget::Rates;

use crate::Permissions;
use crate::comparisons::HashResults;
use crate::jwt::UserClaims;
use crate::token::Verified;

/// Everything a connection knows about itself once it is authenticated.
#[derive(Clone, Debug)]
pub struct Login {
    /// The account's name; in operator mode its public key.
    pub account: String,
    /// What monitoring shows as the user: the name, or the public key. Empty without
    /// authentication.
    pub user: String,
    /// The client is no particular user: it presented nothing that was checked, or the token that all clients share.
    pub is_anonymous: bool,
    pub permissions: Permissions,
    pub limits: Limits,
    /// Unix time in seconds at which the connection must end.
    pub expires_at_s: Option<i64>,
    /// When the account's token expires, Unix time in seconds. A newer token may prolong it.
    pub account_expires_at_s: Option<i64>,
    /// The user's public key, when the user proved to own one.
    pub nkey: Option<String>,
    /// The key that signed the user's token, when there is one.
    pub issuer: Option<String>,
    /// Identifies the contents of that key's scope, if it has one.
    pub scope_hash: Option<u64>,
    /// The name in the user's token.
    pub name_tag: String,
    /// The tags in the user's token.
    pub tags: Vec<String>,
    /// The presented JWT, if it is known to be useless without the user's private key. This is the
    /// only credential that monitoring and events may show.
    pub public_jwt: Option<Arc<str>>,
    /// Set if a callout service admitted the client.
    pub callout: Option<Arc<CalloutGrant>>,
    /// Set if the token of a trusted issuer selected the user.
    pub token: Option<Arc<TokenGrant>>,
    /// The bcrypt comparisons that led to this login.
    pub hash_results: HashResults,
    /// The key of the proxy that vouches for it.
    pub proxy: Option<String>,
    /// The client proved that it has the key of the account's management user. It has reserved capacity, so that the
    /// account's limits and other clients cannot lock it out.
    pub is_management: bool,
    /// It manages an account that has JetStream of its own, so no mapping or import diverts its JetStream requests.
    pub has_direct_api: bool,
}

/// The user that a callout service issued, kept to verify it again when its account changes.
#[derive(Debug)]
pub struct CalloutGrant {
    pub(crate) user: UserClaims,
    pub(crate) service_account: String,
    /// Identifies the configuration under which it was issued.
    pub(crate) inputs_hash: Option<u64>,
    /// The issuer's token that the client presented, which limits the session as it does without a service.
    pub(crate) token: Option<Arc<TokenGrant>>,
}

/// A verified token and the user that it selected, kept to verify the login again without the token.
#[derive(Clone, Debug)]
pub struct TokenGrant {
    pub(crate) token: Verified,
    /// Identifies the issuer and audience that were trusted.
    pub(crate) issuer_hash: u64,
    pub(crate) account: String,
    pub(crate) user: String,
    /// The tokens of several subjects may select that user.
    pub(crate) is_shared: bool,
    pub(crate) logged_in_at_s: i64,
    /// A random offset, so that sessions do not expire together.
    pub(crate) jitter: u64,
    /// When the connection is closed without an error, so that the client presents a new token. Never after the token expires.
    pub(crate) ends_at_s: i64,
}

/// Limits of one connection; `None` is unlimited. The server's own limits apply besides.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Limits {
    /// Headers plus payload of one message, in bytes.
    pub max_payload: Option<u64>,
    pub max_subscriptions: Option<u64>,
    /// Shared by the user's connections on one server.
    pub rates: Rates,
}

impl Limits {
    /// The stricter of both for each limit.
    pub fn stricter(self, other: Limits) -> Limits {
        let min = |a: Option<u64>, b| a.into_iter().chain(b).min();
        Limits {
            max_payload: min(self.max_payload, other.max_payload),
            max_subscriptions: min(self.max_subscriptions, other.max_subscriptions),
            rates: self.rates.stricter(other.rates),
        }
    }
}

impl Login {
    /// When the connection must end, Unix time in seconds: the user's JWT or the account's
    /// expires, or the session that an issuer's token began is over.
    pub fn ends_at_s(&self) -> Option<i64> {
        let ends = [
            self.expires_at_s,
            self.account_expires_at_s,
            self.session_ends_at_s(),
        ];
        ends.into_iter().flatten().min()
    }

    /// Whether the session that an issuer's token began is over before the user's JWT or the account's expires.
    pub fn ends_with_session(&self) -> bool {
        self.session_ends_at_s().is_some() && self.session_ends_at_s() == self.ends_at_s()
    }

    fn session_ends_at_s(&self) -> Option<i64> {
        self.token.as_ref().map(|grant| grant.ends_at_s)
    }

    /// Whether it is the account's token that expires first.
    pub fn ends_with_account(&self) -> bool {
        self.account_expires_at_s.is_some() && self.account_expires_at_s == self.ends_at_s()
    }

    /// A login with every permission and no limit.
    pub fn unrestricted(account: &str, user: &str) -> Login {
        Login {
            account: account.to_owned(),
            user: user.to_owned(),
            is_anonymous: user.is_empty(),
            permissions: Permissions::default(),
            limits: Limits::default(),
            expires_at_s: None,
            account_expires_at_s: None,
            nkey: None,
            issuer: None,
            scope_hash: None,
            name_tag: String::new(),
            tags: Vec::new(),
            public_jwt: None,
            callout: None,
            token: None,
            hash_results: HashResults::default(),
            proxy: None,
            is_management: false,
            has_direct_api: false,
        }
    }
}
