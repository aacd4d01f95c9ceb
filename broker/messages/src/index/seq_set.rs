//! An ordered set of sequences. Evenly spaced members take no memory, others four bytes each.

use std::collections::VecDeque;
use std::ops::Range;

use smallvec::SmallVec;
use subject::work;

/// Most members that are kept as a plain list.
const SMALL_MAX: usize = 16;
/// Most members of a chunk that lists them.
const LIST_MAX: u64 = 1024;
/// A run that ends with fewer members becomes a list.
const RUN_MIN: u64 = 32;

#[derive(Debug)]
pub(crate) enum SeqSet {
    Small(SmallVec<[u64; 2]>),
    Large(Box<Chunks>),
}

/// Ascending, and none is empty.
#[derive(Debug, Default)]
pub(crate) struct Chunks {
    chunks: VecDeque<Chunk>,
    len: u64,
}

/// Members as 32-bit offsets from `base`.
#[derive(Debug)]
struct Chunk {
    base: u64,
    offsets: Offsets,
}

#[derive(Debug)]
enum Offsets {
    Run { step: u64, count: u64 },
    List(VecDeque<u32>),
}

impl Default for SeqSet {
    fn default() -> Self {
        SeqSet::Small(SmallVec::new())
    }
}

impl SeqSet {
    pub(crate) fn len(&self) -> u64 {
        match self {
            SeqSet::Small(list) => list.len() as u64,
            SeqSet::Large(large) => large.len,
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// What its chunks take. Visits all of them.
    pub(super) fn memory_bytes(&self) -> u64 {
        let SeqSet::Large(large) = self else { return 0 };
        let listed = large.chunks.iter().map(|chunk| match &chunk.offsets {
            Offsets::Run { .. } => 0,
            Offsets::List(offsets) => offsets.capacity() * size_of::<u32>(),
        });
        (large.chunks.capacity() * size_of::<Chunk>() + listed.sum::<usize>()) as u64
    }

    pub(crate) fn first(&self) -> Option<u64> {
        match self {
            SeqSet::Small(list) => list.first().copied(),
            SeqSet::Large(large) => large.chunks.front().map(|chunk| chunk.get(0)),
        }
    }

    pub(crate) fn last(&self) -> Option<u64> {
        match self {
            SeqSet::Small(list) => list.last().copied(),
            SeqSet::Large(large) => large.chunks.back().map(Chunk::last),
        }
    }

    /// The first member at or after `seq`.
    pub(crate) fn next(&self, seq: u64) -> Option<u64> {
        match self {
            SeqSet::Small(list) => list.iter().copied().find(|member| *member >= seq),
            SeqSet::Large(large) => {
                let chunk = large.chunks.get(large.find(seq))?;
                Some(chunk.get(chunk.rank(seq)))
            }
        }
    }

    /// The last member at or before `seq`.
    pub(crate) fn prev(&self, seq: u64) -> Option<u64> {
        match self {
            SeqSet::Small(list) => list.iter().copied().rfind(|member| *member <= seq),
            SeqSet::Large(large) => {
                let after = large.chunks.partition_point(|chunk| chunk.get(0) <= seq);
                let chunk = &large.chunks[after.checked_sub(1)?];
                Some(match chunk.last() {
                    last if last <= seq => last,
                    _ => chunk.get(chunk.rank(seq + 1) - 1),
                })
            }
        }
    }

    /// How many members are at or after `seq`.
    pub(crate) fn count_from(&self, seq: u64) -> u64 {
        let large = match self {
            SeqSet::Small(list) => {
                return list.iter().filter(|member| **member >= seq).count() as u64;
            }
            SeqSet::Large(large) => large,
        };
        let (chunks, at) = (&large.chunks, large.find(seq));
        let Some(chunk) = chunks.get(at) else {
            return 0;
        };
        work::add(at.min(chunks.len() - at));
        let from_chunk = match at < chunks.len() / 2 {
            true => large.len - chunks.range(..at).map(Chunk::len).sum::<u64>(),
            false => chunks.range(at..).map(Chunk::len).sum(),
        };
        from_chunk - chunk.rank(seq)
    }

    /// Adds a sequence above all members.
    #[inline]
    pub(crate) fn push(&mut self, seq: u64) {
        match self {
            SeqSet::Small(list) if list.len() < SMALL_MAX => list.push(seq),
            _ => self.large().push(seq),
        }
    }

    /// Adds consecutive sequences above all members, fewer than 2^32.
    #[inline]
    pub(crate) fn push_run(&mut self, seqs: Range<u64>) {
        let count = seqs.end - seqs.start;
        if count < RUN_MIN {
            return seqs.for_each(|seq| self.push(seq));
        }
        let large = self.large();
        large.len += count;
        large.chunks.push_back(Chunk::run(seqs.start, 1, count));
    }

    /// Adds a sequence that is no member, anywhere.
    pub(crate) fn insert(&mut self, seq: u64) {
        if self.last() < Some(seq) {
            return self.push(seq);
        }
        let large = self.large();
        let mut at = large.find(seq);
        let rank = large.chunks[at].rank(seq);
        if rank > 0 {
            large.split(at, rank);
            at += 1;
        }
        large.chunks.insert(at, Chunk::run(seq, 1, 1));
        large.len += 1;
    }

    /// Removes a member.
    pub(crate) fn remove(&mut self, seq: u64) {
        match self {
            SeqSet::Small(list) => list.retain(|member| *member != seq),
            SeqSet::Large(large) if large.len == 1 => *self = SeqSet::default(),
            SeqSet::Large(large) => large.remove(seq),
        }
    }

    #[inline]
    fn large(&mut self) -> &mut Chunks {
        if let SeqSet::Small(list) = self {
            let mut large = Chunks {
                chunks: VecDeque::with_capacity(1),
                len: 0,
            };
            list.iter().for_each(|seq| large.push(*seq));
            *self = SeqSet::Large(Box::new(large));
        }
        match self {
            SeqSet::Large(large) => large,
            SeqSet::Small(_) => unreachable!("converted above"),
        }
    }
}

impl Chunks {
    /// The first chunk with a member at or after `seq`.
    fn find(&self, seq: u64) -> usize {
        match self.chunks.front() {
            Some(first) if seq <= first.last() => 0,
            _ => self.chunks.partition_point(|chunk| chunk.last() < seq),
        }
    }

    #[inline]
    fn push(&mut self, seq: u64) {
        self.len += 1;
        if !self
            .chunks
            .back_mut()
            .is_some_and(|last| last.try_push(seq))
        {
            self.chunks.push_back(Chunk::run(seq, 1, 1));
        }
    }

    fn remove(&mut self, seq: u64) {
        let mut at = self.find(seq);
        let chunk = &mut self.chunks[at];
        let (mut rank, len) = (chunk.rank(seq), chunk.len());
        debug_assert_eq!(chunk.get(rank), seq);
        self.len -= 1;
        match &mut chunk.offsets {
            _ if len == 1 => return drop(self.chunks.remove(at)),
            Offsets::Run { step, count } if rank == 0 || rank == len - 1 => {
                chunk.base += if rank == 0 { *step } else { 0 };
                return *count -= 1;
            }
            // Only the part around the hole becomes a list.
            Offsets::Run { .. } => {
                let start = rank - rank % LIST_MAX;
                if start + LIST_MAX < len {
                    self.split(at, start + LIST_MAX);
                }
                if start > 0 {
                    self.split(at, start);
                    (at, rank) = (at + 1, rank - start);
                }
            }
            Offsets::List(_) => {}
        }
        let list = self.chunks[at].list();
        list.remove(rank as usize);
        if list.len() < list.capacity() / 4 {
            list.shrink_to(2 * list.len());
        }
    }

    /// Splits a chunk before the member of this rank, which is not its first.
    fn split(&mut self, at: usize, rank: u64) {
        let chunk = &mut self.chunks[at];
        let first = chunk.get(rank);
        let rest = match &mut chunk.offsets {
            Offsets::Run { step, count } => {
                Chunk::run(first, *step, std::mem::replace(count, rank) - rank)
            }
            Offsets::List(list) => Chunk {
                base: chunk.base,
                offsets: Offsets::List(list.split_off(rank as usize)),
            },
        };
        self.chunks.insert(at + 1, rest);
    }
}

impl Chunk {
    fn run(base: u64, step: u64, count: u64) -> Chunk {
        Chunk {
            base,
            offsets: Offsets::Run { step, count },
        }
    }

    fn len(&self) -> u64 {
        match &self.offsets {
            Offsets::Run { count, .. } => *count,
            Offsets::List(list) => list.len() as u64,
        }
    }

    fn get(&self, rank: u64) -> u64 {
        match &self.offsets {
            Offsets::Run { step, .. } => self.base + step * rank,
            Offsets::List(list) => self.base + u64::from(list[rank as usize]),
        }
    }

    fn last(&self) -> u64 {
        self.get(self.len() - 1)
    }

    /// How many members are below `seq`, which is not above the last.
    fn rank(&self, seq: u64) -> u64 {
        let offset = seq.saturating_sub(self.base);
        match &self.offsets {
            Offsets::Run { step: 1, .. } => offset,
            Offsets::Run { step, .. } => offset.div_ceil(*step),
            Offsets::List(list) => {
                list.partition_point(|member| u64::from(*member) < offset) as u64
            }
        }
    }

    #[inline]
    fn try_push(&mut self, seq: u64) -> bool {
        // A list keeps its base when its members leave, but some member is always at or above it.
        let Ok(offset) = u32::try_from(seq - self.base) else {
            return false;
        };
        match &mut self.offsets {
            Offsets::Run { step, count } if *step * *count == u64::from(offset) => *count += 1,
            Offsets::Run {
                step,
                count: count @ 1,
            } => (*step, *count) = (offset.into(), 2),
            Offsets::Run {
                count: RUN_MIN.., ..
            } => return false,
            Offsets::List(list) if list.len() as u64 >= LIST_MAX => return false,
            _ => self.list().push_back(offset),
        }
        true
    }

    fn list(&mut self) -> &mut VecDeque<u32> {
        if let Offsets::Run { step, count } = self.offsets {
            self.offsets = Offsets::List((0..count).map(|rank| (rank * step) as u32).collect());
        }
        match &mut self.offsets {
            Offsets::List(list) => list,
            Offsets::Run { .. } => unreachable!("converted above"),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
            #![proptest_config(ProptestConfig::with_cases(64))]
            #[test]
            fn answers_like_a_sorted_list(steps in prop::collection::vec((0..8u8, any::<u32>()), 1..60)) {
                check(&steps);
            }
    }

    fn check(steps: &[(u8, u32)]) {
        let (mut set, mut model) = (SeqSet::default(), Vec::<u64>::new());
        for &(kind, pick) in steps {
            let (pick, last) = (u64::from(pick), model.last().copied().unwrap_or(0));
            let at = pick as usize % model.len().max(1);
            match kind {
                0 => {
                    set.push_run(last + 1..last + 2 + pick % 3000);
                    model.extend(last + 1..last + 2 + pick % 3000);
                }
                1 | 2 => {
                    let step = [1, 3, 1 << 29, 1 << 33][pick as usize % 4];
                    for n in 1..pick / 4 % [12, 1500][usize::from(kind - 1)] {
                        set.push(last + n * step);
                        model.push(last + n * step);
                    }
                }
                _ if model.is_empty() => {}
                3 => set.remove(model.remove(at)),
                4 => model.drain(..=at).for_each(|seq| set.remove(seq)),
                5 => model.drain(at..).for_each(|seq| set.remove(seq)),
                6 => set.remove(model.remove(model.len() - 1)),
                _ => {
                    if let Err(place) = model.binary_search(&(model[at] + 1)) {
                        set.insert(model[at] + 1);
                        model.insert(place, model[at] + 1);
                    }
                }
            }
            assert_eq!(
                (set.len(), set.first(), set.last()),
                (
                    model.len() as u64,
                    model.first().copied(),
                    model.last().copied()
                )
            );
            let near = model
                .iter()
                .skip(at.saturating_sub(2))
                .take(4)
                .chain(model.iter().step_by(97));
            for probe in near
                .flat_map(|seq| [seq - 1, *seq, seq + 1])
                .chain([0, u64::MAX])
            {
                let rank = model.partition_point(|seq| *seq < probe);
                assert_eq!(set.next(probe), model.get(rank).copied());
                assert_eq!(set.count_from(probe), (model.len() - rank) as u64);
                assert_eq!(
                    set.prev(probe),
                    model[..model.partition_point(|seq| *seq <= probe)]
                        .last()
                        .copied()
                );
            }
        }
    }
}
