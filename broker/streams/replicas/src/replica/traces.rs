//! Traced publishes: the stream's decision about each is reported to the client that requested the trace.

use std::sync::Arc;

use bytes::Bytes;
use jetstream::command::Action;
use jetstream::{ApiError, Effect, PubAck, Publish, StreamMachine};
use wire::headers;

use crate::bus::{Follower, Kept, Outgoing};
use crate::replica::Replica;
use crate::replica::acks::publish_reply;

/// The reason that is given for a message which the stream already has.
pub const DUPLICATE: &str = "msgid is duplicate";

/// The trace followers of a batch, each with the position of its publish. The list is nearly always empty.
#[derive(Debug, Clone, Default)]
pub struct Traces(Vec<(usize, Arc<dyn Follower>)>);

impl Traces {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Positions are added in order.
    pub(crate) fn add(&mut self, position: usize, follower: Arc<dyn Follower>) {
        self.0.push((position, follower));
    }

    /// Takes the traces of the first `count` publishes, and renumbers the remaining positions from 0.
    pub(crate) fn split_to(&mut self, count: usize) -> Traces {
        if self.is_empty() {
            return Traces::default();
        }
        let end = self.0.partition_point(|(position, _)| *position < count);
        let later = self.0.split_off(end);
        let moved = later
            .into_iter()
            .map(|(position, follower)| (position - count, follower));
        Traces(std::mem::replace(&mut self.0, moved.collect()))
    }

    /// Takes the follower of one publish.
    pub(crate) fn take(&mut self, position: usize) -> Option<Arc<dyn Follower>> {
        let index = self.0.binary_search_by_key(&position, |(at, _)| *at).ok()?;
        Some(self.0.remove(index).1)
    }

    /// Reports to all followers that their publishes were refused.
    pub(crate) fn refuse(&self, reason: &str) {
        for (_, follower) in &self.0 {
            follower.decided(Err(reason.to_owned()));
        }
    }

    /// Reports the outcome of each publish to its follower, after the command was applied.
    pub(crate) fn tell(&self, machine: &StreamMachine, action: &Action, effects: &[Effect]) {
        for effect in effects {
            let (position, outcome) = match effect {
                Effect::Published { position, outcome } | Effect::Judged { position, outcome } => {
                    (position, outcome)
                }
                _ => continue,
            };
            match action {
                Action::PublishBatch(messages)
                | Action::ObjectBatch(messages)
                | Action::FastBatch { messages, .. } => {
                    let found = self.0.binary_search_by_key(position, |(at, _)| *at);
                    if let (Ok(index), Some(message)) = (found, messages.get(*position)) {
                        tell(&*self.0[index].1, machine, message, outcome);
                    }
                }
                Action::AtomicBatch { messages, .. } => {
                    self.report_together(machine, messages, *position, outcome);
                }
                _ => {}
            }
        }
    }

    /// Reports the outcome of an atomic batch. If the batch was refused, `decisive` is the position of the message that
    /// caused it.
    fn report_together(
        &self,
        machine: &StreamMachine,
        messages: &[Publish],
        decisive: usize,
        outcome: &Result<PubAck, ApiError>,
    ) {
        for (position, follower) in &self.0 {
            match (messages.get(*position), outcome) {
                (Some(message), _) if outcome.is_ok() || *position == decisive => {
                    tell(&**follower, machine, message, outcome);
                }
                (_, Err(error)) => {
                    let number = decisive + 1;
                    follower.decided(Err(format!("batch rejected at message {number}: {error}")));
                }
                // The message only committed the batch, and is not stored.
                (_, Ok(_)) => {}
            }
        }
    }
}

fn tell(
    follower: &dyn Follower,
    machine: &StreamMachine,
    message: &Publish,
    outcome: &Result<PubAck, ApiError>,
) {
    match outcome {
        Ok(ack) if ack.duplicate => follower.decided(Err(DUPLICATE.to_owned())),
        Ok(ack) => {
            let subject = machine.kept_subject(&message.subject, ack.seq);
            follower.decided(Ok(Kept {
                subject: &subject,
                is_wanted: machine.has_interest(&subject),
            }));
        }
        Err(error) => follower.decided(Err(reason(message, error))),
    }
}

/// Why a message was refused, in nats-server's words. For a sequence mismatch, the text names both sequences.
fn reason(message: &Publish, error: &ApiError) -> String {
    let without_code = [
        ApiError::STREAM_NOT_MATCH.err_code,
        ApiError::stream_rollup_failed("").err_code,
    ];
    if without_code.contains(&error.err_code) {
        return error.description.clone().into_owned();
    }
    if error.err_code != ApiError::stream_wrong_last_sequence(0).err_code {
        return error.to_string();
    }
    let of_subject = headers::get(&message.headers, "Nats-Expected-Last-Subject-Sequence");
    let of_stream = headers::get(&message.headers, "Nats-Expected-Last-Sequence");
    let (what, expected) = match of_subject {
        Some(expected) => ("last sequence by subject mismatch", expected),
        None => ("last sequence mismatch", of_stream.unwrap_or_default()),
    };
    let expected = String::from_utf8_lossy(expected);
    let last = error.description.rsplit(' ').next().unwrap_or_default();
    format!("{what}: {expected} vs {last}")
}

