//! The index of one finished block, in pages that are read one at a time.
//!
//! | Pages, in order | Columns |
//! |---|---|
//! | The directory | Where each other page ends; the first sequence and time of each entry page; the numbers of names and postings; the first name of each name page |
//! | Entries | For each record: its sequence, its offset, and the position of its subject among the names |
//! | Times | For each entry page: the entries at which the time changes, and those times |
//! | Names | The subjects in ascending order, and where the postings of each begin |
//! | Postings | The sequences of each subject in ascending order, one subject after the other |
//! | The annex | Opaque bytes of the store |
//!
//! Sequences are relative to the block's base. A table never changes, so it also lists messages that were removed later.

use std::ops::Range;

use bytes::Bytes;
use subject::work;

use super::block::Block;
use super::packed::{self, Packed, partition_point};
use crate::{Error, Filters};

pub(crate) const DIRECTORY_PAGE: u32 = 0;
/// The subject of a message that was removed before its table was built.
pub(super) const NO_SUBJECT: u32 = u32::MAX;
/// Pages of about 8 KiB: a miss in the page cache costs little more than its system call.
pub(crate) const ENTRIES_PER_PAGE: u32 = 2048;
const NAMES_PER_PAGE: u32 = 256;
const POSTINGS_PER_PAGE: u32 = 2048;

/// Reads the pages of tables.
pub trait Pager<D>: Send + Sync {
    fn page(&self, block: &Block<D>, number: u32) -> Result<Bytes, Error>;

    /// Reports a table whose pages are intact but contradict the index in memory.
    fn inconsistent(&self, block: &Block<D>) -> Error;
}

/// A record as a table lists it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Row {
    pub(crate) seq_delta: u32,
    pub(crate) size_bytes: u32,
    /// Its position in the list of names; `None` for a removed message.
    pub(crate) subject: Option<u32>,
}

/// The pages of the table of these records, which lie one after the other from offset 0. `times` has the time of each, or
/// is empty.
pub(crate) fn build(names: &[&[u8]], rows: &[Row], times: &[i64], annex: Vec<u8>) -> Vec<Vec<u8>> {
    let mut sorted = Vec::from_iter(0..names.len() as u32);
    sorted.sort_unstable_by_key(|at| names[*at as usize]);
    let mut ranks = vec![0; names.len()];
    (0..)
        .zip(&sorted)
        .for_each(|(rank, at)| ranks[*at as usize] = rank);
    let rank_of = |row: &Row| row.subject.map(|at| ranks[at as usize]);

    let mut starts = vec![0; names.len() + 1];
    rows.iter()
        .filter_map(rank_of)
        .for_each(|rank: u32| starts[rank as usize + 1] += 1);
    (1..starts.len()).for_each(|at| starts[at] += starts[at - 1]);
    let (mut postings, mut next) = (vec![0; starts[names.len()] as usize], starts.clone());
    for (row, rank) in rows
        .iter()
        .filter_map(|row| Some((row, rank_of(row)? as usize)))
    {
        postings[next[rank] as usize] = row.seq_delta;
        next[rank] += 1;
    }

    let (mut pages, mut offset) = (vec![Vec::new()], 0);
    for rows in rows.chunks(ENTRIES_PER_PAGE as usize) {
        let offsets = boundaries(offset, rows.iter().map(|row| row.size_bytes));
        offset = offsets[rows.len()];
        let seqs = Vec::from_iter(rows.iter().map(|row| row.seq_delta));
        let subjects = Vec::from_iter(
            rows.iter()
                .map(|row| rank_of(row).map_or(0, |rank| rank + 1)),
        );
        pages.push(columns(&[&seqs, &offsets, &subjects]));
    }
    let mut time_chunks = times.chunks(ENTRIES_PER_PAGE as usize);
    for _ in rows.chunks(ENTRIES_PER_PAGE as usize) {
        pages.push(time_page(time_chunks.next().unwrap_or_default()));
    }
    let sorted = Vec::from_iter(sorted.into_iter().map(|at| names[at as usize]));
    for (page, names) in sorted.chunks(NAMES_PER_PAGE as usize).enumerate() {
        let mut bytes = columns(&[&starts[page * NAMES_PER_PAGE as usize..][..=names.len()]]);
        put_names(&mut bytes, names.iter().copied());
        pages.push(bytes);
    }
    pages.extend(
        postings
            .chunks(POSTINGS_PER_PAGE as usize)
            .map(|seqs| columns(&[seqs])),
    );
    pages.push(annex);

    let ends = boundaries(0, pages[1..].iter().map(|page| page.len() as u32));
    let first_seqs = Vec::from_iter(
        rows.iter()
            .step_by(ENTRIES_PER_PAGE as usize)
            .map(|row| row.seq_delta),
    );
    pages[0] = columns(&[
        &ends,
        &first_seqs,
        &[names.len() as u32, postings.len() as u32],
    ]);
    let first_times = times.iter().copied().step_by(ENTRIES_PER_PAGE as usize);
    put_times(&mut pages[0], first_times);
    put_names(
        &mut pages[0],
        sorted.iter().copied().step_by(NAMES_PER_PAGE as usize),
    );
    pages
}

