//! Forced recovery of streams that have lost their quorum while the cluster has kept its own. Pure.
//!
//! The brokers do the work once the lost stores are fenced, so there is no progress to keep.

use api::cluster::{QUORUM_HEALTHY, StreamRecoveryStatus};
use api::status::{READY, RECONCILING, STALLED};
use api::{APPROVE_ANNOTATION, Reason};

use super::conditions::names;
use super::{APPROVAL_DIGITS, Reports, listed};
use crate::conditions::ConditionState;
use crate::difference::hash;

pub fn offer(reports: &Reports) -> Option<StreamRecoveryStatus> {
    let leader = reports.values().find(|report| report.leads)?;
    // Without lost stores, every affected stream is waiting for a broker that is down, which other conditions report.
    let lost = leader.lost_quorum.as_ref();
    let lost = lost.filter(|lost| !lost.peer_ids.is_empty())?;
    let mut approval = hash(&(&lost.peer_ids, lost.kept_count, lost.removed_count));
    approval.truncate(APPROVAL_DIGITS);
    Some(StreamRecoveryStatus {
        approval: format!("recover-streams-{approval}"),
        lost_stores: lost.peer_ids.iter().cloned().collect(),
        kept_stream_count: lost.kept_count,
        kept_streams: lost.kept.iter().map(listed).collect(),
        lost_stream_count: lost.removed_count,
        lost_streams: lost.removed.iter().map(listed).collect(),
    })
}

/// Describes the effect of the recovery, as a phrase that follows "a forced recovery".
pub fn effect(offer: &StreamRecoveryStatus) -> String {
    let (kept, lost) = (offer.kept_stream_count, offer.lost_stream_count);
    let continues = (kept > 0).then(|| {
        format!(
            "continues {kept} stream(s) from a remaining replica, without messages that had not reached it ({})",
            names(&offer.kept_streams, kept)
        )
    });
    let removes = (lost > 0).then(|| {
        format!(
            "removes {lost} stream(s) that have no replica left ({})",
            names(&offer.lost_streams, lost)
        )
    });
    let effects: Vec<String> = continues.into_iter().chain(removes).collect();
    effects.join(", and ")
}

/// Replaces the conditions that would otherwise advise users to wait. `Available` is unchanged, because the other streams work.
pub fn correct(offer: &StreamRecoveryStatus, states: &mut [ConditionState]) {
    let message = format!(
        "streams have permanently lost their quorum with {} volume(s). A forced recovery {}; see \
         status.streamRecovery. Approve it with the annotation {APPROVE_ANNOTATION}: {}",
        offer.lost_stores.len(),
        effect(offer),
        offer.approval
    );
    for state in states {
        let holds = match state.type_ {
            READY | RECONCILING | QUORUM_HEALTHY => false,
            STALLED => true,
            _ => continue,
        };
        *state = ConditionState::new(
            state.type_,
            holds,
            Reason::StreamQuorumLost,
            message.clone(),
        );
    }
}

#[cfg(test)]
mod tests {
    use api::cluster::AVAILABLE;
    use diagnostics::health::QuorumReport;
    use serde_json::json;

    use super::*;

    fn offered(leads: bool, peer_ids: &[&str]) -> Option<StreamRecoveryStatus> {
        let lost = json!({
            "undecided_count": 0,
            "peer_ids": peer_ids,
            "kept_count": 2,
            "kept": [{"account": "A", "name": "ORDERS", "last_seq": 7}],
            "removed_count": 1,
            "removed": [{"account": "A", "name": "SINGLE"}],
        });
        let report = QuorumReport {
            leads,
            lost_quorum: serde_json::from_value(lost).unwrap(),
            ..QuorumReport::default()
        };
        offer(&[("main-0".to_owned(), report)].into())
    }

    #[test]
    fn an_approval_covers_only_the_stores_that_the_leader_named() {
        let approval = |peer_ids| offered(true, peer_ids).unwrap().approval;
        assert_eq!(approval(&["a", "b"]), approval(&["a", "b"]));
        assert_ne!(approval(&["a", "b"]), approval(&["a", "b", "c"]));
        assert_eq!(offered(false, &["a"]), None);
        assert_eq!(offered(true, &[]), None);
    }

    #[test]
    fn the_conditions_report_what_may_be_lost() {
        let offer = offered(true, &["a", "b"]).unwrap();
        let mut states = [STALLED, READY, AVAILABLE]
            .map(|it| ConditionState::new(it, it != STALLED, Reason::Working, ""));
        correct(&offer, &mut states);
        assert_eq!(
            states.each_ref().map(|it| it.holds),
            [true, false, true].map(Some)
        );
        for part in [
            "(ORDERS, ...)",
            "removes 1 stream(s)",
            "(SINGLE)",
            &offer.approval,
        ] {
            assert!(states[0].message.contains(part), "{:?}", states[0]);
        }
    }
}
