//! One of two voters continues without the other, which is lost for good.
//!
//! Every quorum of two voters includes this replica. So its log holds every committed entry, and no leader exists in a term
//! after that of its vote. It appends, in the next term, the membership that it could not commit otherwise. The other
//! replica's log is then older than this one's, and could not win an election if it returned.

use std::error::Error;

use openraft::entry::RaftEntry as _;
use openraft::storage::{RaftLogStorage as _, RaftLogStorageExt as _};
use openraft::{RaftLogReader as _, StorageHelper};

use super::log_store::LogStore;
use super::state::State;
use super::types::{Entry, LogId, Membership, Payload, Vote};
use crate::NodeId;

/// The other one of exactly two voters. During a change of members there is none, since the change may have been completed
/// without this replica.
pub(super) fn partner(membership: &Membership, node: NodeId) -> Option<NodeId> {
    match membership.get_joint_config().as_slice() {
        [voters] if voters.len() == 2 && voters.contains(&node) => {
            voters.iter().copied().find(|voter| *voter != node)
        }
        _ => None,
    }
}

/// Changes nothing unless `lost` is the [`partner`] of `node`. Raft must not be running.
pub(super) async fn continue_without(
    lost: NodeId,
    node: NodeId,
    store: &mut LogStore,
    state: &mut State,
) -> Result<(), Box<dyn Error>> {
    let members = StorageHelper::new(store, state).get_membership().await?;
    let last = store.get_log_state().await?.last_log_id;
    // A log that is behind its machine is brought in line by an ordinary start.
    let last = last.filter(|last| Some(last.index) >= state.applied().index());
    let is_survivor = partner(members.effective().membership(), node) == Some(lost);
    let Some(last) = last.filter(|_| is_survivor) else {
        return Ok(());
    };
    let voted = store.read_vote().await?.map(|vote| vote.leader_id.term);
    let term = voted.unwrap_or(0).max(last.leader_id.term) + 1;
    store.save_vote(&Vote::new(term, node)).await?;
    let alone = Membership::new_with_defaults(vec![[node].into()], []);
    let position = LogId::new_term_index(term, last.index + 1);
    let entry = Entry::new(position, Payload::Membership(alone));
    Ok(store.blocking_append([entry]).await?)
}
