//! Damaged segments and what is beside them: nothing wrong is told, and all can be repaired.

use storage::fs::{FileSystem, OpenMode, SimFs};

use super::{SUBJECTS, assert_whole, paths, prepared, prepared_as, size};
use crate::file::record;
use crate::store::NewMessage;
use crate::tests::{open, put, repack};
use crate::{Compression, Erase, Error, FileStore, MessageStore, StoredMessage};

/// Checks that a store with damage tells nothing wrong, then repairs it and checks that all is well
/// again, also after reopening.
fn check_damaged(fs: &SimFs, originals: &[StoredMessage]) {
    let mut store = open(fs);
    let state = store.state();
    assert_eq!(state.messages, originals.len() as u64);
    for original in originals {
        match store.get(original.seq) {
            Ok(found) => assert_eq!(found.as_ref(), Some(original)),
            Err(error) => assert!(matches!(error, Error::Damaged { seq } if seq == original.seq)),
        }
    }
    for seq in store.damaged() {
        let original = originals
            .iter()
            .find(|message| message.seq == seq)
            .expect("it is live");
        store.repair(original.clone()).expect("repaired");
    }
    assert_whole(&store, originals);
    store.checkpoint(b"repaired").expect("durable");
    assert_whole(&store, originals);
    put(&mut store, 21, "c");
    store.checkpoint(b"later").expect("durable");
    drop(store);
    fs.crash();
    let mut store = open(fs);
    assert!(store.remove(21, Erase::No).expect("removed"));
    assert_whole(&store, originals);
}

/// Every byte of every segment, with and without the sidecars.
#[test]
fn a_flipped_bit_is_never_served() {
    for compression in [Compression::None, Compression::S2] {
        let pristine = SimFs::new(7);
        prepared_as(&pristine, compression);
        for (at, path) in paths(&pristine, ".seg").iter().enumerate() {
            for offset in 0..size(&pristine, path) {
                let fs = SimFs::new(7);
                let originals = prepared_as(&fs, compression);
                fs.flip_bit(path, offset, (offset % 8) as u8)
                    .expect("flipped");
                if (offset + at as u64).is_multiple_of(2) {
                    paths(&fs, ".idx")
                        .iter()
                        .for_each(|path| fs.remove_file(path).expect("removed"));
                }
                check_damaged(&fs, &originals);
            }
        }
    }
}

/// All that rules ask of a store but the content of messages.
fn facts(store: &FileStore) -> String {
    let of_message = |seq| {
        let time_ns = store.time_of(seq).expect("known");
        let size_bytes = store.size_of(seq).expect("known");
        let at_time = store.seq_at_time(seq as i64 * 1_000_000_000);
        (time_ns, size_bytes, at_time.expect("known"))
    };
    let of_messages: Vec<_> = (1..=20).map(of_message).collect();
    let lasts = SUBJECTS.iter().map(|name| store.last_for(name.as_bytes()));
    let lasts: Vec<_> = lasts.collect();
    format!("{:?} {of_messages:?} {lasts:?}", store.state())
}

#[test]
fn what_rules_decide_by_is_known_of_damaged_messages() {
    for compression in [Compression::None, Compression::S2] {
        for checkpoints in 0..3 {
            let fs = SimFs::new(7);
            let mut store = open(&fs);
            for seq in 1..=20 {
                put(&mut store, seq, SUBJECTS[seq as usize % SUBJECTS.len()]);
            }
            store.checkpoint(b"").expect("durable");
            repack(&mut store, compression);
            store.remove(11, Erase::No).expect("removed");
            for _ in 0..=checkpoints {
                store.checkpoint(b"").expect("durable");
            }
            let expected = facts(&store);
            let first = store.get(1).expect("readable").expect("there");
            drop(store);
            fs.crash();
            for path in paths(&fs, ".seg") {
                let zeros = vec![0; size(&fs, &path) as usize];
                let file = fs.open(&path, OpenMode::Write).expect("opened");
                file.write_all_at(&zeros, 0).expect("damaged");
                file.sync_data().expect("synced");
            }
            for is_damaged in [true, false] {
                let mut store = open(&fs);
                assert_eq!(facts(&store), expected);
                assert_eq!(store.get(1).is_err(), is_damaged);
                if is_damaged {
                    // The segment is copied with all that is damaged in it.
                    store.repair(first.clone()).expect("repaired");
                }
                store.checkpoint(b"").expect("durable");
                assert_eq!(facts(&store), expected);
            }
        }
    }
}

#[test]
fn a_damaged_message_is_taken_over_with_all_that_is_known_of_it() {
    let (fs, other) = (SimFs::new(7), SimFs::new(8));
    let mut store = open(&fs);
    (1..=3).for_each(|seq| put(&mut store, seq, "a"));
    store.checkpoint(b"").expect("durable");
    let expected = store.state();
    drop(store);
    let path = &paths(&fs, ".seg")[0];
    fs.flip_bit(path, size(&fs, path) / 2, 0).expect("flipped");
    let store = open(&fs);
    assert!(store.get(2).is_err());
    store.give_up(2);
    let known = store.damaged_message(2).expect("it is there");
    let mut copy = open(&other);
    put(&mut copy, 1, "a");
    copy.append_damaged(&known).expect("taken");
    put(&mut copy, 3, "a");
    copy.checkpoint(b"").expect("durable");
    drop(copy);
    let mut copy = open(&other);
    assert_eq!(copy.state(), expected);
    assert_eq!(copy.damaged(), [2]);
    assert_eq!(copy.damaged_message(2), Some(known));
    assert!(copy.get(2).is_err() && copy.is_given_up(2));
    copy.remove(2, Erase::No).expect("removed");
    assert!(!copy.is_given_up(2));
}

