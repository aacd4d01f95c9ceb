//! A replica continues as the only voter of a group whose quorum is lost for good.
//!
//! It appends, in the next term, the membership that it could not commit otherwise, which commits its whole log. The
//! caller ensures that no remaining replica has a newer log, and that the lost ones cannot form a quorum again.

use std::collections::BTreeSet;
use std::error::Error;

use openraft::entry::RaftEntry as _;
use openraft::storage::{RaftLogStorage as _, RaftLogStorageExt as _};
use openraft::{RaftLogReader as _, StorageHelper};

use super::log_store::LogStore;
use super::state::State;
use super::types::{Entry, LogId, Membership, Payload, Vote};
use crate::NodeId;

/// Changes nothing unless the voters are still `voter_sets`. Raft must not be running.
pub(super) async fn force_membership(
    voter_sets: &[BTreeSet<NodeId>],
    node: NodeId,
    store: &mut LogStore,
    state: &mut State,
) -> Result<(), Box<dyn Error>> {
    let members = StorageHelper::new(store, state).get_membership().await?;
    let last = store.get_log_state().await?.last_log_id;
    // A log that is behind its machine is brought in line by an ordinary start.
    let last = last.filter(|last| Some(last.index) >= state.applied().index());
    let is_unchanged = members.effective().membership().get_joint_config() == voter_sets;
    let Some(last) = last.filter(|_| is_unchanged) else {
        return Ok(());
    };
    let voted = store.read_vote().await?.map(|vote| vote.leader_id.term);
    let term = voted.unwrap_or(0).max(last.leader_id.term) + 1;
    store.save_vote(&Vote::new(term, node)).await?;
    let membership = Membership::new_with_defaults(vec![[node].into()], []);
    let position = LogId::new_term_index(term, last.index + 1);
    let entry = Entry::new(position, Payload::Membership(membership));
    Ok(store.blocking_append([entry]).await?)
}
