//! Namespace quotas: the limits that the brokers hold for a namespace's accounts add up to at most the cluster's cap.
//!
//! Limits are read from the brokers and not from resources, so accounts that outlive their resource still count.

use std::array::from_fn;

use api::Quantity;
use api::cluster::NamespaceQuota;
use identity::Rates;
use identity::jwt::{JetStreamLimits, OperatorLimits};
use jetstream_api::account::AccountInfo;

use super::{Error, Registry, access};

/// An amount of each of [`RESOURCES`].
pub(super) type Amounts = [u64; 7];
/// An amount of each of the first four [`RESOURCES`]. The others are rates, whose usage cannot exceed the limit.
pub(super) type Overuse = [u64; 4];

const RESOURCES: [&str; 7] = [
    "fileStore",
    "memoryStore",
    "streams",
    "connections",
    "rateLimits.messages",
    "rateLimits.bytes",
    "rateLimits.apiRequests",
];
pub(super) const FILE: usize = 0;
pub(super) const MEMORY: usize = 1;
const STREAMS: usize = 2;
const CONNECTIONS: usize = 3;
/// The index of the first of the three rates.
const RATES: usize = 4;
pub(super) const UNLIMITED: u64 = u64::MAX;

/// An account's part of its namespace's quota.
pub(super) struct Share {
    pub(super) key: String,
    pub(super) granted: Amounts,
    /// Whether the account's limits on the brokers exceed `granted`.
    pub(super) is_exceeded: bool,
    overuse: Overuse,
}

/// Divides a quota according to the accounts' current limits. If it does not suffice, older Accounts are served first and
/// retained accounts last.
pub(super) async fn shares(
    registry: Registry<'_>,
    namespace: &str,
    quota: &NamespaceQuota,
) -> Result<Vec<Share>, Error> {
    let mut accounts = Vec::new();
    for key in registry.list().await? {
        let id = registry.own_resource_of(&key).await?;
        if let Some(id) = id.filter(|id| id.namespace == namespace) {
            let account = access::account(registry.resources, &id, &key);
            let created = account.map(|account| account.metadata.creation_timestamp);
            accounts.push((created.is_none(), created, id, key));
        }
    }
    accounts.sort();
    let mut left = cap(quota);
    let mut shares = Vec::new();
    for (.., key) in accounts {
        let Some(claims) = registry.lookup(&key).await? else {
            continue;
        };
        let mut limits = claims.body.limits.clone();
        clamp(&mut limits, left);
        let granted = charge(&limits);
        left = from_fn(|at| minus(left[at], granted[at]));
        shares.push(Share {
            overuse: registry.read_ledger(&key).await?.overuse,
            is_exceeded: limits != claims.body.limits,
            granted,
            key,
        });
    }
    Ok(shares)
}

/// The most that an account may have: the quota that other accounts leave unused, and at least its current share.
pub(super) fn available(quota: &NamespaceQuota, shares: &[Share], key: &str) -> Amounts {
    let own = shares.iter().find(|share| share.key == key);
    from_fn(|at| {
        let others = shares.iter().filter(|share| share.key != key);
        let taken =
            others.map(|share| share.granted[at].max(share.overuse.get(at).map_or(0, |it| *it)));
        let left = taken.fold(cap(quota)[at], minus);
        left.max(own.map_or(0, |own| own.granted[at]))
    })
}

/// Explains which limits do not fit, if any.
pub(super) fn excess(limits: &OperatorLimits, available: Amounts) -> Option<String> {
    let desired = charge(limits);
    let over = (0..RESOURCES.len()).filter(|at| desired[*at] > available[*at]);
    let over = over.map(|at| {
        let [desired, available] = [desired[at], available[at]].map(|amount| match (amount, at) {
            (UNLIMITED, _) => "unlimited".to_owned(),
            (_, FILE | MEMORY) => Quantity::from_bytes(amount).to_string(),
            _ => amount.to_string(),
        });
        format!("{} is {desired} and capped at {available}", RESOURCES[at])
    });
    let over = over.collect::<Vec<_>>().join(", ");
    (!over.is_empty()).then(|| format!(
        "the namespace's quota is exceeded: {over}; set lower limits, or raise namespaceQuotas in the Cluster"
    ))
}

