//! The status of a Cluster. [`compute`] is pure; [`report`] writes it.

mod condition_states;
mod endpoints;
mod health;
mod members;

use api::Reason;
use api::cluster::{CertificateStatus, Cluster, ClusterStatus, UpdateStatus};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use k8s_openapi::jiff::Timestamp;
use kube::api::{Patch, PatchParams};
use kube::runtime::events::EventType;
use kube::{Resource, ResourceExt};

use super::apply::Applied;
use super::catching_up::CatchingUp;
use super::certificates::{Listener, TlsSecret};
use super::fleet::{ConfigState, PodState, Server};
use super::links::state;
use super::observe::Observed;
use super::recovery::streams;
use super::refusal::Refusal;
use super::roll::Decision;
use super::route_tls::RouteTls;
use super::scale::{Next, Plan};
use super::validate::ValidCluster;
use super::{default_tls, rollback, zones};
use crate::conditions::{self, ConditionState};
use crate::context::{Context, MANAGER};
use crate::names;

pub use health::with_health;

/// The inputs from which the status is computed.
pub struct Situation<'a> {
    pub valid: &'a ValidCluster,
    pub servers: &'a [Server],
    /// Whether any pod of the cluster exists.
    pub has_pods: bool,
    pub plan: &'a Plan,
    pub roll: &'a Decision,
    pub route_tls: &'a RouteTls,
    /// Servers that wait for a restart.
    pub waiting: Vec<String>,
    pub applied: &'a Applied,
    pub observed: &'a Observed,
    pub catching_up: &'a CatchingUp,
    /// The PVCs that are being expanded.
    pub growing: &'a [String],
    /// Why volumes cannot be expanded.
    pub not_growing: Option<String>,
    pub config_hash: Option<String>,
    pub operator_key: String,
}

impl Situation<'_> {
    /// The certificate of a listener that uses TLS.
    fn certificate(&self, listener: Listener) -> Option<&TlsSecret> {
        match listener {
            Listener::Cluster => Some(&self.route_tls.desired),
            Listener::Client
            | Listener::WebSocket
            | Listener::Mqtt
            | Listener::Leafnode
            | Listener::Gateway => self.valid.certificates.of(listener),
        }
    }
}

/// Whether the last reconciliation applied all of the Cluster's objects for its current spec.
pub fn is_settled(cluster: &Cluster) -> bool {
    let status = cluster.status.as_ref();
    status.is_some_and(|status| {
        status.observed_generation == cluster.metadata.generation && status.endpoints.is_some()
    })
}

/// The status of a cluster whose objects were applied.
pub fn compute(cluster: &Cluster, situation: &Situation<'_>, now: Timestamp) -> ClusterStatus {
    let before = cluster.status.clone().unwrap_or_default();
    let valid = situation.valid;
    let ready = situation
        .servers
        .iter()
        .filter(|server| server.pod == PodState::Ready);
    let ready = ready.count();
    let desired = match valid.spec.hibernated {
        true => 0,
        false => situation.servers.len(),
    };
    let own =
        |server: &&Server| server.pool == names::DEFAULT_POOL && server.pod != PodState::Missing;
    let update = update(&before, situation, now);
    let mut states = condition_states::all(situation, update.as_ref(), now);
    let brokers = situation.servers.iter().map(|server| server.name.as_str());
    let links = state::assess(valid, &brokers.collect::<Vec<_>>(), situation.observed);
    states.extend(state::condition(&links));
    let reports = &situation.observed.quorum;
    let recovery = valid.recovery.clone();
    let recovery = recovery.next(cluster, situation.servers, reports, now);
    let stream_recovery = streams::offer(reports);
    if !valid.spec.hibernated {
        recovery.correct(reports, &mut states);
    }
    if let Some(offer) = &stream_recovery {
        streams::correct(offer, &mut states);
    }
    if let Some(refusal) = &valid.hold.refusal {
        refusal.correct(&mut states);
    }
    states.push(zones::condition(reports));
    states.push(default_tls::condition(
        cluster,
        &valid.served().spec,
        situation.observed,
    ));
    states.extend(super::logins::condition(valid));
    let responding = situation.servers.iter().filter_map(|server| {
        Some(super::token_login::Broker {
            name: &server.name,
            is_current: server.config == ConfigState::Current,
            issuers: &situation.observed.servers.get(&server.name)?.token_issuers,
        })
    });
    states.extend(valid.token_login.condition(responding));
    ClusterStatus {
        held_feature_level: rollback::held_level(valid, situation.observed, &before),
        observed_generation: cluster.metadata.generation,
        applied_generation: valid.hold.record.as_ref().map(|it| it.generation),
        conditions: conditions::merge(&before.conditions, states, cluster.metadata.generation, now),
        replicas: count(situation.servers.iter().filter(own).count()),
        ready_replicas: count(ready),
        desired_replicas: Some(valid.pools.iter().map(|it| i32::from(it.replicas)).sum()),
        servers: format!("{ready}/{desired}"),
        selector: selector(&valid.name),
        image: valid.image.clone(),
        meta_leader: situation.observed.meta_leader.clone(),
        cluster_id: recovery.cluster_id,
        fenced_cluster_ids: recovery.fenced,
        recovery: recovery.recovery,
        stream_recovery,
        zone_dependent_streams: zones::dependent_streams(reports),
        members: members::members(&before.members, situation),
        endpoints: Some(endpoints::endpoints(
            &valid.served(),
            &situation.plan.sizes,
            situation.applied,
            situation.observed,
        )),
        links: links.iter().map(state::Link::status).collect(),
        certificates: certificates(situation),
        config_hash: situation.config_hash.clone(),
        operator_key: Some(situation.operator_key.clone()),
        update,
        volume_size: valid.pools.first().map(|pool| pool.volume),
        unbound_pools: before.unbound_pools,
        mqtt_waits_by_default: valid.mqtt_waits_by_default,
        rebalance: before.rebalance,
        unmanaged: before.unmanaged,
    }
}

