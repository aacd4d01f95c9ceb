//! Starts a Job with its plan, and reads its result.

use std::collections::BTreeMap;
use std::time::Duration;

use api::Reason;
use api::backup::JobSettings;
use data_encoding::HEXLOWER;
use k8s_openapi::ByteString;
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod, PodSpec, Secret};
use k8s_openapi::jiff::SignedDuration;
use kube::ResourceExt as _;
use kube::api::{DeleteParams, ListParams, LogParams, Patch, PatchParams, PostParams};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use super::Kind;
use super::plan::{self, Plan, Report, Work};
use super::run::{Halt, beside};
use super::target::not_found;
use crate::context::{Context, MANAGER};
use crate::named::get_named;
use crate::pod::{Extensions, container_security_context};
use crate::secrets::{MANAGED_BY, is_missing};

const CONTAINER: &str = "backup";
/// A label on Jobs and plan Secrets, with the UID of the Backup or Restore.
const RUN_LABEL: &str = "weir.dev/run";
const TIMEOUT_DEFAULT: Duration = Duration::from_secs(6 * 3600);
/// A pod may need this long for its volume and image.
pub const START_GRACE: SignedDuration = SignedDuration::from_mins(2);
const RETRIES: u32 = 2;
/// Long enough for a restore to put back a stream that it has deleted. Any other work stops immediately.
const TERMINATION_GRACE_S: u32 = 600;
/// How long a finished Job, and thus its log, is kept.
const KEPT_S: u32 = 24 * 3600;
/// The same for the frequent Jobs that save keys.
const KEPT_BRIEFLY_S: u32 = 120;
/// The size of one part of a plan. A Secret holds 1 MiB, and the first one also holds certificates.
const PLAN_PART_BYTES: usize = 768 * 1024;
const LOG_BYTES_MAX: i64 = 16 * 1024 * 1024;
/// How much of the resource's name goes into a Job's name, which is a label value and so has at most 63 bytes.
const NAME_BYTES_MAX: usize = 40;

/// Additional files that are mounted with the plan, by name.
pub type Files = BTreeMap<&'static str, String>;

/// One Job of a Backup or Restore.
pub struct Stage<'a, K> {
    context: &'a Context,
    owner: &'a K,
    settings: &'a JobSettings,
    pub name: String,
}

pub fn timeout(settings: &JobSettings) -> Duration {
    settings.timeout.map_or(TIMEOUT_DEFAULT, |timeout| {
        Duration::from_secs(timeout.as_secs().max(1))
    })
}

/// A DNS label that starts like the resource's name and differs for each resource and `purpose`.
pub fn child_name(owner: &impl kube::Resource, purpose: &str) -> String {
    let name = owner.name_any().replace('.', "-");
    let hash = Sha256::digest(format!("{} {purpose}", owner.uid().unwrap_or_default()));
    format!("{name:.NAME_BYTES_MAX$}-{}", HEXLOWER.encode(&hash[..5]))
}

impl<'a, K: Kind> Stage<'a, K> {
    pub fn new(
        context: &'a Context,
        owner: &'a K,
        settings: &'a JobSettings,
        purpose: &str,
    ) -> Self {
        let name = child_name(owner, purpose);
        Stage {
            context,
            owner,
            settings,
            name,
        }
    }

    /// The Job's report, once it has succeeded or its last attempt has left an incomplete or unverified backup.
    /// `None` if the Job has not been started.
    pub async fn outcome(&self) -> Result<Option<Report>, Halt> {
        let Some(job) = beside::<Job>(self.context, self.owner)
            .get_opt(&self.name)
            .await?
        else {
            return Ok(None);
        };
        let pods = self.pods().await?;
        let report = pods.iter().rev().find_map(report_of);
        let conditions = job
            .status
            .and_then(|status| status.conditions)
            .unwrap_or_default();
        let failure = conditions
            .iter()
            .find(|found| found.type_ == "Failed" && found.status == "True");
        let is_complete = conditions
            .iter()
            .any(|found| found.type_ == "Complete" && found.status == "True");
        let name = &self.name;
        let error = match report {
            Some(report) if report.error.is_none() => return Ok(Some(report)),
            Some(report)
                if (report.is_incomplete || report.verified == Some(false))
                    && failure.is_some() =>
            {
                return Ok(Some(report));
            }
            Some(report) if report.has_wrong_passphrase => {
                let error = report.error.unwrap_or_default();
                return Err(Halt::failed(Reason::WrongPassphrase, error));
            }
            report => report.and_then(|report| report.error),
        };
        let problem = error.or_else(|| pods.last().and_then(trouble_of));
        Err(match failure {
            Some(failure) => {
                let reason = failure.reason.as_deref().unwrap_or_default();
                let detail = problem.map(|text| format!(": {text}")).unwrap_or_default();
                Halt::failed(
                    Reason::JobFailed,
                    format!("Job {name} failed ({reason}){detail}"),
                )
            }
            None if is_complete => Halt::failed(
                Reason::JobFailed,
                format!("the pod of Job {name} is gone, and with it its report"),
            ),
            None if pods.is_empty() => self.running(Some(
                "it has no pod yet; if this lasts, see its Events".to_owned(),
            )),
            None => self.running(problem),
        })
    }

