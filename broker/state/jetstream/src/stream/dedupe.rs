//! Message ids seen within the duplicate window.
//!
//! They are appended to pages as `length: u32, sequence: u64, time: i64, id`, little-endian. Only the last page
//! changes, so checkpoints need to store each closed page only once.

mod slots;

use std::collections::VecDeque;
use std::sync::{Arc, OnceLock};

use ahash::RandomState;
use bytes::{Buf, BufMut, Bytes};
use slots::{Slot, Slots};

use super::headers::PublishHeaders;
use crate::codec::{Damaged, Reader, Writer};
use crate::command::MessageId;

/// Most message IDs in the duplicate window. A leader refuses new IDs before this limit. A mirror cannot refuse
/// messages, so it drops the oldest IDs.
pub const MAX_MESSAGE_IDS: usize = 8 * 1024 * 1024;
/// Longest message id, bytes; bounded by the size of a header block.
const MAX_ID_BYTES: usize = 64 * 1024;

/// The id in a header block by which a stream detects duplicates.
pub fn message_id(headers: &[u8]) -> Option<&[u8]> {
    PublishHeaders::parse(headers)
        .msg_id
        .filter(|id| id.len() <= MAX_ID_BYTES)
}

const PAGE_BYTES: usize = 1 << 20;
/// A page is closed early once half of it, and at least this many bytes, have expired.
const EXPIRED_BYTES_MIN: usize = 4096;
const HEADER_BYTES: usize = 20;

/// Keeps the immutable parts of a stream's state beside its checkpoints.
pub trait PageStore {
    /// Queues a page, which must be stored before any state that refers to it. Returns the page's key.
    fn put(&mut self, page: Arc<Vec<u8>>) -> u64;
    /// Notes that a page is still in use.
    fn retain(&mut self, key: u64);
    /// `None` if the page cannot be read.
    fn get(&mut self, key: u64) -> Option<Vec<u8>>;
}

/// The message IDs within the duplicate window, oldest first.
#[derive(Debug, Default)]
pub(super) struct Dedupe {
    /// Every page has at least one entry that has not expired.
    pages: VecDeque<Page>,
    /// Number of the first page; wraps around.
    first_page: u32,
    /// The offset of the oldest unexpired entry in the first page.
    head: usize,
    /// The newest entry of each id.
    slots: Slots,
    hasher: RandomState,
    len: usize,
    bytes: usize,
    newest_seq: u64,
}

#[derive(Debug, Default)]
struct Page {
    /// Shared with checkpoints once the page is closed, and with snapshots.
    entries: Arc<Vec<u8>>,
    key: OnceLock<u64>,
}

/// Lets [`Bytes`] refer to a page.
struct SharedPage(Arc<Vec<u8>>);

impl AsRef<[u8]> for SharedPage {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

struct Entry<'a> {
    id: &'a [u8],
    seq: u64,
    time_ns: i64,
}

impl<'a> Entry<'a> {
    fn take(from: &mut &'a [u8]) -> Option<Entry<'a>> {
        let len = from.try_get_u32_le().ok()? as usize;
        let (seq, time_ns) = (from.try_get_u64_le().ok()?, from.try_get_i64_le().ok()?);
        Some(Entry {
            id: from.split_off(..len)?,
            seq,
            time_ns,
        })
    }
}

impl Dedupe {
    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn page_count(&self) -> usize {
        self.pages.len()
    }

    pub(super) fn memory_bytes(&self) -> u64 {
        (self.bytes + self.slots.memory_bytes()) as u64
    }

    /// Sequence of the message with this id, if it was seen within the window.
    pub(super) fn seen(&self, id: &[u8]) -> Option<u64> {
        self.entry(self.find(self.hash(id), id)?)
            .map(|entry| entry.seq)
    }

    fn hash(&self, id: &[u8]) -> u32 {
        self.hasher.hash_one(id) as u32
    }

    fn find(&self, hash: u32, id: &[u8]) -> Option<Slot> {
        let fits = |slot: &Slot| {
            slot.hash == hash && self.entry(*slot).is_some_and(|entry| entry.id == id)
        };
        self.slots.find(hash, fits)
    }

    fn entry(&self, slot: Slot) -> Option<Entry<'_>> {
        let page = &self.pages[slot.page.wrapping_sub(self.first_page) as usize];
        Entry::take(&mut &page.entries[slot.offset as usize..])
    }

