//! Reconciles the resources of one broker cluster: one at a time, or all of them in one pass.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use api::{Account, Kind, Resource, ResourceId, SyncStatus, UnmanagedList};
use parking_lot::Mutex;

use crate::bootstrap::{Roots, RootsError};
use crate::broker::{Broker, Caller};
use crate::dereference::AccountPlace;
use crate::environment::Environment;
use crate::evaluate::{self, Evaluator, Site};
use crate::identities::{AccountTagCache, Ledgers, Registry, accounts, enforce, users};
use crate::keys::KeyStore;
use crate::observe::{Listings, Observer};
use crate::owner::OwnerId;
use crate::report::{Outcome, Report, Status};
use crate::set::{Lookup, ResourceSet};
use crate::unmanaged::{self, Survey};

/// Brings a broker cluster to the state that resources describe.
pub struct Reconciler {
    broker: Arc<dyn Broker>,
    store: Arc<dyn KeyStore>,
    environment: Environment,
    roots: Roots,
    owner: OwnerId,
    ledgers: Arc<Ledgers>,
    account_tags: AccountTagCache,
    listings: Listings,
    /// The statuses from the previous pass, which preserve the transition times of conditions.
    reported: Mutex<BTreeMap<ResourceId, SyncStatus>>,
}

/// Reconciles resources against the external servers that they name in `connection`.
pub struct External {
    broker: Arc<dyn Broker>,
    caller: Caller,
    environment: Environment,
    owner: OwnerId,
    listings: Listings,
}

impl Reconciler {
    /// `roots` are the keys that the servers trust. `owner` distinguishes this installation from others that
    /// use the same servers.
    pub fn new(
        broker: Arc<dyn Broker>,
        store: Arc<dyn KeyStore>,
        environment: Environment,
        roots: Roots,
        owner: OwnerId,
    ) -> Reconciler {
        Reconciler {
            broker,
            store,
            environment,
            roots,
            owner,
            ledgers: Arc::default(),
            account_tags: AccountTagCache::default(),
            listings: Listings::new(Duration::ZERO),
            reported: Mutex::new(BTreeMap::new()),
        }
    }

    /// Compares streams with a cached listing of at most this age, instead of requesting each one.
    /// A stream that differs from its spec is requested again before it is changed.
    pub fn with_lists(self, age_max: Duration) -> Reconciler {
        Reconciler {
            listings: Listings::new(age_max),
            ..self
        }
    }

    /// Shares locks and cached ledgers with other reconcilers of the same cluster.
    pub fn with_ledgers(self, ledgers: Arc<Ledgers>) -> Reconciler {
        Reconciler { ledgers, ..self }
    }

    /// Records credentials from a release that kept no ledger, so that they are revoked even if their User was removed or moved
    /// since. Only for key stores that tenants cannot write to.
    ///
    /// # Errors
    /// If the key store fails.
    pub async fn adopt(&self, users: &[ResourceId]) -> Result<(), RootsError> {
        let none = ResourceSet::default();
        for user in users {
            users::adopt(self.registry(&*self.store, &none), user).await?;
        }
        Ok(())
    }

    /// Withdraws the credentials, imports and quota that no resource justifies any more, in all accounts on the brokers.
    /// Returns a message for each restriction that could not be delivered.
    ///
    /// # Errors
    /// If the accounts could not be checked, and no revocation is known to be pending.
    pub async fn enforce(&self, lookup: &dyn Lookup) -> Result<Vec<String>, String> {
        let swept = enforce::sweep(self.registry(&*self.store, lookup)).await;
        swept.map_err(|error| error.to_string())
    }

