//! Stores whose older segments have their index on disk, compared with a store in memory.

use std::path::Path;
use std::sync::Arc;

use storage::fs::{FileSystem, OpenMode, SimFs, SimOp, read_file};

use super::{paths, size};
use crate::tests::{PAGED, encrypted, filters, repack};
use crate::{
    Archival, Compression, Erase, Error, FileOptions, FileStore, MemoryStore, MessageStore, Purge,
    ReadCache, without_waiting,
};

/// Tables with several pages of each kind.
const LARGE: FileOptions = FileOptions {
    segment_size_bytes: 256 << 10,
    write_size_bytes: 16 << 10,
    ..PAGED
};
const SMALL: FileOptions = FileOptions {
    segment_size_bytes: 8 << 10,
    ..LARGE
};
const PATTERNS: &[&[&str]] = &[
    &[],
    &["e.7.0"],
    &["e.1.1"],
    &["rare"],
    &["e.31.*"],
    &["e.*.2"],
    &["*.5.>"],
    &["e.>"],
    &["e.1.1", "e.10.1", "e.1.*", "rare", "e.2.>", "none"],
    &["none.>"],
];

/// A file store and a store in memory with the same history.
struct Pair {
    fs: Arc<dyn FileSystem>,
    options: FileOptions,
    store: FileStore,
    model: MemoryStore,
    random: u64,
}

impl Pair {
    fn new(fs: Arc<dyn FileSystem>, options: FileOptions) -> Pair {
        let store = FileStore::open(fs.clone(), "/store", options).unwrap();
        Pair {
            fs,
            options,
            store,
            model: MemoryStore::new(),
            random: 1,
        }
    }

    fn filled(fs: &SimFs, messages: u64) -> Pair {
        let mut pair = Pair::new(Arc::new(fs.clone()), SMALL);
        pair.append(messages, 20, false);
        pair.settle();
        pair
    }

    fn below(&mut self, end: u64) -> u64 {
        self.random = self
            .random
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        (self.random >> 33) % end
    }

    fn append(&mut self, messages: u64, groups: u64, with_gaps: bool) {
        for _ in 0..messages {
            let seq = self.model.last_seq() + 1 + u64::from(with_gaps && self.below(9) == 0);
            let subject = match self.below(1500) {
                0 => "rare".to_owned(),
                _ => format!("e.{}.{}", self.below(groups), self.below(3)),
            };
            let payload = vec![seq as u8; self.below(20) as usize];
            for store in self.both() {
                store
                    .append(seq, seq as i64, subject.as_bytes(), b"", &payload)
                    .unwrap();
            }
        }
    }

    fn both(&mut self) -> [&mut dyn MessageStore; 2] {
        [&mut self.store, &mut self.model]
    }

    /// The first checkpoint pages segments out, and the second records that.
    fn settle(&mut self) {
        (0..2).for_each(|_| self.store.checkpoint(b"").unwrap());
    }

    fn reopen(&mut self) {
        self.store = FileStore::open(self.fs.clone(), "/store", self.options).unwrap();
    }

    fn paged_segments(&self) -> usize {
        self.store.index.blocks.len() - self.store.index.resident().count()
    }

    fn compare(&mut self) {
        let end = self.model.last_seq() + 2;
        let probes = [
            0,
            self.below(end),
            self.below(end),
            self.below(end),
            end - 2,
        ];
        let answers = |store: &dyn MessageStore, patterns: &[&str], seq: u64| {
            let filters = filters(patterns);
            let next = |seq: &u64| store.next_matching(&filters, seq + 1);
            let seqs = Vec::from_iter(std::iter::successors(next(&seq), next).take(600));
            let subject = patterns.first().unwrap_or(&"none").as_bytes();
            let counts = (
                store.count_matching(&filters, seq),
                store.subject_count(subject),
            );
            let ends = (
                store.first_for(subject),
                store.last_for(subject),
                store.last_matching(&filters, seq),
            );
            let found = (
                store.get(seq).unwrap(),
                store.subject_of(seq).map(Vec::from),
                store.seq_at_time(seq as i64).unwrap(),
            );
            (
                seqs,
                counts,
                ends,
                Vec::from_iter(store.last_per_subject(&filters, seq).iter()),
                found,
            )
        };
        for (patterns, seq) in PATTERNS.iter().flat_map(|it| probes.map(|seq| (it, seq))) {
            assert_eq!(
                answers(&self.store, patterns, seq),
                answers(&self.model, patterns, seq),
                "{patterns:?} at {seq}"
            );
        }
        assert_eq!(
            self.store.subjects(&filters(&[])),
            self.model.subjects(&filters(&[]))
        );
        assert!(self.store.deleted().eq(self.model.deleted()));
        self.store.check_index().unwrap();
    }
}

