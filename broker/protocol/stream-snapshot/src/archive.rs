//! The archive inside the compression: a mark, then entries.
//!
//! An entry is the length of its name, its time, its sequence, the lengths of its headers and its payload
//! (all as variable-length numbers, the time zigzag), then name, headers and payload. An entry of which
//! everything is zero ends the archive.

use std::collections::VecDeque;
use std::io;

use bytes::{Buf, Bytes, BytesMut};
use primitives::varint;
use wire::route::s2::CONTENT_BYTES_MAX;

use crate::entry::Entry;
use crate::error::Error;
use crate::legacy::{self, LegacyReader};
use crate::s2::{Block, Compressor, Decompressor};
use crate::zigzag::{unzigzag, zigzag};

/// What every archive begins with.
const MARK: &[u8] = b"NATSARC1";
/// Longest name of an entry, in bytes; longer than any subject.
const NAME_BYTES_MAX: u64 = 64 * 1024;
/// A longer entry gets a buffer of its own.
const LARGE_ENTRY_BYTES: usize = 4 * 1024 * 1024;

/// What is read from a backup. All items of one backup are of the same kind.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Item {
    Entry(Entry),
    Legacy(legacy::Part),
}

/// Turns entries into a compressed archive.
pub struct BackupWriter {
    out: Compressor,
}

impl Default for BackupWriter {
    fn default() -> Self {
        let mut out = Compressor::new();
        out.write(MARK);
        BackupWriter { out }
    }
}

impl BackupWriter {
    /// A writer that spends no time on compression, with space for so many bytes.
    pub fn uncompressed(capacity: usize) -> BackupWriter {
        let mut writer = BackupWriter::default();
        writer.out.disable_compression();
        writer.out.reserve(capacity);
        writer
    }

    pub fn add(&mut self, entry: &Entry) {
        self.begin(entry, entry.payload.len());
        self.out.write(&entry.payload);
    }

    /// Adds a file without holding it in memory. `write` is called twice, first for the length, and must write the same bytes.
    pub fn add_file(&mut self, name: String, time_ns: i64, write: impl Fn(&mut dyn io::Write)) {
        let mut length = 0;
        write(&mut Sink(|bytes: &[u8]| length += bytes.len()));
        let entry = Entry {
            name: name.into(),
            time_ns,
            ..Entry::default()
        };
        self.begin(&entry, length);
        write(&mut Sink(|bytes: &[u8]| self.out.write(bytes)));
    }

    /// Writes all of an entry but its payload.
    fn begin(&mut self, entry: &Entry, payload_bytes: usize) {
        let mut head = [0; 5 * varint::BYTES_MAX];
        let mut free = &mut head[..];
        varint::put(&mut free, entry.name.len() as u64);
        varint::put(&mut free, zigzag(entry.time_ns));
        varint::put(&mut free, entry.seq);
        varint::put(&mut free, entry.headers.len() as u64);
        varint::put(&mut free, payload_bytes as u64);
        let length = 5 * varint::BYTES_MAX - free.len();
        for part in [&head[..length], &entry.name, &entry.headers] {
            self.out.write(part);
        }
    }

    /// Marks the end, so that what is cut off is noticed, and makes all bytes ready.
    pub fn finish(&mut self) {
        self.add(&Entry::default());
        self.out.flush();
    }

    /// How many bytes of the backup are ready to be taken.
    pub fn ready_bytes(&self) -> usize {
        self.out.ready_bytes()
    }

    /// Takes at most `bytes_max` bytes of the backup; none if nothing is ready.
    pub fn take(&mut self, bytes_max: usize) -> Bytes {
        self.out.take(bytes_max)
    }
}

struct Sink<F>(F);

