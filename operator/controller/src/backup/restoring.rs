//! The controller of Restores: first the keys, if they are wanted, then the streams.

use std::sync::Arc;

use api::backup::{Phase, RESTORED_ANNOTATION, RunStatus};
use api::{APPROVE_ANNOTATION, Restore};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use kube::ResourceExt as _;
use kube::api::{Patch, PatchParams};
use kube::runtime::controller::Action;
use serde_json::json;

use super::job::{self, Files, Stage};
use super::keys;
use super::plan::{self, Plan, Work};
use super::run::{self, Halt};
use super::target::{Target, clusters};
use crate::context::Context;
use crate::topology::clusters::ClusterView;

pub async fn reconcile(restore: Restore, context: Arc<Context>) -> kube::Result<Action> {
    let mut status = restore.status.clone().unwrap_or_default();
    if status.phase.is_final() {
        job::delete_plans(&context, &restore).await?;
        return Ok(Action::await_change());
    }
    let outcome = advance(&restore, &context, &mut status).await;
    run::conclude(&context, &restore, restore.status.as_ref(), status, outcome).await
}

async fn advance(
    restore: &Restore,
    context: &Context,
    status: &mut RunStatus,
) -> Result<String, Halt> {
    if restore.spec.job.passphrase_secret_ref.is_some() && status.keys_restored != Some(true) {
        restore_keys(restore, context, status).await?;
        status.keys_restored = Some(true);
    }
    restore_streams(restore, context, status).await?;
    release_cluster(restore, context).await?;
    Ok(format!(
        "backup {} is restored",
        status.backup_id.as_deref().unwrap_or_default()
    ))
}

fn is_approved(restore: &Restore, value: &str) -> bool {
    let given = restore.annotations().get(APPROVE_ANNOTATION);
    given.is_some_and(|given| given.split(',').any(|one| one.trim() == value))
}

/// The spec with the backup that an earlier Job has chosen, since "the latest" may be another one by now.
fn pinned(restore: &Restore, status: &RunStatus) -> Box<api::backup::RestoreSpec> {
    let mut spec = Box::new(restore.spec.clone());
    spec.backup_id = status.backup_id.clone().or(spec.backup_id);
    spec
}

async fn restore_keys(
    restore: &Restore,
    context: &Context,
    status: &mut RunStatus,
) -> Result<(), Halt> {
    let settings = &restore.spec.job;
    let stage = Stage::new(context, restore, settings, "keys");
    status.job = Some(stage.name.clone());
    let Some(report) = stage.outcome().await? else {
        let plan = Plan {
            repository: settings.repository.clone(),
            server: String::new(),
            accounts: Vec::new(),
            work: Work::FetchKeys(pinned(restore, status)),
        };
        let transport = STANDARD.encode(rand::random::<[u8; 32]>());
        return Err(stage
            .start(&plan, Files::from([(plan::TRANSPORT_FILE, transport)]))
            .await);
    };
    run::record(status, &report);
    let (log, transport) = (stage.log().await?, stage.file(plan::TRANSPORT_FILE).await?);
    let decrypt = move || {
        let text: String = log
            .lines()
            .filter_map(|line| line.strip_prefix(plan::KEYS_LINE))
            .collect();
        backups::keys::open(&STANDARD.decode(text).ok()?, &transport?).ok()
    };
    let bundle = tokio::task::spawn_blocking(decrypt).await.ok().flatten();
    let unreadable = || {
        Halt::failed(
            "KeysNotUsable",
            format!("cannot read the keys from the log of Job {}", stage.name),
        )
    };
    let namespace = restore.namespace().unwrap_or_default();
    let approves = |value: &str| is_approved(restore, value);
    keys::restore(
        context,
        &namespace,
        settings,
        &bundle.ok_or_else(unreadable)?,
        approves,
    )
    .await
}

async fn restore_streams(
    restore: &Restore,
    context: &Context,
    status: &mut RunStatus,
) -> Result<(), Halt> {
    let settings = &restore.spec.job;
    let approval = status.approval.clone();
    if approval
        .as_ref()
        .is_some_and(|value| !is_approved(restore, value))
    {
        let message = status
            .conditions
            .first()
            .map(|condition| condition.message.clone());
        return Err(Halt::At(
            Phase::AwaitingApproval,
            "ApprovalRequired",
            message.unwrap_or_default(),
        ));
    }
    let stage = Stage::new(
        context,
        restore,
        settings,
        approval.as_deref().unwrap_or("streams"),
    );
    status.job = Some(stage.name.clone());
    let Some(report) = stage.outcome().await? else {
        let namespace = restore.namespace().unwrap_or_default();
        let target = Target::find(context, &namespace, settings).await?;
        await_brokers(context, &target).await?;
        let work = Work::Restore {
            spec: pinned(restore, status),
            run_id: restore.uid().unwrap_or_default(),
            approval,
            namespace,
            installation: context.installation_id().await?,
        };
        let (plan, files) = target.plan(context, settings, work).await?;
        return Err(stage.start(&plan, files).await);
    };
    run::record(status, &report);
    let Some(needed) = report.approval else {
        return Ok(());
    };
    let message = format!(
        "nothing is restored yet: to delete and replace the streams in its way, annotate this Restore with {APPROVE_ANNOTATION}={needed}; \
         it found {}",
        report.note
    );
    status.approval = Some(needed);
    Err(Halt::At(
        Phase::AwaitingApproval,
        "ApprovalRequired",
        message,
    ))
}

async fn await_brokers(context: &Context, target: &Target) -> Result<(), Halt> {
    let cluster = &target.cluster;
    let object = clusters(context, &cluster.namespace)
        .get(&cluster.name)
        .await?;
    let mut conditions = object.data["status"]["conditions"]
        .as_array()
        .into_iter()
        .flatten();
    // A new Cluster may answer before it has enough brokers for the streams' replicas.
    if cluster.awaited_restore.is_some()
        && !conditions.any(|found| found["type"] == api::status::READY && found["status"] == "True")
    {
        return Err(Halt::pending(
            "ClusterNotReady",
            format!("waiting for Cluster {} to be ready", cluster.id()),
        ));
    }
    match target
        .accounts
        .iter()
        .find(|account| account.public_key().is_none())
    {
        Some(account) => {
            let message = format!(
                "Account {} has not been created on the brokers yet",
                account.name_any()
            );
            Err(Halt::pending("AccountNotReady", message))
        }
        None => Ok(()),
    }
}

/// Lets the Streams of a Cluster that was bootstrapped from this Restore be reconciled.
async fn release_cluster(restore: &Restore, context: &Context) -> kube::Result<()> {
    let Some(points) = &restore.spec.job.cluster_ref else {
        return Ok(());
    };
    let clusters = clusters(context, &restore.namespace().unwrap_or_default());
    let cluster = clusters.get_opt(&points.name).await?;
    if cluster
        .is_some_and(|cluster| ClusterView::of(&cluster).awaited_restore == restore.metadata.name)
    {
        let patch = json!({"metadata": {"annotations": {RESTORED_ANNOTATION: restore.name_any()}}});
        clusters
            .patch(&points.name, &PatchParams::default(), &Patch::Merge(patch))
            .await?;
    }
    Ok(())
}
