//! Logs and counts refused logins. The client is told nothing, so only this says what to correct.

use identity::authenticator::AuthError;
use identity::jwt::UserClaims;
use sockets::{Claimed, Rate, Rejections};
use wire::ConnectOptions;

/// Refused logins that are logged per second. All are counted.
const WARNINGS_MAX: u64 = 100;
/// The account of a login that names none, or none that exists.
pub const UNKNOWN_ACCOUNT: &str = "(anonymous)";

pub struct Failures {
    pub counts: Rejections,
    warnings: Rate,
}

/// Who a client says it is. None of it is verified.
pub struct Applicant {
    pub peer: std::net::SocketAddr,
    claimed: Claimed,
    jwt: String,
}

impl Applicant {
    pub fn new(peer: std::net::SocketAddr, options: &ConnectOptions) -> Applicant {
        Applicant {
            peer,
            claimed: Claimed::new(options),
            jwt: options.jwt.clone(),
        }
    }

    /// The user's name, and the account if a JWT names it.
    pub fn identity(&self) -> (String, Option<String>) {
        let Ok(claims) = UserClaims::decode(&self.jwt) else {
            return (self.claimed.name().to_owned(), None);
        };
        let first = |names: [String; 2]| names.into_iter().find(|it| !it.is_empty());
        let account = first([claims.body.issuer_account, claims.issuer]);
        (
            first([claims.name, claims.subject]).unwrap_or_default(),
            account,
        )
    }
}

impl Failures {
    pub fn new() -> Failures {
        Failures {
            counts: Rejections::default(),
            warnings: Rate::new(),
        }
    }

    pub fn record(&self, applicant: &Applicant, user: &str, account: &str, error: &AuthError) {
        let peer = applicant.peer;
        let example = || format!("user {user:?} from {}: {error}", peer.ip());
        self.counts.record(account, cause(error), example);
        match error {
            _ if !self.warnings.allows(WARNINGS_MAX) => {}
            AuthError::Token(_) => tracing::warn!(%peer, "token refused: {error}"),
            _ => tracing::warn!(%peer, ?user, account, %error, "authentication failed"),
        }
    }
}

/// The label of an error in metrics.
fn cause(error: &AuthError) -> &'static str {
    use AuthError::*;
    match error {
        Refused | UnknownUser | NoToken | Nonce(_) | UserToken(_) | UnknownSigner(_) => {
            "credentials"
        }
        UserTime | AccountTime(_) => "expired",
        UserRevoked { .. } => "revoked",
        UnknownAccount(_) | AccountNotPinned(_) | AccountToken(_) | AccountNotTrusted(_) => {
            "account"
        }
        Token(_) => "token",
        Service(_) => "callout",
        Overloaded | AccountFull => "limit",
        ScopedUser
        | Template { .. }
        | Permissions(_)
        | BearerToken
        | ConnectionKind(_)
        | Source
        | TimeOfDay
        | ProxyRequired
        | ProxyNotTrusted
        | AccountChosen => "policy",
    }
}
