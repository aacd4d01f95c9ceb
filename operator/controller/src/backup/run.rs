//! The status of a Backup or Restore, and the reasons why it cannot proceed.

use std::time::Duration;

use api::Reason;
use api::backup::{Phase, RunStatus};
use api::status::{READY, RECONCILING, STALLED};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use kube::api::{Patch, PatchParams};
use kube::runtime::events::EventType;
use kube::{Api, ResourceExt as _};
use serde::Serialize;
use serde_json::json;

use super::Kind;
use super::plan::Report;
use crate::conditions::{self, ConditionState};
use crate::context::{Context, MANAGER};
use crate::workers::Action;

/// The requeue interval. Polling is needed because Pods, Accounts, Users and Secrets are not watched.
const POLL: Duration = Duration::from_secs(5);

/// Why a run has not completed.
#[derive(Debug)]
pub enum Halt {
    At(Phase, Reason, String),
    /// The Job has not finished. `problem` is why its pod does not start or why its last attempt failed.
    Running {
        job: String,
        problem: Option<String>,
    },
    Kubernetes(kube::Error),
}

impl From<kube::Error> for Halt {
    fn from(error: kube::Error) -> Halt {
        match error {
            // A rejection, as by a quota or an admission policy, must show in the status for the resource's owner.
            kube::Error::Api(status) if matches!(status.code, 400 | 403 | 422) => {
                Halt::pending(Reason::RequestRefused, status.message)
            }
            error => Halt::Kubernetes(error),
        }
    }
}

impl Halt {
    pub fn pending(reason: Reason, message: impl Into<String>) -> Halt {
        Halt::At(Phase::Pending, reason, message.into())
    }

    pub fn failed(reason: Reason, message: impl Into<String>) -> Halt {
        Halt::At(Phase::Failed, reason, message.into())
    }
}

/// Copies a Job's report into the status.
pub fn record(status: &mut RunStatus, report: &Report) {
    status.backup_id.clone_from(&report.backup_id);
    let time = report
        .backup_time_s
        .and_then(|time_s| Timestamp::from_second(time_s).ok());
    status.backup_time = time.map(Time);
    status.encrypted = report.encrypted;
    (status.streams, status.messages) = (report.streams, report.messages);
    status.written_bytes = report.written_bytes;
    status.verified = report.verified;
    // Keep the first safety backup, because it has all the streams that the restore replaces.
    if status.safety_backup_id.is_none() {
        status.safety_backup_id.clone_from(&report.safety_backup_id);
    }
}

pub fn now(context: &Context) -> Timestamp {
    conditions::whole_seconds(context.environment.now())
}

/// Writes the status for an outcome, which is the message of a completed run or a halt.
pub async fn conclude<K: Kind>(
    context: &Context,
    object: &K,
    before: Option<&RunStatus>,
    mut status: RunStatus,
    outcome: Result<String, Halt>,
) -> kube::Result<Action> {
    status.problem = None;
    let (phase, reason, message) = match outcome {
        Ok(message) => (Phase::Completed, Reason::Completed, message),
        Err(Halt::At(phase, reason, message)) => (phase, reason, message),
        Err(Halt::Running { job, problem }) => {
            let detail = problem.as_ref().map(|text| format!(": {text}"));
            status.problem = problem;
            let message = format!("Job {job} is running{}", detail.unwrap_or_default());
            (Phase::Running, Reason::Running, message)
        }
        Err(Halt::Kubernetes(error)) => return Err(error),
    };
    let is_stalled = matches!(phase, Phase::Failed | Phase::AwaitingApproval);
    let states = [
        (READY, phase == Phase::Completed),
        (
            RECONCILING,
            matches!(phase, Phase::Pending | Phase::Running),
        ),
        (STALLED, is_stalled),
    ];
    let states =
        states.map(|(type_, holds)| ConditionState::new(type_, holds, reason, message.as_str()));
    status.phase = phase;
    status.observed_generation = object.meta().generation;
    status.conditions = conditions::merge(
        &status.conditions,
        states.into(),
        object.meta().generation,
        now(context),
    );
    status.completion_time = phase.is_final().then(|| Time(now(context)));
    if before != Some(&status)
        && write_status(context, object, &status).await?
        && (is_stalled || phase.is_final())
        && before.is_none_or(|before| before.phase != phase)
    {
        let type_ = if is_stalled {
            EventType::Warning
        } else {
            EventType::Normal
        };
        context
            .event(&object.object_ref(&()), type_, reason, &message)
            .await;
    }
    Ok(Action::requeue(POLL))
}

/// Writes the status unless the object has changed, so that a stale copy never overwrites a later status.
/// Returns whether it wrote.
pub async fn write_status<K: Kind>(
    context: &Context,
    object: &K,
    status: &impl Serialize,
) -> kube::Result<bool> {
    let name = object.name_any();
    let patch = json!({
        "apiVersion": api::ALPHA_API_VERSION,
        "kind": K::kind(&()),
        "metadata": {"name": name, "resourceVersion": object.resource_version()},
        "status": status,
    });
    let params = PatchParams::apply(MANAGER).force();
    let api = context.status_api(&K::kind(&()), &object.namespace().unwrap_or_default());
    match api.patch_status(&name, &params, &Patch::Apply(patch)).await {
        Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409) => Ok(false),
        written => written.map(|_| true),
    }
}

/// The API for a kind in the namespace of `object`.
pub fn beside<K: Kind>(context: &Context, object: &impl kube::Resource) -> Api<K> {
    Api::namespaced(
        context.client.clone(),
        object.meta().namespace.as_deref().unwrap_or_default(),
    )
}