    /// The reports of the failed attempts, oldest first.
    pub async fn failures(&self) -> kube::Result<Vec<Report>> {
        let pods = self.pods().await?;
        let reports = pods.iter().filter_map(report_of);
        Ok(reports.filter(|report| report.error.is_some()).collect())
    }

    fn running(&self, problem: Option<String>) -> Halt {
        let job = self.name.clone();
        Halt::Running { job, problem }
    }

    /// Creates the Job. Returns the state to report: running, or the reason why it could not be created.
    pub async fn start(&self, plan: &Plan, files: Files) -> Halt {
        match self.create(plan, files).await {
            Ok(()) => self.running(None),
            Err(halt) => halt,
        }
    }

    async fn create(&self, plan: &Plan, mut files: Files) -> Result<(), Halt> {
        let secrets = beside::<Secret>(self.context, self.owner);
        check_references(self.context, self.owner, self.settings).await?;
        let bytes = serde_json::to_vec(plan).map_err(kube::Error::SerdeError)?;
        let parts = bytes.chunks(PLAN_PART_BYTES);
        let job = self
            .job(parts.len(), &plan.work)
            .map_err(|message| Halt::failed(Reason::InvalidSpec, message))?;
        for (number, part) in parts.enumerate() {
            let files = std::mem::take(&mut files).into_iter();
            let mut data: BTreeMap<_, _> = files
                .map(|(name, text)| (name.to_owned(), ByteString(text.into())))
                .collect();
            data.insert(
                format!("{}-{number}", plan::PLAN_FILE),
                ByteString(part.to_vec()),
            );
            let name = self.plan_secret(number);
            let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": self.metadata(&name), "data": data});
            secrets
                .patch(
                    &name,
                    &PatchParams::apply(MANAGER).force(),
                    &Patch::Apply(secret),
                )
                .await?;
        }
        beside::<Job>(self.context, self.owner)
            .create(&PostParams::default(), &job)
            .await?;
        Ok(())
    }

    /// A file that was given to [`Stage::start`].
    pub async fn file(&self, name: &str) -> Result<Option<String>, Halt> {
        let secret = beside::<Secret>(self.context, self.owner)
            .get_opt(&self.plan_secret(0))
            .await?;
        Ok(secret.and_then(|secret| String::from_utf8(secret.data?.remove(name)?.0).ok()))
    }

    /// The log of the pod that succeeded.
    pub async fn log(&self) -> Result<String, Halt> {
        let pods = self.pods().await?;
        let succeeded = pods
            .iter()
            .rfind(|pod| report_of(pod).is_some_and(|report| report.error.is_none()));
        let name = succeeded.map(|pod| pod.name_any());
        let name = name.ok_or_else(|| {
            Halt::failed(
                Reason::JobFailed,
                format!("the pod of Job {} is gone", self.name),
            )
        })?;
        let params = LogParams {
            container: Some(CONTAINER.to_owned()),
            limit_bytes: Some(LOG_BYTES_MAX),
            ..LogParams::default()
        };
        Ok(beside::<Pod>(self.context, self.owner)
            .logs(&name, &params)
            .await?)
    }

    /// The Job's pods, oldest first.
    async fn pods(&self) -> kube::Result<Vec<Pod>> {
        let of_job = ListParams::default().labels(&format!("job-name={}", self.name));
        let mut pods = beside::<Pod>(self.context, self.owner)
            .list(&of_job)
            .await?
            .items;
        pods.sort_by_key(|pod| pod.creation_timestamp());
        Ok(pods)
    }