#[test]
fn tables_of_many_pages_give_the_results_of_an_index_in_memory() {
    let fs = SimFs::new(1);
    let mut pair = Pair::new(Arc::new(fs.clone()), LARGE);
    for round in 0..8 {
        pair.append(7000, 200, round % 3 == 1);
        let (last_seq, state) = (pair.model.last_seq(), pair.model.state());
        let scattered = Vec::from_iter((0..round % 2 * 300).map(|_| pair.below(last_seq)));
        let purged = ["e.7.0", "e.*.1", "rare", "e.*.2"][round as usize % 4];
        for store in pair.both() {
            for seq in &scattered {
                store.remove(*seq, Erase::No).unwrap();
            }
            store.compact(state.first_seq + 500).unwrap();
            let purge = Purge {
                filters: filters(&[purged]),
                before_seq: last_seq * (round / 3) / 3,
                keep: 1,
            };
            store.purge(&purge).unwrap();
        }
        if round == 5 {
            repack(&mut pair.store, Compression::S2);
        }
        pair.store.checkpoint(b"").unwrap();
        pair.compare();
        if round % 2 == 1 {
            fs.crash();
            pair.reopen();
            pair.compare();
        }
    }
    assert!(pair.paged_segments() > 5);
}

#[test]
fn a_subject_without_messages_is_not_subtracted_from_the_others() {
    let mut pair = Pair::new(Arc::new(SimFs::new(1)), LARGE);
    pair.append(20_000, 200, false);
    pair.settle();
    let purge = Purge {
        filters: filters(&["rare"]),
        ..Purge::everything()
    };
    pair.both()
        .into_iter()
        .for_each(|store| assert!(store.purge(&purge).unwrap() > 5));
    pair.compare();
}

#[test]
fn a_limit_per_subject_removes_the_oldest_message_of_each() {
    let mut pair = Pair::filled(&SimFs::new(1), 4000);
    for round in 0..6000 {
        pair.append(1, 20, false);
        let subject = pair
            .model
            .subject_of(pair.model.last_seq())
            .unwrap()
            .to_vec();
        let first = pair.model.first_for(&subject).unwrap();
        assert_eq!(pair.store.first_for(&subject), Some(first));
        pair.both()
            .into_iter()
            .for_each(|store| assert!(store.remove(first, Erase::No).unwrap()));
        if round % 300 == 0 {
            pair.store.checkpoint(b"").unwrap();
        }
    }
    pair.settle();
    pair.reopen();
    pair.compare();
}

#[test]
fn memory_and_the_reads_of_a_start_do_not_grow_with_the_messages() {
    let [(few_bytes, few_reads), (many_bytes, many_reads)] = [10_000, 100_000].map(|messages| {
        let fs = SimFs::new(1);
        let mut pair = Pair::new(Arc::new(fs.clone()), LARGE);
        pair.append(messages, 200, false);
        pair.settle();
        let before = fs.counters().reads;
        pair.reopen();
        (pair.store.memory_bytes(), fs.counters().reads - before)
    });
    // Without paging it is 12 bytes for each further message.
    assert!(
        many_bytes < few_bytes + 90_000,
        "{few_bytes} and {many_bytes}"
    );
    assert!(many_reads <= few_reads + 2, "{few_reads} and {many_reads}");
}

#[test]
fn a_few_messages_for_each_subject_stay_in_memory() {
    let options = FileOptions {
        index_bytes: 0,
        segment_size_bytes: 64 << 10,
        ..FileOptions::default()
    };
    let mut pair = Pair::new(Arc::new(SimFs::new(1)), options);
    pair.append(12_000, 1000, false);
    pair.settle();
    assert_eq!(pair.paged_segments(), 0);
    pair.append(24_000, 1000, false);
    pair.settle();
    assert!(pair.paged_segments() > 0);
}

