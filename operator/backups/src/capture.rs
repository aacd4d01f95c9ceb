//! Copies one stream through the snapshot API, and stores only the messages that the repository lacks.
//!
//! Weir lists the messages that are already stored instead of sending them; nats-server sends all. Each pass builds on
//! the one before, so an interrupted snapshot resumes.

use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use client::progress::{Progress, say};
use client::snapshot::Download;
use client::{code, codes};
use serde_json::value::RawValue;
use serde_json::{Value, json};
use stream_snapshot::{BackupReader, BackupWriter, Entry, Item, RETAINED_ENTRY, SequenceSet};

use crate::account::StreamInfo;
use crate::format::{
    CONSUMER_ENTRIES, ENTRY_BYTES_MAX, Index, LINEAGE_FIELD, POSITIONS_FIELD, STATE_ENTRY, Segment,
    Stream, new_id,
};
use crate::repository::Uploads;
use crate::{Account, Repository, detached, order};

const CHUNK_BYTES: usize = 512 * 1024;
const WINDOW_BYTES: usize = 8 * 1024 * 1024;
/// A segment ends at either size.
const SEGMENT_BYTES: usize = 4 * 1024 * 1024;
const SEGMENT_PLAIN_BYTES: usize = 64 * 1024 * 1024;
/// A segment's buffer, with space for two more blocks. A fixed size lets the allocator reuse buffers, whereas it would
/// keep outgrown ones for a while.
const SEGMENT_CAPACITY: usize = SEGMENT_BYTES + 2 * 1024 * 1024;
/// The most that a message counts towards `max_bytes` beside its content.
const MESSAGE_OVERHEAD_BYTES: u64 = 34;
/// The limit on consecutive failed passes that store nothing.
const FAILURES_MAX: u32 = 4;
const RETRY_DELAY: Duration = Duration::from_secs(2);
/// The limit on extra passes for values that were replaced while the stream was read.
const CATCH_UPS_MAX: u32 = 5;
/// The error codes with which servers refuse an incremental snapshot that they do not support.
const UNKNOWN_FIELD: [u64; 2] = [codes::BAD_REQUEST, codes::INVALID_JSON];

/// Ends the description of a stream that was saved without its lost messages.
pub(crate) const LOST_IN_ARCHIVE: &str = "of its messages, whose archived objects are lost";

/// What the repository holds of a stream.
#[derive(Default)]
pub(crate) struct Stored {
    created: String,
    /// Every message up to here is in `live`, or was deleted.
    through_seq: u64,
    live: SequenceSet,
    segments: Vec<Segment>,
    /// The result of an earlier read of this stream in the same backup. The next read adds its messages to it, if the
    /// stream's limits allow both.
    extended: Option<(Stream, Index)>,
    /// An upper bound for the part of the stream's size that is in newly stored messages.
    added_bytes: u64,
}

impl Stored {
    /// The stored state of a stream that this backup has already read.
    pub async fn extending(repository: &Repository, stream: &Stream) -> Result<Stored> {
        let index = repository.index(stream).await?;
        Ok(Stored {
            created: stream.created.clone(),
            through_seq: stream.last_seq,
            live: index.live.clone(),
            segments: stream.segments.clone(),
            extended: Some((stream.clone(), index)),
            ..Stored::default()
        })
    }

    /// The stored state of a stream in an earlier backup. It is empty if the stream's index is unreadable, or if only one
    /// of the two backups is encrypted. It ends before the first message whose segment is absent or known to be unreadable.
    async fn read(repository: &Repository, stream: &Stream) -> Stored {
        if stream.index.is_encrypted != repository.encrypts() {
            say(
                &stream.label(),
                "copying in full: its last backup is not encrypted",
            );
            return Stored::default();
        }
        let index = match repository.index(stream).await {
            Ok(index) => index,
            Err(error) => {
                say(&stream.label(), format_args!("copying in full: {error:#}"));
                return Stored::default();
            }
        };
        let mut segments = repository.trusted_segments(stream);
        let mut through_seq = stream.last_seq;
        if let Some(count) = segments_before_gap(segments, &index.live) {
            segments = &segments[..count];
            let ends = segments.iter().map(|segment| segment.last_seq);
            through_seq = ends.max().unwrap_or(0);
            say(
                &stream.label(),
                format_args!(
                    "copying again after sequence {through_seq}: an object of its last backup is corrupt or missing"
                ),
            );
        }
        Stored {
            created: stream.created.clone(),
            through_seq,
            live: index.live,
            segments: segments.to_vec(),
            ..Stored::default()
        }
    }

