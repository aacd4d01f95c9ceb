//! What a server keeps of a replica that has left its group: its vote, and where its log ended.
//!
//! The server may be added again under the same node ID. It then starts with an empty log, and replays old memberships in which
//! it was a voter. If it had forgotten everything, it could form a majority of such a membership with a former member that is as
//! far behind, and the group would have two leaders. So until its log is as up to date as it once was, it does not campaign, and
//! votes only for candidates that the former log would have allowed.

use storage::wal::{self, Log, Wal};

use super::log_store::key;
use super::record::{
    decode_log_id, decode_log_id_option, decode_vote, encode_log_id_option, encode_vote,
};
use super::types::{LogId, abstention, log_id_at, position_of};
use crate::kind::Kind;
use crate::{Floor, GroupId, LogReport};

/// Replaces the log of a closed group with its tombstone.
pub(crate) fn write(wal: &Wal, group: GroupId) -> Result<(), wal::Error> {
    let log = wal.log(group);
    let Some(vote) = log.state(key::VOTE) else {
        return wal.remove(group);
    };
    // A corrupt log yields what can still be read.
    let ends = [key::FORMER_END, key::PURGED, key::COMMITTED].map(|key| position(&log, key));
    let end = ends.into_iter().fold(last_entry(&log), Ord::max);
    let end = encode_log_id_option(end.as_ref());
    log.replace_with_state([(key::VOTE, vote), (key::FORMER_END, end)], drop)
}

/// Records that a former replica's log may have reached a floor, whether or not its log is still here.
pub(crate) fn raise(log: &Log, floor: Floor) -> Result<(), wal::Error> {
    if log.state(key::VOTE).is_none() {
        log.set_state_lazy(key::VOTE, encode_vote(&abstention(floor.term)))?;
    }
    let end = former_end(log).max(floor.end.map(log_id_at));
    log.set_state_lazy(key::FORMER_END, encode_log_id_option(end.as_ref()))
}

/// Describes a closed replica or a tombstone. `None` for any other log.
pub(crate) fn report(log: &Log) -> Option<LogReport> {
    if !Kind::Replicated.is_of(log) && !exists(log) {
        return None;
    }
    let vote = log.state(key::VOTE).and_then(|it| decode_vote(it).ok());
    let end = last_entry(log).max(position(log, key::PURGED));
    Some(LogReport {
        term: vote.map_or(0, |vote| vote.leader_id.term),
        end: end.map(position_of),
        committed: position(log, key::COMMITTED).map(position_of),
        replica: None,
    })
}

pub(crate) fn exists(log: &Log) -> bool {
    log.state(key::FORMER_END).is_some()
}

/// Where the log of this server's former replica ended, if there was one.
pub(super) fn former_end(log: &Log) -> Option<LogId> {
    position(log, key::FORMER_END)
}

/// Clears the former end, for a replica that continues alone and gives up the entries that it lacks.
pub(super) fn forget(log: &Log) -> Result<(), wal::Error> {
    match former_end(log) {
        Some(_) => log.set_state_lazy(key::FORMER_END, encode_log_id_option(None)),
        None => Ok(()),
    }
}

fn position(log: &Log, key: u8) -> Option<LogId> {
    decode_log_id_option(log.state(key)?).ok()?
}

fn last_entry(log: &Log) -> Option<LogId> {
    let next = log.next_index();
    let last = next
        .checked_sub(1)
        .filter(|last| *last >= log.first_index())?;
    decode_log_id(log.read(last..next, u64::MAX).ok()?.first()?).ok()
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::sync::Arc;

    use storage::fs::SimFs;

    use super::*;

    /// The entry's length moves the tombstone across the boundary of a disk block.
    #[test]
    fn a_power_cut_leaves_the_vote_with_either_the_log_or_the_tombstone() {
        for len in 0..512 {
            let (fs, group) = (SimFs::new(len), GroupId(1));
            let mut options = wal::Options::new(wal::monotonic_clock());
            options.segment_size_bytes = 16 << 10;
            let open = || Wal::open(Arc::new(fs.clone()), Path::new("/wal"), options.clone());
            let wal = open().unwrap();
            let (log, entry) = (wal.log(group), vec![1u8; len as usize]);
            log.set_state(key::VOTE, "vote".into(), drop).unwrap();
            log.append(0, vec![entry.into()], drop).unwrap();
            wal.commit_pending();
            write(&wal, group).unwrap();
            fs.fail_next_sync();
            wal.commit_pending();
            fs.crash();
            let log = open().unwrap().log(group);
            assert_eq!(log.state(key::VOTE), Some("vote".into()), "len={len}");
            assert_ne!(exists(&log), log.next_index() == 1, "len={len}");
        }
    }
}
