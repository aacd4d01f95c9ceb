//! Verification of user JWTs, whether a client presented them or a callout service issued them.

use std::sync::Arc;

use super::admission::{Candidate, Context, Proof};
use super::scope::expand;
use super::{AuthError, Authenticator, ConnectionKind, OwnKey, hash_of};
use crate::jwt::{AccountClaims, NO_LIMIT, UserClaims, UserLimits};
use crate::{Limits, Login, Permissions, Rates};

/// Below these rates, the requests of a backup or restore would time out.
const MANAGEMENT_RATES_MIN: Rates = Rates {
    messages: 100,
    bytes: 256 * 1024,
    api_requests: 20,
};

/// Where a user JWT came from.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Origin {
    /// The client's `CONNECT`.
    Client,
    /// The configured `default_sentinel`.
    Sentinel,
    /// A callout service, which has authenticated the client itself.
    Callout,
    /// The account's `password_users`, where the client's password or token led.
    Listed,
}

impl Authenticator {
    /// Verifies a user and the chain of trust above it. In operator mode, also returns the claims
    /// of its account.
    pub(super) fn verify_user(
        &self,
        user: &UserClaims,
        origin: Origin,
        context: Context<'_>,
    ) -> Result<(Login, Option<Arc<AccountClaims>>), AuthError> {
        let (candidate, account) = self.user_candidate(user, origin, context)?;
        Ok((candidate.admit(context)?, account))
    }

    /// The part of [`Self::verify_user`] that comes before the checks of the connection.
    pub(super) fn user_candidate<'a>(
        &self,
        user: &'a UserClaims,
        origin: Origin,
        context: Context<'_>,
    ) -> Result<(Candidate<'a>, Option<Arc<AccountClaims>>), AuthError> {
        if !user.is_valid_at(context.attempt.now_s) {
            return Err(AuthError::UserTime);
        }
        if let Some(fault) = user.faults().into_iter().next() {
            return Err(AuthError::UserToken(fault));
        }
        let (account, limits) = if self.is_operator_mode() {
            let account = self.trusted_account(account_of(user), origin, context)?;
            let limits = match origin {
                // The operator signed them along with the account.
                Origin::Listed => user.body.limits.clone(),
                _ => self.effective_limits(user, &account)?,
            };
            (Some(account), limits)
        } else {
            self.check_configured_issuer(user)?;
            (None, user.body.limits.clone())
        };
        let candidate = candidate(user, account.as_deref(), limits, origin, context)?;
        Ok((candidate, account))
    }

    /// The JWT that the client presents, or else the default sentinel.
    pub(super) fn presented_user(&self, jwt: &str) -> Result<(UserClaims, Origin), AuthError> {
        let error = match UserClaims::decode(jwt) {
            Ok(user) => return Ok((user, Origin::Client)),
            Err(_) if jwt.is_empty() => AuthError::NoToken,
            Err(error) => AuthError::from(error),
        };
        let sentinel = self.rules.default_sentinel.as_deref().ok_or(error)?;
        Ok((UserClaims::decode(sentinel)?, Origin::Sentinel))
    }

    pub(super) fn trusted_account(
        &self,
        name: &str,
        origin: Origin,
        context: Context<'_>,
    ) -> Result<Arc<AccountClaims>, AuthError> {
        // A callout service is limited by its `allowed_accounts` instead.
        let pinned = &self.rules.pinned_accounts;
        if origin != Origin::Callout && !pinned.is_empty() && !pinned.iter().any(|key| key == name)
        {
            return Err(AuthError::AccountNotPinned(name.to_owned()));
        }
        let account = context
            .accounts
            .account(name)
            .filter(|account| account.subject == name)
            .ok_or_else(|| AuthError::UnknownAccount(name.to_owned()))?;
        self.check_account(&account, context.attempt.now_s)?;
        Ok(account)
    }

    /// Without operators, only the callout's issuer signs users, and their audience is the account.
    fn check_configured_issuer(&self, user: &UserClaims) -> Result<(), AuthError> {
        let callout = self.rules.callout.as_ref();
        if callout.is_none_or(|callout| callout.issuer != user.issuer) {
            return Err(AuthError::UnknownSigner(user.issuer.clone()));
        }
        match self.rules.accounts.contains(&user.audience) {
            true => Ok(()),
            false => Err(AuthError::UnknownAccount(user.audience.clone())),
        }
    }

    pub(super) fn check_account(
        &self,
        account: &AccountClaims,
        now_s: i64,
    ) -> Result<(), AuthError> {
        if !self.trusted.contains_key(&account.issuer) {
            return Err(AuthError::AccountNotTrusted(account.subject.clone()));
        }
        // Unlike a user's, an account's token is over when the second comes in which it expires.
        let is_over = account.expires_at_s.is_some_and(|end| end <= now_s);
        if is_over || !account.is_valid_at(now_s) {
            return Err(AuthError::AccountTime(account.subject.clone()));
        }
        Ok(())
    }

    /// What the user may do: as its token says, or as the scope of the signing key says.
    fn effective_limits(
        &self,
        user: &UserClaims,
        account: &AccountClaims,
    ) -> Result<UserLimits, AuthError> {
        let unknown = || AuthError::UnknownSigner(user.issuer.clone());
        let own_key = self.trusted.get(&account.issuer).copied();
        if user.issuer == account.subject && own_key == Some(OwnKey::MayNotSign) {
            return Err(unknown());
        }
        match account.signer(&user.issuer).ok_or_else(unknown)? {
            None => Ok(user.body.limits.clone()),
            Some(_) if user.body.limits != UserLimits::default() => Err(AuthError::ScopedUser),
            Some(scope) => expand(&scope.template, user, account),
        }
    }
}

