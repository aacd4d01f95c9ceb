//! Applies the configured accounts: their limits, imports, exports, mappings and JetStream quotas.

use std::collections::BTreeSet;
use std::sync::Arc;

use anyhow::Context;
use engine::Engine;
use identity::authenticator::GLOBAL_ACCOUNT;
use jetstream::api::account::AccountLimits as JetStreamLimits;
use settings::{Options, options};
use sockets::Hub;
use wire::CloseReason;

use crate::account_settings::{AccountSettings, limit};
use crate::domain::Domain;
use crate::{sharing, system_account};

/// The validated accounts of a configuration, including those that it only implies.
pub struct Accounts(Vec<AccountSettings>);

impl Accounts {
    pub fn compile(options: &Options) -> anyhow::Result<Accounts> {
        let implied = |name: &str, mappings| {
            AccountSettings::configured(&options::Account {
                name: name.to_owned(),
                mappings,
                ..options::Account::default()
            })
        };
        let mut accounts = vec![implied(GLOBAL_ACCOUNT, options.mappings.clone())];
        let system = system_account::name(options);
        if !options.has_account_jwts() && options.accounts.iter().all(|one| one.name != system) {
            accounts.push(implied(&system, Vec::new()));
        }
        accounts.extend(options.accounts.iter().map(AccountSettings::configured));
        let domain = Domain::of(options);
        for account in &accounts {
            account
                .check(&domain)
                .with_context(|| format!("account {:?}", account.name))?;
        }
        Ok(Accounts(accounts))
    }

    /// Creates or updates the accounts. `options` tell whether JetStream has started, which decides its domain.
    pub fn install(self, options: &Options, hub: &Hub) {
        let domain = Domain::of(options);
        hub.router.account(&system_account::name(options));
        for account in self.0 {
            account.install(hub, &domain);
        }
    }
}

/// Applies the accounts of a reloaded configuration. Clients of a removed account are disconnected.
pub fn update(
    before: &Options,
    after: &Options,
    accounts: Accounts,
    hub: &Arc<Hub>,
    engine: Option<&Engine>,
) {
    accounts.install(after, hub);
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
