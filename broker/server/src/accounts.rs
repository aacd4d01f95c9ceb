//! Applies the configured accounts: their limits, imports, exports, mappings and JetStream quotas.

use std::collections::BTreeSet;
use std::sync::Arc;

use engine::Engine;
use identity::authenticator::GLOBAL_ACCOUNT;
use identity::jwt::{AccountClaims, WeightedMapping};
use jetstream::api::account::AccountLimits as JetStreamLimits;
use settings::placeholders::Scope;
use settings::{Options, options};
use sockets::{AccountLimits, Destination, Hub, Mapping, MessageTrace, Sharing};
use wire::CloseReason;

use crate::domain::Domain;
use crate::{sharing, system_account};

/// Creates the configured accounts with their limits, imports, exports and mappings.
pub fn create(options: &Options, hub: &Arc<Hub>) -> anyhow::Result<()> {
    let domain = Domain::of(options);
    let map = |account: &str, sharing: &Sharing, configured: &[Mapping]| {
        let mappings = domain.add_to(account, sharing, configured.to_vec());
        hub.router
            .set_mappings(account, &domain.add_default_to(account, mappings))
    };
    hub.router.account(GLOBAL_ACCOUNT);
    map(GLOBAL_ACCOUNT, &Sharing::default(), &options.mappings)?;
    let system = system_account::name(options);
    hub.router.account(&system);
    if !options.has_account_jwts() && options.accounts.iter().all(|one| one.name != system) {
        map(&system, &Sharing::default(), &[])?;
    }
    for account in &options.accounts {
        let running = hub.router.account(&account.name);
        running.rate_limits.set(account.rate_limits);
        let state_quota = account.limits.max_state_bytes.filter(|bytes| *bytes > 0);
        running.share().set_state_quota(state_quota);
        hub.update_account(
            &account.name,
            &AccountLimits {
                max_connections: limit(account.limits.max_connections),
                max_subscriptions: limit(account.limits.max_subscriptions),
                max_payload: limit(account.limits.max_payload_bytes),
                max_leafnodes: limit(account.limits.max_leafnodes),
            },
        );
        let sharing = sharing::configured(account);
        map(&account.name, &sharing, &account.mappings)?;
        hub.router.set_sharing(&account.name, sharing);
        let trace = account.message_trace.clone();
        hub.router.set_message_trace(&account.name, trace);
    }
    Ok(())
}

/// The mappings in an account's claims.
pub fn claimed_mappings(claims: &AccountClaims) -> Vec<Mapping> {
    let expand = |subject: &str| crate::sharing::expanded(subject, Scope::Account(&claims.subject));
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
pub fn claimed_message_trace(claims: &AccountClaims) -> Option<MessageTrace> {
    let trace = claims.body.trace.as_ref()?;
    (!trace.destination.is_empty()).then(|| MessageTrace {
        destination: trace.destination.clone(),
        sampling_percent: u8::try_from(trace.sampling).unwrap_or(100),
    })
}

/// Applies the accounts of a reloaded configuration. Clients of a removed account are disconnected.
pub fn update(
    before: &Options,
    after: &Options,
    hub: &Arc<Hub>,
    engine: Option<&Engine>,
) -> anyhow::Result<()> {
    create(after, hub)?;
    if let Some(engine) = engine
        && !after.has_account_jwts()
    {
        let granted = with_jetstream(after);
        for (account, _) in with_jetstream(before) {
            if !granted.iter().any(|(name, _)| *name == account) {
                engine.disable_account(&account, Vec::new());
            }
        }
        grant_jetstream(after, engine);
    }
    let names = |options: &Options| -> BTreeSet<String> {
        let names = options.accounts.iter().map(|account| account.name.clone());
        names.collect()
    };
    let mut gone = &names(before) - &names(after);
    gone.remove(&system_account::name(after));
    for account in gone {
        if let Some(engine) = engine {
            engine.remove_account(&account);
        }
        hub.remove_account(&account, CloseReason::ClientClosed);
    }
    Ok(())
}

/// Enables accounts on a newly started engine. Accounts with JWTs are enabled by [`crate::claims`].
pub fn admit(options: &Options, engine: &Engine) {
    engine.enable_system_account(&system_account::name(options));
    if !options.has_account_jwts() {
        grant_jetstream(options, engine);
    }
}

/// Enables JetStream for the configured accounts that have it, and disables it for the others so that their requests
/// get an error.
pub fn grant_jetstream(options: &Options, engine: &Engine) {
    let granted = with_jetstream(options);
    let (system, domain) = (system_account::name(options), Domain::of(options));
    for account in &options.accounts {
        if account.name != system && granted.iter().all(|(name, _)| *name != account.name) {
            let imports = domain.answered_elsewhere(&account.name, &sharing::configured(account));
            engine.disable_account(&account.name, imports);
        }
    }
    for (account, limits) in granted {
        engine.enable_account(&account, limits);
    }
}

/// Whether an account has JetStream on this server, or can get it by a JWT.
pub fn may_have_jetstream(options: &Options, account: &str) -> bool {
    let is_granted = || with_jetstream(options).iter().any(|it| it.0 == account);
    options.jetstream.enabled && (options.has_account_jwts() || is_granted())
}

/// The configured accounts that may use JetStream. Without accounts it is the global one.
fn with_jetstream(options: &Options) -> Vec<(String, JetStreamLimits)> {
    let system = system_account::name(options);
    let others = options
        .accounts
        .iter()
        .filter(|account| account.name != system);
    if others.clone().count() == 0 {
        return vec![(GLOBAL_ACCOUNT.to_owned(), JetStreamLimits::default())];
    }
    let granted = others.filter_map(|account| {
        Some((
            account.name.clone(),
            jetstream_limits(account.jetstream.as_ref()?),
        ))
    });
    granted.collect()
}

fn jetstream_limits(configured: &options::AccountJetStream) -> JetStreamLimits {
    JetStreamLimits {
        max_memory: limit(configured.max_memory_bytes),
        max_storage: limit(configured.max_store_bytes),
        max_streams: limit(configured.max_streams),
        max_consumers: limit(configured.max_consumers),
        max_ack_pending: limit(configured.max_ack_pending),
        memory_max_stream_bytes: limit(configured.memory_max_stream_bytes),
        storage_max_stream_bytes: limit(configured.store_max_stream_bytes),
        max_bytes_required: configured.max_bytes_required,
    }
}

fn limit(configured: Option<u64>) -> i64 {
    configured.map_or(-1, |limit| i64::try_from(limit).unwrap_or(i64::MAX))
}
