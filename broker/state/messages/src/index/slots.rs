//! What every node of the trie has: its name, its links, and one word for its messages.
//!
//! Slots are kept in small pages, each with the names of its slots in one buffer. So no name costs an allocation, growth
//! copies one page at most, and the space of removed names is recovered page by page.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::size_class::size_class;

/// The longest name, which is also the limit of a record.
pub(crate) const NAME_BYTES_MAX: usize = u16::MAX as usize;
/// The highest sequence that a slot can hold itself.
pub(super) const INLINE_SEQ_MAX: u64 = u64::MAX >> VALUE_SHIFT;

const PAGE_SLOTS: usize = 256;
/// A buffer of names up to this size does not shrink while its page is in use.
const SHRINK_BYTES_MIN: usize = 512;
/// The parent of a slot that is not in use.
const VACANT: u32 = u32::MAX;
const HAS_DETAIL: u64 = 1 << u16::BITS;
const VALUE_SHIFT: u32 = u16::BITS + 1;

#[derive(Clone, Copy, Default)]
pub(super) struct Slot {
    pub(super) parent: u32,
    /// The next sibling. In a vacant slot, the position of the page's next vacant one.
    pub(super) next: u32,
    pub(super) prev: u32,
    name_start: u32,
    /// From the lowest bit: the length of the name, [`HAS_DETAIL`], and the number in [`Content`].
    word: u64,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Content {
    /// The sequence of the only message of a leaf, or 0 if it has none.
    Seq(u64),
    /// The position of the node's [`Detail`](super::nodes::Detail).
    Detail(usize),
}

impl Slot {
    #[inline]
    pub(super) fn content(&self) -> Content {
        match self.word & HAS_DETAIL {
            0 => Content::Seq(self.word >> VALUE_SHIFT),
            _ => Content::Detail((self.word >> VALUE_SHIFT) as usize),
        }
    }

    #[inline]
    pub(super) fn set_content(&mut self, content: Content) {
        self.word = self.name_len() as u64
            | match content {
                Content::Seq(seq) => seq << VALUE_SHIFT,
                Content::Detail(at) => (at as u64) << VALUE_SHIFT | HAS_DETAIL,
            };
    }

    #[inline]
    pub(super) fn name_len(&self) -> usize {
        usize::from(self.word as u16)
    }

    /// Its name among those of its page.
    #[inline]
    pub(super) fn name<'a>(&self, names: &'a [u8]) -> &'a [u8] {
        &names[self.name_start as usize..][..self.name_len()]
    }
}

#[derive(Default)]
struct Page {
    slots: Vec<Slot>,
    names: Vec<u8>,
    /// The part of `names` that belongs to slots in use.
    name_bytes: u32,
    used: u16,
    /// Meaningful while `used` is less than the number of slots.
    first_vacant: u16,
}

/// Slots by id. The ids of removed ones are used again, those of the lowest page first, so that higher pages drain.
#[derive(Default)]
pub(super) struct Slots {
    pages: Vec<Page>,
    not_full: BinaryHeap<Reverse<u32>>,
    len: usize,
    name_bytes: usize,
    page_bytes: usize,
}

impl Slots {
    pub(super) fn mean_name_bytes(&self) -> usize {
        // The root has no name.
        self.name_bytes / self.len.saturating_sub(1).max(1)
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.page_bytes
            + self.pages.capacity() * size_of::<Page>()
            + self.not_full.capacity() * size_of::<u32>()
    }

    /// A slot, and the names of its page.
    #[inline]
    pub(super) fn get(&self, id: u32) -> (&Slot, &[u8]) {
        let page = &self.pages[id as usize / PAGE_SLOTS];
        (&page.slots[id as usize % PAGE_SLOTS], &page.names)
    }

    #[inline]
    pub(super) fn get_mut(&mut self, id: u32) -> &mut Slot {
        &mut self.pages[id as usize / PAGE_SLOTS].slots[id as usize % PAGE_SLOTS]
    }

    #[inline]
    pub(super) fn contains(&self, id: u32) -> bool {
        let page = self.pages.get(id as usize / PAGE_SLOTS);
        page.and_then(|page| page.slots.get(id as usize % PAGE_SLOTS))
            .is_some_and(|slot| slot.parent != VACANT)
    }

    pub(super) fn ids(&self) -> impl Iterator<Item = u32> + Clone {
        (0..self.end() as u32).filter(|id| self.contains(*id))
    }

    /// All ids are below this.
    pub(super) fn end(&self) -> usize {
        self.pages.len() * PAGE_SLOTS
    }

    /// Adds a slot without links or messages.
    pub(super) fn add(&mut self, name: &[u8]) -> u32 {
        assert!(name.len() <= NAME_BYTES_MAX, "the subject is too long");
        let number = match self.not_full.peek() {
            Some(Reverse(number)) => *number as usize,
            None => {
                self.not_full.push(Reverse(self.pages.len() as u32));
                self.pages.push(Page::default());
                self.pages.len() - 1
            }
        };
        let page = &mut self.pages[number];
        self.page_bytes -= page.memory_bytes();
        let at = page.add(name);
        self.page_bytes += page.memory_bytes();
        if usize::from(page.used) == PAGE_SLOTS {
            self.not_full.pop();
        }
        self.len += 1;
        self.name_bytes += name.len();
        (number * PAGE_SLOTS + at) as u32
    }