#[test]
fn a_truncated_segment_loses_only_what_was_cut() {
    for compression in [Compression::None, Compression::S2] {
        let pristine = SimFs::new(7);
        prepared_as(&pristine, compression);
        for path in paths(&pristine, ".seg") {
            for len in (0..size(&pristine, &path)).step_by(7) {
                let fs = SimFs::new(7);
                let originals = prepared_as(&fs, compression);
                let file = fs.open(&path, OpenMode::Write).expect("opened");
                file.set_len(len).expect("cut");
                file.sync_data().expect("synced");
                check_damaged(&fs, &originals);
            }
        }
    }
}

/// Damaged messages may also go, one by one, with restarts in between.
#[test]
fn removed_damage_takes_its_bytes_along() {
    for len in (0..300).step_by(11) {
        let fs = SimFs::new(7);
        let mut rest = prepared(&fs);
        let file = fs
            .open(&paths(&fs, ".seg")[0], OpenMode::Write)
            .expect("opened");
        file.set_len(len).expect("cut");
        file.sync_data().expect("synced");
        paths(&fs, ".idx")
            .iter()
            .for_each(|path| fs.remove_file(path).expect("removed"));
        while let Some(&seq) = open(&fs).damaged().last() {
            let mut store = open(&fs);
            if seq % 2 == 0 {
                let original = rest
                    .iter()
                    .find(|message| message.seq == seq)
                    .expect("it is live");
                store.repair(original.clone()).expect("repaired");
            } else {
                assert!(store.remove(seq, Erase::No).expect("removed"));
                rest.retain(|message| message.seq != seq);
            }
            store.checkpoint(b"one less").expect("durable");
        }
        assert_whole(&open(&fs), &rest);
    }
}

#[test]
fn a_missing_segment_is_damage_and_not_absence() {
    let pristine = SimFs::new(7);
    prepared(&pristine);
    for path in paths(&pristine, ".seg") {
        for end in [".none", ".idx"] {
            let fs = SimFs::new(7);
            let originals = prepared(&fs);
            fs.remove_file(&path).expect("removed");
            paths(&fs, end)
                .iter()
                .for_each(|path| fs.remove_file(path).expect("removed"));
            check_damaged(&fs, &originals);
        }
    }
}

#[test]
fn a_damaged_sidecar_is_not_believed() {
    let fs = SimFs::new(7);
    let originals = prepared(&fs);
    for path in paths(&fs, ".idx") {
        fs.flip_bit(&path, size(&fs, &path) / 2, 3)
            .expect("flipped");
    }
    assert_whole(&open(&fs), &originals);
}

#[test]
fn damage_that_was_removed_is_forgotten() {
    let fs = SimFs::new(7);
    prepared(&fs);
    let path = &paths(&fs, ".seg")[0];
    fs.flip_bit(path, 40, 0).expect("flipped");
    let mut store = open(&fs);
    assert!(matches!(store.get(2), Ok(Some(_))));
    assert!(matches!(store.get(1), Err(Error::Damaged { seq: 1 })));
    store.checkpoint(b"noted").expect("durable");
    drop(store);
    let mut store = open(&fs);
    assert_eq!(store.damaged(), [1]);
    assert!(store.remove(1, Erase::No).expect("removed"));
    assert!(store.damaged().is_empty());
    store.checkpoint(b"gone").expect("durable");
    assert!(open(&fs).damaged().is_empty());
}

/// Whoever publishes a message chooses its payload, also one that looks like a record.
#[test]
fn a_record_within_a_payload_is_not_taken_for_one() {
    let fs = SimFs::new(7);
    let mut store = open(&fs);
    let new = |seq, payload| NewMessage {
        seq,
        time_ns: 0,
        subject: b"forged",
        headers: b"",
        payload,
    };
    let forged = record::encode(new(2, b"not sent"));
    store.append(1, 0, b"a", b"", &forged).expect("stored");
    store.append(2, 0, b"a", b"", b"sent").expect("stored");
    (3..=20).for_each(|seq| put(&mut store, seq, "a"));
    for _ in 0..2 {
        store.checkpoint(b"one").expect("durable");
    }
    drop(store);
    fs.flip_bit(&paths(&fs, ".seg")[0], 12, 0).expect("flipped");
    fs.remove_file(&paths(&fs, ".idx")[0]).expect("removed");
    let store = open(&fs);
    assert_eq!(store.damaged(), [1]);
    assert_eq!(
        &store.get(2).expect("readable").expect("there").payload[..],
        b"sent"
    );
}
