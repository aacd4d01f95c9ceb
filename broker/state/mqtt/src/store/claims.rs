//! Which messages must be kept. A *claim* keeps all that match a filter from a position on, and a *pin* keeps one record.
//!
//! Filters are known only by their hashes, which takes little memory; a collision merely keeps a message for longer. A subject
//! is looked up once for each *shape* of filter, that is, for each arrangement of wildcards.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};
use std::hash::{BuildHasher, Hash, Hasher};
use std::ops::Range;

use ahash::{AHashMap, RandomState};

use super::interest::Interest;
use super::record::{Position, seq_of};

/// A longer filter claims all that begins like its first tokens.
const MAX_TOKENS: usize = u64::BITS as usize;
/// The memory of a claim, a pin or a shape.
const ENTRY_BYTES: usize = 40;
/// Looking a subject up for this many shapes counts as one step of a round.
const SHAPES_PER_STEP: usize = 4;

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Claim {
    /// The subject of a [`Filter`](crate::session::Filter).
    pub filter: Box<[u8]>,
    pub from: Position,
    /// No connection is taking these messages.
    pub is_backlog: bool,
    /// It needs the messages that routing brings. A peer gets only those of the store's own devices.
    pub is_routed: bool,
}

impl Claim {
    fn has_interest_of(&self, other: &Claim) -> bool {
        self.is_routed == other.is_routed && self.filter == other.filter
    }
}

/// The claims that differ from the one at the same index of `others`, each with that one.
fn changed<'a>(
    claims: &'a [Claim],
    others: &'a [Claim],
) -> impl Iterator<Item = (&'a Claim, Option<&'a Claim>)> {
    let indexed = claims.iter().enumerate();
    let pairs = indexed.map(|(index, claim)| (claim, others.get(index)));
    pairs.filter(|(claim, other)| Some(*claim) != *other)
}

/// Records that may have lost their last claim or pin.
pub(super) struct Release {
    /// Empty for every subject.
    pub filters: Vec<Box<[u8]>>,
    pub seqs: Range<u64>,
}

/// The releases that are still to be examined, oldest first.
#[derive(Default)]
pub(super) struct Releases {
    queue: VecDeque<Release>,
    filters: usize,
}

impl Releases {
    /// The number of releases and of their filters.
    pub fn size(&self) -> usize {
        self.queue.len() + self.filters
    }

    pub fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    pub fn push(&mut self, release: Release) {
        self.filters += release.filters.len();
        self.queue.push_back(release);
    }

