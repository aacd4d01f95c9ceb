use super::*;
use crate::command::{DeadLetterBatch, Purge};
use crate::dead_letter::ORIGINS_KEY;

fn target(max_msgs: i64) -> Fixture {
    Fixture::new(StreamConfig {
        max_msgs,
        metadata: [(ORIGINS_KEY.to_owned(), "A, B".to_owned())].into(),
        ..config()
    })
}

/// The number up to which the sender's letters are stored, and whether one was refused.
fn store(target: &mut Fixture, stream: &str, epoch: u64, numbers: &[u64]) -> Option<(u64, bool)> {
    let letters = numbers
        .iter()
        .map(|number| (*number, message("dead.x", &[], "m")));
    let action = Action::StoreDeadLetters(DeadLetterBatch {
        stream: stream.to_owned(),
        consumer: "c".to_owned(),
        epoch,
        letters: letters.collect(),
    });
    assert!(action.is_readable());
    match target.answer(action) {
        Ok(Answer::DeadLettersStored { through, refused }) => Some((through, refused.is_some())),
        _ => None,
    }
}

#[test]
fn a_repetition_is_recognised_after_a_purge_and_a_checkpoint() {
    let mut target = target(-1);
    assert_eq!(store(&mut target, "A", 5, &[5, 7]), Some((7, false)));
    target.answer(Action::Purge(Purge::default())).unwrap();
    let state = target.machine.encode_state();
    assert_eq!(state[0], 6, "a target keeps its format");
    target.machine = StreamMachine::decode_state(state, target.machine.store).unwrap();
    assert_eq!(store(&mut target, "A", 5, &[5, 7, 9]), Some((9, false)));
    assert_eq!(target.seqs(), [3]);
    // Another consumer of the same name, and one of another stream.
    assert_eq!(store(&mut target, "A", 2, &[2]), Some((2, false)));
    assert_eq!(store(&mut target, "B", 5, &[5]), Some((5, false)));
    assert_eq!(store(&mut target, "C", 5, &[5]), None, "not invited");
    assert_eq!(target.seqs(), [3, 4, 5]);
}

#[test]
fn a_full_target_displaces_nothing() {
    let mut target = target(2);
    assert_eq!(target.machine.config().discard, Discard::Old);
    assert_eq!(store(&mut target, "A", 1, &[1, 2, 3]), Some((2, true)));
    assert_eq!(target.seqs(), [1, 2]);
}