    fn nothing(created: &str) -> Stored {
        Stored {
            created: created.to_owned(),
            ..Stored::default()
        }
    }
}

/// How many segments precede the first live message that none of them holds, if there is such a message.
fn segments_before_gap(segments: &[Segment], live: &SequenceSet) -> Option<usize> {
    let mut has_any = live.cursor();
    let mut next_seq = 1;
    for (count, segment) in segments.iter().enumerate() {
        if next_seq < segment.first_seq && has_any(next_seq..=segment.first_seq - 1) {
            return Some(count);
        }
        // An empty segment has the range from 0 to 0.
        next_seq = next_seq.max(segment.last_seq + 1);
    }
    has_any(next_seq..=u64::MAX).then_some(segments.len())
}

/// The entries of a snapshot that are not messages.
#[derive(Default)]
struct Files {
    consumers: Vec<(String, Box<RawValue>)>,
    positions: Value,
    lineage: Value,
    taken_ns: i64,
    lost_messages: u64,
}

enum Outcome {
    Complete(Box<StreamInfo>, Files),
    /// The server's messages are not those in the repository: the stream lost its tail and reused the sequences.
    Diverged,
    Interrupted(anyhow::Error),
}

pub(crate) struct Captured {
    pub stream: Stream,
    /// A description of what is missing, if messages are lost or values were replaced during every pass.
    pub shortfall: Option<String>,
    /// It still has every message of an earlier reading of this backup.
    pub is_extended: bool,
    /// A redriven message has reached a consumer, or has failed again, since the earlier reading.
    pub has_redriven: bool,
}

/// The size that a stream counts for in a batch. Reading it transfers its live messages, and reads objects of `parent`.
pub(crate) fn batch_bytes(live_bytes: u64, parent: Option<&Stream>) -> u64 {
    live_bytes.max(parent.map_or(0, Stream::stored_bytes))
}

/// Reads a stream, and builds on its `parent` in an earlier backup. Returns `None` if it does not exist any more.
pub(crate) async fn capture_after(
    repository: &Repository,
    account: &Account,
    name: &str,
    parent: Option<&Stream>,
    uploads: &Uploads,
) -> Result<Option<Captured>> {
    let stored = match parent {
        Some(parent) => Stored::read(repository, parent).await,
        None => Stored::default(),
    };
    capture(account, name, stored, uploads).await
}

/// Returns `None` if the stream does not exist any more.
pub(crate) async fn capture(
    account: &Account,
    name: &str,
    mut stored: Stored,
    uploads: &Uploads,
) -> Result<Option<Captured>> {
    let label = format!("{}/{name}", account.name);
    let (mut failures, mut catch_ups) = (0, 0);
    let mut incarnation =
        (stored.extended.as_ref()).and_then(|(earlier, _)| earlier.incarnation.clone());
    loop {
        let Some(before) = account.stream(name).await? else {
            return Ok(None);
        };
        if before.created != stored.created {
            stored = Stored::nothing(&before.created);
        }
        let through_seq = stored.through_seq;
        // Only a pass that repeats a failed one does without lost messages.
        let skips_lost = failures > 0;
        let error = match pass(account, name, &mut stored, uploads, skips_lost).await? {
            Outcome::Complete(mut info, mut files) => {
                if account
                    .stream(name)
                    .await?
                    .is_some_and(|after| after.created == before.created)
                {
                    let missed = missed_values(&info, &stored);
                    let lost = files.lost_messages;
                    if missed > 0 && lost == 0 && catch_ups < CATCH_UPS_MAX {
                        catch_ups += 1;
                        continue;
                    }
                    let shortfall = (missed > 0).then(|| {
                        format!("up to {missed} of its values, which were replaced faster than they could be read")
                    });
                    let shortfall = (lost > 0)
                        .then(|| format!("{lost} {LOST_IN_ARCHIVE}"))
                        .or(shortfall);
                    let has_redriven = match &mut stored.extended {
                        Some((_, earlier)) => {
                            detached::merge(&mut earlier.consumers, &files.consumers)?
                        }
                        None => false,
                    };
                    let is_extended = extend(&mut stored, &mut info, &mut files);
                    let mut stream = finish(account, name, stored, *info, files, uploads).await?;
                    stream.incarnation = incarnation;
                    return Ok(Some(Captured {
                        stream,
                        shortfall,
                        is_extended,
                        has_redriven,
                    }));
                }
                anyhow!("the stream was deleted while it was read")
            }
            Outcome::Diverged => {
                incarnation = Some(new_id());
                stored = Stored::nothing(&before.created);
                anyhow!("its history differs from the previous backup")
            }
            Outcome::Interrupted(error) if stored.through_seq > through_seq => {
                failures = 0;
                say(&label, format_args!("resuming: {error:#}"));
                continue;
            }
            Outcome::Interrupted(error) => {
                tokio::time::sleep(RETRY_DELAY).await;
                error
            }
        };
        failures += 1;
        if failures == FAILURES_MAX {
            return Err(error);
        }
        say(&label, format_args!("starting again: {error:#}"));
    }
}

