//! The conditions of a cluster. Pure.

use std::collections::BTreeMap;

use api::cluster::{
    AVAILABLE, CERTIFICATE_EXPIRING, CONFIG_APPLIED, QUORUM_HEALTHY, RESIZING, SAFE_TO_RESTART,
    SERVERS_APART, UPGRADING, UpdateStatus, UpdateStrategy,
};
use api::status::{READY, RECONCILING, STALLED};
use k8s_openapi::jiff::{SignedDuration, Timestamp};

use super::super::certificates::Listener;
use super::super::conditions::Claim;
use super::super::fleet::{self, ConfigState, PodState, Server};
use super::super::roll::{self, Decision};
use super::super::scale::Next;
use super::super::trouble::Trouble;
use super::{Situation, certificate_end};

#[cfg(test)]
mod tests;

/// The reason why a cluster is not ready when a server is away.
pub const SERVERS_NOT_READY: &str = "ServersNotReady";
/// The reason why no server should be stopped when one has missed something for long.
pub const NOT_CATCHING_UP: &str = "NotCatchingUp";
/// How long a server may take to catch up before people are told.
const CATCHING_UP_MAX: SignedDuration = SignedDuration::from_hours(1);
const HIBERNATED: &str = "all servers are stopped until hibernated is taken back";

pub fn claims(
    situation: &Situation<'_>,
    update: Option<&UpdateStatus>,
    now: Timestamp,
) -> Vec<Claim> {
    let quorum = quorum(situation);
    let upgrading = upgrading(situation);
    let resizing = resizing(situation);
    let config = config(situation);
    let certificate = certificate(situation, now);
    let stalled = stalled(situation, update, &resizing, certificate.as_ref(), now);
    let ready =
        certificate.unwrap_or_else(|| ready(situation, &quorum, &upgrading, &resizing, &config));
    // What was asked for is there when the last server has stopped.
    let sleeps = situation.valid.spec.hibernated && !situation.has_pods;
    let goes_on = ready.holds != Some(true) && stalled.holds != Some(true) && !sleeps;
    let reconciling = match goes_on {
        true => Claim::new(RECONCILING, true, ready.reason, ready.message.clone()),
        false => Claim::new(RECONCILING, false, "Done", "nothing is being changed"),
    };
    vec![
        ready,
        reconciling,
        stalled,
        available(situation, &quorum),
        quorum,
        catching_up(situation, now).unwrap_or_else(|| safe(situation)),
        upgrading,
        resizing,
        config,
        apart(situation),
        expiring(situation, now),
        situation.route_tls.condition(),
    ]
}

fn ready(
    situation: &Situation<'_>,
    quorum: &Claim,
    upgrading: &Claim,
    resizing: &Claim,
    config: &Claim,
) -> Claim {
    if situation.valid.spec.hibernated {
        return Claim::new(READY, false, "Hibernated", HIBERNATED);
    }
    let mut away = situation
        .servers
        .iter()
        .filter(|server| server.pod != PodState::Ready);
    if let Some(server) = away.next() {
        let message = format!("server {} is not ready{}", server.name, server.because());
        return Claim::new(READY, false, SERVERS_NOT_READY, message);
    }
    if let Some(full) = full_volume(situation.servers, READY, false) {
        return full;
    }
    for (claim, wanted) in [
        (quorum, true),
        (upgrading, false),
        (resizing, false),
        (config, true),
    ] {
        if claim.holds != Some(wanted) {
            return Claim::new(READY, false, claim.reason, claim.message.clone());
        }
    }
    // A change that was refused is one that the cluster does not have.
    if let Next::Refused { .. } = situation.plan.next {
        return Claim::new(READY, false, resizing.reason, resizing.message.clone());
    }
    if let Some(kept) = kept_certificate(situation, READY, false) {
        return kept;
    }
    if !situation.route_tls.is_settled() {
        let routes = situation.route_tls.condition();
        return Claim::new(READY, false, routes.reason, routes.message);
    }
    Claim::new(READY, true, "Ready", "all servers are ready and up to date")
}

