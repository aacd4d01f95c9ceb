//! Both stores against the simplest thing that gives the same answers, through random histories
//! with checkpoints, crashes and a device that fills up.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use proptest::prelude::*;
use storage::fs::{SimFs, SimOp};

use crate::{
    Archival, Assembly, Checkpoint, Checkpointed, Compression, Download, Erase, Error, FileOptions,
    FileStore, Filters, MemoryStore, MessageStore, ObjectWriter, Purge, ReadLimits, Repacked,
    Rewrite, Rewritten, State, StoredMessage, Uploaded,
};

use super::{TINY, encrypted, filters};

const SUBJECTS: &[&str] = &[
    "a", "b", "a.1", "a.2", "a.2.x", "b.1", "b.2", "c.1.x", "c.2.x",
];
const PATTERNS: &[&[&str]] = &[
    &[],
    &["a"],
    &["a.*"],
    &["*.*.x"],
    &["a", "b.2"],
    &["b.>"],
    &["z"],
];

#[derive(Debug, Clone)]
enum Step {
    Append {
        gap: u64,
        subject: usize,
        headers: usize,
        payload: usize,
    },
    Remove {
        pick: usize,
        erase: bool,
    },
    Purge {
        filters: usize,
        below: u64,
        keep: u64,
    },
    Compact {
        below: u64,
    },
    Skip {
        gap: u64,
    },
    Reset,
    Checkpoint,
    /// The next phase of a checkpoint that runs beside the other steps.
    Advance,
    Reopen,
    Crash,
    FillUp,
    MakeRoom,
    Fail {
        what: usize,
    },
    Repack {
        compression: Compression,
    },
    /// Takes over what was repacked some steps ago.
    TakeOver,
    /// Archives a segment that has no message from this part of the stream on.
    Archive {
        below: u64,
    },
    /// Prepares a segment for doing without its file or its own object.
    Release {
        seq: u64,
    },
    /// Tells the store what was archived some steps ago.
    Archived,
    /// Has an archived segment come back.
    Return {
        all: bool,
    },
}

fn step() -> impl Strategy<Value = Step> {
    let append = (
        prop_oneof![9 => Just(1u64), 1 => 2u64..6],
        0..SUBJECTS.len(),
        0usize..60,
        0usize..150,
    )
        .prop_map(|(gap, subject, headers, payload)| Step::Append {
            gap,
            subject,
            headers,
            payload,
        });
    prop_oneof![
        40 => append,
        16 => (any::<usize>(), any::<bool>()).prop_map(|(pick, erase)| Step::Remove { pick, erase }),
        2 => (0..PATTERNS.len(), any::<u64>(), 0u64..4)
            .prop_map(|(filters, below, keep)| Step::Purge { filters, below, keep }),
        1 => any::<u64>().prop_map(|below| Step::Compact { below }),
        1 => (1u64..8).prop_map(|gap| Step::Skip { gap }),
        1 => Just(Step::Reset),
        8 => Just(Step::Checkpoint),
        25 => Just(Step::Advance),
        2 => Just(Step::Reopen),
        3 => Just(Step::Crash),
        1 => Just(Step::FillUp),
        2 => Just(Step::MakeRoom),
        1 => (0usize..4).prop_map(|what| Step::Fail { what }),
        8 => any::<bool>().prop_map(|s2| Step::Repack {
            compression: if s2 { Compression::S2 } else { Compression::None },
        }),
        8 => Just(Step::TakeOver),
        12 => any::<u64>().prop_map(|below| Step::Archive { below }),
        8 => any::<u64>().prop_map(|seq| Step::Release { seq }),
        16 => Just(Step::Archived),
        4 => any::<bool>().prop_map(|all| Step::Return { all }),
    ]
}

#[derive(Debug, Clone, Default)]
struct Model {
    messages: BTreeMap<u64, StoredMessage>,
    last_seq: u64,
    last_time_ns: i64,
}

