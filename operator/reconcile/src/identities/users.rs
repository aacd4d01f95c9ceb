//! User credentials. Their account signs them and the key store holds them for clients; servers do not store them.

#[cfg(test)]
mod tests;

use api::user::AuthMethod;
use api::{DeletionPolicy, Reason, Resource, ResourceId, User, UserStatus};
use identity::Creds;
use identity::jwt::{UserClaims, UserLimits, namespace_of, namespace_tag};
use identity::nkey::{KeyPair, Kind};
use identity::token::Selector;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;

use super::accounts::UserSigner;
use super::ledger::{Grant, Ledger};
use super::ledgers::OpenLedger;
use super::passwords::{self, is_password};
use super::rotation::{self, Stored};
use super::targets::{self, Resolution};
use super::{Error, Registry, access, accounts, enforce, revocations, tokens};
use crate::bootstrap::RootsError;
use crate::dereference::AccountPlace;
use crate::keys::{Entry, KeyStoreError, Secret};
use crate::observe::Listings;
use crate::report::Action;
use crate::set::account_id;
use crate::status::Verdict;
use crate::token_login::UserTokens;
use crate::validate::{Life, Proof, ValidatedUser, check_size, user_limits};

/// The credentials that a client holds.
#[derive(Clone)]
struct Credentials {
    jwt: String,
    /// The token's key pair, if the operator generated it.
    key: Option<KeyPair>,
}

/// Revokes the credentials that a User may no longer have, then issues or removes its credentials.
/// `desired` is an error if none can be issued, which never prevents a revocation.
///
/// The spec is applied before its grants are looked up, so that no withdrawal waits for JetStream. Without `listings`,
/// they are not looked up at all.
pub(crate) async fn reconcile(
    registry: Registry<'_>,
    listings: Option<&Listings>,
    (id, user): (&ResourceId, &User),
    desired: Result<ValidatedUser, Verdict>,
) -> (Verdict, UserStatus) {
    let or_verdict = |error: Error| plain(error.verdict());
    let applied = try_reconcile(registry, (id, user), desired.clone(), None).await;
    let (mut verdict, mut status) = applied.unwrap_or_else(or_verdict);
    let has_grants = user.spec.grants.is_some() && user.metadata.deletion_timestamp.is_none();
    let (Ok(desired), Some(listings), true) = (desired, listings, has_grants) else {
        return (verdict, status);
    };
    let resolution = targets::resolve(registry, listings, (id, user), &desired.account).await;
    if resolution.changed.is_some() || status.credentials.is_none() {
        let applied = try_reconcile(registry, (id, user), Ok(desired), Some(&resolution)).await;
        let (second, latest) = applied.unwrap_or_else(or_verdict);
        status = latest;
        if second != Verdict::Synced || verdict.action().is_none() {
            verdict = second;
        }
    }
    match (verdict, resolution.problem) {
        (Verdict::Synced | Verdict::Changed(_), Some(problem)) => (problem, status),
        (verdict, _) => (verdict, status),
    }
}

