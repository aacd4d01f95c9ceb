//! Checks of the statuses of resources, which also cover bridges and backups.

use api::Reason;
use serde_json::Value;

use crate::accounts::expiring;
use crate::text::{duration, items, string, unix_seconds};
use crate::{Check, Finding, Observation, Resource};

/// A resource may take this long to become ready.
const RECONCILE_SECONDS_MAX: f64 = 120.0;
/// As in the alert.
const GAP_SECONDS_MAX: f64 = 3600.0;

pub fn examine(observation: &Observation) -> Vec<Finding> {
    let mut found = Vec::new();
    if observation.lacks_operator {
        let evidence = "none of its pods is ready and the leader, so nothing is reconciled or renewed, and statuses may be out of date";
        found.push(Finding::new(
            Check::OperatorAbsent,
            "operator".to_owned(),
            "not running",
            evidence,
        ));
    }
    found.extend(observation.unreconciled.iter().map(|(namespace, cause)| {
        let evidence = format!("the operator watches it, but it is {cause}");
        Finding::new(
            Check::NamespaceUnreconciled,
            format!("namespace {namespace}"),
            "not reconciled",
            evidence,
        )
    }));
    if found.is_empty() {
        let overdue = observation
            .unobserved
            .iter()
            .filter(|(_, age)| *age >= RECONCILE_SECONDS_MAX);
        found.extend(overdue.map(|(id, age)| {
            let evidence = format!(
                "the operator has not looked at it since it changed {} ago",
                duration(*age)
            );
            Finding::new(
                Check::NamespaceUnreconciled,
                id.clone(),
                "not reconciled",
                evidence,
            )
            .with_remedy(Some(
                "Check that the operator runs, and that watchNamespaces includes the namespace",
            ))
        }));
    }
    for resource in &observation.resources {
        found.extend(
            items(&resource.status["members"]).filter_map(|it| stopped_broker(observation, it)),
        );
        found.extend(readiness(resource, observation.now));
        found.extend(refused_reload(resource));
        found.extend(unapproved_tls(resource));
        found.extend(unapproved_upgrade(resource));
        found.extend(deadlines(resource, observation.now));
    }
    found
}

/// The cause and the remedy that a Cluster's status gives for a broker that does not respond.
fn stopped_broker(observation: &Observation, member: &Value) -> Option<Finding> {
    let (name, remedy) = (string(&member["name"]), member["remedy"].as_str()?);
    if observation.lacks_operator || observation.answering().contains(name) {
        return None;
    }
    let finding = Finding::new(
        Check::BrokerCannotRun,
        format!("broker {name}"),
        "cannot run",
        string(&member["problem"]),
    );
    Some(finding.with_remedy(Some(remedy)))
}

fn id(resource: &Resource) -> String {
    format!("{}/{}/{}", resource.kind, resource.namespace, resource.name)
}

pub fn condition<'a>(resource: &'a Resource, type_: &str, status: &str) -> Option<&'a Value> {
    items(&resource.status["conditions"]).find(|it| it["type"] == type_ && it["status"] == status)
}

fn readiness(resource: &Resource, now: f64) -> Option<Finding> {
    let stalled = condition(resource, api::status::STALLED, "True");
    let found = stalled.or_else(|| condition(resource, "Ready", "False"))?;
    let reason = Reason::parse(string(&found["reason"]));
    let (check, title) = match resource.kind.as_str() {
        "Bridge" => (Check::BridgeDown, "moves no messages"),
        "ScheduledBackup" => (Check::BackupOverdue, "no recent good backup"),
        _ if stalled.is_some() => (Check::ResourceStalled, "stalled"),
        _ => (Check::ResourceNotReady, "not ready"),
    };
    let age = unix_seconds(&found["lastTransitionTime"]).map(|since| now - since);
    let is_rolling = [api::cluster::UPGRADING, api::cluster::RESIZING]
        .iter()
        .any(|it| condition(resource, it, "True").is_some());
    let is_in_progress = match check {
        Check::ResourceNotReady => is_rolling || age.is_some_and(|age| age < RECONCILE_SECONDS_MAX),
        _ => reason == Some(Reason::Starting),
    };
    let is_intended = matches!(reason, Some(Reason::Paused | Reason::Hibernated));
    let explanation = reason.map(Reason::explanation);
    let evidence = format!(
        "{}: {}",
        string(&found["reason"]),
        string(&found["message"])
    );
    let mut finding = Finding::new(check, id(resource), title, evidence)
        .with_remedy(explanation.and_then(|it| it.remedy));
    finding.runbook = explanation
        .and_then(|it| it.runbook)
        .map_or(finding.runbook, |page| format!("docs/{page}"));
    Some(finding.note_if(is_in_progress || is_intended))
}

