//! What is kept in memory about one group: where its entries are, its recent entries, its values.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use bytes::Bytes;

use super::segment::Release;
use super::view::{SharedView, View};

/// A queue shrinks when its capacity is this many times its length.
const SPARE_ROOM_FACTOR: usize = 4;
/// A queue with less capacity than this never shrinks.
const SHRINK_ABOVE: usize = 1024;

/// Where a record is. Twelve bytes, because there is one for every entry of every log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Place {
    segment: u32,
    offset: u32,
    body_len: u32,
}

/// A sentinel segment number for a record that is still queued. Its offset field holds its ticket.
const QUEUED: u32 = u32::MAX;
/// A sentinel segment number for a record that was lost to corruption.
const LOST: u32 = u32::MAX - 1;
/// Segments with greater numbers are refused.
pub(super) const MAX_SEGMENT: u32 = u32::MAX - 2;

impl Place {
    pub(super) fn queued(ticket: u32, body_len: usize) -> Place {
        Place {
            segment: QUEUED,
            offset: ticket,
            body_len: body_len as u32,
        }
    }

    pub(super) fn written(segment: u32, offset: u32, body_len: u32) -> Place {
        Place {
            segment,
            offset,
            body_len,
        }
    }

    pub(super) fn lost() -> Place {
        Place {
            segment: LOST,
            offset: 0,
            body_len: 0,
        }
    }

    pub(super) fn is_queued(self) -> bool {
        self.segment == QUEUED
    }

    pub(super) fn is_lost(self) -> bool {
        self.segment == LOST
    }

    /// The segment that holds it, if it was written.
    pub(super) fn segment(self) -> Option<u32> {
        (self.segment < LOST).then_some(self.segment)
    }

    pub(super) fn offset(self) -> u32 {
        self.offset
    }

    pub(super) fn body_len(self) -> usize {
        self.body_len as usize
    }

    fn is_ticket(self, ticket: u32) -> bool {
        self.is_queued() && self.offset == ticket
    }
}

/// The records that a change made obsolete. They are released when the change is durable.
#[derive(Default)]
pub(super) struct Releases(pub Vec<Release>);

impl Releases {
    fn entry(&mut self, place: Place) {
        self.add(place, 1, 0);
    }

    pub(super) fn value(&mut self, place: Place) {
        self.add(place, 0, 1);
    }

    fn add(&mut self, place: Place, entries: u64, values: u64) {
        let Some(segment) = place.segment() else {
            return;
        };
        match self.0.last_mut() {
            Some(last) if last.segment == segment => {
                last.entries += entries;
                last.values += values;
            }
            _ => self.0.push(Release {
                segment,
                entries,
                values,
            }),
        }
    }
}

pub(super) struct Value {
    /// `None` when it was lost to corruption.
    pub bytes: Option<Bytes>,
    pub place: Place,
}

#[derive(Default)]
pub(super) struct Group {
    first: u64,
    /// Where `first` is recorded; `None` in a log that never held anything.
    floor: Option<Place>,
    entries: VecDeque<Place>,
    /// Whether entries were copied, so that the first one may not be in the oldest segment.
    is_scattered: bool,
    /// Length of the bodies of all entries.
    entry_bytes: u64,
    view: SharedView,
    pub values: BTreeMap<u8, Value>,
}

impl Group {
    pub(super) fn first(&self) -> u64 {
        self.first
    }

    pub(super) fn next(&self) -> u64 {
        self.first + self.entries.len() as u64
    }

    /// Length of the bodies of all entries.
    pub(super) fn entry_bytes(&self) -> u64 {
        self.entry_bytes
    }

    /// Whether the log never held anything, so that it may start anywhere.
    pub(super) fn is_fresh(&self) -> bool {
        self.floor.is_none() && self.entries.is_empty()
    }

    pub(super) fn has_floor(&self) -> bool {
        self.floor.is_some()
    }

    /// Whether nothing would be forgotten by dropping the group.
    pub(super) fn is_vacant(&self) -> bool {
        self.is_fresh() && self.values.is_empty()
    }

