//! Decides how to correct a replica's drift. No I/O.

use consensus::NodeId;
use coordination::drift::Drift;
use replicas::meta::Assignment;

/// Whether a read index has just confirmed the meta state.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Meta {
    Current,
    MayLag,
}

/// The next correction. `R` is the open replica.
#[derive(Debug, PartialEq)]
pub(super) enum Step<R> {
    Close(R),
    ConfirmDeparture,
    Remove(u64),
    Open(Assignment),
    MarkOffline(u64, String),
    Recover(Assignment),
    Reassign(R, Assignment),
    Converge(R),
    /// The meta state has changed since the comparison.
    CompareAgain,
}

/// `open` is the open replica with its group.
pub(super) fn decide<R>(
    drift: Drift,
    stream: Option<Assignment>,
    open: Option<(u64, R)>,
    here: NodeId,
    may_delete: impl Fn(u64) -> bool,
) -> Step<R> {
    match (drift, stream, open) {
        (Drift::Excluded, _, Some((_, replica))) => Step::Close(replica),
        (Drift::Unassigned { group }, ..) if may_delete(group) => Step::Remove(group),
        (Drift::Unassigned { .. }, ..) => Step::ConfirmDeparture,
        (Drift::Missing, Some(stream), _) if stream.is_held_by(here) => Step::Open(stream),
        (Drift::Failed(reason), _, Some((group, _))) => Step::MarkOffline(group, reason),
        (Drift::Offline { group, .. }, Some(it), _) if it.group == group => Step::Recover(it),
        (Drift::Outdated, Some(stream), Some((group, replica))) if stream.group == group => {
            match stream.unsupported() {
                None => Step::Reassign(replica, stream),
                // A newer release updated the stream. Its files stay unchanged, and the next attempt to open it
                // reports it as offline.
                Some(_) => Step::Close(replica),
            }
        }
        (Drift::Config | Drift::Members, _, Some((_, replica))) => Step::Converge(replica),
        _ => Step::CompareAgain,
    }
}

/// A lagging meta state may miss that the stream has moved back, and that this replica votes again.
pub(super) fn may_delete(stream: Option<Assignment>, here: NodeId, meta: Meta) -> bool {
    stream.is_none_or(|it| meta == Meta::Current && !it.is_held_by(here))
}

#[cfg(test)]
mod tests {
    use super::*;

    const HERE: NodeId = NodeId(1);

    fn on(node: u64) -> Assignment {
        Assignment {
            group: 7,
            replicas: vec![NodeId(node)],
            ..crate::testing::assignment(Default::default())
        }
    }

    #[test]
    fn a_replica_is_deleted_only_if_its_stream_is_gone_or_certainly_elsewhere() {
        for (node, meta, expected) in [
            (None, Meta::MayLag, Step::<()>::Remove(7)),
            (Some(2), Meta::Current, Step::Remove(7)),
            (Some(2), Meta::MayLag, Step::ConfirmDeparture),
            (Some(1), Meta::Current, Step::ConfirmDeparture),
        ] {
            let drift = Drift::Unassigned { group: 7 };
            let is_allowed = |_| may_delete(node.map(on), HERE, meta);
            assert_eq!(decide(drift, None, None, HERE, is_allowed), expected);
        }
    }

    #[test]
    fn drift_is_corrected_only_while_the_assignment_still_matches() {
        for (drift, node, open, expected) in [
            (Drift::Missing, 1, None, Step::Open(on(1))),
            (Drift::Missing, 2, None, Step::CompareAgain),
            (Drift::Outdated, 1, Some(7), Step::Reassign((), on(1))),
            (Drift::Outdated, 1, Some(6), Step::CompareAgain),
            (Drift::Excluded, 1, Some(7), Step::Close(())),
            (Drift::Members, 1, Some(7), Step::Converge(())),
        ] {
            let (stream, open) = (Some(on(node)), open.map(|group| (group, ())));
            assert_eq!(decide(drift, stream, open, HERE, |_| true), expected);
        }
    }
}