    fn plan_secret(&self, number: usize) -> String {
        format!("{}-plan-{number}", self.name)
    }

    fn metadata(&self, name: &str) -> Value {
        json!({
            "name": name,
            "labels": {MANAGED_BY: MANAGER, RUN_LABEL: self.owner.uid()},
            "ownerReferences": [self.owner.controller_owner_ref(&())],
        })
    }

    fn job(&self, plan_parts: usize, work: &Work) -> Result<Job, String> {
        let has_scratch_broker =
            matches!(work, Work::Backup { settings, .. } if settings.verify_restore);
        let kept_s = match work {
            Work::SaveKeys { .. } => KEPT_BRIEFLY_S,
            _ => KEPT_S,
        };
        let template = self.settings.pod_template.clone().unwrap_or_default();
        let mut pod: PodSpec = serde_json::from_value(self.pod(plan_parts, has_scratch_broker))
            .map_err(|error| error.to_string())?;
        Extensions::parse(&template.extensions)?.apply(&mut pod)?;
        let mut labels = template.labels;
        labels.insert("app.kubernetes.io/name".to_owned(), "weir".to_owned());
        labels.insert(
            "app.kubernetes.io/component".to_owned(),
            "backup".to_owned(),
        );
        let final_exit = json!({"containerName": CONTAINER, "operator": "In", "values": [plan::WRONG_PASSPHRASE_EXIT]});
        let job = json!({
            "metadata": self.metadata(&self.name),
            "spec": {
                "backoffLimit": RETRIES,
                "activeDeadlineSeconds": timeout(self.settings).as_secs(),
                "ttlSecondsAfterFinished": kept_s,
                "podReplacementPolicy": "Failed",
                "podFailurePolicy": {"rules": [{"action": "FailJob", "onExitCodes": final_exit}]},
                "template": {"metadata": {"labels": labels, "annotations": template.annotations}, "spec": pod},
            },
        });
        serde_json::from_value(job).map_err(|error| error.to_string())
    }

    fn pod(&self, plan_parts: usize, has_scratch_broker: bool) -> Value {
        let JobSettings {
            repository,
            passphrase_secret_ref,
            client_certificate_secret_name,
            ..
        } = self.settings;
        let template = self.settings.pod_template.clone().unwrap_or_default();
        let s3 = repository.s3.as_ref();
        let entry = |name: &str, key: &str, path: &str| json!({"secret": {"name": name, "items": [{"key": key, "path": path}]}});
        let mut sources: Vec<Value> = (0..plan_parts)
            .map(|number| json!({"secret": {"name": self.plan_secret(number)}}))
            .collect();
        let s3_ca = s3.and_then(|s3| s3.ca_secret_ref.as_ref());
        for (reference, path) in [
            (passphrase_secret_ref.as_ref(), plan::PASSPHRASE_FILE),
            (s3_ca, plan::S3_CA_FILE),
        ] {
            sources.extend(reference.map(|reference| entry(&reference.name, &reference.key, path)));
        }
        if let Some(name) = client_certificate_secret_name {
            sources
                .extend([plan::CERTIFICATE_FILE, plan::KEY_FILE].map(|key| entry(name, key, key)));
        }
        let mut volumes = vec![json!({"name": "plan", "projected": {"sources": sources}})];
        let mut mounts =
            vec![json!({"name": "plan", "mountPath": plan::FILES_PATH, "readOnly": true})];
        if let Some(volume) = &repository.volume {
            volumes.push(json!({"name": "repository", "persistentVolumeClaim": {"claimName": volume.claim_name}}));
            mounts.push(json!({"name": "repository", "mountPath": plan::VOLUME_PATH}));
        }
        if has_scratch_broker {
            volumes.push(json!({"name": "scratch-broker", "emptyDir": {}}));
            mounts.push(json!({"name": "scratch-broker", "mountPath": plan::SCRATCH_PATH}));
        }
        let mut env = Vec::new();
        if let Some(name) = s3.and_then(|s3| s3.secret_name.as_ref()) {
            env.extend(S3_KEYS.map(|(variable, key)| json!({"name": variable, "valueFrom": {"secretKeyRef": {"name": name, "key": key}}})));
        }
        let resources = match template.resources {
            Some(resources) => json!(resources),
            None => json!({"requests": {"cpu": "100m", "memory": "128Mi"}}),
        };
        json!({
            "restartPolicy": "Never",
            "terminationGracePeriodSeconds": TERMINATION_GRACE_S,
            "automountServiceAccountToken": false,
            "enableServiceLinks": false,
            "imagePullSecrets": self.context.pods.pull_secrets(),
            "securityContext": self.context.pods.security_context(),
            "nodeSelector": template.node_selector,
            "tolerations": template.tolerations,
            "volumes": volumes,
            "containers": [{
                "name": CONTAINER,
                "image": self.context.job_image,
                "command": ["/usr/bin/weir-operator", "backup-job"],
                "env": env,
                "resources": resources,
                "securityContext": container_security_context(),
                "volumeMounts": mounts,
            }],
        })
    }
}

