//! The subjects by their token at one position, for filters such as `orders.*.paid`, whose `*` makes the trie fan out.
//!
//! Few streams are searched that way, so a position is indexed only once such searches have cost as much as indexing it.
//! The trie gives the same answers, so the index exists only while there is memory to spare.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use ahash::RandomState;
use hashbrown::HashMap;
use subject::work;

/// Only this many leading tokens are indexed.
const POSITIONS: usize = 16;
/// A search of the trie with fewer steps is no reason for an index.
const LONG_SEARCH_STEPS: usize = 256;
/// Ends a list. It is the id of the trie's root, which is no subject.
const END: u32 = 0;
/// The memory of a subject at one position while that is being built, if all tokens differ.
const SUBJECT_BYTES: u64 = 48;

/// Takes this many bytes and returns true, if more than that is spare.
pub type TakeSpareMemory = Arc<dyn Fn(u64) -> bool + Send + Sync>;

#[derive(Default)]
pub(crate) struct TokenIndex {
    take_memory: OnceLock<TakeSpareMemory>,
    positions: [OnceLock<Box<Lists>>; POSITIONS],
    /// Steps of long searches since a position was last indexed.
    searched: AtomicUsize,
}

/// One doubly linked list of subject ids for each token. Tokens with the same hash share theirs.
#[derive(Default)]
struct Lists {
    hasher: RandomState,
    heads: HashMap<u32, Head, RandomState>,
    /// By subject id.
    links: Vec<Link>,
}

#[derive(Clone, Copy, Default)]
struct Head {
    first: u32,
    len: u32,
}

#[derive(Clone, Copy, Default)]
struct Link {
    prev: u32,
    next: u32,
}

/// A superset of the subjects that match a filter.
pub(super) struct Candidates<'a> {
    links: &'a [Link],
    rest: Head,
}

/// The literal tokens behind the first `*` of a filter, with their positions.
fn literals_after_star(filter: &[u8]) -> impl Iterator<Item = (usize, &[u8])> {
    let tokens = subject::pattern::tokens(filter).take(POSITIONS).enumerate();
    tokens
        .skip_while(|(_, token)| *token != b"*")
        .filter(|(_, token)| *token != b"*" && *token != b">")
}

impl TokenIndex {
    pub(crate) fn limit(&self, take_memory: &TakeSpareMemory) {
        self.take_memory.get_or_init(|| take_memory.clone());
    }

    fn try_take(&self, bytes: u64) -> bool {
        self.take_memory.get().is_none_or(|take| take(bytes))
    }

    /// Drops all positions if no memory is spare. Returns whether the index is empty.
    pub(crate) fn release(&mut self) -> bool {
        if !self.try_take(0) {
            self.positions = Default::default();
        }
        self.indexed().next().is_none()
    }

    /// The fewest candidates that an indexed position gives.
    pub(super) fn candidates(&self, filter: &[u8]) -> Option<Candidates<'_>> {
        literals_after_star(filter)
            .filter_map(|(position, token)| Some(self.positions[position].get()?.list(token)))
            .min_by_key(Candidates::len)
    }

    /// Notes a search of the trie; true if the filter's positions are now worth indexing.
    pub(super) fn note_search(&self, filter: &[u8], steps: usize, subjects: usize) -> bool {
        steps >= LONG_SEARCH_STEPS
            && literals_after_star(filter).any(|(at, _)| self.positions[at].get().is_none())
            && self.searched.fetch_add(steps, Ordering::Relaxed) + steps >= subjects
    }

    /// Indexes the positions that would help this filter, as far as they fit.
    pub(super) fn build<'a>(
        &self,
        filter: &[u8],
        count: usize,
        subjects: impl Iterator<Item = (u32, &'a [u8])> + Clone,
    ) {
        self.searched.store(0, Ordering::Relaxed);
        for (position, _) in literals_after_star(filter) {
            if self.positions[position].get().is_some()
                || !self.try_take(count as u64 * SUBJECT_BYTES)
            {
                continue;
            }
            self.positions[position].get_or_init(|| {
                let mut lists = Box::<Lists>::default();
                for (id, name) in subjects.clone() {
                    work::add(1);
                    lists.insert(position, id, name);
                }
                lists
            });
        }
    }

    #[inline]
    pub(super) fn insert(&mut self, id: u32, name: &[u8]) {
        for (position, lists) in self.indexed() {
            lists.insert(position, id, name);
        }
    }

    #[inline]
    pub(super) fn remove(&mut self, id: u32, name: &[u8]) {
        for (position, lists) in self.indexed() {
            lists.remove(position, id, name);
        }
    }

    pub(super) fn memory_bytes(&self) -> u64 {
        let bytes = self
            .positions
            .iter()
            .filter_map(OnceLock::get)
            .map(|lists| {
                // The table's own size depends on its random hashes, which a simulation could not repeat.
                let buckets = (lists.heads.len() * 8 / 7 + 1).next_power_of_two();
                buckets * (size_of::<(u32, Head)>() + 1)
                    + lists.links.capacity() * size_of::<Link>()
            });
        bytes.sum::<usize>() as u64
    }

    fn indexed(&mut self) -> impl Iterator<Item = (usize, &mut Lists)> {
        let positions = self.positions.iter_mut().enumerate();
        positions.filter_map(|(position, lists)| Some((position, &mut **lists.get_mut()?)))
    }
}

impl Lists {
    fn key(&self, token: &[u8]) -> u32 {
        self.hasher.hash_one(token) as u32
    }

    fn key_at(&self, position: usize, name: &[u8]) -> Option<u32> {
        let token = subject::pattern::tokens(name).nth(position)?;
        Some(self.key(token))
    }

    fn list(&self, token: &[u8]) -> Candidates<'_> {
        Candidates {
            links: &self.links,
            rest: self
                .heads
                .get(&self.key(token))
                .copied()
                .unwrap_or_default(),
        }
    }

    fn insert(&mut self, position: usize, id: u32, name: &[u8]) {
        let Some(key) = self.key_at(position, name) else {
            return;
        };
        let head = self.heads.entry(key).or_default();
        let next = std::mem::replace(&mut head.first, id);
        head.len += 1;
        if self.links.len() <= id as usize {
            self.links.resize(id as usize + 1, Link::default());
        }
        self.links[id as usize] = Link { prev: END, next };
        if next != END {
            self.links[next as usize].prev = id;
        }
    }

    fn remove(&mut self, position: usize, id: u32, name: &[u8]) {
        let Some(key) = self.key_at(position, name) else {
            return;
        };
        let head = self.heads.get_mut(&key).expect("the subject is listed");
        let Link { prev, next } = self.links[id as usize];
        match prev {
            END => head.first = next,
            _ => self.links[prev as usize].next = next,
        }
        if next != END {
            self.links[next as usize].prev = prev;
        }
        head.len -= 1;
        if head.len == 0 {
            self.heads.remove(&key);
        }
    }
}

impl Candidates<'_> {
    pub(super) fn len(&self) -> usize {
        self.rest.len as usize
    }
}

impl Iterator for Candidates<'_> {
    type Item = u32;

    fn next(&mut self) -> Option<u32> {
        self.rest.len = self.rest.len.checked_sub(1)?;
        let next = self.links[self.rest.first as usize].next;
        Some(std::mem::replace(&mut self.rest.first, next))
    }
}