/// Clients, and other servers, refuse servers whose certificate has ended.
fn certificate(situation: &Situation<'_>, now: Timestamp) -> Option<Claim> {
    let ended = Listener::ALL.into_iter().find_map(|listener| {
        let tls = situation.certificate(listener)?;
        let end = certificate_end(situation, listener).filter(|end| *end <= now)?;
        Some((listener.name(), &tls.name, end))
    });
    let (listener, secret, end) = ended?;
    let message = format!("the {listener} certificate in Secret {secret} ended at {end}; renew it");
    Some(Claim::new(READY, false, "CertificateExpired", message))
}

/// What people should renew, before clients and other servers refuse it.
fn expiring(situation: &Situation<'_>, now: Timestamp) -> Claim {
    let due = Listener::ALL.into_iter().find_map(|listener| {
        let tls = situation.certificate(listener)?;
        let end = certificate_end(situation, listener)?;
        (end.duration_since(now) <= tls.notice()).then(|| (listener.name(), &tls.name, end))
    });
    let Some((listener, secret, end)) = due else {
        let message = "no certificate ends soon";
        return Claim::new(CERTIFICATE_EXPIRING, false, "NoneSoon", message);
    };
    let message = format!("the {listener} certificate in Secret {secret} ends at {end}; renew it");
    Claim::new(CERTIFICATE_EXPIRING, true, "CertificateExpiring", message)
}

/// A server that has no room confirms nothing.
fn full_volume(servers: &[Server], type_: &'static str, holds: bool) -> Option<Claim> {
    let is_full = |server: &&Server| server.reliance.as_ref().is_some_and(|found| found.full);
    let server = servers.iter().find(is_full)?;
    let message = format!(
        "the volume of server {} is full and it confirms nothing: raise storage.size, or remove messages; it goes on by itself",
        server.name
    );
    Some(Claim::new(type_, holds, "VolumeFull", message))
}

/// What people named can not be used.
fn kept_certificate(situation: &Situation<'_>, type_: &'static str, holds: bool) -> Option<Claim> {
    let problem = situation.valid.certificates.problem.as_ref()?;
    let message = format!("{problem}; servers keep the certificate that they have");
    Some(Claim::new(type_, holds, problem.reason(), message))
}

fn quorum(situation: &Situation<'_>) -> Claim {
    if situation.observed.servers.is_empty() {
        return Claim {
            type_: QUORUM_HEALTHY,
            holds: None,
            reason: "NoAnswer",
            message: "no server answers".to_owned(),
        };
    }
    match &situation.observed.meta_leader {
        Some(leader) => {
            let message = format!("server {leader} leads the cluster");
            Claim::new(QUORUM_HEALTHY, true, "Leader", message)
        }
        None => {
            let message = "the cluster has no leader: most of its servers must reach each other";
            Claim::new(QUORUM_HEALTHY, false, "NoLeader", message)
        }
    }
}

/// Whether clients can use it, also while a server is away.
fn available(situation: &Situation<'_>, quorum: &Claim) -> Claim {
    if situation.valid.spec.hibernated {
        return Claim::new(AVAILABLE, false, "Hibernated", HIBERNATED);
    }
    let servers = situation.servers;
    let ready = servers
        .iter()
        .filter(|server| server.pod == PodState::Ready);
    let ready = ready.count();
    let message = format!("{ready} of {} servers are ready", servers.len());
    if ready * 2 <= servers.len() {
        return Claim::new(AVAILABLE, false, "TooFewServers", message);
    }
    if quorum.holds != Some(true) {
        return Claim::new(AVAILABLE, false, quorum.reason, quorum.message.clone());
    }
    Claim::new(AVAILABLE, true, "Serving", message)
}

/// Kubernetes lets servers share a node if there is no other way, and says nothing about it.
fn apart(situation: &Situation<'_>) -> Claim {
    let mut nodes = BTreeMap::new();
    for server in situation.servers {
        let Some(node) = &server.node else {
            continue;
        };
        if let Some(other) = nodes.insert(node, &server.name) {
            let message = format!(
                "servers {other} and {} share node {node}, whose loss would be the loss of both: add nodes; with podTemplate.onePerNode servers wait for one of their own",
                server.name
            );
            return Claim::new(SERVERS_APART, false, "NodeShared", message);
        }
    }
    let message = "every server has a node of its own";
    Claim::new(SERVERS_APART, true, "Apart", message)
}

