//! `weir-operator backup-job`: carries out the plan that is mounted into its pod.

use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result};
use api::backup::{BackupSettings, RestoreSpec};
use backups::format::Manifest;
use backups::{
    Account, Existing, Login, Repository, Request, Restore, RestoreOptions, Retention, Selector,
    Until, keys,
};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;
use sha2::{Digest as _, Sha256};
use tokio::signal::unix::{SignalKind, signal};

use super::plan::{self, Plan, Report, Work};

/// Kubernetes keeps 4096 bytes of a termination message, and JSON may need six for a character.
const TEXT_CHARS_MAX: usize = 600;
/// A multiple of 3, so that the lines join to one Base64 text.
const KEYS_LINE_BYTES: usize = 3072;

pub async fn run() -> Result<()> {
    // The first process of a container has no default signal handlers.
    let mut terminate = signal(SignalKind::terminate())?;
    let mut report = Report::default();
    let outcome = tokio::select! {
        outcome = work(&mut report) => outcome,
        _ = terminate.recv() => Err(anyhow::anyhow!("the pod was terminated")),
    };
    let shortened = |text: &str| text.chars().take(TEXT_CHARS_MAX).collect();
    report.error = outcome
        .as_ref()
        .err()
        .map(|error| shortened(&format!("{error:#}")));
    report.note = shortened(&report.note);
    std::fs::write(plan::REPORT_PATH, serde_json::to_vec(&report)?)
        .context("cannot write the report")?;
    outcome
}

async fn work(report: &mut Report) -> Result<()> {
    let mut bytes = Vec::new();
    for part in (0..).map_while(|number| file(&format!("{}-{number}", plan::PLAN_FILE))) {
        bytes.extend(std::fs::read(part)?);
    }
    let plan: Plan = serde_json::from_slice(&bytes).context("invalid plan")?;
    let repository = open(&plan.repository)?;
    let login = Login {
        urls: vec![plan.server],
        ca: file(plan::CA_FILE),
        identity: file(plan::CERTIFICATE_FILE).zip(file(plan::KEY_FILE)),
        ..Login::default()
    };
    let mut accounts = Vec::new();
    for (name, creds) in &plan.accounts {
        accounts.push(Account::with_creds(name, &login, creds).await?);
    }
    match plan.work {
        Work::Backup {
            settings,
            series,
            source,
            keys,
        } => {
            let keys = keys.map(|bundle| keys::seal(&bundle, &text(plan::PASSPHRASE_FILE)?));
            let request = Request {
                series,
                source,
                streams: settings.job.streams.clone(),
                full: settings.full,
                keys: keys.transpose()?,
            };
            let manifest = backups::create(&repository, &accounts, request).await?;
            identify(report, &manifest);
            report.streams = Some(manifest.streams.len() as u64);
            report.messages = Some(manifest.messages());
            report.written_bytes = Some(manifest.written_bytes);
            expire(&repository, &manifest, &settings, report).await;
        }
        Work::FetchKeys(spec) => {
            let manifest = select(&repository, &spec, report).await?;
            // No Cluster is to start from a backup whose messages turn out to be corrupt.
            backups::verify(&repository, &manifest).await?;
            let bundle = keys::open(
                &repository.keys(&manifest).await?,
                &text(plan::PASSPHRASE_FILE)?,
            )?;
            let mut out = std::io::stdout().lock();
            for line in keys::seal(&bundle, &text(plan::TRANSPORT_FILE)?)?.chunks(KEYS_LINE_BYTES) {
                writeln!(out, "{}{}", plan::KEYS_LINE, STANDARD.encode(line))?;
            }
        }
        Work::Restore {
            spec,
            run_id,
            approval,
            namespace,
            installation,
        } => {
            let manifest = select(&repository, &spec, report).await?;
            let options = restore_options(&spec, run_id);
            let restore = Restore::prepare(&repository, &manifest, &accounts, &options).await?;
            let conflicts = restore.conflicts();
            let needed = approval_of(&manifest, &conflicts);
            if !conflicts.is_empty() && approval.as_ref() != Some(&needed) {
                let named: Vec<_> = conflicts.iter().map(ToString::to_string).collect();
                report.note = format!("{} existing streams: {}", named.len(), named.join(", "));
                report.approval = Some(needed);
                return Ok(());
            }
            let former = manifest.source.split('/').next().unwrap_or_default();
            let adapt =
                |metadata: &mut Value| move_owner(metadata, former, &namespace, &installation);
            let restored = restore.run(Existing::Replace, adapt).await?;
            (report.streams, report.messages) = (Some(restored.streams), Some(restored.messages));
        }
    }
    Ok(())
}