async fn try_reconcile(
    registry: Registry<'_>,
    (id, user): (&ResourceId, &User),
    desired: Result<ValidatedUser, Verdict>,
    resolution: Option<&Resolution>,
) -> Result<(Verdict, UserStatus), Error> {
    let is_deleted = user.metadata.deletion_timestamp.is_some();
    let account = account_id(&id.namespace, &user.spec.account_ref);
    let can_issue = desired.is_ok() && !is_deleted;
    let key = match desired.is_err() && rotation::is_new(user) {
        // A User that was never admitted must not touch the account's ledger.
        true => None,
        false => account_key(registry, &account, user, can_issue).await?,
    };
    let Some(key) = key else {
        return Ok(plain(match is_deleted {
            true => remove(registry, id).await,
            false => desired.err().unwrap_or_else(|| not_ready(&account)),
        }));
    };
    let mut open = registry.open_ledger(&key).await?;
    if can_issue && !open.ledger.knows(id) && open.ledger.is_full() {
        let message = format!(
            "the credentials ledger of {account} is full; delete Users or use another Account"
        );
        return Ok(plain(Verdict::stalled(Reason::TooManyUsers, &message)));
    }
    let kept = kept(registry, id, user).await;
    let issuers = registry.resources.issuers();
    let tokens = issuers.tokens_of(&id.namespace, &user.spec);
    let selector = tokens.as_ref().map(|tokens| &tokens.selector);
    let is_first = matches!(kept, Ok(None)) && open.ledger.grants(id).is_empty();
    let (is_admitted, is_current) = review(registry, &mut open, (id, user), selector, &kept);
    if let Some(changed) = resolution.and_then(|it| it.changed.as_ref()) {
        rotation::retarget(&mut open.ledger, (id, user), changed, registry.now_s());
    }
    let desired = desired.and_then(|it| with_targets(it, user, &open.ledger, resolution, is_first));
    let is_closing = registry.is_closing(&open).await;
    if is_closing {
        open.ledger.revoke(id, registry.now_s());
    }
    registry.commit(&mut open).await?;
    let (verdict, status) = match (desired, kept) {
        (Err(verdict), _) => plain(verdict),
        (_, Err(error)) => plain(Verdict::of_keys(&error)),
        _ if is_closing => {
            let message = format!("{account} is being deleted");
            plain(Verdict::waiting(Reason::ReferenceNotUsable, &message))
        }
        (Ok(desired), Ok(kept)) if is_admitted => {
            let provided = match &tokens {
                None => provide(registry, &mut open, (&desired, None), kept, is_current).await,
                Some(tokens) => {
                    provide_for_tokens(registry, &mut open, (&desired, tokens), kept, is_current)
                        .await
                }
            };
            provided.unwrap_or_else(|error| plain(error.verdict()))
        }
        _ => {
            let message = format!("{account} does not allow this User on this cluster");
            plain(Verdict::stalled(Reason::ReferenceNotUsable, &message))
        }
    };
    if open.ledger.is_pending(id)
        && let Err(error) = enforce::deliver(registry, &mut open).await
        // With `Retain`, a deletion does not wait for the brokers. The revocation stays pending in the ledger.
        && !(is_deleted && user.spec.deletion_policy == DeletionPolicy::Retain)
    {
        let message =
            format!("the brokers have not confirmed that the old credentials are revoked: {error}");
        return Ok((
            Verdict::retrying(Reason::RevocationPending, &message),
            status,
        ));
    }
    if can_issue
        && (user.spec.auth_method == AuthMethod::Password || tokens.is_some())
        && open.ledger.passwords.pending
        && let Err(error) = enforce::deliver(registry, &mut open).await
    {
        let (reason, what) = match tokens {
            Some(_) => (Reason::BrokerNotReady, "login"),
            None => (Reason::PasswordPending, "password"),
        };
        let message = format!("the brokers have not confirmed the {what}: {error}");
        return Ok((Verdict::retrying(reason, &message), status));
    }
    Ok(match is_deleted {
        true => plain(remove(registry, id).await),
        false => (verdict, status),
    })
}

/// Completes the desired claims with what the User's grants resolve to. The first credentials wait for all grants,
/// because a client that has connected with them would not gain the others.
fn with_targets(
    mut desired: ValidatedUser,
    user: &User,
    ledger: &Ledger,
    resolution: Option<&Resolution>,
    is_first: bool,
) -> Result<ValidatedUser, Verdict> {
    if is_first && user.spec.grants.is_some() {
        let Some(resolution) = resolution else {
            let message = "grants: they have not been looked up yet";
            return Err(Verdict::retrying(Reason::GrantNotResolved, &message));
        };
        if let Some(problem) = &resolution.problem {
            return Err(problem.clone());
        }
    }
    desired.claims.limits = user_limits(user, &ledger.targets(&desired.id));
    let checked = check_size(&desired.claims.limits);
    checked.map_err(|error| Verdict::stalled(Reason::Invalid, &error))?;
    Ok(desired)
}

