use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;

use super::*;
use crate::encryption;
use crate::fs::{EncryptedFs, SimFs, SimOp, read_file};
use crate::key_file;

mod disk;
mod erasure;
mod faults;
mod model;
mod pipeline;
mod zeroing;

const SEGMENT: u64 = 16 << 10;

fn dir() -> PathBuf {
    PathBuf::from("/wal")
}

/// A clock that a test moves.
#[derive(Clone, Default)]
struct TestClock(Arc<AtomicU64>);

impl TestClock {
    fn advance(&self, by: Duration) {
        self.0.fetch_add(by.as_micros() as u64, Ordering::Relaxed);
    }

    fn now(&self) -> crate::Now {
        let micros = self.0.clone();
        Arc::new(move || Duration::from_micros(micros.load(Ordering::Relaxed)))
    }
}

fn small_options() -> Options {
    Options {
        segment_size_bytes: SEGMENT,
        size_limit_bytes: 8 * SEGMENT,
        cache_limit_bytes: 4 << 10,
        store_id: 77,
        ..Options::new(TestClock::default().now())
    }
}

/// The same disk with encrypted content. Each start of a server must have its own number.
fn encrypted(fs: &SimFs, start: u8) -> Arc<dyn FileSystem> {
    let secrets = key_file::Secrets {
        key: "secret".into(),
        previous: None,
        cipher: encryption::Cipher::default(),
        rounds: std::num::NonZeroU32::MIN,
    };
    let open = || key_file::open(fs, Path::new("/"), Some(&secrets), [start; 32]);
    // Failures that a test asked for are meant for the log; there is one of each kind at most.
    let keys = std::iter::repeat_with(open).take(10).find_map(Result::ok);
    let keys = keys.expect("the key is right").expect("there is one");
    Arc::new(EncryptedFs::new(Arc::new(fs.clone()), keys))
}

fn open(fs: &SimFs) -> Wal {
    Wal::open(Arc::new(fs.clone()), &dir(), small_options()).unwrap()
}

fn commit_all(wal: &Wal) {
    while wal.commit_pending() {}
}

fn entry(group: u64, index: u64, len: usize) -> Bytes {
    let seed = (group * 31 + index) as u8;
    (0..len).map(|i| seed.wrapping_add(i as u8)).collect()
}

fn ignore(_: Result<(), Error>) {}

fn append(log: &Log, first: u64, count: u64, len: usize) {
    let entries = (first..first + count)
        .map(|i| entry(log.group().0, i, len))
        .collect();
    log.append(first, entries, ignore).unwrap();
}

fn assert_entries(log: &Log, range: Range<u64>, len: usize) {
    let mut index = range.start;
    while index < range.end {
        for bytes in log.read(index..range.end, 4096).unwrap() {
            assert_eq!(bytes, entry(log.group().0, index, len), "index={index}");
            index += 1;
        }
    }
}

/// Collects results in the order in which they arrive.
#[derive(Clone, Default)]
struct Answers(Arc<Mutex<Vec<Answer>>>);

type Answer = (u32, Result<(), String>);

impl Answers {
    fn expect(&self, name: u32) -> impl FnOnce(Result<(), Error>) + Send + 'static {
        let answers = self.0.clone();
        move |result| {
            answers
                .lock()
                .push((name, result.map_err(|error| error.to_string())))
        }
    }

    fn take(&self) -> Vec<Answer> {
        std::mem::take(&mut self.0.lock())
    }
}

#[test]
fn entries_are_readable_at_once_and_answered_in_order_after_one_sync() {
    let fs = SimFs::new(1);
    let wal = open(&fs);
    let answers = Answers::default();
    for group in 0..10 {
        let log = wal.log(GroupId(group));
        log.append(1, vec![entry(group, 1, 10)], answers.expect(group as u32))
            .unwrap();
        assert_entries(&log, 1..2, 10);
    }
    assert_eq!(answers.take(), []);
    let before = fs.counters().syncs;
    assert!(wal.commit_pending());
    assert_eq!(fs.counters().syncs, before + 1);
    let names: Vec<u32> = answers.take().into_iter().map(|(name, _)| name).collect();
    assert_eq!(names, (0..10).collect::<Vec<_>>());
    assert!(!wal.commit_pending());
}

