use super::*;
use crate::command::Purge;

const STEP_MESSAGES: u64 = 10;

fn filled() -> Fixture {
    let mut stream = Fixture::new(config());
    for number in 0..100 {
        stream.put(["a.x", "a.y", "b"][number % 3]);
    }
    stream
}

fn purged(stream: &mut Fixture, purge: Purge) -> u64 {
    match stream.answer(Action::Purge(purge)) {
        Ok(Answer::Purged { purged }) => purged,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_purge_in_steps_removes_the_same_messages_and_few_at_a_time() {
    for filter in ["", ">", "a.*", "b", "c", "a..b"] {
        for (upto_seq, keep) in [(0, 0), (5, 0), (77, 0), (500, 0), (0, 3), (0, 30), (0, 500)] {
            let purge = Purge {
                filter: filter.into(),
                upto_seq,
                keep,
            };
            let mut whole = filled();
            let expected = purged(&mut whole, purge.clone());
            let mut stream = filled();
            let mut counts = Vec::new();
            while let Some(step) = stream.machine.purge_step(&purge, STEP_MESSAGES) {
                counts.push(purged(&mut stream, step));
            }
            counts.push(purged(&mut stream, purge.clone()));
            assert_eq!(stream.seqs(), whole.seqs(), "{purge:?}");
            assert_eq!(counts.iter().sum::<u64>(), expected, "{purge:?}");
            let is_bounded = counts.iter().all(|count| *count <= STEP_MESSAGES);
            assert!(is_bounded || counts == [100], "{purge:?}: {counts:?}");
        }
    }
}