/// The status of a Cluster that cannot progress without a user's action.
pub fn stalled(cluster: &Cluster, reason: Reason, message: &str, now: Timestamp) -> ClusterStatus {
    let mut status = cluster.status.clone().unwrap_or_default();
    let states = vec![
        ConditionState::new(api::status::READY, false, reason, message),
        ConditionState::new(api::status::RECONCILING, false, reason, message),
        ConditionState::new(api::status::STALLED, true, reason, message),
    ];
    keep_others(&mut status, states, cluster, now);
    status
}

/// The status of a Cluster whose spec is refused, and that has no last applied spec to run instead.
pub fn refused(cluster: &Cluster, refusal: &Refusal, now: Timestamp) -> ClusterStatus {
    let reason = refusal.reason;
    let message = refusal.message.as_str();
    let mut status = match refusal.is_transient {
        true => waiting(cluster, reason, message, now),
        false => stalled(cluster, reason, message, now),
    };
    let config = ConditionState {
        type_: api::cluster::CONFIG_APPLIED,
        // It is not known what running brokers have loaded.
        holds: status.members.is_empty().then_some(false),
        reason,
        message: message.to_owned(),
    };
    let ready = ConditionState::new(api::status::READY, false, reason, message);
    keep_others(&mut status, vec![ready, config], cluster, now);
    status.applied_generation.get_or_insert(0);
    status
}

/// The status of a Cluster whose brokers are too old for this operator. `Upgrading` keeps the refusal while they are down.
pub fn too_old(cluster: &Cluster, message: &str, now: Timestamp) -> ClusterStatus {
    let reason = Reason::BrokersTooOld;
    let mut status = stalled(cluster, reason, message, now);
    let state = ConditionState::new(api::cluster::UPGRADING, false, reason, message);
    keep_others(&mut status, vec![state], cluster, now);
    status
}

/// The status of a Cluster whose reconciliation failed and will be retried.
pub fn failing(cluster: &Cluster, message: &str, now: Timestamp) -> ClusterStatus {
    waiting(cluster, Reason::Failed, message, now)
}

/// The status of a Cluster whose reconciliation is waiting for something.
pub fn waiting(cluster: &Cluster, reason: Reason, message: &str, now: Timestamp) -> ClusterStatus {
    let mut status = cluster.status.clone().unwrap_or_default();
    let generation = cluster.metadata.generation;
    let mut states = vec![
        ConditionState::new(api::status::RECONCILING, true, reason, message),
        ConditionState::new(
            api::status::STALLED,
            false,
            Reason::Working,
            "no manual action required",
        ),
    ];
    // A `Ready` condition from an older generation, or a missing one, is not valid for this generation.
    if status.observed_generation != generation {
        states.push(ConditionState::new(
            api::status::READY,
            false,
            reason,
            message,
        ));
    }
    keep_others(&mut status, states, cluster, now);
    status
}