#[test]
fn who_rests_syncs_himself_while_that_is_quick_and_for_him_alone() {
    let look = Arc::new(AtomicU64::new(0));
    let (clock, took) = (TestClock::default(), look.clone());
    let now = move || {
        clock.advance(Duration::from_micros(took.load(Ordering::Relaxed)));
        clock.now()()
    };
    let options = Options {
        now: Arc::new(now),
        ..small_options()
    };
    let fs = SimFs::new(1);
    let wal = Wal::open(Arc::new(fs.clone()), &dir(), options).unwrap();
    let log = wal.log(GroupId(1));
    let answers = Answers::default();
    let is_synced_at_once = || {
        let syncs = fs.counters().syncs;
        log.append_lazy(
            log.next_index(),
            vec![entry(1, 0, 10)],
            false,
            answers.expect(0),
        )
        .unwrap();
        log.write(true);
        let is_synced = fs.counters().syncs > syncs;
        assert_eq!(answers.take().len(), usize::from(is_synced));
        commit_all(&wal);
        answers.take();
        is_synced
    };
    assert!(!is_synced_at_once(), "the disk is not known");
    let until_known = (0..100).take_while(|_| !is_synced_at_once()).count();
    assert!(until_known < 20, "{until_known} quick syncs");
    append(&log, log.next_index(), 2, 10);
    commit_all(&wal);
    assert!(!is_synced_at_once(), "others may have something to sync");
    log.set_state_lazy(1, "committed".into()).unwrap();
    assert!(is_synced_at_once());
    assert!(!wal.waits_for_slow_disk());
    look.store(10_000, Ordering::Relaxed);
    assert!(is_synced_at_once(), "it was quick before");
    assert!(!is_synced_at_once(), "the disk is slow now");
    assert!(wal.waits_for_slow_disk());
}

#[test]
fn everything_comes_back_after_a_restart() {
    let fs = SimFs::new(1);
    let wal = open(&fs);
    let log = wal.log(GroupId(1));
    append(&log, 5, 40, 100);
    log.truncate_from(40, ignore).unwrap();
    append(&log, 40, 2, 7);
    log.purge_to(9).unwrap();
    log.set_state(3, Bytes::from_static(b"vote"), ignore)
        .unwrap();
    log.set_state_lazy(4, Bytes::from_static(b"committed"))
        .unwrap();
    append(&wal.log(GroupId(2)), 0, 1, 0);
    append(&wal.log(GroupId(3)), 0, 1, 0);
    wal.remove(GroupId(3)).unwrap();
    wal.close().unwrap();
    drop((wal, log));

    let wal = open(&fs);
    assert_eq!(wal.damaged(), []);
    assert_eq!(wal.groups(), [GroupId(1), GroupId(2)]);
    let log = wal.log(GroupId(1));
    assert_eq!((log.first_index(), log.next_index()), (10, 42));
    assert_entries(&log, 10..40, 100);
    assert_entries(&log, 40..42, 7);
    assert_eq!(log.state(3), Some(Bytes::from_static(b"vote")));
    assert_eq!(log.state(4), Some(Bytes::from_static(b"committed")));
    assert_eq!(wal.log(GroupId(2)).read(0..1, 0).unwrap(), [Bytes::new()]);
}

#[test]
fn an_append_must_continue_the_log() {
    let wal = open(&SimFs::new(1));
    let log = wal.log(GroupId(1));
    append(&log, 5, 3, 10);
    let error = log.append(9, vec![Bytes::new()], ignore).unwrap_err();
    assert!(
        matches!(
            error,
            Error::OutOfOrder {
                expected: 8,
                got: 9,
                ..
            }
        ),
        "{error}"
    );
    log.purge_to(20).unwrap();
    assert_eq!((log.first_index(), log.next_index()), (21, 21));
    append(&log, 21, 1, 10);
    let error = log.truncate_from(20, ignore).unwrap_err();
    assert!(matches!(error, Error::OutOfOrder { .. }), "{error}");
    let error = log.read(20..22, 100).unwrap_err();
    assert!(
        matches!(
            error,
            Error::NotFound {
                index: 20,
                first: 21,
                next: 22,
                ..
            }
        ),
        "{error}"
    );
    let large = Bytes::from(vec![0; SEGMENT as usize / 2]);
    let error = log.append(22, vec![large], ignore).unwrap_err();
    assert!(matches!(error, Error::TooLarge { .. }), "{error}");
}

