//! Memory, quotas and refusals, by account.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use budget::{Purpose, Share};

use super::definitions::*;
use super::sheet::Sheet;
use super::{MAX_ACCOUNTS, OTHER};
use crate::{Sources, quotas};

/// Quotas that are shown; those that are fullest come first.
const MAX_QUOTAS: usize = 4 * MAX_ACCOUNTS;

pub(super) fn fill(sources: &Sources, sheet: &mut Sheet) {
    let pool = sources.hub.router.memory();
    sheet.count(&POOL_LIMIT, &[], pool.limit());
    sheet.count(&POOL_USED, &[], pool.used());
    sheet.count(&POOL_OVERFLOW, &[], pool.overflow());
    let shares = pool.shares();
    fill_counters(&shares, sheet);
    fill_quotas(sources, &shares, sheet);
    fill_memory(shares, sheet);
}

/// The values of the label `purpose`, and what each covers.
const PURPOSES: [(&str, &[Purpose]); 4] = [
    ("sessions", &[Purpose::Sessions]),
    ("state", &[Purpose::State, Purpose::Consumers]),
    ("queues", &[Purpose::Queues, Purpose::Backlogs]),
    ("caches", &[Purpose::Caches]),
];

fn used(share: &Share, purposes: &[Purpose]) -> u64 {
    purposes.iter().map(|it| share.used(*it)).sum()
}

/// The largest accounts are shown under their own names.
fn fill_memory(mut shares: Vec<Arc<Share>>, sheet: &mut Sheet) {
    let total = |share: &Share| PURPOSES.iter().map(|it| used(share, it.1)).sum::<u64>();
    shares.sort_by_cached_key(|share| Reverse(total(share)));
    let (shown, rest) = shares.split_at(shares.len().min(MAX_ACCOUNTS));
    for share in shown {
        let account = share.account();
        for (label, purposes) in PURPOSES {
            sheet.count(&ACCOUNT_MEMORY, &[account, label], used(share, purposes));
        }
        let state_limit = share.state_bytes() + share.headroom();
        sheet.count(&ACCOUNT_MEMORY_LIMIT, &[account, "state"], state_limit);
        let queue_limit = share.used(Purpose::Backlogs) + share.queue_limit() / 2;
        sheet.count(&ACCOUNT_MEMORY_LIMIT, &[account, "queues"], queue_limit);
    }
    for (label, purposes) in PURPOSES.into_iter().filter(|_| !rest.is_empty()) {
        let bytes = rest.iter().map(|share| used(share, purposes)).sum();
        sheet.count(&ACCOUNT_MEMORY, &[OTHER, label], bytes);
    }
}

/// Only accounts that have been paused or refused are shown.
fn fill_counters(shares: &[Arc<Share>], sheet: &mut Sheet) {
    let (mut paused, mut refused) = (BTreeMap::new(), BTreeMap::new());
    let is_affected =
        |share: &&Arc<Share>| !share.paused().is_zero() || !share.refusals().is_empty();
    for (position, share) in shares.iter().filter(is_affected).enumerate() {
        let account = match position < MAX_ACCOUNTS {
            true => share.account(),
            false => OTHER,
        };
        *paused.entry(account).or_insert(0.0) += share.paused().as_secs_f64();
        for (reason, count) in share.refusals() {
            *refused.entry([account, reason.label()]).or_insert(0) += count;
        }
    }
    for (account, seconds) in paused {
        sheet.put(&ACCOUNT_BACKPRESSURE, &[account], seconds);
    }
    for (labels, count) in refused {
        sheet.count(&REFUSALS, &labels, count);
    }
}

fn fill_quotas(sources: &Sources, shares: &[Arc<Share>], sheet: &mut Sheet) {
    for quota in quotas::fullest_first(sources, shares)
        .iter()
        .take(MAX_QUOTAS)
    {
        let tier = quota.tier.map_or(String::new(), |tier| format!("R{tier}"));
        let labels = [&quota.account, &tier, quota.resource];
        sheet.count(&QUOTA_USED, &labels, quota.used);
        sheet.count(&QUOTA_LIMIT, &labels, quota.limit);
    }
}