/// The status of a Cluster whose reconciliation is paused.
pub fn paused(cluster: &Cluster, now: Timestamp) -> ClusterStatus {
    let mut status = cluster.status.clone().unwrap_or_default();
    let (reason, message) = (
        Reason::Paused,
        "reconciliation is paused; set paused: false to resume",
    );
    let mut states = vec![
        ConditionState::new(api::status::RECONCILING, false, reason, message),
        ConditionState::new(api::status::STALLED, false, reason, message),
    ];
    // A `Ready` condition from an older generation is not valid for this one.
    if status.observed_generation != cluster.metadata.generation {
        states.push(ConditionState {
            type_: api::status::READY,
            holds: None,
            reason,
            message: message.to_owned(),
        });
    }
    keep_others(&mut status, states, cluster, now);
    status
}

fn keep_others(
    status: &mut ClusterStatus,
    states: Vec<ConditionState>,
    cluster: &Cluster,
    now: Timestamp,
) {
    let generation = cluster.metadata.generation;
    status.conditions = conditions::update(&status.conditions, states, generation, now);
    status.observed_generation = generation;
}

/// Writes the status if it has changed, and emits Events for the changed conditions.
///
/// # Errors
/// If a request to the API server fails.
pub async fn report(
    cluster: &Cluster,
    context: &Context,
    status: ClusterStatus,
) -> kube::Result<()> {
    let before = cluster.status.clone().unwrap_or_default();
    if before == status {
        return Ok(());
    }
    // `topology::enforcement` owns this field.
    let status = ClusterStatus {
        unmanaged: None,
        ..status
    };
    let namespace = cluster.namespace().unwrap_or_default();
    let api = context.status_api(&Cluster::kind(&()), &namespace);
    let patch = serde_json::json!({
        "apiVersion": api::ALPHA_API_VERSION,
        "kind": Cluster::kind(&()),
        "metadata": { "name": cluster.name_any() },
        "status": &status,
    });
    let params = PatchParams::apply(MANAGER).force();
    match api
        .patch_status(&cluster.name_any(), &params, &Patch::Apply(&patch))
        .await
    {
        // The Cluster was deleted in the meantime.
        Err(kube::Error::Api(status)) if status.is_not_found() => return Ok(()),
        outcome => drop(outcome?),
    }
    let reference = cluster.object_ref(&());
    for (type_, condition) in notable_changes(&before.conditions, &status.conditions) {
        if let Some(reason) = Reason::parse(&condition.reason) {
            context
                .event(&reference, type_, reason, &condition.message)
                .await;
        }
    }
    Ok(())
}

/// The changed conditions that deserve an Event: readiness, work in progress and problems.
fn notable_changes<'a>(
    before: &[Condition],
    after: &'a [Condition],
) -> Vec<(EventType, &'a Condition)> {
    let of = |conditions: &'_ [Condition], type_: &str| {
        let mut found = conditions.iter().filter(|found| found.type_ == type_);
        let found = found.next();
        found.map(|found| (found.status.clone(), found.reason.clone()))
    };
    let is_true = |conditions: &[Condition], type_: &str| {
        of(conditions, type_).is_some_and(|(status, _)| status == "True")
    };
    // Servers are expected to be unready during a rolling update or scaling, so that is no reason for a warning.
    let is_changing = [api::cluster::UPGRADING, api::cluster::RESIZING]
        .iter()
        .any(|type_| is_true(after, type_));
    let is_lost = is_true(before, api::status::READY) && !is_changing;
    let is_new = |condition: &&Condition| {
        let now = (condition.status.clone(), condition.reason.clone());
        of(before, &condition.type_) != Some(now)
    };
    let event = |condition: &'a Condition| {
        let holds = condition.status == "True";
        let type_ = match condition.type_.as_str() {
            api::status::READY if holds => EventType::Normal,
            api::status::READY if is_lost && condition.reason == Reason::ServersNotReady => {
                EventType::Warning
            }
            // Every store waits for a moment when its broker starts.
            api::status::READY if condition.reason == Reason::StoreWaiting && !is_changing => {
                EventType::Warning
            }
            api::status::READY
                if condition.reason == Reason::StoreRebuilding
                    || condition.reason == Reason::StoreSetAside =>
            {
                EventType::Warning
            }
            api::status::STALLED if holds => EventType::Warning,
            api::status::RECONCILING if condition.reason == Reason::Failed => EventType::Warning,
            api::cluster::CERTIFICATE_EXPIRING if holds => EventType::Warning,
            api::cluster::SAFE_TO_RESTART if condition.reason == Reason::NotCatchingUp => {
                EventType::Warning
            }
            api::cluster::QUORUM_HEALTHY | api::cluster::SERVERS_APART
                if condition.status == "False" =>
            {
                EventType::Warning
            }
            api::cluster::ZONE_TOLERANT if condition.reason == Reason::StreamsDependOnZone => {
                EventType::Warning
            }
            api::cluster::UPGRADING | api::cluster::RESIZING if holds => EventType::Normal,
            api::cluster::UPGRADING if condition.reason == Reason::WaitingForApproval => {
                EventType::Normal
            }
            api::cluster::LOGINS_RESOLVED if !holds => EventType::Warning,
            api::cluster::TOKEN_LOGIN_READY
                if !holds && condition.reason != Reason::BrokerNotReady =>
            {
                EventType::Warning
            }
            api::cluster::ROUTES_AUTHENTICATED => EventType::Normal,
            api::cluster::LINKS_CONNECTED if holds => EventType::Normal,
            api::cluster::LINKS_CONNECTED
                if !Reason::parse(&condition.reason).is_some_and(state::is_transient_reason) =>
            {
                EventType::Warning
            }
            _ => return None,
        };
        Some((type_, condition))
    };
    after.iter().filter(is_new).filter_map(event).collect()
}

