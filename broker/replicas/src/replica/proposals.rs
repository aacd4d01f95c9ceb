//! Commands this server proposed and is waiting for: who gets the outcome.

use std::collections::HashMap;

use bytes::Bytes;
use jetstream::stream::Answer;
use jetstream::{ApiError, ProposalId};
use tokio::sync::oneshot;

use super::batch::Unanswered;
use crate::bus::Outgoing;
use crate::executions::RequestId;
use crate::replica::traces::Traces;

/// Who waits for a command to be applied.
#[derive(Debug)]
pub enum Waiter {
    /// Publishers, by position in the batch; `None` where no acknowledgement was asked for.
    Publishers(Vec<Option<Bytes>>, Unanswered, Traces),
    /// What clients are told then: their consumer acknowledgement counts, their consumer is reset.
    Confirmations(Vec<Outgoing>),
    /// An API request, or a request of the server itself.
    Request(Option<RequestId>, oneshot::Sender<Decision>),
}

/// What the log made of an API request.
pub type Decision = Result<Result<Answer, ApiError>, Undecided>;

/// Why a request has no outcome.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Undecided {
    /// It is not in the log and never will be: another leader may do it.
    Refused,
    /// The leadership ended, and this server does not know the outcome.
    Unknown,
}

/// The table of waiters of one group on one server. Its size is bounded by the group's limit of
/// commands in flight.
#[derive(Debug)]
pub struct Proposals {
    origin: u64,
    last: u64,
    waiting: HashMap<u64, Waiter>,
}

impl Proposals {
    /// `origin` must differ between servers and between two starts of one server, so that a
    /// command from before a restart is never taken for one of now.
    pub fn new(origin: u64) -> Self {
        Proposals {
            origin,
            last: 0,
            waiting: HashMap::new(),
        }
    }

    pub fn register(&mut self, waiter: Waiter) -> ProposalId {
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
    pub fn take(&mut self, id: ProposalId) -> Option<Waiter> {
        if id.origin != self.origin {
            return None;
        }
        self.waiting.remove(&id.number)
    }

    /// Forgets all waiters: nothing that is still to be applied was proposed by them. Until then they are told of what
    /// is applied, also under another leader.
    pub fn forget_all(&mut self) {
        self.waiting.clear();
    }

    pub fn len(&self) -> usize {
        self.waiting.len()
    }

    pub fn is_empty(&self) -> bool {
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
