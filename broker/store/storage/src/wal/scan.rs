//! Finds the records of a segment, and distinguishes a torn tail from corruption.
//!
//! Every record stores the offset up to which the segment was durable when the record was written. Unreadable bytes
//! before the largest such offset were once durable, so they are corrupt. Unreadable bytes after it were being written
//! when the machine stopped. They were never acknowledged, and the segment ends there.

use std::io;

use super::record::{self, ALIGN, Ending, HEADER_LEN, Header, Kind, Seed};
use super::segment::FIRST_RECORD;
use super::window::Window;
use crate::fs::File;

/// An upper bound for indexes. No log reaches it, and incrementing it cannot overflow.
const INDEX_MAX: u64 = i64::MAX as u64;

/// A run of this many zeros holds no record start, except near its end. The scan skips unused space in steps of this
/// size.
const ZEROS: [u8; 1024] = [0; 1024];

/// A stretch of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Item {
    Record {
        offset: u32,
        header: Header,
    },
    /// The header is intact and identifies the record, but the body is corrupt.
    BadBody {
        offset: u32,
        header: Header,
    },
    /// Bytes in which no record can be recognized.
    Bad {
        offset: u32,
        len: u32,
    },
}

pub(super) struct Scan {
    /// In the order of the file; what lies after a torn end is left out.
    pub items: Vec<Item>,
    /// The offset up to which the records show that the segment was durable.
    pub synced_to: u32,
    /// Where the last record ends.
    pub end: u32,
    /// The mark directly after the last record, if any. Any later write would have overwritten it, so it proves that
    /// nothing durable is missing there.
    pub ending: Option<Ending>,
}

impl Item {
    fn offset(&self) -> u32 {
        match *self {
            Item::Record { offset, .. }
            | Item::BadBody { offset, .. }
            | Item::Bad { offset, .. } => offset,
        }
    }

    fn end(&self) -> u32 {
        match *self {
            Item::Record { offset, header } | Item::BadBody { offset, header } => {
                offset + record::record_len(header.body_len as usize) as u32
            }
            Item::Bad { offset, len } => offset + len,
        }
    }
}

/// Facts about a segment from sources other than the segment itself.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Known {
    /// The segment's end, if the next segment records it.
    pub end: Option<u32>,
    /// Whether it is the last one written.
    pub is_last: bool,
    /// A lower bound for the durable length.
    pub synced_to: u32,
}

/// Scans a segment that has this many bytes.
pub(super) fn scan(file: &dyn File, size: u32, seed: Seed, known: Known) -> io::Result<Scan> {
    let limit = known.end.unwrap_or(u32::MAX).min(size);
    // Query this before any read, because pages in the page cache count as written.
    let data_end = usize::try_from(file.data_end()?).unwrap_or(usize::MAX);
    let Found {
        mut items,
        mut synced_to,
        mark,
    } = find_records(&mut Window::new(file, limit as usize), seed, data_end)?;
    if let Some(end) = known.end {
        // The part beyond the end of a truncated file is missing too.
        if end > limit {
            items.push(Item::Bad {
                offset: limit.max(FIRST_RECORD),
                len: end - limit,
            });
        }
        return Ok(Scan {
            items,
            synced_to: end,
            end,
            ending: None,
        });
    }
    if known.is_last {
        synced_to = synced_to.max(known.synced_to);
        let torn = |item: &Item| !matches!(item, Item::Record { .. }) && item.end() > synced_to;
        if let Some(first_torn) = items.iter().position(torn) {
            cut(&mut items, first_torn, synced_to);
        }
        cut_incomplete_unit(&mut items, synced_to);
        let end = items.last().map_or(FIRST_RECORD, Item::end);
        if end < synced_to {
            items.push(Item::Bad {
                offset: end,
                len: synced_to - end,
            });
        }
    } else if let Some(Item::Bad { .. }) = items.last() {
        // The unused rest of a segment whose successor cannot tell its end.
        items.pop();
    }
    let end = items.last().map_or(FIRST_RECORD, Item::end);
    let ending = mark.and_then(|(at, ending)| (at == end).then_some(ending));
    Ok(Scan {
        items,
        synced_to,
        end,
        ending,
    })
}

/// Drops the first torn item and all later ones. Any part of it that was durable is kept as corruption.
fn cut(items: &mut Vec<Item>, first_torn: usize, synced_to: u32) {
    let offset = items[first_torn].offset();
    items.truncate(first_torn);
    if offset < synced_to {
        items.push(Item::Bad {
            offset,
            len: synced_to - offset,
        });
    }
}