/// The servers that a rolling update or an evacuation has yet to handle, and the time of its last progress.
fn update(
    before: &ClusterStatus,
    situation: &Situation<'_>,
    now: Timestamp,
) -> Option<UpdateStatus> {
    let mut waiting = situation.waiting.clone();
    if let Next::Evacuate { server } | Next::Remove { server } | Next::Wait { server, .. } =
        &situation.plan.next
    {
        waiting.push(server.clone());
    }
    if waiting.is_empty() {
        return None;
    }
    let former = before.update.as_ref();
    let is_left = |server: &String| waiting.contains(server);
    let goes_on = former.filter(|former| former.waiting.iter().all(is_left));
    let since = goes_on.and_then(|former| former.last_progress_time.clone());
    if let Decision::Later { .. } = situation.roll {
        // Waiting for a maintenance window does not count toward the progress deadline.
        return Some(UpdateStatus {
            waiting,
            last_progress_time: None,
        });
    }
    Some(UpdateStatus {
        waiting,
        last_progress_time: Some(since.unwrap_or(Time(now))),
    })
}

fn certificates(situation: &Situation<'_>) -> Vec<CertificateStatus> {
    let used = Listener::ALL.into_iter().filter_map(|listener| {
        let tls = situation.certificate(listener)?;
        let switch_time = situation.valid.certificates.ca_switch_times.get(&listener);
        Some(CertificateStatus {
            listener: listener.name().to_owned(),
            secret_name: tls.name.clone(),
            revision: Some(tls.revision()),
            ca_switch_time: switch_time.copied().map(Time),
            not_after: certificate_end(situation, listener).map(Time),
        })
    });
    used.collect()
}

/// The earliest expiry among the certificates that servers present on a listener.
fn certificate_end(situation: &Situation<'_>, listener: Listener) -> Option<Timestamp> {
    let servers = situation.observed.servers.values();
    let ends = servers.filter_map(|report| report.certificate_ends.get(&listener).copied());
    ends.min()
}

fn selector(cluster: &str) -> String {
    let labels = names::pool_selector(cluster, names::DEFAULT_POOL);
    let pairs: Vec<String> = labels
        .iter()
        .map(|(key, value)| format!("{key}={value}"))
        .collect();
    pairs.join(",")
}

