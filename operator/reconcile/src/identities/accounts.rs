//! Account claims, which the operator signs and the servers store.

use std::collections::BTreeMap;

use api::account::ExchangeType;
use api::cluster::NamespaceQuota;
use api::{AccountStatus, FieldDiff, Reason, Resource, ResourceId};
use identity::jwt::{AccountClaims, Generic, GenericClaims, Import, OperatorLimits};
use identity::nkey::{KeyPair, Kind};
use serde_json::json;

use super::claims::{differences, hash};
use super::imports::{Applicant, Decision, decide};
use super::ledger::Ledger;
use super::reservation::{self, Increase, Reservation};
use super::signing::Ring;
use super::{
    Error, Registry, access, authorization, escrow, quota, reclaim, retained, signing, usage,
};
use crate::bootstrap::{RootsError, load, load_or_make};
use crate::broker::{Caller, RequestError, own_user};
use crate::dereference::{AccountPlace, DereferenceError};
use crate::keys::{Entry, Secret};
use crate::report::Action;
use crate::status::Verdict;
use crate::validate::{Exporter, ValidatedAccount, export_kind};

/// The result of reconciling an account, with its observed status.
pub(crate) struct Reconciled {
    pub(crate) verdict: Verdict,
    pub(crate) diff: Vec<FieldDiff>,
    pub(crate) status: AccountStatus,
    /// The limits that the brokers hold.
    pub(crate) limits: Option<OperatorLimits>,
}

impl Reconciled {
    /// The result of a reconciliation that stopped before it compared any claims.
    fn not_begun(verdict: Verdict) -> Reconciled {
        Reconciled {
            verdict,
            diff: Vec::new(),
            status: AccountStatus::default(),
            limits: None,
        }
    }
}

/// The existing claims of an account.
struct Earlier {
    /// The claims that were last signed, from the key store.
    kept: Option<AccountClaims>,
    /// The claims that the servers have.
    served: Option<AccountClaims>,
}

impl Earlier {
    async fn read(registry: Registry<'_>, id: &ResourceId, key: &str) -> Result<Earlier, Error> {
        Ok(Earlier {
            kept: kept_claims(registry, id).await?,
            served: registry.lookup(key).await?,
        })
    }

    /// The limits that the account has, or had before the servers lost it.
    fn limits(&self, registry: Registry<'_>, key: &str) -> Option<&OperatorLimits> {
        // A tenant can write to the key store, so only the operator's signature proves a grant.
        let operator = registry.roots.operator.public_key();
        let kept = self.kept.as_ref();
        let kept = kept.filter(|kept| kept.issuer == operator && kept.subject == key);
        let claims = self.served.as_ref().or(kept)?;
        Some(&claims.body.limits)
    }
}

/// Publishes the desired claims of an account to the servers.
pub(crate) async fn reconcile(registry: Registry<'_>, desired: &ValidatedAccount) -> Reconciled {
    let outcome = match escrow::restore(registry, &desired.place).await {
        Ok(None) => try_reconcile(registry, desired).await,
        // This is an outcome of its own, so that no later failure hides it.
        Ok(Some(verdict)) => Ok(Reconciled::not_begun(verdict)),
        Err(error) => Err(error),
    };
    outcome.unwrap_or_else(|error| Reconciled::not_begun(error.verdict()))
}

async fn try_reconcile(
    registry: Registry<'_>,
    desired: &ValidatedAccount,
) -> Result<Reconciled, Error> {
    let Some(key) = key_for(registry, desired).await? else {
        let message = "not found on the server, and managementPolicy Observe does not create it";
        let verdict = Verdict::stalled(Reason::NotFound, &message);
        return Ok(Reconciled::not_begun(verdict));
    };
    let public_key = key.public_key();
    let mut reservation = None;
    if let Some((increase, is_served)) = increase(registry, desired, &public_key).await? {
        if is_served {
            // Publish everything but the increase first, so that no withdrawal waits for the reservation.
            apply(registry, desired, &key, None).await?;
        }
        reservation = Some(Reservation::begin(registry, &public_key, increase).await);
    }
    apply(registry, desired, &key, reservation.as_ref()).await
}