/// The public key of the account in which a User has or will get credentials.
async fn account_key(
    registry: Registry<'_>,
    account: &ResourceId,
    user: &User,
    can_issue: bool,
) -> Result<Option<String>, Error> {
    let reported = user
        .status
        .as_ref()
        .and_then(|status| status.account_key.clone());
    if reported.is_some() && !can_issue {
        return Ok(reported);
    }
    if let Some(Resource::Account(found)) = registry.resources.find(account)
        && let Some(key) = accounts::public_key(registry, &AccountPlace::of(&found)).await?
    {
        return Ok(Some(key));
    }
    match reported.is_some() || rotation::is_new(user) {
        true => Ok(reported),
        false => Ok(registry.former_key(account).await?),
    }
}

/// Updates the ledger. Returns whether the User may have credentials, and whether the stored key may be used again.
fn review(
    registry: Registry<'_>,
    open: &mut OpenLedger,
    user: (&ResourceId, &User),
    selector: Option<&Selector>,
    kept: &Result<Option<Credentials>, RootsError>,
) -> (bool, bool) {
    let (key, ledger, now_s) = (&open.key, &mut open.ledger, registry.now_s());
    let token = kept.iter().flatten().find_map(Credentials::claims);
    let token = token.filter(|token| {
        account_of(token) == key
            && token.name == user.0.name
            && token.issued_at_s <= now_s + revocations::CLOCK_SKEW_S
    });
    let stored = match (&token, kept) {
        (Some(token), _) => Stored::Token(token),
        (None, Ok(_)) => Stored::Missing,
        (None, Err(_)) => Stored::Unknown,
    };
    access::review_account(registry.resources, key, ledger, now_s);
    rotation::track(ledger, user, stored, now_s);
    tokens::replace(ledger, user.0, selector, stored, now_s);
    rotation::replace_password(ledger, user, stored, now_s);
    let is_current = ledger.current(user.0).is_some();
    rotation::restrict(ledger, user, stored, now_s);
    let is_admitted = access::review_user(registry.resources, key, ledger, user, now_s);
    (is_admitted, is_current)
}

/// [`provide`] for a User that logs in with an issuer's tokens.
async fn provide_for_tokens(
    registry: Registry<'_>,
    open: &mut OpenLedger,
    (desired, tokens): (&ValidatedUser, &UserTokens),
    kept: Option<Credentials>,
    is_current: bool,
) -> Result<(Verdict, UserStatus), Error> {
    if let Some(verdict) = tokens::obstacle(registry, &open.ledger, &desired.id, tokens) {
        return Ok(plain(verdict));
    }
    // A User whose permissions were narrowed gets a new key, so that its clients are disconnected.
    let is_current = is_current && open.ledger.current(&desired.id).is_some();
    let desired = (desired, Some(&tokens.selector));
    let (verdict, mut status) = provide(registry, open, desired, kept, is_current).await?;
    status.audience = tokens.audience.clone().ok();
    Ok((verdict, status))
}