    pub(super) fn remove(&mut self, id: u32) {
        self.len -= 1;
        self.name_bytes -= self.get(id).0.name_len();
        let number = id as usize / PAGE_SLOTS;
        let page = &mut self.pages[number];
        if usize::from(page.used) == PAGE_SLOTS {
            self.not_full.push(Reverse(number as u32));
        }
        self.page_bytes -= page.memory_bytes();
        page.remove(id as usize % PAGE_SLOTS);
        self.page_bytes += page.memory_bytes();
    }
}

impl Page {
    fn memory_bytes(&self) -> usize {
        self.slots.capacity() * size_of::<Slot>() + self.names.capacity()
    }

    fn add(&mut self, name: &[u8]) -> usize {
        let is_new = usize::from(self.used) == self.slots.len();
        let at = match is_new {
            true => self.slots.len(),
            false => usize::from(self.first_vacant),
        };
        let old = self.slots.get(at).copied().unwrap_or_default();
        let name_start = if name.len() <= old.name_len() {
            self.names[old.name_start as usize..][..name.len()].copy_from_slice(name);
            old.name_start
        } else {
            self.append_name(name)
        };
        let slot = Slot {
            name_start,
            word: name.len() as u64,
            ..Slot::default()
        };
        self.used += 1;
        self.name_bytes += name.len() as u32;
        if is_new {
            self.slots.push(slot);
            if self.slots.len() == PAGE_SLOTS {
                self.fit_names(0);
            }
        } else {
            self.first_vacant = old.next as u16;
            self.slots[at] = slot;
        }
        at
    }

    fn append_name(&mut self, name: &[u8]) -> u32 {
        if self.names.capacity() - self.names.len() < name.len() {
            // The buffer doubles while the page first fills. Later it only needs enough to make the next copy rare.
            let divisor = if self.slots.len() < PAGE_SLOTS { 1 } else { 16 };
            self.fit_names(name.len() + self.name_bytes as usize / divisor);
        }
        self.names.extend_from_slice(name);
        (self.names.len() - name.len()) as u32
    }

    /// A vacant slot keeps the place of its name, which the next name takes if it fits.
    fn remove(&mut self, at: usize) {
        self.used -= 1;
        if self.used == 0 {
            return *self = Page::default();
        }
        let slot = &mut self.slots[at];
        slot.parent = VACANT;
        slot.next = std::mem::replace(&mut self.first_vacant, at as u16).into();
        self.name_bytes -= slot.name_len() as u32;
        if self.names.len() > SHRINK_BYTES_MIN.max(2 * self.name_bytes as usize) {
            self.fit_names(0);
        }
    }

    /// Moves the names that are in use to a buffer with this much free space behind them.
    fn fit_names(&mut self, spare_bytes: usize) {
        let mut names = Vec::with_capacity(size_class(self.name_bytes as usize + spare_bytes));
        if self.names.len() == self.name_bytes as usize {
            names.extend_from_slice(&self.names);
        } else {
            for slot in &mut self.slots {
                if slot.parent == VACANT {
                    (slot.name_start, slot.word) = (0, 0);
                    continue;
                }
                names.extend_from_slice(slot.name(&self.names));
                slot.name_start = (names.len() - slot.name_len()) as u32;
            }
        }
        self.names = names;
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]
        #[test]
        fn names_survive_the_turnover_of_their_neighbours(
            steps in prop::collection::vec((0..400usize, 0..400usize, 1..60usize, any::<u16>()), 1..12),
        ) {
            let mut slots = Slots::default();
            let mut model = Vec::<(u32, Vec<u8>)>::new();
            for (added, removed, len_max, pick) in steps {
                let pick = usize::from(pick);
                for n in pick..pick + added {
                    let name = vec![n as u8; n * n % len_max];
                    model.push((slots.add(&name), name));
                }
                for n in 0..removed.min(model.len()) {
                    slots.remove(model.remove(n * (pick % 3) * pick % model.len()).0);
                }
                model.sort();
                prop_assert!(slots.ids().eq(model.iter().map(|(id, _)| *id)));
                for (id, name) in &model {
                    let (slot, names) = slots.get(*id);
                    prop_assert_eq!(slot.name(names), &name[..]);
                }
            }
            model.iter().for_each(|(id, _)| slots.remove(*id));
            prop_assert_eq!((slots.page_bytes, slots.name_bytes), (0, 0));
        }
    }

    #[test]
    fn the_longest_name_and_the_highest_sequence_share_a_word() {
        let mut slots = Slots::default();
        let id = slots.add(&vec![b'x'; NAME_BYTES_MAX]);
        for content in [Content::Seq(INLINE_SEQ_MAX), Content::Detail(7)] {
            slots.get_mut(id).set_content(content);
            let (slot, names) = slots.get(id);
            assert!(slot.content() == content);
            assert_eq!(slot.name(names).len(), NAME_BYTES_MAX);
        }
    }
}
