//! The pauses between attempts to send log entries to a follower.

use std::time::Duration;

use crate::NodeId;
use crate::reachable::Reachable;

const FIRST: Duration = Duration::from_millis(50);
/// Short, because nothing announces that a replica has recovered.
const REACHABLE_MAX: Duration = Duration::from_millis(400);
/// Long, because [`crate::Consensus::set_reachable`] ends the pause when the server returns.
const UNREACHABLE_MAX: Duration = Duration::from_secs(30);

pub(super) fn pauses(reachable: Reachable, to: NodeId) -> impl Iterator<Item = Duration> {
    let mut pause = FIRST / 2;
    std::iter::repeat_with(move || {
        pause = match reachable.is(to) {
            true => REACHABLE_MAX.min(2 * pause),
            false if reachable.has_ended(to) => UNREACHABLE_MAX,
            false => UNREACHABLE_MAX.min(2 * pause),
        };
        pause
    })
}
