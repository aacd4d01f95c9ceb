//! The [invariants](crate::invariant) of a consumer's replicated state.

use super::{SequencePair, State};
use crate::invariant::Violation;

/// The fields of a state that the invariants check.
#[derive(Clone, Copy, Debug)]
pub(super) struct Positions {
    delivered: SequencePair,
    ack_floor: SequencePair,
    pending: usize,
    repeated: usize,
    dead_letters: usize,
}

fn is_at_most(low: SequencePair, high: SequencePair) -> bool {
    low.consumer_seq <= high.consumer_seq && low.stream_seq <= high.stream_seq
}

impl Positions {
    pub(super) fn of(state: &State) -> Positions {
        Positions {
            delivered: state.delivered,
            ack_floor: state.ack_floor,
            pending: state.pending.len(),
            repeated: state.repeated,
            dead_letters: state.dead_letters_waiting(),
        }
    }

    fn is_ordered(self) -> bool {
        is_at_most(self.ack_floor, self.delivered)
    }

    /// Checks a change from `self` to `after`. The ordering rules are skipped if the ack floor was already ahead of the
    /// last delivery.
    pub(super) fn check(self, after: Positions, is_reset: bool) -> Result<(), Violation> {
        let is_exempt = is_reset || !self.is_ordered();
        let rules = [
            (
                after.is_ordered() || !self.is_ordered(),
                "the ack floor does not pass its last delivery",
            ),
            (
                is_exempt || is_at_most(self.ack_floor, after.ack_floor),
                "the ack floor does not go back",
            ),
            (
                is_exempt || is_at_most(self.delivered, after.delivered),
                "the last delivery does not go back",
            ),
            (
                after.repeated.max(after.dead_letters) <= after.pending,
                "redeliveries and dead letters are pending",
            ),
        ];
        Violation::check(rules, || format!("{self:?} became {after:?}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::consumer::config::AckPolicy;
    use crate::consumer::state::Pending;
    use crate::consumer::{Fact, Progress};

    #[test]
    fn only_a_reset_moves_a_consumer_back() {
        let [low, high] = [3, 9].map(|seq| Positions::of(&State::starting_at(seq)));
        assert_eq!(low.check(high, false), Ok(()));
        assert_eq!(high.check(low, true), Ok(()));
        assert!(high.check(low, false).is_err());
    }

    #[test]
    fn an_ack_floor_that_passes_the_last_delivery_is_reported() {
        let mut state = State::starting_at(2);
        for seq in [1, 9] {
            let pending = Pending {
                consumer_seq: seq,
                time_ns: 0,
                deliveries: 1,
            };
            state.pending.insert(seq, pending);
        }
        let mut progress = Progress::default();
        progress.push(Fact::Acked {
            stream_seq: 1,
            count: 1,
        });
        let applied = state.apply(&progress, AckPolicy::Explicit, &mut Vec::new());
        assert!(applied.unwrap_err().to_string().contains("does not pass"));
    }
}
