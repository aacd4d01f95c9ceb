//! Two stores and the WAL that they borrow from, on a disk that loses power.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use proptest::prelude::*;
use storage::fs::{SimFs, SimOp, read_file};
use storage::wal::{self, GroupId, SyncPolicy, Wal};

use super::*;
use crate::{Archival, Compression, Erase, FileOptions, MessageStore};

const OPTIONS: FileOptions = FileOptions {
    segment_size_bytes: 8 << 10,
    write_size_bytes: 500,
    borrow_bytes_min: 300,
    borrow_alone_bytes_min: 1000,
    index_bytes: 0,
    index_bytes_per_subject: 0,
};
const LARGE: usize = 3000;
const PUT: u8 = 0;
const ERASE: u8 = 1;
/// A large payload and a refused message, in either order.
const REFUSE_PUT: u8 = 2;
const PUT_REFUSE: u8 = 3;
/// The size of a refused message.
const REFUSED: usize = 16;

/// A command is a kind, and a payload or the sequence to erase. A message's sequence is the index of its command.
struct Server {
    fs: SimFs,
    wal: Wal,
    stores: Vec<FileStore>,
}

fn payload(group: usize, seq: u64, len: usize) -> Vec<u8> {
    format!("<{group}:{seq}>")
        .bytes()
        .cycle()
        .take(len)
        .collect()
}

fn number(bytes: &[u8]) -> u64 {
    u64::from_le_bytes(bytes.try_into().unwrap())
}

impl Server {
    fn start(fs: &SimFs, sync: SyncPolicy) -> Server {
        let mut options = wal::Options::new(Arc::new(|| Duration::ZERO));
        (options.segment_size_bytes, options.sync) = (32 << 10, sync);
        Server::start_with(fs, options, OPTIONS)
    }

    fn with_default_sizes() -> Server {
        let mut options = wal::Options::new(Arc::new(|| Duration::ZERO));
        options.sync = SyncPolicy::Interval(Duration::from_secs(1));
        Server::start_with(&SimFs::new(1), options, FileOptions::default())
    }

    fn start_with(fs: &SimFs, options: wal::Options, files: FileOptions) -> Server {
        let wal = Wal::open(Arc::new(fs.clone()), Path::new("/wal"), options).unwrap();
        assert_eq!(wal.damaged(), []);
        let mut server = Server {
            fs: fs.clone(),
            wal,
            stores: Vec::new(),
        };
        for group in 0..2 {
            let mut store =
                FileStore::open(Arc::new(fs.clone()), format!("/{group}"), files).unwrap();
            let (log, sealed) = (
                server.log(group),
                store.take_seal().map_or(0, |seal| number(&seal)),
            );
            store.borrow_from(log.clone());
            server.stores.push(store);
            // While the other store is not open.
            server.wal.trim_lent_segments().unwrap();
            log.purge_to(sealed).unwrap();
            for index in sealed + 1..log.next_index() {
                server.apply(
                    group,
                    index,
                    log.read(index..index + 1, 0).unwrap().remove(0),
                );
            }
        }
        server
    }

    fn log(&self, group: usize) -> Log {
        self.wal.log(GroupId(group as u64))
    }

    fn apply(&mut self, group: usize, index: u64, command: Bytes) {
        let store = &mut self.stores[group];
        store.set_command(Some(LoggedCommand {
            index,
            bytes: command.clone(),
            message_count: Some(1 + usize::from(matches!(command[0], REFUSE_PUT | PUT_REFUSE))),
        }));
        let put = |store: &mut FileStore, body: &[u8]| {
            store.append(index, 0, b"a", b"", body).unwrap();
        };
        match command[0] {
            REFUSE_PUT => put(store, &command[1 + REFUSED..]),
            PUT_REFUSE => put(store, &command[1..=LARGE]),
            PUT => put(store, &command[1..]),
            _ => drop(store.remove(number(&command[1..]), Erase::Yes)),
        }
        store.set_command(None);
    }

    fn commit(&mut self, group: usize, kind: u8, body: &[u8]) {
        let (log, command) = (self.log(group), Bytes::from([&[kind], body].concat()));
        let index = log.next_index();
        log.append(index, vec![command.clone()], drop).unwrap();
        self.flush_wal();
        self.apply(group, index, command);
    }

