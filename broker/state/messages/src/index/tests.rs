//! The index against the simplest thing that gives the same answers.

use bytes::Bytes;
use proptest::prelude::*;

use crate::Filters;

use super::{Index, UNKNOWN_SUBJECT};

const SUBJECTS: &[&str] = &[
    "a", "b", "a.1", "a.2", "a.2.x", "b.1", "b.2", "b.3", "c.1.x", "c.2.x", "c.3.y", "d.e.f.g",
    "d.e.f", "d.e.ff.g", "d..e", "a.*", "d.",
];

fn filters_under_test() -> Vec<Filters> {
    let sets: &[&[&str]] = &[
        &[],
        &["a"],
        &["a.*"],
        &["*.*.x"],
        &["a", "b.2"],
        &["b.>"],
        &["nothing"],
        &["nothing.*"],
        &["n.5"],
        &["n.*"],
        &["n.>", "a"],
        &["a.>"],
        &["d.e.>"],
        &["*.>"],
        &["d.*.*.g"],
        &["d.e"],
        &["*.5"],
        &["*.e.>"],
        &["*.2.x"],
        &["*.2", "a.*", "b.*", "n.7", "c.*.y", "d.>"],
    ];
    let to_filters = |set: &&[&str]| Filters::new(set.iter().map(|s| Bytes::from(s.to_string())));
    sets.iter().map(to_filters).collect()
}

#[derive(Default)]
struct Model {
    messages: Vec<(u64, String)>,
}

impl Model {
    fn matching<'a>(&'a self, filters: &'a Filters) -> impl DoubleEndedIterator<Item = u64> + 'a {
        let fits = |(_, subject): &&(u64, String)| filters.matches(subject.as_bytes());
        self.messages.iter().filter(fits).map(|(seq, _)| *seq)
    }

    fn last_per_subject(&self, filters: &Filters, up_to: u64) -> Vec<u64> {
        let is_last = |seq: &u64| {
            let subject = &self
                .messages
                .iter()
                .find(|(s, _)| s == seq)
                .expect("listed")
                .1;
            let later = self
                .messages
                .iter()
                .filter(|(s, name)| s > seq && name == subject);
            !later.clone().any(|(s, _)| *s <= up_to)
        };
        self.matching(filters)
            .filter(|seq| *seq <= up_to)
            .filter(is_last)
            .collect()
    }
}

#[derive(Debug, Clone)]
enum Step {
    Append { gap: u64, subject: String },
    Remove { pick: usize },
    RemoveNewest { pick: usize },
    NewBlock,
    ShrinkBlock { pick: usize },
    Clear,
}

fn step() -> impl Strategy<Value = Step> {
    let gap = prop_oneof![9 => Just(1u64), 1 => 2u64..5];
    let subject = prop_oneof![
        3 => proptest::sample::select(SUBJECTS).prop_map(str::to_string),
        1 => (0..40).prop_map(|n| format!("n.{n}")),
    ];
    prop_oneof![
        20 => (gap, subject).prop_map(|(gap, subject)| Step::Append { gap, subject }),
        10 => any::<usize>().prop_map(|pick| Step::Remove { pick }),
        4 => (0usize..4).prop_map(|pick| Step::RemoveNewest { pick }),
        3 => Just(Step::NewBlock),
        2 => any::<usize>().prop_map(|pick| Step::ShrinkBlock { pick }),
        1 => Just(Step::Clear),
    ]
}

fn apply(index: &mut Index<()>, model: &mut Model, step: Step) {
    match step {
        Step::Append { gap, subject } => {
            let seq = index.last_seq + gap;
            if index.blocks.is_empty() {
                index.open_block(seq, ());
            }
            index.append(seq, subject.as_bytes(), 10);
            model.messages.push((seq, subject));
        }
        Step::Remove { pick } if !model.messages.is_empty() => {
            let at = pick % model.messages.len();
            remove(index, model, at);
        }
        Step::RemoveNewest { pick } if model.messages.len() > pick => {
            let at = model.messages.len() - 1 - pick;
            remove(index, model, at);
        }
        Step::NewBlock => index.open_block(index.last_seq + 1, ()),
        Step::ShrinkBlock { pick } if !index.blocks.is_empty() => {
            let at = pick % index.blocks.len();
            index.blocks[at].drop_dead();
        }
        Step::Clear if model.messages.len() > 40 => {
            index.take_all();
            model.messages.clear();
        }
        _ => {}
    }
}

fn remove(index: &mut Index<()>, model: &mut Model, at: usize) {
    let (seq, _) = model.messages.remove(at);
    let found = remove_seq(index, seq);
    index.take_if_empty(found.at.block);
    assert!(index.locate(seq).unwrap().is_none());
}

fn remove_seq(index: &mut Index<()>, seq: u64) -> super::Located {
    let found = index.locate(seq).unwrap().expect("it is there");
    index.remove(found, index.subject_id(found).unwrap());
    found
}

