use storage::fs::{SimFs, SimOp};

use super::*;
use crate::tests::{open, open_encrypted, put, repack};
use crate::{ColdRead, Compression, FileStore, MessageStore, without_waiting};

const MESSAGES: u64 = 600;

fn filled(mut store: FileStore) -> FileStore {
    (1..=MESSAGES).for_each(|seq| put(&mut store, seq, "a"));
    store.checkpoint(b"").unwrap();
    store
}

/// As with sidecars of the formats without times, where they come from the records.
fn without_times(mut store: FileStore) -> FileStore {
    for block in &mut store.index.blocks {
        block.data.times = None;
    }
    store
}

fn cold(store: &FileStore, seq: u64) -> ColdRead {
    match without_waiting(|| store.get(seq)) {
        Err(Error::Cold(read)) => *read,
        other => panic!("not cold: {other:?}"),
    }
}

/// Reads all messages, none after its predecessor. Returns the number of file reads.
fn read_scattered(fs: &SimFs, store: &FileStore) -> u64 {
    let before = fs.counters().reads;
    for seq in (0..MESSAGES).map(|n| n * 77 % MESSAGES + 1) {
        assert_eq!(
            store.get(seq).unwrap().unwrap().payload,
            format!("payload {seq}")
        );
    }
    fs.counters().reads - before
}

#[test]
fn readers_share_a_cold_read_whose_result_outlasts_the_buffers() {
    let fs = SimFs::new(1);
    let mut store = filled(open(&fs));
    let before = fs.counters().reads;
    let reads = [cold(&store, 5), cold(&store, 5)];
    assert_eq!(fs.counters().reads, before);
    let _loaded = reads.map(ColdRead::run);
    (0..2).for_each(|_| store.relax());
    assert!(without_waiting(|| store.get(5)).unwrap().is_some());
    assert_eq!(fs.counters().reads, before + 1);
}

#[test]
fn a_cold_read_that_fails_or_is_outdated_corrupts_nothing() {
    let fs = SimFs::new(1);
    let mut store = filled(open(&fs));
    fs.fail_next(SimOp::Open);
    let _failed = cold(&store, 5).run();
    assert!(without_waiting(|| store.get(5)).unwrap().is_some());

    let outdated = cold(&store, 50);
    repack(&mut store, Compression::S2);
    (0..3).for_each(|_| store.checkpoint(b"").unwrap());
    let _outdated = outdated.run();
    read_scattered(&fs, &store);
    assert!(store.damaged().is_empty());
}

#[test]
fn a_search_by_time_does_not_skip_cold_messages() {
    let fs = SimFs::new(1);
    let (store, mut loaded) = (without_times(filled(open(&fs))), Vec::new());
    fs.disable_page_cache();
    assert_eq!(without_waiting(|| store.first_time_ns()), 1_000_000_000);
    let found = loop {
        match without_waiting(|| store.seq_at_time(123_000_000_000)) {
            Err(Error::Cold(read)) => loaded.push(read.run()),
            found => break found.unwrap(),
        }
    };
    assert!(found == 123 && !loaded.is_empty());
}

#[test]
fn stores_share_a_bounded_cache_of_frames() {
    // Room for the frames of one store.
    let cache = Arc::new(ReadCache::new(100 << 10));
    let [(fs, store), (other_fs, other)] = [1, 2].map(|seed| {
        let fs = SimFs::new(seed);
        let mut store = filled(open_encrypted(&fs, "key", None, 1));
        store.share_cache(cache.clone());
        (fs, store)
    });
    assert!(read_scattered(&fs, &store) > 0);
    assert_eq!(read_scattered(&fs, &store), 0);
    read_scattered(&other_fs, &other);
    assert!(read_scattered(&fs, &store) > 0);
}

#[test]
fn random_reads_do_not_displace_read_ahead() {
    let (mut buffers, budget) = (Buffers::default(), buffers::ChunkBudget::new(0));
    for block_id in 0..100 {
        let bytes = vec![0; if block_id == 0 { 64 << 10 } else { 100 }].into();
        buffers.keep_chunk(
            Chunk {
                block_id,
                start: 0,
                bytes,
            },
            &budget,
        );
    }
    assert!(buffers.find(0, &(0..100)).is_some());
}

#[test]
fn a_file_that_is_replaced_during_a_read_is_not_kept() {
    let fs = SimFs::new(1);
    let store = filled(open(&fs));
    let (reader, block_id) = (&store.records.reader, store.index.blocks[0].id);
    let buffers = Arc::downgrade(&reader.buffers);
    fs.before_read(move || buffers.upgrade().unwrap().lock().forget(block_id));
    store.get(1).unwrap();
    assert!(reader.buffers.lock().file(block_id).is_none());
}

