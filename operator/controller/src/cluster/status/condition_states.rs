//! The conditions of a cluster. Pure.

use std::collections::BTreeMap;

use api::Reason;
use api::cluster::{
    AVAILABLE, CERTIFICATE_EXPIRING, CONFIG_APPLIED, QUORUM_HEALTHY, RESIZING, SAFE_TO_RESTART,
    SERVERS_APART, UPGRADING, UpdateStatus, UpdateStrategy,
};
use api::status::{READY, RECONCILING, STALLED};
use k8s_openapi::jiff::{SignedDuration, Timestamp};

use super::super::certificates::{Listener, TlsSecret};
use super::super::drains::Evictable;
use super::super::fleet::{self, ConfigState, PodState, Server};
use super::super::observe::Observed;
use super::super::roll::{self, Decision};
use super::super::scale::Next;
use super::super::trouble::Trouble;
use super::super::{stores, x509};
use super::{Situation, certificate_end};
use crate::conditions::ConditionState;

#[cfg(test)]
mod tests;

/// How long a server may take to catch up before a warning is reported.
const CATCHING_UP_MAX: SignedDuration = SignedDuration::from_hours(1);
const HIBERNATED: &str = "the cluster is hibernated; set hibernated: false to start the brokers";

pub fn all(
    situation: &Situation<'_>,
    update: Option<&UpdateStatus>,
    now: Timestamp,
) -> Vec<ConditionState> {
    let quorum = quorum(situation.observed);
    let upgrading = upgrading(situation);
    let resizing = resizing(situation);
    let config = config(situation);
    let certificate = certificate(situation, now);
    let stalled = stalled(situation, update, &resizing, certificate.as_ref(), now);
    let ready =
        certificate.unwrap_or_else(|| ready(situation, &quorum, &upgrading, &resizing, &config));
    // Hibernation is complete when the last server has stopped.
    let is_hibernated = situation.valid.spec.hibernated && !situation.has_pods;
    let goes_on = ready.holds != Some(true) && stalled.holds != Some(true) && !is_hibernated;
    let reconciling = match goes_on {
        true => ConditionState::new(RECONCILING, true, ready.reason, ready.message.clone()),
        false => ConditionState::new(RECONCILING, false, Reason::Done, "no changes in progress"),
    };
    vec![
        ready,
        reconciling,
        stalled,
        match situation.valid.spec.hibernated {
            true => ConditionState::new(AVAILABLE, false, Reason::Hibernated, HIBERNATED),
            false => available(situation.servers, &quorum),
        },
        quorum,
        catching_up(situation, now)
            .unwrap_or_else(|| with_drains(situation, safe(situation.servers, situation.observed))),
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
    quorum: &ConditionState,
    upgrading: &ConditionState,
    resizing: &ConditionState,
    config: &ConditionState,
) -> ConditionState {
    if situation.valid.spec.hibernated {
        return ConditionState::new(READY, false, Reason::Hibernated, HIBERNATED);
    }
    let (brokers, reports) = (situation.servers.len(), &situation.observed.quorum);
    if let Some(message) = situation.valid.recovery.obsolete_volumes(brokers, reports) {
        return ConditionState::new(READY, false, Reason::NoLeader, message);
    }
    if let Some(store) = stores::refused(reports).or_else(|| stores::returning(reports)) {
        return store.condition(READY, false);
    }
    let mut away = situation
        .servers
        .iter()
        .filter(|server| server.pod != PodState::Ready);
    if let Some(server) = away.next() {
        let message = format!("broker {} is not ready{}", server.name, server.because());
        return ConditionState::new(READY, false, Reason::ServersNotReady, message);
    }
    if let Some(full) = full_volume(situation.servers, READY, false) {
        return full;
    }
    // A maintenance window or an approval can be days away, and the brokers serve normally until then, so the Cluster stays ready.
    let is_postponed = matches!(
        upgrading.reason,
        Reason::WaitingForWindow | Reason::WaitingForApproval
    );
    for (state, expected, needs_restart) in [
        (quorum, true, false),
        (upgrading, false, true),
        (resizing, false, false),
        (config, true, config.holds == Some(false)),
    ] {
        if state.holds != Some(expected) && !(is_postponed && needs_restart) {
            return ConditionState::new(READY, false, state.reason, state.message.clone());
        }
    }
    // After a refused scale-down the cluster does not match its spec.
    if let Next::Refused { .. } = situation.plan.next {
        return ConditionState::new(READY, false, resizing.reason, resizing.message.clone());
    }
    if let Some(kept) = kept_certificate(situation, READY, false) {
        return kept;
    }
    if !situation.route_tls.is_settled() {
        let routes = situation.route_tls.condition();
        return ConditionState::new(READY, false, routes.reason, routes.message);
    }
    if is_postponed {
        let message = match config.holds {
            Some(false) => format!("{}; {}", upgrading.message, config.message),
            _ => upgrading.message.clone(),
        };
        return ConditionState::new(READY, true, upgrading.reason, message);
    }
    ConditionState::new(
        READY,
        true,
        Reason::Ready,
        "all brokers are ready and up to date",
    )
}

/// A false `Ready` condition if a certificate has expired, because clients and other servers then reject it.
fn certificate(situation: &Situation<'_>, now: Timestamp) -> Option<ConditionState> {
    let ended = Listener::ALL.into_iter().find_map(|listener| {
        let tls = situation.certificate(listener)?;
        let end = certificate_end(situation, listener).filter(|end| *end <= now)?;
        Some(expiry(listener, tls, "expired", end))
    });
    let message = ended?;
    Some(ConditionState::new(
        READY,
        false,
        Reason::CertificateExpired,
        message,
    ))
}

/// The `CertificateExpiring` condition, which warns before clients and other servers reject a certificate.
fn expiring(situation: &Situation<'_>, now: Timestamp) -> ConditionState {
    let due = Listener::ALL.into_iter().find_map(|listener| {
        let tls = situation.certificate(listener)?;
        let end = certificate_end(situation, listener)?;
        (end.duration_since(now) <= tls.notice()).then(|| expiry(listener, tls, "expires", end))
    });
    let Some(message) = due else {
        let message = "no certificate expires soon";
        return ConditionState::new(CERTIFICATE_EXPIRING, false, Reason::NoneSoon, message);
    };
    ConditionState::new(
        CERTIFICATE_EXPIRING,
        true,
        Reason::CertificateExpiring,
        message,
    )
}

/// Describes a certificate that brokers present and that is valid until `end`. `desired` may already be its successor.
fn expiry(listener: Listener, desired: &TlsSecret, verb: &str, end: Timestamp) -> String {
    let (listener, secret) = (listener.name(), &desired.name);
    match x509::validity(&desired.certificate) {
        Some((_, desired_end_s)) if desired_end_s > end.as_second() => format!(
            "the {listener} certificate in use {verb} at {end}, and brokers have not loaded the renewed one \
             from Secret {secret}; see the condition ConfigApplied"
        ),
        _ => format!("the {listener} certificate in Secret {secret} {verb} at {end}; renew it"),
    }
}

/// A condition for a server whose volume is full, because it cannot acknowledge writes.
fn full_volume(servers: &[Server], type_: &'static str, holds: bool) -> Option<ConditionState> {
    let is_full = |server: &&Server| server.stop_safety.as_ref().is_some_and(|found| found.full);
    let server = servers.iter().find(is_full)?;
    let message = format!(
        "the volume of broker {} is full, so it cannot acknowledge writes: raise storage.size or delete \
         messages; writes resume automatically",
        server.name
    );
    Some(ConditionState::new(
        type_,
        holds,
        Reason::VolumeFull,
        message,
    ))
}

/// A condition for a desired certificate that is unusable, so that brokers keep their current one.
fn kept_certificate(
    situation: &Situation<'_>,
    type_: &'static str,
    holds: bool,
) -> Option<ConditionState> {
    let problem = situation.valid.certificates.problem.as_ref()?;
    let message = format!("{problem}; brokers keep their current certificate");
    Some(ConditionState::new(type_, holds, problem.reason(), message))
}

pub fn quorum(observed: &Observed) -> ConditionState {
    if observed.servers.is_empty() {
        return ConditionState {
            type_: QUORUM_HEALTHY,
            holds: None,
            reason: Reason::NoAnswer,
            message: "no broker responds on its monitoring port".to_owned(),
        };
    }
    match &observed.meta_leader {
        Some(leader) => {
            let message = format!("broker {leader} is the meta leader");
            ConditionState::new(QUORUM_HEALTHY, true, Reason::Leader, message)
        }
        None if let Some(store) = stores::returning(&observed.quorum) => {
            store.condition(QUORUM_HEALTHY, false)
        }
        None => {
            let message = "no meta leader: quorum requires a majority of the brokers to reach each other; if the \
                 volumes of the missing brokers are gone for good, delete their PVCs and pods to be offered a \
                 forced recovery";
            ConditionState::new(QUORUM_HEALTHY, false, Reason::NoLeader, message)
        }
    }
}

/// The `Available` condition: whether clients can use the cluster, even while a server is down.
pub fn available(servers: &[Server], quorum: &ConditionState) -> ConditionState {
    let ready = servers
        .iter()
        .filter(|server| server.pod == PodState::Ready);
    let ready = ready.count();
    let message = format!("{ready} of {} brokers are ready", servers.len());
    if ready * 2 <= servers.len() {
        return ConditionState::new(AVAILABLE, false, Reason::TooFewServers, message);
    }
    if quorum.holds != Some(true) {
        return ConditionState::new(AVAILABLE, false, quorum.reason, quorum.message.clone());
    }
    ConditionState::new(AVAILABLE, true, Reason::Serving, message)
}

/// The `ServersApart` condition. Kubernetes silently puts servers on the same node if it has no alternative.
fn apart(situation: &Situation<'_>) -> ConditionState {
    let mut nodes = BTreeMap::new();
    for server in situation.servers {
        let Some(node) = &server.node else {
            continue;
        };
        if let Some(other) = nodes.insert(node, &server.name) {
            let message = format!(
                "brokers {other} and {} share node {node}, so one node failure stops both: one needs a free node that \
                 its volume can reach, and then moves by itself (update.respread) or with `kubectl weir rebalance`; \
                 podTemplate.onePerNode forbids sharing",
                server.name
            );
            return ConditionState::new(SERVERS_APART, false, Reason::NodeShared, message);
        }
    }
    let message = "each broker runs on a separate node";
    ConditionState::new(SERVERS_APART, true, Reason::Apart, message)
}

/// A false `SafeToRestart` condition if a server has yet to catch up, which blocks node drains.
fn catching_up(situation: &Situation<'_>, now: Timestamp) -> Option<ConditionState> {
    let still = situation.catching_up.still.iter();
    let (server, since) = still.min_by_key(|(_, since)| *since)?;
    let (reason, message) = match now.duration_since(*since) <= CATCHING_UP_MAX {
        true => (
            Reason::CatchingUp,
            format!("broker {server} is catching up; node drains are blocked until it is current"),
        ),
        false => (
            Reason::NotCatchingUp,
            format!(
                "broker {server} has been catching up since {since} and blocks node drains: check its log and \
                 /healthz; to proceed anyway, delete the pods on the node being drained"
            ),
        ),
    };
    Some(ConditionState::new(SAFE_TO_RESTART, false, reason, message))
}

/// Adds to `SafeToRestart` that a broker's safe-to-stop check also blocks node drains, if it does.
fn with_drains(situation: &Situation<'_>, mut safe: ConditionState) -> ConditionState {
    let valid = situation.valid;
    let brokers = Vec::from_iter(situation.servers.iter().map(|it| (it.name.clone(), it.pod)));
    let evictable = Evictable::of(valid, &brokers, situation.observed, situation.catching_up);
    let is_blocked = evictable == Evictable::NoBroker && valid.spec.pod_disruption_budget.enabled;
    if is_blocked && matches!(safe.reason, Reason::InUse | Reason::NoAnswer) {
        safe.message = format!("node drains are blocked: {}", safe.message);
    }
    safe
}

pub fn safe(servers: &[Server], observed: &Observed) -> ConditionState {
    if let Some(store) = stores::returning(&observed.quorum) {
        return store.condition(SAFE_TO_RESTART, false);
    }
    for server in servers {
        let Some(stop_safety) = &server.stop_safety else {
            let message = format!(
                "the safe-to-stop check (/safez) returned no result for broker {}",
                server.name
            );
            return ConditionState {
                type_: SAFE_TO_RESTART,
                holds: None,
                reason: Reason::NoAnswer,
                message,
            };
        };
        if !stop_safety.safe {
            let message = format!("broker {}: {}", server.name, roll::blockers(stop_safety));
            return ConditionState::new(SAFE_TO_RESTART, false, Reason::InUse, message);
        }
    }
    let message = "any one broker can be stopped safely";
    ConditionState::new(SAFE_TO_RESTART, true, Reason::Safe, message)
}

fn upgrading(situation: &Situation<'_>) -> ConditionState {
    if let Some(message) = &situation.valid.postponed_update {
        return ConditionState::new(UPGRADING, true, Reason::MigrationPending, message);
    }
    // The condition is false because unready brokers raise no warning while it is true, and this can last for weeks.
    if let Some(message) = &situation.valid.hold.awaited_approval
        && matches!(situation.roll, Decision::Done | Decision::Later { .. })
    {
        return ConditionState::new(UPGRADING, false, Reason::WaitingForApproval, message);
    }
    let waiting = situation.waiting.join(", ");
    if situation.valid.spec.update.strategy == UpdateStrategy::Manual && !waiting.is_empty() {
        let message =
            format!("update.strategy is Manual; delete these pods to update them: {waiting}");
        return ConditionState::new(UPGRADING, true, Reason::WaitingForPerson, message);
    }
    match situation.roll {
        // It is not known yet whether the latest change requires restarts.
        Decision::Done if !is_seen(situation) => ConditionState {
            type_: UPGRADING,
            holds: None,
            reason: Reason::ChangeNotSeen,
            message: "waiting for the StatefulSet controller to observe the latest change"
                .to_owned(),
        },
        Decision::Done => ConditionState::new(
            UPGRADING,
            false,
            Reason::UpToDate,
            "all brokers are up to date",
        ),
        Decision::Restart { server } => {
            let message = format!("restarting broker {server}; pending restart: {waiting}");
            ConditionState::new(UPGRADING, true, Reason::Restarting, message)
        }
        Decision::Later { server } => {
            let message = format!(
                "broker {server} restarts in the next maintenance window; pending restart: {waiting}"
            );
            ConditionState::new(UPGRADING, true, Reason::WaitingForWindow, message)
        }
        Decision::Wait { server, why } => {
            let message = format!("waiting for broker {server}: {why}; pending restart: {waiting}");
            ConditionState::new(UPGRADING, true, Reason::Restarting, message)
        }
    }
}

/// Whether the StatefulSets' statuses reflect the spec that was last applied.
fn is_seen(situation: &Situation<'_>) -> bool {
    situation.applied.stateful_sets.iter().all(fleet::is_seen)
}

/// A `Stalled` condition for a server whose image cannot be pulled, unless its pod is outdated and will be replaced anyway.
fn no_image(situation: &Situation<'_>) -> Option<ConditionState> {
    let waits =
        |server: &&Server| matches!(server.trouble, Some(Trouble::NoImage(_))) && !server.outdated;
    let server = situation.servers.iter().find(waits)?;
    let message = format!(
        "broker {} cannot start{}; correct image or imagePullSecrets; no other broker is restarted until then",
        server.name,
        server.because()
    );
    is_seen(situation).then(|| ConditionState::new(STALLED, true, Reason::ImageNotFetched, message))
}

/// A `Stalled` condition for brokers whose nodes are down. Only a user can know whether a node will return.
fn node_down(servers: &[Server], now: Timestamp) -> Option<ConditionState> {
    let is_affected = |server: &&Server| server.trouble.iter().any(|it| it.awaits_node(now));
    let mut affected = servers.iter().filter(is_affected);
    let first = affected.next()?;
    let mut message = format!("broker {} is not ready{}", first.name, first.because());
    let others = affected.filter_map(|it| Some(format!("{} on {}", it.name, it.node.as_ref()?)));
    let others: Vec<String> = others.collect();
    if !others.is_empty() {
        message += &format!("; also affected: {}", others.join(", "));
    }
    Some(ConditionState::new(
        STALLED,
        true,
        Reason::NodeNotReady,
        message,
    ))
}

/// A `Stalled` condition for a pod that is rejected, or a broker that keeps running out of memory.
fn cannot_run(situation: &Situation<'_>) -> Option<ConditionState> {
    let mut current = situation.servers.iter().filter(|server| !server.outdated);
    current.find_map(|server| {
        let reason = server.trouble.as_ref()?.stalls()?;
        let message = format!("broker {} is not ready{}", server.name, server.because());
        Some(ConditionState::new(STALLED, true, reason, message))
    })
}

fn resizing(situation: &Situation<'_>) -> ConditionState {
    match &situation.plan.next {
        Next::Growing => {
            return ConditionState::new(
                RESIZING,
                true,
                Reason::AddingServers,
                "scaling up: adding brokers",
            );
        }
        Next::Evacuate { server } => {
            let message = format!(
                "scaling down broker {server}: its stream replicas are moving to other brokers"
            );
            return ConditionState::new(RESIZING, true, Reason::Evacuating, message);
        }
        Next::Remove { server } => {
            let message = format!(
                "scaling down broker {server}: evacuation is complete, removing it from the cluster"
            );
            return ConditionState::new(RESIZING, true, Reason::Removing, message);
        }
        Next::Wait { server, why } => {
            let message = format!("scaling down broker {server}: {why}");
            return ConditionState::new(RESIZING, true, Reason::Evacuating, message);
        }
        Next::Refused { server, why } => {
            let message = format!("cannot scale down broker {server}: {why}");
            return ConditionState::new(RESIZING, false, Reason::ScaleDownRefused, message);
        }
        Next::Nothing => {}
    }
    if let Some(why) = &situation.not_growing {
        return ConditionState::new(RESIZING, false, Reason::VolumesNotGrown, why.clone());
    }
    match situation.growing.is_empty() {
        true => ConditionState::new(
            RESIZING,
            false,
            Reason::Settled,
            "broker count and volume sizes match the spec",
        ),
        false => {
            let message = format!("expanding PVCs: {}", situation.growing.join(", "));
            ConditionState::new(RESIZING, true, Reason::GrowingVolumes, message)
        }
    }
}

fn config(situation: &Situation<'_>) -> ConditionState {
    let has_refused = |server: &&Server| server.config == ConfigState::Refused;
    if let Some(server) = situation.servers.iter().find(has_refused) {
        let message = format!(
            "broker {} cannot reload a change, so all other changes, including renewed certificates and removed \
             logins, also wait for its restart",
            server.name
        );
        return ConditionState::new(CONFIG_APPLIED, false, Reason::ReloadRefused, message);
    }
    let is_stale = |server: &&Server| matches!(server.config, ConfigState::Stale { .. });
    if let Some(server) = situation.servers.iter().find(is_stale) {
        let message = format!(
            "broker {} has not loaded the current configuration yet",
            server.name
        );
        return ConditionState::new(CONFIG_APPLIED, false, Reason::Reloading, message);
    }
    let unknown = situation
        .servers
        .iter()
        .find(|server| server.config == ConfigState::Unknown);
    match unknown {
        Some(server) => ConditionState {
            type_: CONFIG_APPLIED,
            holds: None,
            reason: Reason::NoAnswer,
            message: format!(
                "broker {} has not reported its configuration hash",
                server.name
            ),
        },
        None if situation.servers.iter().any(|it| it.keeps_config) => {
            let message =
                "brokers have loaded certificates and logins; other changes wait for a restart";
            ConditionState::new(CONFIG_APPLIED, false, Reason::RestartRequired, message)
        }
        None => {
            let message = "all brokers have loaded the current configuration";
            ConditionState::new(CONFIG_APPLIED, true, Reason::Applied, message)
        }
    }
}

fn stalled(
    situation: &Situation<'_>,
    update: Option<&UpdateStatus>,
    resizing: &ConditionState,
    certificate: Option<&ConditionState>,
    now: Timestamp,
) -> ConditionState {
    if let Next::Refused { .. } = situation.plan.next {
        return ConditionState::new(STALLED, true, resizing.reason, resizing.message.clone());
    }
    if let Some(expired) = certificate {
        return ConditionState::new(STALLED, true, expired.reason, expired.message.clone());
    }
    let problem = situation.valid.certificates.problem.as_ref();
    if problem.is_some_and(|problem| !problem.is_transient())
        && let Some(kept) = kept_certificate(situation, STALLED, true)
    {
        return kept;
    }
    if situation.route_tls.rejected.is_some() {
        let routes = situation.route_tls.condition();
        return ConditionState::new(STALLED, true, routes.reason, routes.message);
    }
    if let Some(full) = full_volume(situation.servers, STALLED, true) {
        return full;
    }
    if let Some(store) = stores::refused(&situation.observed.quorum) {
        return store.condition(STALLED, true);
    }
    if let Some(down) = node_down(situation.servers, now) {
        return down;
    }
    if let Some(missing) = no_image(situation).or_else(|| cannot_run(situation)) {
        return missing;
    }
    if let Some(why) = &situation.not_growing {
        return ConditionState::new(STALLED, true, Reason::VolumesNotGrown, why.clone());
    }
    if let Some(late) = late(situation, update, now) {
        return late;
    }
    ConditionState::new(STALLED, false, Reason::Working, "no manual action required")
}

/// A `Stalled` condition for an evacuation or a rolling update that has exceeded its deadline.
fn late(
    situation: &Situation<'_>,
    update: Option<&UpdateStatus>,
    now: Timestamp,
) -> Option<ConditionState> {
    let spec = &situation.valid.spec;
    let (deadline, reason, what) = match (&situation.plan.next, situation.roll) {
        (Next::Wait { server, why }, _) => {
            let what = format!("evacuation of broker {server} exceeded scaleDown.timeout: {why}");
            (spec.scale_down.timeout, Reason::EvacuationStalled, what)
        }
        // With the `Manual` strategy the user restarts the servers, so no deadline applies.
        (_, Decision::Wait { server, why }) if spec.update.strategy == UpdateStrategy::Rolling => {
            let what = format!(
                "rolling update exceeded update.progressDeadline waiting for broker {server}: {why}"
            );
            (spec.update.progress_deadline, Reason::RollStalled, what)
        }
        _ => return None,
    };
    let since = update?.last_progress_time.as_ref()?;
    let deadline = SignedDuration::from_secs(i64::try_from(deadline.as_secs()).unwrap_or(i64::MAX));
    let is_late = now.duration_since(since.0) > deadline;
    is_late.then(|| ConditionState::new(STALLED, true, reason, what))
}