#[test]
fn an_empty_append_is_answered_in_its_turn() {
    let wal = open(&SimFs::new(1));
    let log = wal.log(GroupId(1));
    let answers = Answers::default();
    log.append(1, vec![entry(1, 1, 1)], answers.expect(1))
        .unwrap();
    log.append(2, vec![], answers.expect(2)).unwrap();
    assert_eq!(answers.take(), []);
    commit_all(&wal);
    assert_eq!(answers.take(), [(1, Ok(())), (2, Ok(()))]);
    assert_eq!(log.next_index(), 2);
}

#[test]
fn reads_stop_before_the_limit_but_never_before_the_first_entry() {
    let wal = open(&SimFs::new(1));
    let log = wal.log(GroupId(1));
    append(&log, 1, 100, 300);
    commit_all(&wal);
    append(&log, 101, 100, 300);
    commit_all(&wal);
    assert!(wal.stats().cached_bytes <= 4 << 10, "the cache has a limit");
    assert_eq!(log.read(1..201, 1000).unwrap().len(), 3);
    assert_eq!(log.read(1..201, 10).unwrap().len(), 1);
    assert_eq!(log.read(7..7, 10).unwrap().len(), 0);
    assert_entries(&log, 1..201, 300);
    assert!(wal.stats().file_reads > 0);
}

#[test]
fn segments_are_reused_when_all_logs_moved_on() {
    let fs = SimFs::new(1);
    let wal = open(&fs);
    let log = wal.log(GroupId(1));
    let idle = wal.log(GroupId(2));
    idle.set_state(1, Bytes::from_static(b"kept"), ignore)
        .unwrap();
    idle.purge_to(41).unwrap();
    for round in 0..100 {
        append(&log, 1 + round * 20, 20, 200);
        log.purge_to(round * 20).unwrap();
        commit_all(&wal);
    }
    let stats = wal.stats();
    assert!(stats.segments <= 3, "{stats:?}");
    assert!(stats.bytes_written > 20 * SEGMENT);
    fs.crash();
    let wal = open(&fs);
    assert_eq!(wal.damaged(), []);
    assert_eq!(
        wal.log(GroupId(2)).state(1),
        Some(Bytes::from_static(b"kept"))
    );
    assert_eq!(wal.log(GroupId(2)).next_index(), 42);
    assert_entries(&wal.log(GroupId(1)), 1981..2001, 200);
}

#[test]
fn groups_that_hold_the_oldest_segment_are_named_when_the_log_is_large() {
    let wal = open(&SimFs::new(1));
    let (old, new) = (wal.log(GroupId(1)), wal.log(GroupId(2)));
    append(&old, 1, 1, 100);
    for round in 0..30 {
        append(&new, 1 + round * 20, 20, 200);
        commit_all(&wal);
    }
    assert_eq!(wal.groups_to_checkpoint(), [GroupId(1), GroupId(2)]);
    new.purge_to(600).unwrap();
    commit_all(&wal);
    assert_eq!(wal.groups_to_checkpoint(), [GroupId(1)]);
    assert_eq!(wal.groups_in_oldest_segment(SEGMENT), [GroupId(1)]);
    assert_eq!(wal.groups_in_oldest_segment(u64::MAX), []);
    old.purge_to(1).unwrap();
    commit_all(&wal);
    assert_eq!(wal.groups_to_checkpoint(), []);
    assert!(wal.stats().size_bytes <= 2 * SEGMENT, "{:?}", wal.stats());
}

#[test]
fn groups_with_many_bytes_are_named() {
    let fs = SimFs::new(1);
    let wal = open(&fs);
    let (small, large) = (wal.log(GroupId(1)), wal.log(GroupId(2)));
    append(&small, 1, 1, 100);
    append(&large, 1, 10, 100);
    assert_eq!(wal.groups_above(99), [GroupId(1), GroupId(2)]);
    assert_eq!(wal.groups_above(100), [GroupId(2)]);
    commit_all(&wal);
    drop((small, large, wal));
    let wal = open(&fs);
    let large = wal.log(GroupId(2));
    assert_eq!(wal.groups_above(999), [GroupId(2)]);
    large.purge_to(4).unwrap();
    assert_eq!(wal.groups_above(599), [GroupId(2)]);
    assert_eq!(wal.groups_above(600), []);
    large.truncate_from(8, ignore).unwrap();
    assert_eq!(wal.groups_above(299), [GroupId(2)]);
    assert_eq!(wal.groups_above(300), []);
}

