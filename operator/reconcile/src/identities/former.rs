//! Finds the resource that an account on the servers was created for, even if its key is not in the key store.
//!
//! This happens when volumes are restored without their Secrets. Generating a new key for the resource would create a second,
//! empty account of the same name. To prevent that, a tag in each account's claims names its resource.

use std::collections::BTreeMap;

use api::{DeletionPolicy, Kind, Resource, ResourceId};
use identity::jwt::AccountClaims;

use super::ledger::parse_id;
use super::ledgers::OpenLedger;
use super::{Error, Registry, access, accounts};
use crate::bootstrap::RootsError;
use crate::broker::RequestError;
use crate::dereference::AccountPlace;
use crate::keys::KeyStoreError;
use crate::set::Selection;

/// The prefix of the resource tag.
const RESOURCE: &str = "weir-resource:";

/// The resource tags of accounts that were looked up, by public key. It has at most one entry for each account.
#[derive(Default)]
pub(crate) struct AccountTagCache(tokio::sync::Mutex<BTreeMap<String, Option<String>>>);

impl AccountTagCache {
    pub(super) async fn forget(&self, account: &str) {
        self.0.lock().await.remove(account);
    }
}

impl Registry<'_> {
    /// Tags claims with the resource that they are signed for.
    pub(super) fn name_resource(&self, claims: &mut AccountClaims, id: &ResourceId) {
        claims.tags.push(self.tag(id));
    }

    /// The public key by which servers know the account of a resource.
    pub(super) async fn former_key(&self, id: &ResourceId) -> Result<Option<String>, RequestError> {
        let mut account_tags = self.account_tags.0.lock().await;
        let known = self.list().await?;
        let desired = Some(self.tag(id));
        // A match is always read again, because another resource may have taken the account over.
        account_tags.retain(|account, tag| known.contains(account.as_str()) && *tag != desired);
        for account in &known {
            if !account_tags.contains_key(account) {
                let claims = self.lookup(account).await?;
                let tag = claims.and_then(|claims| tag_of(&claims));
                account_tags.insert(account.to_owned(), tag);
            }
        }
        for (account, tag) in account_tags.iter() {
            if *tag != desired {
                continue;
            }
            // A move leaves the old tag in place until the claims change.
            let ledger = self.read_ledger(account).await;
            if !ledger.is_ok_and(|it| it.has_moved_from(id)) {
                return Ok(Some(account.clone()));
            }
        }
        Ok(None)
    }

    /// The Account that manages or last managed the account of this key.
    pub(super) async fn resource_of(&self, key: &str) -> Result<Option<ResourceId>, Error> {
        if let Some(id) = self.recorded_resource_of(key).await? {
            return Ok(Some(id));
        }
        let tag = self.lookup(key).await?.as_ref().and_then(tag_of);
        Ok(tag.and_then(|tag| {
            let (_kind, rest) = tag.split_once('/')?;
            parse_id(Kind::Account, rest.split_once('@')?.0)
        }))
    }

    /// Like [`Self::resource_of`], but only if this cluster's rules apply to the account.
    /// In a super-cluster a tag does not prove that, because another cluster may have signed it.
    pub(super) async fn own_resource_of(&self, key: &str) -> Result<Option<ResourceId>, Error> {
        match self.resources.shares_accounts() {
            true => self.recorded_resource_of(key).await,
            false => self.resource_of(key).await,
        }
    }

    /// The keys of the accounts whose Account is gone, each with that Account.
    pub(crate) async fn without_resource(&self) -> Result<Vec<(String, ResourceId)>, Error> {
        let mut found = Vec::new();
        for key in self.list().await? {
            let former = self
                .own_resource_of(&key)
                .await?
                .filter(|id| self.resources.is_gone(id));
            if let Some(former) = former
                && self
                    .holder_of(&key, &former)
                    .await?
                    .is_none_or(|it| !self.resources.admits(&it.namespace))
            {
                found.push((key, former));
            }
        }
        Ok(found)
    }

    /// The public key of a deleted Account, or `None` if the brokers never had one for it.
    pub(super) async fn key_of_deleted(
        &self,
        place: &AccountPlace,
    ) -> Result<Option<String>, Error> {
        // Prefer the reported key: the seed may be gone, or may have been replaced by that of another account.
        // The seed under the name of an Account that is gone may never have been on these brokers.
        if !self.resources.is_gone(&place.id)
            && let Some(key) = self.claimed_key(place, &place.id).await?
        {
            return Ok(Some(key));
        }
        match &place.public_key {
            Some(key) => Ok(Some(key.clone())),
            None => Ok(self.former_key(&place.id).await?),
        }
    }

    /// An Account other than `former` that has this key and is not being deleted, as after a rename. One that the cluster admits is preferred.
    pub(super) async fn holder_of(
        &self,
        key: &str,
        former: &ResourceId,
    ) -> Result<Option<ResourceId>, RootsError> {
        let mut accounts = self.resources.select(Selection::Accounts);
        accounts.sort_by_cached_key(|it| !self.resources.admits(&it.id().namespace));
        for resource in accounts {
            if !resource.is_deleted()
                && resource.id() != *former
                && self.has_key(&resource, key, former).await?
            {
                return Ok(Some(resource.id()));
            }
        }
        Ok(None)
    }

    /// Whether the Account is being deleted with `Delete`, and no other takes its key over.
    /// Its Users lose access at once, even if the deletion of its data has to wait.
    pub(super) async fn is_closing(&self, open: &OpenLedger) -> bool {
        let Some(id) = open.ledger.account() else {
            return false;
        };
        let is_deleted = access::account(self.resources, &id, &open.key).is_some_and(|it| {
            it.metadata.deletion_timestamp.is_some()
                && it.spec.deletion_policy == DeletionPolicy::Delete
                && it.spec.policies().deletes()
        });
        // The Account's own deletion reports a failure, which must not delay other revocations.
        is_deleted
            && self
                .holder_of(&open.key, &id)
                .await
                .is_ok_and(|holder| holder.is_none_or(|it| !self.resources.admits(&it.namespace)))
    }

    /// Whether a resource is an Account of this cluster with this key. `asker` is the resource that needs to know.
    pub(crate) async fn has_key(
        &self,
        resource: &Resource,
        key: &str,
        asker: &ResourceId,
    ) -> Result<bool, RootsError> {
        let Resource::Account(account) = resource else {
            return Ok(false);
        };
        let place = AccountPlace::of(account);
        if self.resources.is_elsewhere(account) {
            return Ok(false);
        }
        Ok(self.claimed_key(&place, asker).await?.as_deref() == Some(key))
    }

    /// The key that an Account reports, or else that of its seed, if it has a valid one.
    async fn claimed_key(
        &self,
        place: &AccountPlace,
        asker: &ResourceId,
    ) -> Result<Option<String>, RootsError> {
        match accounts::public_key(*self, place).await {
            // An unreadable Secret in one namespace must not block deletions in another.
            Err(error @ RootsError::KeyStore(KeyStoreError::Failed { .. }))
                if place.id.namespace == asker.namespace =>
            {
                Err(error)
            }
            found => Ok(found.ok().flatten()),
        }
    }

    async fn recorded_resource_of(&self, key: &str) -> Result<Option<ResourceId>, Error> {
        let recorded = self.read_ledger(key).await?.account();
        Ok(recorded.or_else(|| self.resources.account_with_key(key)))
    }

    fn tag(&self, id: &ResourceId) -> String {
        format!("{RESOURCE}{}", self.owner.mark(id)).to_lowercase()
    }
}

fn tag_of(claims: &AccountClaims) -> Option<String> {
    let mut tags = claims.tags.iter();
    tags.find(|tag| tag.starts_with(RESOURCE)).cloned()
}
