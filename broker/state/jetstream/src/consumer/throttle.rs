//! The token buckets behind a consumer's [`DeliveryRates`].
//!
//! They exist only on the leader, which hands them to its successor in a planned change. Any other new leader does not
//! know what its predecessor has sent, so it starts with empty buckets.

mod snapshot;

use std::collections::BTreeSet;
use std::sync::Arc;

use ahash::RandomState;
use budget::Bucket;
use hashbrown::HashMap;

use super::info::DeliveryRateInfo;
use super::rate::{DeliveryRates, Rate};

pub use snapshot::RateSnapshot;

/// Estimated memory of a tenant's bucket and timer, without its name.
const TENANT_BYTES: u64 = 128;

/// Converts a bucket to another rate, with the same number of tokens. Without a former rate it is full.
fn converted(bucket: Bucket, from: Option<Rate>, to: Option<Rate>, now_ns: i64) -> Bucket {
    let (Some(from), Some(to)) = (from, to) else {
        return Bucket::FULL;
    };
    let scaled = i128::from(bucket.level_ns(from.fill_ns(), now_ns)) * i128::from(to.interval_ns());
    let level_ns = i64::try_from(scaled / i128::from(from.interval_ns()));
    Bucket {
        empty_at_ns: now_ns.saturating_sub(level_ns.unwrap_or(i64::MAX)),
    }
}

/// A tenant whose bucket is not full.
struct Tenant {
    bucket: Bucket,
    is_throttled: bool,
    /// If the tenant is throttled, when it has a token again; otherwise, when its bucket is full.
    timer_ns: i64,
}

/// By default it has no rate limit.
#[derive(Default)]
pub(super) struct Throttle {
    rates: DeliveryRates,
    total: Bucket,
    tenants: HashMap<Arc<[u8]>, Tenant, RandomState>,
    /// The bucket that applies to every tenant without an entry in `tenants`.
    other_tenants: Bucket,
    timers: BTreeSet<(i64, Arc<[u8]>)>,
    name_bytes: u64,
    /// The total time for which a rate has held messages back, excluding the interval in `holding`.
    throttled_ns: i64,
    /// The start and the end of the current interval in which a rate holds messages back.
    holding: Option<(i64, i64)>,
    /// Whether the last token went to a redelivery.
    pub(super) was_redelivery: bool,
}

impl Throttle {
    pub(super) fn rates(&self) -> DeliveryRates {
        self.rates
    }

    /// Changes the rates. Every bucket keeps its tokens.
    pub(super) fn set_rates(&mut self, now_ns: i64, rates: DeliveryRates) {
        let former = std::mem::replace(&mut self.rates, rates);
        let convert =
            |bucket: Bucket| converted(bucket, former.per_tenant, rates.per_tenant, now_ns);
        self.total = converted(self.total, former.total, rates.total, now_ns);
        self.other_tenants = convert(self.other_tenants);
        (self.timers, self.name_bytes) = (BTreeSet::new(), 0);
        for (name, tenant) in std::mem::take(&mut self.tenants) {
            self.put(now_ns, name, convert(tenant.bucket));
        }
    }

    /// Empties the buckets. A new leader calls this before its first delivery.
    pub(super) fn empty(&mut self, now_ns: i64) {
        let empty = Bucket {
            empty_at_ns: now_ns,
        };
        (self.total, self.other_tenants) = (empty, empty);
    }

    /// Nothing may be delivered before this time, to any tenant.
    pub(super) fn opens_at_ns(&self) -> i64 {
        let DeliveryRates { total, per_tenant } = self.rates;
        let total = total.map(|rate| self.total.ready_at_ns(rate.interval_ns()));
        let tenants = per_tenant.map(|rate| self.other_tenants.ready_at_ns(rate.interval_ns()));
        total.max(tenants).unwrap_or(i64::MIN)
    }

