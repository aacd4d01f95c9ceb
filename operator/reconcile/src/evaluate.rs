//! Takes one resource through the five reconciliation steps. Every driver uses this module.

use api::{FieldDiff, Kind, Reason, Resource, SyncStatus, UserStatus};

use crate::assets::{self, Session};
use crate::broker::{Broker, Caller};
use crate::dereference::{AccountPlace, DereferenceError, Place, dereference, inherit};
use crate::environment::Environment;
use crate::heir::Deletion;
use crate::identities::{Registry, accounts, deletion_login, mqtt, usage, users};
use crate::observe::{Listings, Observer};
use crate::owner::OwnerId;
use crate::plan::History;
use crate::policies::PolicySession;
use crate::replicas::Replicas;
use crate::report::{Outcome, Status};
use crate::set::Lookup;
use crate::status::{
    MqttUnavailable, Verdict, dead_letter_condition, mqtt_condition, pause, policy, replication,
    scheduling, sync_status,
};
use crate::validate::{Validated, ValidatedAccount, ValidatedAsset, ValidatedPolicy, validate};

/// The dependencies for evaluating a resource.
#[derive(Clone, Copy)]
pub(crate) struct Evaluator<'a> {
    pub(crate) lookup: &'a dyn Lookup,
    pub(crate) owner: &'a OwnerId,
    pub(crate) environment: &'a Environment,
    pub(crate) listings: &'a Listings,
    pub(crate) site: Site<'a>,
    /// Whether a User's grants are looked up on the brokers. If not, they keep their recorded subjects.
    pub(crate) resolves_grants: bool,
}

/// The servers that a resource is reconciled against.
#[derive(Clone, Copy)]
pub(crate) enum Site<'a> {
    /// The servers of a cluster whose accounts the operator signs.
    Cluster(Registry<'a>),
    /// External servers, accessed as one user.
    Servers {
        broker: &'a dyn Broker,
        caller: &'a Caller,
    },
}

/// The result of evaluating one resource.
struct Evaluation {
    verdict: Verdict,
    diff: Vec<FieldDiff>,
    status: Status,
    /// Whether MQTT is available. Set only for an Account whose cluster stores MQTT sessions.
    mqtt: Option<Result<(), MqttUnavailable>>,
    /// Which settings of a policy are not in effect.
    policy_error: Option<String>,
}

impl Evaluation {
    fn user((verdict, status): (Verdict, UserStatus)) -> Evaluation {
        Evaluation {
            verdict,
            diff: Vec::new(),
            status: Status::User(status),
            mqtt: None,
            policy_error: None,
        }
    }

    fn plain(kind: Kind, verdict: Verdict) -> Evaluation {
        Evaluation {
            verdict,
            diff: Vec::new(),
            status: Status::empty(kind),
            mqtt: None,
            policy_error: None,
        }
    }
}

/// Reconciles one resource. `before` is its previously reported status.
pub(crate) async fn reconcile(
    evaluator: Evaluator<'_>,
    resource: &Resource,
    before: Option<&SyncStatus>,
) -> Outcome {
    let evaluation = evaluator.resource(resource, before).await;
    outcome(resource, evaluation, before, evaluator.environment)
}