/// `start`, and then the end of each of these lengths.
fn boundaries(start: u32, lengths: impl Iterator<Item = u32>) -> Vec<u32> {
    let ends = lengths.scan(start, |end, length| {
        *end += length;
        Some(*end)
    });
    [start].into_iter().chain(ends).collect()
}

fn columns(columns: &[&[u32]]) -> Vec<u8> {
    let mut out = Vec::new();
    columns
        .iter()
        .for_each(|values| packed::put(&mut out, values));
    out
}

/// The messages of a batch have one time, which is stored once.
fn time_page(times: &[i64]) -> Vec<u8> {
    let runs = || times.chunk_by(i64::eq);
    let mut page = columns(&[&boundaries(0, runs().map(|run| run.len() as u32))]);
    put_times(&mut page, runs().map(|run| run[0]));
    page
}

/// Appends times as two columns, of their upper and their lower halves.
fn put_times(out: &mut Vec<u8>, times: impl Iterator<Item = i64>) {
    let (upper, lower): (Vec<u32>, Vec<u32>) = times
        .map(|time_ns| ((time_ns >> 32) as u32, time_ns as u32))
        .unzip();
    out.extend(columns(&[&upper, &lower]));
}

struct TimeColumns<'a> {
    upper: Packed<'a>,
    lower: Packed<'a>,
}

impl<'a> TimeColumns<'a> {
    fn take(page: &mut &'a [u8]) -> Option<Self> {
        Some(TimeColumns {
            upper: Packed::take(page)?,
            lower: Packed::take(page)?,
        })
    }

    fn get(&self, at: u32) -> Option<i64> {
        Some(i64::from(self.upper.get(at)?) << 32 | i64::from(self.lower.get(at)?))
    }
}

/// The bounds of the runs of entries with one time, and those times.
fn parse_time_page(mut page: &[u8]) -> Option<(Packed<'_>, TimeColumns<'_>)> {
    Some((Packed::take(&mut page)?, TimeColumns::take(&mut page)?))
}

/// Appends names, which end their page.
fn put_names<'a>(out: &mut Vec<u8>, names: impl Iterator<Item = &'a [u8]> + Clone) {
    packed::put(
        out,
        &boundaries(0, names.clone().map(|name| name.len() as u32)),
    );
    names.for_each(|name| out.extend_from_slice(name));
}

/// Ascending names within a page.
struct Names<'a> {
    bounds: Packed<'a>,
    text: &'a [u8],
}

impl<'a> Names<'a> {
    fn parse(mut text: &'a [u8]) -> Option<Self> {
        Packed::take(&mut text).map(|bounds| Names { bounds, text })
    }

    fn len(&self) -> u32 {
        self.bounds.len().saturating_sub(1)
    }

    fn get(&self, at: u32) -> Option<&'a [u8]> {
        let range = self.bounds.range(at)?;
        self.text.get(range.start as usize..range.end as usize)
    }

    fn partition_point(&self, is_before: impl Fn(&[u8]) -> bool) -> Option<u32> {
        partition_point(0..self.len(), |at| self.get(at).map(&is_before).ok_or(())).ok()
    }
}

