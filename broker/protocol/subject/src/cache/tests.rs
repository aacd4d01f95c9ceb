use std::convert::Infallible;

use budget::{Pool, Purpose};

use super::*;
use crate::Sublist;

struct Rig {
    list: Sublist<Arc<u32>>,
    changes: Changes,
    cache: MatchCache<Arc<u32>>,
}

impl Rig {
    fn new(slots_max: u16) -> Rig {
        let mut cache = MatchCache::new(
            slots_max,
            Pool::unlimited().share("A").holding(Purpose::Caches),
        );
        // The seeds decide which subjects evict each other.
        cache.hasher = RandomState::with_seeds(1, 2, 3, 4);
        Rig {
            list: Sublist::new(),
            changes: Changes::default(),
            cache,
        }
    }

    fn subscribe(&mut self, filter: &str, value: u32) -> Arc<u32> {
        let value = Arc::new(value);
        self.list.insert(filter.as_bytes(), None, value.clone());
        self.changes.record(filter.as_bytes());
        value
    }

    fn unsubscribe(&mut self, filter: &str, value: u32) {
        assert!(self.list.remove(filter.as_bytes(), None, &Arc::new(value)));
        self.changes.record(filter.as_bytes());
    }

    fn lookup(&mut self, subject: &str) -> Vec<u32> {
        let search = || Ok::<_, Infallible>(self.list.matches(subject.as_bytes()));
        let Ok(matches) = self.cache.lookup(&self.changes, subject.as_bytes(), search);
        matches.plain().map(|value| **value).collect()
    }

    /// The hits among 100 subjects.
    fn hits(&mut self) -> u64 {
        let before = self.cache.tally.hits();
        (0..100).for_each(|number| drop(self.lookup(&format!("s{number}.a"))));
        self.cache.tally.hits() - before
    }
}

#[test]
fn answers_follow_the_list() {
    let mut rig = Rig::new(16);
    rig.subscribe("a.*", 1);
    assert_eq!(rig.lookup("a.b"), [1]);
    rig.subscribe("a.b", 2);
    assert_eq!(rig.lookup("a.b"), [2, 1]);
    rig.unsubscribe("a.*", 1);
    assert_eq!(rig.lookup("a.b"), [2]);
}

#[test]
fn stays_bounded_and_right_with_more_subjects_than_slots() {
    for slots in [0, 64] {
        let mut rig = Rig::new(slots);
        for subject in 0..1000 {
            rig.subscribe(&format!("s.{subject}"), subject);
        }
        for subject in (0..1000).cycle().take(3000) {
            assert_eq!(rig.lookup(&format!("s.{subject}")), [subject]);
        }
        assert_eq!(rig.cache.slots.len(), usize::from(slots));
    }
}

#[test]
fn keeps_what_fits_through_unrelated_changes() {
    let mut rig = Rig::new(1024);
    rig.subscribe(">", 0);
    (0..100).for_each(|_| _ = rig.hits());
    assert!(rig.hits() > 90);
    for inbox in 0..1000 {
        rig.subscribe(&format!("_INBOX.{inbox}.*"), inbox);
    }
    assert!(rig.hits() > 80);
    rig.subscribe("*.a", 1);
    assert_eq!(rig.hits(), 0);
}

#[test]
fn a_long_list_is_neither_copied_nor_kept_alive() {
    let mut rig = Rig::new(1024);
    let first = rig.subscribe("*.a", 0);
    (1..100).for_each(|value| drop(rig.subscribe("*.a", value)));
    assert!((0..5).map(|_| rig.hits()).sum::<u64>() > 0);
    assert_eq!(Arc::strong_count(&first), 2);
    rig.unsubscribe("*.a", 0);
    assert_eq!(Arc::strong_count(&first), 1);
    assert_eq!([(); 2].map(|()| rig.lookup("s1.a").len()), [99; 2]);
}

#[test]
fn stops_growing_at_its_budget() {
    let (mut rig, budget) = (Rig::new(1024), Pool::new(12 * (16 << 10)));
    rig.cache.memory = budget.share("A").holding(Purpose::Caches);
    rig.subscribe(">", 1);
    for number in 0..2000 {
        assert_eq!(rig.lookup(&format!("{number:01000}")), [1]);
    }
    let held: usize = rig.cache.slots.iter().map(|it| it.subject.len()).sum();
    assert!(held > 0 && (held as u64..16 << 10).contains(&budget.used()));
    drop(rig);
    assert_eq!(budget.used(), 0);
}

#[test]
fn reports_its_contents_and_hits() {
    let mut rig = Rig::new(8);
    let tally = rig.cache.tally().clone();
    let cached = |answers, receivers| Cached {
        answers,
        receivers,
        receivers_max: 3,
    };
    rig.subscribe("a", 1);
    rig.subscribe("*", 2);
    rig.list.insert(b"*", Some(b"q"), Arc::new(3));
    for subject in ["a", "b", "a"] {
        rig.lookup(subject);
    }
    assert_eq!((tally.hits(), tally.misses()), (1, 2));
    assert_eq!(tally.cached(), cached(2, 5));
    rig.unsubscribe("a", 1);
    rig.lookup("a");
    assert_eq!(tally.cached(), cached(2, 4));
    (0..100).for_each(|subject| drop(rig.lookup(&subject.to_string())));
    assert_eq!(tally.cached(), cached(8, 16));
}