impl Model {
    fn matching<'a>(&'a self, filters: &'a Filters) -> impl DoubleEndedIterator<Item = u64> + 'a {
        let fits = |(_, message): &(&u64, &StoredMessage)| filters.matches(&message.subject);
        self.messages.iter().filter(fits).map(|(seq, _)| *seq)
    }

    fn state(&self, store: &dyn MessageStore) -> State {
        let size = |m: &StoredMessage| {
            store.message_size(m.subject.len(), m.headers.len(), m.payload.len())
        };
        let first = self.messages.values().next();
        let mut subjects: Vec<&Bytes> = self.messages.values().map(|m| &m.subject).collect();
        subjects.sort();
        subjects.dedup();
        let messages = self.messages.len() as u64;
        let empty = if self.last_seq == 0 {
            0
        } else {
            self.last_seq + 1
        };
        State {
            messages,
            bytes: self.messages.values().map(size).sum(),
            first_seq: first.map_or(empty, |m| m.seq),
            last_seq: self.last_seq,
            last_time_ns: self.last_time_ns,
            num_deleted: first.map_or(0, |m| self.last_seq - m.seq + 1 - messages),
            num_subjects: subjects.len() as u64,
        }
    }
}

/// A change, applied to the model and to a store.
fn change(step: &Step, model: &mut Model, store: &mut dyn MessageStore) {
    match *step {
        Step::Append {
            gap,
            subject,
            headers,
            payload,
        } => {
            let seq = model.last_seq + gap;
            let bytes = |len: usize| Bytes::from(vec![seq as u8; len]);
            let message = StoredMessage {
                seq,
                time_ns: seq as i64 * 1000,
                subject: Bytes::from_static(SUBJECTS[subject].as_bytes()),
                headers: bytes(headers.saturating_sub(30)),
                payload: bytes(payload),
            };
            let StoredMessage {
                time_ns,
                subject,
                headers,
                payload,
                ..
            } = &message;
            store
                .append(seq, *time_ns, subject, headers, payload)
                .expect("stored");
            (model.last_seq, model.last_time_ns) = (seq, *time_ns);
            model.messages.insert(seq, message);
        }
        Step::Remove { pick, erase } => {
            let seq = pick as u64 % (model.last_seq + 1);
            let erase = if erase { Erase::Yes } else { Erase::No };
            let removed = store.remove(seq, erase).expect("removed");
            assert_eq!(removed, model.messages.remove(&seq).is_some());
        }
        Step::Purge {
            filters: at,
            below,
            keep,
        } => {
            let before_seq = below % (model.last_seq + 3);
            let purge = Purge {
                filters: filters(PATTERNS[at]),
                before_seq,
                keep,
            };
            let matching: Vec<u64> = model.matching(&purge.filters).collect();
            let old = &matching[..matching.len().saturating_sub(keep as usize)];
            let gone: Vec<u64> = old
                .iter()
                .copied()
                .filter(|seq| *seq < before_seq)
                .collect();
            gone.iter().for_each(|seq| drop(model.messages.remove(seq)));
            assert_eq!(store.purge(&purge).expect("purged"), gone.len() as u64);
        }
        Step::Compact { below } => {
            let first_seq = below % (model.last_seq + 4);
            let kept = model.messages.split_off(&first_seq);
            let gone = std::mem::replace(&mut model.messages, kept);
            model.last_seq = model.last_seq.max(first_seq.saturating_sub(1));
            assert_eq!(
                store.compact(first_seq).expect("compacted"),
                gone.len() as u64
            );
        }
        Step::Skip { gap } => {
            store.skip_to(model.last_seq + gap);
            model.last_seq += gap - 1;
        }
        Step::Reset => {
            store.reset();
            *model = Model::default();
        }
        _ => {}
    }
}

/// Objects by name, as an archive has them.
type Objects = BTreeMap<String, Bytes>;

