//! What clients may see of the last message of a subject, which is also what a key of a bucket is.

use std::collections::BTreeMap;
use std::fmt::{self, Display};
use std::time::{Duration, Instant};

use e2e::linearizability::{self, Model, Timed};
use parking_lot::Mutex;

/// A message that a client read: its value, and its sequence in the stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Held {
    pub value: u64,
    pub sequence: u64,
}

/// What a client asked and was answered. No value is written twice.
#[derive(Clone, Debug)]
pub enum Call {
    /// Writes if the last message still has this sequence; 0: if there is none.
    Write {
        value: u64,
        expected: u64,
        outcome: Outcome,
    },
    Read(Option<Held>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    StoredAs(u64),
    /// Another sequence was the last one.
    Refused,
    Unknown,
}

impl Display for Call {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Call::Read(Some(held)) => write!(f, "reads {} at {}", held.value, held.sequence),
            Call::Read(None) => write!(f, "reads nothing"),
            Call::Write {
                value,
                expected,
                outcome,
            } => write!(f, "writes {value} after {expected}: {outcome:?}"),
        }
    }
}

/// The last message of a subject.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Register {
    Empty,
    Holds {
        value: u64,
        sequence: u64,
    },
    /// Written without an answer and read by nobody, so that no client can know its sequence.
    Unseen {
        value: u64,
    },
}

impl Register {
    fn has(&self, expected: u64) -> bool {
        match self {
            Register::Empty => expected == 0,
            Register::Holds { sequence, .. } => expected == *sequence,
            Register::Unseen { .. } => false,
        }
    }
}

impl Model for Register {
    type Call = Call;

    fn after(&self, call: &Call) -> Option<Self> {
        let (value, expected, outcome) = match *call {
            Call::Read(found) => {
                let seen = found.map_or(Register::Empty, |held| Register::Holds {
                    value: held.value,
                    sequence: held.sequence,
                });
                return (seen == *self).then_some(seen);
            }
            Call::Write {
                value,
                expected,
                outcome,
            } => (value, expected, outcome),
        };
        match outcome {
            Outcome::Refused => (!self.has(expected)).then(|| self.clone()),
            Outcome::StoredAs(sequence) if sequence > expected => self
                .has(expected)
                .then_some(Register::Holds { value, sequence }),
            Outcome::StoredAs(_) => None,
            Outcome::Unknown => self.has(expected).then_some(Register::Unseen { value }),
        }
    }
}

/// The calls of all clients, by subject.
pub struct Recorder {
    start: Instant,
    calls: Mutex<BTreeMap<String, Vec<Timed<Call>>>>,
}

impl Recorder {
    /// Times are told since `start`.
    pub fn new(start: Instant) -> Self {
        Recorder {
            start,
            calls: Mutex::default(),
        }
    }

    pub fn now(&self) -> Duration {
        self.start.elapsed()
    }

    pub fn add(&self, subject: &str, timed: Timed<Call>) {
        let mut calls = self.calls.lock();
        calls.entry(subject.to_owned()).or_default().push(timed);
    }

    pub fn subjects(&self) -> Vec<String> {
        self.calls.lock().keys().cloned().collect()
    }

    /// What cannot be, by subject.
    pub fn violations(&self) -> Vec<String> {
        let calls = self.calls.lock().clone();
        let checked = calls.into_iter().filter_map(|(subject, calls)| {
            let failure = check(calls).err()?;
            Some(format!("{subject}: {failure}"))
        });
        checked.collect()
    }
}

fn check(mut calls: Vec<Timed<Call>>) -> Result<(), linearizability::Failure> {
    // What was written without an answer got the sequence under which somebody read it.
    let read = calls.iter().filter_map(|timed| match timed.call {
        Call::Read(Some(held)) => Some((held.value, held.sequence)),
        _ => None,
    });
    let read: BTreeMap<u64, u64> = read.collect();
    for timed in &mut calls {
        if let Call::Write { value, outcome, .. } = &mut timed.call
            && *outcome == Outcome::Unknown
            && let Some(sequence) = read.get(value)
        {
            *outcome = Outcome::StoredAs(*sequence);
        }
    }
    linearizability::check(Register::Empty, calls)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each call lasts a second and begins when the one before has ended, unless it has no answer.
    fn one_after_the_other(calls: Vec<Call>) -> Vec<Timed<Call>> {
        let timed = (0u64..).zip(calls).map(|(number, call)| {
            let has_answer = !matches!(
                call,
                Call::Write {
                    outcome: Outcome::Unknown,
                    ..
                }
            );
            Timed {
                client: number as usize,
                began: Duration::from_millis(2000 * number),
                ended: has_answer.then(|| Duration::from_millis(2000 * number + 1000)),
                call,
            }
        });
        timed.collect()
    }

    fn write(value: u64, expected: u64, outcome: Outcome) -> Call {
        Call::Write {
            value,
            expected,
            outcome,
        }
    }

    fn read(value: u64, sequence: u64) -> Call {
        Call::Read(Some(Held { value, sequence }))
    }

    #[track_caller]
    fn assert_passes(calls: Vec<Call>) {
        assert_eq!(check(one_after_the_other(calls)), Ok(()));
    }

    #[track_caller]
    fn assert_fails(calls: Vec<Call>) {
        assert!(check(one_after_the_other(calls)).is_err());
    }

    #[test]
    fn what_one_client_after_the_other_sees_passes() {
        assert_passes(vec![
            Call::Read(None),
            write(1, 0, Outcome::StoredAs(5)),
            write(2, 0, Outcome::Refused),
            write(3, 5, Outcome::Unknown),
            write(4, 5, Outcome::Refused),
            read(3, 9),
            write(5, 9, Outcome::StoredAs(10)),
            read(5, 10),
        ]);
    }

    #[test]
    fn an_acknowledged_write_that_is_gone_fails() {
        assert_fails(vec![write(1, 0, Outcome::StoredAs(5)), Call::Read(None)]);
        assert_fails(vec![
            write(1, 0, Outcome::StoredAs(5)),
            write(2, 5, Outcome::StoredAs(6)),
            read(1, 5),
        ]);
    }

    #[test]
    fn an_old_leader_that_still_answers_fails() {
        assert_fails(vec![
            write(1, 0, Outcome::StoredAs(5)),
            write(2, 5, Outcome::Unknown),
            read(2, 6),
            read(1, 5),
        ]);
    }

    #[test]
    fn two_writers_that_both_replaced_the_same_message_fail() {
        assert_fails(vec![
            write(1, 0, Outcome::StoredAs(5)),
            write(2, 5, Outcome::StoredAs(6)),
            write(3, 5, Outcome::StoredAs(7)),
        ]);
    }

    #[test]
    fn a_value_that_moved_or_that_nobody_wrote_fails() {
        assert_fails(vec![write(1, 0, Outcome::StoredAs(5)), read(1, 6)]);
        assert_fails(vec![write(1, 0, Outcome::StoredAs(5)), read(2, 5)]);
    }

    #[test]
    fn a_refusal_without_a_reason_fails() {
        assert_fails(vec![
            write(1, 0, Outcome::StoredAs(5)),
            write(2, 5, Outcome::Refused),
        ]);
    }
}