    /// Takes the tokens for a delivery. True if the tenant has none left.
    pub(super) fn take(&mut self, now_ns: i64, tenant: &[u8]) -> bool {
        if let Some(rate) = &self.rates.total {
            self.total.take(rate.interval_ns(), rate.fill_ns(), now_ns);
        }
        let Some(rate) = self.rates.per_tenant else {
            return false;
        };
        let (name, mut bucket) = match self.remove(tenant) {
            Some((name, tenant)) => (name, tenant.bucket),
            None => (tenant.into(), self.other_tenants),
        };
        bucket.take(rate.interval_ns(), rate.fill_ns(), now_ns);
        self.put(now_ns, name, bucket)
    }

    /// Returns the next throttled tenant that has a token again. Also drops the tenants whose buckets are full.
    pub(super) fn next_refilled(&mut self, now_ns: i64) -> Option<Arc<[u8]>> {
        while let Some((_, name)) = self.timers.first().filter(|(at_ns, _)| *at_ns <= now_ns) {
            let (name, tenant) = self.remove(&name.clone())?;
            if tenant.is_throttled {
                self.put(now_ns, name.clone(), tenant.bucket);
                return Some(name);
            }
        }
        if self.tenants.is_empty() {
            self.tenants.shrink_to_fit();
        }
        None
    }

    pub(super) fn next_timer_ns(&self) -> Option<i64> {
        self.timers.first().map(|(at_ns, _)| *at_ns)
    }

    /// The throttled tenants, in a deterministic order.
    pub(super) fn throttled_tenants(&self) -> impl Iterator<Item = &[u8]> {
        let names = self.timers.iter().map(|(_, name)| &**name);
        names.filter(|name| self.tenants.get(*name).is_some_and(|it| it.is_throttled))
    }

    /// Records that a rate holds messages back from now until `until_ns`, or that none does.
    pub(super) fn set_holding(&mut self, now_ns: i64, until_ns: Option<i64>) {
        self.throttled_ns = self.throttled_ns(now_ns);
        self.holding = until_ns.map(|until_ns| (now_ns, until_ns));
    }

    fn throttled_ns(&self, now_ns: i64) -> i64 {
        let held_ns = |(from_ns, until_ns): (i64, i64)| (now_ns.min(until_ns) - from_ns).max(0);
        self.throttled_ns + self.holding.map_or(0, held_ns)
    }

    pub(super) fn info(&self, now_ns: i64, throttled_tenants: u64) -> DeliveryRateInfo {
        let DeliveryRates { total, per_tenant } = self.rates;
        DeliveryRateInfo {
            max_deliveries: total.map(|rate| rate.to_string()),
            burst: total.map(|rate| rate.burst),
            max_deliveries_per_tenant: per_tenant.map(|rate| rate.to_string()),
            burst_per_tenant: per_tenant.map(|rate| rate.burst),
            throttled_ns: self.throttled_ns(now_ns),
            throttled_tenants,
        }
    }

    pub(super) fn memory_bytes(&self) -> u64 {
        self.tenants.len() as u64 * TENANT_BYTES + self.name_bytes
    }

    fn remove(&mut self, name: &[u8]) -> Option<(Arc<[u8]>, Tenant)> {
        let (name, tenant) = self.tenants.remove_entry(name)?;
        self.timers.remove(&(tenant.timer_ns, name.clone()));
        self.name_bytes -= name.len() as u64;
        Some((name, tenant))
    }

    /// Inserts a tenant that has no entry yet. Returns true if the tenant is throttled.
    fn put(&mut self, now_ns: i64, name: Arc<[u8]>, bucket: Bucket) -> bool {
        let Some(rate) = &self.rates.per_tenant else {
            return false;
        };
        let is_throttled = bucket.ready_at_ns(rate.interval_ns()) > now_ns;
        let timer_ns = match is_throttled {
            true => bucket.ready_at_ns(rate.interval_ns()),
            false => bucket.ready_at_ns(rate.fill_ns()),
        };
        self.name_bytes += name.len() as u64;
        self.timers.insert((timer_ns, name.clone()));
        self.tenants.insert(
            name,
            Tenant {
                bucket,
                is_throttled,
                timer_ns,
            },
        );
        is_throttled
    }
}