/// Ensures that the key store holds valid credentials.
async fn provide(
    registry: Registry<'_>,
    open: &mut OpenLedger,
    (desired, selector): (&ValidatedUser, Option<&Selector>),
    kept: Option<Credentials>,
    is_current: bool,
) -> Result<(Verdict, UserStatus), Error> {
    let signer = accounts::user_signer(registry, &desired.account).await?;
    let Some(signer) = signer.filter(|signer| signer.account == open.key) else {
        return Ok(plain(not_ready(&desired.account.id)));
    };
    let now_s = registry.now_s();
    let is_due = |token: UserClaims| {
        let merged_soon = open.ledger.revocations.renewal_cutoff();
        open.ledger.is_superseded(&desired.id, &token)
            || merged_soon.is_some_and(|until_s| (token.issued_at_s..now_s).contains(&until_s))
    };
    let action = match &kept {
        None => Action::Created,
        Some(kept) => match check_validity(desired, &signer, kept, now_s) {
            Validity::Issue(action) => action,
            Validity::Valid if !is_current || kept.claims().is_some_and(is_due) => Action::Renewed,
            Validity::Valid => {
                if let Some(token) = kept
                    .claims()
                    .filter(|it| is_password(it) || selector.is_some())
                {
                    if !has_capacity(open, &desired.id, &token, selector) {
                        return Ok(too_many_passwords(desired));
                    }
                    open.ledger.passwords.insert(&token, selector);
                    registry.commit(open).await?;
                }
                return Ok((Verdict::Synced, status(registry, open, &desired.id, kept)));
            }
        },
    };
    let tag = guest_tag(desired, &signer, kept.as_ref());
    let mut kept = kept.filter(|_| is_current);
    if matches!(desired.proof, Proof::Password | Proof::Token) {
        let token = kept.as_ref().and_then(Credentials::claims);
        // Reissuing the same password would extend its validity, so a password that is due for renewal is replaced.
        let keeps = token.filter(|token| desired.life.is_none_or(|life| lasts(token, life, now_s)));
        let key = keeps.as_ref().map_or("", |token| &token.subject);
        let mut claims = claims_of(desired, &signer, key, now_s);
        claims.tags.extend(tag.clone());
        if !has_capacity(open, &desired.id, &claims, selector) {
            return Ok(too_many_passwords(desired));
        }
        if keeps.is_none() && kept.take().is_some() {
            open.ledger.retire(&desired.id, now_s, desired.overlap_s);
        }
    }
    let issued = issue(
        registry,
        open,
        (desired, selector),
        &signer,
        kept.as_ref(),
        tag,
    )
    .await?;
    Ok((
        Verdict::Changed(action),
        status(registry, open, &desired.id, &issued),
    ))
}

/// The tag of a User outside its Account's namespace, where another may have the same name. It is part of the user's
/// identity, so a User whose credentials were issued without it never gets it: its MQTT sessions would become another's.
fn guest_tag(
    desired: &ValidatedUser,
    signer: &UserSigner,
    kept: Option<&Credentials>,
) -> Option<String> {
    let is_untagged = |token: UserClaims| {
        let is_genuine = token.issuer == signer.key.public_key()
            || token.issuer == signer.account
            || signer.others.has(&token.issuer);
        is_genuine && token.name == desired.id.name && namespace_of(&token.tags).is_none()
    };
    let namespace = &desired.id.namespace;
    let is_exempt = *namespace == desired.account.id.namespace
        || kept.and_then(Credentials::claims).is_some_and(is_untagged);
    (!is_exempt).then(|| namespace_tag(namespace))
}

/// Whether a token expires within the User's configured lifetime, and is not yet due for renewal.
fn lasts(token: &UserClaims, life: Life, now_s: i64) -> bool {
    let left_s = token.expires_at_s.map(|end_s| end_s - now_s);
    left_s.is_some_and(|left_s| left_s > life.renew_before_s && left_s <= life.expires_after_s)
}

fn has_capacity(
    open: &OpenLedger,
    id: &ResourceId,
    token: &UserClaims,
    selector: Option<&Selector>,
) -> bool {
    let grants = open.ledger.grants(id).iter();
    let keys: Vec<&str> = grants.map(|grant| grant.key.as_str()).collect();
    open.ledger.passwords.has_capacity(token, selector, &keys)
}

fn too_many_passwords(desired: &ValidatedUser) -> (Verdict, UserStatus) {
    let message = format!(
        "the list of password and token users of {} is full; delete Users, or use authMethod: Bearer or another Account",
        desired.account.id
    );
    plain(Verdict::stalled(Reason::TooManyUsers, &message))
}