    /// The entries of the pages from index `from_page` on.
    fn entries(&self, from_page: usize) -> impl Iterator<Item = Entry<'_>> {
        self.pages
            .iter()
            .enumerate()
            .skip(from_page)
            .flat_map(|(at, page)| {
                let mut rest = &page.entries[if at == 0 { self.head } else { 0 }..];
                std::iter::from_fn(move || Entry::take(&mut rest))
            })
    }

    /// Each id with its sequence and time, oldest first.
    pub(super) fn ids(&self) -> impl Iterator<Item = (&[u8], u64, i64)> {
        self.entries(0)
            .map(|entry| (entry.id, entry.seq, entry.time_ns))
    }

    pub(super) fn oldest_ns(&self) -> Option<i64> {
        self.entries(0).next().map(|oldest| oldest.time_ns)
    }

    pub(super) fn remember(&mut self, id: &[u8], seq: u64, time_ns: i64) {
        let expired = if self.pages.len() == 1 { self.head } else { 0 };
        let is_open = |page: &Page| {
            page.key.get().is_none()
                && page.entries.len() + HEADER_BYTES + id.len() <= PAGE_BYTES
                && expired < EXPIRED_BYTES_MIN.max(page.entries.len() / 2)
        };
        if !self.pages.back().is_some_and(is_open) {
            if let Some(full) = self.pages.back_mut()
                && let Some(entries) = Arc::get_mut(&mut full.entries)
            {
                entries.shrink_to_fit();
            }
            self.pages.push_back(Page::default());
        }
        self.append(&Entry { id, seq, time_ns });
        if self.len > MAX_MESSAGE_IDS {
            self.forget_oldest();
        }
    }

    fn append(&mut self, entry: &Entry<'_>) {
        let (hash, last) = (self.hash(entry.id), self.pages.len() - 1);
        if let Some(earlier) = self.find(hash, entry.id) {
            self.slots.remove(earlier);
        }
        let entries = Arc::make_mut(&mut self.pages[last].entries);
        let slot = Slot {
            hash,
            page: self.first_page.wrapping_add(last as u32),
            offset: entries.len() as u32,
        };
        entries.put_u32_le(entry.id.len() as u32);
        entries.put_u64_le(entry.seq);
        entries.put_i64_le(entry.time_ns);
        entries.put_slice(entry.id);
        self.slots.insert(slot);
        self.len += 1;
        self.bytes += HEADER_BYTES + entry.id.len();
        self.newest_seq = entry.seq;
    }

    /// Adds ids that may be known already, or older than known ones. The newest use of an id counts.
    pub(super) fn merge(&mut self, ids: &[MessageId]) {
        let mut is_sorted = true;
        for MessageId { id, seq, time_ns } in ids {
            if self.seen(id).is_none_or(|known| known < *seq) {
                is_sorted &= self.len == 0 || self.newest_seq < *seq;
                self.remember(id, *seq, *time_ns);
            }
        }
        if !is_sorted {
            let unsorted = std::mem::take(self);
            let mut entries: Vec<_> = unsorted.entries(0).collect();
            entries.sort_by_key(|entry| entry.seq);
            for Entry { id, seq, time_ns } in entries {
                self.remember(id, seq, time_ns);
            }
        }
    }

    /// Forgets ids whose window of `window_ns` is over at `now_ns`.
    pub(super) fn expire(&mut self, now_ns: i64, window_ns: i64) {
        let limit = now_ns.saturating_sub(window_ns);
        while self.oldest_ns().is_some_and(|time_ns| time_ns <= limit) {
            self.forget_oldest();
        }
    }

    fn forget_oldest(&mut self) {
        let Some(Entry { id, .. }) = self.entries(0).next() else {
            return;
        };
        let (hash, size) = (self.hash(id), HEADER_BYTES + id.len());
        self.slots.remove(Slot {
            hash,
            page: self.first_page,
            offset: self.head as u32,
        });
        self.len -= 1;
        self.bytes -= size;
        self.head += size;
        if self.head == self.pages[0].entries.len() {
            self.pages.pop_front();
            (self.first_page, self.head) = (self.first_page.wrapping_add(1), 0);
        }
    }

    /// Stores the closed pages that are not stored yet, and returns the keys of all closed pages. Returns no keys while
    /// the IDs would fit into one page.
    pub(super) fn store_pages(&self, store: &mut dyn PageStore) -> Vec<u64> {
        // Retain every stored page, even if this state does not refer to it, because a later state may.
        self.pages
            .iter()
            .filter_map(|page| page.key.get())
            .for_each(|key| store.retain(*key));
        let closed = if self.bytes > PAGE_BYTES {
            self.pages.len() - 1
        } else {
            0
        };
        let keys = self.pages.range(..closed).map(|page| {
            let key = *page.key.get_or_init(|| store.put(page.entries.clone()));
            store.retain(key);
            key
        });
        keys.collect()
    }

    /// The unexpired entries of each page, without a copy. `None` while the IDs would fit into one page.
    pub(super) fn shared_pages(&self) -> Option<Vec<Bytes>> {
        let share = |(at, page): (usize, &Page)| {
            let start = if at == 0 { self.head } else { 0 };
            Bytes::from_owner(SharedPage(page.entries.clone())).slice(start..)
        };
        (self.bytes > PAGE_BYTES).then(|| self.pages.iter().enumerate().map(share).collect())
    }

    /// Adds the entries of one of the [shared pages](Dedupe::shared_pages). `None` if it is corrupt.
    pub(super) fn remember_page(&mut self, mut entries: &[u8]) -> Option<()> {
        while !entries.is_empty() {
            let entry = Entry::take(&mut entries).filter(|it| it.id.len() <= MAX_ID_BYTES)?;
            self.remember(entry.id, entry.seq, entry.time_ns);
        }
        Some(())
    }

    /// Reads past the IDs of a state that has no page keys.
    pub(super) fn skip(input: &mut Reader) -> Result<(), Damaged> {
        for _ in 0..input.count(MAX_MESSAGE_IDS, "message id count")? {
            input.bytes(MAX_ID_BYTES, "message id")?;
            input.u64("message id sequence")?;
            input.i64("message id time")?;
        }
        Ok(())
    }

    /// Writes the keys of the stored pages, if any, and then the entries of the remaining pages.
    pub(super) fn encode(&self, keys: &[u64], out: &mut Writer) {
        if !keys.is_empty() {
            out.u64(keys.len() as u64);
            keys.iter().for_each(|key| out.u64(*key));
            out.u64(self.head as u64);
        }
        out.u64(self.entries(keys.len()).count() as u64);
        for entry in self.entries(keys.len()) {
            out.bytes(entry.id);
            out.u64(entry.seq);
            out.i64(entry.time_ns);
        }
    }

    /// `store` must be `Some` if, and only if, the input contains page keys.
    pub(super) fn decode(
        input: &mut Reader,
        store: Option<&mut dyn PageStore>,
    ) -> Result<Dedupe, Damaged> {
        let mut dedupe = Dedupe::default();
        if let Some(store) = store {
            for _ in 0..input.count(MAX_MESSAGE_IDS, "message id page count")? {
                let key = input.u64("message id page")?;
                let loaded = store
                    .get(key)
                    .and_then(|entries| dedupe.load_page(key, &entries));
                loaded.ok_or_else(|| input.damaged("message id page"))?;
            }
            let head = input.u64("oldest message id")?;
            while dedupe.len > 0 && (dedupe.head as u64) < head {
                dedupe.forget_oldest();
            }
        }
        for _ in 0..input.count(MAX_MESSAGE_IDS, "message id count")? {
            let id = input.bytes(MAX_ID_BYTES, "message id")?;
            let seq = input.u64("message id sequence")?;
            dedupe.remember(&id, seq, input.i64("message id time")?);
        }
        Ok(dedupe)
    }

    fn load_page(&mut self, key: u64, mut entries: &[u8]) -> Option<()> {
        self.pages.push_back(Page {
            entries: Vec::with_capacity(entries.len()).into(),
            key: key.into(),
        });
        loop {
            self.append(&Entry::take(&mut entries)?);
            if entries.is_empty() {
                return Some(());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    impl PageStore for Vec<Vec<u8>> {
        fn put(&mut self, page: Arc<Vec<u8>>) -> u64 {
            self.push(page.to_vec());
            self.len() as u64 - 1
        }
        fn retain(&mut self, _: u64) {}
        fn get(&mut self, key: u64) -> Option<Vec<u8>> {
            self[..].get(key as usize).cloned()
        }
    }

    #[test]
    fn each_id_is_stored_once_and_known_for_exactly_its_window() {
        const WINDOW: u64 = 25_000;
        let id = |seq: u64| format!("{seq:0200}").into_bytes();
        let (mut dedupe, mut store) = (Dedupe::default(), Vec::<Vec<u8>>::new());
        for end in (7_000..=70_000).step_by(7_000) {
            (end - 6_999..=end).for_each(|seq| dedupe.remember(&id(seq), seq, seq as i64));
            dedupe.expire(end as i64, WINDOW as i64);
            let mut out = Writer::default();
            dedupe.encode(&dedupe.store_pages(&mut store), &mut out);
            let state = out.finish();
            assert!(state.len() <= PAGE_BYTES);
            assert!(
                Dedupe::decode(&mut Reader::new(state.clone()), Some(&mut Vec::new())).is_err(),
                "its pages are missing"
            );
            dedupe = Dedupe::decode(&mut Reader::new(state), Some(&mut store)).unwrap();
            assert_eq!(dedupe.len() as u64, end.min(WINDOW));
            for seq in (1..=end).step_by(50) {
                assert_eq!(dedupe.seen(&id(seq)), (seq + WINDOW > end).then_some(seq));
            }
        }
        assert!(store.concat().len() <= 70_000 * (HEADER_BYTES + 200));
        dedupe.expire(i64::MAX, 0);
        assert_eq!(dedupe.memory_bytes(), 0);
    }
}