/// A publish that is only traced, and never stored.
#[derive(Debug)]
pub struct DryRun {
    pub message: Publish,
    pub reply: Option<Bytes>,
    pub follower: Arc<dyn Follower>,
    /// How many publishes without a reply subject had arrived before it.
    pub after: u64,
}

/// Starts a dry run of a message, and reports the outcome to its follower. The publisher is notified only if the
/// message would be refused.
pub(crate) fn start_dry_run(replica: &Replica, dry_run: DryRun, out: &mut Vec<Outgoing>) {
    let (message, follower) = (dry_run.message, dry_run.follower);
    let outcome = replica.query(|machine| machine.rehearse(&message));
    let no_ack = replica.read(|machine| {
        tell(&*follower, machine, &message, &outcome);
        machine.config().no_ack
    });
    let is_taken = outcome.as_ref().is_ok_and(|ack| !ack.duplicate);
    if let Some(reply) = dry_run.reply.filter(|_| !is_taken && !no_ack) {
        out.push(publish_reply(&replica.acks, reply, &outcome));
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use jetstream::StreamConfig;
    use messages::MemoryStore;
    use parking_lot::Mutex;

    use super::*;

    #[derive(Debug, Default)]
    struct Notes(Mutex<Vec<String>>);

    impl Follower for Notes {
        fn decided(&self, outcome: Result<Kept<'_>, String>) {
            self.0.lock().push(match outcome {
                Ok(kept) => format!(
                    "{} {}",
                    String::from_utf8_lossy(kept.subject),
                    kept.is_wanted
                ),
                Err(reason) => reason,
            });
        }
    }

    fn followed(positions: &[usize]) -> (Traces, Vec<Arc<Notes>>) {
        let notes: Vec<Arc<Notes>> = positions.iter().map(|_| Arc::default()).collect();
        let mut traces = Traces::default();
        for (position, notes) in positions.iter().zip(&notes) {
            traces.add(*position, notes.clone());
        }
        (traces, notes)
    }

    fn message(expected: &str) -> Publish {
        let headers = match expected {
            "" => Vec::new(),
            sequence => headers::with(b"", "Nats-Expected-Last-Sequence", sequence),
        };
        Publish {
            subject: Bytes::from_static(b"a"),
            headers: headers.into(),
            payload: Bytes::new(),
        }
    }

    fn apply(action: Action, traces: &Traces) {
        let config = StreamConfig {
            allow_atomic: true,
            ..StreamConfig::default()
        };
        let mut machine = StreamMachine::new(config, 0, Box::new(MemoryStore::new()));
        let command = jetstream::Command {
            time_ns: 0,
            proposal: None,
            action,
        };
        let mut effects = Vec::new();
        machine.apply(1, &command, &mut effects).unwrap();
        traces.tell(&machine, &command.action, &effects);
    }

    #[test]
    fn followers_stay_with_their_publish_when_a_queue_is_taken_in_parts() {
        let (mut traces, _) = followed(&[1, 4, 6]);
        let mut first = traces.split_to(4);
        assert!(first.take(0).is_none() && first.take(1).is_some() && first.is_empty());
        assert!(traces.take(0).is_some() && traces.take(2).is_some() && traces.is_empty());
    }

    #[test]
    fn each_follower_is_told_of_its_own_publish() {
        let (traces, notes) = followed(&[0, 2]);
        let messages = vec![message(""), message(""), message("9")];
        apply(Action::PublishBatch(messages), &traces);
        assert_eq!(*notes[0].0.lock(), ["a true"]);
        assert_eq!(*notes[1].0.lock(), ["last sequence mismatch: 9 vs 2"]);
    }

    #[test]
    fn of_a_refused_batch_the_message_to_blame_is_named() {
        let (traces, notes) = followed(&[0, 1]);
        let batch = |expected| Action::AtomicBatch {
            id: "b".to_owned(),
            messages: vec![message(""), message(expected)],
        };
        apply(batch("9"), &traces);
        let others = "batch rejected at message 2: wrong last sequence: 1 (10071)";
        assert_eq!(*notes[0].0.lock(), [others]);
        assert_eq!(*notes[1].0.lock(), ["last sequence mismatch: 9 vs 1"]);
        apply(batch(""), &traces);
        assert_eq!(notes[0].0.lock()[1], "a true");
        assert_eq!(notes[1].0.lock()[1], "a true");
    }
}
