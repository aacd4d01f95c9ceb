//! Changes a session store's stream.

use std::sync::Arc;
use std::time::Duration;

use consensus::{Group, ProposeError};
use jetstream::command::{Action, Transaction, Write};
use jetstream::stream::Answer;
use mqtt::store::{Change, Commit};
use replicas::env::Env;
use replicas::replica::proposals::Waiter;
use replicas::replica::{Propose, Replica};
use tokio::sync::oneshot;

use super::failure::Failure;

/// Pause before a command is proposed again to a log that was busy or full.
const RETRY: Duration = Duration::from_millis(20);

/// The right to write to the stream, for one leadership. Quotas do not apply, because a full store must still be able to
/// drain.
#[derive(Clone, Copy)]
pub(crate) struct Writer<'a> {
    pub env: &'a Arc<Env>,
    pub replica: &'a Arc<Replica>,
    pub role_count: u64,
}

impl Writer<'_> {
    /// Tells the store from every other, and stays the same across failovers.
    pub(crate) fn store_id(&self) -> u64 {
        self.replica.assignment().created_ns as u64
    }

    /// Returns once the commit is durable on a quorum, and applied here. Followers then keep `memory_bytes` free.
    pub(crate) async fn commit(&self, commit: Commit, memory_bytes: u64) -> Result<(), Failure> {
        if commit.changes.is_empty() {
            return Ok(());
        }
        let transaction = Transaction {
            after_seq: commit.after_seq,
            writer_bytes: memory_bytes,
            writes: commit.changes.into_iter().map(to_write).collect(),
        };
        for action in transaction.into_actions(self.env.consensus.limits().command_bytes_max) {
            self.append(action).await?;
        }
        Ok(())
    }

    /// Returns the stream's last sequence once the action is applied.
    pub(super) async fn append(&self, action: Action) -> Result<u64, Failure> {
        loop {
            let (sender, decision) = oneshot::channel();
            let waiter = Some(Waiter::Request(None, sender));
            let propose: Propose = Group::propose_and_rest;
            match (self.replica).propose_as(self.role_count, propose, action.clone(), waiter) {
                Ok(()) => {
                    return match decision.await {
                        Ok(Ok(Ok(Answer::Published { seq }))) => Ok(seq),
                        Ok(Ok(Err(error))) => Err(Failure::Refused(error)),
                        _ => Err(Failure::Undecided),
                    };
                }
                Err(ProposeError::Busy | ProposeError::Full) => tokio::time::sleep(RETRY).await,
                Err(error) => return Err(Failure::Propose(error)),
            }
        }
    }
}

fn to_write(change: Change) -> Write {
    match change {
        Change::Put {
            subject,
            payload,
            replaces,
            ttl_seconds,
        } => Write::Put {
            subject,
            payload,
            replaces,
            ttl_seconds,
        },
        Change::Clear {
            subject,
            before_seq,
        } => Write::Clear {
            subject,
            before_seq,
        },
        Change::Remove(seqs) => Write::Remove(seqs),
    }
}
