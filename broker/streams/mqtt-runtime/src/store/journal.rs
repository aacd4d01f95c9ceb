//! A session store's records as the messages of its stream.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use consensus::{Group, ProposeError};
use jetstream::command::{Action, Purge};
use jetstream::stream::Answer;
use jetstream::{ApiError, Publish};
use messages::ReadLimits;
use mqtt::legacy::pieces::{self, Joiner};
use mqtt::legacy::{ReplayError, Round, State};
use replicas::env::Env;
use replicas::replica::Replica;
use replicas::replica::proposals::Waiter;
use replicas::replica::repair::repair_if_corrupt;
use tokio::sync::oneshot;
use wire::headers::Builder;

/// The amount that a replay reads before it yields to other tasks.
const READ: ReadLimits = ReadLimits {
    messages_max: 1024,
    bytes_max: 1 << 20,
};
/// An upper bound on what a command adds to a record: a subject, headers and framing.
const COMMAND_OVERHEAD_BYTES: usize = 1024;
/// Pause before a record is proposed again to a log that was busy or full.
const RETRY: Duration = Duration::from_millis(20);

#[derive(Debug, thiserror::Error)]
pub(super) enum Failure {
    #[error("cannot read its stream: {0}")]
    Read(#[from] messages::Error),
    #[error("cannot fetch its stream from the archive: {0}")]
    Archive(String),
    #[error("message {seq} of its stream: {cause}")]
    Replay { seq: u64, cause: ReplayError },
    #[error("cannot propose a record: {0}")]
    Propose(ProposeError),
    #[error("its stream refused a record: {0}")]
    Refused(ApiError),
    #[error("the fate of a record is unknown")]
    Undecided,
    #[error("its task has ended")]
    Ended,
    #[error("invariant violated: {0}")]
    Invariant(&'static str),
}

pub(super) struct Journal<'a> {
    env: &'a Env,
    replica: &'a Replica,
    role_count: u64,
    last_seq: u64,
    checkpoint_seq: u64,
}

impl<'a> Journal<'a> {
    /// Replays the stream. A record that cannot be read is never skipped.
    pub(crate) async fn open(
        env: &'a Env,
        replica: &'a Arc<Replica>,
        role_count: u64,
    ) -> Result<(Journal<'a>, State), Failure> {
        let mut state = State::default();
        // If a record is appended after this pass, the first append fails, and the store starts over.
        let last_seq = read_records(replica, |record| state.replay(record)).await?;
        replicas::blocking::run(true, || state.count_references());
        read_records(replica, |record| state.load_messages(record)).await?;
        let journal = Journal {
            env,
            replica,
            role_count,
            last_seq,
            checkpoint_seq: 0,
        };
        Ok((journal, state))
    }

    /// Appends the round's record, and returns when it is durable on a quorum. Quotas do not apply, because a full
    /// store must still be able to drain.
    pub(crate) async fn append(&mut self, round: &mut Round) -> Result<(), Failure> {
        if round.record.is_empty() {
            return Ok(());
        }
        if round.begins_checkpoint {
            self.checkpoint_seq = self.last_seq + 1;
        }
        let record = std::mem::take(&mut round.record);
        let bytes_max = self.env.consensus.limits().command_bytes_max - COMMAND_OVERHEAD_BYTES;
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
            self.replica.propose(Action::Purge(obsolete), None).ok();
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
        let Answer::Published { seq } = self.decide(Action::PublishBatch(vec![message])).await?
        else {
            return Err(Failure::Undecided);
        };
        self.last_seq = seq;
        Ok(())
    }

    async fn decide(&self, action: Action) -> Result<Answer, Failure> {
        loop {
            let (sender, decision) = oneshot::channel();
            let waiter = Some(Waiter::Request(None, sender));
            match (self.replica).propose_as(self.role_count, Group::propose, action.clone(), waiter)
            {
                Ok(()) => {
                    let decision = decision.await.ok().and_then(Result::ok);
                    return decision
                        .ok_or(Failure::Undecided)?
                        .map_err(Failure::Refused);
                }
                Err(ProposeError::Busy | ProposeError::Full) => tokio::time::sleep(RETRY).await,
                Err(error) => return Err(Failure::Propose(error)),
            }
        }
    }
}

/// Visits every record of the stream, and returns its last sequence.
async fn read_records(
    replica: &Arc<Replica>,
    mut visit: impl FnMut(&[u8]) -> Result<(), ReplayError>,
) -> Result<u64, Failure> {
    let (mut next_seq, mut joiner) = (1, Joiner::default());
    loop {
        let mut last_seq = 0;
        let read = replica.read_messages(|machine| {
            last_seq = machine.store().last_seq();
            machine.store().read_batch(next_seq, READ)
        });
        let batch = match read.await {
            Ok(batch) => batch,
            Err(messages::Error::Archived { seq }) => {
                let fetched = replica.bring_back(seq).await;
                fetched.map_err(|error| Failure::Archive(error.to_string()))?;
                continue;
            }
            Err(error) => {
                repair_if_corrupt(replica, &error);
                return Err(error.into());
            }
        };
        if batch.is_empty() {
            return Ok(last_seq);
        }
        for message in batch {
            let seq = message.seq;
            if message.subject == wire::mqtt::STATE {
                (joiner.push(&message.payload))
                    .and_then(|record| record.map_or(Ok(()), |record| visit(&record)))
                    .map_err(|cause| Failure::Replay { seq, cause })?;
            }
            next_seq = seq + 1;
        }
        tokio::task::yield_now().await;
    }
}