/// Rebuilds a segment from objects that begin and end elsewhere.
fn assemble(model: &Model, download: Download) -> Assembly {
    let mut assembly = download.assemble();
    while let Some(seq) = assembly.next_missing(0) {
        let messages = model.messages.range(seq.saturating_sub(1)..).take(3);
        let mut writer = ObjectWriter::new(Compression::None, None);
        writer.add(&Vec::from_iter(
            messages.map(|(_, message)| message.clone()),
        ));
        assert!(assembly.add(&writer.finish(), None));
    }
    assembly
}

/// Compares a message, for which the archive may be needed.
fn compare_message(model: &Model, store: &dyn MessageStore, objects: &Objects, seq: u64) {
    let mut found = store.get(seq);
    if let Err(Error::Archived { seq: archived }) = found {
        assert_eq!(archived, seq);
        let download = store.download(seq).expect("it is archived");
        let copied = if download.is_shared() {
            assemble(model, download).copy()
        } else {
            let content = &objects[&download.object()];
            assert!(download.is(content));
            download.copy(content)
        };
        if copied.and_then(|copy| store.keep_copy(copy)).is_err() {
            // The disk is full, or failed once.
            return;
        }
        found = store.get(seq);
    }
    assert_eq!(found.expect("readable").as_ref(), model.messages.get(&seq));
}

/// Compares all that can be asked, around one sequence.
fn compare(model: &Model, store: &dyn MessageStore, kept: &[Filters], probe: u64) {
    assert_eq!(store.state(), model.state(store));
    let first = model.messages.values().next();
    assert_eq!(store.first_time_ns(), first.map_or(0, |m| m.time_ns));
    let expected = model.messages.get(&probe);
    let time_ns = store.time_of(probe).expect("known");
    assert_eq!(time_ns, expected.map(|message| message.time_ns));
    let size =
        |m: &StoredMessage| store.message_size(m.subject.len(), m.headers.len(), m.payload.len());
    let size_bytes = store.size_of(probe).expect("known");
    assert_eq!(size_bytes, expected.map(size));
    for filters in kept {
        let from: Vec<u64> = model
            .matching(filters)
            .filter(|seq| *seq >= probe)
            .collect();
        assert_eq!(
            store.next_matching(filters, probe),
            from.first().copied(),
            "{filters:?}"
        );
        assert_eq!(
            store.count_matching(filters, probe),
            from.len() as u64,
            "{filters:?}"
        );
        let last = model.matching(filters).rfind(|seq| *seq <= probe);
        assert_eq!(store.last_matching(filters, probe), last, "{filters:?}");
    }
    // No more filters than the store keeps lists for.
    for filters in kept.iter().step_by(2) {
        for up_to_seq in [u64::MAX, probe] {
            let earlier = model.matching(filters).filter(|seq| *seq <= up_to_seq);
            let by_subject = earlier.map(|seq| (&model.messages[&seq].subject, seq));
            let mut by_subject = Vec::from_iter(by_subject);
            by_subject.reverse();
            by_subject.sort_by_key(|(subject, _)| *subject);
            by_subject.dedup_by_key(|(subject, _)| *subject);
            let mut expected = Vec::from_iter(by_subject.into_iter().map(|(_, seq)| seq));
            expected.sort_unstable();
            let listed = store.last_per_subject(filters, up_to_seq);
            assert_eq!(Vec::from_iter(listed.iter()), expected, "{filters:?}");
        }
    }
    for subject in SUBJECTS {
        let filter = filters(&[subject]);
        assert_eq!(
            store.first_for(subject.as_bytes()),
            model.matching(&filter).next()
        );
        assert_eq!(
            store.last_for(subject.as_bytes()),
            model.matching(&filter).next_back()
        );
        let count = model.matching(&filter).count() as u64;
        assert_eq!(store.subject_count(subject.as_bytes()), count);
    }
    let at_time = store.seq_at_time(probe as i64 * 1000).expect("readable");
    let expected = model
        .messages
        .range(probe..)
        .next()
        .map_or(model.last_seq + 1, |(seq, _)| *seq);
    assert_eq!(at_time, expected);
}