    pub(super) fn place(&self, index: u64) -> Option<Place> {
        let at = index.checked_sub(self.first)?;
        self.entries.get(usize::try_from(at).ok()?).copied()
    }

    pub(super) fn recent(&self, index: u64) -> Option<Bytes> {
        let view = self.view.lock();
        let at = index.checked_sub(view.first_recent())?;
        view.recent.get(usize::try_from(at).ok()?).cloned()
    }

    pub(super) fn view(&self) -> SharedView {
        self.view.clone()
    }

    /// Shows readers a change of the entries. `update` makes the same change to the recent ones.
    fn publish<T>(&self, update: impl FnOnce(&mut VecDeque<Bytes>) -> T) -> T {
        let mut view = self.view.lock();
        (view.first, view.next, view.entry_bytes) = (self.first, self.next(), self.entry_bytes);
        update(&mut view.recent)
    }

    /// The oldest segment that holds an entry, if any was written.
    pub(super) fn oldest_segment(&self) -> Option<u32> {
        let mut entries = self.entries.iter().filter(|place| !place.is_lost());
        match self.is_scattered {
            true => entries.filter_map(|place| place.segment()).min(),
            false => entries.next().and_then(|place| place.segment()),
        }
    }

    /// Whether an entry or a value was lost to corruption.
    pub(super) fn misses_some(&self) -> bool {
        let value_is_lost = self.values.values().any(|value| value.bytes.is_none());
        value_is_lost || self.entries.iter().any(|place| place.is_lost())
    }

    /// Appends an entry with its bytes.
    pub(super) fn push(&mut self, place: Place, bytes: Bytes) {
        self.entry_bytes += place.body_len() as u64;
        self.entries.push_back(place);
        self.publish(|recent| recent.push_back(bytes));
    }

    /// Appends an entry found on disk.
    pub(super) fn push_stored(&mut self, place: Place) {
        self.entry_bytes += place.body_len() as u64;
        self.entries.push_back(place);
        self.publish(VecDeque::clear);
    }

    /// Puts lost entries before the first, which becomes `first`.
    pub(super) fn prepend_lost(&mut self, first: u64) {
        for _ in first..self.first {
            self.entries.push_front(Place::lost());
        }
        self.first = first;
        self.publish(|_| ());
    }

    /// Sets where an empty log starts.
    pub(super) fn start_at(&mut self, first: u64) {
        self.first = first;
        self.publish(|_| ());
    }

    /// Drops the entries from `index` on. Returns the bytes of memory freed.
    pub(super) fn truncate_from(&mut self, index: u64, releases: &mut Releases) -> u64 {
        let dropped = self.position(index)..self.entries.len();
        let count = dropped.len();
        self.drop_entries(dropped, releases);
        self.publish(|recent| total_len(recent.drain(recent.len().saturating_sub(count)..)))
    }

    /// Drops the entries before `first`. Returns the bytes of memory freed.
    pub(super) fn purge_below(&mut self, first: u64, releases: &mut Releases) -> u64 {
        self.drop_entries(0..self.position(first), releases);
        self.first = self.first.max(first);
        shrink(&mut self.entries);
        self.publish(|recent| {
            let freed = total_len(recent.drain(..recent.len().saturating_sub(self.entries.len())));
            shrink(recent);
            freed
        })
    }

    /// The number of entries before `index`.
    fn position(&self, index: u64) -> usize {
        index
            .saturating_sub(self.first)
            .min(self.entries.len() as u64) as usize
    }

    fn drop_entries(&mut self, positions: Range<usize>, releases: &mut Releases) {
        for place in self.entries.drain(positions) {
            self.entry_bytes -= place.body_len() as u64;
            releases.entry(place);
        }
    }

    /// Evicts the written entries before `end`. Returns the bytes freed, and whether none of those entries is left.
    pub(super) fn evict_before(&mut self, end: u64) -> (u64, bool) {
        let (mut view, mut freed) = (self.view.lock(), 0);
        for index in view.first_recent()..end.min(view.next) {
            if self.place(index).is_some_and(Place::is_queued) {
                return (freed, false);
            }
            freed += total_len(view.recent.pop_front());
        }
        (freed, true)
    }