#[test]
fn a_checkpoint_writes_only_the_subjects_that_changed() {
    let fs = SimFs::new(1);
    let mut pair = Pair::filled(&fs, 0);
    pair.append(20_000, 2000, false);
    pair.settle();
    let parts = |fs| Vec::from_iter(paths(fs, ".cat").iter().map(|path| size(fs, path)));
    let [all_bytes] = parts(&fs)[..] else {
        panic!("one part")
    };
    for _ in 0..100 {
        pair.append(200, 2000, false);
        pair.store.checkpoint(b"").unwrap();
        let parts = parts(&fs);
        assert!(
            parts[1..].iter().all(|bytes| *bytes < all_bytes / 10),
            "{parts:?}"
        );
        assert!(parts.iter().sum::<u64>() < 3 * all_bytes, "{parts:?}");
    }
    pair.reopen();
    pair.compare();
}

#[test]
fn a_corrupt_or_missing_table_or_catalog_is_rebuilt() {
    for (end, is_removed) in [
        (".table.idx", false),
        (".table.idx", true),
        (".cat", false),
        (".cat", true),
    ] {
        let fs = SimFs::new(1);
        let mut pair = Pair::filled(&fs, 3000);
        assert!(!paths(&fs, end).is_empty());
        for path in paths(&fs, end) {
            match is_removed {
                true => fs.remove_file(&path).unwrap(),
                false => fs.flip_bit(&path, pair.below(size(&fs, &path)), 3).unwrap(),
            }
        }
        pair.reopen();
        assert!(pair.paged_segments() > 10);
        assert_eq!(pair.store.pending_indexes().is_overdue, end == ".cat");
        pair.compare();
        pair.store.checkpoint(b"").unwrap();
        pair.reopen();
        assert!(!pair.store.pending_indexes().is_overdue);
    }
}

#[test]
fn a_segment_without_any_index_stops_the_store_until_it_is_reopened() {
    let fs = SimFs::new(1);
    let mut pair = Pair::filled(&fs, 3000);
    paths(&fs, ".idx")
        .iter()
        .take(2)
        .for_each(|path| fs.remove_file(path).unwrap());
    pair.reopen();
    assert_eq!(pair.store.subject_of(1), None);
    assert!(matches!(pair.store.check_index(), Err(Error::Index { .. })));
    assert!(matches!(pair.store.get(1), Err(Error::Index { .. })));
    assert!(matches!(
        pair.store.checkpoint(b""),
        Err(Error::Index { .. })
    ));
    pair.reopen();
    pair.compare();
    assert!(pair.store.get(1).unwrap().is_some());
}

#[test]
fn a_search_by_time_reads_three_pages_and_no_record() {
    let fs = SimFs::new(1);
    let mut pair = Pair::new(Arc::new(fs.clone()), LARGE);
    pair.append(60_000, 20, false);
    pair.settle();
    assert!(pair.paged_segments() > 8);
    for path in paths(&fs, ".seg") {
        fs.flip_bit(&path, 20, 0).unwrap();
    }
    for _ in 0..10 {
        pair.reopen();
        let (seq, before) = (1 + pair.below(60_000), fs.counters().reads);
        assert_eq!(pair.store.seq_at_time(seq as i64).unwrap(), seq);
        assert!(fs.counters().reads - before <= 3);
    }
    assert_eq!(pair.store.first_time_ns(), 1);
    assert!(pair.store.damaged().is_empty());
}

#[test]
fn deferred_writes_touch_no_file_and_can_be_read_at_once() {
    for is_encrypted in [false, true] {
        let fs = SimFs::new(1);
        let disk: Arc<dyn FileSystem> = match is_encrypted {
            true => encrypted(&fs, "key", None, 1),
            false => Arc::new(fs.clone()),
        };
        let mut pair = Pair::new(disk, LARGE);
        for round in 0..12 {
            pair.store.defer_writes(true);
            let (before, messages) = (fs.counters(), 1 + pair.below(4000));
            pair.append(messages, 20, false);
            let after = fs.counters();
            assert_eq!((after.writes, after.opens), (before.writes, before.opens));
            for seq in 1..=pair.model.last_seq() {
                assert_eq!(pair.store.get(seq).unwrap(), pair.model.get(seq).unwrap());
            }
            match (round % 4, pair.store.backlog()) {
                (1, Some(backlog)) => backlog.write().unwrap(),
                (3, _) => {
                    pair.store.checkpoint(b"").unwrap();
                    pair.reopen();
                    pair.store.get(pair.model.last_seq()).unwrap();
                }
                _ => {}
            }
        }
        assert!(pair.store.damaged().is_empty());
    }
}

