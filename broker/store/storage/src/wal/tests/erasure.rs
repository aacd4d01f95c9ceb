//! Purged entries leave every file, and all others stay.

use super::*;

const SECRET: &[u8] = b"card 4111 1111 1111 1111";
const ERASING: GroupId = GroupId(1);
const OTHER: GroupId = GroupId(2);
const ENTRY_BYTES: usize = 1000;
/// More steps than any evacuation of these tests takes.
const STEPS_MAX: usize = 200;

fn holds_secret(fs: &SimFs) -> bool {
    fs.read_dir(&dir()).unwrap().iter().any(|file| {
        let bytes = read_file(fs, &dir().join(&file.name), 2 * SEGMENT).unwrap();
        bytes.windows(SECRET.len()).any(|it| it == SECRET)
    })
}

/// Runs so many steps of an evacuation at most, and returns whether it has finished.
fn evacuate(wal: &Wal, steps: usize) -> bool {
    wal.begin_evacuation();
    (0..steps).any(|_| {
        wal.sync_queued(ignore).unwrap();
        commit_all(wal);
        wal.roll_for_evacuation().unwrap() == 0 && wal.move_for_evacuation().unwrap() == 0
    })
}

/// Purges the secret, and then gives another group so many entries. The last three of them stay.
fn fill(wal: &Wal, entries: u64) -> Range<u64> {
    // A reused file keeps the secret until this much of it is overwritten.
    append(&wal.log(ERASING), 0, 10, ENTRY_BYTES);
    let secret = vec![Bytes::from_static(SECRET)];
    wal.log(ERASING).append(10, secret, ignore).unwrap();
    commit_all(wal);
    wal.log(ERASING).purge_to(10).unwrap();
    for index in 0..entries {
        append(&wal.log(OTHER), index, 1, ENTRY_BYTES);
        if index >= 3 {
            wal.log(OTHER).purge_to(index - 3).unwrap();
        }
        commit_all(wal);
    }
    wal.sync_queued(ignore).unwrap();
    commit_all(wal);
    entries.saturating_sub(3)..entries
}

#[test]
fn an_evacuation_removes_purged_entries_from_active_sealed_and_reused_files() {
    let interval = SyncPolicy::Interval(Duration::from_secs(3600));
    for sync in [SyncPolicy::Always, interval] {
        for entries in 0..40 {
            let fs = SimFs::new(entries);
            let options = Options {
                sync,
                ..small_options()
            };
            let wal = Wal::open(Arc::new(fs.clone()), &dir(), options).unwrap();
            let kept = fill(&wal, entries);
            assert!(entries > 0 || holds_secret(&fs));
            assert!(evacuate(&wal, STEPS_MAX), "{entries}");
            assert!(!holds_secret(&fs), "{entries}");
            assert_eq!(wal.groups_to_checkpoint(), []);
            drop(wal);
            fs.crash();
            assert_entries(&open(&fs).log(OTHER), kept, ENTRY_BYTES);
            assert!(!holds_secret(&fs), "{entries}");
        }
    }
}

#[test]
fn a_power_failure_during_an_evacuation_loses_neither_entries_nor_the_erasure() {
    for steps in 0..10 {
        let fs = SimFs::new(steps as u64);
        let wal = open(&fs);
        let kept = fill(&wal, 5);
        wal.note_erasure(ERASING);
        wal.store_erasures(ERASING);
        evacuate(&wal, steps);
        drop(wal);
        fs.crash();

        let wal = open(&fs);
        let erasures = wal.erasures();
        assert_eq!(
            Vec::from_iter(erasures.iter().map(|it| it.group)),
            [ERASING]
        );
        assert!(evacuate(&wal, STEPS_MAX) && !holds_secret(&fs));
        assert_eq!(wal.damaged(), []);
        assert_entries(&wal.log(OTHER), kept, ENTRY_BYTES);
        wal.finish_erasures(&erasures);
        wal.close().unwrap();
        assert_eq!(open(&fs).erasures(), []);
    }
}

#[test]
fn an_erasure_that_arrives_during_an_evacuation_stays_pending() {
    let wal = open(&SimFs::new(1));
    wal.note_erasure(ERASING);
    let earlier = wal.erasures();
    wal.note_erasure(ERASING);
    wal.finish_erasures(&earlier);
    assert_eq!(wal.erasures().len(), 1);
}

#[test]
fn a_nearly_full_volume_keeps_its_active_segment() {
    let fs = SimFs::new(1);
    fs.set_capacity_bytes(Some(3 * SEGMENT - 1));
    let wal = open(&fs);
    assert!(!evacuate(&wal, 5));
    assert_eq!(wal.stats().segments, 1);
    assert!(!wal.is_full());
}