/// Builds and publishes the claims. Their storage limits grow only as far as `reservation` covers.
async fn apply(
    registry: Registry<'_>,
    desired: &ValidatedAccount,
    key: &KeyPair,
    reservation: Option<&Result<Reservation, RequestError>>,
) -> Result<Reconciled, Error> {
    let id = &desired.place.id;
    let public_key = key.public_key();
    let quota = registry.resources.quota(&id.namespace);
    let _quota_lock = match quota {
        Some(_) => Some(registry.ledgers.lock(&id.namespace).await),
        None => None,
    };
    let mut open = registry.open_ledger(&public_key).await?;
    open.ledger.set_account(id);
    open.ledger.unclaimed_since_s = None;
    let (imports, unresolved) = imports(registry, desired).await?;
    let earlier = Earlier::read(registry, id, &public_key).await?;
    let may_change = desired.may_change(earlier.served.is_some());
    let ring = ring(registry, desired, &earlier, may_change).await?;
    let mut claims = AccountClaims::new(&open.key);
    claims.name.clone_from(&desired.display_name);
    claims.body = desired.claims.clone();
    registry.name_resource(&mut claims, id);
    let served = earlier.served.as_ref();
    add_extensions(&mut claims, key, served.filter(|_| !may_change));
    let (refusal, unexported) = add_imports(registry, id, &mut claims, imports, served).await?;
    let available = quota_left(registry, quota.as_ref(), id, &public_key).await?;
    let limits = &mut claims.body.limits;
    let over_quota = available.and_then(|available| apply_quota(limits, available));
    let mut unreserved = None;
    if may_change && registry.resources.reserves_storage() {
        let held = earlier.limits(registry, &public_key);
        unreserved = reservation::withhold(reservation, limits, held, open.ledger.overuse);
    }
    if let Some(available) = available {
        // A withheld increase restores the previous limits, and the quota may have been lowered since.
        quota::clamp(limits, available);
    }
    let refusal = refusal.or(unreserved).or(over_quota);
    if let Some(served) = served {
        let change = (&served.body.limits, &claims.body.limits);
        record_overuse(registry, quota.is_some(), key, change, &mut open.ledger).await;
    }
    for earlier in earlier.kept.iter().chain(served) {
        open.ledger.revocations.absorb(earlier);
    }
    if let Some(served) = served {
        open.ledger.passwords.absorb(served);
    }
    access::review_account(
        registry.resources,
        &open.key,
        &mut open.ledger,
        registry.now_s(),
    );
    registry.commit(&mut open).await?;
    escrow::deposit(registry, &desired.place, &open).await?;
    let is_suspended = access::is_suspended(registry.resources, &open.ledger);
    open.ledger.revocations.write(&mut claims, is_suspended);
    open.ledger.passwords.write(&mut claims);
    claims.body.signing_keys = ring.claims();
    let mut without_key = None;
    if let Some(settings) = &desired.authorization {
        let resolved = authorization::resolve(registry, desired, settings, key).await?;
        claims.body.authorization = resolved.claims;
        without_key = resolved.without_key;
    }
    let (verdict, diff) = publish(registry, desired, &claims, &earlier, may_change).await?;
    let known_to_servers = match may_change {
        true => Some(&claims),
        false => earlier.served.as_ref(),
    };
    let signer = ring.signer(known_to_servers);
    Ok(Reconciled {
        verdict: refusal.unwrap_or_else(|| {
            match require_authorization_keys(verdict, without_key) {
                verdict @ (Verdict::Synced | Verdict::Changed(_)) => {
                    unresolved.or(unexported).unwrap_or(verdict)
                }
                verdict => verdict,
            }
        }),
        limits: known_to_servers.map(|claims| claims.body.limits.clone()),
        diff,
        status: AccountStatus {
            public_key: Some(public_key),
            signing_key: signer.map(KeyPair::public_key),
            claims_hash: Some(hash(&claims)),
            ..AccountStatus::default()
        },
    })
}

