//! How many replicas a stream or bucket gets if its resource has no `replicas`. Pure.
//!
//! More replicas use more of the account's storage, so only a stream that was created under this rule follows it. Any other
//! keeps the count that it has. A lower count is a loss like any other, which `plan` holds for approval.

#[cfg(test)]
mod tests;

use api::stream::Placement;
use api::{Reason, Resource};
use client::{StreamInfo, codes};
use jetstream_api::account::AccountInfo;
use jetstream_api::config::Storage;

use crate::broker::RequestError;
use crate::config::Config;
use crate::dereference::Place;
use crate::fleet::Brokers;
use crate::set::Lookup;
use crate::status::Verdict;
use crate::validate::{Address, ValidatedAsset};

/// The fewest replicas that tolerate the loss of a broker.
const DEFAULT: u64 = 3;
const FIELD: &str = "num_replicas";
/// In the metadata of the streams whose count follows the default whenever their resource states none.
const FOLLOWS_DEFAULT: &str = "weir.dev/follows-default-replicas";
const NOT_CLUSTERED: u64 = 10074;
const NO_TIER: u64 = 10120;

/// Where an asset's replica count comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Replicas {
    /// A consumer follows its stream.
    OfConsumer,
    Stated,
    /// The default on brokers that are known.
    Default {
        /// What the brokers' number allows.
        most: u64,
        /// What their tags allow too. Tags change when a broker moves to another node, so this never lowers a count.
        placeable: u64,
    },
    /// The default on other servers: as many as they accept when the stream is created.
    Negotiated,
}

impl Replicas {
    pub(crate) fn of(lookup: &dyn Lookup, resource: &Resource, asset: &ValidatedAsset) -> Replicas {
        if matches!(asset.address, Address::Consumer { .. }) {
            return Replicas::OfConsumer;
        }
        if count(&asset.config) > 0 {
            return Replicas::Stated;
        }
        let persist_mode = asset.config.get("persist_mode");
        if persist_mode.is_some_and(|mode| mode == "async") {
            return Replicas::Default {
                most: 1,
                placeable: 1,
            };
        }
        let placement = placement(resource).cloned().unwrap_or_default();
        let is_here = |brokers: &Brokers| {
            let names =
                |named: &Option<String>, own: &Option<String>| named.is_none() || named == own;
            brokers.cluster.is_none()
                || names(&asset.domain, &brokers.domain)
                    && names(&placement.cluster, &brokers.cluster)
        };
        let (Place::Account(place), Some(brokers)) =
            (&asset.place, lookup.brokers().filter(is_here))
        else {
            return Replicas::Negotiated;
        };
        let tiers = match lookup.find(&place.id) {
            Some(Resource::Account(account)) => account.spec.jetstream_tiers,
            _ => Default::default(),
        };
        let on = |brokers: u64| {
            let most = brokers.clamp(1, DEFAULT);
            let allowed = (1..=most).rfind(|count| tiers.contains_key(&format!("R{count}")));
            allowed.unwrap_or(most)
        };
        Replicas::Default {
            most: on(brokers.count.into()),
            placeable: on(brokers.eligible(&placement.tags)),
        }
    }

    /// Completes a desired configuration. `found` is that of the existing stream.
    pub(crate) fn complete(self, desired: &mut Config, found: Option<&Config>) {
        let follows = found.is_none_or(|found| found.label(FOLLOWS_DEFAULT).is_some());
        let count = match (self, found) {
            (Replicas::OfConsumer, _) => return,
            (Replicas::Stated, _) => count(desired),
            (Replicas::Default { most, placeable }, _) if follows => {
                found.map_or(0, count).min(most).max(placeable)
            }
            (_, Some(found)) => count(found).max(1),
            (_, None) => DEFAULT,
        };
        desired.set(FIELD, count);
        if follows {
            desired.set_label(FOLLOWS_DEFAULT, "true");
        }
    }

