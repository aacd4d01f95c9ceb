//! What the keys of a bucket take in memory, by the allocator's count. The count is global, so this is the only test here.

use std::alloc::System;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use cap::Cap;
use messages::{Erase, FileOptions, FileStore, MessageStore};
use storage::fs::DiskFs;

#[global_allocator]
static ALLOCATOR: Cap<System> = Cap::new(System, usize::MAX);

const KEYS: u64 = 20_000;
/// As many segments as a million keys have at the usual size.
const SEGMENT_BYTES: u32 = 160 << 10;
const CHANGES_PER_CHECKPOINT: usize = 2000;
/// For a subject of 20 bytes.
const KEY_BYTES_MAX: u64 = 70;
/// What a store has whatever it holds. The charge of its stream covers that.
const FIXED_BYTES_MAX: u64 = 24 << 10;
/// What a checkpoint or an opening may take for a while, besides the plans of rewrites.
const PIECE_BYTES_MAX: u64 = 4 * SEGMENT_BYTES as u64;

struct Bucket {
    store: FileStore,
    /// What the process had allocated without the store.
    other_bytes: u64,
    /// The most that the store has announced for rewrites.
    rewrite_bytes: u64,
}

fn scramble(n: u64) -> u64 {
    let n = n.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    (n ^ n >> 32).wrapping_mul(0xd6e8_feb8_6659_fd93) >> 24
}

fn subject(key: u64) -> Vec<u8> {
    format!("$KV.b.device.{}", 1_000_000 + key).into()
}

/// Each of the keys once, far from the previous one.
fn shuffled(keys: Range<u64>) -> impl Iterator<Item = u64> {
    let count = keys.end - keys.start;
    (0..count).map(move |n| keys.start + n * 7919 % count)
}

impl Bucket {
    fn open(dir: &Path) -> Bucket {
        let other_bytes = ALLOCATOR.allocated() as u64;
        let options = FileOptions {
            segment_size_bytes: SEGMENT_BYTES,
            ..FileOptions::default()
        };
        let store = FileStore::open(Arc::new(DiskFs), dir, options).unwrap();
        Bucket {
            store,
            other_bytes,
            rewrite_bytes: 0,
        }
    }

    fn reopen(self, dir: &Path) -> Bucket {
        drop(self.store);
        let mut bucket = Bucket::open(dir);
        bucket.rewrite_bytes = self.rewrite_bytes;
        bucket.check();
        bucket
    }

    fn put(&mut self, key: u64) {
        let subject = subject(key);
        let old = self.store.last_for(&subject);
        let seq = self.store.last_seq() + 1;
        let time_ns = (seq * 50_000 + scramble(seq) % 50_000) as i64;
        let value = &[b'x'; 32][..16 + scramble(seq) as usize % 16];
        self.store
            .append(seq, time_ns, &subject, b"", value)
            .unwrap();
        if let Some(old) = old {
            assert!(self.store.remove(old, Erase::No).unwrap());
        }
    }

    fn delete(&mut self, key: u64) {
        let seq = self.store.last_for(&subject(key)).unwrap();
        assert!(self.store.remove(seq, Erase::No).unwrap());
    }

    fn change(&mut self, keys: impl Iterator<Item = u64>, change: impl Fn(&mut Self, u64)) {
        for (done, key) in (1..).zip(keys) {
            change(self, key);
            if done % CHANGES_PER_CHECKPOINT == 0 {
                self.rewrite_bytes = self.rewrite_bytes.max(self.store.rewrite_memory_bytes());
                self.store.checkpoint(b"").unwrap();
                self.check();
            }
        }
    }

    fn check(&mut self) {
        self.store.relax();
        let allocated = ALLOCATOR.allocated() as u64 - self.other_bytes;
        let charged = self.store.memory_bytes();
        let seq = self.store.last_seq();
        assert!(
            charged <= KEYS * KEY_BYTES_MAX,
            "{charged} bytes at sequence {seq}"
        );
        assert!(
            charged.abs_diff(allocated) <= FIXED_BYTES_MAX + allocated / 100,
            "{charged} bytes are charged and {allocated} allocated at sequence {seq}"
        );
        let peak = ALLOCATOR.max_allocated() as u64 - self.other_bytes;
        assert!(
            peak <= KEYS * KEY_BYTES_MAX + PIECE_BYTES_MAX + self.rewrite_bytes,
            "a peak of {peak} bytes before sequence {seq}"
        );
    }
}

#[test]
fn keys_stay_small_and_are_charged_what_they_take() {
    let dir = tempfile::tempdir().unwrap();
    let mut bucket = Bucket::open(dir.path());
    bucket.change(0..KEYS, |bucket, key| {
        let before = bucket.store.memory_bytes();
        bucket.put(key);
        let step = bucket.store.memory_bytes().saturating_sub(before);
        assert!(step <= 32 << 10, "key {key} took {step} bytes");
    });
    // The peak cannot be reset, so this comes before any rewrite.
    let mut bucket = bucket.reopen(dir.path());
    bucket.change(shuffled(0..KEYS), Bucket::put);
    bucket.change((0..2 * KEYS).map(|n| scramble(n) % KEYS), Bucket::put);

    let mut bucket = bucket.reopen(dir.path());

    for first in [0, KEYS] {
        bucket.change(shuffled(first..first + KEYS), |bucket, key| {
            bucket.delete(key);
            bucket.put(key + KEYS);
        });
    }
    assert_eq!(bucket.store.state().num_subjects, KEYS);

    bucket.change(shuffled(2 * KEYS..3 * KEYS), Bucket::delete);
    let left_bytes = bucket.store.memory_bytes();
    assert!(left_bytes <= FIXED_BYTES_MAX + KEYS, "{left_bytes}");

    // A history takes more, which must be charged too.
    for seq in bucket.store.last_seq() + 1..=bucket.store.last_seq() + KEYS {
        let key = scramble(seq) % [50, 2500][seq as usize % 2];
        bucket
            .store
            .append(seq, 1, &subject(key), b"", b"")
            .unwrap();
    }
    bucket.store.checkpoint(b"").unwrap();
    bucket.check();
}