/// A record that was never known to be durable is torn if one of its companions is.
fn cut_incomplete_unit(items: &mut Vec<Item>, synced_to: u32) {
    let is_incomplete = |(at, item): (usize, &Item)| {
        matches!(item, Item::Record { offset, header }
            if *offset >= synced_to && at + header.kind.companions(header.key) >= items.len())
    };
    if let Some(at) = items.iter().enumerate().position(is_incomplete) {
        items.truncate(at);
    }
}

/// All stretches in order.
struct Found {
    items: Vec<Item>,
    /// The largest durable offset that any record vouches for.
    synced_to: u32,
    /// The last mark.
    mark: Option<(u32, Ending)>,
}

fn find_records(bytes: &mut Window<'_>, seed: Seed, data_end: usize) -> io::Result<Found> {
    let mut items = Vec::new();
    let mut synced_to = FIRST_RECORD;
    let mut mark = None;
    let mut at = FIRST_RECORD as usize;
    while at < bytes.len() {
        match header_at(bytes, seed, at)? {
            Some(header) if header.kind != Kind::Mark => {
                synced_to = synced_to.max(header.synced_to);
                items.push(record_item(bytes, seed, at, header)?);
                at += record::record_len(header.body_len as usize);
            }
            other => {
                synced_to = synced_to.max(other.map_or(0, |mark| mark.synced_to));
                let here = other.filter(|mark| mark.synced_to as usize == at);
                if let Some(ending) = here.and_then(|mark| Ending::from_byte(mark.key)) {
                    mark = Some((at as u32, ending));
                } else if other.is_none()
                    && let Some(header) = damaged_header_at(bytes, seed, at)?
                {
                    let offset = at as u32;
                    items.push(Item::BadBody { offset, header });
                    at += record::record_len(header.body_len as usize);
                    continue;
                }
                let next = next_record(bytes, seed, at, data_end)?;
                items.push(Item::Bad {
                    offset: at as u32,
                    len: (next - at) as u32,
                });
                at = next;
            }
        }
    }
    Ok(Found {
        items,
        synced_to,
        mark,
    })
}

fn record_item(bytes: &mut Window<'_>, seed: Seed, at: usize, header: Header) -> io::Result<Item> {
    let body = bytes.get(at + record::HEADER_LEN, header.body_len as usize)?;
    let offset = at as u32;
    Ok(match seed.checksum(body) == header.body_crc {
        true => Item::Record { offset, header },
        false => Item::BadBody { offset, header },
    })
}

/// Where the next readable header is, or the end.
fn next_record(
    bytes: &mut Window<'_>,
    seed: Seed,
    at: usize,
    data_end: usize,
) -> io::Result<usize> {
    let mut at = at + ALIGN;
    while at < bytes.len().min(data_end) {
        if header_at(bytes, seed, at)?.is_some() {
            return Ok(at);
        }
        let stretch = bytes.get(at, ZEROS.len())?;
        at += match *stretch == ZEROS {
            true => ZEROS.len() - HEADER_LEN,
            false => record::next_candidate(stretch),
        };
    }
    Ok(bytes.len())
}

/// The header at `at`, if it makes sense there.
fn header_at(bytes: &mut Window<'_>, seed: Seed, at: usize) -> io::Result<Option<Header>> {
    let Some(header) = record::decode(seed, bytes.get(at, HEADER_LEN)?) else {
        return Ok(None);
    };
    let fits = record::record_len(header.body_len as usize) <= bytes.len() - at;
    let is_possible = header.synced_to as usize <= at && header.index <= INDEX_MAX;
    Ok((fits && is_possible).then_some(header))
}

/// Recovers the header at `at` from a single flipped bit. The result is accepted only if another record or the unused
/// space directly follows the record.
fn damaged_header_at(bytes: &mut Window<'_>, seed: Seed, at: usize) -> io::Result<Option<Header>> {
    let Some(header) = record::decode_one_bit_off(seed, bytes.get(at, HEADER_LEN)?) else {
        return Ok(None);
    };
    let len = record::record_len(header.body_len as usize);
    let fits = len <= bytes.len() - at && header.synced_to as usize <= at;
    if !fits || header.kind == Kind::Mark || header.index > INDEX_MAX {
        return Ok(None);
    }
    let goes_on = header_at(bytes, seed, at + len)?.is_some();
    let next = bytes.get(at + len, HEADER_LEN)?;
    Ok((goes_on || next.iter().all(|byte| *byte == 0)).then_some(header))
}

#[cfg(test)]
mod tests;