    /// The WAL catches the panic that stands for a power failure, so this raises it again.
    fn flush_wal(&self) {
        while self.wal.commit_pending() {}
        if HAS_LOST_POWER.get() {
            resume_unwind(Box::new(Stopped));
        }
    }

    fn put(&mut self, group: usize, len: usize) {
        self.commit(
            group,
            PUT,
            &payload(group, self.log(group).next_index(), len),
        );
    }

    fn checkpoint(&mut self, group: usize) {
        let last = self.log(group).next_index() - 1;
        self.stores[group].checkpoint(&last.to_le_bytes()).unwrap();
        self.log(group).purge_to(last).unwrap();
        self.flush_wal();
        self.wal.trim_lent_segments().unwrap();
    }

    /// Both stores with 50 large messages, interleaved in the WAL.
    fn filled() -> Server {
        let mut server = Server::start(&SimFs::new(1), SyncPolicy::Always);
        (0..100).for_each(|turn| server.put(turn % 2, LARGE));
        (0..2).for_each(|group| server.checkpoint(group));
        server
    }

    fn has(&self, group: usize, seq: u64) -> bool {
        matches!(self.stores[group].get(seq), Ok(Some(it)) if it.payload == payload(group, seq, LARGE))
    }

    fn files(&self, dir: &str, end: &str) -> Vec<PathBuf> {
        let entries = self
            .fs
            .read_dir(Path::new(dir))
            .unwrap_or_default()
            .into_iter();
        entries
            .filter(|entry| entry.name.ends_with(end))
            .map(|entry| Path::new(dir).join(entry.name))
            .collect()
    }

    fn is_on_disk(&self, group: usize, seq: u64) -> bool {
        let marker = payload(group, seq, 16);
        let mut files = ["/0", "/1", "/wal"]
            .into_iter()
            .flat_map(|dir| self.files(dir, ""));
        files.any(|path| {
            read_file(&self.fs, &path, u64::MAX)
                .unwrap()
                .windows(marker.len())
                .any(|it| it == marker)
        })
    }
}

#[test]
fn large_payloads_are_written_once() {
    let server = Server::filled();
    let written = server.fs.counters().bytes_written as usize;
    assert!(written < 120 * LARGE, "{written}");
    assert!((1..=50).all(|seq| server.has(0, seq) && server.has(1, seq)));
    let last = server
        .fs
        .open(&server.files("/wal", ".log")[0], OpenMode::Read);
    assert_ne!(
        last.unwrap().len().unwrap(),
        32 << 10,
        "earlier releases would reuse it"
    );
}

#[test]
fn borrowed_payloads_are_read_from_the_page_cache_without_waiting() {
    for len in [2 << 10, 16 << 10, 20_001] {
        let mut server = Server::with_default_sizes();
        (0..200).for_each(|_| server.put(0, len));
        server.checkpoint(0);
        // This opens the files.
        server.stores[0].get(200).unwrap();
        for seq in 100..200 {
            let message = crate::without_waiting(|| server.stores[0].get(seq));
            assert_eq!(message.unwrap().unwrap().payload, payload(0, seq, len));
        }
    }
}

#[test]
fn payloads_from_2_kib_are_written_once_and_read_with_few_calls() {
    const BYTES: usize = 2 << 20;
    for len in [2 << 10, 4 << 10, 16 << 10, 32 << 10] {
        let mut server = Server::with_default_sizes();
        let count = (BYTES / len) as u64;
        for _ in 0..count {
            server.log(0).set_state_lazy(1, "committed".into()).unwrap();
            server.put(0, len);
        }
        server.checkpoint(0);
        let before = server.fs.counters();
        let written = before.bytes_written as usize;
        assert!(written < BYTES * 5 / 4, "{len}: {written}");
        for seq in 1..=count {
            let found = server.stores[0].get(seq).unwrap().unwrap();
            assert!(found.payload == payload(0, seq, len), "{len}: {seq}");
        }
        let reads = server.fs.counters().reads - before.reads;
        assert!(reads < 64, "{len}: {reads}");
    }
}

