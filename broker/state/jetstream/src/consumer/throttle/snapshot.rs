//! Carries the token buckets over to the next leader.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};

use super::{Bucket, Throttle};
use crate::consumer::rate::DeliveryRates;

/// The limit on the tenants in a snapshot, which is enough for 100,000 that are named by a UUID.
const MAX_SNAPSHOT_BYTES: usize = 8 << 20;
/// The encoded size of a tenant's entry, without its name.
const ENTRY_BYTES: usize = 26;

/// A consumer's buckets, each as the stream time at which it was empty. Its fields are part of the peer protocol.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RateSnapshot {
    /// The last delivery before the snapshot.
    consumer_seq: u64,
    rates: DeliveryRates,
    total_ns: i64,
    other_tenants_ns: i64,
    /// The names are in base64, because a subject need not be UTF-8.
    tenants: Vec<(String, i64)>,
}

impl RateSnapshot {
    pub fn tenant_count(&self) -> usize {
        self.tenants.len()
    }
}

impl Throttle {
    /// If not all tenants fit, those with the most tokens are left out. Every unlisted tenant then gets the lowest
    /// level among those, so that none gains a token.
    pub(in crate::consumer) fn snapshot(&self, consumer_seq: u64) -> RateSnapshot {
        let mut snapshot = RateSnapshot {
            consumer_seq,
            rates: self.rates,
            total_ns: self.total.empty_at_ns,
            other_tenants_ns: self.other_tenants.empty_at_ns,
            tenants: Vec::new(),
        };
        let tenants = self.tenants.iter();
        let mut tenants = Vec::from_iter(tenants.map(|(name, it)| (it.bucket.empty_at_ns, name)));
        tenants.sort_unstable();
        let mut bytes = 0;
        for (empty_at_ns, name) in tenants.into_iter().rev() {
            let name = STANDARD.encode(name);
            bytes += ENTRY_BYTES + name.len();
            if bytes > MAX_SNAPSHOT_BYTES {
                snapshot.other_tenants_ns = snapshot.other_tenants_ns.max(empty_at_ns);
                break;
            }
            snapshot.tenants.push((name, empty_at_ns));
        }
        snapshot
    }

    /// The buckets of a snapshot. `None` if it is invalid, or older than the delivery `consumer_seq`.
    pub(in crate::consumer) fn restored(
        now_ns: i64,
        snapshot: RateSnapshot,
        consumer_seq: u64,
    ) -> Option<Throttle> {
        if consumer_seq > snapshot.consumer_seq {
            return None;
        }
        let bucket = |empty_at_ns| Bucket { empty_at_ns };
        let mut throttle = Throttle {
            rates: snapshot.rates,
            total: bucket(snapshot.total_ns),
            other_tenants: bucket(snapshot.other_tenants_ns),
            ..Throttle::default()
        };
        for (name, empty_at_ns) in snapshot.tenants {
            throttle.put(
                now_ns,
                STANDARD.decode(name).ok()?.into(),
                bucket(empty_at_ns),
            );
        }
        Some(throttle)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::consumer::rate::Rate;

    #[test]
    fn a_tenant_that_does_not_fit_gains_no_token() {
        for (count, name_bytes, fits) in [(100_000, 36, true), (200, 60_000, false)] {
            let per_tenant = Some(Rate {
                count: 1,
                period_ns: 1 << 40,
                burst: 2,
            });
            let mut throttle = Throttle::default();
            throttle.set_rates(
                0,
                DeliveryRates {
                    total: None,
                    per_tenant,
                },
            );
            let names = (0..count).map(|number| format!("{number:0name_bytes$}"));
            assert!(names.clone().all(|name| !throttle.take(0, name.as_bytes())));
            let mut next = Throttle::restored(0, throttle.snapshot(1), 1).unwrap();
            assert!(names.take(200).all(|name| next.take(0, name.as_bytes())));
            assert_eq!(next.take(0, b"unused"), !fits);
        }
    }
}
