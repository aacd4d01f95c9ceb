//! Applies the limits, imports, exports and mappings of account JWTs, at start-up and whenever a JWT changes.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use arc_swap::ArcSwap;
use engine::Running;
use identity::jwt::AccountClaims;
use monitor::{Installed, Sources};
use parking_lot::Mutex;
use resolver::Resolver;
use settings::Options;
use sockets::Hub;
use wire::CloseReason;

use crate::account_settings::AccountSettings;
use crate::domain::Domain;
use crate::limits::quota_of_claims;
use crate::system_account;

/// Keeps the hub and JetStream in step with the account JWTs.
pub struct Claims {
    hub: Weak<Hub>,
    jetstream: Running,
    domain: ArcSwap<Domain>,
    system_account: String,
    /// By account. An entry changes only after the change has been applied.
    installed: Arc<Mutex<HashMap<String, Installed>>>,
}

impl Claims {
    /// Applies the JWTs that the resolver already has, and every later change.
    pub fn watch(
        options: &Options,
        hub: &Arc<Hub>,
        jetstream: &Running,
        resolver: &Resolver,
    ) -> Arc<Claims> {
        let claims = Arc::new(Claims {
            hub: Arc::downgrade(hub),
            jetstream: jetstream.clone(),
            domain: ArcSwap::from_pointee(Domain::of(options)),
            system_account: system_account::name(options),
            installed: Arc::default(),
        });
        let watcher = claims.clone();
        resolver.on_change(Box::new(move |account, claims| match claims {
            Some(claims) => watcher.grant(account, claims),
            None => watcher.remove(account),
        }));
        claims
    }

    /// Lets monitoring report what has been applied to each account.
    pub fn expose_to(&self, sources: &Sources) {
        let installed = self.installed.clone();
        sources.show_installed(move |account| installed.lock().get(account).copied());
    }

    /// Applies all JWTs again after JetStream was turned on or off.
    pub fn reapply(&self, options: &Options, resolver: &Resolver) {
        self.domain.store(Arc::new(Domain::of(options)));
        resolver.notify_all();
    }

    fn grant(&self, account: &str, claims: &AccountClaims) {
        let Some(hub) = self.hub.upgrade() else {
            return;
        };
        let settings = AccountSettings::claimed(claims);
        let domain = self.domain.load();
        let imports = domain.answered_elsewhere(account, &settings.sharing);
        settings.install(&hub, &domain);
        if let Some(engine) = self.jetstream.get()
            && account != self.system_account
        {
            match quota_of_claims(claims) {
                Some(quota) => engine.enable_account(account, quota),
                None => engine.disable_account(account, imports),
            }
        }
        // Users may have been revoked, and permissions or limits changed.
        hub.reauthenticate(account);
        let installed = Installed {
            issued_at_s: claims.issued_at_s,
            is_deleted: false,
        };
        self.installed.lock().insert(account.to_owned(), installed);
    }

    fn remove(&self, account: &str) {
        let Some(hub) = self.hub.upgrade() else {
            return;
        };
        if let Some(engine) = self.jetstream.get() {
            engine.remove_account(account);
        }
        hub.remove_account(account, CloseReason::AuthenticationExpired);
        // For logins in progress.
        hub.reauthenticate(account);
        if let Some(installed) = self.installed.lock().get_mut(account) {
            installed.is_deleted = true;
        }
    }
}

#[cfg(test)]
mod tests {
    use identity::authenticator::{Authenticator, Rules};
    use identity::jwt::{JetStreamLimits, OperatorClaims, OperatorLimits};
    use identity::nkey::{KeyPair, Kind};

    use super::*;
    use crate::switch::Switch;

    #[tokio::test(flavor = "multi_thread")]
    async fn accounts_have_the_jetstream_of_their_tokens_whenever_it_is_on() {
        let dir = tempfile::tempdir().unwrap();
        let operator = KeyPair::from_entropy(Kind::Operator, [1; 32]);
        let account = |number| KeyPair::from_entropy(Kind::Account, [number; 32]).public_key();
        let mut options = Options {
            resolver: Some(settings::options::Resolver::Memory),
            system_account: Some(account(99)),
            trusted_keys: vec![operator.public_key()],
            ..Options::default()
        };
        options.jetstream.store_dir = Some(dir.path().to_owned());
        let mut claims = AccountClaims::new(&account(2));
        claims.body.limits = OperatorLimits::unlimited();
        claims.body.limits.jetstream = JetStreamLimits::unlimited();
        let rules = Rules {
            operators: vec![OperatorClaims::new(&operator.public_key())],
            ..Rules::default()
        };
        let rules = Authenticator::new(rules);
        let jwt = claims.encode(&operator, pki::now_s()).unwrap();
        options.resolver_preload.insert(account(2), jwt);
        let jwts = resolver::Snapshot::compile(&options, &rules, None).unwrap();
        let resolver = Resolver::new(Arc::new(ArcSwap::from_pointee(rules)), jwts);
        let hub = Hub::new(sockets::Options::default(), Arc::new(sockets::AllowAll));
        let switch = Switch::new(&hub, Running::default());
        let claims = Claims::watch(&options, &hub, switch.running(), &resolver);
        options.jetstream.enabled = true;
        for _ in 0..2 {
            switch.turn_on(&options).await.unwrap();
            claims.reapply(&options, &resolver);
            let engine = switch.running().get().unwrap();
            assert_eq!(engine.accounts().account_names(), [account(2)]);
            drop(engine);
            switch.turn_off().await;
        }
    }
}
