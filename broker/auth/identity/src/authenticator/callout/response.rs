//! Validates the responses of callout services. The reasons appear in events, so they have nats-server's wording.

use super::{Answer, Delegation};
use crate::authenticator::claims::account_of;
use crate::authenticator::{Attempt, AuthError};
use crate::jwt::{AuthorizationResponseClaims, UserClaims};

/// The start of a JWT that is not encrypted.
const JWT_START: &[u8] = b"eyJ";
/// The allowed account that stands for all.
const ANY_ACCOUNT: &str = "*";
const VIOLATION: &str = "Auth callout violation";
const INVALID_USER: &str = "Error validating user JWT";

impl Delegation {
    /// The user in a response, if it is the requested one and the service may place it in its account.
    pub(super) fn read_user(&self, answer: &Answer<'_>, now_s: i64) -> Result<UserClaims, String> {
        let account = &self.account;
        let response = self.read_response(answer, now_s)?.body;
        if !response.error.is_empty() {
            return Err(format!(
                "Auth callout service returned an error: {}",
                response.error
            ));
        }
        let user = UserClaims::decode(&response.jwt).map_err(|error| error.to_string())?;
        if let Some(fault) = user.time_fault_at(now_s) {
            return Err(format!("{INVALID_USER}: {fault}"));
        }
        if user.subject != answer.user {
            return Err(format!(
                "Expected authorized user of {:?} but got {:?} on account {account:?}",
                answer.user, user.subject
            ));
        }
        let target = account_of(&user);
        let allows = |allowed: &[String]| {
            target == account
                || allowed
                    .iter()
                    .any(|key| key == target || key == ANY_ACCOUNT)
        };
        match &self.claims {
            None if !user.body.issuer_account.is_empty() => Err(format!(
                "Error non operator mode account {account:?}: attempted to use issuer_account"
            )),
            Some(service) if !allows(&service.body.authorization.allowed_accounts) => Err(format!(
                "Account {:?} not permitted as valid account option for auth callout for account {account:?}",
                user.issuer
            )),
            _ => Ok(user),
        }
    }

    fn read_response(
        &self,
        answer: &Answer<'_>,
        now_s: i64,
    ) -> Result<AuthorizationResponseClaims, String> {
        let account = &self.account;
        if answer.bytes.is_empty() {
            return Err(format!(
                "{VIOLATION}: \"no reason supplied\" on account {account:?}"
            ));
        }
        let sender = self
            .xkey
            .as_ref()
            .filter(|_| !answer.bytes.starts_with(JWT_START));
        let opened = sender.map(|sender| answer.xkey.open(answer.bytes, sender));
        let opened = opened.transpose().map_err(|error| {
            format!("Error decrypting auth callout response on account {account:?}: {error}")
        })?;
        let jwt = String::from_utf8_lossy(opened.as_deref().unwrap_or(answer.bytes));
        let response = AuthorizationResponseClaims::decode(jwt.trim_end())
            .map_err(|error| error.to_string())?;
        if let Some(fault) = response.fault_at(now_s) {
            return Err(format!(
                "Authorization response had validation errors: {fault}"
            ));
        }
        if response.subject != answer.user {
            return Err(format!(
                "{VIOLATION}: auth callout response is not for expected user"
            ));
        }
        if response.audience != answer.server {
            return Err(format!(
                "{VIOLATION}: auth callout response is not for server"
            ));
        }
        // Encryption already proves that the sender has the service's key.
        if opened.is_none() {
            self.check_signer(&response)?;
        }
        Ok(response)
    }

    fn check_signer(&self, response: &AuthorizationResponseClaims) -> Result<(), String> {
        let account = &response.body.issuer_account;
        match &self.claims {
            Some(claims) if !account.is_empty() && *account != claims.subject => Err(format!(
                "Auth callout response issuer account {account:?} is not the callout account"
            )),
            Some(claims) if claims.signer(&response.issuer).is_some() => Ok(()),
            None if response.issuer == self.subject => Ok(()),
            _ => Err("Auth callout signing key is unknown".to_owned()),
        }
    }

    /// The reason for a refusal, for the event in the service's account.
    pub fn reason(&self, error: &AuthError, attempt: &Attempt<'_>) -> String {
        let account = &self.account;
        let user = format!("Authorized user on account {account:?}");
        match error {
            AuthError::Service(reason) => reason.clone(),
            AuthError::ProxyRequired => "Proxy connection required".to_owned(),
            AuthError::UserToken(fault) => format!("{INVALID_USER}: {fault}"),
            AuthError::UnknownSigner(issuer) if self.claims.is_none() => format!(
                "Wrong issuer for auth callout response on account {account:?}, expected {:?} got {issuer:?}",
                self.subject
            ),
            AuthError::UnknownSigner(issuer) => format!("User JWT issuer {issuer:?} is not known"),
            AuthError::UnknownAccount(target) => format!(
                "No valid account {target:?} for auth callout response on account {account:?}: account missing"
            ),
            AuthError::AccountTime(target) => format!(
                "No valid account {target:?} for auth callout response on account {account:?}: account expired"
            ),
            AuthError::ScopedUser => {
                "User JWT is not valid: scoped users require no permissions or limits set"
                    .to_owned()
            }
            AuthError::Template { .. } => {
                format!("User JWT generated invalid permissions: {error}")
            }
            AuthError::Source => {
                let host = attempt.peer.map(|ip| ip.to_string()).unwrap_or_default();
                format!("{user} not allowed from source {host:?}")
            }
            AuthError::TimeOfDay => format!("{user} outside of valid connect times"),
            AuthError::ConnectionKind(_) => format!("{user} not allowed to use connection type"),
            _ => format!("{INVALID_USER}: {error}"),
        }
    }
}