struct Directory<'a> {
    page_ends: Packed<'a>,
    first_seqs: Packed<'a>,
    names: u32,
    postings: u32,
    first_times: TimeColumns<'a>,
    first_names: Names<'a>,
}

impl<'a> Directory<'a> {
    fn parse(mut page: &'a [u8]) -> Option<Self> {
        let (page_ends, first_seqs) = (Packed::take(&mut page)?, Packed::take(&mut page)?);
        let counts = Packed::take(&mut page)?;
        Some(Directory {
            page_ends,
            first_seqs,
            names: counts.get(0)?,
            postings: counts.get(1)?,
            first_times: TimeColumns::take(&mut page)?,
            first_names: Names::parse(page)?,
        })
    }
}

/// Where a page other than the directory lies, counted from the end of the directory.
pub(crate) fn page_range(directory: &[u8], number: u32) -> Option<Range<u32>> {
    Directory::parse(directory)?
        .page_ends
        .range(number.checked_sub(1)?)
}

struct EntryPage<'a> {
    seqs: Packed<'a>,
    offsets: Packed<'a>,
    subjects: Packed<'a>,
}

impl<'a> EntryPage<'a> {
    #[inline]
    fn parse(mut page: &'a [u8]) -> Option<Self> {
        Some(EntryPage {
            seqs: Packed::take(&mut page)?,
            offsets: Packed::take(&mut page)?,
            subjects: Packed::take(&mut page)?,
        })
    }

    #[inline]
    fn get(&self, page: u32, at: u32) -> Option<TableEntry> {
        Some(TableEntry {
            position: page * ENTRIES_PER_PAGE + at,
            seq_delta: self.seqs.get(at)?,
            record: self.offsets.range(at)?,
            subject: self.subjects.get(at)?.checked_sub(1).unwrap_or(NO_SUBJECT),
        })
    }
}

/// An entry as it is read from a table.
pub(super) struct TableEntry {
    pub(super) position: u32,
    pub(super) seq_delta: u32,
    pub(super) record: Range<u32>,
    /// Its position among the names, or [`NO_SUBJECT`].
    pub(super) subject: u32,
}

/// The table of a paged block.
pub(crate) struct Table<'a, D> {
    pub(super) pager: &'a dyn Pager<D>,
    pub(super) block: &'a Block<D>,
}

impl<'a, D> Table<'a, D> {
    fn page(&self, number: u32) -> Result<Bytes, Error> {
        work::add(1);
        self.pager.page(self.block, number)
    }

    pub(super) fn require<T>(&self, value: Option<T>) -> Result<T, Error> {
        value.ok_or_else(|| self.pager.inconsistent(self.block))
    }

    fn entry_pages(&self) -> u32 {
        (self.block.entry_count() as u32).div_ceil(ENTRIES_PER_PAGE)
    }

    fn first_name_page(&self) -> u32 {
        1 + 2 * self.entry_pages()
    }

    /// The time of the entry at a position. The table must have times.
    pub(crate) fn time(&self, position: u32) -> Result<i64, Error> {
        let bytes = self.page(1 + self.entry_pages() + position / ENTRIES_PER_PAGE)?;
        self.require(parse_time_page(&bytes).and_then(|(runs, times)| {
            times.get(
                runs.count_up_to(position % ENTRIES_PER_PAGE)
                    .checked_sub(1)?,
            )
        }))
    }

    /// The time of every entry, or of none.
    pub(crate) fn times(&self) -> Result<Vec<i64>, Error> {
        let mut all = Vec::new();
        for page in 0..self.entry_pages() {
            let bytes = self.page(1 + self.entry_pages() + page)?;
            let (runs, times) = self.require(parse_time_page(&bytes))?;
            for at in 0..runs.len().saturating_sub(1) {
                let (run, time_ns) = self.require(runs.range(at).zip(times.get(at)))?;
                all.extend(run.map(|_| time_ns));
            }
        }
        Ok(all)
    }

