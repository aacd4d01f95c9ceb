//! `msgs/index.db`, the only record of what limits and purges have removed.
//!
//! After a magic byte and a version come variable-length numbers: the stream's totals, its subjects, and for each block
//! its range of sequences and a bitmap of the deleted ones. The subjects can be many, and are dropped as they arrive.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use bytes::{Buf, BytesMut};

use super::{CHECKSUM_BYTES, Checksum, FILE_BYTES_MAX, number, take};

const MAGIC: u8 = 11;
const VERSIONS: RangeInclusive<u8> = 1..=4;
const BITMAP_MARK: [u8; 2] = [22, 2];
/// Words in one node of a bitmap.
const NODE_WORDS: usize = 32;
const NODE_SEQUENCES: u64 = NODE_WORDS as u64 * 64;
/// A node's first sequence, its words, and its height in a tree.
const NODE_BYTES: usize = 8 + NODE_WORDS * 8 + 2;
/// Sequences use 62 bits.
const SEQ_MAX: u64 = (1 << 62) - 1;

pub type Removals = Box<dyn Iterator<Item = RangeInclusive<u64>> + Send + Sync>;

pub(super) struct IndexReader {
    checksum: Checksum,
    waiting: BytesMut,
    head: Option<Head>,
}

struct Head {
    version: u8,
    bytes: u64,
    last_seq: u64,
    last_time_ns: i64,
    subjects_left: u64,
}

impl IndexReader {
    pub(super) fn new(checksum: Checksum) -> IndexReader {
        IndexReader {
            checksum,
            waiting: BytesMut::new(),
            head: None,
        }
    }

    /// What cannot be parsed yet stays, until `finish` finds it corrupt.
    pub(super) fn push(&mut self, bytes: &[u8]) -> Result<(), &'static str> {
        self.waiting.extend_from_slice(bytes);
        let mut rest = &self.waiting[..];
        let mut used = 0;
        if self.head.is_none()
            && let Ok(head) = read_head(&mut rest)
        {
            self.head = Some(head);
            used = self.waiting.len() - rest.len();
        }
        while let Some(head) = &mut self.head
            && head.subjects_left > 0
            && skip_subject(&mut rest, head.version).is_ok()
        {
            head.subjects_left -= 1;
            used = self.waiting.len() - rest.len();
        }
        self.checksum.add(&self.waiting[..used]);
        self.waiting.advance(used);
        match self.waiting.len() <= FILE_BYTES_MAX {
            true => Ok(()),
            false => Err("file is too large"),
        }
    }

    pub(super) fn finish(mut self) -> Result<Index, &'static str> {
        let split = self.waiting.split_last_chunk::<CHECKSUM_BYTES>();
        let (rest, stored) = split.ok_or("file is truncated")?;
        self.checksum.add(rest);
        if !self.checksum.matches(stored) {
            return Err("checksum mismatch");
        }
        read_blocks(&self.head.ok_or("unsupported version")?, rest)
    }
}

/// Reads what follows the subjects.
fn read_blocks(head: &Head, mut rest: &[u8]) -> Result<Index, &'static str> {
    if head.subjects_left > 0 || head.last_seq > SEQ_MAX {
        return Err("invalid content");
    }
    let mut blocks: Vec<Span> = Vec::new();
    for _ in 0..number(&mut rest)? {
        let Some(block) = read_block(&mut rest, head.version)? else {
            continue;
        };
        let previous_seq = blocks.last().map_or(0, |previous| previous.last_seq);
        if block.first_seq <= previous_seq || block.last_seq > head.last_seq {
            return Err("blocks are out of order");
        }
        blocks.push(block);
    }
    let last_block = number(&mut rest).ok();
    Ok(Index {
        bytes: head.bytes,
        last_seq: head.last_seq,
        last_time_ns: head.last_time_ns,
        blocks,
        end: last_block.zip(rest.first_chunk().copied()),
    })
}

fn numbers<const N: usize>(input: &mut &[u8]) -> Result<[u64; N], &'static str> {
    let mut numbers = [0; N];
    for slot in &mut numbers {
        *slot = number(input)?;
    }
    Ok(numbers)
}

fn read_head(input: &mut &[u8]) -> Result<Head, &'static str> {
    let version = match take(input, 2)? {
        [MAGIC, version] if VERSIONS.contains(version) => *version,
        _ => return Err("unsupported version"),
    };
    let [_messages, bytes, _first_seq, _first_time] = numbers(input)?;
    let [last_seq, last_time, subjects_left] = numbers(input)?;
    Ok(Head {
        version,
        bytes,
        last_seq,
        last_time_ns: crate::zigzag::unzigzag(last_time),
        subjects_left,
    })
}

fn skip_subject(input: &mut &[u8], version: u8) -> Result<(), &'static str> {
    let length = number(input)?;
    take(input, length)?;
    let [messages, _first_block] = numbers(input)?;
    if messages > 1 || version >= 4 {
        number(input)?;
    }
    Ok(())
}