/// Why nodes are not drained, if a server has yet to catch up.
fn catching_up(situation: &Situation<'_>, now: Timestamp) -> Option<Claim> {
    let still = situation.catching_up.still.iter();
    let (server, since) = still.min_by_key(|(_, since)| *since)?;
    let (reason, message) = match now.duration_since(*since) <= CATCHING_UP_MAX {
        true => (
            "CatchingUp",
            format!("server {server} is catching up; drains of nodes wait for it"),
        ),
        false => (
            NOT_CATCHING_UP,
            format!(
                "server {server} has not caught up since {since}, and drains of nodes wait for it: its log and /healthz say what keeps it; to go on all the same, delete the pods on the node"
            ),
        ),
    };
    Some(Claim::new(SAFE_TO_RESTART, false, reason, message))
}

fn safe(situation: &Situation<'_>) -> Claim {
    for server in situation.servers {
        let Some(reliance) = &server.reliance else {
            let message = format!("nobody says whether server {} can be stopped", server.name);
            return Claim {
                type_: SAFE_TO_RESTART,
                holds: None,
                reason: "NoAnswer",
                message,
            };
        };
        if !reliance.safe {
            let message = format!("server {}: {}", server.name, roll::blockers(reliance));
            return Claim::new(SAFE_TO_RESTART, false, "InUse", message);
        }
    }
    let message = "any one server can be stopped";
    Claim::new(SAFE_TO_RESTART, true, "Safe", message)
}

fn upgrading(situation: &Situation<'_>) -> Claim {
    let waiting = situation.waiting.join(", ");
    if situation.valid.spec.update.strategy == UpdateStrategy::Manual && !waiting.is_empty() {
        let message = format!("waiting for a person to delete the pods {waiting}");
        return Claim::new(UPGRADING, true, "WaitingForPerson", message);
    }
    match situation.roll {
        // Nobody knows yet whether it is one for servers.
        Decision::Done if !is_seen(situation) => Claim {
            type_: UPGRADING,
            holds: None,
            reason: "ChangeNotSeen",
            message: "Kubernetes has still to look at a change of the pods".to_owned(),
        },
        Decision::Done => Claim::new(UPGRADING, false, "UpToDate", "every server is up to date"),
        Decision::Restart { server } => {
            let message = format!("server {server} is restarted; to be restarted: {waiting}");
            Claim::new(UPGRADING, true, "Restarting", message)
        }
        Decision::Later { server } => {
            let message = format!(
                "server {server} is restarted in the next maintenance window; to be restarted: {waiting}"
            );
            Claim::new(UPGRADING, true, "WaitingForWindow", message)
        }
        Decision::Wait { server, why } => {
            let message = format!("waiting for server {server}: {why}; to be restarted: {waiting}");
            Claim::new(UPGRADING, true, "Restarting", message)
        }
    }
}

/// Whether what is known of the pods is about what was applied last.
fn is_seen(situation: &Situation<'_>) -> bool {
    situation.applied.stateful_sets.iter().all(fleet::is_seen)
}

/// A server that gets no image waits for a person, unless the one that it misses is no longer wanted.
fn no_image(situation: &Situation<'_>) -> Option<Claim> {
    let waits =
        |server: &&Server| matches!(server.trouble, Some(Trouble::NoImage(_))) && !server.outdated;
    let server = situation.servers.iter().find(waits)?;
    let message = format!(
        "server {} does not start{}; correct image or imagePullSecrets; until then no other server is touched",
        server.name,
        server.because()
    );
    is_seen(situation).then(|| Claim::new(STALLED, true, "ImageNotFetched", message))
}

