//! The limits, imports, exports and mappings of one account, from the configuration or from its JWT, and their installer.

use anyhow::Context;
use identity::Rates;
use identity::jwt::{AccountClaims, WeightedMapping};
use settings::options;
use settings::placeholders::Scope;
use sockets::{AccountLimits, Destination, Hub, Mapping, MessageTrace, Sharing};
use subject::Transform;

use crate::domain::Domain;
use crate::limits::quota_of_claims;
use crate::sharing;

/// What the hub enforces for one account.
pub struct AccountSettings {
    pub name: String,
    pub sharing: Sharing,
    /// The name in the account's JWT, or empty.
    tag: String,
    limits: AccountLimits,
    rate_limits: Rates,
    max_state_bytes: Option<u64>,
    mappings: Vec<Mapping>,
    /// Whether `default_js_domain` applies to the account.
    uses_default_domain: bool,
    message_trace: Option<MessageTrace>,
}

impl AccountSettings {
    pub fn configured(account: &options::Account) -> Self {
        AccountSettings {
            name: account.name.clone(),
            sharing: sharing::configured(account),
            tag: String::new(),
            limits: AccountLimits {
                max_connections: limit(account.limits.max_connections),
                max_subscriptions: limit(account.limits.max_subscriptions),
                max_payload: limit(account.limits.max_payload_bytes),
                max_leafnodes: limit(account.limits.max_leafnodes),
            },
            rate_limits: account.rate_limits,
            max_state_bytes: account.limits.max_state_bytes,
            mappings: account.mappings.clone(),
            uses_default_domain: true,
            message_trace: account.message_trace.clone(),
        }
    }

    pub fn claimed(claims: &AccountClaims) -> Self {
        let limits = &claims.body.limits;
        AccountSettings {
            name: claims.subject.clone(),
            sharing: sharing::claimed(claims),
            tag: claims.name.clone(),
            limits: AccountLimits {
                max_connections: limits.conn,
                max_subscriptions: limits.subs,
                max_payload: limits.payload,
                max_leafnodes: limits.leaf,
            },
            rate_limits: limits.rate_limits,
            max_state_bytes: u64::try_from(limits.max_state).ok(),
            mappings: claimed_mappings(claims),
            uses_default_domain: quota_of_claims(claims).is_none(),
            message_trace: claimed_message_trace(claims),
        }
    }

    /// Fails if [`AccountSettings::install`] would leave the mappings out, in any cluster.
    pub fn check(&self, domain: &Domain) -> anyhow::Result<()> {
        for mapping in self.mappings_in(domain) {
            let source = &mapping.source;
            for Destination { subject, .. } in &mapping.destinations {
                Transform::new(source, subject)
                    .with_context(|| format!("mapping of {source:?} to {subject:?}"))?;
            }
        }
        Ok(())
    }

    /// Creates or updates the account.
    pub fn install(self, hub: &Hub, domain: &Domain) {
        let name = self.name.as_str();
        let mappings = self.mappings_in(domain);
        let running = hub.router.account(name);
        running.set_tag(&self.tag);
        running.rate_limits.set(self.rate_limits);
        let state_quota = self.max_state_bytes.filter(|bytes| *bytes > 0);
        running.share().set_state_quota(state_quota);
        hub.update_account(name, &self.limits);
        hub.router.set_sharing(name, self.sharing);
        // Configured accounts have been checked. A JWT's revocations must apply even if its mappings are invalid.
        if let Err(error) = hub.router.set_mappings(name, &mappings) {
            tracing::warn!(account = name, %error, "ignoring invalid subject mappings in account JWT");
        }
        hub.router.set_message_trace(name, self.message_trace);
    }

    /// The account's own mappings, and those for JetStream domains.
    fn mappings_in(&self, domain: &Domain) -> Vec<Mapping> {
        let mappings = domain.add_to(&self.name, &self.sharing, self.mappings.clone());
        match self.uses_default_domain {
            true => domain.add_default_to(&self.name, mappings),
            false => mappings,
        }
    }
}

/// The mappings in an account's claims.
fn claimed_mappings(claims: &AccountClaims) -> Vec<Mapping> {
    let expand = |subject: &str| sharing::expanded(subject, Scope::Account(&claims.subject));
    let destination = |mapping: &WeightedMapping| Destination {
        subject: expand(&mapping.subject),
        weight_percent: match mapping.weight {
            0 => 100,
            weight => weight,
        },
        cluster: Some(mapping.cluster.clone()).filter(|cluster| !cluster.is_empty()),
    };
    let all = claims.body.mappings.iter();
    all.map(|(source, destinations)| Mapping {
        source: expand(source),
        destinations: destinations.iter().map(destination).collect(),
    })
    .collect()
}

/// The settings in an account's claims for tracing messages that carry a `traceparent` header.
fn claimed_message_trace(claims: &AccountClaims) -> Option<MessageTrace> {
    let trace = claims.body.trace.as_ref()?;
    (!trace.destination.is_empty()).then(|| MessageTrace {
        destination: trace.destination.clone(),
        sampling_percent: u8::try_from(trace.sampling).unwrap_or(100),
    })
}

/// A configured limit as a number, in which -1 means no limit.
pub fn limit(configured: Option<u64>) -> i64 {
    configured.map_or(-1, |limit| i64::try_from(limit).unwrap_or(i64::MAX))
}