#[test]
fn a_corrupt_record_in_a_paged_segment_is_repaired() {
    let fs = SimFs::new(1);
    let mut pair = Pair::filled(&fs, 3000);
    fs.flip_bit(&paths(&fs, ".seg")[0], 20, 0).unwrap();
    pair.reopen();
    assert!(matches!(pair.store.get(1), Err(Error::Damaged { seq: 1 })));
    let known = pair.store.damaged_message(1).unwrap();
    assert_eq!(
        (known.time_ns, known.subject.as_deref()),
        (1, pair.model.subject_of(1))
    );
    pair.store
        .repair(pair.model.get(1).unwrap().unwrap())
        .unwrap();
    pair.settle();
    pair.reopen();
    assert_eq!(pair.store.get(1).unwrap(), pair.model.get(1).unwrap());
    pair.compare();
}

#[test]
fn a_truncated_or_missing_segment_is_noticed_at_the_start() {
    for compression in [Compression::None, Compression::S2] {
        let fs = SimFs::new(1);
        let mut pair = Pair::filled(&fs, 3000);
        repack(&mut pair.store, compression);
        (0..2).for_each(|_| pair.settle());
        let segments = paths(&fs, ".seg");
        let file = fs.open(&segments[0], OpenMode::Write).unwrap();
        file.set_len(size(&fs, &segments[0]) - 1).unwrap();
        fs.remove_file(&segments[2]).unwrap();
        for has_lost_index in [false, true] {
            if has_lost_index {
                paths(&fs, ".idx")
                    .iter()
                    .take(2)
                    .for_each(|path| fs.remove_file(path).unwrap());
            }
            pair.reopen();
            let reported = pair.store.damaged();
            let unreadable = (1..=3000).filter(|seq| pair.store.get(*seq).is_err());
            assert!(reported.len() > 100 && unreadable.eq(reported));
            pair.store.check_index().unwrap();
        }
    }
}

#[test]
fn a_start_opens_as_many_files_for_ten_times_the_segments() {
    let opened = [10_000, 100_000].map(|messages| {
        let fs = SimFs::new(1);
        let mut pair = Pair::filled(&fs, messages);
        fs.remove_file(&paths(&fs, ".seg")[1]).unwrap();
        let before = fs.counters().opens;
        pair.reopen();
        assert!(pair.paged_segments() > 32 && !pair.store.damaged().is_empty());
        fs.counters().opens - before
    });
    assert_eq!(opened[0], opened[1]);
}

#[test]
fn a_table_that_cannot_be_written_again_is_built_only_once() {
    let fs = SimFs::new(1);
    let mut pair = Pair::filled(&fs, 3000);
    paths(&fs, ".table.idx")
        .iter()
        .for_each(|path| fs.remove_file(path).unwrap());
    pair.reopen();
    fs.set_capacity_bytes(Some(0));
    let (before, segments) = (fs.counters().reads, pair.paged_segments() as u64);
    let purge = Purge {
        filters: filters(&["e.*.1"]),
        before_seq: u64::MAX,
        keep: 0,
    };
    let [purged, expected] = pair.both().map(|store| store.purge(&purge).unwrap());
    assert_eq!(purged, expected);
    let reads = fs.counters().reads - before;
    assert!(
        purged > 50 * segments && reads <= 8 * segments,
        "{reads} for {segments}"
    );
}

#[test]
fn a_read_that_fails_once_does_not_stop_the_store() {
    let fs = SimFs::new(1);
    let mut pair = Pair::filled(&fs, 3000);
    pair.reopen();
    (0..2).for_each(|_| fs.fail_next(SimOp::Open));
    pair.store.get(1).ok();
    pair.compare();
}

#[test]
fn a_segment_that_returns_from_the_archive_keeps_its_subjects_apart() {
    let mut pair = Pair::filled(&SimFs::new(1), 3000);
    let upload = pair
        .store
        .next_upload(Compression::None, i64::MAX, 1)
        .unwrap();
    let upload = upload.read().unwrap().unwrap();
    let content = upload.content();
    assert!(
        pair.store
            .uploaded(upload.confirm(&content).unwrap().unwrap())
    );
    pair.settle();
    // Its next table has fewer names.
    pair.both()
        .into_iter()
        .for_each(|store| assert_eq!(store.compact(70).unwrap(), 69));
    let downloaded = pair
        .store
        .next_return(true)
        .unwrap()
        .restore(&content)
        .unwrap();
    assert!(pair.store.returned(downloaded).unwrap());
    pair.settle();
    pair.both()
        .into_iter()
        .for_each(|store| assert_eq!(store.compact(130).unwrap(), 60));
    pair.compare();
}

