//! The [invariants](crate::invariant) of a stream and its message store.

use messages::State;

use super::StreamMachine;
use crate::invariant::Violation;

impl StreamMachine {
    /// Checks that a command may be applied. Returns the state of the store for [`Self::check_after`].
    pub(super) fn check_before(&self, index: u64) -> Result<State, Violation> {
        let (state, applied, last_seq) = (
            self.store.state(),
            self.applied_index,
            self.checked_last_seq,
        );
        let rules = [
            (index > applied, "the applied index increases"),
            (
                state.last_seq >= last_seq,
                "the last sequence does not go back between commands",
            ),
        ];
        Violation::check(rules, || {
            format!("applied index {applied}, last sequence {last_seq}, now {state:?}")
        })?;
        Ok(state)
    }

    pub(super) fn check_after(&mut self, before: &State) -> Result<(), Violation> {
        let after = self.store.state();
        self.checked_last_seq = after.last_seq;
        check_store(before, &after)?;
        self.consumers.violation.clone().map_or(Ok(()), Err)
    }
}

fn check_store(before: &State, after: &State) -> Result<(), Violation> {
    let new_seqs = after.last_seq.saturating_sub(before.last_seq);
    let span = after
        .last_seq
        .saturating_add(1)
        .checked_sub(after.first_seq);
    let rules = [
        (
            after.last_seq >= before.last_seq,
            "the last sequence does not go back",
        ),
        (
            after.first_seq >= before.first_seq,
            "the first sequence does not go back",
        ),
        (
            span.is_some_and(|span| after.messages <= span),
            "the messages fit between the first and the last sequence",
        ),
        (
            after.messages.saturating_sub(before.messages) <= new_seqs,
            "each new message takes a new sequence",
        ),
        (
            new_seqs > 0 || after.bytes <= before.bytes,
            "only new messages add bytes",
        ),
    ];
    Violation::check(rules, || format!("{before:?} became {after:?}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::{Action, Command};
    use crate::stream::ApplyError;
    use crate::stream::tests::{Fixture, config};

    #[test]
    fn each_rule_of_the_store_is_checked() {
        let before = State {
            messages: 3,
            bytes: 300,
            first_seq: 5,
            last_seq: 9,
            last_time_ns: 1,
            num_deleted: 2,
            num_subjects: 2,
        };
        assert_eq!(check_store(&before, &before), Ok(()));
        let broken = [
            (
                State {
                    last_seq: 8,
                    ..before
                },
                "last sequence does not",
            ),
            (
                State {
                    first_seq: 4,
                    ..before
                },
                "first sequence does not",
            ),
            (
                State {
                    first_seq: 8,
                    ..before
                },
                "fit between",
            ),
            (
                State {
                    first_seq: 11,
                    ..before
                },
                "fit between",
            ),
            (
                State {
                    messages: 4,
                    ..before
                },
                "takes a new sequence",
            ),
            (
                State {
                    bytes: 301,
                    ..before
                },
                "add bytes",
            ),
        ];
        for (after, rule) in broken {
            let violation = check_store(&before, &after).unwrap_err().to_string();
            assert!(violation.contains(rule), "{violation}");
        }
    }

    #[test]
    fn a_command_is_not_applied_twice() {
        let mut stream = Fixture::new(config());
        stream.put("a");
        let command = Command {
            time_ns: 0,
            proposal: None,
            action: Action::Tick,
        };
        let applied = stream
            .machine
            .apply(stream.index, &command, &mut Vec::new());
        assert!(matches!(applied, Err(ApplyError::Invariant(_))));
    }
}
