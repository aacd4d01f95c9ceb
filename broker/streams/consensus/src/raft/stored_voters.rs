//! The voters of a group that is not open.

use std::collections::BTreeSet;

use bytes::Bytes;
use openraft::EntryPayload;
use storage::wal::Peek;

use super::record::{Seal, decode_entry};
use crate::NodeId;
use crate::kind::Kind;

/// The voters of the last membership in a group's log, or else in the seal of its checkpoint. A local group has none.
/// `None` if the replica has not learned of any membership.
pub fn stored_voters(log: &Peek, seal: Option<Bytes>) -> Option<BTreeSet<NodeId>> {
    if Kind::Local.is_marked_in(log) {
        return Some(BTreeSet::new());
    }
    let logged = log
        .entries()
        .find_map(|record| match decode_entry(record).ok()?.payload {
            EntryPayload::Membership(membership) => Some(membership.voter_ids().collect()),
            EntryPayload::Blank | EntryPayload::Normal(_) => None,
        });
    let sealed = || Some(Seal::decode(seal?).ok()?.membership.voter_ids().collect());
    logged
        .or_else(sealed)
        .filter(|voters: &BTreeSet<NodeId>| !voters.is_empty())
}