const S3_KEYS: [(&str, &str); 2] = [
    ("AWS_ACCESS_KEY_ID", "accessKeyId"),
    ("AWS_SECRET_ACCESS_KEY", "secretAccessKey"),
];

/// Checks that the referenced Secrets and volume exist. Without them the pod would hang until the Job's timeout.
pub async fn check_references(
    context: &Context,
    owner: &impl kube::Resource,
    settings: &JobSettings,
) -> Result<(), Halt> {
    let secrets = beside::<Secret>(context, owner);
    for (name, key) in named_secrets(settings) {
        let data = get_named(&secrets, name)
            .await?
            .and_then(|secret| secret.data);
        if data.is_none_or(|data| !data.contains_key(key)) {
            return Err(Halt::pending(
                Reason::SecretNotFound,
                format!("Secret {name} does not exist or has no entry {key}"),
            ));
        }
    }
    if let Some(volume) = &settings.repository.volume {
        let claims = beside::<PersistentVolumeClaim>(context, owner);
        if claims.get_metadata_opt(&volume.claim_name).await?.is_none() {
            let name = &volume.claim_name;
            return Err(not_found(format!("PersistentVolumeClaim {name}")));
        }
    }
    Ok(())
}

/// The Secret entries that the pod needs.
fn named_secrets(settings: &JobSettings) -> Vec<(&str, &str)> {
    let s3 = settings.repository.s3.as_ref();
    let entries = settings
        .passphrase_secret_ref
        .iter()
        .chain(s3.and_then(|s3| s3.ca_secret_ref.as_ref()));
    let mut all: Vec<_> = entries
        .map(|reference| (&*reference.name, &*reference.key))
        .collect();
    if let Some(name) = s3.and_then(|s3| s3.secret_name.as_deref()) {
        all.extend(S3_KEYS.map(|(_, key)| (name, key)));
    }
    if let Some(name) = settings.client_certificate_secret_name.as_deref() {
        all.extend([(name, plan::CERTIFICATE_FILE), (name, plan::KEY_FILE)]);
    }
    all
}

fn state_of(pod: &Pod) -> Option<&k8s_openapi::api::core::v1::ContainerState> {
    let containers = pod.status.as_ref()?.container_statuses.as_ref()?;
    containers
        .iter()
        .find(|container| container.name == CONTAINER)?
        .state
        .as_ref()
}

fn report_of(pod: &Pod) -> Option<Report> {
    serde_json::from_str(state_of(pod)?.terminated.as_ref()?.message.as_ref()?).ok()
}

/// Why a pod does not start, or ended without a report.
fn trouble_of(pod: &Pod) -> Option<String> {
    let Some(state) = state_of(pod) else {
        let conditions = pod.status.as_ref()?.conditions.as_ref()?;
        return conditions
            .iter()
            .find(|found| found.status == "False")?
            .message
            .clone();
    };
    let waiting = state
        .waiting
        .as_ref()
        .and_then(|waiting| waiting.message.clone());
    waiting.or_else(|| state.terminated.as_ref()?.reason.clone())
}

/// Deletes a finished run's plan Secrets, which hold credentials and keys.
pub async fn delete_plans(context: &Context, owner: &impl kube::Resource) -> kube::Result<()> {
    let secrets = beside::<Secret>(context, owner);
    let of_run =
        ListParams::default().labels(&format!("{RUN_LABEL}={}", owner.uid().unwrap_or_default()));
    for secret in secrets.list_metadata(&of_run).await? {
        match secrets
            .delete(&secret.name_any(), &DeleteParams::default())
            .await
        {
            Err(error) if !is_missing(&error) => return Err(error),
            _ => {}
        }
    }
    Ok(())
}
