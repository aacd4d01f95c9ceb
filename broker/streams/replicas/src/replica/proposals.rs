//! The commands that this server has proposed, and the waiters for their outcomes.

use std::collections::BTreeMap;

use bytes::Bytes;
use jetstream::stream::Answer;
use jetstream::{ApiError, ProposalId};
use tokio::sync::oneshot;

use super::batch::Unanswered;
use crate::bus::Outgoing;
use crate::executions::RequestId;
use crate::replica::traces::Traces;

/// A party that waits for a command to be applied.
#[derive(Debug)]
pub enum Waiter {
    /// Publishers, by position in the batch; `None` where no acknowledgement was asked for.
    Publishers(Vec<Option<Bytes>>, Unanswered, Traces),
    /// The confirmations to send to clients once it is applied: of a consumer ack, or of a consumer reset.
    Confirmations(Vec<Outgoing>),
    /// An API request, or a request of the server itself.
    Request(Option<RequestId>, oneshot::Sender<Decision>),
}

/// The outcome of an API request that was proposed to the log.
pub type Decision = Result<Result<Answer, ApiError>, Undecided>;

/// Why a request has no outcome.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Undecided {
    /// The command is not in the log and never will be, so another leader may execute it.
    Refused,
    /// The leadership ended, and this server does not know the outcome.
    Unknown,
}

/// The table of waiters of one group on one server. Its size is bounded by the group's limit of
/// commands in flight.
#[derive(Debug)]
pub(crate) struct Proposals {
    origin: u64,
    last: u64,
    waiting: BTreeMap<u64, Waiter>,
}

impl Proposals {
    /// `origin` must differ between servers and between two starts of one server, so that a command from before a
    /// restart is never mistaken for a current one.
    pub(crate) fn new(origin: u64) -> Self {
        Proposals {
            origin,
            last: 0,
            waiting: BTreeMap::new(),
        }
    }

    pub(crate) fn register(&mut self, waiter: Waiter) -> ProposalId {
        self.last += 1;
        let number = match &waiter {
            Waiter::Request(Some(request), _) => Some(request.proposal_number()),
            _ => None,
        };
        // A client may repeat a request that is still in flight.
        let number = number.filter(|number| !self.waiting.contains_key(number));
        let number = number.unwrap_or(self.last);
        self.waiting.insert(number, waiter);
        ProposalId {
            origin: self.origin,
            number,
        }
    }

    /// The waiter of an applied or refused command, if it was proposed here.
    pub(crate) fn take(&mut self, id: ProposalId) -> Option<Waiter> {
        if id.origin != self.origin {
            return None;
        }
        self.waiting.remove(&id.number)
    }

    /// Drops all waiters. Call it only once none of their commands can still be applied. Until then, waiters are
    /// notified of applied commands even under another leader.
    pub(crate) fn forget_all(&mut self) {
        self.waiting.clear();
    }

    pub(crate) fn len(&self) -> usize {
        self.waiting.len()
    }

    /// Whether at least `count` commands with publishes are in flight.
    pub(crate) fn has_publish_commands(&self, count: usize) -> bool {
        let waiters = self.waiting.values();
        let publishers = waiters.filter(|it| matches!(it, Waiter::Publishers(..)));
        publishers.take(count).count() == count
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_outcome_reaches_its_own_waiter_once() {
        let mut proposals = Proposals::new(7);
        let id = proposals.register(Waiter::Confirmations(vec![]));
        let stranger = ProposalId {
            origin: 8,
            number: id.number,
        };
        assert!(proposals.take(stranger).is_none());
        assert!(proposals.take(id).is_some());
        assert!(proposals.take(id).is_none());
    }
}