/// Records stored credentials in the ledger of the account that they name, if that ledger is new.
pub(crate) async fn adopt(registry: Registry<'_>, id: &ResourceId) -> Result<(), RootsError> {
    let stored = stored(registry, id).await?;
    let token = stored.iter().flatten().find_map(Credentials::claims);
    // Credentials that were copied under another name do not belong to this User.
    let Some(token) = token.filter(|token| token.name == id.name) else {
        return Ok(());
    };
    let mut open = registry.open_ledger(account_of(&token)).await?;
    // Only a new ledger, which names no Account yet, adopts credentials. A User that is missing from an older ledger
    // was deleted, and its credentials may have been retained on purpose.
    if open.ledger.account().is_none()
        && !open.ledger.knows(id)
        && !open.ledger.is_superseded(id, &token)
    {
        open.ledger.record(id, Grant::of(&token));
    }
    registry.commit(&mut open).await
}

/// The name of the User for which a credentials file or a token was issued.
pub fn issued_for(credentials: &str) -> Option<String> {
    let token = UserClaims::decode(identity::creds::token_in(credentials).trim());
    token.ok().map(|token| token.name)
}

pub(super) fn account_of(token: &UserClaims) -> &str {
    match token.body.issuer_account.as_str() {
        "" => &token.issuer,
        account => account,
    }
}

fn not_ready(account: &ResourceId) -> Verdict {
    let message = format!("{account} is not ready: the brokers do not have its signing key yet");
    Verdict::retrying(Reason::AccountNotReady, &message)
}

fn plain(verdict: Verdict) -> (Verdict, UserStatus) {
    (verdict, UserStatus::default())
}

/// Removes a User's credentials from the key store.
async fn remove(registry: Registry<'_>, id: &ResourceId) -> Verdict {
    let removed = async {
        let mut was_there = false;
        for entry in [creds_entry(id), token_entry(id)] {
            was_there |= match registry.store.load(&entry).await {
                Err(KeyStoreError::Taken(_)) => false,
                loaded => loaded?.is_some(),
            };
            registry.store.remove(&entry).await?;
        }
        Ok(was_there.then_some(Action::Deleted))
    };
    match removed.await {
        Ok(action) => Verdict::Gone(action),
        Err(error) => Verdict::of_keys(&RootsError::KeyStore(error)),
    }
}

/// Whether stored credentials are still valid or must be reissued.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Validity {
    Valid,
    Issue(Action),
}

fn check_validity(
    desired: &ValidatedUser,
    signer: &UserSigner,
    kept: &Credentials,
    now_s: i64,
) -> Validity {
    let Some(claims) = kept.claims() else {
        return Validity::Issue(Action::Corrected);
    };
    if !kept.proves(&desired.proof) {
        return Validity::Issue(Action::Updated);
    }
    if claims.issuer != signer.key.public_key() {
        // It counts as a renewal if the issuer is a previous signing key or the account key, which no longer signs
        // users.
        let is_former = claims.issuer == signer.account || signer.others.has(&claims.issuer);
        return Validity::Issue(match is_former {
            true => Action::Renewed,
            false => Action::Corrected,
        });
    }
    if content(&claims) != content(&claims_of(desired, signer, &claims.subject, now_s)) {
        return Validity::Issue(Action::Updated);
    }
    let Some(life) = desired.life else {
        return match claims.expires_at_s {
            None => Validity::Valid,
            Some(_) => Validity::Issue(Action::Updated),
        };
    };
    match claims.expires_at_s {
        // The lifetime was shortened, or the token had no expiry.
        Some(expires) if expires > now_s + life.expires_after_s => Validity::Issue(Action::Updated),
        None => Validity::Issue(Action::Updated),
        Some(expires) if now_s >= expires - life.renew_before_s => Validity::Issue(Action::Renewed),
        Some(_) => Validity::Valid,
    }
}

