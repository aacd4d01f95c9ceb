//! Detects that two replicas campaign in the same term, and chooses the one that campaigns again.

use tokio::sync::Notify;

use super::types::{LogId, Vote};
use crate::NodeId;

/// A replica, its vote and the end of its log, as a vote request or response shows them.
pub(crate) type Position = (NodeId, Vote, Option<LogId>);

#[derive(Default)]
pub(crate) struct SplitVote(Notify);

impl SplitVote {
    /// Both sides of a vote request must call this, because the later candidate may have answered its rival while it
    /// was still a follower.
    pub fn observe(&self, own: Position, rival: Position) {
        if should_retry(own, rival) {
            self.0.notify_one();
        }
    }

    pub async fn detected(&self) {
        self.0.notified().await;
    }
}

fn should_retry((node, vote, end): Position, (rival, rival_vote, rival_end): Position) -> bool {
    let candidacy = |node| Vote::new(vote.leader_id.term, node);
    vote == candidacy(node) && rival_vote == candidacy(rival) && (end, node) > (rival_end, rival)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_of_two_candidates_of_a_term_tries_again() {
        let voted = |node, term, choice| (NodeId(node), Vote::new(term, NodeId(choice)), None);
        assert!(should_retry(voted(2, 3, 2), voted(1, 3, 1)));
        assert!(!should_retry(voted(1, 3, 1), voted(2, 3, 2)));
        assert!(
            !should_retry(voted(2, 4, 2), voted(1, 3, 1)),
            "the rival is of an older term"
        );
        assert!(
            !should_retry(voted(2, 3, 2), voted(1, 3, 2)),
            "the vote was granted"
        );
    }
}
