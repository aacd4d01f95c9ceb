//! Rebuilds the groups from the segment files.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;

use super::group::{Group, MAX_SEGMENT, Place, Releases, Value};
use super::record::{Ending, Header, Kind, MOVED, Seed};
use super::scan::{Item, Known, Scan, scan};
use super::segment::{CONFIRMED, FIRST_RECORD, Segment, SegmentHeader, Segments, Store, io};
use super::sync_mark::Note;
use super::window::Window;
use super::{Damage, Error, GroupId, provisional, record, sync_mark};
use crate::encryption::Keys;
use crate::fs::{File, OpenMode, read_exact_at};

/// Segment files longer than this are not read: the log never writes them.
const MAX_SEGMENT_BYTES: u64 = 1 << 30;

/// The largest gap that is recorded as lost entries. After a larger gap, the log is treated as starting over.
const MAX_LOST_ENTRIES: u64 = 1 << 20;

/// The state that was recovered from the files.
#[derive(Default)]
pub(super) struct Recovered {
    pub groups: BTreeMap<GroupId, Group>,
    pub segments: Segments,
    pub damage: Vec<Damage>,
    /// The entries whose body alone is corrupt: the position in `damage`, the group and the index.
    corrupt_entries: Vec<(usize, GroupId, u64)>,
    /// Number of the last segment, 0 if there is none.
    pub last: u32,
    /// Where the last segment ends, or ended before it was cut short.
    pub last_end: u32,
    /// The range of the last segment that was read but may never have been durable.
    pub doubtful: Range<u32>,
    /// The last segment that is not encrypted but should be, 0 if there is none.
    pub plain_to: u32,
    /// Whether the last segment is intact, so that it may be truncated to its content.
    pub may_close: bool,
}

/// A segment file that was opened but not scanned.
pub(super) struct Found {
    pub number: u32,
    pub file: Arc<dyn File>,
    pub size: u64,
    pub header: Option<SegmentHeader>,
}

/// Reads all segments of `store`, whose `store_id` becomes that of the files if there are any.
pub(super) fn recover(store: &mut Store) -> Result<Recovered, Error> {
    let (found, note) = settle(store)?;
    let recovered = read_segments(store, &found, note)?;
    for damage in &recovered.damage {
        let Damage {
            segment,
            offset,
            len,
            groups,
            ..
        } = damage;
        tracing::warn!(segment, offset, len, ?groups, "WAL corruption detected");
    }
    Ok(recovered)
}

/// Confirms or deletes the provisional segments, and returns all that remain.
pub(super) fn settle(store: &mut Store) -> Result<(Vec<Found>, Note), Error> {
    let mut found = find(store)?;
    adopt_store_id(store, &found)?;
    let note = sync_mark::read(store).unwrap_or_default();
    provisional::settle(store, &mut found, note)?;
    Ok((found, note))
}

/// As [`recover`], but writes nothing, and therefore leaves out the provisional segments.
pub(super) fn read_confirmed(store: &mut Store) -> Result<Recovered, Error> {
    let found = find(store)?;
    adopt_store_id(store, &found)?;
    read_segments(store, &found, Note::default())
}

fn read_segments(store: &Store, found: &[Found], note: Note) -> Result<Recovered, Error> {
    let mut recovered = Recovered::default();
    for (i, segment) in found.iter().enumerate() {
        recovered.note_gap(segment.number);
        let next = found.get(i + 1);
        let known_end = next
            .filter(|next| next.number == segment.number + 1)
            .and_then(|next| next.header)
            .map(|header| header.previous_end);
        let known = Known {
            end: known_end,
            is_last: next.is_none(),
            synced_to: note.offset_in(segment.number),
        };
        recovered.read_segment(store, segment, known)?;
        let is_plain = segment.header.is_some_and(|header| header.keys.is_none());
        if is_plain && store.fs.keys().is_some() {
            recovered.plain_to = segment.number;
        }
    }
    if note.segment > recovered.last {
        recovered.note_missing_last();
    }
    recovered.note_lost_beginnings();
    recovered.excuse_purged_entries();
    Ok(recovered)
}

fn find(store: &Store) -> Result<Vec<Found>, Error> {
    let open = |number| Found::open(store, number, store.path(number));
    store.list(CONFIRMED)?.into_iter().map(open).collect()
}

impl Found {
    pub(super) fn open(store: &Store, number: u32, path: PathBuf) -> Result<Found, Error> {
        if number == 0 || number > MAX_SEGMENT {
            return Err(Error::Unusable {
                path,
                reason: "segment number is out of range".into(),
            });
        }
        let file = store
            .fs
            .open(&path, OpenMode::Write)
            .map_err(io("open", &path))?;
        let size = file.len().map_err(io("read", &path))?;
        if size > MAX_SEGMENT_BYTES {
            return Err(Error::Unusable {
                path,
                reason: format!("size of {size} bytes exceeds the maximum"),
            });
        }
        let mut start = vec![0; size.min(u64::from(FIRST_RECORD)) as usize];
        read_exact_at(&*file, &mut start, 0).map_err(io("read", &path))?;
        let header = SegmentHeader::decode(&start, &path)?;
        let written_with = header.and_then(|header| header.keys);
        if written_with.is_some() && written_with != store.fs.keys().map(Keys::store) {
            return Err(Error::Unusable {
                path,
                reason: "encrypted with keys that this store does not have".into(),
            });
        }
        Ok(Found {
            number,
            file,
            size,
            header,
        })
    }
}

