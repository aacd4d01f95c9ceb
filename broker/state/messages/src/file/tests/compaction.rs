//! Compaction of segments that are too large for one write or one checkpoint.

use std::sync::Arc;

use storage::fs::{FileSystem, SimFs};

use super::{paths, size};
use crate::tests::{TINY, encrypted};
use crate::{Erase, FileOptions, FileStore, MessageStore};

const SEGMENT_BYTES: u32 = 1 << 20;

fn open(fs: Arc<dyn FileSystem>) -> FileStore {
    let options = FileOptions {
        segment_size_bytes: SEGMENT_BYTES,
        index_bytes: TINY.index_bytes,
        ..FileOptions::default()
    };
    FileStore::open(fs, "/store", options).expect("the store opens")
}

/// Stores `count` messages, and keeps every third.
fn fill_sparsely(store: &mut FileStore, count: u64, payload: impl Fn(u64) -> Vec<u8>) {
    for seq in 1..=count {
        let stored = store.append(seq, seq as i64, b"a", b"", &payload(seq));
        stored.expect("stored");
    }
    store.checkpoint(b"").expect("durable");
    for seq in (1..=count).filter(|seq| seq % 3 != 1) {
        store.remove(seq, Erase::No).expect("removed");
    }
}

#[test]
fn records_that_take_many_writes_survive_compaction_and_a_crash() {
    // Records are smaller than a frame, around its size, and larger than a write.
    let cases = [2_000, 40_000, 200_000].map(|it| [(it, false), (it, true)]);
    for (size_max, is_encrypted) in cases.concat() {
        let fs = SimFs::new(size_max);
        let start = |number| match is_encrypted {
            true => open(encrypted(&fs, "key", None, number)),
            false => open(Arc::new(fs.clone())),
        };
        let count = 7 * u64::from(SEGMENT_BYTES) / size_max;
        let payload = |seq: u64| vec![seq as u8; (seq * 77_773 % size_max) as usize];
        let check = |store: &FileStore| {
            for seq in 1..=count {
                let found = store.get(seq).expect("readable");
                let expected = (seq % 3 == 1).then(|| payload(seq));
                let is_same = found.map(|it| it.payload.to_vec()) == expected;
                assert!(is_same, "{size_max}, {is_encrypted}, {seq}");
            }
        };
        let mut store = start(1);
        fill_sparsely(&mut store, count, payload);
        let before = paths(&fs, ".seg");
        for _ in 0..2 {
            store.checkpoint(b"").expect("durable");
        }
        let mut after = paths(&fs, ".seg").into_iter();
        assert!(after.any(|path| !before.contains(&path) && size(&fs, &path) > 384 << 10));
        check(&store);
        drop(store);
        fs.crash();
        check(&start(2));
    }
}

#[test]
fn many_small_records_are_compacted_in_steps_of_limited_memory() {
    let mut store = open(Arc::new(SimFs::new(1)));
    fill_sparsely(&mut store, 600_000, |_| Vec::new());
    for _ in 0..2 {
        let memory_bytes = store.rewrite_memory_bytes();
        assert!((1..11 << 20).contains(&memory_bytes), "{memory_bytes}");
        store.checkpoint(b"").expect("durable");
    }
    assert_eq!(store.rewrite_memory_bytes(), 0);
    assert_eq!(store.state().messages, 200_000);
}