/// Compares every message.
fn compare_all(model: &Model, store: &dyn MessageStore, objects: &Objects) {
    for seq in model.messages.keys() {
        compare_message(model, store, objects, *seq);
    }
    let limits = ReadLimits {
        messages_max: 7,
        bytes_max: 300,
    };
    let mut expected = model.messages.values();
    let mut from_seq = 0;
    loop {
        let batch = store.read_batch(from_seq, limits).expect("readable");
        let Some(last) = batch.last() else { break };
        from_seq = last.seq + 1;
        batch
            .iter()
            .for_each(|message| assert_eq!(Some(message), expected.next()));
    }
    assert_eq!(expected.next(), None);
    let deleted: u64 = store
        .deleted()
        .map(|range| range.end() - range.start() + 1)
        .sum();
    assert_eq!(deleted, store.state().num_deleted);
    assert!(store.damaged().is_empty());
}

/// How far a checkpoint has come.
enum Phase {
    Idle,
    Planned(Vec<Rewrite>),
    Copied(Vec<Rewritten>),
    Captured(Box<Checkpoint>),
    Written(Checkpointed),
}

/// What a crash may return to: the last checkpoint that succeeded, or one tried since then.
type Durable = Vec<(Option<Bytes>, Model)>;

impl Phase {
    fn advance(
        self,
        store: &mut dyn MessageStore,
        model: &Model,
        durable: &mut Durable,
        seal: Bytes,
    ) -> Phase {
        match self {
            Phase::Idle => Phase::Planned(store.plan_rewrites()),
            Phase::Planned(work) => {
                Phase::Copied(work.into_iter().map_while(Rewrite::run).collect())
            }
            Phase::Copied(all) => {
                all.into_iter().for_each(|done| store.rewritten(done));
                let begun = store.begin_checkpoint(seal.clone());
                durable.push((Some(seal), model.clone()));
                begun.map(Box::new).map_or(Phase::Idle, Phase::Captured)
            }
            Phase::Captured(checkpoint) => Phase::Written(checkpoint.run()),
            Phase::Written(done) => {
                if store.end_checkpoint(done).is_ok() {
                    durable.drain(..durable.len() - 1);
                }
                Phase::Idle
            }
        }
    }
}