#[test]
fn scattered_or_short_lived_payloads_keep_no_wal_segment() {
    // What follows each payload of the first store.
    let steps: [fn(&mut Server, u64); 3] = [
        |server, _| server.put(1, 16 << 10),
        |server, _| server.put(0, 100),
        |server, seq| assert!(server.stores[0].remove(seq, Erase::No).unwrap()),
    ];
    for step in steps {
        let mut server = Server::with_default_sizes();
        for _ in 0..20 {
            let seq = server.log(0).next_index();
            server.put(0, 16 << 10);
            step(&mut server, seq);
        }
        assert_eq!(server.fs.counters().links, 0);
    }
}

#[test]
fn a_store_with_a_small_share_of_the_wal_borrows_every_payload() {
    let mut server = Server::start(&SimFs::new(1), SyncPolicy::Always);
    let len = OPTIONS.borrow_alone_bytes_min;
    let check = |server: &Server, seq| {
        let found = server.stores[0].get(seq).unwrap().unwrap();
        assert_eq!(found.payload, payload(0, seq, len));
    };
    for seq in 1..=6 {
        server.put(0, len);
        check(&server, seq);
        (0..10).for_each(|_| server.put(1, LARGE));
    }
    (0..2).for_each(|group| server.checkpoint(group));
    assert_eq!(
        [".seg", ".wal"].map(|end| server.files("/0", end).len()),
        [3, 6]
    );
    server.fs.crash();
    let server = Server::start(&server.fs, SyncPolicy::Always);
    (1..=6).for_each(|seq| check(&server, seq));
}

#[test]
fn no_link_keeps_what_was_erased_or_deleted() {
    let mut server = Server::filled();
    server.commit(1, ERASE, &2u64.to_le_bytes());
    (0..2).for_each(|_| server.checkpoint(1));
    assert!(!server.is_on_disk(1, 2) && server.has(1, 3));

    server.stores.pop();
    server.wal.trim_lent_segments().unwrap();
    assert!(server.is_on_disk(1, 20), "it is only closed");
    let free = || server.fs.space(Path::new("/")).unwrap().free as usize;
    server.fs.remove_dir_all(Path::new("/1")).unwrap();
    let before = free();
    server.wal.trim_lent_segments().unwrap();
    assert!(!server.is_on_disk(1, 20) && free() > before + 30 * LARGE);
    assert!((1..=50).all(|seq| server.has(0, seq)));
}

#[test]
fn a_command_that_is_not_the_logged_one_is_copied() {
    let mut server = Server::start(&SimFs::new(1), SyncPolicy::Always);
    server
        .log(0)
        .append(1, vec![vec![PUT; LARGE + 1].into()], drop)
        .unwrap();
    while server.wal.commit_pending() {}
    server.apply(0, 1, [vec![PUT], payload(0, 1, LARGE)].concat().into());
    assert!(server.has(0, 1));
}

#[test]
fn a_store_that_may_not_borrow_copies_the_payloads_before_it_archives() {
    let mut server = Server::filled();
    server.stores[0] = FileStore::open(Arc::new(server.fs.clone()), "/0", OPTIONS).unwrap();
    let may_upload = |store: &FileStore| store.next_upload(Compression::None, 1, 0).is_some();
    assert!(!may_upload(&server.stores[0]));
    crate::tests::repack(&mut server.stores[0], Compression::None);
    (0..2).for_each(|_| server.checkpoint(0));
    assert!(may_upload(&server.stores[0]) && server.files("/0", ".wal").is_empty());
    assert!((1..=50).all(|seq| server.has(0, seq)));
}

#[test]
fn a_lost_file_costs_only_its_own_segment() {
    for end in [".map", ".wal", ".seg", ".idx"] {
        let mut server = Server::filled();
        server.checkpoint(0);
        server.fs.remove_file(&server.files("/0", end)[0]).unwrap();
        server.fs.kill();
        let server = Server::start(&server.fs, SyncPolicy::Always);
        assert_eq!(server.has(0, 1), end == ".idx");
        assert_eq!(server.stores[0].damaged().contains(&1), end != ".idx");
        assert!((10..=50).all(|seq| server.has(0, seq)) && (1..=50).all(|seq| server.has(1, seq)));
    }
}