    /// The streams and consumers of an Account that have no resource.
    ///
    /// # Errors
    /// If they cannot be listed.
    pub async fn unmanaged_assets(
        &self,
        lookup: &dyn Lookup,
        account: &Account,
    ) -> Result<Option<UnmanagedList>, String> {
        let caller = self
            .caller(account)
            .await
            .map_err(|error| error.to_string())?;
        let Some(caller) = caller.filter(|_| unmanaged::has_jetstream(account)) else {
            return Ok(None);
        };
        let observer = Observer {
            broker: &*self.broker,
            caller: &caller,
            domain: None,
            listings: &self.listings,
            now: self.environment.now(),
        };
        let survey = Survey {
            observer,
            owner: &self.owner,
            lookup,
        };
        survey
            .of_account(&AccountPlace::of(account).id)
            .await
            .map_err(|error| error.to_string())
    }

    /// The accounts whose Account is gone. `cluster` is the namespace and name of their Cluster.
    ///
    /// # Errors
    /// If they cannot be listed.
    pub async fn unmanaged_accounts(
        &self,
        lookup: &dyn Lookup,
        cluster: (&str, &str),
    ) -> Result<Option<UnmanagedList>, String> {
        let found = self
            .registry(&*self.store, lookup)
            .without_resource()
            .await
            .map_err(|error| error.to_string())?;
        let listed = found
            .iter()
            .map(|(key, former)| unmanaged::account(key, former, cluster));
        Ok(UnmanagedList::new(listed.collect()))
    }

    /// Reconciles all resources once. A second pass changes nothing, unless the servers were changed in between.
    ///
    /// Resources must have passed the validation rules of their kinds.
    /// Those with a deletion timestamp are cleaned up, and their outcome reports when that is complete.
    pub async fn reconcile(&self, set: &ResourceSet) -> Report {
        let mut report = Report::default();
        // Deleted assets go first and deleted Users and Accounts last, so that nothing is removed before its dependents.
        let (deleted, desired): (Vec<&Resource>, Vec<&Resource>) =
            set.iter().partition(|resource| resource.is_deleted());
        let is_asset = |resource: &&&Resource| resource.kind() > Kind::User;
        let mut first = Vec::from_iter(deleted.iter().rev().filter(is_asset));
        // A Policy may forbid the deletion of the assets that go with it.
        first.sort_by_key(|resource| resource.kind() != Kind::Policy);
        let last = deleted.iter().rev().filter(|resource| !is_asset(resource));
        for resource in first.into_iter().chain(&desired).chain(last) {
            let evaluator = Evaluator {
                resolves_grants: false,
                ..self.evaluator(&*self.store, set)
            };
            let before = self.before(resource);
            let mut outcome = evaluate::reconcile(evaluator, resource, before.as_ref()).await;
            outcome.retry &= !has_failed_stream(&report, resource);
            report.outcomes.push(outcome);
        }
        // Grants are looked up last, when their streams and consumers are up to date and every withdrawal has been sent.
        for outcome in &mut report.outcomes {
            if let Some(resource @ Resource::User(user)) = set.get(&outcome.id)
                && user.spec.grants.is_some()
                && !resource.is_deleted()
            {
                let earlier_action = outcome.action;
                *outcome = self.reconcile_one(set, resource).await;
                outcome.action = earlier_action.or(outcome.action);
            }
        }
        let enforced = self.enforce(&after(set, &report)).await;
        report.unenforced = enforced.unwrap_or_else(|error| vec![error]);
        self.remember(&report);
        report
    }

    /// Reconciles one resource. `lookup` resolves its references.
    pub async fn reconcile_one(&self, lookup: &dyn Lookup, resource: &Resource) -> Outcome {
        self.reconcile_with(&*self.store, lookup, resource).await
    }

    /// Like [`Self::reconcile_one`] with another key store, for a User whose credentials are stored separately.
    pub async fn reconcile_with(
        &self,
        store: &dyn KeyStore,
        lookup: &dyn Lookup,
        resource: &Resource,
    ) -> Outcome {
        let evaluator = self.evaluator(store, lookup);
        let before = self.before(resource);
        evaluate::reconcile(evaluator, resource, before.as_ref()).await
    }

