//! The conditions of a Stream that has a mirror or sources. Pure.

use api::status::{READY, REPLICATING};
use api::{StreamStatus, SyncStatus};
use k8s_openapi::jiff::Timestamp;

use super::Say;

const FAILING: &str = "ReplicationFailing";
const ERRORS_SHOWN_MAX: usize = 5;

/// Adds `Replicating`, and passes a failure on to `Ready`. That stays true while any source works, because some of a hub's
/// edge sites are always offline.
pub(crate) fn report(status: &mut StreamStatus, before: Option<&SyncStatus>, now: Timestamp) {
    let origins = status.mirror.iter().chain(&status.sources);
    let total = origins.clone().count();
    if total == 0 {
        return;
    }
    let errors: Vec<String> = origins
        .filter_map(|origin| Some(format!("{}: {}", origin.name, origin.error.as_ref()?)))
        .collect();
    let (reason, message) = match errors.len() {
        0 => ("NoErrors", "no origin reports an error".to_owned()),
        count => {
            let shown = errors[..count.min(ERRORS_SHOWN_MAX)].join("; ");
            let message = format!("replication from {count} of {total} origins fails: {shown}");
            (FAILING, message)
        }
    };
    let generation = status.sync.observed_generation;
    let condition = |type_, holds: bool| {
        let say = Say {
            type_,
            status: if holds { "True" } else { "False" },
            reason,
            message: message.clone(),
        };
        say.condition(generation, before, now)
    };
    let conditions = &mut status.sync.conditions;
    for found in conditions.iter_mut() {
        if found.type_ == READY && found.status == "True" && !errors.is_empty() {
            *found = condition(READY, errors.len() < total);
        }
    }
    conditions.push(condition(REPLICATING, errors.is_empty()));
}

#[cfg(test)]
mod tests {
    use api::stream::SourceStatus;

    use super::super::{Verdict, sync_status};
    use super::*;

    fn conditions(errors: &[Option<&str>]) -> Vec<String> {
        let now = Timestamp::UNIX_EPOCH;
        let source = |error: &Option<&str>| SourceStatus {
            error: error.map(str::to_owned),
            ..SourceStatus::default()
        };
        let mut status = StreamStatus {
            sync: sync_status(&Verdict::Synced, Vec::new(), None, None, now),
            sources: errors.iter().map(source).collect(),
            ..StreamStatus::default()
        };
        report(&mut status, None, now);
        let all = status.sync.conditions.into_iter();
        all.filter(|found| [READY, REPLICATING].contains(&&*found.type_))
            .map(|found| format!("{} {}", found.status, found.reason))
            .collect()
    }

    #[test]
    fn a_stream_whose_origins_all_fail_is_not_ready() {
        let (failing, partly) = ("False ReplicationFailing", "True ReplicationFailing");
        assert_eq!(conditions(&[]), ["True Synced"]);
        assert_eq!(conditions(&[None]), ["True Synced", "True NoErrors"]);
        assert_eq!(conditions(&[None, Some("timeout")]), [partly, failing]);
        assert_eq!(conditions(&[Some("timeout")]), [failing, failing]);
    }
}