#[test]
fn expiry_reads_for_each_segment_and_not_for_each_message() {
    let fs = SimFs::new(1);
    let options = crate::FileOptions {
        segment_size_bytes: 4000,
        ..crate::tests::TINY
    };
    let mut store = filled(FileStore::open(Arc::new(fs.clone()), "/store", options).unwrap());
    let (before, segments) = (fs.counters().reads, store.index.blocks.len() as u64);
    for seq in 2..=MESSAGES {
        let time_ns = seq as i64 * 1_000_000_000;
        assert_eq!(store.seq_at_time(time_ns).unwrap(), seq);
        store.compact(seq).unwrap();
        assert_eq!(store.first_time_ns(), time_ns);
        (0..2).for_each(|_| store.relax());
    }
    assert!(fs.counters().reads - before <= 3 * segments);
}

#[test]
fn scattered_reads_of_a_slow_disk_grow_to_regions() {
    let count_reads = |is_slow: bool| {
        let fs = SimFs::new(1);
        let mut store =
            FileStore::open(Arc::new(fs.clone()), "/store", Default::default()).unwrap();
        store.share_cache(Arc::new(ReadCache::new(4 << 20)));
        let payload = |seq: u64| seq.to_le_bytes().repeat(400);
        (1..=MESSAGES).for_each(|seq| store.append(seq, 0, b"a", b"", &payload(seq)).unwrap());
        store.checkpoint(b"").unwrap();
        fs.disable_page_cache();
        let before = fs.counters().reads;
        for seq in (1..=MESSAGES).map(|n| n * 277 % MESSAGES + 1) {
            if let Err(Error::Cold(read)) = without_waiting(|| store.get(seq)) {
                let loaded = read.run();
                if is_slow {
                    loaded.note_slow();
                }
            }
            let message = without_waiting(|| store.get(seq)).unwrap();
            assert_eq!(message.unwrap().payload, payload(seq));
        }
        fs.counters().reads - before
    };
    // Eight regions.
    assert!(count_reads(true) <= 3 * 8);
    assert!(count_reads(false) > 10 * 8);
}

#[test]
fn a_search_by_time_fails_while_the_disk_does() {
    let fs = SimFs::new(1);
    let (store, failing) = (without_times(filled(open(&fs))), fs.clone());
    fs.before_read(move || failing.fail_next(SimOp::Read));
    assert!(matches!(
        store.seq_at_time(2_000_000_000),
        Err(Error::Unreadable { .. })
    ));
    assert_eq!(store.first_time_ns(), 0);
    fs.before_read(|| {});
    assert_eq!(store.seq_at_time(2_000_000_000).unwrap(), 2);
    assert_eq!(store.first_time_ns(), 1_000_000_000);
}

#[test]
fn a_lost_segment_does_not_make_those_before_it_look_old() {
    let fs = SimFs::new(1);
    let store = without_times(filled(open(&fs)));
    let lost = &store.index.blocks[store.index.blocks.len() / 2];
    let name = crate::file::SegmentName::of(lost);
    for file in [name.segment_file(), name.sidecar_file()] {
        storage::fs::write_file(&fs, &store.records.dir.join(file), b"").unwrap();
    }
    assert!(store.time_of(lost.base_seq).is_err());
    for seq in (1..lost.base_seq).chain(lost.last_seq() + 1..=MESSAGES) {
        assert_eq!(store.seq_at_time(seq as i64 * 1_000_000_000).unwrap(), seq);
    }
}

#[test]
fn a_segment_that_was_lost_before_the_start_hides_no_earlier_time() {
    let fs = SimFs::new(1);
    let mut store = filled(open(&fs));
    store.checkpoint(b"").unwrap();
    let lost = &store.index.blocks[store.index.blocks.len() / 2];
    let (name, seqs) = (crate::file::SegmentName::of(lost), lost.seqs());
    for file in [name.segment_file(), name.sidecar_file()] {
        fs.remove_file(&store.records.dir.join(file)).unwrap();
    }
    drop(store);
    let store = open(&fs);
    assert!(store.damaged().into_iter().eq(seqs.clone()));
    for seq in (1..seqs.start).chain(seqs.end..=MESSAGES) {
        assert_eq!(store.seq_at_time(seq as i64 * 1_000_000_000).unwrap(), seq);
    }
}