fn outcome(
    resource: &Resource,
    evaluation: Evaluation,
    before: Option<&SyncStatus>,
    environment: &Environment,
) -> Outcome {
    let mut status = evaluation.status;
    status.keep_known(resource);
    status.name_asset(resource);
    let seen = status.sync_mut().last_seen.take();
    let owned = status.sync_mut().owned_asset_created.take();
    *status.sync_mut() = sync_status(
        &evaluation.verdict,
        evaluation.diff,
        resource.metadata().generation,
        before,
        environment.now(),
    );
    if seen.is_some() {
        status.sync_mut().last_seen = seen;
    }
    if owned.is_some() {
        status.sync_mut().owned_asset_created = owned;
    }
    let generation = resource.metadata().generation;
    let mqtt = evaluation
        .mqtt
        .map(|mqtt| mqtt_condition(mqtt, generation, before, environment.now()));
    status.sync_mut().conditions.extend(mqtt);
    if let Status::Consumer(consumer) = &mut status
        && let Some(dead_letter) = &consumer.dead_letter
    {
        let error = dead_letter.error.clone();
        let condition = dead_letter_condition(error, generation, before, environment.now());
        consumer.sync.conditions.push(condition);
    }
    if let Status::Consumer(consumer) = &mut status {
        scheduling::report(consumer, before, environment.now());
        pause::report(consumer, before, environment.now());
    }
    if let Some(message) = evaluation.policy_error {
        policy::report(status.sync_mut(), message, before, environment.now());
    }
    replication::report(&mut status, before, environment.now());
    let outcome = Outcome {
        id: resource.id(),
        status,
        action: evaluation.verdict.action(),
        error: evaluation.verdict.error().map(str::to_owned),
        retry: matches!(
            evaluation.verdict,
            Verdict::Retrying { .. } | Verdict::Contested(_)
        ),
        is_gone: matches!(evaluation.verdict, Verdict::Gone(_) | Verdict::Skipped(_)),
    };
    log(&outcome);
    outcome
}

/// Why a resource cannot be reconciled against any servers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// The problem lasts until a user changes something.
    Stalled { reason: Reason, message: String },
    /// The problem is transient.
    Retrying { reason: Reason, message: String },
    /// A referenced resource has yet to be created.
    Waiting { reason: Reason, message: String },
    /// The cluster is hibernated.
    Hibernated { message: String },
    /// The resource is being deleted, and its account or asset is permanently unreachable for this reason.
    Gone(&'static str),
}

/// The outcome for a resource that an obstacle keeps from reaching its servers.
pub fn blocked_outcome(
    resource: &Resource,
    obstacle: Obstacle,
    environment: &Environment,
) -> Outcome {
    let verdict = match obstacle {
        Obstacle::Stalled { reason, message } => Verdict::Stalled { reason, message },
        Obstacle::Retrying { reason, message } => Verdict::Retrying { reason, message },
        Obstacle::Waiting { reason, message } => Verdict::Waiting { reason, message },
        Obstacle::Hibernated { message } => Verdict::Hibernated(message),
        Obstacle::Gone(cause) => Verdict::abandoned(resource, &cause),
    };
    let evaluation = Evaluation::plain(resource.kind(), verdict);
    outcome(resource, evaluation, resource.sync_status(), environment)
}

