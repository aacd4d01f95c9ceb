//! A segment's index in a separate file, so that opening the store does not read the segment.
//!
//! Consecutive messages with the same subject and size are encoded as one run. A stream of such messages opens in
//! constant time and memory.
//!
//! The index of an open or newly finished segment is first stored in the manifest. The sidecar is written once, after
//! that manifest, and later manifests rely on it once it is durable. So a message that it omits as dead is dead at any
//! checkpoint that a reopened store can return to. If the sidecar is corrupt, the segment is scanned.

use std::io;
use std::ops::Range;
use std::path::Path;

use ahash::HashMap;
use bytes::BufMut;
use storage::format::NewerFormat;
use storage::fs::{FileSystem, read_file, write_file};

use crate::index::{Block, NAME_BYTES_MAX, Subjects, UNKNOWN_SUBJECT};

use super::codec::{Decoder, checked, put_bytes, put_checksum, put_varint, refuse_newer};
use super::frames::Frame;
use super::record::FIXED_SIZE_BYTES;
use super::segment::{Segment, SegmentName};
use super::times::Times;

const MAGIC: &[u8; 8] = b"weiridx4";
/// The format without timestamps.
const MAGIC_WITHOUT_TIMES: &[u8; 8] = b"weiridx3";
/// The format with one entry per message instead of runs.
const MAGIC_WITHOUT_RUNS: &[u8; 8] = b"weiridx2";
/// The format before segments had frames.
const MAGIC_WITHOUT_FRAMES: &[u8; 8] = b"weiridx1";
pub(super) const SIDECAR_SIZE_BYTES_MAX: u64 = 1 << 30;
/// The length of a subject takes at most this much.
const LENGTH_BYTES_MAX: usize = 3;

/// The records of a segment in order.
pub(super) struct Sidecar {
    bytes: Vec<u8>,
}

/// The decoded content of a sidecar.
pub(super) struct Contents<'a> {
    /// Empty if the segment has no frames.
    pub(super) frames: Vec<Frame>,
    /// The subjects.
    pub(super) names: Vec<&'a [u8]>,
    pub(super) runs: Vec<Run>,
    /// When each message was stored, if that was written down.
    pub(super) times: Option<Times>,
}

/// One or more consecutive records with the same subject and size.
#[derive(Clone, Copy, Debug)]
pub(super) struct Run {
    pub(super) first_seq: u64,
    pub(super) count: u32,
    /// The size of each record.
    pub(super) size_bytes: u32,
    /// Place in the list of subjects; `None` if the message was removed, or nothing is known of it.
    pub(super) subject: Option<usize>,
}

impl Run {
    pub(super) fn seqs(&self) -> Range<u64> {
        self.first_seq..self.first_seq + u64::from(self.count)
    }

    /// The total size of the run's records.
    pub(super) fn len_bytes(&self) -> u64 {
        u64::from(self.size_bytes) * u64::from(self.count)
    }

    /// Extends the run by `next`, if that has the same subject and size and follows directly.
    fn take_in(&mut self, next: Run) -> bool {
        let is_alike = self.subject.is_some()
            && self.size_bytes as usize >= FIXED_SIZE_BYTES
            && (self.subject, self.size_bytes) == (next.subject, next.size_bytes)
            && self.seqs().end == next.first_seq;
        self.count += u32::from(is_alike);
        is_alike
    }
}

/// Writes the sidecar of a segment with this content.
pub(super) fn write(
    fs: &dyn FileSystem,
    dir: &Path,
    name: SegmentName,
    content: &[u8],
) -> io::Result<()> {
    write_file(fs, &dir.join(name.sidecar_file()), content)
}

/// The content of the sidecar of a block.
pub(super) fn encode(block: &Block<Segment>, subjects: &Subjects) -> Vec<u8> {
    let mut ids = Vec::new();
    let mut places = HashMap::default();
    let mut records = Vec::new();
    let mut previous = block.base_seq;
    let mut run: Option<Run> = None;
    for (at, entry) in block.entries().iter().enumerate() {
        let is_known = entry.is_live() && entry.subject_id() != UNKNOWN_SUBJECT;
        let subject = is_known.then(|| {
            let id = entry.subject_id();
            let mut add = || {
                ids.push(id);
                ids.len() as u32 - 1
            };
            // The keys of a bucket need no place in the map.
            let place = match subjects.get(id).count() {
                1 => add(),
                _ => *places.entry(id).or_insert_with(add),
            };
            place as usize
        });
        let next = Run {
            first_seq: block.seq_of(at),
            count: 1,
            size_bytes: block.size_of(at),
            subject,
        };
        if !run.as_mut().is_some_and(|run| run.take_in(next))
            && let Some(run) = run.replace(next)
        {
            previous = put_run(&mut records, run, previous);
        }
    }
    if let Some(run) = run {
        put_run(&mut records, run, previous);
    }
    let mut out = MAGIC.to_vec();
    out.put_u64_le(block.id);
    out.put_u64_le(u64::from(block.end_offset));
    put_frames(
        &mut out,
        block.data.frames.as_ref().map_or(&[], |it| &it.list),
    );
    let times = block.data.times.as_deref().map(Times::encode);
    put_bytes(&mut out, &times.unwrap_or_default());
    // Reserve the exact size, because incremental growth could double the memory.
    let names = || ids.iter().map(|id| subjects.name(*id));
    let name_bytes: usize = names().map(|name| LENGTH_BYTES_MAX + name.len()).sum();
    out.reserve_exact(name_bytes + records.len() + 2 * size_of::<u64>());
    put_varint(&mut out, ids.len() as u64);
    names().for_each(|name| put_bytes(&mut out, name));
    out.extend_from_slice(&records);
    put_checksum(&mut out);
    out
}