impl<F: FnMut(&[u8])> io::Write for Sink<F> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        (self.0)(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Reads entries of a compressed archive as it arrives.
pub struct BackupReader {
    input: Decompressor,
    waiting: BytesMut,
    has_begun: bool,
    has_ended: bool,
    entry_bytes_max: u64,
    file_bytes_max: u64,
    /// The length of the incomplete entry in `waiting`, once its head has passed the limits.
    admitted_bytes: Option<usize>,
    legacy: Option<Box<LegacyReader>>,
    retained: Option<Retained>,
}

/// The blocks of entries that were read and are neither copied nor discarded yet.
#[derive(Default)]
struct Retained {
    blocks: VecDeque<Block>,
    /// Where those entries begin in the first block, and their length.
    offset: usize,
    bytes: usize,
}

impl Retained {
    /// Hands the entries' bytes over block by block; the part in the last block only if `is_all`.
    fn drain(&mut self, is_all: bool, mut writer: Option<&mut Compressor>) {
        while let Some(block) = self.blocks.front() {
            let rest = &block.content[self.offset..];
            let length = rest.len().min(self.bytes);
            let is_used_up = length == rest.len();
            if !is_used_up && !is_all {
                return;
            }
            match &mut writer {
                Some(writer) if is_used_up && self.offset == 0 => writer.write_chunk(&block.chunk),
                Some(writer) => writer.write(&rest[..length]),
                None => {}
            }
            self.bytes -= length;
            if !is_used_up {
                self.offset += length;
                return;
            }
            self.offset = 0;
            self.blocks.pop_front();
        }
    }
}

impl BackupReader {
    /// Entries with more than `entry_bytes_max` bytes of headers and payload are refused.
    pub fn new(entry_bytes_max: u64) -> Self {
        BackupReader {
            input: Decompressor::default(),
            waiting: BytesMut::new(),
            has_begun: false,
            has_ended: false,
            entry_bytes_max,
            file_bytes_max: u64::MAX,
            admitted_bytes: None,
            legacy: None,
            retained: None,
        }
    }

    /// A reader whose entries can be copied to a writer without compressing them again. Each entry must be followed by
    /// [`copy_blocks`](Self::copy_blocks), [`copy_all`](Self::copy_all) or [`discard`](Self::discard).
    pub fn for_copying(entry_bytes_max: u64) -> Self {
        BackupReader {
            retained: Some(Retained::default()),
            ..BackupReader::new(entry_bytes_max)
        }
    }

    /// Copies the blocks that the entries read so far fill completely, which may end in the middle of an entry.
    pub fn copy_blocks(&mut self, to: &mut BackupWriter) {
        self.drain(false, Some(&mut to.out));
    }

    /// Copies the rest of the entries read so far.
    pub fn copy_all(&mut self, to: &mut BackupWriter) {
        self.drain(true, Some(&mut to.out));
    }

    /// Leaves out the entries that were read and not copied.
    pub fn discard(&mut self) {
        self.drain(true, None);
    }

    fn drain(&mut self, is_all: bool, writer: Option<&mut Compressor>) {
        if let Some(retained) = &mut self.retained {
            retained.drain(is_all, writer);
        }
    }

    /// Changes the limit of [`BackupReader::new`], and applies it to the files of an older backup too.
    /// An entry that has begun stays admitted.
    pub fn limit_entries(&mut self, entry_bytes_max: u64) {
        self.entry_bytes_max = entry_bytes_max;
        self.file_bytes_max = entry_bytes_max;
    }

    /// The decompressed bytes that it holds, or will hold once the entry that has begun is complete.
    pub fn reserved_bytes(&self) -> u64 {
        let admitted = self.admitted_bytes.unwrap_or(0) as u64;
        let of_file = self.legacy.as_ref().map_or(0, |it| it.buffered_bytes());
        admitted.max(self.waiting.len() as u64 + of_file)
    }

    /// Adds bytes of the backup. They are kept until the entries in them are taken.
    pub fn push(&mut self, bytes: &[u8]) {
        self.input.push(bytes);
    }

    /// The next item, if all of it is here.
    ///
    /// # Errors
    /// The backup is damaged or of another kind. Nothing more can be read from it.
    pub fn next_item(&mut self) -> Result<Option<Item>, Error> {
        while !self.has_ended {
            let is_legacy = match self.has_begun {
                true => Some(self.legacy.is_some()),
                false => legacy::is_legacy(&self.waiting),
            };
            if is_legacy == Some(true) {
                self.has_begun = true;
                let reader = self.legacy.get_or_insert_default();
                if let Some(part) = reader.next_part(&mut self.waiting)? {
                    return Ok(Some(Item::Legacy(part)));
                }
                let (size_bytes, limit_bytes) = (reader.buffered_bytes(), self.file_bytes_max);
                if size_bytes > limit_bytes {
                    return Err(Error::TooLarge {
                        size_bytes,
                        limit_bytes,
                    });
                }
            } else if is_legacy == Some(false)
                && let Some(entry) = self.take_entry()?
            {
                self.has_ended = entry == Entry::default();
                return Ok((!self.has_ended).then_some(Item::Entry(entry)));
            }
            match self.input.next_block()? {
                Some(block) => {
                    self.waiting.extend_from_slice(&block.content);
                    if let Some(retained) = self.retained.as_mut().filter(|_| self.legacy.is_none())
                    {
                        retained.blocks.push_back(block);
                    }
                }
                None => return Ok(None),
            }
        }
        Ok(None)
    }

    /// Whether the end of the archive has been read, and nothing after it.
    pub fn is_complete(&self) -> bool {
        let has_ended = self.has_ended || self.legacy.as_ref().is_some_and(|r| r.has_ended());
        has_ended && self.waiting.is_empty() && self.input.is_empty()
    }

    fn take_entry(&mut self) -> Result<Option<Entry>, Error> {
        if !self.has_begun {
            let seen = self.waiting.len().min(MARK.len());
            if self.waiting[..seen] != MARK[..seen] {
                return Err(match self.waiting.strip_prefix(&MARK[..MARK.len() - 1]) {
                    Some([digit @ b'2'..=b'9', ..]) => Error::Newer(digit - b'0'),
                    _ => Error::NotAnArchive,
                });
            }
            if seen < MARK.len() {
                return Ok(None);
            }
            self.waiting.advance(MARK.len());
            if let Some(retained) = &mut self.retained {
                retained.bytes = MARK.len();
                retained.drain(true, None);
            }
            self.has_begun = true;
        }
        let Some(head) = Head::read(&self.waiting)? else {
            return Ok(None);
        };
        if self.admitted_bytes.take().is_none() {
            head.check(self.entry_bytes_max)?;
        }
        let [name, headers, payload] = head.lengths.map(|length| length as usize);
        let length = head.bytes + name + headers + payload;
        let is_large = length > LARGE_ENTRY_BYTES;
        if self.waiting.len() < length {
            self.admitted_bytes = Some(length);
            if is_large {
                // The buffer would otherwise be copied whenever it doubles. The last block may end after the entry.
                (self.waiting).reserve(length - self.waiting.len() + CONTENT_BYTES_MAX);
            }
            return Ok(None);
        }
        let is_end = length == head.bytes && head.seq == 0 && head.time_ns == 0;
        if let Some(retained) = self.retained.as_mut().filter(|_| !is_end) {
            retained.bytes += length;
        }
        let mut entry = self.waiting.split_to(length).freeze();
        if is_large {
            // The rest would keep the entry's memory allocated.
            self.waiting = BytesMut::from(&self.waiting[..]);
        }
        entry.advance(head.bytes);
        Ok(Some(Entry {
            name: entry.split_to(name),
            time_ns: head.time_ns,
            seq: head.seq,
            headers: entry.split_to(headers),
            payload: entry,
        }))
    }
}

/// The numbers that an entry begins with.
struct Head {
    /// How many bytes they take.
    bytes: usize,
    time_ns: i64,
    seq: u64,
    /// Of name, headers and payload.
    lengths: [u64; 3],
}

impl Head {
    fn read(input: &[u8]) -> Result<Option<Head>, Error> {
        let mut rest = input;
        let mut numbers = [0; 5];
        for number in &mut numbers {
            let (value, length) = match varint::read_wrapping(rest) {
                Ok(read) => read,
                Err(varint::Error::Truncated) => return Ok(None),
                Err(varint::Error::Overflow) => return Err(Error::Entry("number")),
            };
            *number = value;
            rest.advance(length);
        }
        let [name, time, seq, headers, payload] = numbers;
        Ok(Some(Head {
            bytes: input.len() - rest.len(),
            time_ns: unzigzag(time),
            seq,
            lengths: [name, headers, payload],
        }))
    }

    fn check(&self, entry_bytes_max: u64) -> Result<(), Error> {
        let [name, headers, payload] = self.lengths;
        if name > NAME_BYTES_MAX {
            return Err(Error::Entry("name"));
        }
        let size_bytes = headers.saturating_add(payload);
        match size_bytes <= entry_bytes_max {
            true => Ok(()),
            false => Err(Error::TooLarge {
                size_bytes,
                limit_bytes: entry_bytes_max,
            }),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn entry(name: &str, seq: u64, payload: &[u8]) -> Entry {
        Entry {
            name: Bytes::copy_from_slice(name.as_bytes()),
            time_ns: 1_795_675_941_076_000_000,
            seq,
            headers: Bytes::from_static(b"NATS/1.0\r\nA: b\r\n\r\n"),
            payload: Bytes::copy_from_slice(payload),
        }
    }

    fn archive(entries: &[Entry]) -> Vec<u8> {
        let mut writer = BackupWriter::default();
        entries.iter().for_each(|entry| writer.add(entry));
        writer.finish();
        let mut bytes = Vec::new();
        while writer.ready_bytes() > 0 {
            bytes.extend(writer.take(1000));
        }
        bytes
    }

    #[test]
    fn entries_are_copied_however_they_lie_in_the_blocks() {
        let sizes = [10, 200_000, 0, 65_000, 500, 70_000, 3];
        let entries = sizes
            .iter()
            .zip(1..)
            .map(|(size, seq)| entry("a", seq, &vec![seq as u8; *size]));
        let entries: Vec<Entry> = entries.collect();
        let bytes = archive(&entries);
        for first in 0..entries.len() {
            for last in first..entries.len() {
                let mut reader = BackupReader::for_copying(1 << 20);
                let mut writer = BackupWriter::default();
                reader.push(&bytes);
                for index in 0..=last {
                    reader.next_item().unwrap().unwrap();
                    match index < first {
                        true => reader.discard(),
                        false => reader.copy_blocks(&mut writer),
                    }
                }
                reader.copy_all(&mut writer);
                writer.finish();
                let copied = read(&writer.take(usize::MAX), 1000).unwrap();
                assert!(
                    copied == (entries[first..=last].to_vec(), true),
                    "{first}..={last}"
                );
            }
        }
    }

    fn read(bytes: &[u8], step: usize) -> Result<(Vec<Entry>, bool), Error> {
        let mut reader = BackupReader::new(1 << 20);
        let mut entries = Vec::new();
        for piece in bytes.chunks(step) {
            reader.push(piece);
            while let Some(Item::Entry(entry)) = reader.next_item()? {
                entries.push(entry);
            }
        }
        Ok((entries, reader.is_complete()))
    }

    #[test]
    fn only_an_entry_within_the_limit_is_reserved_and_it_stays_admitted() {
        let begun = |announced: usize| {
            let mut writer = BackupWriter::default();
            writer.add(&entry("first", 1, b""));
            writer.begin(&entry("second", 2, b""), announced);
            writer.out.flush();
            let mut reader = BackupReader::new(1000);
            reader.push(&writer.take(usize::MAX));
            assert!(reader.next_item().unwrap().is_some());
            assert!(reader.reserved_bytes() < 100);
            (writer, reader)
        };
        let (_, mut reader) = begun(1 << 50);
        assert!(matches!(reader.next_item(), Err(Error::TooLarge { .. })));

        let (mut writer, mut reader) = begun(900);
        assert_eq!(reader.next_item(), Ok(None));
        assert!(reader.reserved_bytes() > 900);
        reader.limit_entries(10);
        writer.out.write(&[0; 900]);
        writer.add(&entry("third", 3, &[0; 900]));
        writer.finish();
        reader.push(&writer.take(usize::MAX));
        assert!(reader.next_item().unwrap().is_some());
        assert!(matches!(reader.next_item(), Err(Error::TooLarge { .. })));
    }

    #[test]
    fn what_is_cut_off_or_followed_by_more_is_not_complete() {
        let bytes = archive(&[entry("s", 1, b"one"), entry("s", 2, b"two")]);
        assert!(read(&bytes, 9).unwrap().1);
        for length in 0..bytes.len() {
            if let Ok((_, is_complete)) = read(&bytes[..length], 9) {
                assert!(!is_complete, "cut at {length}");
            }
        }
        let more = [&bytes[..], &bytes[10..]].concat();
        assert!(!read(&more, 9).unwrap().1);
    }

    #[test]
    fn other_archives_and_impossible_entries_are_refused() {
        let mut compressor = Compressor::new();
        compressor.write(b"some.txt\0\0\0");
        compressor.flush();
        assert_eq!(read(&compressor.take(99), 99), Err(Error::NotAnArchive));
        let large = archive(&[entry("s", 1, &[0; 2 << 20])]);
        assert!(matches!(read(&large, 999), Err(Error::TooLarge { .. })));
        let long = archive(&[entry(&"s".repeat(65_537), 1, b"")]);
        assert_eq!(read(&long, 999), Err(Error::Entry("name")));
        let mut compressor = Compressor::new();
        compressor.write(MARK);
        compressor.write(&[0xff; 11]);
        compressor.flush();
        assert_eq!(read(&compressor.take(99), 99), Err(Error::Entry("number")));
    }

    proptest! {
        #[test]
        fn entries_read_back_as_they_were_written(
            parts in proptest::collection::vec((".{1,40}", any::<i64>(), 1u64.., ".{0,90}"), 0..20),
            step in 1usize..200,
        ) {
            let entries: Vec<Entry> = parts
                .into_iter()
                .map(|(name, time_ns, seq, payload)| Entry { time_ns, ..entry(&name, seq, payload.as_bytes()) })
                .collect();
            prop_assert_eq!(read(&archive(&entries), step).unwrap(), (entries, true));
        }
    }

    #[test]
    fn a_newer_archive_is_refused_as_such() {
        let mut compressor = Compressor::new();
        compressor.write(b"NATSARC2");
        compressor.flush();
        assert_eq!(read(&compressor.take(99), 99), Err(Error::Newer(2)));
    }
}