    pub fn environment(&self) -> &Environment {
        &self.environment
    }

    pub fn broker(&self) -> &dyn Broker {
        &*self.broker
    }

    /// The operator's own user in an account. `None` until the account has a key.
    pub(crate) async fn caller(&self, account: &Account) -> Result<Option<Caller>, RootsError> {
        let (none, place) = (ResourceSet::default(), AccountPlace::of(account));
        let key = accounts::key(self.registry(&*self.store, &none), &place).await?;
        Ok(key.map(|key| Caller::Account(Box::new(key))))
    }

    fn evaluator<'a>(&'a self, store: &'a dyn KeyStore, lookup: &'a dyn Lookup) -> Evaluator<'a> {
        Evaluator {
            lookup,
            owner: &self.owner,
            environment: &self.environment,
            listings: &self.listings,
            site: Site::Cluster(self.registry(store, lookup)),
            resolves_grants: true,
        }
    }

    fn registry<'a>(&'a self, store: &'a dyn KeyStore, resources: &'a dyn Lookup) -> Registry<'a> {
        Registry {
            broker: &*self.broker,
            store,
            environment: &self.environment,
            roots: &self.roots,
            ledgers: &self.ledgers,
            resources,
            owner: &self.owner,
            account_tags: &self.account_tags,
        }
    }

    fn remember(&self, report: &Report) {
        let known = report.outcomes.iter().filter(|outcome| !outcome.is_gone);
        let known = known.map(|outcome| (outcome.id.clone(), outcome.sync().clone()));
        *self.reported.lock() = known.collect();
    }

    fn before(&self, resource: &Resource) -> Option<SyncStatus> {
        let reported = resource.sync_status().cloned();
        reported.or_else(|| self.reported.lock().get(&resource.id()).cloned())
    }
}

/// The resources that remain after a pass. Accounts include their new status.
fn after(set: &ResourceSet, report: &Report) -> ResourceSet {
    let remaining = report.outcomes.iter().filter(|outcome| !outcome.is_gone);
    let remaining = remaining.filter_map(|outcome| {
        let mut resource = set.find(&outcome.id)?;
        if let (Resource::Account(account), Status::Account(status)) =
            (&mut resource, &outcome.status)
        {
            account.status = Some(status.clone());
        }
        Some(resource)
    });
    remaining.collect()
}

/// Whether a Consumer's Stream has failed permanently, so that retrying the Consumer cannot help.
fn has_failed_stream(report: &Report, resource: &Resource) -> bool {
    let Resource::Consumer(consumer) = resource else {
        return false;
    };
    let stream = consumer.spec.stream_ref.as_ref().and_then(|reference| {
        report.get(&ResourceId {
            kind: Kind::Stream,
            namespace: resource.id().namespace,
            name: reference.name.clone(),
        })
    });
    stream.is_some_and(|stream| !stream.is_synced() && !stream.retry)
}

impl External {
    /// `lists_age_max` as in [`Reconciler::with_lists`].
    pub fn new(
        broker: Arc<dyn Broker>,
        caller: Caller,
        environment: Environment,
        owner: OwnerId,
        lists_age_max: Duration,
    ) -> External {
        External {
            broker,
            caller,
            environment,
            owner,
            listings: Listings::new(lists_age_max),
        }
    }

    /// Reconciles one resource. `lookup` resolves its references.
    pub async fn reconcile_one(&self, lookup: &dyn Lookup, resource: &Resource) -> Outcome {
        let evaluator = Evaluator {
            lookup,
            owner: &self.owner,
            environment: &self.environment,
            listings: &self.listings,
            site: Site::Servers {
                broker: &*self.broker,
                caller: &self.caller,
            },
            resolves_grants: false,
        };
        evaluate::reconcile(evaluator, resource, resource.sync_status()).await
    }
}