/// Lowers limits until they fit.
pub(super) fn clamp(limits: &mut OperatorLimits, mut left: Amounts) {
    take(&mut limits.conn, 1, &mut left[CONNECTIONS]);
    let Rates {
        messages,
        bytes,
        api_requests,
    } = &mut limits.rate_limits;
    for (rate, left) in [messages, bytes, api_requests]
        .into_iter()
        .zip(&left[RATES..])
    {
        if *left != UNLIMITED {
            // Brokers treat a rate of zero as unlimited.
            *rate = rate_amount(*rate).min(*left).max(1);
        }
    }
    let tiers = limits.tiered_limits.iter_mut();
    let tiers = tiers.map(|(name, tier)| (replicas(name), tier));
    for (replicas, tier) in tiers.chain([(1, &mut limits.jetstream)]) {
        take(&mut tier.disk_storage, replicas, &mut left[FILE]);
        take(&mut tier.mem_storage, replicas, &mut left[MEMORY]);
        // Brokers treat a limit of zero streams as unlimited, so the tier is disabled instead.
        if left[STREAMS] == 0 || !tier.is_enabled() {
            *tier = JetStreamLimits::default();
        } else {
            take(&mut tier.streams, 1, &mut left[STREAMS]);
        }
    }
    limits.tiered_limits.retain(|_, tier| tier.is_enabled());
}

/// The usage that exceeds an account's new limits. Recording it ensures that lowering limits frees no quota while the data
/// remains. `info` is the response to `$JS.API.INFO`; without it, the old limits count as used.
pub(super) fn overuse(
    info: Option<&AccountInfo>,
    before: Overuse,
    old: &OperatorLimits,
    new: &OperatorLimits,
) -> Overuse {
    let mut used = match info {
        Some(AccountInfo { total, .. }) => {
            let file = total.storage.max(total.reserved_storage);
            let memory = total.memory.max(total.reserved_memory);
            [file, memory, total.streams as u64, 0]
        }
        None => from_fn(|at| before[at].max(charge(old)[at])),
    };
    used[CONNECTIONS] = 0;
    let limits = charge(new);
    from_fn(|at| if used[at] > limits[at] { used[at] } else { 0 })
}

/// The amounts that these limits count against a quota.
pub(super) fn charge(limits: &OperatorLimits) -> Amounts {
    let [messages, bytes, api_requests] = rate_amounts(limits.rate_limits);
    let mut sum = [0, 0, 0, amount(limits.conn), messages, bytes, api_requests];
    let tiers = limits.tiered_limits.iter();
    let tiers = tiers.map(|(name, tier)| (replicas(name), tier));
    let tiers = tiers.chain([(1, &limits.jetstream)]);
    for (replicas, tier) in tiers.filter(|(_, tier)| tier.is_enabled()) {
        let bytes = |limit| amount(limit).saturating_mul(replicas);
        let part = [
            bytes(tier.disk_storage),
            bytes(tier.mem_storage),
            amount(tier.streams),
        ];
        for (sum, part) in sum.iter_mut().zip(part) {
            *sum = sum.saturating_add(part);
        }
    }
    sum
}

fn take(limit: &mut i64, replicas: u64, left: &mut u64) {
    if *left != UNLIMITED {
        let granted = amount(*limit).min(*left / replicas);
        *left -= granted * replicas;
        *limit = i64::try_from(granted).unwrap_or(i64::MAX);
    }
}

fn cap(quota: &NamespaceQuota) -> Amounts {
    let caps = [
        quota.file_store.map(Quantity::bytes),
        quota.memory_store.map(Quantity::bytes),
        quota.streams.map(u64::from),
        quota.connections.map(u64::from),
    ];
    let [file, memory, streams, connections] = caps.map(|cap| cap.unwrap_or(UNLIMITED));
    let [messages, bytes, api_requests] = rate_amounts(crate::validate::rates(quota.rate_limits));
    [
        file,
        memory,
        streams,
        connections,
        messages,
        bytes,
        api_requests,
    ]
}

fn rate_amounts(rates: Rates) -> [u64; 3] {
    [rates.messages, rates.bytes, rates.api_requests].map(rate_amount)
}

fn rate_amount(rate: u64) -> u64 {
    if rate == 0 { UNLIMITED } else { rate }
}

/// The replica count of a tier. A tier's limit counts each stream once, whereas a quota counts every replica.
fn replicas(tier: &str) -> u64 {
    let replicas = tier.strip_prefix('R').and_then(|count| count.parse().ok());
    replicas.unwrap_or(1).max(1)
}

fn amount(limit: i64) -> u64 {
    u64::try_from(limit).unwrap_or(UNLIMITED)
}

fn minus(left: u64, taken: u64) -> u64 {
    match left {
        UNLIMITED => UNLIMITED,
        left => left.saturating_sub(taken),
    }
}