impl Evaluator<'_> {
    async fn resource(self, resource: &Resource, before: Option<&SyncStatus>) -> Evaluation {
        let kind = resource.kind();
        let inherited = inherit(self.lookup, resource);
        let resource = inherited.as_ref().unwrap_or(resource);
        let references = dereference(self.lookup, resource);
        // A deleted resource can no longer be corrected, so an invalid spec, or a missing or refused reference, must not block its deletion.
        let may_go = resource.is_deleted()
            && matches!(
                references,
                Ok(_) | Err(DereferenceError::NotFound(_) | DereferenceError::NotAllowed { .. })
            );
        let validated = match references {
            Ok(to) => {
                validate(resource, to).map_err(|error| Verdict::stalled(Reason::Invalid, &error))
            }
            Err(error @ DereferenceError::NotFound(_)) => {
                Err(Verdict::waiting(Reason::ReferenceNotUsable, &error))
            }
            Err(error) if resource.is_deleted() && !may_go => {
                let message = format!(
                    "{error}; or, to delete only this resource, set deletionPolicy: Retain"
                );
                Err(Verdict::stalled(Reason::ReferenceNotUsable, &message))
            }
            Err(error) => Err(Verdict::stalled(Reason::ReferenceNotUsable, &error)),
        };
        let listings = self.resolves_grants.then_some(self.listings);
        match (validated, self.site, resource) {
            (Ok(Validated::User(desired)), Site::Cluster(registry), Resource::User(user)) => {
                Evaluation::user(
                    users::reconcile(registry, listings, (&resource.id(), user), Ok(desired)).await,
                )
            }
            (Err(verdict), Site::Cluster(registry), Resource::User(user)) => Evaluation::user(
                users::reconcile(registry, listings, (&resource.id(), user), Err(verdict)).await,
            ),
            (Err(verdict), ..) if may_go => Evaluation::plain(
                kind,
                Verdict::abandoned(resource, &verdict.error().unwrap_or_default()),
            ),
            (Err(verdict), ..) => Evaluation::plain(kind, verdict),
            (Ok(Validated::Account(account)), Site::Cluster(registry), _) => {
                Self::account(registry, resource, &account).await
            }
            (Ok(Validated::Asset(asset)), ..) => self.asset(resource, asset, before).await,
            (Ok(Validated::Policy(policy)), Site::Cluster(registry), _) => {
                self.policy(registry, resource, &policy, before).await
            }
            (Ok(Validated::Account(_) | Validated::User(_) | Validated::Policy(_)), ..) => {
                let message = "Accounts, Users and Policies cannot be managed on external servers";
                Evaluation::plain(kind, Verdict::stalled(Reason::NotServed, &message))
            }
        }
    }

    async fn account(
        registry: Registry<'_>,
        resource: &Resource,
        desired: &ValidatedAccount,
    ) -> Evaluation {
        if resource.is_deleted() {
            let verdict = accounts::delete(registry, desired, resource).await;
            return Evaluation::plain(Kind::Account, verdict);
        }
        let mut reconciled = accounts::reconcile(registry, desired).await;
        if let Resource::Account(account) = resource
            && matches!(reconciled.verdict, Verdict::Synced | Verdict::Changed(_))
        {
            let before = account.status.as_ref();
            let before = before.and_then(|status| status.usage.as_ref());
            reconciled.status.usage = usage::follow(registry, desired, before).await;
        }
        let mqtt = match reconciled.limits.zip(registry.resources.mqtt_replicas()) {
            Some((limits, replicas)) => {
                Some(mqtt::check(registry, desired, &limits, replicas).await)
            }
            None => None,
        };
        Evaluation {
            verdict: reconciled.verdict,
            diff: reconciled.diff,
            status: Status::Account(reconciled.status),
            mqtt,
            policy_error: None,
        }
    }

    /// The account's public key, and a caller that can log in to the account.
    async fn login(
        registry: Registry<'_>,
        resource: &Resource,
        account: &AccountPlace,
    ) -> Result<(String, Caller), Verdict> {
        if resource.is_deleted() {
            let login = deletion_login(registry, account)
                .await
                .map_err(|error| error.verdict())?;
            let cause = format!("the brokers have no JetStream account for {}", account.id);
            let login = login.ok_or_else(|| Verdict::abandoned(resource, &cause))?;
            return Ok((login.account, login.caller));
        }
        let key = accounts::key(registry, account)
            .await
            .map_err(|error| Verdict::of_keys(&error))?;
        let key = key.ok_or_else(|| {
            Verdict::retrying(
                Reason::AccountNotReady,
                &format!("{} has no key yet", account.id),
            )
        })?;
        Ok((key.public_key(), Caller::Account(Box::new(key))))
    }

    async fn policy(
        self,
        registry: Registry<'_>,
        resource: &Resource,
        desired: &ValidatedPolicy,
        before: Option<&SyncStatus>,
    ) -> Evaluation {
        if resource.is_deleted() && !resource.policies().deletes() {
            return Evaluation::plain(Kind::Policy, Verdict::Gone(None));
        }
        let caller = match Self::login(registry, resource, &desired.account).await {
            Ok((_, caller)) => caller,
            Err(verdict) => return Evaluation::plain(Kind::Policy, verdict),
        };
        let generation = resource.metadata().generation;
        let session = PolicySession {
            observer: Observer {
                broker: registry.broker,
                caller: &caller,
                domain: None,
                listings: self.listings,
                now: self.environment.now(),
            },
            owner: self.owner,
            lookup: self.lookup,
            resource,
            was_synced: generation.is_some()
                && before.is_some_and(|it| {
                    it.observed_generation == generation && it.is_true(api::status::SYNCED)
                }),
        };
        let (verdict, diff) = session.reconcile(desired).await;
        // The brokers apply a change after they respond to it, so only a later reconciliation can see the result.
        let policy_error = match verdict == Verdict::Synced {
            true => {
                let found = session.error_in_matches(&desired.policy).await;
                found.unwrap_or_else(|_| policy::reported(before))
            }
            false => None,
        };
        Evaluation {
            diff,
            policy_error,
            ..Evaluation::plain(Kind::Policy, verdict)
        }
    }

    async fn asset(
        self,
        resource: &Resource,
        desired: ValidatedAsset,
        before: Option<&SyncStatus>,
    ) -> Evaluation {
        let kind = desired.id.kind;
        if resource.is_deleted() && !desired.policies.deletes() {
            return Evaluation::plain(kind, Verdict::Gone(None));
        }
        let (account_key, signed);
        let (broker, caller, account) = match (self.site, &desired.place) {
            (Site::Cluster(registry), Place::Account(account)) => {
                (account_key, signed) = match Self::login(registry, resource, account).await {
                    Ok(login) => login,
                    Err(verdict) => return Evaluation::plain(kind, verdict),
                };
                (registry.broker, &signed, Some((registry, &*account_key)))
            }
            (Site::Servers { broker, caller }, Place::Connection) => (broker, caller, None),
            (Site::Cluster(_), Place::Connection) => {
                let message = "connection is supported only on Kubernetes; use accountRef instead";
                return Evaluation::plain(kind, Verdict::stalled(Reason::NotServed, &message));
            }
            (Site::Servers { .. }, Place::Account(account)) => {
                let message = format!("{} is not hosted on these external servers", account.id);
                return Evaluation::plain(kind, Verdict::stalled(Reason::NotServed, &message));
            }
        };
        let domain = desired.domain.clone();
        let seen = before.and_then(|before| before.last_seen.as_ref());
        let history = History::of(resource, &desired, seen);
        let session = Session {
            observer: Observer {
                broker,
                caller,
                domain: domain.as_deref(),
                listings: self.listings,
                now: self.environment.now(),
            },
            mark: &self.owner.mark(&desired.id),
            owner: self.owner,
            lookup: self.lookup,
            history: &history,
            owned_asset_created: before.and_then(|it| it.owned_asset_created.as_deref()),
            replicas: Replicas::of(self.lookup, resource, &desired),
            former_stream: match resource {
                Resource::Consumer(it) => it.status.as_ref().and_then(|it| it.stream.as_deref()),
                _ => None,
            },
            created: resource
                .metadata()
                .creation_timestamp
                .as_ref()
                .map(|time| time.0),
        };
        let reconciled = if resource.is_deleted() {
            let deletion = Deletion {
                lookup: self.lookup,
                resource,
                asset: &desired,
                account,
                now: self.environment.now(),
            };
            assets::delete(session, &deletion).await
        } else {
            assets::reconcile(session, desired).await
        };
        Evaluation {
            verdict: reconciled.verdict,
            diff: reconciled.diff,
            status: reconciled.status,
            mqtt: None,
            policy_error: reconciled.policy_error,
        }
    }
}

fn log(outcome: &Outcome) {
    let resource = &outcome.id;
    match (&outcome.action, &outcome.error) {
        (_, Some(error)) if outcome.retry => tracing::debug!(%resource, error, "not synced yet"),
        (_, Some(error)) => tracing::warn!(%resource, error, "not synced"),
        (Some(action), None) => tracing::info!(%resource, ?action, "synced"),
        (None, None) => tracing::trace!(%resource, "synced"),
    }
}