fn count(servers: usize) -> i32 {
    i32::try_from(servers).unwrap_or(i32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_configuration_that_is_refused_is_not_applied() {
        let cluster = Cluster::new("shop", Default::default());
        let refusal = Refusal::lasting(Reason::InvalidConfig, "unknown field".to_owned());
        let status = refused(&cluster, &refusal, Timestamp::UNIX_EPOCH);
        let has = |type_: &str, holds: &str| {
            status
                .conditions
                .iter()
                .any(|it| it.type_ == type_ && it.status == holds)
        };
        assert!(has(api::cluster::CONFIG_APPLIED, "False") && has(api::status::STALLED, "True"));
        assert_eq!(status.applied_generation, Some(0));
    }

    #[test]
    fn only_notable_condition_changes_cause_events() {
        let now = Timestamp::UNIX_EPOCH;
        let conditions = |states| conditions::merge(&[], states, Some(1), now);
        let before = conditions(vec![
            ConditionState::new(api::status::READY, true, api::Reason::Ready, ""),
            ConditionState::new(api::status::STALLED, false, api::Reason::Working, ""),
        ]);
        assert!(notable_changes(&before, &before).is_empty());
        let rolling = conditions(vec![
            ConditionState::new(api::status::READY, false, api::Reason::ServersNotReady, ""),
            ConditionState::new(api::status::STALLED, false, api::Reason::Working, ""),
            ConditionState::new(api::cluster::UPGRADING, true, api::Reason::Restarting, ""),
        ]);
        let event: Vec<&str> = notable_changes(&before, &rolling)
            .iter()
            .map(|(_, condition)| condition.reason.as_str())
            .collect();
        assert_eq!(event, ["Restarting"]);
        let stalled = conditions(vec![ConditionState::new(
            api::status::STALLED,
            true,
            api::Reason::RollStalled,
            "",
        )]);
        assert!(matches!(
            notable_changes(&rolling, &stalled)[..],
            [(EventType::Warning, _)]
        ));
        let safe = |reason| {
            let state = ConditionState::new(api::cluster::SAFE_TO_RESTART, false, reason, "");
            conditions(vec![state])
        };
        let late = safe(Reason::NotCatchingUp);
        assert!(notable_changes(&late, &safe(api::Reason::CatchingUp)).is_empty());
        assert!(matches!(
            notable_changes(&safe(api::Reason::CatchingUp), &late)[..],
            [(EventType::Warning, _)]
        ));
    }

    #[test]
    fn a_paused_cluster_with_a_changed_spec_has_unknown_readiness() {
        let now = Timestamp::UNIX_EPOCH;
        let mut cluster = Cluster::new("shop", Default::default());
        let ready = ConditionState::new(api::status::READY, true, api::Reason::Ready, "");
        cluster.metadata.generation = Some(2);
        let mut seen = |generation| {
            cluster.status = Some(ClusterStatus {
                observed_generation: Some(generation),
                conditions: conditions::merge(&[], vec![ready.clone()], None, now),
                ..ClusterStatus::default()
            });
            let conditions = paused(&cluster, now).conditions;
            let found = conditions
                .iter()
                .find(|one| one.type_ == api::status::READY);
            found.expect("it is there").status.clone()
        };
        assert_eq!(seen(1), "Unknown");
        assert_eq!(seen(2), "True");
    }

    #[test]
    fn unready_servers_cause_a_warning_except_during_a_change() {
        let conditions = |ready: &str, reason: Reason, is_upgrading: bool| {
            let states = vec![
                ConditionState::new(api::status::READY, ready == "True", reason, ""),
                ConditionState::new(
                    api::cluster::UPGRADING,
                    is_upgrading,
                    api::Reason::Working,
                    "",
                ),
            ];
            conditions::merge(&[], states, None, Timestamp::UNIX_EPOCH)
        };
        let event = |before: &[Condition], after: &[Condition]| {
            let notable_changes = notable_changes(before, after);
            let warnings = notable_changes
                .iter()
                .filter(|(type_, _)| *type_ == EventType::Warning);
            warnings.count()
        };
        let well = conditions("True", api::Reason::Ready, false);
        let lost = conditions("False", Reason::ServersNotReady, false);
        assert_eq!(event(&well, &lost), 1);
        assert_eq!(event(&lost, &lost), 0);
        assert_eq!(event(&[], &lost), 0);
        let rolled = conditions("False", Reason::ServersNotReady, true);
        assert_eq!(event(&well, &rolled), 0);
        for (reason, is_upgrading, warnings) in [
            (Reason::StoreWaiting, false, 1),
            (Reason::StoreWaiting, true, 0),
            (Reason::StoreRebuilding, true, 1),
            (Reason::StoreSetAside, true, 1),
        ] {
            let after = conditions("False", reason, is_upgrading);
            assert_eq!(event(&lost, &after), warnings, "{reason}");
        }
        assert_eq!(
            event(&well, &conditions("False", api::Reason::Hibernated, false)),
            0
        );
    }
}