/// The public key of the account that a user belongs to.
pub(super) fn account_of(user: &UserClaims) -> &str {
    match user.body.issuer_account.as_str() {
        "" => &user.issuer,
        account => account,
    }
}

/// `limits` are the user's own, or those of its scope.
fn candidate<'a>(
    user: &'a UserClaims,
    account: Option<&AccountClaims>,
    limits: UserLimits,
    origin: Origin,
    context: Context<'_>,
) -> Result<Candidate<'a>, AuthError> {
    let name = account.map_or(&user.audience, |account| &account.subject);
    let defaults = || {
        account?
            .body
            .default_permissions
            .as_user_limits()
            .permission_rules()
    };
    let mut rules = limits
        .permission_rules()
        .or_else(defaults)
        .unwrap_or_default();
    if origin != Origin::Callout && account.is_some_and(|account| account.body.private_inboxes) {
        rules = rules.with_private_inboxes();
    }
    let granted = account.map(|account| &account.body.limits);
    let of_account = granted.map_or_else(Limits::default, |it| limits_of(it.payload, it.subs));
    let proof = match (origin, limits.bearer_token) {
        (Origin::Callout | Origin::Listed, _) => Proof::Waived,
        (_, false) => Proof::Signature(&user.subject),
        (_, true) if granted.is_some_and(|granted| granted.disallow_bearer) => {
            Proof::Failed(AuthError::BearerToken)
        }
        (_, true) => Proof::Waived,
    };
    // nats-server ignored the limits of callout users before 2.15.3, so older services leave them at zero.
    let own = |limit| match (origin, limit) {
        (Origin::Callout, 0) => NO_LIMIT,
        _ => limit,
    };
    let of_connection = limits_of(own(limits.payload), own(limits.subs)).stricter(of_account);
    let is_public = origin == Origin::Client && matches!(proof, Proof::Signature(_));
    let managed = granted.filter(|granted| {
        let is_client = context.attempt.kind == ConnectionKind::Standard;
        is_public && is_client && granted.management_user == user.subject
    });
    let login = Login {
        permissions: Permissions::try_new(rules)?,
        limits: match managed {
            // A restore's request and chunks must fit. The account's rates apply, but apart from its other clients.
            Some(granted) => Limits {
                max_payload: limits_of(limits.payload, limits.subs).max_payload,
                rates: limits
                    .rate_limits
                    .stricter(granted.rate_limits.at_least(MANAGEMENT_RATES_MIN)),
                ..of_connection
            },
            None => Limits {
                rates: limits.rate_limits,
                ..of_connection
            },
        },
        is_management: managed.is_some(),
        has_direct_api: managed
            .is_some_and(|it| it.jetstream.is_enabled() || !it.tiered_limits.is_empty()),
        expires_at_s: user.expires_at_s,
        account_expires_at_s: account.and_then(|account| account.expires_at_s),
        nkey: Some(user.subject.clone()),
        issuer: Some(account.map_or(name, |_| &user.issuer).clone()),
        scope_hash: account
            .and_then(|account| account.signer(&user.issuer)?)
            .map(|scope| hash_of(serde_json::to_vec(scope).ok())),
        name_tag: user.name.clone(),
        tags: user.tags.clone(),
        public_jwt: is_public.then(|| context.attempt.options.jwt.as_str().into()),
        ..Login::unrestricted(name, &user.subject)
    };
    // A connection type that this server does not know allows nothing.
    let types = &limits.allowed_connection_types;
    let known = types
        .iter()
        .filter_map(|name| ConnectionKind::from_name(name));
    Ok(Candidate {
        login,
        connection_kinds: (!types.is_empty()).then(|| known.collect()),
        proxy_required: limits.proxy_required,
        proof,
        is_revoked: account.is_some_and(|it| it.is_revoked(&user.subject, user.issued_at_s)),
        restrictions: Some(limits),
    })
}

fn limits_of(payload: i64, subs: i64) -> Limits {
    let limit = |value: i64| (value != NO_LIMIT).then(|| u64::try_from(value).unwrap_or(0));
    Limits {
        max_payload: limit(payload),
        max_subscriptions: limit(subs),
        ..Limits::default()
    }
}