    /// The first sequence of the last page whose first entry fails `is_reached`, which takes a sequence and a time.
    pub(crate) fn page_before(&self, is_reached: impl Fn(u64, i64) -> bool) -> Result<u64, Error> {
        let bytes = self.page(DIRECTORY_PAGE)?;
        let directory = self.require(Directory::parse(&bytes))?;
        let first_seq = |page| {
            let delta = self.require(directory.first_seqs.get(page))?;
            Ok::<_, Error>(self.block.base_seq + u64::from(delta))
        };
        let pages = partition_point(0..directory.first_times.upper.len(), |page| {
            let time_ns = self.require(directory.first_times.get(page))?;
            Ok::<_, Error>(!is_reached(first_seq(page)?, time_ns))
        })?;
        first_seq(pages.saturating_sub(1))
    }

    /// The entry of one of the block's sequences, unless that has no record.
    pub(super) fn entry(&self, seq: u64) -> Result<Option<TableEntry>, Error> {
        let delta = (seq - self.block.base_seq) as u32;
        let has_gaps =
            self.block.last_seq() - self.block.base_seq >= self.block.entry_count() as u64;
        let page = match has_gaps {
            false => delta / ENTRIES_PER_PAGE,
            true => {
                let directory = self.page(DIRECTORY_PAGE)?;
                let first_seqs = self.require(Directory::parse(&directory))?.first_seqs;
                first_seqs.count_up_to(delta).saturating_sub(1)
            }
        };
        let bytes = self.page(1 + page)?;
        let entry = EntryPage::parse(&bytes).and_then(|entries| match has_gaps {
            false => entries.get(page, delta % ENTRIES_PER_PAGE),
            true => entries.get(page, entries.seqs.count_up_to(delta).saturating_sub(1)),
        });
        Ok(Some(self.require(entry)?).filter(|entry| entry.seq_delta == delta))
    }

    /// Visits all entries in order.
    pub(super) fn for_each_entry(
        &self,
        mut visit: impl FnMut(TableEntry) -> Result<(), Error>,
    ) -> Result<(), Error> {
        for page in 0..self.entry_pages() {
            let bytes = self.page(1 + page)?;
            let entries = self.require(EntryPage::parse(&bytes))?;
            for at in 0..entries.seqs.len() {
                visit(self.require(entries.get(page, at))?)?;
            }
        }
        Ok(())
    }

    /// Calls `read` with the name at a position.
    pub(super) fn with_name<T>(&self, at: u32, read: impl FnOnce(&[u8]) -> T) -> Result<T, Error> {
        let bytes = self.page(self.first_name_page() + at / NAMES_PER_PAGE)?;
        let name = name_page(&bytes).and_then(|(_, names)| names.get(at % NAMES_PER_PAGE));
        self.require(name).map(read)
    }

    pub(super) fn annex(&self) -> Result<Bytes, Error> {
        let directory = self.page(DIRECTORY_PAGE)?;
        let page_ends = self.require(Directory::parse(&directory))?.page_ends;
        self.page(page_ends.len().saturating_sub(1))
    }

    /// Begins a search by subject.
    pub(super) fn postings(self) -> Result<Postings<'a, D>, Error> {
        let directory = self.page(DIRECTORY_PAGE)?;
        let Directory {
            names, postings, ..
        } = self.require(Directory::parse(&directory))?;
        Ok(Postings {
            table: self,
            directory,
            names,
            len: postings,
            names_visited: 0,
            current: None,
        })
    }
}

/// Where the postings of each name begin, and the names.
fn name_page(mut page: &[u8]) -> Option<(Packed<'_>, Names<'_>)> {
    Some((Packed::take(&mut page)?, Names::parse(page)?))
}

/// The sequences of a block by subject. A list is a range of positions among them.
pub(super) struct Postings<'a, D> {
    table: Table<'a, D>,
    directory: Bytes,
    pub(super) names: u32,
    /// How many messages the block had when its table was built.
    pub(super) len: u32,
    pub(super) names_visited: usize,
    /// The page that was read last, with its number.
    current: Option<(u32, Bytes)>,
}

