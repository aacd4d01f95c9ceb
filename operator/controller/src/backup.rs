//! Backups, ScheduledBackups and Restores.
//!
//! The operator never connects to a repository. It writes a `plan` with short-lived credentials into Secrets, and
//! starts a `job` in the resource's namespace, whose `worker` does the work and reports in its termination message. So
//! a tenant gets neither the operator's network position nor its cloud identity.
//!
//! `taking`, `restoring` and `schedule` are the three controllers. `target` finds accounts and credentials, `coverage`
//! decides which of them a backup holds, and `tenants` which come back. `keys` turns Secrets into a bundle and back,
//! `key_updates` saves that between backups, and `run` is the status that Backups and Restores share.

mod approval;
mod coverage;
mod job;
mod key_updates;
mod keys;
mod ledgers;
mod passphrase;
mod plan;
mod restoring;
mod run;
mod schedule;
mod taking;
mod target;
mod tenants;
pub mod worker;

use std::fmt::Debug;
use std::sync::Arc;

use api::{Backup, Restore, ScheduledBackup};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::Secret;
use kube::Resource;
use kube::core::{DeserializeGuard, NamespaceResourceScope, PartialObjectMeta};
use kube::runtime::{Controller, watcher};
use serde::de::DeserializeOwned;

use crate::context::{Context, MANAGER, Scope};
use crate::drive::{Driven, by_namespace, drive};
use crate::owners;
use crate::secrets::MANAGED_BY;
use crate::stop::Stop;
use crate::unparsable;
use crate::workers::Action;

pub fn controllers(context: &Arc<Context>, stop: &Stop) -> Vec<BoxFuture<'static, ()>> {
    let mut all = Vec::new();
    for scope in context.scopes() {
        let schedules = controller::<ScheduledBackup, Backup>(&scope);
        all.push(
            schedule::export_metrics(schedules.store(), Arc::clone(context), stop.clone()).boxed(),
        );
        all.push(start(schedules, context, stop, schedule::reconcile));
        let backups = controller::<Backup, Job>(&scope);
        let known = backups.store();
        let secrets = scope.api::<PartialObjectMeta<Secret>>();
        all.push(start(
            backups.watches(secrets, ours(), move |secret| {
                key_updates::affected(&known.state(), &secret)
            }),
            context,
            stop,
            taking::reconcile,
        ));
        all.push(start(
            controller::<Restore, Job>(&scope),
            context,
            stop,
            restoring::reconcile,
        ));
    }
    all
}

/// A namespaced kind that can be watched.
trait Kind:
    Resource<DynamicType = (), Scope = NamespaceResourceScope>
    + Clone
    + DeserializeOwned
    + Debug
    + Send
    + Sync
    + 'static
{
}

impl<K> Kind for K where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope>
        + Clone
        + DeserializeOwned
        + Debug
        + Send
        + Sync
        + 'static
{
}

fn ours() -> watcher::Config {
    watcher::Config::default().labels(&format!("{MANAGED_BY}={MANAGER}"))
}

fn controller<K: Kind, Child: Kind>(scope: &Scope) -> Controller<DeserializeGuard<K>> {
    Controller::new(scope.api(), watcher::Config::default()).watches(
        scope.api::<PartialObjectMeta<Child>>(),
        ours(),
        |child| owners::of(&child),
    )
}

fn start<K: Kind + Driven, F: Future<Output = kube::Result<Action>> + Send + 'static>(
    controller: Controller<DeserializeGuard<K>>,
    context: &Arc<Context>,
    stop: &Stop,
    reconcile: fn(K, Arc<Context>) -> F,
) -> BoxFuture<'static, ()> {
    let guarded = move |object: Arc<DeserializeGuard<K>>, context: Arc<Context>| async move {
        match &object.0 {
            Ok(object) if object.meta().deletion_timestamp.is_some() => {}
            Ok(object) => return reconcile(object.clone(), context).await,
            // These kinds have no finalizer.
            Err(invalid) => unparsable::report::<K>(&context, invalid, "").await?,
        }
        Ok(Action::await_change())
    };
    drive(
        controller,
        Arc::clone(context),
        stop.clone(),
        by_namespace,
        guarded,
    )
    .boxed()
}