fn resizing(situation: &Situation<'_>) -> Claim {
    match &situation.plan.next {
        Next::Growing => {
            return Claim::new(RESIZING, true, "AddingServers", "servers are being added");
        }
        Next::Evacuate { server } => {
            let message = format!("server {server} is to leave: its streams move to other servers");
            return Claim::new(RESIZING, true, "Evacuating", message);
        }
        Next::Remove { server } => {
            let message = format!("server {server} is to leave: nothing is on it any more");
            return Claim::new(RESIZING, true, "Removing", message);
        }
        Next::Wait { server, why } => {
            let message = format!("server {server} is to leave: {why}");
            return Claim::new(RESIZING, true, "Evacuating", message);
        }
        Next::Refused { server, why } => {
            let message = format!("server {server} can not leave: {why}");
            return Claim::new(RESIZING, false, "ScaleDownRefused", message);
        }
        Next::Nothing => {}
    }
    if let Some(why) = &situation.not_growing {
        return Claim::new(RESIZING, false, "VolumesNotGrown", why.clone());
    }
    match situation.growing.is_empty() {
        true => Claim::new(
            RESIZING,
            false,
            "Settled",
            "servers and volumes are as wanted",
        ),
        false => {
            let message = format!("volumes grow: {}", situation.growing.join(", "));
            Claim::new(RESIZING, true, "GrowingVolumes", message)
        }
    }
}

fn config(situation: &Situation<'_>) -> Claim {
    let stale = situation.servers.iter().find(|server| {
        matches!(
            server.config,
            ConfigState::Stale { .. } | ConfigState::Refused
        )
    });
    if let Some(server) = stale {
        let message = format!("server {} has still to read its configuration", server.name);
        return Claim::new(CONFIG_APPLIED, false, "Reloading", message);
    }
    let unknown = situation
        .servers
        .iter()
        .find(|server| server.config == ConfigState::Unknown);
    match unknown {
        Some(server) => Claim {
            type_: CONFIG_APPLIED,
            holds: None,
            reason: "NoAnswer",
            message: format!(
                "server {} does not say which configuration it has",
                server.name
            ),
        },
        None => {
            let message = "every server has read its configuration";
            Claim::new(CONFIG_APPLIED, true, "Applied", message)
        }
    }
}

fn stalled(
    situation: &Situation<'_>,
    update: Option<&UpdateStatus>,
    resizing: &Claim,
    certificate: Option<&Claim>,
    now: Timestamp,
) -> Claim {
    if let Next::Refused { .. } = situation.plan.next {
        return Claim::new(STALLED, true, resizing.reason, resizing.message.clone());
    }
    if let Some(expired) = certificate {
        return Claim::new(STALLED, true, expired.reason, expired.message.clone());
    }
    let problem = situation.valid.certificates.problem.as_ref();
    if problem.is_some_and(|problem| !problem.heals())
        && let Some(kept) = kept_certificate(situation, STALLED, true)
    {
        return kept;
    }
    if situation.route_tls.rejected.is_some() {
        let routes = situation.route_tls.condition();
        return Claim::new(STALLED, true, routes.reason, routes.message);
    }
    if let Some(full) = full_volume(situation.servers, STALLED, true) {
        return full;
    }
    if let Some(missing) = no_image(situation) {
        return missing;
    }
    if let Some(why) = &situation.not_growing {
        return Claim::new(STALLED, true, "VolumesNotGrown", why.clone());
    }
    if let Some(late) = late(situation, update, now) {
        return late;
    }
    Claim::new(STALLED, false, "Working", "nothing waits for a person")
}

/// What takes longer than it may.
fn late(situation: &Situation<'_>, update: Option<&UpdateStatus>, now: Timestamp) -> Option<Claim> {
    let spec = &situation.valid.spec;
    let (deadline, reason, what) = match (&situation.plan.next, situation.roll) {
        (Next::Wait { server, why }, _) => {
            let what = format!("server {server} does not get empty: {why}");
            (spec.scale_down.timeout, "EvacuationStalled", what)
        }
        // A person who restarts servers himself takes the time that he needs.
        (_, Decision::Wait { server, why }) if spec.update.strategy == UpdateStrategy::Rolling => {
            let what = format!("the roll waits for server {server}: {why}");
            (spec.update.progress_deadline, "RollStalled", what)
        }
        _ => return None,
    };
    let since = update?.last_progress_time.as_ref()?;
    let deadline = SignedDuration::from_secs(i64::try_from(deadline.as_secs()).unwrap_or(i64::MAX));
    let is_late = now.duration_since(since.0) > deadline;
    is_late.then(|| Claim::new(STALLED, true, reason, what))
}
