//! How a replica that lost part of its log rejoins safely.
//!
//! It may have forgotten entries that it acknowledged and votes that it granted. So it stays silent until the leader
//! has committed its removal. From then on no majority needs it, and all of its votes are for past terms (see
//! docs/internals/replication.md, "Replica recovery"). Only then does it drop the rest of its log and wait to be added
//! like a new replica. Its machine's state was committed, and is kept.

use bytes::{Bytes, BytesMut};
use storage::wal::{Log, Loss};
use tokio::sync::oneshot;

use super::log_store::key;
use super::record::{decode_entry, encode_log_id_option, encode_vote};
use super::state::State;
use super::tombstone;
use super::types::{LeaderId, LogId, Vote};
use crate::codec::{put_varint, take_varint};
use crate::{GroupId, NodeId, OpenError, Options, Release, Start, StorageError};

/// Decides how a replica may start, given any corruption of its log.
pub(super) async fn settle(
    options: &Options,
    group: GroupId,
    start: Start,
    state: &mut State,
) -> Result<Start, OpenError> {
    let log = options.wal.log(group);
    if let Start::Rejoin(release) = &start {
        begin_anew(&log, release, state.next_index()).await?;
    } else {
        refuse_if_damaged(options, &log, &start, state)?;
    }
    let Some(position) = log.state(key::JOINED) else {
        return Ok(start);
    };
    // The membership from before the rejoin may be out of date, and belongs to a replica that was removed.
    let next =
        take_varint(&mut position.clone()).map_err(|error| StorageError::log(group, error))?;
    state.forget_members_before(next);
    Ok(Start::Join)
}

async fn begin_anew(log: &Log, release: &Release, next_index: u64) -> Result<(), StorageError> {
    let group = log.group();
    let failed = |error: storage::wal::Error| StorageError::log(group, error);
    let mut position = BytesMut::new();
    put_varint(&mut position, next_index);
    let vote = Vote {
        leader_id: LeaderId {
            term: release.term,
            voted_for: release.leader,
        },
        committed: true,
    };
    // Like a replica that returns to its group, this one may replay old memberships in which it was a voter.
    let removal = LogId::new_term_index(release.term, release.index);
    let former_end = encode_log_id_option(tombstone::former_end(log).max(Some(removal)).as_ref());
    let values = [
        (key::VOTE, encode_vote(&vote)),
        (key::JOINED, position.freeze()),
    ];
    log.replace_with_state(values, drop).map_err(failed)?;
    let (done, durable) = oneshot::channel();
    log.set_state(key::FORMER_END, former_end, move |result| {
        let _ = done.send(result);
    })
    .map_err(failed)?;
    durable
        .await
        .unwrap_or(Err(storage::wal::Error::Closed))
        .map_err(failed)?;
    tracing::warn!(%group, "discarded the replica's Raft log; rejoining the group");
    Ok(())
}

/// Refuses a log that may have lost data, if other members rely on this replica. A sole member may continue, because no
/// better copy exists.
fn refuse_if_damaged(
    options: &Options,
    log: &Log,
    start: &Start,
    state: &State,
) -> Result<(), OpenError> {
    let group = log.group();
    match options.wal.loss(group) {
        Loss::Nothing => Ok(()),
        Loss::Possible if is_alone(log, start, state, options.node) => {
            tracing::error!(
                %group,
                "WAL corruption may have destroyed the latest entries of this Raft group, which \
                 has no other replica"
            );
            // This log is the group's history from now on, also once it has other members.
            let forgotten = options.wal.forget_loss(group);
            Ok(forgotten.map_err(|error| StorageError::log(group, error))?)
        }
        Loss::Possible | Loss::Certain => Err(OpenError::Damaged(group)),
    }
}

fn is_alone(log: &Log, start: &Start, state: &State, node: NodeId) -> bool {
    let alone = |voters: &mut dyn Iterator<Item = NodeId>| {
        let mut count = 0;
        voters.inspect(|_| count += 1).all(|voter| voter == node) && count == 1
    };
    let mut is_alone = match (state.voters(), start) {
        (Some(voters), _) => alone(&mut voters.into_iter()),
        (None, Start::Founding(members)) => alone(&mut members.iter().copied()),
        (None, Start::Join | Start::Rejoin(_) | Start::Alone(_)) => false,
    };
    // The log may have been cut to before the checkpoint, whose membership is then the later one.
    let mut index = log.first_index().max(state.next_index());
    while index < log.next_index() {
        let Some(entries) = entries_from(log, index) else {
            return false;
        };
        for record in entries {
            index += 1;
            let Ok(entry) = decode_entry(record) else {
                return false;
            };
            if let openraft::EntryPayload::Membership(members) = &entry.payload {
                is_alone = alone(&mut members.voter_ids());
            }
        }
    }
    is_alone
}

/// How much of the log is read at a time.
const READ_BYTES_MAX: u64 = 4 << 20;

fn entries_from(log: &Log, index: u64) -> Option<Vec<Bytes>> {
    let entries = log.read(index..log.next_index(), READ_BYTES_MAX).ok()?;
    (!entries.is_empty()).then_some(entries)
}
