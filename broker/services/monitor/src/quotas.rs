//! The quotas of accounts, with their use.

use std::cmp::Reverse;
use std::sync::Arc;

use budget::Share;
use engine::QuotaUse;

use crate::Sources;

pub(crate) fn fullest_first(sources: &Sources, shares: &[Arc<Share>]) -> Vec<QuotaUse> {
    let untiered = |account: &str, resource, used, limit| QuotaUse {
        account: account.to_owned(),
        tier: None,
        resource,
        used,
        limit,
    };
    let mut quotas = sources.engine().map_or(Vec::new(), |it| it.quota_uses());
    quotas.extend(shares.iter().filter_map(|share| {
        let (used, limit) = (share.state_bytes(), share.state_quota()?);
        Some(untiered(share.account(), "state_bytes", used, limit))
    }));
    quotas.extend(sources.hub.router.accounts().iter().filter_map(|account| {
        let limit = u64::try_from(account.limits().max_connections).ok()?;
        let used = account.connections_in_cluster() as u64;
        Some(untiered(account.name(), "connections", used, limit))
    }));
    // A quota of zero turns something off.
    quotas.retain(|quota| quota.limit > 0);
    quotas.sort_by_key(|it| Reverse(u128::from(it.used) * 1000 / u128::from(it.limit)));
    quotas
}