    /// The entries in a segment, the last one first.
    pub(super) fn entries_in(&self, segment: u32) -> impl Iterator<Item = (u64, Place)> + '_ {
        let indexes = (self.first..self.next()).rev();
        let all = indexes.zip(self.entries.iter().rev().copied());
        all.filter(move |(_, place)| place.segment() == Some(segment))
    }

    /// Changes the location of an entry.
    pub(super) fn replace(&mut self, index: u64, place: Place, releases: &mut Releases) {
        let at = index.checked_sub(self.first).map(|at| at as usize);
        if let Some(slot) = at.and_then(|at| self.entries.get_mut(at)) {
            let old = std::mem::replace(slot, place);
            self.is_scattered = true;
            self.entry_bytes += place.body_len() as u64;
            self.entry_bytes -= old.body_len() as u64;
            releases.entry(old);
            self.publish(|_| ());
        }
    }

    /// Remembers where the first index is recorded.
    pub(super) fn set_floor(&mut self, place: Place, releases: &mut Releases) {
        if let Some(old) = self.floor.replace(place) {
            releases.value(old);
        }
    }

    pub(super) fn set_value(&mut self, key: u8, value: Value, releases: &mut Releases) {
        if let Some(old) = self.values.insert(key, value) {
            releases.value(old.place);
        }
    }

    /// Drops everything, before the group is removed. Returns the bytes of memory freed.
    pub(super) fn clear(&mut self, releases: &mut Releases) -> u64 {
        let View { recent, .. } = std::mem::take(&mut *self.view.lock());
        self.drop_entries(0..self.entries.len(), releases);
        if let Some(floor) = self.floor.take() {
            releases.value(floor);
        }
        for value in std::mem::take(&mut self.values).into_values() {
            releases.value(value.place);
        }
        total_len(recent)
    }

    /// A queued entry was written; `true` if it is still part of the log.
    pub(super) fn entry_written(&mut self, index: u64, ticket: u32, place: Place) -> bool {
        let at = index
            .checked_sub(self.first)
            .and_then(|at| usize::try_from(at).ok());
        written(at.and_then(|at| self.entries.get_mut(at)), ticket, place)
    }

    /// A queued first index was written; `true` if it is still the latest.
    pub(super) fn floor_written(&mut self, ticket: u32, place: Place) -> bool {
        written(self.floor.as_mut(), ticket, place)
    }

    /// A queued value was written; `true` if it is still the latest.
    pub(super) fn value_written(&mut self, key: u8, ticket: u32, place: Place) -> bool {
        written(
            self.values.get_mut(&key).map(|value| &mut value.place),
            ticket,
            place,
        )
    }

    /// Whether the first index is recorded in this segment.
    pub(super) fn floor_is_in(&self, segment: u32) -> bool {
        self.floor.and_then(Place::segment) == Some(segment)
    }

    /// The keys whose values are in this segment.
    pub(super) fn keys_in(&self, segment: u32) -> Vec<u8> {
        let here = self
            .values
            .iter()
            .filter(|(_, value)| value.place.segment() == Some(segment));
        here.map(|(key, _)| *key).collect()
    }
}

fn written(slot: Option<&mut Place>, ticket: u32, place: Place) -> bool {
    match slot {
        Some(slot) if slot.is_ticket(ticket) => {
            *slot = place;
            true
        }
        _ => false,
    }
}

fn total_len(entries: impl IntoIterator<Item = Bytes>) -> u64 {
    entries.into_iter().map(|bytes| bytes.len() as u64).sum()
}

fn shrink<T>(queue: &mut VecDeque<T>) {
    if queue.capacity() > SHRINK_ABOVE && queue.len() * SPARE_ROOM_FACTOR < queue.capacity() {
        queue.shrink_to(queue.len() * 2);
    }
}