#[test]
fn restarts_do_not_pile_up_segments() {
    let fs = SimFs::new(1);
    for _ in 0..20 {
        let wal = open(&fs);
        wal.log(GroupId(1))
            .set_state(1, Bytes::from_static(b"x"), ignore)
            .unwrap();
        commit_all(&wal);
        assert!(wal.stats().segments <= 3, "{:?}", wal.stats());
        drop(wal);
    }
}

#[test]
fn lazy_values_ride_along() {
    let fs = SimFs::new(1);
    let wal = open(&fs);
    let woken = Arc::new(AtomicU64::new(0));
    let count = woken.clone();
    wal.set_wakeup(Arc::new(move || {
        count.fetch_add(1, Ordering::Relaxed);
    }));
    let log = wal.log(GroupId(1));
    log.set_state_lazy(1, Bytes::from_static(b"x")).unwrap();
    assert_eq!(woken.load(Ordering::Relaxed), 0);
    append(&log, 1, 1, 1);
    append(&log, 2, 1, 1);
    assert_eq!(
        woken.load(Ordering::Relaxed),
        1,
        "once, when it becomes non-empty"
    );
    assert!(wal.commit_pending());
    assert!(!wal.commit_pending());
    append(&log, 3, 1, 1);
    assert_eq!(woken.load(Ordering::Relaxed), 2);
}

#[test]
fn a_second_opener_is_refused() {
    let fs = SimFs::new(1);
    let wal = open(&fs);
    let second = Wal::open(Arc::new(fs.clone()), &dir(), small_options());
    assert!(matches!(second.err(), Some(Error::Locked { .. })));
    drop(wal);
    open(&fs);
}

#[test]
fn a_closed_log_refuses_and_answers_what_it_took() {
    let wal = open(&SimFs::new(1));
    let log = wal.log(GroupId(1));
    let answers = Answers::default();
    log.append(1, vec![Bytes::new()], answers.expect(1))
        .unwrap();
    wal.close().unwrap();
    assert_eq!(answers.take(), [(1, Ok(()))]);
    assert!(matches!(log.append(2, vec![], ignore), Err(Error::Closed)));
    wal.close().unwrap();
}

#[test]
fn a_closed_log_can_be_opened_again_while_somebody_holds_it() {
    let fs = SimFs::new(1);
    let wal = open(&fs);
    append(&wal.log(GroupId(1)), 1, 1, 10);
    wal.close().unwrap();
    assert_entries(&open(&fs).log(GroupId(1)), 1..2, 10);
    drop(wal);
}

/// Bytes that no other file of a test holds.
const MARKER: &[u8] = b"for your eyes only";

fn holds_marker(fs: &SimFs) -> bool {
    let entries = fs.read_dir(&dir()).unwrap().into_iter();
    let mut contents =
        entries.map(|entry| read_file(fs, &dir().join(entry.name), 1 << 20).unwrap());
    contents.any(|file| file.windows(MARKER.len()).any(|bytes| bytes == MARKER))
}

#[test]
fn an_encrypted_log_reads_back_and_shows_nothing() {
    let fs = SimFs::new(1);
    for start in 0..3 {
        let wal = Wal::open(encrypted(&fs, start), &dir(), small_options()).unwrap();
        let log = wal.log(GroupId(1));
        let index = log.next_index();
        let entries = vec![Bytes::from_static(MARKER); 300];
        log.append(index, entries, ignore).unwrap();
        log.set_state(1, Bytes::from_static(MARKER), ignore)
            .unwrap();
        commit_all(&wal);
        wal.close().unwrap();
        let read = log.read(0..index + 300, u64::MAX).unwrap();
        assert!(read.iter().all(|bytes| bytes == MARKER));
        drop((wal, log));
        fs.crash();
        assert!(!holds_marker(&fs));
    }
    let refused = Wal::open(Arc::new(fs.clone()), &dir(), small_options());
    assert!(matches!(refused, Err(Error::Unusable { .. })));
}