/// Sets the claims that every Account has. `fixed` are those on the servers, if the operator may not change them.
fn add_extensions(claims: &mut AccountClaims, key: &KeyPair, fixed: Option<&AccountClaims>) {
    // The spec has no such fields, so different values on the servers are not drift.
    claims.body.limits.management_user = match fixed {
        Some(fixed) => fixed.body.limits.management_user.clone(),
        None => own_user(key).public_key(),
    };
    claims.body.private_inboxes = fixed.is_none_or(|fixed| fixed.body.private_inboxes);
}

/// Adds the imports that their exporters allow. Returns the first refusal, and the first import that nothing exports.
async fn add_imports(
    registry: Registry<'_>,
    id: &ResourceId,
    claims: &mut AccountClaims,
    imports: Vec<Import>,
    served: Option<&AccountClaims>,
) -> Result<(Option<Verdict>, Option<Verdict>), Error> {
    let applicant = Applicant {
        id,
        key: &claims.subject,
        existing: served.map_or(&[], |served| &served.body.imports),
    };
    let (mut refusal, mut dormant) = (None, None);
    for import in imports {
        match decide(registry, applicant, &import).await? {
            Decision::Allowed => claims.body.imports.push(import),
            Decision::Dormant => dormant = dormant.or(Some(import)),
            Decision::Refused(why) => refusal = refusal.or(Some(why)),
        }
    }
    let mut unexported = None;
    if let Some(import) = dormant {
        let exporter = registry.resource_of(&import.account).await?;
        let exporter = exporter.map_or_else(
            || format!("account {}", import.account),
            |id| id.to_string(),
        );
        let is_service = import.r#type == export_kind(ExchangeType::Service);
        let message = format!(
            "{exporter} has no export of type {} that covers {}; add one, or correct the import's subject or type",
            if is_service { "Service" } else { "Stream" },
            import.subject
        );
        unexported = Some(Verdict::waiting(Reason::ExportNotFound, &message));
    }
    let refusal = refusal.map(|why| Verdict::stalled(Reason::ReferenceNotUsable, &why));
    Ok((refusal, unexported))
}

/// The most that the namespace's quota leaves for an account, if there is a quota.
async fn quota_left(
    registry: Registry<'_>,
    quota: Option<&NamespaceQuota>,
    id: &ResourceId,
    key: &str,
) -> Result<Option<quota::Amounts>, Error> {
    let Some(quota) = quota else {
        return Ok(None);
    };
    let shares = quota::shares(registry, &id.namespace, quota).await?;
    Ok(Some(quota::available(quota, &shares, key)))
}

/// Lowers the limits to the remainder of the namespace's quota. Returns a stalled verdict if they did not fit.
fn apply_quota(limits: &mut OperatorLimits, available: quota::Amounts) -> Option<Verdict> {
    let excess = quota::excess(limits, available);
    quota::clamp(limits, available);
    excess.map(|why| Verdict::stalled(Reason::QuotaExceeded, &why))
}

/// The increase that needs a reservation, as far as the namespace's quota allows it, and whether the servers have the account.
/// This takes no lock, so [`apply`] checks both again.
async fn increase(
    registry: Registry<'_>,
    desired: &ValidatedAccount,
    key: &str,
) -> Result<Option<(Increase, bool)>, Error> {
    if !registry.resources.reserves_storage() || !desired.has_jetstream() {
        return Ok(None);
    }
    let id = &desired.place.id;
    let served = registry.lookup(key).await?;
    let is_served = served.is_some();
    // The stored copy counts only if the servers have lost the account.
    let kept = match served {
        Some(_) => None,
        None => kept_claims(registry, id).await?,
    };
    let earlier = Earlier { kept, served };
    let held = earlier.limits(registry, key);
    let mut limits = desired.claims.limits.clone();
    if !desired.may_change(is_served) || !reservation::grows(held, &limits) {
        return Ok(None);
    }
    let quota = registry.resources.quota(&id.namespace);
    if let Some(available) = quota_left(registry, quota.as_ref(), id, key).await? {
        quota::clamp(&mut limits, available);
    }
    let overuse = registry.read_ledger(key).await?.overuse;
    Ok(Increase::of(&limits, held, overuse).map(|increase| (increase, is_served)))
}

