//! Forced recovery after a permanent loss of quorum. Pure.
//!
//! All progress is in the status. The brokers' configuration follows the status that is stored, never the one
//! being computed, so an operator that is killed at any point resumes with the same steps.

mod conditions;
pub mod streams;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use api::cluster::{Cluster, ClusterStatus, RecoveryPhase, RecoveryStatus, RecoveryStream};
use diagnostics::health::{Member, QuorumReport, StreamReport};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::{SignedDuration, Timestamp};

use super::approval::is_approved;
use super::fleet::{ConfigState, Server};
use super::stores;
use crate::conditions::whole_seconds;
use crate::difference::hash;

/// How many kept and how many lost streams the status lists.
pub const LISTED_STREAMS_MAX: usize = 100;
/// The length of the hash that distinguishes the approvals of one Cluster, in hex digits.
const APPROVAL_DIGITS: usize = 8;
/// How long the stores of a running majority wait for a member before a recovery is offered. After an ordinary restart
/// they stop waiting much sooner.
const ABSENCE_MAX: SignedDuration = SignedDuration::from_mins(2);

/// The reports by broker name.
pub type Reports = BTreeMap<String, QuorumReport>;

/// The part of the status that drives a recovery.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct State {
    pub cluster_id: Option<String>,
    pub fenced: Vec<String>,
    pub recovery: Option<RecoveryStatus>,
}

impl State {
    pub fn of(status: Option<&ClusterStatus>) -> State {
        status.map_or_else(State::default, |status| State {
            cluster_id: status.cluster_id.clone(),
            fenced: status.fenced_cluster_ids.clone(),
            recovery: status.recovery.clone(),
        })
    }

    fn phase(&self) -> Option<RecoveryPhase> {
        self.recovery.as_ref().map(|recovery| recovery.phase)
    }

    pub fn is_offered(&self) -> bool {
        self.phase() == Some(RecoveryPhase::AwaitingApproval)
    }

    /// Whether the brokers must get their configuration at once, whatever their health.
    pub fn is_rebuilding(&self) -> bool {
        matches!(
            self.phase(),
            Some(RecoveryPhase::Fencing | RecoveryPhase::Rebuilding)
        )
    }

    /// Whether streams may have only the survivor's replica.
    pub fn is_active(&self) -> bool {
        self.is_rebuilding() || self.phase() == Some(RecoveryPhase::Replicating)
    }

    /// The `recovery` block of a broker's configuration. The survivor gets it last: while its JetStream restarts,
    /// empty brokers without the block would bootstrap a cluster of their own.
    pub fn config(&self, server: &str) -> Option<String> {
        let fenced = serde_json::json!(self.fenced);
        match self.recovery.as_ref().filter(|_| self.is_rebuilding()) {
            Some(recovery)
                if recovery.phase == RecoveryPhase::Rebuilding || recovery.survivor != server =>
            {
                let (id, survivor) = (&recovery.cluster_id, &recovery.survivor);
                Some(format!(
                    "recovery {{ cluster_id: {id:?}, survivor: {survivor:?}, fenced: {fenced} }}"
                ))
            }
            _ => (!self.fenced.is_empty()).then(|| format!("recovery {{ fenced: {fenced} }}")),
        }
    }

    /// Whether a broker needs a restart because it refused the reload or JetStream stayed off.
    /// There is no quorum left that a restart could break.
    pub fn needs_restart(&self, server: &Server, is_unreloaded: bool, reports: &Reports) -> bool {
        let is_off = reports
            .get(&server.name)
            .is_some_and(|report| !has_store(report));
        self.is_rebuilding() && (is_unreloaded || is_off && server.config == ConfigState::Current)
    }

    /// Computes the next state from the brokers' current reports.
    pub fn next(
        mut self,
        cluster: &Cluster,
        servers: &[Server],
        reports: &Reports,
        now: Timestamp,
    ) -> State {
        if self.is_rebuilding() {
            return self.rebuild(servers, reports);
        }
        let offer = |id: &str| offer(id, servers, reports, now);
        self.follow_cluster_id(servers, reports, offer);
        let Some(id) = &self.cluster_id else {
            return self;
        };
        if let Some(mut offer) = offer(id) {
            if is_approved(cluster, &offer.approval) {
                offer.phase = RecoveryPhase::Fencing;
            }
            self.recovery = Some(offer);
            return self;
        }
        let leader = leader_of(id, reports);
        match &mut self.recovery {
            // Withdraw the offer only once it is outdated, so that it stays while the survivor restarts.
            Some(offer)
                if offer.phase == RecoveryPhase::AwaitingApproval
                    && (leader.is_some()
                        || offer.cluster_id != *id
                        || have_returned(offer, reports)) =>
            {
                self.recovery = None;
            }
            Some(recovery)
                if recovery.phase == RecoveryPhase::Replicating
                    && leader.is_some_and(|leader| is_replicated(leader, servers)) =>
            {
                recovery.phase = RecoveryPhase::Completed;
                recovery.completion_time = Some(Time(now));
            }
            _ => {}
        }
        self
    }

