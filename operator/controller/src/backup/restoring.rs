//! The controller of Restores. It restores the keys first, if the spec requests them, and then the streams.

use std::sync::Arc;

use api::backup::{JobSettings, Phase, RESTORED_ANNOTATION, RunStatus};
use api::{APPROVE_ANNOTATION, Reason, Restore};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use kube::ResourceExt as _;
use kube::api::{Patch, PatchParams};
use serde_json::json;

use super::job::{self, Files, Stage};
use super::plan::{self, Plan, Report, Work};
use super::run::{self, Halt};
use super::target::{Target, clusters, not_found};
use super::{keys, passphrase};
use crate::context::Context;
use crate::topology::clusters::ClusterView;
use crate::workers::Action;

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
    if restore.spec.restores_keys() && status.keys_restored != Some(true) {
        restore_keys(restore, context, status).await?;
        status.keys_restored = Some(true);
    }
    let note = restore_streams(restore, context, status).await?;
    release_cluster(restore, context).await?;
    let id = status.backup_id.as_deref().unwrap_or_default();
    Ok(format!("backup {id} is restored{note}"))
}

fn is_approved(restore: &Restore, value: &str) -> bool {
    let given = restore.annotations().get(APPROVE_ANNOTATION);
    given.is_some_and(|given| given.split([',', ' ']).any(|one| one.trim() == value))
}

/// The spec, pinned to the backup that an earlier Job chose, because the latest backup may be a different one by now.
fn pinned(restore: &Restore, status: &RunStatus) -> Box<api::backup::RestoreSpec> {
    let mut spec = Box::new(restore.spec.clone());
    spec.backup_id = status.backup_id.clone().or(spec.backup_id);
    if spec.job.cluster_ref.is_some() {
        let namespaces = namespaces(restore).into_iter();
        let is_other = |name: &String| Some(name) != restore.metadata.namespace.as_ref();
        let relative = namespaces.map(|name| Some(name).filter(is_other).unwrap_or_default());
        spec.namespaces = relative.collect();
    }
    spec
}

fn namespaces(restore: &Restore) -> Vec<String> {
    match restore.spec.namespaces.is_empty() {
        true => restore.namespace().into_iter().collect(),
        false => restore.spec.namespaces.clone(),
    }
}

async fn find_target(restore: &Restore, context: &Context) -> Result<Target, Halt> {
    let own = restore.namespace().unwrap_or_default();
    let mut target = Target::find(context, &own, &restore.spec.job).await?;
    let desired = &restore.spec.namespaces;
    if desired.is_empty() || restore.spec.job.cluster_ref.is_none() {
        return Ok(target);
    }
    let tenants = target.tenants(context).await?;
    let accounts = &mut target.accounts;
    accounts.extend(tenants);
    accounts.retain(|account| desired.contains(&account.namespace().unwrap_or_default()));
    let is_empty = |name: &&String| {
        accounts
            .iter()
            .all(|it| it.namespace().as_ref() != Some(name))
    };
    match desired.iter().find(is_empty) {
        Some(name) => Err(not_found(format!(
            "an Account of namespace {name} on this Cluster"
        ))),
        None => Ok(target),
    }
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
            without_jetstream: Vec::new(),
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
            Reason::KeysNotUsable,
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

/// Restores the streams. Returns the remarks to append to the final status message.
async fn restore_streams(
    restore: &Restore,
    context: &Context,
    status: &mut RunStatus,
) -> Result<String, Halt> {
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
            Reason::ApprovalRequired,
            message.unwrap_or_default(),
        ));
    }
    let settings = &JobSettings {
        passphrase_secret_ref: passphrase::find(context, restore).await?,
        ..restore.spec.job.clone()
    };
    let stage = Stage::new(
        context,
        restore,
        settings,
        approval.as_deref().unwrap_or("streams"),
    );
    status.job = Some(stage.name.clone());
    let outcome = stage.outcome().await;
    let failures = stage.failures().await?;
    record_failures(status, &failures);
    let outcome = outcome.map_err(|halt| match halt {
        Halt::At(phase, reason, message) => {
            Halt::At(phase, reason, with_first_error(message, &failures))
        }
        halt => halt,
    });
    let Some(report) = outcome? else {
        let namespace = restore.namespace().unwrap_or_default();
        let target = find_target(restore, context).await?;
        await_brokers(context, &target).await?;
        let work = Work::Restore {
            spec: pinned(restore, status),
            is_backup_named: restore.spec.backup_id.is_some(),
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
        return Ok(report.note);
    };
    let message = format!(
        "to go on, annotate this Restore with {APPROVE_ANNOTATION}={needed}; the log of Job {} has the whole plan. {}",
        stage.name, report.note
    );
    status.approval = Some(needed);
    Err(Halt::At(
        Phase::AwaitingApproval,
        Reason::ApprovalRequired,
        with_first_error(message, &failures),
    ))
}