/// Records the usage beyond the new limits, if a namespace quota or a reservation depends on it.
async fn record_overuse(
    registry: Registry<'_>,
    has_quota: bool,
    key: &KeyPair,
    (old, new): (&OperatorLimits, &OperatorLimits),
    ledger: &mut Ledger,
) {
    let is_lowered = reservation::grows(Some(new), old);
    let may_exceed = is_lowered || ledger.overuse != quota::Overuse::default();
    if has_quota || may_exceed && registry.resources.reserves_storage() {
        let info = usage::jetstream(registry, key.clone()).await;
        ledger.overuse = quota::overuse(info.as_ref(), ledger.overuse, old, new);
    }
}

/// The keys that sign the account's users, rotated if a rotation is due.
async fn ring(
    registry: Registry<'_>,
    desired: &ValidatedAccount,
    earlier: &Earlier,
    may_change: bool,
) -> Result<Ring, RootsError> {
    let id = &desired.place.id;
    match may_change {
        true => signing::keep(registry, id, desired.signing, earlier.served.as_ref()).await,
        false => signing::load(registry, id).await,
    }
}

/// Publishes the claims if the servers have different ones and the policy allows it. Returns the verdict and the diff.
async fn publish(
    registry: Registry<'_>,
    desired: &ValidatedAccount,
    claims: &AccountClaims,
    earlier: &Earlier,
    may_change: bool,
) -> Result<(Verdict, Vec<FieldDiff>), Error> {
    let served = earlier.served.as_ref();
    let diff = differences(claims, served);
    let is_trusted = |served: &AccountClaims| served.issuer == registry.roots.operator.public_key();
    let kept = earlier.kept.as_ref();
    if diff.is_empty() && served.is_some_and(is_trusted) {
        // Update the copy that is stored with the seed. It preserves revocations when the account is restored on other brokers.
        if kept.is_some_and(|kept| kept.body.revocations != claims.body.revocations) {
            keep_token(registry, &desired.place.id, registry.sign(claims, None)?).await?;
        }
        return Ok((Verdict::Synced, diff));
    }
    if !may_change {
        let policy = crate::plan::Blocked::Policy(desired.policies.management);
        return Ok((Verdict::of_blocked(policy), diff));
    }
    let pushed = registry.publish(claims, served).await;
    registry.account_tags.forget(&claims.subject).await;
    keep_token(registry, &desired.place.id, pushed?).await?;
    let is_same_spec = kept.is_some_and(|kept| hash(kept) == hash(claims));
    Ok(match served {
        Some(_) if is_same_spec => (Verdict::Changed(Action::Corrected), diff),
        Some(_) => (Verdict::Changed(Action::Updated), diff),
        None => (Verdict::Changed(Action::Created), Vec::new()),
    })
}

/// Turns a successful verdict into a retry while a resource that `authorization` names has no key.
fn require_authorization_keys(verdict: Verdict, without_key: Option<ResourceId>) -> Verdict {
    match (without_key, verdict) {
        (Some(id), Verdict::Synced | Verdict::Changed(_)) => {
            let message = format!("{id}, referenced in authorization, has no key yet");
            Verdict::retrying(Reason::AuthorizationNotReady, &message)
        }
        (_, verdict) => verdict,
    }
}

/// The imports whose exporters have a key, and the verdict for the first exporter that is missing or has none.
async fn imports(
    registry: Registry<'_>,
    desired: &ValidatedAccount,
) -> Result<(Vec<Import>, Option<Verdict>), Error> {
    let (mut imports, mut unresolved) = (Vec::new(), None);
    for (import, exporter) in &desired.imports {
        let account = match exporter {
            Exporter::Key(key) => Some(key.clone()),
            Exporter::Account(place) => match exporter_key(registry, place).await {
                Ok(key) => Some(key),
                Err(verdict) => {
                    unresolved.get_or_insert(verdict);
                    // A retained account keeps serving the imports that exist.
                    registry.former_key(&place.id).await?
                }
            },
        };
        imports.extend(account.map(|account| Import {
            account,
            ..import.clone()
        }));
    }
    Ok((imports, unresolved))
}

