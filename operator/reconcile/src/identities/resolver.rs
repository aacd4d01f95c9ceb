//! Requests to the brokers' account resolver.

use std::collections::BTreeSet;

use identity::jwt::{AccountClaims, deletion};

use super::{Error, Registry};
use crate::bootstrap::RootsError;
use crate::broker::{CLAIMS_UPDATE, REQUEST_TIMEOUT, RequestError, call};

impl Registry<'_> {
    /// Public keys of the accounts on the brokers, without the system account.
    pub(super) async fn list(&self) -> Result<BTreeSet<String>, RequestError> {
        let (system, nothing) = (self.roots.system_caller(), serde_json::Value::Null);
        let response = call(self.broker, &system, "$SYS.REQ.CLAIMS.LIST", &nothing).await?;
        let keys = response["data"].as_array().into_iter().flatten();
        let keys = keys.filter_map(|key| key.as_str().map(str::to_owned));
        let system = system.id();
        Ok(keys.filter(|key| *key != system).collect())
    }

    /// An account's claims on the first broker that has any.
    pub(super) async fn lookup(&self, key: &str) -> Result<Option<AccountClaims>, RequestError> {
        let (system, subject) = (self.roots.system_caller(), lookup_subject(key));
        let request = self
            .broker
            .request(&system, &subject, Vec::new(), REQUEST_TIMEOUT);
        match decode(&request.await?) {
            Some(claims) => Ok(Some(claims)),
            // The responding broker may have started with an empty volume, so query all of them.
            None => Ok(self.lookup_all(key).await?.pop()),
        }
    }

    /// An account's claims from every broker that responds and has any, newest last.
    pub(super) async fn lookup_all(&self, key: &str) -> Result<Vec<AccountClaims>, RequestError> {
        let (system, subject) = (self.roots.system_caller(), lookup_subject(key));
        let responses = self.broker.gather(&system, &subject, Vec::new()).await?;
        let mut all: Vec<_> = responses.iter().filter_map(|token| decode(token)).collect();
        all.sort_by_key(|claims| claims.issued_at_s);
        Ok(all)
    }

    /// Signs claims with a later issue time than those they replace. If both tokens had the same time, a broker that missed the
    /// update could spread the older one.
    pub(super) fn sign(
        &self,
        claims: &AccountClaims,
        replaced: Option<&AccountClaims>,
    ) -> Result<String, RootsError> {
        let after_s = replaced.map_or(0, |replaced| replaced.issued_at_s.saturating_add(1));
        Ok(claims.encode(&self.roots.operator, self.now_s().max(after_s))?)
    }

    pub(super) async fn push(&self, token: String) -> Result<(), Error> {
        Ok(self.claims_request(CLAIMS_UPDATE, token).await?)
    }

    /// Signs and pushes the claims of an account that should exist, and returns the token. If the account was deleted at
    /// or after the token's issue time, pushes them once more, dated after the deletion.
    pub(super) async fn publish(
        &self,
        claims: &AccountClaims,
        replaced: Option<&AccountClaims>,
    ) -> Result<String, Error> {
        let token = self.sign(claims, replaced)?;
        let pushed = self.claims_request(CLAIMS_UPDATE, token.clone()).await;
        if let Err(RequestError::Refused { description, .. }) = &pushed
            && let Some(deleted_at_s) = deletion::time_in(description)
        {
            let token = claims
                .encode(&self.roots.operator, deleted_at_s.saturating_add(1))
                .map_err(RootsError::from)?;
            self.push(token.clone()).await?;
            return Ok(token);
        }
        pushed?;
        Ok(token)
    }

    pub(super) async fn claims_request(
        &self,
        subject: &str,
        token: String,
    ) -> Result<(), RequestError> {
        let system = self.roots.system_caller();
        let request = self
            .broker
            .request(&system, subject, token.into_bytes(), REQUEST_TIMEOUT);
        client::parse::<serde_json::Value>(subject, &request.await?).map(drop)
    }
}

fn lookup_subject(key: &str) -> String {
    format!("$SYS.REQ.ACCOUNT.{key}.CLAIMS.LOOKUP")
}

fn decode(token: &[u8]) -> Option<AccountClaims> {
    AccountClaims::decode(String::from_utf8_lossy(token).trim()).ok()
}