/// The number of values that the snapshot missed. If a value is replaced before it is read, the snapshot has neither it
/// nor its successor.
fn missed_values(info: &StreamInfo, stored: &Stored) -> u64 {
    match order::rewrites_messages(&info.config) {
        true => info.state.messages.saturating_sub(stored.live.count()),
        false => 0,
    }
}

/// Merges the messages of an earlier reading in this backup. Returns false if there is none, or if the stream's limits
/// could not hold both, because a restore would then evict messages that may have existed throughout. In that case the
/// later reading is used alone, and the streams that the other messages moved to are read again.
fn extend(stored: &mut Stored, info: &mut StreamInfo, files: &mut Files) -> bool {
    let Some((earlier, index)) = stored.extended.take() else {
        return false;
    };
    let mut all = index.live;
    for run in stored
        .live
        .runs()
        .filter(|run| *run.end() > earlier.last_seq)
    {
        all.push(*run.start().max(&(earlier.last_seq + 1))..=*run.end());
    }
    let bytes_at_most = earlier.bytes + stored.added_bytes.min(info.state.bytes);
    let exceeds = |limit, amount| client::limit(limit).is_some_and(|max| amount > max);
    let replaces = order::rewrites_messages(&info.config) || info.config.max_msgs_per_subject > 0;
    if replaces
        || exceeds(info.config.max_msgs, all.count())
        || exceeds(info.config.max_bytes, bytes_at_most)
    {
        return false;
    }
    // Keep the consumer states of the earlier read, in which none of the added messages is acknowledged.
    (stored.live, files.consumers) = (all, index.consumers);
    info.state.first_seq = earlier.first_seq.min(info.state.first_seq);
    info.state.bytes = bytes_at_most;
    true
}

async fn finish(
    account: &Account,
    name: &str,
    stored: Stored,
    StreamInfo { config, state, .. }: StreamInfo,
    Files {
        consumers,
        positions,
        lineage,
        taken_ns,
        ..
    }: Files,
    uploads: &Uploads,
) -> Result<Stream> {
    let Stored {
        created,
        live,
        mut segments,
        ..
    } = stored;
    {
        let mut has_any = live.cursor();
        segments.retain(|segment| has_any(segment.first_seq..=segment.last_seq));
    }
    let messages = live.count();
    let index = serde_json::to_vec(&Index {
        config,
        consumers,
        live,
        positions,
        lineage,
        taken_ns,
        is_imported: false,
    })?;
    Ok(Stream {
        account: account.name.clone(),
        name: name.to_owned(),
        created,
        incarnation: None,
        forked_from: None,
        messages,
        bytes: state.bytes,
        first_seq: state.first_seq,
        last_seq: state.last_seq,
        origin_seq: None,
        index: uploads.add(index.into()).await?,
        segments,
    })
}

