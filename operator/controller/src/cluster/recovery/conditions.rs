//! The conditions during a forced recovery. Pure.

use api::cluster::{
    AVAILABLE, QUORUM_HEALTHY, RecoveryPhase, RecoveryStatus, RecoveryStream, SAFE_TO_RESTART,
};
use api::status::{READY, RECONCILING, STALLED};
use api::{APPROVE_ANNOTATION, Reason};

use super::State;
use crate::conditions::ConditionState;

/// How many streams a message names.
const NAMED_MAX: usize = 5;

impl State {
    /// Replaces the conditions that would otherwise advise users to wait.
    pub fn correct(&self, states: &mut [ConditionState]) {
        let Some(recovery) = &self.recovery else {
            return;
        };
        let survivor = &recovery.survivor;
        let (reason, message) = match recovery.phase {
            RecoveryPhase::AwaitingApproval => (Reason::QuorumLost, offer(recovery)),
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

fn offer(recovery: &RecoveryStatus) -> String {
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
    format!(
        "quorum is permanently lost with the volumes of {}. A forced recovery keeps {kept} stream(s) from broker \
         {survivor}, without messages that had not reached it; see status.recovery.{lost}{displaced} Restore the \
         volumes, or approve the recovery with the annotation {APPROVE_ANNOTATION}: {approval}",
        recovery.lost_brokers.join(", ")
    )
}