#[test]
fn the_recent_chunks_of_all_stores_have_one_limit() {
    let (budget, bytes) = (
        buffers::ChunkBudget::new(8 << 20),
        Bytes::from(vec![0; 1 << 20]),
    );
    let mut stores: Vec<Buffers> = (0..100).map(|_| Buffers::default()).collect();
    for buffers in &mut stores {
        let chunk = Chunk {
            block_id: 1,
            start: 0,
            bytes: bytes.clone(),
        };
        buffers.keep_chunk(chunk, &budget);
    }
    assert_eq!(budget.used_bytes(), 8 << 20);
    drop(stores);
    assert_eq!(budget.used_bytes(), 0);
}

#[test]
fn an_unreadable_message_can_be_repaired_and_is_not_lost_otherwise() {
    let fs = SimFs::new(1);
    let copy = filled(open(&SimFs::new(1))).get(5).unwrap().unwrap();
    let (mut store, failing) = (filled(open(&fs)), fs.clone());
    fs.before_read(move || failing.fail_next(SimOp::Read));
    for seq in [5, 6] {
        assert_eq!(store.get(seq).unwrap_err().seq_to_repair(), Some(seq));
    }
    store.repair(copy).unwrap();
    assert!(store.get(5).unwrap().is_some());
    assert_eq!(store.damaged(), [6]);
    // The repair makes these try to rewrite the segment.
    (0..3).for_each(|_| store.checkpoint(b"").unwrap());
    fs.before_read(|| {});
    assert!(store.get(6).unwrap().is_some());
    drop(store);
    assert!(open(&fs).get(6).unwrap().is_some());
}

#[test]
fn the_limit_on_open_files_can_only_be_lowered() {
    for (limit, expected) in [(0, 0), (3, 3), (u64::MAX, 512)] {
        let mut cache = crate::ReadCache::new(1 << 20);
        cache.limit_files(limit);
        let mut slots = Vec::from_iter(std::iter::from_fn(|| cache.file_slot()).take(1000));
        assert_eq!(slots.len(), expected);
        slots.clear();
        assert_eq!(cache.file_slot().is_some(), limit > 0);
    }
}

/// A store with this many messages of one size, and the bytes of their records.
fn with_payloads(fs: &SimFs, count: u64, len: usize) -> (FileStore, u64) {
    let mut store = FileStore::open(Arc::new(fs.clone()), "/store", Default::default()).unwrap();
    store.share_cache(Arc::new(ReadCache::new(8 << 20)));
    for seq in 1..=count {
        let payload = vec![seq as u8; len];
        store.append(seq, 0, b"a", b"", &payload).unwrap();
    }
    store.checkpoint(b"").unwrap();
    let size_bytes = store.state().bytes;
    (store, size_bytes)
}

/// Reads messages of [`with_payloads`] as a consumer does. Returns the bytes that were read from files.
fn read_payloads(fs: &SimFs, store: &FileStore, seqs: impl IntoIterator<Item = u64>) -> u64 {
    let before = fs.counters().bytes_read;
    for seq in seqs {
        let mut loaded = Vec::new();
        let message = loop {
            match without_waiting(|| store.get(seq)) {
                Err(Error::Cold(read)) => loaded.push(read.run()),
                message => break message.unwrap().unwrap(),
            }
        };
        assert!(loaded.len() <= 1);
        assert_eq!(message.payload, vec![seq as u8; message.payload.len()]);
    }
    fs.counters().bytes_read - before
}

#[test]
fn a_scan_reads_large_records_once() {
    for len in [8 << 10, 16 << 10, 100_000, 128 << 10, 300_000] {
        let fs = SimFs::new(1);
        let (store, size_bytes) = with_payloads(&fs, 20, len);
        assert!(read_payloads(&fs, &store, 1..=20) <= size_bytes, "{len}");
    }
}

#[test]
fn scattered_reads_of_large_records_read_nothing_else() {
    let fs = SimFs::new(1);
    let (store, size_bytes) = with_payloads(&fs, 100, 16 << 10);
    // This opens the file.
    read_payloads(&fs, &store, [100]);
    let seqs = (1..=5).flat_map(|first| (first..=100).step_by(20));
    assert_eq!(read_payloads(&fs, &store, seqs), size_bytes / 4);
}

#[test]
fn consumers_that_follow_each_other_share_their_reads() {
    let fs = SimFs::new(1);
    let (store, size_bytes) = with_payloads(&fs, 320, 16 << 10);
    let runs = (0..20).flat_map(|run| std::iter::repeat_n(run * 16 + 1..=run * 16 + 16, 4));
    assert!(read_payloads(&fs, &store, runs.flatten()) < size_bytes * 5 / 4);
}