#[test]
fn a_log_that_is_to_be_encrypted_gives_up_its_plain_files() {
    let fs = SimFs::new(1);
    let wal = open(&fs);
    let entries = || vec![Bytes::from_static(MARKER); 300];
    wal.log(GroupId(1)).append(0, entries(), ignore).unwrap();
    let value = Bytes::from_static(MARKER);
    wal.log(GroupId(2))
        .set_state(1, value.clone(), ignore)
        .unwrap();
    commit_all(&wal);
    drop(wal);
    fs.crash();
    let wal = Wal::open(encrypted(&fs, 1), &dir(), small_options()).unwrap();
    let log = wal.log(GroupId(1));
    log.append(300, entries(), ignore).unwrap();
    commit_all(&wal);
    while let [group] = wal.groups_to_checkpoint()[..] {
        assert_eq!(group, GroupId(1));
        log.purge_to(log.first_index() + 99).unwrap();
        commit_all(&wal);
    }
    assert_eq!(log.first_index(), 300, "the rest is encrypted");
    assert_eq!(wal.log(GroupId(2)).state(1), Some(value));
    assert!(!holds_marker(&fs));
}

#[test]
fn a_vote_survives_a_power_failure_despite_a_sync_interval() {
    for seed in 0..10 {
        let fs = SimFs::new(seed);
        let options = Options {
            sync: SyncPolicy::Interval(Duration::from_secs(120)),
            ..small_options()
        };
        let wal = Wal::open(Arc::new(fs.clone()), &dir(), options).unwrap();
        let log = wal.log(GroupId(1));
        append(&log, 1, 3, 10);
        log.set_state_lazy(2, "committed".into()).unwrap();
        commit_all(&wal);
        assert_eq!(wal.stats().syncs, 0, "only votes force an fsync");

        let disk = fs.clone();
        let power_failure = move |stored: Result<(), Error>| {
            stored.unwrap();
            disk.crash();
        };
        log.set_state(1, "vote".into(), power_failure).unwrap();
        commit_all(&wal);
        assert_eq!(wal.stats().syncs, 1);
        drop((log, wal));
        assert_eq!(open(&fs).log(GroupId(1)).state(1).unwrap(), "vote");
    }
}

#[test]
fn a_handle_reads_recent_entries_without_the_shared_lock_also_after_a_removal() {
    let wal = open(&SimFs::new(1));
    let reader = wal.log(GroupId(1));
    for first in [7, 0, 3] {
        assert_eq!((reader.next_index(), reader.size_bytes()), (0, 0));
        append(&wal.log(GroupId(1)), first, 3, 10);
        assert_eq!(reader.first_index(), first);
        let shared = wal.core.shared.lock();
        assert_eq!((reader.next_index(), reader.size_bytes()), (first + 3, 30));
        assert_entries(&reader, first..first + 3, 10);
        let count = |max_bytes| reader.read(first..first + 3, max_bytes).unwrap().len();
        assert_eq!([0, 19, 20, 30].map(count), [1, 1, 2, 3]);
        drop(shared);
        wal.remove(GroupId(1)).unwrap();
    }
    assert_eq!(wal.stats().cached_bytes, 0);
}

#[test]
fn evicted_entries_stay_readable_and_unwritten_ones_stay_cached() {
    let wal = open(&SimFs::new(1));
    let log = wal.log(GroupId(1));
    append(&log, 1, 3, 100);
    log.evict_to(3);
    assert_eq!(wal.stats().cached_bytes, 300);
    commit_all(&wal);
    log.evict_to(2);
    assert_eq!(wal.stats().cached_bytes, 100);
    assert_entries(&log, 1..4, 100);
}

#[test]
fn a_loan_derives_the_checksum_of_a_large_end_of_its_entry() {
    let options = Options {
        segment_size_bytes: 1 << 20,
        ..Options::new(TestClock::default().now())
    };
    let wal = Wal::open(Arc::new(SimFs::new(1)), &dir(), options).unwrap();
    let log = wal.log(GroupId(1));
    for (index, len) in (1..).zip([40_000, 65_537, 131_072]) {
        let bytes = entry(1, index, len);
        log.append(index, vec![bytes.clone()], ignore).unwrap();
        commit_all(&wal);
        let command = &bytes[9..];
        let loan = log.lend(index, command).unwrap();
        let end = command.len();
        let checksum = |within: Range<usize>| loan.checksum_of(&loan.extent().slice(within));
        for start in [0, 1, 300] {
            let expected = crc32fast::hash(&command[start..]);
            assert_eq!(checksum(start..end), Some(expected));
            assert_eq!(checksum(start..end - 1), None);
        }
    }
}