/// Records failed attempts, because they may have replaced streams. Attempts that failed before planning have nothing to record.
fn record_failures(status: &mut RunStatus, failures: &[Report]) {
    for report in failures.iter().filter(|it| it.streams.is_some()) {
        run::record(status, report);
    }
}

/// Appends the first attempt's error, because later attempts often fail only on the state that it left behind.
fn with_first_error(message: String, failures: &[Report]) -> String {
    match failures.first().and_then(|report| report.error.as_ref()) {
        Some(error) if !message.contains(error) => {
            format!("{message}. An earlier attempt failed: {error}")
        }
        _ => message,
    }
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
    // A new Cluster may respond before it has enough brokers for the streams' replicas.
    if cluster.awaited_restore.is_some()
        && !conditions.any(|found| found["type"] == api::status::READY && found["status"] == "True")
    {
        return Err(Halt::pending(
            Reason::ClusterNotReady,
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
            Err(Halt::pending(Reason::AccountNotReady, message))
        }
        None => Ok(()),
    }
}

/// Marks a Cluster that was bootstrapped from this Restore as restored, so that its Streams are reconciled.
async fn release_cluster(restore: &Restore, context: &Context) -> kube::Result<()> {
    let Some(reference) = &restore.spec.job.cluster_ref else {
        return Ok(());
    };
    let clusters = clusters(context, &restore.namespace().unwrap_or_default());
    let cluster = clusters.get_opt(&reference.name).await?;
    if cluster
        .is_some_and(|cluster| ClusterView::of(&cluster).awaited_restore == restore.metadata.name)
    {
        let patch = json!({"metadata": {"annotations": {RESTORED_ANNOTATION: restore.name_any()}}});
        clusters
            .patch(
                &reference.name,
                &PatchParams::default(),
                &Patch::Merge(patch),
            )
            .await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn restore(namespaces: &[&str], phase: &str) -> Restore {
        serde_json::from_value(json!({
            "metadata": {"name": "r", "namespace": "own"},
            "spec": {"clusterRef": {"name": "main"}, "repository": {}, "namespaces": namespaces},
            "status": {"phase": phase},
        }))
        .unwrap()
    }

    #[test]
    fn a_failed_restore_reports_what_all_its_attempts_did() {
        let failures: Vec<Report> = serde_json::from_value(json!([
            {"error": "disk full", "streams": 1, "safety_backup_id": "first"},
            {"error": "timeout", "streams": 2, "safety_backup_id": "second"},
            {"error": "no repository"},
        ]))
        .unwrap();
        let mut status = RunStatus::default();
        record_failures(&mut status, &failures);
        assert_eq!(status.streams, Some(2));
        assert_eq!(status.safety_backup_id.as_deref(), Some("first"));
        let message = |last: &str| with_first_error(last.to_owned(), &failures);
        assert!(message("no repository").ends_with("failed: disk full"));
        assert_eq!(message("disk full"), "disk full");
    }

    #[test]
    fn tenants_are_restored_only_on_request() {
        let desired =
            |namespaces| pinned(&restore(namespaces, "Pending"), &RunStatus::default()).namespaces;
        assert_eq!(desired(&[]), [""]);
        assert_eq!(desired(&["shop", "own"]), ["shop", ""]);
    }
}