#[test]
fn a_paged_segment_keeps_no_map_in_memory() {
    let check = |server: &Server| {
        assert!((1..=50).all(|seq| server.has(0, seq)));
        let blocks = server.stores[0].index.blocks.iter();
        let paged = Vec::from_iter(blocks.filter(|block| block.paged().is_some()));
        assert!(paged.iter().any(|block| block.data.borrowed.is_some()));
        assert!(paged.iter().all(|block| block.data.map_memory_bytes() == 0));
    };
    let mut server = Server::filled();
    server.checkpoint(0);
    check(&server);
    server.fs.crash();
    let mut server = Server::start(&server.fs, SyncPolicy::Always);
    check(&server);

    // This trim has only the files of the maps.
    server.stores.pop();
    server.fs.remove_dir_all(Path::new("/1")).unwrap();
    server.wal.trim_lent_segments().unwrap();
    assert!(!server.is_on_disk(1, 20));
    check(&server);
}

#[test]
fn the_log_starts_on_a_full_disk_although_its_last_segment_is_lent() {
    let fs = SimFs::new(1);
    let mut server = Server::start(&fs, SyncPolicy::Always);
    server.put(0, LARGE);
    server.checkpoint(0);
    assert!(server.wal.give_up_spare().unwrap());
    let space = fs.space(Path::new("/")).unwrap();
    fs.set_capacity_bytes(Some(space.total - space.free));
    fs.kill();
    assert!(Server::start(&fs, SyncPolicy::Always).has(0, 1));
}

#[test]
fn the_disk_work_of_one_store_follows_its_segments_and_not_its_payloads() {
    let fs = SimFs::new(1);
    let mut server = Server::start(&fs, SyncPolicy::Always);
    let before = fs.counters();
    (0..50).for_each(|_| server.put(0, LARGE));
    let filled = fs.counters();
    assert_eq!(filled.reads, before.reads);
    server.stores[0].checkpoint(&50u64.to_le_bytes()).unwrap();
    assert_eq!(fs.counters().dir_syncs, filled.dir_syncs + 2);
    server.checkpoint(0);
    assert!((1..=2 * filled.links).contains(&fs.counters().holes));
}

#[test]
fn values_between_the_entries_of_one_store_cost_no_holes() {
    let fs = SimFs::new(1);
    let mut server = Server::start(&fs, SyncPolicy::Always);
    for _ in 0..50 {
        server.log(0).set_state_lazy(1, "committed".into()).unwrap();
        server.put(0, LARGE);
    }
    server.checkpoint(0);
    assert!((1..=2 * fs.counters().links).contains(&fs.counters().holes));
    assert!((1..=50).all(|seq| server.has(0, seq)));
}

#[test]
fn a_small_message_between_borrowed_payloads_is_erased() {
    for group in 0..2 {
        let mut server = Server::start(&SimFs::new(1), SyncPolicy::Always);
        server.put(0, LARGE);
        let seq = server.log(group).next_index();
        server.put(group, 20);
        (0..20).for_each(|_| server.put(0, LARGE));
        (0..2).for_each(|group| server.checkpoint(group));
        server.commit(group, ERASE, &seq.to_le_bytes());
        (0..2).for_each(|_| server.checkpoint(group));
        assert!(!server.is_on_disk(group, seq) && server.has(0, 1));
    }
}

#[test]
fn a_refused_message_between_borrowed_payloads_does_not_stay() {
    for kind in [REFUSE_PUT, PUT_REFUSE] {
        for restarts in [false, true] {
            let mut server = Server::start(&SimFs::new(1), SyncPolicy::Always);
            server.put(0, LARGE);
            let mut messages = [payload(0, 99, REFUSED), payload(0, 2, LARGE)];
            if kind == PUT_REFUSE {
                messages.reverse();
            }
            server.commit(0, kind, &messages.concat());
            (0..20).for_each(|_| server.put(0, LARGE));
            assert!(server.is_on_disk(0, 99));
            if restarts {
                server.stores[0].checkpoint(&22u64.to_le_bytes()).unwrap();
                let fs = server.fs.clone();
                drop(server);
                fs.crash();
                server = Server::start(&fs, SyncPolicy::Always);
            }
            server.checkpoint(0);
            assert!(!server.is_on_disk(0, 99), "{kind}, {restarts}");
            assert!((1..=22).all(|seq| server.has(0, seq)));
        }
    }
}