    /// Lowers the count of a new stream if the servers can never hold that many. Returns whether to try again.
    pub(crate) fn concede(self, desired: &mut Config, refusal: &RequestError) -> bool {
        let is_too_many =
            matches!(refusal.code(), Some(NOT_CLUSTERED | NO_TIER)) || lacks_brokers(refusal);
        let concedes = self == Replicas::Negotiated && is_too_many && count(desired) > 1;
        if concedes {
            desired.set(FIELD, count(desired) - 1);
        }
        concedes
    }

    /// The verdict on a failed request. It names a default that may be the cause, because the spec does not.
    pub(crate) fn verdict(self, desired: &Config, error: &RequestError) -> Verdict {
        let count = count(desired);
        let is_default =
            matches!(self, Replicas::Default { .. } | Replicas::Negotiated) && count > 1;
        match error.code() {
            _ if !is_default => Verdict::of_request(error),
            Some(codes::NO_SUITABLE_PEERS) if lacks_brokers(error) => Verdict::retrying(
                Reason::BrokerNotReady,
                &format!("waiting for {count} brokers to hold its replicas: {error}"),
            ),
            Some(codes::INSUFFICIENT_STORAGE | codes::INSUFFICIENT_MEMORY) => {
                Verdict::stalled(Reason::RefusedByBroker, &lacks_storage(error, count))
            }
            _ => Verdict::of_request(error),
        }
    }

    /// Whether the default would add replicas to a stream, although its resource has not changed.
    pub(crate) fn grows(self, desired: &Config, found: &Config) -> bool {
        matches!(self, Replicas::Default { .. }) && count(desired) > count(found).max(1)
    }
}

/// Why a stream must not grow to the desired count: its account would be full, and refuse every publish.
pub(crate) fn objection(
    desired: &Config,
    stream: &StreamInfo,
    account: &AccountInfo,
) -> Option<Verdict> {
    let count = count(desired);
    let had = client::limit(stream.config.num_replicas).unwrap_or(1);
    // A tier counts each stream once.
    let (tier, copies) = match account.tiers.get(&format!("R{count}")) {
        Some(tier) => (tier, 1),
        None => (&account.total, count.saturating_sub(had)),
    };
    let (used, limit) = match stream.config.storage {
        Storage::File => (tier.storage, tier.limits.max_storage),
        Storage::Memory => (tier.memory, tier.limits.max_memory),
    };
    let needed = used.saturating_add(stream.state.bytes.saturating_mul(copies));
    let is_full = u64::try_from(limit).is_ok_and(|limit| needed >= limit);
    is_full.then(|| {
        let message = lacks_storage(&"more replicas would fill the account's storage", count);
        Verdict::stalled(Reason::QuotaExceeded, &message)
    })
}

fn lacks_storage(cause: &impl ToString, count: u64) -> String {
    format!(
        "{}; without replicas in the spec there are {count}, and each counts: raise the Account's limits, or set replicas",
        cause.to_string()
    )
}

/// Whether a placement failed for the number of suitable servers, and not for an outage or a shortage that may pass.
fn lacks_brokers(error: &RequestError) -> bool {
    let text = error.to_string();
    let is_passing = ["offline", "insufficient", "miscellaneous"].map(|word| text.contains(word));
    error.code() == Some(codes::NO_SUITABLE_PEERS) && !is_passing.contains(&true)
}

fn count(config: &Config) -> u64 {
    let count = config.get(FIELD).and_then(serde_json::Value::as_u64);
    count.unwrap_or_default()
}

fn placement(resource: &Resource) -> Option<&Placement> {
    match resource {
        Resource::Stream(it) => it.spec.placement.as_ref(),
        Resource::KVBucket(it) => it.spec.placement.as_ref(),
        Resource::ObjectStore(it) => it.spec.placement.as_ref(),
        Resource::Account(_) | Resource::User(_) | Resource::Policy(_) | Resource::Consumer(_) => {
            None
        }
    }
}
