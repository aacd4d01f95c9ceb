//! The hash table that leads from a node of the trie to its children.
//!
//! A general table doubles: it is then half empty, needs the old and the new memory at once, and stalls its stream while
//! it rehashes. This one consists of small shards that are resized one at a time, by at most a quarter. Their number
//! follows the number of edges by linear hashing. Removals leave no tombstones, so turnover does not make it grow.

use super::size_class::size_class;

/// A shard is added above this many edges per shard, and one is removed below half as many.
const SHARD_EDGES: usize = 512;
/// A shard grows when more than this percentage of its homes would be taken.
const LOAD_PERCENT_MAX: usize = 85;
/// The most slots behind a shard's last home, which take the edges that are displaced from there.
const OVERFLOW_SLOTS_MAX: usize = 24;
/// A shard with no more homes than this does not shrink.
const SHRINK_HOMES_MIN: usize = 32;

/// It keeps its hash, so that resizing reads no node.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Edge {
    pub(super) hash: u32,
    pub(super) child: u32,
}

/// Its child is the root, to which no edge leads. Its hash ends every search.
const VACANT: Edge = Edge {
    hash: u32::MAX,
    child: 0,
};

/// The low bits of a hash select the shard, and the high bits the home within it.
pub(super) struct Edges {
    shards: Vec<Shard>,
    len: usize,
    slots: usize,
}

/// Edges in the order of their hashes. Each is at its home or behind it, with no vacant slot in between.
#[derive(Default)]
struct Shard {
    slots: Box<[Edge]>,
    homes: u32,
    len: u32,
}

impl Edges {
    pub(super) fn new() -> Self {
        Edges {
            shards: vec![Shard::default()],
            len: 0,
            slots: 0,
        }
    }

    /// The size of a shard depends on its random hashes. Peers are told this figure, so for a single shard it is an
    /// estimate, which a simulation can repeat.
    pub(super) fn memory_bytes(&self) -> usize {
        let slots = match self.shards.len() {
            1 => self.len * 3 / 2,
            _ => self.slots,
        };
        slots * size_of::<Edge>() + self.shards.capacity() * size_of::<Shard>()
    }

    #[inline]
    fn shard_of(&self, hash: u32) -> usize {
        let span = self.shards.len().next_power_of_two();
        match hash as usize & (span - 1) {
            at if at < self.shards.len() => at,
            at => at - span / 2,
        }
    }

    /// The children of the edges with this hash.
    #[inline]
    pub(super) fn children(&self, hash: u32) -> impl Iterator<Item = u32> {
        let shard = &self.shards[self.shard_of(hash)];
        shard.slots[shard.lower_bound(hash)..]
            .iter()
            .take_while(move |edge| edge.hash == hash && **edge != VACANT)
            .map(|edge| edge.child)
    }

    pub(super) fn insert(&mut self, edge: Edge) {
        let at = self.shard_of(edge.hash);
        if !self.shards[at].try_insert(edge) {
            let mut edges = self.take(at);
            edges.insert(edges.partition_point(|it| it.hash < edge.hash), edge);
            self.put(at, &edges);
        }
        self.len += 1;
        if self.len > self.shards.len() * SHARD_EDGES {
            self.split();
        }
    }

    /// Removes an edge, which must be there.
    pub(super) fn remove(&mut self, edge: Edge) {
        let at = self.shard_of(edge.hash);
        let shard = &mut self.shards[at];
        shard.remove(edge);
        if shard.homes as usize > SHRINK_HOMES_MIN && shard.len < shard.homes / 2 {
            let edges = self.take(at);
            self.put(at, &edges);
        }
        self.len -= 1;
        if self.len < (self.shards.len() - 1) * SHARD_EDGES / 2 {
            self.merge();
        }
    }

    fn split(&mut self) {
        let new = self.shards.len();
        let bit = 1 << new.ilog2();
        let edges = self.take(new - bit).into_iter();
        let (moved, kept): (Vec<_>, Vec<_>) = edges.partition(|it| it.hash as usize & bit != 0);
        self.shards.push(Shard::default());
        self.put(new - bit, &kept);
        self.put(new, &moved);
    }

    fn merge(&mut self) {
        let last = self.shards.len() - 1;
        let into = last - (1 << last.ilog2());
        let mut edges = self.take(last);
        edges.extend(self.take(into));
        edges.sort_by_key(|edge| edge.hash);
        self.shards.pop();
        self.put(into, &edges);
    }