/// Takes one snapshot and adds it to `stored`. It returns an error only if another pass would not help.
async fn pass(
    account: &Account,
    name: &str,
    stored: &mut Stored,
    uploads: &Uploads,
    skips_lost: bool,
) -> Result<Outcome> {
    let (info, mut chunks) = match begin(account, name, stored.through_seq, skips_lost).await {
        Ok(begun) => begun,
        Err(error) => return Ok(Outcome::Interrupted(error)),
    };
    if info.state.last_seq < stored.through_seq {
        return Ok(Outcome::Diverged);
    }
    let mut progress = Progress::new(name, "backing up", info.state.messages, "messages");
    let mut reader = BackupReader::for_copying(ENTRY_BYTES_MAX);
    let mut seen = Seen::new(stored);
    let mut segment = OpenSegment::default();
    let ended = loop {
        match chunks.next_chunk().await {
            Ok(Some(chunk)) => reader.push(&chunk),
            Ok(None) if reader.is_complete() => break Ok(()),
            Ok(None) => break Err(anyhow!("the snapshot is truncated")),
            Err(error) => break Err(error),
        }
        while let Some(item) = reader.next_item().context("invalid snapshot")? {
            let Item::Entry(entry) = item else {
                bail!(
                    "the server sends snapshots in the format of nats-server 2.14 or earlier; use `nats stream backup`"
                );
            };
            if !seen.is_new_message(&entry)? {
                ensure!(
                    segment.messages == 0,
                    "invalid snapshot: an entry follows the messages"
                );
                reader.discard();
                if entry.seq > 0 {
                    seen.overlap = Some(entry);
                }
                continue;
            }
            segment.add(&entry, &mut reader);
            stored.added_bytes += MESSAGE_OVERHEAD_BYTES + content_bytes(&entry) as u64;
            if segment.is_full() {
                stored.segments.extend(
                    std::mem::take(&mut segment)
                        .upload(&mut reader, uploads)
                        .await?,
                );
            }
        }
        if seen.has_diverged {
            return Ok(Outcome::Diverged);
        }
        progress.set(seen.live.count());
    };
    stored
        .segments
        .extend(segment.upload(&mut reader, uploads).await?);
    let through_seq = match ended {
        Ok(()) => info.state.last_seq,
        Err(_) => seen.live.last(),
    };
    if ended.is_ok() || through_seq > stored.through_seq {
        if seen.lacks_proof
            || !seen.live.is_subset_until(stored.through_seq, &stored.live)
            || !is_stored(seen.overlap.as_ref(), &stored.segments, uploads).await?
        {
            return Ok(Outcome::Diverged);
        }
        (stored.through_seq, stored.live) = (through_seq, seen.live);
    }
    seen.files.lost_messages = chunks.lost_messages;
    Ok(match ended {
        Ok(()) => Outcome::Complete(Box::new(info), seen.files),
        Err(error) => Outcome::Interrupted(error),
    })
}

/// Whether the repository has this very message. Two histories that have a message in common agree on all earlier ones.
/// Times alone prove nothing: a mirror's are those of its origin, and clocks go back.
async fn is_stored(
    message: Option<&Entry>,
    segments: &[Segment],
    uploads: &Uploads,
) -> Result<bool> {
    let Some(message) = message else {
        return Ok(true);
    };
    let found = uploads.message(segments, message.seq).await?;
    Ok(found.as_ref() == Some(message))
}

async fn begin(
    account: &Account,
    name: &str,
    after_seq: u64,
    skips_lost: bool,
) -> Result<(StreamInfo, Download)> {
    // Weir's extensions, the newest last. They are dropped one by one until the server accepts the request.
    let mut extensions = vec![("weir_after_seq", json!(after_seq))];
    extensions.extend(skips_lost.then_some(("weir_skip_lost", json!(true))));
    loop {
        let mut request = json!({"chunk_size": CHUNK_BYTES, "window_size": WINDOW_BYTES});
        for (field, value) in &extensions {
            request[*field] = value.clone();
        }
        let begun = Download::begin(&account.api, name, request).await;
        let refusal = begun.as_ref().err().and_then(code);
        if !refusal.is_some_and(|it| UNKNOWN_FIELD.contains(&it)) || extensions.pop().is_none() {
            return begun;
        }
    }
}

/// The information gathered from a snapshot so far.
struct Seen {
    stored_seq: u64,
    stored_newest_ns: Option<i64>,
    files: Files,
    live: SequenceSet,
    has_diverged: bool,
    /// The server listed messages as already stored, but sent none that proves that they match the repository's.
    lacks_proof: bool,
    /// The last message that the repository should already have.
    overlap: Option<Entry>,
}

impl Seen {
    fn new(stored: &Stored) -> Seen {
        Seen {
            stored_seq: stored.through_seq,
            stored_newest_ns: stored
                .segments
                .iter()
                .map(|segment| segment.newest_ns)
                .max(),
            files: Files::default(),
            live: SequenceSet::default(),
            has_diverged: false,
            lacks_proof: false,
            overlap: None,
        }
    }