#[test]
fn a_segment_that_cannot_be_linked_is_tried_once_and_stays_reusable() {
    let fs = SimFs::new(1);
    let mut server = Server::start(&fs, SyncPolicy::Always);
    fs.fail_next(SimOp::Link);
    (0..3).for_each(|_| server.put(0, LARGE));
    assert!(fs.counters().links == 0 && server.has(0, 1));
    let segment = fs.open(&server.files("/wal", ".log")[0], OpenMode::Read);
    assert_eq!(segment.unwrap().len().unwrap(), 32 << 10);
}

/// The commands that a group was given, and how many of them must survive.
#[derive(Default)]
struct History {
    commands: Vec<(u8, Vec<u8>)>,
    durable: usize,
}

impl History {
    fn check(&mut self, server: &Server, group: usize) {
        let kept = server.log(group).next_index() - 1;
        assert!(kept as usize >= self.durable);
        self.commands.truncate(kept as usize);
        let mut expected = BTreeMap::new();
        for (seq, (kind, body)) in (1..).zip(&self.commands) {
            match *kind {
                PUT => expected.insert(seq, &body[..]),
                _ => expected.remove(&number(body)),
            };
        }
        for seq in 1..=kept {
            let found = server.stores[group].get(seq).unwrap().map(|it| it.payload);
            assert!(
                found.as_deref() == expected.get(&seq).copied(),
                "{group}:{seq}"
            );
        }
    }

    fn step(&mut self, server: &mut Server, group: usize, action: u8, size: usize) {
        let next = self.commands.len() as u64 + 1;
        let (kind, body) = match action {
            0..12 => (PUT, payload(group, next, size)),
            12..14 => (ERASE, (size as u64 % next).to_le_bytes().into()),
            14 => return server.fs.fail_next(SimOp::Link),
            _ => {
                server.checkpoint(group);
                return self.durable = self.commands.len();
            }
        };
        self.commands.push((kind, body.clone()));
        server.commit(group, kind, &body);
    }
}

struct Stopped;

thread_local! {
    static HAS_LOST_POWER: Cell<bool> = const { Cell::new(false) };
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::with_cases(48) })]

    /// Each life ends after a random number of fsyncs, also within its start, a checkpoint or a trim.
    #[test]
    fn nothing_durable_is_lost_wherever_the_power_fails(
        seed in any::<u64>(),
        lives in prop::collection::vec(
            (0..150u64, prop::collection::vec((0..2usize, 0..18u8, 0..5000usize), 0..60)),
            1..6,
        ),
    ) {
        let sync = [SyncPolicy::Always, SyncPolicy::Interval(Duration::from_secs(1))][seed as usize % 2];
        let (fs, mut histories) = (SimFs::new(seed), [History::default(), History::default()]);
        for (syncs, steps) in lives.into_iter().chain([(u64::MAX, Vec::new())]) {
            let left = AtomicU64::new(syncs);
            fs.during_sync(move |_| {
                if left.fetch_sub(1, Ordering::Relaxed) == 0 {
                    HAS_LOST_POWER.set(true);
                    resume_unwind(Box::new(Stopped));
                }
            });
            let life = catch_unwind(AssertUnwindSafe(|| {
                let mut server = Server::start(&fs, sync);
                (0..2).for_each(|group| histories[group].check(&server, group));
                for (group, action, size) in steps {
                    let history = &mut histories[group];
                    history.step(&mut server, group, action, size);
                    if sync == SyncPolicy::Always {
                        history.durable = history.commands.len();
                    }
                }
                (0..2).for_each(|group| histories[group].check(&server, group));
            }));
            HAS_LOST_POWER.set(false);
            prop_assert!(life.err().is_none_or(|panic| panic.is::<Stopped>()));
            match syncs % 4 {
                0 => fs.kill(),
                _ => fs.crash(),
            }
        }
    }
}