fn adopt_store_id(store: &mut Store, found: &[Found]) -> Result<(), Error> {
    if let Some(header) = found.iter().find_map(|segment| segment.header) {
        store.store_id = header.store_id;
    }
    for segment in found {
        let Some(header) = segment.header else {
            continue;
        };
        if header.store_id != store.store_id || header.number != u64::from(segment.number) {
            let reason = "segment belongs to another WAL or was renamed".into();
            return Err(Error::Unusable {
                path: store.path(segment.number),
                reason,
            });
        }
    }
    Ok(())
}

impl Recovered {
    /// Records a missing file between two others as corruption.
    fn note_gap(&mut self, number: u32) {
        if self.last == 0 {
            return;
        }
        for missing in self.last + 1..number {
            self.note_damage(missing, 0, 0, None);
        }
    }

    /// Records that the last segment is missing.
    fn note_missing_last(&mut self) {
        // The number stays free, so that the gap is found again.
        self.last += 1;
        self.may_close = false;
        self.note_damage(self.last, 0, 0, None);
    }

    /// Handles logs whose first index is not recorded. Only corruption can cause that, so entries before the first
    /// remaining one may be missing.
    fn note_lost_beginnings(&mut self) {
        let lost = |(id, group): (&GroupId, &Group)| {
            (!group.is_fresh() && !group.has_floor()).then_some(*id)
        };
        let lost: Vec<GroupId> = self.groups.iter().filter_map(lost).collect();
        let oldest = self.segments.0.keys().next().copied().unwrap_or_default();
        for group in lost {
            self.note_damage(oldest, 0, 0, Some(group));
        }
    }

    /// A log has not lost an entry that it had purged. If a stream borrows the corrupt bytes, it loses only that message.
    fn excuse_purged_entries(&mut self) {
        for (position, id, index) in self.corrupt_entries.drain(..) {
            if self.groups.get(&id).is_some_and(|it| index < it.first()) {
                self.damage[position].repaired.insert(id);
            }
        }
    }

    fn read_segment(&mut self, store: &Store, found: &Found, known: Known) -> Result<(), Error> {
        let path = store.path(found.number);
        if found.header.is_none() {
            // The block holds no record, so no group lost anything by it.
            self.damage.push(Damage {
                segment: u64::from(found.number),
                offset: 0,
                len: u64::from(FIRST_RECORD),
                groups: Some(Vec::new()),
                repaired: BTreeSet::new(),
            });
        }
        let Scan {
            items,
            synced_to,
            end,
            ending,
        } = scan(
            &*found.file,
            found.size as u32,
            store.seed(found.number),
            known,
        )
        .map_err(io("read", &path))?;
        let segment = Segment::new(found.file.clone(), found.size);
        self.segments.0.insert(found.number, segment);
        let mut bytes = Window::new(&*found.file, found.size as usize);
        for item in items {
            self.replay(found.number, item, &mut bytes, store.fs.keys())
                .map_err(io("read", &path))?;
        }
        self.last = found.number;
        self.last_end = end;
        if known.is_last {
            self.doubtful = synced_to.min(end)..end.min(found.size as u32);
            self.note_cut(store, found, ending);
        }
        Ok(())
    }

    /// Records a truncated segment. A torn write leaves the file at full length, so a shorter file was truncated and
    /// may have lost acknowledged records, unless an end mark shows that nothing followed.
    fn note_cut(&mut self, store: &Store, found: &Found, ending: Option<Ending>) {
        self.may_close = false;
        if ending == Some(Ending::Continued) {
            return self.note_missing_last();
        }
        let full = match found.header {
            Some(header) => header.size,
            None => store.segment_size,
        };
        if found.size >= u64::from(full) || ending.is_some() {
            self.may_close = true;
            return;
        }
        let len = u64::from(full) - found.size;
        self.note_damage(found.number, found.size as u32, len, None);
        // The next segment records this one's expected length, so that a later start detects the truncation again.
        self.last_end = full;
    }

    fn replay(
        &mut self,
        segment: u32,
        item: Item,
        bytes: &mut Window<'_>,
        keys: Option<&Keys>,
    ) -> std::io::Result<()> {
        match item {
            Item::Record { offset, header } => {
                let start = offset as usize + record::HEADER_LEN;
                // Only values stay in memory.
                let body = match header.kind {
                    Kind::Value => header.open(keys, bytes.get(start, header.body_len as usize)?),
                    _ => Some(Bytes::new()),
                };
                if body.is_none() {
                    let len = u64::from(header.body_len);
                    self.note_damage(segment, offset, len, Some(header.group));
                }
                self.apply(segment, offset, &header, body);
            }
            Item::BadBody { offset, header } => {
                if header.kind == Kind::Entry {
                    let entry = (self.damage.len(), header.group, header.index);
                    self.corrupt_entries.push(entry);
                }
                let len = u64::from(header.body_len);
                self.note_damage(segment, offset, len, Some(header.group));
                self.apply(segment, offset, &header, None);
            }
            Item::Bad { offset, len } => self.note_damage(segment, offset, u64::from(len), None),
        }
        Ok(())
    }