/// Signs and stores new credentials in place of the existing ones. The user keeps its public key if possible.
async fn issue(
    registry: Registry<'_>,
    open: &mut OpenLedger,
    (desired, selector): (&ValidatedUser, Option<&Selector>),
    signer: &UserSigner,
    kept: Option<&Credentials>,
    guest_tag: Option<String>,
) -> Result<Credentials, Error> {
    let make = || KeyPair::from_entropy(Kind::User, registry.environment.entropy());
    let former = kept.and_then(Credentials::user);
    let (user, key) = match &desired.proof {
        Proof::Key | Proof::Password => {
            let key = kept.and_then(|kept| kept.key.clone()).unwrap_or_else(make);
            (key.public_key(), Some(key))
        }
        Proof::OwnKey(user) => (user.clone(), None),
        Proof::Bearer | Proof::Token => {
            let is_same = kept.is_some_and(|kept| kept.proves(&desired.proof));
            let same = former.clone().filter(|_| is_same);
            // The seed is not needed, so it is discarded.
            (same.unwrap_or_else(|| make().public_key()), None)
        }
    };
    let same = kept.filter(|_| former.as_ref() == Some(&user));
    let now_s = registry.now_s();
    if kept.is_some() && same.is_none() {
        open.ledger.release(&desired.id, now_s);
        registry.commit(open).await?;
    }
    let revoked_s = open.ledger.cutoff(&desired.id, &user);
    // Issue after the revocation cutoff, so that a new token for a just-revoked key is valid.
    let issued_s = revoked_s.map_or(now_s, |until_s| now_s.max(until_s.saturating_add(1)));
    let mut claims = claims_of(desired, signer, &user, now_s);
    claims.tags.extend(guest_tag);
    claims.tags.extend(selector.map(tokens::tag));
    if desired.proof == Proof::Password {
        claims.tags.push(passwords::TAG.to_owned());
        // A change of permissions or of the signing key does not prolong a password.
        let end_s = same.and_then(|same| same.claims()?.expires_at_s);
        claims.expires_at_s = claims.expires_at_s.map(|new_s| end_s.unwrap_or(new_s));
    }
    let earlier_end_s = match (same, &desired.proof) {
        (Some(same), _) => same.last_end(),
        // A user-provided key may have had tokens that the operator does not know of.
        (None, Proof::OwnKey(_)) => None,
        (None, _) => Some(now_s),
    };
    revocations::note_last_end(&mut claims, earlier_end_s);
    let jwt = claims.encode(&signer.key, issued_s);
    let issued = Credentials {
        jwt: jwt.map_err(RootsError::from)?,
        key,
    };
    save(registry, &desired.id, &issued).await?;
    // After a crash here, the next reconciliation records the stored credentials.
    claims.issued_at_s = issued_s;
    open.ledger.record(&desired.id, Grant::of(&claims));
    if is_password(&claims) || selector.is_some() {
        open.ledger.passwords.insert(&claims, selector);
    }
    registry.commit(open).await?;
    Ok(issued)
}

fn claims_of(desired: &ValidatedUser, signer: &UserSigner, user: &str, now_s: i64) -> UserClaims {
    let mut claims = UserClaims::new(user);
    claims.name = desired.id.name.clone();
    claims.body = desired.claims.clone();
    if signer.account != signer.key.public_key() {
        claims.body.issuer_account.clone_from(&signer.account);
    }
    claims.expires_at_s = desired.life.map(|life| now_s + life.expires_after_s);
    claims
}

/// The claims that must match the spec for credentials to be up to date.
fn content(claims: &UserClaims) -> (&str, &str, &UserLimits) {
    let body = &claims.body;
    (&claims.name, &body.issuer_account, &body.limits)
}

impl Credentials {
    /// The token's claims. `None` if the token is corrupt or belongs to another key.
    fn claims(&self) -> Option<UserClaims> {
        let claims = UserClaims::decode(&self.jwt).ok()?;
        let fits = |key: &KeyPair| claims.subject == key.public_key();
        self.key.as_ref().is_none_or(fits).then_some(claims)
    }

    /// The user's public key.
    fn user(&self) -> Option<String> {
        match &self.key {
            Some(key) => Some(key.public_key()),
            None => self.claims().map(|claims| claims.subject),
        }
    }

    /// When the last token that the user ever had expires, if that is known.
    fn last_end(&self) -> Option<i64> {
        revocations::last_end(&self.claims()?)
    }

