//! A Raft group of nats-server: its latest snapshot, and the log that follows it.

use std::path::Path;

use bytes::Buf as _;
use stream_snapshot::legacy::{Record, take};

use crate::encryption::Keys;
use crate::error::{AtPath as _, Error};
use crate::folder::{Folder, list, read_file, verified};

const SNAPSHOT_BYTES_MAX: usize = 1 << 30;
const LEADER_ID_BYTES: u64 = 8;
pub(crate) const UNKNOWN_COMMAND: &str =
    "unknown command in the Raft log; Weir reads the stores of nats-server 2.10 to 2.15";

/// The term and the index of a log's last entry. The greater log has every entry that the other has committed.
pub type Position = (u64, u64);

#[derive(Clone, Copy)]
pub enum Item<'a> {
    Snapshot(&'a [u8]),
    /// A command of the group's state machine. Its first byte says which.
    Command(&'a [u8]),
}

pub(crate) fn little_endian(input: &mut &[u8], bytes: usize) -> Result<u64, &'static str> {
    Ok(take(input, bytes as u64)?.get_uint_le(bytes))
}

/// Bytes that follow their length, which has `length_bytes`.
pub(crate) fn prefixed<'a>(
    input: &mut &'a [u8],
    length_bytes: usize,
) -> Result<&'a [u8], &'static str> {
    let length = little_endian(input, length_bytes)?;
    take(input, length)
}

/// The term and the items of one record of the log.
pub fn parse_record(mut input: &[u8]) -> Result<(u64, Vec<Item<'_>>), &'static str> {
    take(&mut input, LEADER_ID_BYTES)?;
    let term = little_endian(&mut input, 8)?;
    // The commit index, and the term and index of the previous record.
    take(&mut input, 24)?;
    let mut items = Vec::new();
    for _ in 0..little_endian(&mut input, 2)? {
        match prefixed(&mut input, 4)? {
            [0, command @ ..] => items.push(Item::Command(command)),
            [1 | 6, snapshot @ ..] => items.push(Item::Snapshot(snapshot)),
            // Changes of the membership or the leader.
            [2..=5, ..] => {}
            _ => return Err("unknown kind of log entry"),
        }
    }
    Ok((term, items))
}

/// The position and the state in a snapshot file, without its checksum.
pub fn parse_snapshot(mut input: &[u8]) -> Result<(Position, &[u8]), &'static str> {
    let position = (little_endian(&mut input, 8)?, little_endian(&mut input, 8)?);
    let _peers = prefixed(&mut input, 4)?;
    Ok((position, input))
}

pub(crate) struct Log {
    pub(crate) folder: Folder,
    group: String,
}

impl Log {
    /// `None` if this server has no log of the group, as for a stream with one replica.
    pub(crate) fn find(groups: &Path, group: &str, keys: &Keys) -> Result<Option<Log>, Error> {
        let path = groups.join(group);
        if group.is_empty() || group.contains(['/', '.']) || !path.is_dir() {
            return Ok(None);
        }
        Ok(Some(Log {
            folder: Folder::new(path, group, group, keys)?,
            group: group.to_owned(),
        }))
    }

    /// How many servers the group has.
    pub(crate) fn size(&self) -> Result<usize, Error> {
        let path = self.folder.path.join("peers.idx");
        let content = read_file(&path, SNAPSHOT_BYTES_MAX)?.unwrap_or_default();
        Ok(little_endian(&mut &content[..], 4).unwrap_or(0) as usize)
    }

    /// Visits the snapshot and every later item. Items that were never committed are included: no client has seen them
    /// fail, and nats-server could commit them after a restart too.
    pub(crate) fn replay(
        &self,
        mut visit: impl FnMut(Item<'_>) -> Result<(), String>,
    ) -> Result<Position, Error> {
        let mut position = self.read_snapshot(&mut visit)?;
        let numbers = self.folder.block_numbers()?;
        for number in &numbers {
            let (path, is_last) = (
                self.folder.block_path(*number),
                Some(number) == numbers.last(),
            );
            self.folder
                .read_block(*number, is_last, |record| match record {
                    Record::Message(entry) if entry.seq > position.1 => {
                        if entry.seq - 1 != position.1 {
                            return Err(Error::needs_recovery(&path, "the Raft log has a gap"));
                        }
                        let (term, items) = parse_record(&entry.payload).at(&path)?;
                        position = (term, entry.seq);
                        items.into_iter().try_for_each(&mut visit).at(&path)
                    }
                    _ => Ok(()),
                })?;
        }
        Ok(position)
    }

    fn read_snapshot(
        &self,
        visit: &mut impl FnMut(Item<'_>) -> Result<(), String>,
    ) -> Result<Position, Error> {
        let folder = self.folder.path.join("snapshots");
        let positions = list(&folder)?.into_iter().filter_map(|file| {
            let (term, index) = file.strip_prefix("snap.")?.split_once('.')?;
            Some((term.parse::<u64>().ok()?, index.parse::<u64>().ok()?))
        });
        let Some((term, index)) = positions.max() else {
            return Ok((0, 0));
        };
        let path = folder.join(format!("snap.{term}.{index}"));
        let content = read_file(&path, SNAPSHOT_BYTES_MAX)?.unwrap_or_default();
        let parsed = verified(&content, &self.group).and_then(parse_snapshot);
        let (position, state) = parsed.at(&path)?;
        visit(Item::Snapshot(state)).at(&path)?;
        Ok(position)
    }
}