    /// Updates the recorded cluster ID. It changes only if no volume of the recorded cluster is left, or if that
    /// cluster has no streams and a survivor of another cluster has some.
    fn follow_cluster_id(
        &mut self,
        servers: &[Server],
        reports: &Reports,
        offer: impl Fn(&str) -> Option<RecoveryStatus>,
    ) {
        let Some(leader) = reports.values().find(|report| report.leads) else {
            // A resource that was recreated without most of its volumes never sees a leader.
            if self.cluster_id.is_none() {
                let survivors = reports.values().filter(|report| report.held_count > 0);
                let mut offers = survivors.filter_map(|report| offer(&report.cluster_id));
                self.cluster_id = offers.next().map(|offer| offer.cluster_id);
            }
            return;
        };
        let is_gone = |id: &String| {
            leader.fenced.contains(id)
                || servers.iter().all(|server| {
                    let report = reports.get(&server.name);
                    report.is_some_and(|report| has_store(report) && report.cluster_id != *id)
                })
        };
        if self.cluster_id.as_ref().is_none_or(is_gone) {
            self.cluster_id = Some(leader.cluster_id.clone());
        }
        if self.cluster_id.as_ref() == Some(&leader.cluster_id) {
            self.fence(&leader.fenced);
            // If the resource was recreated while the survivor was down, the status never recorded the survivor's
            // cluster ID.
            let is_recoverable = |report: &&QuorumReport| {
                !has_streams(leader)
                    && report.held_count > 0
                    && !self.fenced.contains(&report.cluster_id)
                    && offer(&report.cluster_id).is_some()
            };
            if let Some(survivor) = reports.values().find(is_recoverable) {
                self.cluster_id = Some(survivor.cluster_id.clone());
            }
        }
    }

    fn rebuild(mut self, servers: &[Server], reports: &Reports) -> State {
        let Some(mut recovery) = self.recovery.take() else {
            return self;
        };
        let old = recovery.cluster_id.clone();
        let successor = reports.values().find(|report| report.fenced.contains(&old));
        let survivor = reports
            .get(&recovery.survivor)
            .filter(|report| has_store(report));
        let is_survivor_lost = survivor
            .is_some_and(|report| report.cluster_id != old && !report.fenced.contains(&old));
        let responds = |server: &Server| reports.get(&server.name).is_some_and(has_store);
        if is_survivor_lost && successor.is_none() && servers.iter().all(responds) {
            // Nothing is left to rebuild from, so the brokers may bootstrap again.
            return self;
        }
        // Empty brokers may have bootstrapped a cluster before they got the configuration.
        let rivals = reports.values().filter(|report| {
            !["", &old].contains(&report.cluster_id.as_str()) && !report.fenced.contains(&old)
        });
        let rivals: Vec<String> = rivals.map(|report| report.cluster_id.clone()).collect();
        self.fence(&rivals);
        // A broker that is down reads the configuration when it starts.
        let is_fenced = |server: &Server| {
            server.name == recovery.survivor
                || matches!(server.config, ConfigState::Current | ConfigState::Unknown)
        };
        if let Some(successor) = successor {
            self.cluster_id = Some(successor.cluster_id.clone());
            self.fence(&successor.fenced);
            let leader = leader_of(&successor.cluster_id, reports);
            recovery.phase = match leader {
                Some(leader) if leader.members.len() * 2 > servers.len() => {
                    RecoveryPhase::Replicating
                }
                _ => RecoveryPhase::Rebuilding,
            };
        } else if survivor.is_some() && servers.iter().all(is_fenced) {
            recovery.phase = RecoveryPhase::Rebuilding;
        }
        self.recovery = Some(recovery);
        self
    }

    fn fence(&mut self, ids: &[String]) {
        let all: BTreeSet<String> = self.fenced.iter().chain(ids).cloned().collect();
        self.fenced = all.into_iter().collect();
    }
}

fn has_streams(report: &QuorumReport) -> bool {
    report.held_count > 0 || report.missing_count > 0
}

fn has_store(report: &QuorumReport) -> bool {
    !report.peer.is_empty()
}

fn leader_of<'a>(id: &str, reports: &'a Reports) -> Option<&'a QuorumReport> {
    let mut reports = reports.values();
    reports.find(|report| report.leads && report.cluster_id == id)
}

fn is_replicated(leader: &QuorumReport, servers: &[Server]) -> bool {
    let has_joined = |server: &Server| {
        let mut members = leader.members.iter();
        members.any(|member| member.name == server.name)
    };
    leader.under_replicated == 0 && servers.iter().all(has_joined)
}