fn file(name: &str) -> Option<PathBuf> {
    Some(Path::new(plan::FILES_PATH).join(name)).filter(|path| path.exists())
}

fn text(name: &str) -> Result<String> {
    std::fs::read_to_string(Path::new(plan::FILES_PATH).join(name))
        .with_context(|| format!("cannot read the {name}"))
}

fn open(repository: &api::backup::Repository) -> Result<Repository> {
    let Some(s3) = &repository.s3 else {
        let path = repository
            .volume
            .as_ref()
            .and_then(|volume| volume.path.as_deref());
        let url = format!("file://{}/{}", plan::VOLUME_PATH, path.unwrap_or_default());
        return Repository::open(&objects::Options::new(url));
    };
    let url = format!(
        "s3://{}/{}",
        s3.bucket,
        s3.prefix.as_deref().unwrap_or_default()
    );
    Repository::open(&objects::Options {
        endpoint: s3.endpoint.clone(),
        region: s3.region.clone(),
        ca_file: file(plan::S3_CA_FILE),
        ..objects::Options::new(url)
    })
}

fn identify(report: &mut Report, manifest: &Manifest) {
    report.backup_id = Some(manifest.id.clone());
    report.backup_time_s = Some(manifest.started_ns / 1_000_000_000);
}

async fn expire(
    repository: &Repository,
    manifest: &Manifest,
    settings: &BackupSettings,
    report: &mut Report,
) {
    let rules = settings.retention.clone().unwrap_or_default();
    let retention = Retention {
        keep_last: rules.keep_last,
        keep_within: rules
            .keep_within
            .map(|period| Duration::from_nanos(period.as_nanos())),
    };
    let pruned = backups::prune(
        repository,
        &manifest.series,
        Some(&manifest.source),
        retention,
    )
    .await;
    report.retention_failed = pruned.is_err();
    report.note = pruned.map_or_else(
        |error| format!("retention failed: {error:#}"),
        |pruned| pruned.to_string(),
    );
}

fn until_ns(spec: &RestoreSpec) -> Option<i64> {
    let time_ns = spec.until_time.as_ref()?.0.as_nanosecond();
    Some(time_ns.clamp(0, i64::MAX.into()) as i64)
}

async fn select(
    repository: &Repository,
    spec: &RestoreSpec,
    report: &mut Report,
) -> Result<Manifest> {
    let selector = Selector {
        id: spec.backup_id.clone(),
        series: spec.series.clone(),
        covering_ns: until_ns(spec),
    };
    let manifest = repository.select(&selector).await?;
    identify(report, &manifest);
    Ok(manifest)
}

fn restore_options(spec: &RestoreSpec, run_id: String) -> RestoreOptions {
    let account = spec.job.account_ref.as_ref();
    RestoreOptions {
        account: spec
            .from_account
            .clone()
            .or(account.map(|account| account.name.clone())),
        may_rename: account.is_some(),
        streams: spec.job.streams.clone(),
        until: until_ns(spec)
            .map(Until::TimeNs)
            .or(spec.until_sequence.map(Until::Sequence)),
        replicas: spec.replicas,
        run_id: Some(run_id),
    }
}

/// Names one backup and the very streams that it replaces, so that an old annotation approves nothing else.
fn approval_of(manifest: &Manifest, conflicts: &[backups::Conflict]) -> String {
    let mut hash = Sha256::new_with_prefix(&manifest.id);
    for conflict in conflicts {
        hash.update(format!("\n{} {}", conflict.stream, conflict.created));
    }
    format!("replace-{:.10x}", hash.finalize())
}

/// Hands a stream or consumer to the resource of the same name in this installation.
fn move_owner(metadata: &mut Value, former: &str, namespace: &str, installation: &str) {
    let moved = metadata[reconcile::OWNER_KEY].as_str().and_then(|mark| {
        let (kind, rest) = mark.split_once('@')?.0.split_once('/')?;
        let (from, name) = rest.split_once('/')?;
        let to = if from == former { namespace } else { from };
        Some(format!("{kind}/{to}/{name}@{installation}"))
    });
    if let Some(mark) = moved {
        metadata[reconcile::OWNER_KEY] = mark.into();
    }
}