    pub fn pop(&mut self) -> Option<Release> {
        let release = self.queue.pop_front()?;
        self.filters -= release.filters.len();
        Some(release)
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Shape {
    /// The tokens before a `>`, or all.
    tokens: usize,
    /// A bit for each `*`.
    stars: u64,
    has_rest: bool,
}

impl Shape {
    fn of(filter: &[u8]) -> Shape {
        let mut shape = Shape {
            tokens: 0,
            stars: 0,
            has_rest: false,
        };
        for token in subject::tokens(filter) {
            if token == b">" || shape.tokens == MAX_TOKENS {
                shape.has_rest = true;
                break;
            }
            shape.stars |= u64::from(token == b"*") << shape.tokens;
            shape.tokens += 1;
        }
        shape
    }

    /// Whether a filter of this shape can match a subject with so many tokens.
    fn fits(&self, subject: &[u8], tokens: usize) -> bool {
        let is_hidden = subject.starts_with(b"$") && (self.tokens == 0 || self.stars & 1 == 1);
        !is_hidden && (tokens == self.tokens || self.has_rest && tokens > self.tokens)
    }
}

pub(super) struct Claims {
    hasher: RandomState,
    /// How many claims there are for each hash and position: first those that are no backlog, then the others.
    claims: [BTreeMap<(u64, Position), u64>; 2],
    /// For each hash with several backlogs, how many it has beyond the first.
    further_backlogs: AHashMap<u64, u64>,
    /// With the number of their distinct filters.
    shapes: BTreeMap<Shape, u64>,
    pins: BTreeMap<u64, u64>,
    pub interest: Interest,
    pub releases: Releases,
}

/// Returns whether that was the last.
fn decrement<K: Ord>(counts: &mut BTreeMap<K, u64>, key: K) -> bool {
    let Entry::Occupied(mut count) = counts.entry(key) else {
        return false;
    };
    *count.get_mut() -= 1;
    *count.get() == 0 && count.remove() == 0
}

impl Claims {
    pub fn new(seed: u64, interest: Interest) -> Claims {
        Claims {
            hasher: RandomState::with_seeds(seed, 1, 2, 3),
            claims: Default::default(),
            further_backlogs: AHashMap::new(),
            shapes: BTreeMap::new(),
            pins: BTreeMap::new(),
            interest,
            releases: Releases::default(),
        }
    }

    pub fn memory_bytes(&self) -> usize {
        let claims = self.claims[0].len() + self.claims[1].len() + self.further_backlogs.len();
        ENTRY_BYTES * (claims + self.shapes.len() + self.pins.len() + self.releases.size())
    }

    /// The work of looking up one subject.
    #[inline]
    pub fn lookup_steps(&self) -> usize {
        self.shapes.len() / SHAPES_PER_STEP
    }

    /// The same for a filter of this shape and for the subjects that it matches.
    fn hash(&self, shape: Shape, subject: &[u8]) -> u64 {
        let mut hasher = self.hasher.build_hasher();
        shape.hash(&mut hasher);
        for (index, token) in subject::tokens(subject).take(shape.tokens).enumerate() {
            if shape.stars >> index & 1 == 0 {
                token.hash(&mut hasher);
            }
        }
        hasher.finish()
    }

    /// The hashes of all filters that could match.
    fn hashes(&self, subject: &[u8]) -> impl Iterator<Item = u64> {
        let tokens = subject::tokens(subject).count();
        subject::work::add(self.shapes.len());
        let shapes = self
            .shapes
            .keys()
            .filter(move |it| it.fits(subject, tokens));
        shapes.map(move |shape| self.hash(*shape, subject))
    }

    fn lowest_of(&self, is_backlog: bool, hash: u64) -> Option<Position> {
        let ((found, position), _) = self.claims[usize::from(is_backlog)]
            .range((hash, 0)..)
            .next()?;
        (*found == hash).then_some(*position)
    }

    fn lowest(&self, hash: u64) -> Option<Position> {
        let both = [false, true].map(|is_backlog| self.lowest_of(is_backlog, hash));
        both.into_iter().flatten().min()
    }

    pub fn add(&mut self, claim: &Claim) {
        self.add_interest(claim);
        self.insert(claim);
    }

    /// Replaces the claims of one session. Filters that release the same records share a release, so that a record is examined
    /// once however many of them match it.
    pub fn replace(&mut self, old: &[Claim], new: &[Claim]) {
        // Add first, so that only what the new claims lack is released.
        for (claim, before) in changed(new, old) {
            if !before.is_some_and(|it| it.has_interest_of(claim)) {
                self.add_interest(claim);
            }
            self.insert(claim);
        }
        let mut released: BTreeMap<(u64, u64), Vec<Box<[u8]>>> = BTreeMap::new();
        for (claim, after) in changed(old, new) {
            let shape = Shape::of(&claim.filter);
            if claim.is_routed && !after.is_some_and(|it| it.has_interest_of(claim)) {
                self.interest.remove(&summarized(shape, &claim.filter));
            }
            let seqs = self.remove(shape, claim);
            if !seqs.is_empty() {
                let filters = released.entry((seqs.start, seqs.end)).or_default();
                filters.push(summarized(shape, &claim.filter));
            }
        }
        for ((start, end), filters) in released {
            let seqs = start..end;
            self.releases.push(Release { filters, seqs });
        }
    }

    fn add_interest(&mut self, claim: &Claim) {
        if claim.is_routed {
            let shape = Shape::of(&claim.filter);
            self.interest.add(&summarized(shape, &claim.filter));
        }
    }

    fn insert(&mut self, claim: &Claim) {
        let shape = Shape::of(&claim.filter);
        let hash = self.hash(shape, &claim.filter);
        let has_backlog = self.lowest_of(true, hash).is_some();
        if !has_backlog && self.lowest_of(false, hash).is_none() {
            *self.shapes.entry(shape).or_default() += 1;
        }
        if has_backlog && claim.is_backlog {
            *self.further_backlogs.entry(hash).or_default() += 1;
        }
        let claims = &mut self.claims[usize::from(claim.is_backlog)];
        *claims.entry((hash, claim.from)).or_default() += 1;
    }

    /// Returns the sequences that its filter no longer claims.
    fn remove(&mut self, shape: Shape, claim: &Claim) -> Range<u64> {
        let hash = self.hash(shape, &claim.filter);
        let claims = &mut self.claims[usize::from(claim.is_backlog)];
        decrement(claims, (hash, claim.from));
        if claim.is_backlog
            && let Some(further) = self.further_backlogs.remove(&hash)
            && further > 1
        {
            self.further_backlogs.insert(hash, further - 1);
        }
        let lowest = self.lowest(hash);
        if lowest.is_none() {
            decrement(&mut self.shapes, shape);
        }
        seq_of(claim.from)..lowest.map_or(u64::MAX, seq_of)
    }

    pub fn pin(&mut self, seq: u64) {
        *self.pins.entry(seq).or_default() += 1;
    }

    pub fn unpin(&mut self, seq: u64) {
        if !decrement(&mut self.pins, seq) {
            return;
        }
        match self.releases.queue.back_mut() {
            Some(Release { filters, seqs }) if filters.is_empty() && seqs.end == seq => {
                seqs.end += 1;
            }
            _ => self.releases.push(Release {
                filters: Vec::new(),
                seqs: seq..seq + 1,
            }),
        }
    }

    pub fn is_pinned(&self, seq: u64) -> bool {
        self.pins.contains_key(&seq)
    }

    /// The first record of this subject that a claim keeps, with all later ones.
    pub fn first_claimed(&self, subject: &[u8]) -> Option<u64> {
        let positions = self.hashes(subject).filter_map(|hash| self.lowest(hash));
        positions.min().map(seq_of)
    }

    /// How many backlogs a message on this subject adds to.
    #[inline]
    pub fn backlogs(&self, subject: &[u8]) -> usize {
        if self.claims[1].is_empty() {
            return 0;
        }
        let claimed = (self.hashes(subject)).filter(|hash| self.lowest_of(true, *hash).is_some());
        let counts = claimed.map(|hash| 1 + self.further_backlogs.get(&hash).unwrap_or(&0));
        counts.sum::<u64>() as usize
    }
}

/// The filter that a claim really has.
fn summarized(shape: Shape, filter: &[u8]) -> Box<[u8]> {
    let rest = shape.has_rest.then_some(b">".as_slice());
    let tokens = subject::tokens(filter).take(shape.tokens).chain(rest);
    Vec::from_iter(tokens).join(&b'.').into()
}