/// Appends a run after one that ended at the sequence `previous`. Returns the new run's last sequence.
fn put_run(out: &mut Vec<u8>, run: Run, previous: u64) -> u64 {
    let place = run.subject.map_or(0, |place| place as u64 + 1);
    put_varint(out, run.first_seq - previous);
    put_varint(out, u64::from(run.size_bytes));
    put_varint(out, place << 1 | u64::from(run.count > 1));
    if run.count > 1 {
        put_varint(out, u64::from(run.count));
    }
    run.seqs().end - 1
}

impl Sidecar {
    /// Reads a sidecar. Returns `None` if it is missing or corrupt.
    pub(super) fn read(
        fs: &dyn FileSystem,
        dir: &Path,
        name: SegmentName,
    ) -> Result<Option<Sidecar>, NewerFormat> {
        let path = dir.join(name.sidecar_file());
        read_file(fs, &path, SIDECAR_SIZE_BYTES_MAX).map_or(Ok(None), Sidecar::of)
    }

    /// Wraps the content of a sidecar file. Returns `None` if it is corrupt.
    pub(super) fn of(mut bytes: Vec<u8>) -> Result<Option<Sidecar>, NewerFormat> {
        refuse_newer("segment index", MAGIC, &bytes)?;
        let Some(content) = checked(&bytes) else {
            return Ok(None);
        };
        bytes.truncate(content.len());
        Ok(Some(Sidecar { bytes }))
    }

    pub(super) fn checksum(&self) -> u32 {
        crc32fast::hash(&self.bytes)
    }

    /// The content of its file.
    pub(super) fn into_bytes(mut self) -> Vec<u8> {
        put_checksum(&mut self.bytes);
        self.bytes
    }

    /// Decodes the sidecar. Returns `None` unless it is valid for this segment.
    pub(super) fn decode(&self, name: SegmentName, size_bytes: u32) -> Option<Contents<'_>> {
        let mut from = Decoder::new(&self.bytes);
        let magic = from.take(MAGIC.len())?;
        let formats = [
            MAGIC,
            MAGIC_WITHOUT_TIMES,
            MAGIC_WITHOUT_RUNS,
            MAGIC_WITHOUT_FRAMES,
        ];
        let is_known = formats.contains(&magic.first_chunk()?);
        let is_of_segment =
            is_known && from.u64()? == name.block_id && from.u64()? == u64::from(size_bytes);
        if !is_of_segment {
            return None;
        }
        let frames = match magic == MAGIC_WITHOUT_FRAMES {
            true => Vec::new(),
            false => frames(&mut from, size_bytes)?,
        };
        let times: &[u8] = match magic == MAGIC {
            true => from.bytes()?,
            false => &[],
        };
        let mut names = Vec::new();
        for _ in 0..from.varint()? {
            names.push(from.bytes().filter(|it| it.len() <= NAME_BYTES_MAX)?);
        }
        let has_runs = magic == MAGIC || magic == MAGIC_WITHOUT_TIMES;
        let (mut runs, mut previous, mut offset) = (Vec::new(), name.base_seq, 0u64);
        while !from.rest.is_empty() {
            let run = run(&mut from, previous, has_runs)?;
            let last_seq = run.seqs().end - 1;
            offset += run.len_bytes();
            let is_sound = (run.first_seq > previous || runs.is_empty())
                && run.subject.is_none_or(|place| place < names.len())
                && last_seq - name.base_seq <= u64::from(u32::MAX)
                && offset <= u64::from(size_bytes);
            if !is_sound {
                return None;
            }
            previous = last_seq;
            runs.push(run);
        }
        let entries = runs.iter().map(|run| u64::from(run.count)).sum();
        (offset == u64::from(size_bytes)).then(|| Contents {
            frames,
            names,
            runs,
            times: Times::decode(times, entries),
        })
    }
}

