//! Runs the session store of feature level 5, which keeps its state in memory and a journal in the stream.
//!
//! The stream's task appends and sends each round, while [`rounds`] computes the next.

mod rounds;

use std::pin::pin;
use std::sync::Arc;

use bytes::Bytes;
use jetstream::Publish;
use jetstream::command::{Action, Purge};
use mqtt::legacy::{Round, State, pieces};
use replicas::tasks::Tasks;
use tokio::sync::mpsc;
use wire::headers::Builder;

use self::rounds::Rounds;
use super::failure::Failure;
use super::inbox::Inbox;
use super::journal::Pass;
use super::port::Port;
use super::registry::{LimitNames, MAX_QUEUED_REQUESTS, Registry};
use super::writer::Writer;

/// An upper bound on what a command adds to a record: a subject, headers and framing.
const COMMAND_OVERHEAD_BYTES: usize = 1024;

const LIMIT_NAMES: LimitNames = LimitNames {
    sessions: "max_sessions or max_state_bytes",
    publishes: "max_state_bytes or the account's file storage",
    retained: "max_retained_messages, max_state_bytes or the account's file storage",
};

/// Stops between two rounds once `until` is ready, and returns its port for the next store.
pub(super) async fn serve<'a>(
    registry: &Registry,
    writer: Writer<'a>,
    tasks: &Tasks,
    until: impl Future<Output = ()>,
) -> Result<Port<'a>, Failure> {
    let Writer { env, replica, .. } = writer;
    let (mut journal, state) = Journal::open(writer).await?;
    let id = writer.store_id();
    let inbox = Arc::new(Inbox::new(replica.memory_share()));
    let (requests, listings) = mpsc::channel(MAX_QUEUED_REQUESTS);
    let mut rounds = Rounds::new(env, replica, id, state, inbox.clone(), listings).spawn(tasks);
    let mut registration = registry.register(replica, LIMIT_NAMES, requests, None);
    let mut port = Port::open(env, replica.account(), id, inbox);
    let mut until = pin!(until);
    loop {
        let computed = tokio::select! {
            biased;
            () = &mut until => break,
            computed = rounds.recv() => computed.ok_or(Failure::Ended)?,
        };
        let mut round = computed.round;
        if let Some(rule) = round.violation {
            return Err(Failure::Invariant(rule));
        }
        // Append one record at a time. Otherwise a second record could be stored although the first was refused.
        journal.append(&mut round).await?;
        registration.report(computed.stats);
        let output = mqtt::store::Round {
            interest: round.interest,
            frames: round.frames,
            retained: round.retained,
            wills: round.wills,
            confirmations: round.confirmations,
            ..Default::default()
        };
        computed.sent.send(port.send(output)).ok();
    }
    port.hand_over();
    Ok(port)
}

struct Journal<'a> {
    writer: Writer<'a>,
    last_seq: u64,
    checkpoint_seq: u64,
}

impl<'a> Journal<'a> {
    /// Replays the stream.
    async fn open(writer: Writer<'a>) -> Result<(Journal<'a>, State), Failure> {
        // If a record is appended after this one, the first append fails, and the store starts over.
        let last_seq = writer.replica.read(|machine| machine.store().last_seq());
        let mut state = State::default();
        let pass = Pass::new(writer.replica, last_seq);
        pass.run(|record| state.replay(record)).await?;
        replicas::blocking::run(true, || state.count_references());
        let pass = Pass::new(writer.replica, last_seq);
        pass.run(|record| state.load_messages(record)).await?;
        let journal = Journal {
            writer,
            last_seq,
            checkpoint_seq: 0,
        };
        Ok((journal, state))
    }

    /// Appends the round's record, and returns when it is durable on a quorum.
    async fn append(&mut self, round: &mut Round) -> Result<(), Failure> {
        if round.record.is_empty() {
            return Ok(());
        }
        if round.begins_checkpoint {
            self.checkpoint_seq = self.last_seq + 1;
        }
        let record = std::mem::take(&mut round.record);
        let command_bytes = self.writer.env.consensus.limits().command_bytes_max;
        let bytes_max = command_bytes - COMMAND_OVERHEAD_BYTES;
        if record.len() > bytes_max {
            for piece in pieces::split(&record, bytes_max) {
                self.append_message(piece, round).await?;
            }
        } else {
            self.append_message(record, round).await?;
        }
        if round.ends_checkpoint {
            let obsolete = Purge {
                upto_seq: self.checkpoint_seq,
                ..Purge::default()
            };
            // If this is lost, the next checkpoint removes the same records.
            (self.writer.replica.propose(Action::Purge(obsolete), None)).ok();
        }
        Ok(())
    }

    async fn append_message(&mut self, payload: Vec<u8>, round: &Round) -> Result<(), Failure> {
        let headers = Builder::new().add_number("Nats-Expected-Last-Sequence", self.last_seq);
        let headers = headers.add_number(wire::mqtt::LIVE_BYTES, round.live_bytes);
        let headers = headers.add_number(wire::mqtt::MEMORY_BYTES, round.memory_bytes);
        let message = Publish {
            subject: Bytes::from_static(wire::mqtt::STATE.as_bytes()),
            headers: headers.build().into(),
            payload: payload.into(),
        };
        let action = Action::PublishBatch(vec![message]);
        self.last_seq = self.writer.append(action).await?;
        Ok(())
    }
}
