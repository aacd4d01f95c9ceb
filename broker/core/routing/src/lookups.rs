//! Statistics of subject matching: lookups and cache hits.

use std::sync::Arc;

use subject::{CacheTally, Cached};

/// The minimum number of caches that are added between two sweeps for dropped ones.
const CACHES_MIN: usize = 4;

/// The statistics of one account, or the sum of several.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Lookups {
    /// Subscriptions that were ever added and removed, those of other servers included.
    pub inserts: u64,
    pub removes: u64,
    pub matches: u64,
    /// The part of `matches` that was served from a publisher's cache.
    pub hits: u64,
    pub cached: Cached,
}

impl Lookups {
    #[must_use]
    pub fn and(self, other: Lookups) -> Lookups {
        Lookups {
            inserts: self.inserts + other.inserts,
            removes: self.removes + other.removes,
            matches: self.matches + other.matches,
            hits: self.hits + other.hits,
            cached: together(self.cached, other.cached),
        }
    }
}

fn together(one: Cached, other: Cached) -> Cached {
    Cached {
        answers: one.answers + other.answers,
        receivers: one.receivers + other.receivers,
        receivers_max: one.receivers_max.max(other.receivers_max),
    }
}

/// The counters of the match caches of an account's publishers.
#[derive(Default)]
pub struct Caches {
    /// Includes dropped caches until the next sweep.
    known: Vec<Arc<CacheTally>>,
    past_hits: u64,
    past_misses: u64,
}

impl Caches {
    pub(crate) fn add(&mut self, cache: Arc<CacheTally>) {
        if self.known.len() == self.known.capacity() {
            self.retire();
            self.known.reserve(self.known.len().max(CACHES_MIN));
        }
        self.known.push(cache);
    }

    /// The counters of all caches, and their contents.
    pub(crate) fn lookups(&mut self) -> Lookups {
        self.retire();
        let sum = |count: fn(&CacheTally) -> u64| {
            self.known.iter().map(|cache| count(cache)).sum::<u64>()
        };
        let hits = self.past_hits + sum(CacheTally::hits);
        let misses = self.past_misses + sum(CacheTally::misses);
        let cached = self.known.iter().map(|cache| cache.cached());
        Lookups {
            matches: hits + misses,
            hits,
            cached: cached.fold(Cached::default(), together),
            ..Lookups::default()
        }
    }

    /// Folds the counters of dropped caches into the totals.
    fn retire(&mut self) {
        let (hits, misses) = (&mut self.past_hits, &mut self.past_misses);
        self.known.retain(|cache| {
            let is_gone = Arc::strong_count(cache) == 1;
            if is_gone {
                *hits += cache.hits();
                *misses += cache.misses();
            }
            !is_gone
        });
    }
}