    /// Whether these credentials suit the authentication method.
    fn proves(&self, proof: &Proof) -> bool {
        let token = match self.key {
            Some(_) if self.claims().as_ref().is_some_and(is_password) => {
                return *proof == Proof::Password;
            }
            Some(_) => return *proof == Proof::Key,
            None => self.claims(),
        };
        token.is_some_and(|claims| match proof {
            Proof::Key | Proof::Password => false,
            Proof::OwnKey(user) => claims.subject == *user,
            Proof::Bearer => claims.body.limits.bearer_token,
            Proof::Token => tokens::tag_of(&claims).is_some(),
        })
    }
}

/// Loads a User's credentials. Corrupt credentials count as missing, so that new ones are issued.
async fn kept(
    registry: Registry<'_>,
    id: &ResourceId,
    user: &User,
) -> Result<Option<Credentials>, RootsError> {
    let [creds, token] = stored(registry, id).await?;
    Ok(match user.spec.auth_method {
        AuthMethod::Jwt | AuthMethod::Password => creds.or(token),
        AuthMethod::NKey | AuthMethod::Bearer | AuthMethod::ServiceAccount | AuthMethod::Oidc => {
            token.or(creds)
        }
    })
}

/// The public key from a User's stored credentials, for resources that have no status to report it.
pub(super) async fn kept_key(
    registry: Registry<'_>,
    id: &ResourceId,
) -> Result<Option<String>, RootsError> {
    let found = stored(registry, id).await?;
    let mut claims = found.iter().flatten().filter_map(Credentials::claims);
    // The entry for this User may hold another User's credentials.
    let own = claims.find(|claims| claims.name == id.name);
    Ok(own.map(|claims| claims.subject))
}

/// Loads both forms of a User's credentials: the credentials file with a key, and the bare token.
async fn stored(
    registry: Registry<'_>,
    id: &ResourceId,
) -> Result<[Option<Credentials>; 2], RootsError> {
    let creds = registry.store.load(&creds_entry(id)).await?;
    let creds = creds.and_then(|text| Creds::parse(text.expose()).ok());
    let creds = creds.map(|Creds { jwt, key }| Credentials {
        jwt,
        key: Some(key),
    });
    let token = registry.store.load(&token_entry(id)).await?;
    let token = token.map(|text| Credentials {
        jwt: text.expose().to_owned(),
        key: None,
    });
    Ok([creds, token])
}

async fn save(
    registry: Registry<'_>,
    id: &ResourceId,
    issued: &Credentials,
) -> Result<(), RootsError> {
    let Credentials { jwt, key } = issued.clone();
    let (entry, other, text) = match key {
        Some(key) => {
            let text = Creds { jwt, key }.to_text();
            (creds_entry(id), token_entry(id), text)
        }
        None => (token_entry(id), creds_entry(id), jwt),
    };
    registry.store.save(&entry, &Secret::new(text)).await?;
    registry.store.remove(&other).await?;
    Ok(())
}

fn status(
    registry: Registry<'_>,
    open: &OpenLedger,
    id: &ResourceId,
    held: &Credentials,
) -> UserStatus {
    let time = |second| Timestamp::from_second(second).ok().map(Time);
    let expires = held.claims().and_then(|claims| claims.expires_at_s);
    let entry = match held.key {
        Some(_) => creds_entry(id),
        None => token_entry(id),
    };
    UserStatus {
        public_key: held.user(),
        credentials: Some(registry.store.place(&entry)),
        expires_at: expires.and_then(time),
        overlap_ends_at: open.ledger.next_due_s(id).and_then(time),
        account_key: Some(open.key.clone()),
        ..UserStatus::default()
    }
}

fn creds_entry(id: &ResourceId) -> Entry {
    Entry::UserCreds {
        namespace: id.namespace.clone(),
        name: id.name.clone(),
    }
}

fn token_entry(id: &ResourceId) -> Entry {
    Entry::UserToken {
        namespace: id.namespace.clone(),
        name: id.name.clone(),
    }
}
