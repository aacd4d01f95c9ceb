//! The policies of an account. Only Weir has this API, from 0.5.0 on.

use std::collections::HashMap;
use std::time::Duration;

use anyhow::{Context as _, Result};
use jetstream_api::account::AccountInfo;
use jetstream_api::keys::{DENY_DELETE, DENY_PURGE};
use jetstream_api::policy::Policy;
use serde_json::{Value, json};

use crate::{Endpoint, RequestError};

pub const LIST: &str = "POLICY.LIST";
/// How long to wait for the first listing. nats-server does not respond to a request that it does not know.
pub const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// The request that creates or replaces a policy.
pub fn put_request(name: &str) -> String {
    format!("POLICY.PUT.{name}")
}

pub fn delete_request(name: &str) -> String {
    format!("POLICY.DELETE.{name}")
}

/// Whether two policies have the same effect, whoever manages them.
fn is_equivalent(one: &Policy, other: &Policy) -> bool {
    one.streams == other.streams
        && one.consumers == other.consumers
        && one.settings == other.settings
}

/// The policy without its ban on deletion and purging.
fn unprotected(policy: &Policy) -> Policy {
    let mut policy = policy.clone();
    policy.settings.remove(DENY_DELETE);
    policy.settings.remove(DENY_PURGE);
    policy
}

impl Endpoint {
    /// The account's policies. Its info counts them, so a server without this API causes no wait.
    ///
    /// # Errors
    /// Also if there are policies that the user may not list.
    pub async fn stored_policies(&self) -> Result<Vec<Policy>> {
        let info: AccountInfo = self.call("INFO", &Value::Null).await?;
        if info.policies == 0 {
            return Ok(Vec::new());
        }
        self.policies().await?.context(
            "the account has policies, but their listing gets no response; the user needs permission for $JS.API.POLICY.LIST",
        )
    }

    /// `None` if JetStream responds, but not to a listing of policies.
    pub async fn policies(&self) -> Result<Option<Vec<Policy>>> {
        if !self.responds_to_listing().await {
            // This waits for a leader, so that an election is not taken for a server without policies.
            self.act("STREAM.NAMES", &Value::Null).await?;
            if !self.responds_to_listing().await {
                return Ok(None);
            }
        }
        self.list(LIST, "policies").await.map(Some)
    }

    async fn responds_to_listing(&self) -> bool {
        let probe = async_nats::Request::new().timeout(Some(PROBE_TIMEOUT));
        let subject = format!("{}.{LIST}", self.api);
        let response = self.send::<Value>(&subject, probe).await;
        !matches!(response, Err(RequestError::NoAnswer { .. }))
    }

    pub async fn put_policy(&self, policy: &Policy) -> Result<()> {
        self.act(&put_request(&policy.name), &json!(policy)).await
    }

    /// Creates the policies that the account lacks before streams arrive, because those follow the policies of their new place.
    /// They do not forbid deletion yet, since an unfinished copy may have to go. [`Self::add_policies`] completes them, and
    /// reports any failure.
    pub async fn prepare_policies(&self, policies: &[Policy]) {
        let policies = Vec::from_iter(policies.iter().map(unprotected));
        self.add_policies(&policies).await.ok();
    }

    /// Creates the policies that the account lacks, and adds their protection to those that lack only that. Returns a warning for
    /// each one that is not in effect afterwards.
    pub async fn add_policies(&self, policies: &[Policy]) -> Result<Vec<String>> {
        if policies.is_empty() {
            return Ok(Vec::new());
        }
        let existing = self.policies().await?;
        let existing = existing
            .context("the server does not support policies, or the user may not list them")?;
        let existing: HashMap<&String, &Policy> =
            existing.iter().map(|it| (&it.name, it)).collect();
        let mut warnings = Vec::new();
        for policy in policies {
            let name = &policy.name;
            match existing.get(name).copied() {
                Some(found) if is_equivalent(found, policy) => {}
                Some(found) if !is_equivalent(found, &unprotected(policy)) => warnings.push(
                    format!("policy {name} exists with other settings, and is left as it is"),
                ),
                _ => {
                    if let Err(error) = self.put_policy(policy).await {
                        warnings.push(format!("cannot create policy {name}: {error:#}"));
                    }
                }
            }
        }
        Ok(warnings)
    }
}