fn runs_with_its_store(member: &Member, reports: &Reports) -> bool {
    let report = reports.get(&member.name);
    report.is_some_and(|report| report.peer == member.peer)
}

/// Whether the brokers that an offer would give up all run with their stores again.
fn have_returned(offer: &RecoveryStatus, reports: &Reports) -> bool {
    reports.get(&offer.survivor).is_some_and(|survivor| {
        let has_returned = |name: &String| {
            let mut members = survivor.members.iter();
            members.any(|it| it.name == *name && runs_with_its_store(it, reports))
        };
        offer.lost_brokers.iter().all(has_returned)
    })
}

/// The members whose volumes are lost, if the quorum could not return even if every unresponsive broker came back.
/// A volume counts as lost when its broker runs with another store.
fn lost_majority<'a>(members: &'a [Member], reports: &Reports) -> Option<Vec<&'a Member>> {
    let lost = Vec::from_iter(members.iter().filter(|member| {
        let report = reports.get(&member.name);
        report.is_some_and(|report| has_store(report) && report.peer != member.peer)
    }));
    ((members.len() - lost.len()) * 2 <= members.len()).then_some(lost)
}

/// The members that are away, if a connected majority has run for [`ABSENCE_MAX`] and its stores still wait for them.
fn awaited<'a>(
    members: &'a [Member],
    servers: &[Server],
    reports: &Reports,
    now: Timestamp,
) -> Option<Vec<&'a Member>> {
    let (present, away): (Vec<_>, Vec<_>) = members
        .iter()
        .partition(|member| runs_with_its_store(member, reports));
    let has_waited = |member: &&Member| {
        let server = servers.iter().find(|server| server.name == member.name);
        let started = server.and_then(|server| server.started);
        member.online && started.is_some_and(|started| now.duration_since(started) >= ABSENCE_MAX)
    };
    let is_stuck = stores::returning(reports).is_some()
        && !away.is_empty()
        && present.len() * 2 > members.len()
        && present.iter().all(has_waited);
    is_stuck.then_some(away)
}

/// Offers a recovery if most volumes are lost, or if restored stores wait for a member that stays away.
fn offer(
    id: &str,
    servers: &[Server],
    reports: &Reports,
    now: Timestamp,
) -> Option<RecoveryStatus> {
    if leader_of(id, reports).is_some() {
        return None;
    }
    let survivors = reports.iter().filter(|(_, report)| {
        let mut members = report.members.iter();
        report.cluster_id == id && members.any(|member| member.peer == report.peer)
    });
    let (_, newest) = survivors
        .clone()
        .max_by_key(|(_, report)| report.meta_index)?;
    // A member that is away often returns just as the offer is approved. That approval must not cover a later offer.
    let (lost, occasion) = match lost_majority(&newest.members, reports) {
        Some(lost) => (lost, None),
        None => (
            awaited(&newest.members, servers, reports, now)?,
            Some(newest.meta_index),
        ),
    };
    let lost = BTreeSet::from_iter(lost.iter().map(|member| member.name.clone()));
    let (name, survivor) = survivors.max_by_key(|(_, report)| {
        let messages = report.held.iter().filter_map(|stream| stream.last_seq);
        let messages: u128 = messages.map(u128::from).sum();
        (report.held_count, report.meta_index, messages)
    })?;
    // Another cluster's streams may be on brokers that are down.
    let displaced = reports.iter().filter(|(other, report)| {
        let is_rival = report.cluster_id != id && has_streams(report);
        *other != name && (report.held_count > 0 || is_rival)
    });
    let displaced: Vec<String> = displaced.map(|(other, _)| other.clone()).collect();
    let mut approval = hash(&(id, &survivor.peer, survivor.missing_count, &displaced));
    if let Some(occasion) = occasion {
        approval = hash(&(approval, occasion, &lost));
    }
    approval.truncate(APPROVAL_DIGITS);
    Some(RecoveryStatus {
        phase: RecoveryPhase::AwaitingApproval,
        approval: format!("recover-{approval}"),
        cluster_id: id.to_owned(),
        survivor: name.clone(),
        lost_brokers: Vec::from_iter(lost),
        displaced_brokers: displaced,
        kept_stream_count: survivor.held_count,
        kept_streams: survivor.held.iter().map(listed).collect(),
        lost_stream_count: survivor.missing_count,
        lost_streams: survivor.missing.iter().map(listed).collect(),
        completion_time: None,
    })
}

fn listed(stream: &StreamReport) -> RecoveryStream {
    let time = stream.last_ts.filter(|_| stream.last_seq > Some(0));
    let time = time.and_then(|time| time.to_string().parse().ok());
    RecoveryStream {
        account: stream.account.clone(),
        account_name: None,
        name: stream.name.clone(),
        last_sequence: stream.last_seq,
        last_time: time.map(|time| Time(whole_seconds(time))),
    }
}