    fn note_damage(&mut self, segment: u32, offset: u32, len: u64, group: Option<GroupId>) {
        let (segment, offset) = (u64::from(segment), u64::from(offset));
        let groups = group.map(|group| vec![group]);
        self.damage.push(Damage {
            segment,
            offset,
            len,
            groups,
            repaired: BTreeSet::new(),
        });
    }

    /// Applies one record. `body` is `None` if it was lost, and is ignored for entries.
    fn apply(&mut self, segment: u32, offset: u32, header: &Header, body: Option<Bytes>) {
        let place = Place::written(segment, offset, header.body_len);
        let mut releases = Releases::default();
        let group = self.groups.entry(header.group).or_default();
        match header.kind {
            Kind::Entry if header.key == MOVED => {
                let is_there = body.is_some();
                let place = if is_there { place } else { Place::lost() };
                // The original of the copy may still exist.
                let is_needed = is_there || group.place(header.index).is_none();
                if is_needed && put_moved(group, header.index, place, &mut releases) && is_there {
                    self.segments.add_entry(segment);
                }
            }
            Kind::Entry => {
                make_next(group, header.index, &mut releases);
                group.push_stored(if body.is_some() { place } else { Place::lost() });
                if body.is_some() {
                    self.segments.add_entry(segment);
                }
            }
            Kind::Truncate => make_next(group, header.index, &mut releases),
            Kind::First => {
                make_first(group, header.index, &mut releases);
                group.set_floor(place, &mut releases);
                self.segments.add_value(segment);
            }
            Kind::Value => {
                let value = Value { bytes: body, place };
                group.set_value(header.key, value, &mut releases);
                self.segments.add_value(segment);
            }
            Kind::Remove => {
                group.clear(&mut releases);
                self.groups.remove(&header.group);
                // The group was removed, so its earlier losses no longer matter.
                for damage in &mut self.damage {
                    damage.repaired.insert(header.group);
                }
            }
            // The scan leaves marks out.
            Kind::Mark => {}
        }
        self.segments.release(releases.0);
    }
}

/// Makes `index` the next of the log. Without corruption this drops entries, or starts a log whose
/// earlier segments are gone; an index past the end means that entries were lost.
fn make_next(group: &mut Group, index: u64, releases: &mut Releases) {
    if group.is_fresh() {
        group.start_at(index);
    } else if index < group.first() {
        group.truncate_from(0, releases);
        group.start_at(index);
    } else if index <= group.next() {
        group.truncate_from(index, releases);
    } else if index - group.next() <= MAX_LOST_ENTRIES {
        for _ in group.next()..index {
            group.push_stored(Place::lost());
        }
    } else {
        group.purge_below(index, releases);
    }
}

/// Inserts an entry that was copied from an earlier segment. Returns false if its index is too far from the others.
/// Entries in between were either copied too and follow later, or were lost.
fn put_moved(group: &mut Group, index: u64, place: Place, releases: &mut Releases) -> bool {
    if group.is_fresh() {
        group.start_at(index);
    }
    let is_near = index.saturating_add(MAX_LOST_ENTRIES) >= group.first()
        && index <= group.next().saturating_add(MAX_LOST_ENTRIES);
    if !is_near {
        return false;
    }
    if index < group.first() {
        group.prepend_lost(index);
    }
    while group.next() <= index {
        group.push_stored(Place::lost());
    }
    group.replace(index, place, releases);
    true
}

/// Sets the log's first index. If that is below the current first index, the entries in between were lost.
fn make_first(group: &mut Group, first: u64, releases: &mut Releases) {
    if group.is_fresh() {
        group.start_at(first);
    } else if first >= group.first() {
        group.purge_below(first, releases);
    } else if group.first() - first <= MAX_LOST_ENTRIES {
        group.prepend_lost(first);
    }
}

/// Checks a record read back from a file; its body, if it is the entry that was asked for.
pub(super) fn entry_body(
    bytes: Bytes,
    seed: Seed,
    keys: Option<&Keys>,
    group: GroupId,
    index: u64,
) -> Option<Bytes> {
    let header = record::decode(seed, &bytes)?;
    let range = record::HEADER_LEN..record::HEADER_LEN + header.body_len as usize;
    let body = bytes.get(range.clone())?;
    let asked = header.kind == Kind::Entry && header.group == group && header.index == index;
    if !asked || seed.checksum(body) != header.body_crc {
        return None;
    }
    match header.is_encrypted {
        true => header.open(keys, body),
        false => Some(bytes.slice(range)),
    }
}