    /// Empties a shard, and returns its edges in order.
    fn take(&mut self, at: usize) -> Vec<Edge> {
        let mut edges = std::mem::take(&mut self.shards[at]).slots.into_vec();
        self.slots -= edges.len();
        // Unlike `retain`, this has no branch to mispredict.
        let mut len = 0;
        for from in 0..edges.len() {
            edges[len] = edges[from];
            len += usize::from(edges[from] != VACANT);
        }
        edges.truncate(len);
        edges
    }

    /// Fills an empty shard with edges that are in order.
    fn put(&mut self, at: usize, edges: &[Edge]) {
        self.shards[at] = Shard::of(edges);
        self.slots += self.shards[at].slots.len();
    }
}

impl Shard {
    /// The smallest shard with these edges, which are in order, and space for another.
    fn of(edges: &[Edge]) -> Shard {
        let homes_min = ((edges.len() + 1) * 100).div_ceil(LOAD_PERCENT_MAX);
        let mut overflow = OVERFLOW_SLOTS_MAX.min(homes_min / 4);
        loop {
            let slots = size_class(homes_min + overflow);
            let mut shard = Shard {
                slots: vec![VACANT; slots].into(),
                homes: (slots - overflow) as u32,
                len: edges.len() as u32,
            };
            let placed = edges.iter().try_fold(0, |free: usize, edge| {
                let at = free.max(shard.home(edge.hash));
                *shard.slots.get_mut(at)? = *edge;
                Some(at + 1)
            });
            match placed {
                Some(_) => return shard,
                None => overflow = 2 * overflow + 1,
            }
        }
    }

    #[inline]
    fn home(&self, hash: u32) -> usize {
        ((u64::from(hash) * u64::from(self.homes)) >> 32) as usize
    }

    /// Where the edges with this hash begin, or would.
    #[inline]
    fn lower_bound(&self, hash: u32) -> usize {
        let home = self.home(hash);
        let before = self.slots[home..].iter().take_while(|it| it.hash < hash);
        home + before.count()
    }

    /// False if the shard is too full.
    fn try_insert(&mut self, edge: Edge) -> bool {
        if (self.len as usize + 1) * 100 > self.homes as usize * LOAD_PERCENT_MAX {
            return false;
        }
        let at = self.lower_bound(edge.hash);
        let Some(displaced) = self.slots[at..].iter().position(|it| *it == VACANT) else {
            return false;
        };
        self.slots.copy_within(at..at + displaced, at + 1);
        self.slots[at] = edge;
        self.len += 1;
        true
    }

    fn remove(&mut self, edge: Edge) {
        let mut at = self.home(edge.hash);
        while self.slots[at] != edge {
            at += 1;
        }
        while let Some(&next) = self.slots.get(at + 1)
            && next != VACANT
            && self.home(next.hash) <= at
        {
            self.slots[at] = next;
            at += 1;
        }
        self.slots[at] = VACANT;
        self.len -= 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(count: u32, hash_of: impl Fn(u32) -> u32) {
        let edge = |child| Edge {
            hash: hash_of(child),
            child,
        };
        let mut edges = Edges::new();
        let assert_has = |edges: &Edges, has: &dyn Fn(u32) -> bool| {
            for child in 1..=count {
                let found = edges.children(hash_of(child)).filter(|it| *it == child);
                assert_eq!(found.count(), usize::from(has(child)), "{child}");
            }
        };
        (1..=count).for_each(|child| edges.insert(edge(child)));
        assert_has(&edges, &|_| true);
        let (kept, removed): (Vec<_>, Vec<_>) = (1..=count).partition(|child| child % 7 == 0);
        removed.iter().for_each(|child| edges.remove(edge(*child)));
        assert_has(&edges, &|child| child % 7 == 0);
        kept.iter().for_each(|child| edges.remove(edge(*child)));
        assert_has(&edges, &|_| false);
        assert!(edges.slots <= 128, "{}", edges.slots);
    }

    #[test]
    fn edges_are_found_while_shards_split_and_merge() {
        let hasher = ahash::RandomState::with_seeds(1, 2, 3, 4);
        check(20_000, |child| hasher.hash_one(child) as u32);
    }

    #[test]
    fn equal_and_extreme_hashes_are_kept_apart() {
        check(700, |child| {
            [0, 1, u32::MAX - 1, u32::MAX][child as usize % 4]
        });
    }
}