fn kept_filters() -> Vec<Filters> {
    PATTERNS.iter().map(|patterns| filters(patterns)).collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(96))]

    #[test]
    fn memory_store_is_like_the_model(steps in prop::collection::vec((step(), any::<u64>()), 1..200)) {
        let (mut model, mut store, kept) = (Model::default(), MemoryStore::new(), kept_filters());
        for (step, probe) in &steps {
            change(step, &mut model, &mut store);
            let probe = probe % (model.last_seq + 3);
            compare(&model, &store, &kept, probe);
            compare_message(&model, &store, &Objects::new(), probe);
        }
        compare_all(&model, &store, &Objects::new());
    }

    #[test]
    fn file_store_is_like_the_model(
        seed in any::<u64>(),
        steps in prop::collection::vec((step(), any::<u64>()), 1..200),
    ) {
        let fs = SimFs::new(seed);
        // Some stores are encrypted, some of them only from the first restart on.
        let encrypted_from = [None, Some(0), Some(1)][seed as usize % 3];
        // They keep the index of no finished segment in memory, of about one, or of all.
        let index_bytes = [0, 0, 9000, u64::MAX][seed as usize / 3 % 4];
        let open = |start: u8| {
            let fs = match encrypted_from {
                Some(first) if start >= first => encrypted(&fs, "secret", None, start),
                _ => Arc::new(fs.clone()),
            };
            FileStore::open(fs, "/store", FileOptions { index_bytes, ..TINY }).expect("the store opens")
        };
        let mut starts = 0;
        let (mut model, mut store, kept) = (Model::default(), open(starts), kept_filters());
        let mut phase = Phase::Idle;
        let mut durable = vec![(None, Model::default())];
        let mut repacked: Vec<Repacked> = Vec::new();
        let mut objects = Objects::new();
        let mut uploaded: Vec<Uploaded> = Vec::new();
        for (at, (step, probe)) in steps.iter().enumerate() {
            change(step, &mut model, &mut store);
            match step {
                Step::Advance => {
                    phase = phase.advance(&mut store, &model, &mut durable, at.to_string().into());
                }
                Step::Checkpoint => {
                    // One that has not run yet is abandoned.
                    if let Phase::Written(done) = std::mem::replace(&mut phase, Phase::Idle) {
                        store.end_checkpoint(done).ok();
                    }
                    let seal = Bytes::from(at.to_string());
                    if store.checkpoint(&seal).is_ok() {
                        durable.clear();
                    }
                    durable.push((Some(seal), model.clone()));
                }
                Step::Crash | Step::Reopen => {
                    drop(store);
                    phase = Phase::Idle;
                    repacked.clear();
                    uploaded.clear();
                    match step {
                        Step::Crash => fs.crash(),
                        _ => fs.kill(),
                    }
                    starts = starts.wrapping_add(1).max(1);
                    fs.set_capacity_bytes(None);
                    store = open(starts);
                    let opened_at = store.take_seal();
                    let found = durable.iter().find(|(seal, _)| *seal == opened_at);
                    model = found.expect("the seal is of a checkpoint").1.clone();
                    durable = vec![(opened_at, model.clone())];
                    // What no manifest names may go at any time, but now at the latest.
                    let needed = store.objects();
                    objects.retain(|name, _| needed.contains(name));
                    compare_all(&model, &store, &objects);
                }
                Step::FillUp => fs.set_capacity_bytes(Some(8_000)),
                Step::MakeRoom => fs.set_capacity_bytes(None),
                Step::Fail { what } => {
                    let ops = [SimOp::Write, SimOp::Sync, SimOp::SyncDir, SimOp::Rename];
                    fs.fail_next(ops[*what]);
                }
                Step::Repack { compression } => {
                    let work = store.repack(*compression);
                    // A disk that is full or fails leaves the segment as it was.
                    repacked.extend(work.and_then(|work| work.run().ok()));
                }
                Step::TakeOver => {
                    if let Some(done) = repacked.pop() {
                        store.repacked(done).ok();
                    }
                }
                Step::Archive { below } => {
                    let before_ns = (below % (model.last_seq + 2)) as i64 * 1000;
                    let next = |form| store.next_upload(form, before_ns, at as u64);
                    let work = next(Compression::None).or_else(|| next(Compression::S2));
                    if let Some(Ok(Some(work))) = work.map(|work| work.read()) {
                        let content = work.content();
                        objects.insert(work.object(), content.clone());
                        uploaded.extend(work.confirm(&content).ok().flatten());
                    }
                }
                Step::Release { seq } => {
                    let work = store.plan_release(seq % (model.last_seq + 1), at as u64);
                    uploaded.extend(work.and_then(|work| work.release().ok()?));
                }
                Step::Archived => {
                    if let Some(done) = uploaded.pop() {
                        store.uploaded(done);
                    }
                }
                Step::Return { all } => {
                    if let Some(work) = store.next_return(*all) {
                        let restored = match objects.get(&work.object()) {
                            Some(content) => work.restore(content),
                            None => assemble(&model, work).restore(),
                        };
                        if let Ok(done) = restored {
                            store.returned(done).ok();
                        }
                    }
                }
                _ => {}
            }
            for unused in store.take_unused_objects() {
                objects.remove(&unused);
            }
            let probe = probe % (model.last_seq + 3);
            compare(&model, &store, &kept, probe);
            compare_message(&model, &store, &objects, probe);
            store.drop_copy(probe / 2);
        }
        // What is left of a failure hits one of these.
        fs.set_capacity_bytes(None);
        for _ in 0..4 {
            store.checkpoint(b"last").ok();
        }
        compare_all(&model, &store, &objects);
    }
}
