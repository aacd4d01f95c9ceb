//! The time and the memory that a bucket's keys take in a file store.
//!
//! `cargo run --release -p messages --example key_bench -- DIR [KEYS]`

#![expect(clippy::disallowed_methods, reason = "a benchmark")]

use std::alloc::System;
use std::hint::black_box;
use std::io::Write;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use cap::Cap;
use messages::{Erase, FileOptions, FileStore, Filters, MessageStore};
use storage::fs::DiskFs;

#[global_allocator]
static ALLOCATOR: Cap<System> = Cap::new(System, usize::MAX);

const OPERATIONS_PER_CHECKPOINT: u64 = 100_000;

struct Bucket {
    store: FileStore,
    keys: u64,
    name: Vec<u8>,
}

fn scramble(n: u64) -> u64 {
    let n = n.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    (n ^ n >> 32).wrapping_mul(0xd6e8_feb8_6659_fd93) >> 24
}

impl Bucket {
    fn last(&mut self, key: u64) -> Result<Option<u64>> {
        self.name.clear();
        write!(self.name, "$KV.b.device.{}", 1_000_000 + key)?;
        Ok(self.store.last_for(&self.name))
    }

    fn put(&mut self, key: u64) -> Result<()> {
        let old = self.last(key)?;
        let seq = self.store.last_seq() + 1;
        let time_ns = seq * 50_000 + scramble(seq) % 50_000;
        let value = &[b'x'; 32][..16 + scramble(seq) as usize % 16];
        self.store
            .append(seq, time_ns as i64, &self.name, b"", value)?;
        self.remove(old)
    }

    fn remove(&mut self, seq: Option<u64>) -> Result<()> {
        seq.map(|seq| self.store.remove(seq, Erase::No))
            .transpose()?;
        Ok(())
    }

    /// Calls `act` once for each key. The time excludes checkpoints, and the sizes are the largest after one.
    fn measure(&mut self, what: &str, act: impl Fn(&mut Self, u64) -> Result<()>) -> Result<()> {
        let mut elapsed = Duration::ZERO;
        let mut charged = 0;
        let mut allocated = 0;
        for from in (0..self.keys).step_by(OPERATIONS_PER_CHECKPOINT as usize) {
            let start = Instant::now();
            (from..self.keys.min(from + OPERATIONS_PER_CHECKPOINT))
                .try_for_each(|n| act(self, n))?;
            elapsed += start.elapsed();
            self.store.checkpoint(b"")?;
            charged = charged.max(self.store.memory_bytes());
            allocated = allocated.max(ALLOCATOR.allocated() as u64);
        }
        let each = |total: u64| total as f64 / self.keys as f64;
        println!(
            "{what:24} {:6.0} ns, {:5.1} B charged, {:5.1} B allocated, {:5.1} B at the peak so far",
            each(elapsed.as_nanos() as u64),
            each(charged),
            each(allocated),
            each(ALLOCATOR.max_allocated() as u64),
        );
        Ok(())
    }
}

fn main() -> Result<()> {
    let mut args = std::env::args().skip(1);
    let dir = PathBuf::from(args.next().context("a directory is needed")?);
    let keys: u64 = args.next().map_or(Ok(2_000_000), |text| text.parse())?;
    let open = || -> Result<Bucket> {
        let store = FileStore::open(Arc::new(DiskFs), &dir, FileOptions::default())?;
        let name = Vec::new();
        Ok(Bucket { store, keys, name })
    };
    let mut bucket = open()?;
    bucket.measure("add", Bucket::put)?;
    bucket.measure("look up", |it, n| it.last(scramble(n) % keys).map(drop))?;
    bucket.measure("overwrite each", |it, n| it.put(n * 1_000_003 % keys))?;
    for round in 1..=2 {
        bucket.measure("overwrite at random", |it, n| {
            it.put(scramble(round * keys + n) % keys)
        })?;
    }
    drop(bucket);
    let start = Instant::now();
    let mut bucket = open()?;
    let peak = ALLOCATOR.max_allocated() as f64 / keys as f64;
    println!(
        "{:24} {:9.2?}, {peak:.1} B at the peak so far",
        "reopen",
        start.elapsed()
    );
    bucket.measure("replace the oldest", |it, n| {
        it.remove(Some(it.store.state().first_seq))?;
        it.put(keys + n)
    })?;
    let one = format!("$KV.b.*.{}", 1_000_000 + keys);
    for pattern in ["$KV.b.device.*", &one, "$KV.*.device.>"] {
        let filters = Filters::one(pattern.to_owned());
        let start = Instant::now();
        let found = black_box(bucket.store.last_per_subject(&filters, u64::MAX)).len();
        println!("{pattern:24} {:9.2?} for {found}", start.elapsed());
    }
    Ok(())
}