impl<D> Postings<'_, D> {
    /// The list of each subject that matches.
    pub(super) fn lists(&mut self, filters: &Filters) -> Result<Vec<Range<u32>>, Error> {
        let mut prefixes = Vec::from_iter(filters.each().map(literal_prefix));
        prefixes.sort_unstable();
        let (mut lists, mut visited) = (Vec::new(), 0);
        for (prefix, is_whole) in prefixes {
            let is_candidate =
                |name: &[u8]| name.starts_with(prefix) && (!is_whole || name == prefix);
            visited = self.visit_names(prefix, visited, is_candidate, |name, list| {
                lists.extend(filters.matches(name).then_some(list));
            })?;
        }
        Ok(lists)
    }

    /// The list of one subject, which may be empty.
    pub(super) fn list_of(&mut self, subject: &[u8]) -> Result<Range<u32>, Error> {
        let mut found = 0..0;
        self.visit_names(subject, 0, |name| name == subject, |_, list| found = list)?;
        Ok(found)
    }

    /// Visits the names from `start` on while they are candidates, except the first `skipped` of the table. Returns the
    /// position at which it stopped.
    fn visit_names(
        &mut self,
        start: &[u8],
        skipped: u32,
        is_candidate: impl Fn(&[u8]) -> bool,
        mut visit: impl FnMut(&[u8], Range<u32>),
    ) -> Result<u32, Error> {
        let table = &self.table;
        let directory = table.require(Directory::parse(&self.directory))?;
        let pages = table.require(directory.first_names.partition_point(|name| name <= start))?;
        let mut at = skipped.max(pages.saturating_sub(1) * NAMES_PER_PAGE);
        while at < self.names {
            let (page, page_start) = (at / NAMES_PER_PAGE, at - at % NAMES_PER_PAGE);
            let bytes = table.page(table.first_name_page() + page)?;
            let (lists, names) = table.require(name_page(&bytes))?;
            at = at.max(page_start + table.require(names.partition_point(|name| name < start))?);
            while at < self.names.min(page_start + NAMES_PER_PAGE) {
                let (name, list) =
                    table.require(names.get(at - page_start).zip(lists.range(at - page_start)))?;
                if !is_candidate(name) {
                    return Ok(at);
                }
                work::add(1);
                visit(name, list);
                (at, self.names_visited) = (at + 1, self.names_visited + 1);
            }
        }
        Ok(at)
    }

    /// The sequence at a position.
    pub(super) fn get(&mut self, at: u32) -> Result<u64, Error> {
        let table = &self.table;
        let number =
            table.first_name_page() + self.names.div_ceil(NAMES_PER_PAGE) + at / POSTINGS_PER_PAGE;
        let (_, bytes) = match &mut self.current {
            Some(current) if current.0 == number => current,
            other => other.insert((number, table.page(number)?)),
        };
        let delta = Packed::take(&mut &bytes[..]).and_then(|seqs| seqs.get(at % POSTINGS_PER_PAGE));
        Ok(table.block.base_seq + u64::from(table.require(delta)?))
    }

    /// The part of a list that lies within `seqs`. Reads no page if they cover the block.
    pub(super) fn narrow(
        &mut self,
        mut list: Range<u32>,
        seqs: &Range<u64>,
    ) -> Result<Range<u32>, Error> {
        if seqs.start > self.table.block.base_seq {
            list.start =
                partition_point(list.clone(), |at| self.get(at).map(|seq| seq < seqs.start))?;
        }
        if seqs.end <= self.table.block.last_seq() {
            list.end = partition_point(list.clone(), |at| self.get(at).map(|seq| seq < seqs.end))?;
        }
        Ok(list)
    }
}

/// What every subject that matches a pattern begins with, and whether that is the whole pattern.
fn literal_prefix(pattern: &[u8]) -> (&[u8], bool) {
    let wildcard = pattern.iter().position(|byte| matches!(byte, b'*' | b'>'));
    (
        &pattern[..wildcard.unwrap_or(pattern.len())],
        wildcard.is_none(),
    )
}