fn compare(index: &Index<()>, model: &Model, filters: &Filters, probe: u64) {
    let from: Vec<u64> = model
        .matching(filters)
        .filter(|seq| *seq >= probe)
        .collect();
    assert_eq!(
        index.next_matching(filters, probe).unwrap(),
        from.first().copied(),
        "next {filters:?}"
    );
    assert_eq!(
        index.count_matching(filters, probe).unwrap(),
        from.len() as u64,
        "count {filters:?}"
    );
    let last = model.matching(filters).rfind(|seq| *seq <= probe);
    assert_eq!(
        index.last_matching(filters, probe).unwrap(),
        last,
        "last {filters:?}"
    );
    let per_subject = model.last_per_subject(filters, probe);
    assert_eq!(
        index.last_per_subject(filters, probe).unwrap(),
        per_subject,
        "per subject {filters:?}"
    );
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    /// The filters are kept over the whole history, so that what they remember is tested too.
    #[test]
    fn answers_like_a_plain_list(
        steps in prop::collection::vec((step(), any::<u64>()), 1..120),
        indexes_tokens_from in 0..120usize,
    ) {
        let (mut index, mut model) = (Index::new(), Model::default());
        let filters = filters_under_test();
        for (number, (step, probe)) in steps.into_iter().enumerate() {
            if number >= indexes_tokens_from {
                index.subjects.index_tokens(b"*.x.x.x");
            }
            apply(&mut index, &mut model, step);
            let probe = probe % (index.last_seq + 3);
            filters.iter().for_each(|filters| compare(&index, &model, filters, probe));
            prop_assert_eq!(index.live.len(), model.messages.len() as u64);
        }
        for filters in &filters {
            (0..index.last_seq + 2).for_each(|probe| compare(&index, &model, filters, probe));
        }
    }
}

/// Rare subjects among many others.
#[test]
fn finds_rare_subjects_far_away() {
    let mut index: Index<()> = Index::new();
    let rare = Filters::one("rare");
    let both = Filters::new(["rare", "other"].map(Bytes::from));
    for seq in 1..=50_000u64 {
        if seq % 10_000 == 1 {
            index.open_block(seq, ());
        }
        let subject = if seq % 7_000 == 0 { "rare" } else { "common" };
        index.append(seq, subject.as_bytes(), 100);
    }
    for filters in [&rare, &both] {
        assert_eq!(index.next_matching(filters, 0).unwrap(), Some(7_000));
        assert_eq!(index.next_matching(filters, 7_001).unwrap(), Some(14_000));
        assert_eq!(index.next_matching(filters, 20_000).unwrap(), Some(21_000));
        assert_eq!(index.next_matching(filters, 49_001).unwrap(), None);
        assert_eq!(index.count_matching(filters, 14_001).unwrap(), 5);
        assert_eq!(index.last_matching(filters, 20_999).unwrap(), Some(14_000));
    }
    remove_seq(&mut index, 14_000);
    remove_seq(&mut index, 49_000);
    assert_eq!(index.next_matching(&rare, 7_001).unwrap(), Some(21_000));
    assert_eq!(index.last_matching(&rare, u64::MAX).unwrap(), Some(42_000));
}

/// A message put back in the middle is found from everywhere, also from dead entries before it.
#[test]
fn identified_messages_join_their_subject() {
    let mut index: Index<()> = Index::new();
    index.open_block(1, ());
    for seq in 1..=9 {
        match seq {
            5 => index.append_unknown(seq, 10),
            _ => index.append(seq, b"s", 10),
        }
    }
    remove_seq(&mut index, 4);
    let filters = Filters::one("s");
    assert_eq!(index.next_matching(&filters, 4).unwrap(), Some(6));
    let found = index.locate(5).unwrap().expect("it is there");
    assert!(found.is_unknown());
    index.identify(found, b"s");
    let found: Vec<u64> = (1..=9)
        .filter_map(|from| index.next_matching(&filters, from).unwrap())
        .collect();
    assert_eq!(found, [1, 2, 3, 5, 5, 6, 7, 8, 9]);
    assert_eq!(index.count_matching(&filters, 0).unwrap(), 8);
}

#[test]
fn queries_cost_what_they_match() {
    let costs = |tenants: u64| {
        let mut index: Index<()> = Index::new();
        index.open_block(1, ());
        for n in 0..tenants * 200 {
            index.append(
                n + 1,
                format!("t.{}.{}.x", n % tenants, n / tenants % 50).as_bytes(),
                10,
            );
        }
        let (all, one) = (Filters::one("t.>"), Filters::one("t.7.*.x"));
        let several = Filters::new((0..20).map(|n| Bytes::from(format!("t.3.{n}.*"))));
        let read = |filters: &Filters| {
            std::iter::successors(index.next_matching(filters, 0).unwrap(), |seq| {
                index.next_matching(filters, seq + 1).unwrap()
            })
            .count()
        };
        [
            subject::work::measure(|| assert_eq!(read(&one), 200)),
            subject::work::measure(|| assert_eq!(read(&several), 80)),
            subject::work::measure(|| {
                assert_eq!(index.count_matching(&one, tenants * 100).unwrap(), 100)
            }),
            subject::work::measure(|| {
                assert_eq!(index.count_matching(&all, 11).unwrap(), tenants * 200 - 10)
            }),
            subject::work::measure(|| {
                assert_eq!(
                    index.last_matching(&one, u64::MAX).unwrap(),
                    Some(tenants * 199 + 8)
                )
            }),
            subject::work::measure(|| {
                assert_eq!(
                    index.last_matching(&all, u64::MAX).unwrap(),
                    Some(tenants * 200)
                )
            }),
            subject::work::measure(|| {
                assert_eq!(
                    index.last_per_subject(&several, u64::MAX).unwrap().len(),
                    20
                )
            }),
        ]
    };
    let (small, large) = (costs(100), costs(1000));
    assert!(
        small
            .iter()
            .zip(large)
            .all(|(small, large)| large * 2 <= small * 3),
        "{small:?} grew to {large:?}"
    );
}