async fn exporter_key(registry: Registry<'_>, place: &AccountPlace) -> Result<String, Verdict> {
    if registry.resources.find(&place.id).is_none() {
        let error = DereferenceError::NotFound(place.id.clone());
        return Err(Verdict::waiting(Reason::ReferenceNotUsable, &error));
    }
    // The exporter itself reports why its key cannot be read.
    public_key(registry, place)
        .await
        .ok()
        .flatten()
        .ok_or_else(|| {
            let message = format!("cannot import from {}: it has no key yet", place.id);
            Verdict::retrying(Reason::ExporterNotReady, &message)
        })
}

/// Deletes an account from the servers, if its deletion policy requires that.
pub(crate) async fn delete(
    registry: Registry<'_>,
    desired: &ValidatedAccount,
    resource: &Resource,
) -> Verdict {
    if !desired.policies.deletes() {
        return Verdict::Gone(None);
    }
    let outcome = try_delete(registry, &desired.place, resource).await;
    outcome.unwrap_or_else(|error| error.verdict())
}

async fn try_delete(
    registry: Registry<'_>,
    place: &AccountPlace,
    resource: &Resource,
) -> Result<Verdict, Error> {
    let Some(account) = registry.key_of_deleted(place).await? else {
        return Ok(Verdict::Gone(None));
    };
    let holder = registry.holder_of(&account, &place.id).await?;
    if let Some(heir) = holder
        .as_ref()
        .filter(|it| registry.resources.admits(&it.namespace))
    {
        return Ok(Verdict::Skipped(format!(
            "{heir} has the same key, and takes the account over"
        )));
    }
    let ledger = registry.read_ledger(&account).await?;
    if let Some(held) = reclaim::check(registry.resources, resource, &account, &ledger)
        && !registry.has_key(resource, &account, &place.id).await?
    {
        return Ok(held);
    }
    if let Some(held) = retained::delete_streams(registry, place, resource, holder).await? {
        return Ok(held);
    }
    let key = load(registry.store, &place.key).await?;
    // Revoke all users first, because the account can return: through a user-provided seed, or from a broker that is down now.
    let mut open = registry.open_ledger(&account).await?;
    let served = registry.lookup_all(&account).await?;
    for claims in &served {
        open.ledger.revocations.absorb(claims);
    }
    for user in open.ledger.users() {
        open.ledger.revoke(&user, registry.now_s());
    }
    registry.commit(&mut open).await?;
    let operator = &registry.roots.operator;
    let mut request = GenericClaims::new(&operator.public_key());
    request.body = Generic(BTreeMap::from([("accounts".to_owned(), json!([&account]))]));
    // Brokers refuse a deletion that is older than the account's JWT, which may be dated ahead.
    let newest_s = served.last().map_or(0, |claims| claims.issued_at_s);
    let issued_at_s = registry.now_s().max(newest_s);
    let token = request
        .encode(operator, issued_at_s)
        .map_err(RootsError::from)?;
    registry
        .claims_request("$SYS.REQ.CLAIMS.DELETE", token)
        .await?;
    // That was only the first broker's response. A broker that is down is not awaited: it gets the deletion from its peers.
    if !registry.lookup_all(&account).await?.is_empty() {
        return Err(Error::Unconfirmed);
    }
    escrow::discard(registry, place, &open).await?;
    if open.ledger.revocations.is_empty() {
        registry.remove_ledger(open).await?;
    } else {
        open.ledger.mark_delivered();
        open.ledger.overuse = quota::Overuse::default();
        registry.commit(&mut open).await?;
    }
    if let Some(key) = key.filter(|key| key.public_key() == account) {
        let caller = Caller::Account(Box::new(key));
        registry.broker.forget(&caller).await;
    }
    // Remove the token first: a retry finds a seed without a token, but not a token without a seed.
    let mut entries = vec![token_entry(&place.id), signing::entry(&place.id)];
    if !matches!(place.key, Entry::Given { .. }) {
        entries.push(place.key.clone());
    }
    for entry in entries {
        registry
            .store
            .remove(&entry)
            .await
            .map_err(RootsError::from)?;
    }
    Ok(Verdict::Gone(Some(Action::Deleted)))
}

