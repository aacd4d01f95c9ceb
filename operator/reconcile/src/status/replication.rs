//! The conditions of a Stream or KVBucket that has a mirror or sources. Pure.

use api::status::{READY, REPLICATING};
use api::stream::SourceStatus;
use api::{Reason, SyncStatus};
use k8s_openapi::jiff::Timestamp;

use super::ConditionState;
use crate::report::Status;

const ORIGINS_SHOWN_MAX: usize = 5;

/// Adds `Replicating`, and propagates a failure to `Ready`. `Ready` stays true while any source works, because some of a hub's
/// edge sites are always offline.
pub(crate) fn report(status: &mut Status, before: Option<&SyncStatus>, now: Timestamp) {
    let total = status.origins().count();
    if total == 0 {
        return;
    }
    let errors = Vec::from_iter(status.origins().filter_map(describe_error));
    let gaps = Vec::from_iter(status.origins().filter_map(describe_gap));
    let shown = |all: &[String]| all[..all.len().min(ORIGINS_SHOWN_MAX)].join("; ");
    let (reason, message) = match (errors.len(), gaps.len()) {
        (0, 0) => (Reason::NoErrors, "no origin reports an error".to_owned()),
        (0, _) => {
            let shown = shown(&gaps);
            let message = format!("the copy may lack messages that an origin removed: {shown}");
            (Reason::ReplicationGap, message)
        }
        (count, _) => {
            let shown = shown(&errors);
            let message = format!("replication from {count} of {total} origins fails: {shown}");
            (Reason::ReplicationFailing, message)
        }
    };
    let generation = status.sync().observed_generation;
    let condition = |type_, holds: bool| {
        let state = ConditionState {
            type_,
            status: if holds { "True" } else { "False" },
            reason,
            message: message.clone(),
        };
        state.condition(generation, before, now)
    };
    let conditions = &mut status.sync_mut().conditions;
    for found in conditions.iter_mut() {
        if found.type_ == READY && found.status == "True" && !errors.is_empty() {
            *found = condition(READY, errors.len() < total);
        }
    }
    conditions.push(condition(REPLICATING, errors.is_empty() && gaps.is_empty()));
}

fn describe_error(origin: &SourceStatus) -> Option<String> {
    Some(format!("{}: {}", origin.name, origin.error.as_ref()?))
}

fn describe_gap(origin: &SourceStatus) -> Option<String> {
    let (name, gap) = (&origin.name, origin.gap?);
    Some(format!(
        "{name}: up to {} of sequences {} to {}",
        gap.missing, gap.first_sequence, gap.last_sequence
    ))
}

#[cfg(test)]
mod tests {
    use api::KVBucketStatus;
    use api::stream::SourceGap;

    use super::super::{Verdict, sync_status};
    use super::*;

    fn conditions(errors: &[Option<&str>]) -> Vec<String> {
        let source = |error: &Option<&str>| SourceStatus {
            error: error.map(str::to_owned),
            ..SourceStatus::default()
        };
        conditions_of(errors.iter().map(source).collect())
    }

    fn conditions_of(sources: Vec<SourceStatus>) -> Vec<String> {
        let now = Timestamp::UNIX_EPOCH;
        let mut status = Status::KVBucket(KVBucketStatus {
            sync: sync_status(&Verdict::Synced, Vec::new(), None, None, now),
            sources,
            ..KVBucketStatus::default()
        });
        report(&mut status, None, now);
        let all = status.sync().conditions.iter();
        all.filter(|found| [READY, REPLICATING].contains(&&*found.type_))
            .map(|found| format!("{} {}", found.status, found.reason))
            .collect()
    }

    #[test]
    fn a_gap_shows_in_replicating_and_leaves_it_ready() {
        let source = SourceStatus {
            gap: Some(SourceGap::default()),
            ..SourceStatus::default()
        };
        assert_eq!(
            conditions_of(vec![source]),
            ["True Synced", "False ReplicationGap"]
        );
    }

    #[test]
    fn a_gap_is_an_upper_bound() {
        let source = SourceStatus {
            name: "O".to_owned(),
            gap: Some(SourceGap {
                first_sequence: 2,
                last_sequence: 7,
                missing: 6,
            }),
            ..SourceStatus::default()
        };
        assert_eq!(
            describe_gap(&source).unwrap(),
            "O: up to 6 of sequences 2 to 7"
        );
    }

    #[test]
    fn a_copy_whose_origins_all_fail_is_not_ready() {
        let (failing, partly) = ("False ReplicationFailing", "True ReplicationFailing");
        assert_eq!(conditions(&[]), ["True Synced"]);
        assert_eq!(conditions(&[None]), ["True Synced", "True NoErrors"]);
        assert_eq!(conditions(&[None, Some("timeout")]), [partly, failing]);
        assert_eq!(conditions(&[Some("timeout")]), [failing, failing]);
    }
}
