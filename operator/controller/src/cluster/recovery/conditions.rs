//! The conditions during a forced recovery. Pure.

use api::cluster::{
    AVAILABLE, QUORUM_HEALTHY, RecoveryPhase, RecoveryStatus, RecoveryStream, SAFE_TO_RESTART,
};
use api::status::{READY, RECONCILING, STALLED};
use api::{APPROVE_ANNOTATION, Reason};
use diagnostics::health::{Member, QuorumReport};

use super::{Reports, State, has_store, stores};
use crate::conditions::ConditionState;

/// How many streams a message names.
const NAMED_MAX: usize = 5;

impl State {
    /// Explains why a recreated Cluster cannot form from volumes without streams, such as those that a scale-down left.
    pub fn obsolete_volumes(&self, brokers: usize, reports: &Reports) -> Option<String> {
        let is_idle = |it: &QuorumReport| has_store(it) && it.held_count == 0 && !it.leads;
        if self.cluster_id.is_some() || reports.len() < brokers || !reports.values().all(is_idle) {
            return None;
        }
        let newest = reports.values().max_by_key(|report| report.meta_index)?;
        let is_lost = |it: &&Member| reports.get(&it.name).is_some_and(|now| now.peer != it.peer);
        let lost = newest.members.iter().filter(is_lost);
        let lost = Vec::from_iter(lost.map(|member| member.name.as_str()));
        let old = reports.iter().filter(|(_, it)| !it.cluster_id.is_empty());
        let old = Vec::from_iter(old.map(|(name, _)| name.as_str())).join(", ");
        (!lost.is_empty() && lost.len() * 2 >= newest.members.len()).then(|| {
            format!(
                "the volumes of {old} belong to an earlier cluster that has no quorum without \
                 the former volumes of {}; restore those or, to discard all data, delete the Cluster and its PVCs and \
                 create it again",
                lost.join(", ")
            )
        })
    }

    /// Replaces the conditions that would otherwise advise users to wait.
    pub fn correct(&self, reports: &Reports, states: &mut [ConditionState]) {
        let Some(recovery) = &self.recovery else {
            return;
        };
        let survivor = &recovery.survivor;
        let (reason, message) = match recovery.phase {
            RecoveryPhase::AwaitingApproval => offer(recovery, reports),
            RecoveryPhase::Fencing => (
                Reason::Recovering,
                format!("forced recovery: fencing all brokers except {survivor}"),
            ),
            RecoveryPhase::Rebuilding => (
                Reason::Recovering,
                format!(
                    "forced recovery: rebuilding the cluster from the volume of broker {survivor}, and waiting \
                     for the other brokers to join"
                ),
            ),
            RecoveryPhase::Replicating => (
                Reason::Recovering,
                format!(
                    "forced recovery: copying streams from broker {survivor} until all brokers have joined and \
                     every stream has all its replicas"
                ),
            ),
            RecoveryPhase::Completed => return,
        };
        let is_waiting = recovery.phase == RecoveryPhase::AwaitingApproval;
        let has_no_quorum = recovery.phase != RecoveryPhase::Replicating;
        let is_stalled =
            |state: &ConditionState| state.type_ == STALLED && state.holds == Some(true);
        let is_stalled = is_waiting || states.iter().any(is_stalled);
        for state in states {
            let holds = match state.type_ {
                READY | SAFE_TO_RESTART => false,
                RECONCILING => !is_stalled,
                STALLED if is_waiting => true,
                AVAILABLE | QUORUM_HEALTHY if has_no_quorum => false,
                _ => continue,
            };
            *state = ConditionState::new(state.type_, holds, reason, message.clone());
        }
    }
}

/// Lists the names of the first few of `count` streams.
pub(super) fn names(streams: &[RecoveryStream], count: u32) -> String {
    let named = streams.iter().take(NAMED_MAX);
    let mut names: Vec<&str> = named.map(|stream| stream.name.as_str()).collect();
    if count as usize > names.len() {
        names.push("...");
    }
    names.join(", ")
}

fn offer(recovery: &RecoveryStatus, reports: &Reports) -> (Reason, String) {
    let RecoveryStatus {
        survivor,
        approval,
        kept_stream_count: kept,
        ..
    } = recovery;
    let lost = match recovery.lost_stream_count {
        0 => String::new(),
        count => {
            let names = names(&recovery.lost_streams, count);
            format!(" It removes {count} stream(s) that {survivor} has no replica of ({names}).")
        }
    };
    let displaced = match recovery.displaced_brokers.join(", ") {
        brokers if brokers.is_empty() => brokers,
        brokers => format!(" It moves the stores of {brokers} aside."),
    };
    let brokers = recovery.lost_brokers.join(", ");
    let is_away = |broker: &String| !reports.get(broker).is_some_and(has_store);
    let (reason, cause, alternative) = match stores::returning(reports) {
        Some(store) if recovery.lost_brokers.iter().any(is_away) => (
            Reason::StoreWaiting,
            format!(
                "{}. Newer data may be on the volumes of {brokers}",
                store.cause()
            ),
            "Start those brokers with their volumes, which loses nothing",
        ),
        _ => (
            Reason::QuorumLost,
            format!("quorum is permanently lost with the volumes of {brokers}"),
            "Restore the volumes",
        ),
    };
    let message = format!(
        "{cause}. A forced recovery keeps {kept} stream(s) from broker {survivor}, without messages that had not \
         reached it; see status.recovery.{lost}{displaced} {alternative}, or approve the recovery with the annotation \
         {APPROVE_ANNOTATION}: {approval}"
    );
    (reason, message)
}