#[test]
fn a_full_disk_loses_neither_a_table_nor_the_catalog_for_good() {
    for spare_bytes in (0..60_000).step_by(4000) {
        let fs = SimFs::new(1);
        let mut pair = Pair::filled(&fs, 1000);
        pair.append(2000, 20, false);
        let used: u64 = paths(&fs, "").iter().map(|path| size(&fs, path)).sum();
        fs.set_capacity_bytes(Some(used + spare_bytes));
        for _ in 0..3 {
            pair.store.checkpoint(b"").ok();
        }
        assert_eq!(
            pair.store.count_matching(&filters(&["e.7.0"]), 1500),
            pair.model.count_matching(&filters(&["e.7.0"]), 1500)
        );
        fs.set_capacity_bytes(None);
        pair.settle();
        pair.reopen();
        assert!(!pair.store.pending_indexes().is_overdue);
        pair.compare();
    }
}

#[test]
fn a_search_leaves_cold_tables_to_its_caller_and_ends_without_any_cache() {
    let fs = SimFs::new(1);
    let mut pair = Pair::filled(&fs, 6000);
    fs.disable_page_cache();
    for pattern in ["rare", "e.7.0"] {
        pair.reopen();
        pair.store.share_cache(Arc::new(ReadCache::new(0)));
        let (filters, mut seqs, mut loaded, mut colds) = (filters(&[pattern]), vec![0], None, 0);
        loop {
            match without_waiting(|| {
                pair.store
                    .try_next_matching(&filters, seqs[seqs.len() - 1] + 1)
            }) {
                Ok(Some(seq)) => seqs.push(seq),
                Ok(None) => break,
                Err(Error::Cold(read)) => (loaded, colds) = (Some(read.run()), colds + 1),
                Err(error) => panic!("{error}"),
            }
            assert!(colds <= pair.paged_segments());
        }
        assert!(loaded.is_some());
        let next = |seq: &u64| pair.model.next_matching(&filters, seq + 1);
        assert_eq!(seqs, Vec::from_iter(std::iter::successors(Some(0), next)));
    }
}

#[test]
fn tables_and_catalog_are_encrypted_and_go_with_their_segments() {
    let fs = SimFs::new(1);
    let mut pair = Pair::new(encrypted(&fs, "secret", None, 1), SMALL);
    pair.append(3000, 20, false);
    pair.settle();
    let derived = || [paths(&fs, ".table.idx"), paths(&fs, ".cat")];
    assert!(derived().iter().all(|paths| !paths.is_empty()));
    for path in derived().concat() {
        let stored = read_file(&fs, Path::new(&path), u64::MAX).unwrap();
        assert!(!stored.windows(6).any(|text| text == b"e.10.1"));
    }
    pair.reopen();
    pair.compare();
    pair.store.purge(&Purge::everything()).unwrap();
    pair.settle();
    assert!(derived().concat().is_empty());
}

#[test]
fn one_failed_read_of_a_sidecar_does_not_stop_the_store() {
    let fs = SimFs::new(1);
    let mut pair = Pair::filled(&fs, 3000);
    pair.reopen();
    let store = &pair.store;
    let block = store.index.blocks.iter().find(|it| it.paged().is_some());
    fs.fail_next(storage::fs::SimOp::Read);
    assert!(store.records.tables.source_of(block.unwrap()).is_ok());
    store.check_index().unwrap();
}

#[test]
fn the_catalog_never_takes_the_space_of_the_manifest() {
    let used = |fs: &SimFs| -> u64 { paths(fs, "").iter().map(|path| size(fs, path)).sum() };
    let outcomes = Vec::from_iter((0..6000).step_by(200).map(|spare_bytes| {
        let fs = SimFs::new(1);
        let mut pair = Pair::filled(&fs, 500);
        // After a failure, the next checkpoint writes the whole catalog.
        fs.set_capacity_bytes(Some(0));
        assert!(pair.store.checkpoint(b"").is_err());
        let before = used(&fs);
        fs.set_capacity_bytes(Some(before + spare_bytes));
        let is_written = pair.store.checkpoint(b"").is_ok();
        assert!(is_written || used(&fs) == before, "{spare_bytes}");
        fs.set_capacity_bytes(None);
        pair.reopen();
        assert_eq!(
            pair.store.count_matching(&filters(&["e.7.0"]), 1),
            pair.model.count_matching(&filters(&["e.7.0"]), 1)
        );
        is_written
    }));
    assert!(
        outcomes.is_sorted() && outcomes.contains(&true),
        "{outcomes:?}"
    );
}