/// A note for a Cluster whose changes all wait for a restart. It stays ready while it waits for a maintenance window.
fn refused_reload(resource: &Resource) -> Option<Finding> {
    let found = condition(resource, api::cluster::CONFIG_APPLIED, "False")
        .filter(|it| it["reason"] == Reason::ReloadRefused.as_str())?;
    let (title, evidence) = ("changes wait for a restart", string(&found["message"]));
    let finding = Finding {
        runbook: "docs/operate/operations.md#configuration-changes".to_owned(),
        ..Finding::new(Check::ResourceNotReady, id(resource), title, evidence).keyed("reload")
    };
    let remedy = "If they are urgent, open a maintenance window or delete the pods one at a time";
    Some(finding.with_remedy(Some(remedy)).note_if(true))
}

/// A note for a Cluster with a listener that stays plaintext until TLS is approved. Plaintext that the spec asks for gets none.
fn unapproved_tls(resource: &Resource) -> Option<Finding> {
    let found = condition(resource, api::cluster::LISTENERS_ENCRYPTED, "False")
        .filter(|it| it["reason"] == Reason::TlsAwaitsApproval.as_str())?;
    let finding = Finding::new(
        Check::TlsAwaitsApproval,
        id(resource),
        "serves plaintext until TLS is approved",
        string(&found["message"]),
    );
    Some(finding.note_if(true))
}

/// A note for a Cluster that has yet to follow its operator. It stays ready meanwhile.
fn unapproved_upgrade(resource: &Resource) -> Option<Finding> {
    let reason = Reason::WaitingForApproval;
    let found = condition(resource, api::cluster::UPGRADING, "False")
        .filter(|it| it["reason"] == reason.as_str())?;
    let title = "an upgrade waits for approval";
    let evidence = string(&found["message"]);
    let finding = Finding {
        runbook: "docs/operate/upgrades.md#when-clusters-follow".to_owned(),
        ..Finding::new(Check::ResourceNotReady, id(resource), title, evidence).keyed("upgrade")
    };
    let remedy = reason.explanation().remedy;
    Some(finding.with_remedy(remedy).note_if(true))
}

fn deadlines(resource: &Resource, now: f64) -> Vec<Finding> {
    let status = &resource.status;
    let age = |time: &Value| {
        unix_seconds(time)
            .map(|time| now - time)
            .filter(|age| *age >= 0.0)
    };
    let mut found = Vec::new();
    for (field, check, title) in [
        ("overdueTime", Check::BackupOverdue, "no recent good backup"),
        (
            "verificationOverdueTime",
            Check::BackupUnverified,
            "no recent proved backup",
        ),
    ] {
        found.extend(age(&status[field]).map(|age| {
            Finding::new(
                check,
                id(resource),
                title,
                format!("one was due {} ago", duration(age)),
            )
        }));
    }
    if let Some(age) = age(&status["expiresAt"]) {
        let runbook = Check::LoginsFailing.runbook().to_owned();
        found.push(Finding {
            runbook,
            ..expiring(id(resource), -age)
        });
    }
    let gaps = items(&status["gaps"])
        .filter(|gap| age(&gap["time"]).is_some_and(|age| age < GAP_SECONDS_MAX));
    found.extend(gaps.last().map(|gap| {
        Finding::new(
            Check::BridgeGap,
            id(resource),
            "has a gap",
            format!("{}: {}", string(&gap["reason"]), string(&gap["range"])),
        )
    }));
    found
}