/// Decodes the run that follows the sequence `previous`. A segment's first run may start at `previous`.
fn run(from: &mut Decoder<'_>, previous: u64, has_runs: bool) -> Option<Run> {
    let first_seq = previous.checked_add(from.varint()?)?;
    let size_bytes = from.varint_u32()?;
    let place = from.varint()?;
    let (place, is_long) = match has_runs {
        true => (place >> 1, place & 1 == 1),
        false => (place, false),
    };
    let count = if is_long { from.varint_u32()? } else { 1 };
    // Records in a run have a minimum size, so the segment's size bounds the count.
    let is_possible = count == 1 || (count > 1 && size_bytes as usize >= FIXED_SIZE_BYTES);
    first_seq.checked_add(u64::from(count))?;
    is_possible.then_some(Run {
        first_seq,
        count,
        size_bytes,
        subject: place.checked_sub(1).map(|place| place as usize),
    })
}

pub(super) fn put_frames(out: &mut Vec<u8>, list: &[Frame]) {
    put_varint(out, list.len() as u64);
    for frame in list {
        put_varint(out, u64::from(frame.start));
        put_varint(out, u64::from(frame.size_bytes));
        put_varint(out, frame.at);
        put_varint(out, u64::from(frame.stored_bytes));
    }
}

/// Replaces the list of frames in the content of a sidecar file. Returns `None` if that is corrupt.
pub(super) fn replace_frames(content: &mut Vec<u8>, list: &[Frame]) -> Option<()> {
    content.truncate(checked(content)?.len());
    let start = MAGIC.len() + 2 * size_of::<u64>();
    let mut from = Decoder::new(content.get(start..)?);
    let mut head = content[..start].to_vec();
    match head.starts_with(MAGIC_WITHOUT_FRAMES) {
        true => head[..MAGIC.len()].copy_from_slice(MAGIC_WITHOUT_RUNS),
        false => drop(frames(&mut from, u32::MAX)?),
    }
    put_frames(&mut head, list);
    let end = content.len() - from.rest.len();
    content.splice(..end, head);
    put_checksum(content);
    Some(())
}

pub(super) fn decode_frames(rest: &[u8], size_bytes: u32) -> Option<Vec<Frame>> {
    frames(&mut Decoder { rest }, size_bytes)
}

fn frames(from: &mut Decoder<'_>, size_bytes: u32) -> Option<Vec<Frame>> {
    let mut frames = Vec::new();
    for _ in 0..from.varint()? {
        frames.push(Frame {
            start: from.varint_u32()?,
            size_bytes: from.varint_u32()?,
            at: from.varint()?,
            stored_bytes: from.varint_u32()?,
        });
    }
    let fits = |frame: &Frame| frame.content_end() <= u64::from(size_bytes);
    frames.iter().all(fits).then_some(frames)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frames_are_replaced_in_every_format() {
        let name = SegmentName {
            base_seq: 7,
            block_id: 2,
        };
        let frame = |start| Frame {
            start,
            size_bytes: 50,
            at: 3 * u64::from(start),
            stored_bytes: 90,
        };
        // Each format, and how many of the lists of frames, times and subjects it has.
        for (magic, lists) in [
            (MAGIC, 3),
            (MAGIC_WITHOUT_TIMES, 2),
            (MAGIC_WITHOUT_RUNS, 2),
            (MAGIC_WITHOUT_FRAMES, 1),
        ] {
            let mut bytes = magic.to_vec();
            bytes.put_u64_le(name.block_id);
            bytes.put_u64_le(100);
            bytes.put_bytes(0, lists);
            bytes.extend([0, 100, 0]);
            put_checksum(&mut bytes);
            for list in [vec![frame(0), frame(50)], vec![frame(0)]] {
                replace_frames(&mut bytes, &list).expect("intact");
                let sidecar = Sidecar::of(bytes.clone()).expect("known").expect("intact");
                let known = sidecar.decode(name, 100).expect("of this segment");
                assert_eq!((known.frames, known.runs[0].seqs()), (list, 7..8));
            }
        }
    }

    /// A sidecar as it was written before messages were told together.
    #[test]
    fn the_format_without_runs_is_still_read() {
        let name = SegmentName {
            base_seq: 7,
            block_id: 2,
        };
        let mut bytes = MAGIC_WITHOUT_RUNS.to_vec();
        bytes.put_u64_le(name.block_id);
        bytes.put_u64_le(100);
        put_varint(&mut bytes, 0);
        put_varint(&mut bytes, 1);
        put_bytes(&mut bytes, b"a");
        for (gap, size_bytes, subject) in [(0, 40, 1), (1, 35, 0), (3, 25, 1)] {
            put_varint(&mut bytes, gap);
            put_varint(&mut bytes, size_bytes);
            put_varint(&mut bytes, subject);
        }
        put_checksum(&mut bytes);
        let sidecar = Sidecar::of(bytes).expect("known").expect("sound");
        let known = sidecar.decode(name, 100).expect("of this segment");
        assert_eq!(known.names, [b"a"]);
        let runs = known.runs.iter();
        let runs: Vec<_> = runs
            .map(|run| (run.seqs(), run.size_bytes, run.subject))
            .collect();
        let expected = [(7..8, 40, Some(0)), (8..9, 35, None), (11..12, 25, Some(0))];
        assert_eq!(runs, expected);
    }
}
