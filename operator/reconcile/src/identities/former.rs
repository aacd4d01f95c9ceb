//! Finds the resource that an account on the servers was created for, even if its key is not in the key store.
//!
//! This happens when volumes are restored without their Secrets. Generating a new key for the resource would create a second,
//! empty account of the same name. To prevent that, a tag in each account's claims names its resource.

use std::collections::BTreeMap;

use api::{Kind, ResourceId};
use identity::jwt::AccountClaims;

use super::ledger::parse_id;
use super::{Error, Registry};
use crate::broker::RequestError;

/// The prefix of the resource tag.
const RESOURCE: &str = "weir-resource:";

/// The resource tags of accounts that were looked up, by public key. It has at most one entry for each account.
#[derive(Default)]
pub(crate) struct AccountTagCache(tokio::sync::Mutex<BTreeMap<String, Option<String>>>);

impl Registry<'_> {
    /// Tags claims with the resource that they are signed for.
    pub(super) fn name_resource(&self, claims: &mut AccountClaims, id: &ResourceId) {
        claims.tags.push(self.tag(id));
    }

    /// The public key by which servers know the account of a resource.
    pub(super) async fn former_key(&self, id: &ResourceId) -> Result<Option<String>, RequestError> {
        let mut account_tags = self.account_tags.0.lock().await;
        let known = self.list().await?;
        account_tags.retain(|account, _| known.contains(account.as_str()));
        for account in &known {
            if !account_tags.contains_key(account) {
                let claims = self.lookup(account).await?;
                let tag = claims.and_then(|claims| tag_of(&claims));
                account_tags.insert(account.to_owned(), tag);
            }
        }
        let desired = Some(self.tag(id));
        let mut account_tags = account_tags.iter();
        let found = account_tags.find(|(_, tag)| **tag == desired);
        Ok(found.map(|(account, _)| account.clone()))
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
            found.extend(former.map(|id| (key, id)));
        }
        Ok(found)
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