/// `None` for a block without messages.
fn read_block(input: &mut &[u8], version: u8) -> Result<Option<Span>, &'static str> {
    let [block, bytes, first_seq, _first_time] = numbers(input)?;
    let [last_seq, _last_time, deleted_count] = numbers(input)?;
    // Version 2 added the count of messages with a TTL, version 3 that of schedules.
    for _ in 1..version.min(3) {
        number(input)?;
    }
    let mut deleted = Vec::new();
    if deleted_count > 0 {
        if take(input, 2)? != BITMAP_MARK {
            return Err("unsupported bitmap version");
        }
        let nodes = u64::from(take(input, 8)?.get_u32_le());
        for mut node in take(input, nodes * NODE_BYTES as u64)?.chunks(NODE_BYTES) {
            deleted.push(Node {
                base: node.get_u64_le().min(SEQ_MAX),
                words: std::array::from_fn(|_| node.get_u64_le()),
            });
        }
        deleted.sort_unstable_by_key(|node| node.base);
    }
    Ok((bytes > 0 && first_seq <= last_seq).then_some(Span {
        number: u32::try_from(block).map_err(|_| "invalid block number")?,
        first_seq,
        last_seq,
        deleted,
    }))
}

/// The sequences of a block that has messages.
struct Span {
    number: u32,
    first_seq: u64,
    last_seq: u64,
    deleted: Vec<Node>,
}

struct Node {
    base: u64,
    words: [u64; NODE_WORDS],
}

impl Node {
    fn has(&self, seq: u64) -> bool {
        let bit = seq.wrapping_sub(self.base);
        bit < NODE_SEQUENCES && self.words[bit as usize / 64] >> (bit % 64) & 1 == 1
    }
}

pub struct Index {
    bytes: u64,
    last_seq: u64,
    last_time_ns: i64,
    blocks: Vec<Span>,
    /// The number of the last block, and the checksum of its last record.
    end: Option<(u64, [u8; CHECKSUM_BYTES])>,
}

impl Index {
    /// Reads a whole file, without its checksum.
    pub fn parse(mut content: &[u8]) -> Result<Index, &'static str> {
        let mut head = read_head(&mut content)?;
        for _ in 0..std::mem::take(&mut head.subjects_left) {
            skip_subject(&mut content, head.version)?;
        }
        read_blocks(&head, content)
    }

    /// The size of the messages.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// When the last message was stored, even if it was removed since; 0 if there was none.
    pub fn last_time_ns(&self) -> i64 {
        self.last_time_ns
    }

    /// The number and the last sequence of each block that has messages.
    pub fn blocks(&self) -> impl Iterator<Item = (u32, u64)> {
        self.blocks.iter().map(|it| (it.number, it.last_seq))
    }

    /// Whether nothing was appended to the stream since the index was written, given its last block.
    pub fn is_current(&self, last_block: u32, content: &[u8]) -> bool {
        let checksum = content.last_chunk().copied().unwrap_or_default();
        self.end == Some((u64::from(last_block), checksum))
    }

    pub fn last_seq(&self) -> u64 {
        self.last_seq
    }

    /// The highest sequence that has a message.
    pub(super) fn last_live_seq(&self) -> u64 {
        let Some(block) = self.blocks.last() else {
            return 0;
        };
        let mut seq = block.last_seq;
        for node in block.deleted.iter().rev() {
            while seq >= block.first_seq && node.has(seq) {
                seq -= 1;
            }
        }
        seq
    }

    /// A block with messages up to `stored_seq` that is not among those `present`.
    pub(super) fn missing_block(&self, present: &BTreeSet<u32>, stored_seq: u64) -> Option<u32> {
        let earlier = self.blocks.iter().filter(|b| b.first_seq <= stored_seq);
        earlier.map(|b| b.number).find(|n| !present.contains(n))
    }

    /// All sequences up to the last one that have no message, ascending.
    pub fn removals(self) -> Removals {
        let tail = self.blocks.last().map_or(0, |block| block.last_seq) + 1..=self.last_seq;
        let mut next_seq = 1;
        let ranges = self.blocks.into_iter().flat_map(move |block| {
            let gap = next_seq..=block.first_seq - 1;
            next_seq = block.last_seq + 1;
            let deleted = block.deleted.into_iter().flat_map(|node| {
                (node.base..node.base + NODE_SEQUENCES).filter(move |seq| node.has(*seq))
            });
            let inside =
                deleted.filter(move |seq| (block.first_seq..=block.last_seq).contains(seq));
            std::iter::once(gap).chain(inside.map(|seq| seq..=seq))
        });
        let ranges = ranges.chain([tail]).filter(|range| !range.is_empty());
        let mut ranges = ranges.peekable();
        Box::new(std::iter::from_fn(move || {
            let (first, mut last) = ranges.next()?.into_inner();
            while let Some(next) = ranges.next_if(|next| *next.start() == last + 1) {
                last = *next.end();
            }
            Some(first..=last)
        }))
    }
}