    fn is_new_message(&mut self, entry: &Entry) -> Result<bool> {
        let seq = entry.seq;
        if seq == 0 {
            return self.file(entry).map(|()| false);
        }
        ensure!(
            self.live.push(seq..=seq),
            "invalid snapshot: sequence {seq} is out of order"
        );
        if seq <= self.stored_seq {
            self.has_diverged |= Some(entry.time_ns) > self.stored_newest_ns;
            self.lacks_proof = false;
        }
        Ok(seq > self.stored_seq)
    }

    fn file(&mut self, entry: &Entry) -> Result<()> {
        let name = String::from_utf8_lossy(&entry.name);
        if let Some(consumer) = name.strip_prefix(CONSUMER_ENTRIES) {
            let state = serde_json::from_slice(&entry.payload);
            let state = state.with_context(|| format!("invalid state of consumer {consumer}"))?;
            self.files.consumers.push((consumer.to_owned(), state));
        } else if name == RETAINED_ENTRY {
            self.live = SequenceSet::from_bytes(&entry.payload)?;
            self.lacks_proof = self.live.count() > 0;
        } else {
            ensure!(
                name == STATE_ENTRY,
                "the snapshot has the unknown entry {name:?}; upgrade Weir"
            );
            let state: Value = serde_json::from_slice(&entry.payload).context("invalid state")?;
            self.files.positions = state[POSITIONS_FIELD].clone();
            self.files.lineage = state[LINEAGE_FIELD].clone();
            self.files.taken_ns = entry.time_ns;
        }
        Ok(())
    }
}

fn content_bytes(message: &Entry) -> usize {
    message.name.len() + message.headers.len() + message.payload.len()
}

#[derive(Default)]
struct OpenSegment {
    writer: BackupWriter,
    content: Vec<u8>,
    plain_bytes: usize,
    messages: u64,
    first_seq: u64,
    last_seq: u64,
    newest_ns: i64,
}

impl OpenSegment {
    fn add(&mut self, message: &Entry, reader: &mut BackupReader) {
        if self.messages == 0 {
            (self.first_seq, self.newest_ns) = (message.seq, message.time_ns);
        }
        reader.copy_blocks(&mut self.writer);
        if self.writer.ready_bytes() >= CHUNK_BYTES {
            self.content
                .reserve_exact(SEGMENT_CAPACITY.saturating_sub(self.content.len()));
            self.collect();
        }
        self.plain_bytes += content_bytes(message);
        self.messages += 1;
        self.last_seq = message.seq;
        self.newest_ns = self.newest_ns.max(message.time_ns);
    }

    fn collect(&mut self) {
        self.content
            .extend_from_slice(&self.writer.take(usize::MAX));
    }

    fn is_full(&self) -> bool {
        self.content.len() >= SEGMENT_BYTES || self.plain_bytes >= SEGMENT_PLAIN_BYTES
    }

    async fn upload(
        mut self,
        reader: &mut BackupReader,
        uploads: &Uploads,
    ) -> Result<Option<Segment>> {
        if self.messages == 0 {
            return Ok(None);
        }
        reader.copy_all(&mut self.writer);
        self.writer.finish();
        self.collect();
        Ok(Some(Segment {
            object: uploads.add(self.content.into()).await?,
            messages: self.messages,
            first_seq: self.first_seq,
            last_seq: self.last_seq,
            newest_ns: self.newest_ns,
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backup_builds_only_on_the_segments_before_an_absent_one() {
        let mut live = SequenceSet::default();
        for run in [2..=4, 7..=7, 11..=12] {
            assert!(live.push(run));
        }
        let object = json!({"name": "", "bytes": 0, "checksum": ""});
        let segments: [Segment; 3] = [(1, 4), (6, 8), (11, 12)].map(|(first, last)| {
            let segment = json!({"object": object, "messages": 0, "first_seq": first, "last_seq": last, "newest_ns": 0});
            serde_json::from_value(segment).unwrap()
        });
        assert_eq!(segments_before_gap(&segments, &live), None);
        for absent in 0..segments.len() {
            let mut others = segments.to_vec();
            others.remove(absent);
            assert_eq!(segments_before_gap(&others, &live), Some(absent));
        }
    }
}
