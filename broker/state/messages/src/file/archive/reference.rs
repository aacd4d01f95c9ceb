//! Transfers a segment in shared objects to another replica by sending only its index.
//!
//! ```text
//! base seq | block id | record bytes | file bytes | live runs | remains
//! ```

use std::ops::{Range, RangeInclusive};
use std::path::PathBuf;
use std::sync::Arc;

use storage::fs::{FileSystem, write_file_twice};

use crate::Error;
use crate::index::{Block, Index};
use crate::store::Records;

use super::super::codec::{Decoder, put_bytes, put_varint};
use super::super::record::FIXED_SIZE_BYTES;
use super::super::segment::{IndexPlace, Segment, SegmentName};
use super::super::{FileRecords, FileStore, live_runs, sidecar};
use super::remains::encode_remains;
use super::{Object, Remains, remains_file};

/// Messages of one segment in shared objects.
pub struct Reference {
    fs: Arc<dyn FileSystem>,
    dir: PathBuf,
    header: Header,
    object: String,
    seqs: RangeInclusive<u64>,
}

struct Header {
    segment: SegmentName,
    record_bytes: u32,
    file_bytes: u64,
    live: Vec<Range<u64>>,
}

/// A message without its content.
struct Row<'a> {
    seq: u64,
    time_ns: i64,
    subject: &'a [u8],
    size_bytes: u32,
}

impl Reference {
    /// The first and the last of its messages.
    pub fn seqs(&self) -> RangeInclusive<u64> {
        self.seqs.clone()
    }

    /// Reads the segment's index, for [`Archival::append_reference`](crate::Archival::append_reference). `None` if that is
    /// corrupt or gone.
    pub fn encode(self) -> Result<Option<Vec<u8>>, Error> {
        let Some(remains) = Remains::read(&*self.fs, &self.dir, &self.object)? else {
            return Ok(None);
        };
        let (header, mut out) = (self.header, Vec::new());
        let SegmentName { base_seq, block_id } = header.segment;
        for number in [
            base_seq,
            block_id,
            header.record_bytes.into(),
            header.file_bytes,
        ] {
            put_varint(&mut out, number);
        }
        put_bytes(
            &mut out,
            &live_runs::encode(base_seq, header.live.into_iter()),
        );
        out.extend(encode_remains(&remains.index.into_bytes(), &remains.times));
        Ok(Some(out))
    }
}

impl Header {
    fn decode(from: &mut Decoder<'_>) -> Option<Header> {
        let segment = SegmentName {
            base_seq: from.varint()?,
            block_id: from.varint()?,
        };
        let (record_bytes, file_bytes) = (from.varint_u32()?, from.varint()?);
        let live_max = u64::from(record_bytes) / FIXED_SIZE_BYTES as u64;
        Some(Header {
            segment,
            record_bytes,
            file_bytes,
            live: live_runs::decode(from.bytes()?, segment.base_seq, live_max)?,
        })
    }

    /// `None` unless the index describes every live message.
    fn rows<'a>(&self, remains: &'a Remains) -> Option<Vec<Row<'a>>> {
        let contents = remains.index.decode(self.segment, self.record_bytes)?;
        let entries = contents
            .runs
            .iter()
            .flat_map(|run| run.seqs().map(move |seq| (seq, run)));
        let mut entries = entries.zip(&remains.times);
        let row = |seq| {
            let ((_, run), time_ns) = entries.find(|((other, _), _)| *other == seq)?;
            Some(Row {
                seq,
                time_ns: *time_ns,
                subject: contents.names[run.subject?],
                size_bytes: run.size_bytes,
            })
        };
        self.live.iter().cloned().flatten().map(row).collect()
    }
}

impl FileRecords {
    pub(super) fn plan_reference(
        &self,
        index: &Index<Segment>,
        block: &Block<Segment>,
        first_seq: u64,
    ) -> Option<Reference> {
        let object = block
            .data
            .archived
            .filter(|it| it.is_shared && !self.has_corruption(block))?;
        let live = Vec::from_iter(index.live.runs(first_seq..block.seqs().end));
        Some(Reference {
            fs: self.fs.clone(),
            dir: self.dir.clone(),
            object: object.name(SegmentName::of(block)),
            seqs: first_seq..=live.last()?.end - 1,
            header: Header {
                segment: SegmentName::of(block),
                record_bytes: block.data.written,
                file_bytes: object.size_bytes,
                live,
            },
        })
    }
}

/// A failure leaves the messages of the store as they were.
pub(super) fn append(store: &mut FileStore, encoded: &[u8]) -> Result<(), Error> {
    let mut from = Decoder::new(encoded);
    let header = Header::decode(&mut from).ok_or(Error::InvalidReference)?;
    let remains = Remains::of(from.rest)?.ok_or(Error::InvalidReference)?;
    let mut rows = header.rows(&remains).ok_or(Error::InvalidReference)?;
    rows.retain(|row| row.seq > store.index.last_seq);
    let (Some(first), Some(last)) = (rows.first(), rows.last()) else {
        return Ok(());
    };
    let (index, records) = (&mut store.index, &mut store.records);
    if let Some(block) = index.blocks.back_mut() {
        records.finish(block);
        block.shrink();
    }
    let record_bytes: u32 = rows.iter().map(|row| row.size_bytes).sum();
    let file_bytes =
        header.file_bytes.saturating_mul(record_bytes.into()) / u64::from(header.record_bytes);
    let object = Object::shared(0, file_bytes);
    let name = SegmentName {
        base_seq: first.seq,
        block_id: index.take_block_id(),
    };
    let push = |index: &mut Index<Segment>| {
        let data = Segment {
            written: record_bytes,
            is_created: true,
            is_synced: true,
            is_finished: true,
            index: IndexPlace::Sidecar,
            archived: Some(object),
            ..Segment::default()
        };
        index.push_block(Block::new(name.block_id, name.base_seq, data));
        rows.iter()
            .for_each(|row| index.append(row.seq, row.subject, row.size_bytes));
        index.blocks.back_mut().into_iter().for_each(Block::shrink);
    };

    // The local index file must exist before the store adds the segment, so it is built from a temporary index.
    let mut alone = Index::new();
    push(&mut alone);
    let times = Vec::from_iter(rows.iter().map(|row| row.time_ns));
    let content = encode_remains(&sidecar::encode(&alone.blocks[0], &alone.subjects), &times);
    write_file_twice(
        &*records.fs,
        &records.dir.join(remains_file(&object.name(name))),
        &content,
    )?;

    push(index);
    if let Some(block) = index.blocks.back_mut() {
        block.data.times = Some(Box::new(times.into_iter().collect()));
    }
    records.page_out_now(index);
    store.totals.bytes += u64::from(record_bytes);
    store.totals.last_time_ns = last.time_ns;
    store.overflow_journal();
    Ok(())
}