#[test]
fn a_literal_behind_a_star_costs_what_it_matches_once_it_was_searched() {
    let costs = |orders: u64| {
        let mut index: Index<()> = Index::new();
        index.open_block(1, ());
        let add_orders = |index: &mut Index<()>| {
            for n in 0..orders {
                let seq = index.last_seq + 1;
                let event = if n == 50 { "lost" } else { "paid" };
                index.append(seq, format!("o.{seq}.{event}").as_bytes(), 10);
            }
        };
        add_orders(&mut index);
        assert_eq!(
            index.count_matching(&Filters::one("o.*.other"), 0).unwrap(),
            0
        );
        add_orders(&mut index);
        add_orders(&mut index);
        remove_seq(&mut index, 2 * orders + 51);
        let (lost, paid) = (Filters::one("o.*.lost"), Filters::one("o.*.paid"));
        let last =
            |filters, seq| assert_eq!(index.last_matching(filters, u64::MAX).unwrap(), Some(seq));
        [
            subject::work::measure(|| assert_eq!(index.count_matching(&lost, 0).unwrap(), 2)),
            subject::work::measure(|| last(&lost, orders + 51)),
            subject::work::measure(|| {
                assert_eq!(index.next_matching(&lost, 52).unwrap(), Some(orders + 51))
            }),
            // The trie stays the way to recent messages of a common token.
            subject::work::measure(|| last(&paid, 3 * orders)),
            subject::work::measure(|| {
                assert_eq!(index.count_matching(&paid, 3 * orders - 9).unwrap(), 10)
            }),
        ]
    };
    assert_eq!(costs(1000), costs(10_000));
}

#[test]
fn searches_index_only_what_fits_into_spare_memory_and_give_it_back() {
    use std::sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    };
    for limit in [0, 10_000, 60_000, 110_000, 1_000_000] {
        let mut index: Index<()> = Index::new();
        index.open_block(1, ());
        for seq in 1..=1000 {
            index.append(seq, format!("{seq}.{seq}.{seq}.{seq}.{seq}").as_bytes(), 10);
        }
        let spare = Arc::new(AtomicU64::new(limit));
        let left = spare.clone();
        let take: super::TakeSpareMemory = Arc::new(move |bytes| {
            let take = |left: u64| (bytes < left).then(|| left - bytes);
            left.try_update(Relaxed, Relaxed, take).is_ok()
        });
        index.subjects.by_token.limit(&take);
        let before = index.memory_bytes();
        let search = |index: &Index<()>| {
            for filter in ["*.7.7.7.7", "*.7.>", "*.*.*.*.7"].repeat(3) {
                assert_eq!(index.count_matching(&Filters::one(filter), 0).unwrap(), 1);
            }
            index.memory_bytes() - before
        };
        assert!(search(&index) <= limit);
        assert_eq!(index.subjects.by_token.release(), limit < 60_000);
        spare.store(0, Relaxed);
        assert!(index.subjects.by_token.release());
        assert_eq!(search(&index), 0);
    }
}

#[test]
fn a_hint_never_changes_the_id_of_a_subject() {
    let mut index: Index<()> = Index::new();
    index.open_block(1, ());
    for (seq, subject) in (1..).zip(SUBJECTS) {
        index.append(seq, subject.as_bytes(), 10);
    }
    for subject in SUBJECTS.iter().map(|subject| subject.as_bytes()) {
        let id = index.subjects.intern(subject);
        for hint in (0..40).chain([UNKNOWN_SUBJECT, u32::MAX]) {
            assert_eq!(index.subjects.intern_after(hint, subject), id);
        }
    }
}

/// A slot holds only part of the range of sequences.
#[test]
fn keys_keep_their_messages_at_any_sequence() {
    for first in [1, super::slots::INLINE_SEQ_MAX - 2, u64::MAX - 10] {
        let mut index: Index<()> = Index::new();
        index.open_block(first, ());
        for (seq, subject) in (first..).zip(["k.a", "k.b", "k.c", "k.d", "k.a", "k.b"]) {
            index.append(seq, subject.as_bytes(), 10);
        }
        remove_seq(&mut index, first);
        remove_seq(&mut index, first + 5);
        let lasts = index.last_per_subject(&Filters::one("k.*"), u64::MAX);
        assert_eq!(lasts.unwrap(), Vec::from_iter(first + 1..first + 5));
    }
}