/// The public key of an account. Once the status reports it, the seed is not needed.
pub(super) async fn public_key(
    registry: Registry<'_>,
    account: &AccountPlace,
) -> Result<Option<String>, RootsError> {
    match &account.public_key {
        Some(known) => Ok(Some(known.clone())),
        None => Ok(key(registry, account).await?.map(|key| key.public_key())),
    }
}

/// The key of an account, or `None` if it has none yet. Fails if the key that its status reports is lost.
pub(crate) async fn key(
    registry: Registry<'_>,
    account: &AccountPlace,
) -> Result<Option<KeyPair>, RootsError> {
    let found = load(registry.store, &account.key).await?;
    let Some(known) = &account.public_key else {
        return Ok(found);
    };
    match found.filter(|key| key.public_key() == *known) {
        Some(key) => Ok(Some(key)),
        None => Err(RootsError::Lost {
            place: registry.store.place(&account.key),
            public_key: known.clone(),
        }),
    }
}

/// The key that signs the users of an account.
pub(crate) struct UserSigner {
    pub(crate) key: KeyPair,
    /// The account's other signing keys, whose users the servers also accept.
    pub(crate) others: Ring,
    /// The account's public key.
    pub(crate) account: String,
}

/// The signer of the account's users. `None` until the servers know its key.
pub(crate) async fn user_signer(
    registry: Registry<'_>,
    account: &AccountPlace,
) -> Result<Option<UserSigner>, RootsError> {
    let Some(own) = key(registry, account).await? else {
        return Ok(None);
    };
    let others = signing::load(registry, &account.id).await?;
    let public_key = own.public_key();
    let key = match others.is_empty() {
        true => Some(own),
        false => {
            let pushed = kept_claims(registry, &account.id).await?;
            others.signer(pushed.as_ref()).cloned()
        }
    };
    Ok(key.map(|key| UserSigner {
        key,
        others,
        account: public_key,
    }))
}

/// The key of an account. It is generated if the account never had one.
async fn key_for(
    registry: Registry<'_>,
    desired: &ValidatedAccount,
) -> Result<Option<KeyPair>, Error> {
    let found = key(registry, &desired.place).await?;
    if found.is_some() || !desired.may_change(false) {
        return Ok(found);
    }
    if let Some(public_key) = registry.former_key(&desired.place.id).await? {
        let place = registry.store.place(&desired.place.key);
        return Err(RootsError::Lost { place, public_key }.into());
    }
    if desired.signing.is_some() {
        // Create the signing key before the account key, so that the account key never signs a user.
        signing::keep(registry, &desired.place.id, desired.signing, None).await?;
    }
    let seed = &desired.place.key;
    let key = load_or_make(registry.store, registry.environment, seed, Kind::Account).await?;
    Ok(Some(key))
}

/// The claims that were last signed, from the key store.
pub(super) async fn kept_claims(
    registry: Registry<'_>,
    id: &ResourceId,
) -> Result<Option<AccountClaims>, RootsError> {
    let token = registry.store.load(&token_entry(id)).await?;
    // The stored token is only a copy, so a corrupt one is ignored and signed again.
    Ok(token.and_then(|token| AccountClaims::decode(token.expose()).ok()))
}

pub(super) async fn keep_token(
    registry: Registry<'_>,
    id: &ResourceId,
    token: String,
) -> Result<(), RootsError> {
    let (entry, token) = (token_entry(id), Secret::new(token));
    Ok(registry.store.save(&entry, &token).await?)
}

fn token_entry(id: &ResourceId) -> Entry {
    Entry::AccountToken {
        namespace: id.namespace.clone(),
        name: id.name.clone(),
    }
}
