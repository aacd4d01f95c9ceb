use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use consensus::Machine;
use jetstream::api::stream::InfoRequest;
use jetstream::command::Action;
use jetstream::consumer::ConsumerConfig;
use jetstream::consumer::config::DeliverPolicy;
use jetstream::timestamp::Timestamp;
use jetstream::{Command, Publish, StreamConfig};
use storage::fs::SimFs;

use super::*;
use crate::testing;

const SECOND_NS: i64 = 1_000_000_000;
const MESSAGES: u64 = 100;
/// With this much in each message, the stream has two segments.
const PADDING_BYTES: usize = 100 << 10;

/// Message `n` has the subject `s.n` and was stored in second `n`. None is in memory.
struct ColdStream {
    replica: Arc<Replica>,
    disk: SimFs,
    start_ns: i64,
    reads_under_lock: Arc<AtomicU64>,
}

fn publish(number: u64, headers: &str, payload_bytes: usize) -> Publish {
    Publish {
        subject: format!("s.{number}").into(),
        headers: format!("NATS/1.0\r\n{headers}\r\n\r\n").into(),
        payload: vec![0; payload_bytes].into(),
    }
}

impl ColdStream {
    fn new(mut config: StreamConfig, message: impl Fn(u64) -> Publish) -> ColdStream {
        config.subjects = vec!["s.*".into()];
        let disk = SimFs::new(1);
        let env = testing::env_with_disk(&disk);
        let stream = ColdStream {
            replica: Replica::open(env.clone(), testing::assignment(config)).unwrap(),
            start_ns: env.now_ns(),
            reads_under_lock: Arc::default(),
            disk,
        };
        for number in 1..=MESSAGES {
            stream.apply(number as i64, Action::PublishBatch(vec![message(number)]));
        }
        for _ in 0..2 {
            Machine::checkpoint(&*stream.replica, Bytes::new()).unwrap();
            assert!(stream.replica.release_idle_buffers());
        }
        let (replica, count) = (
            Arc::downgrade(&stream.replica),
            stream.reads_under_lock.clone(),
        );
        stream.disk.disable_page_cache();
        stream.disk.before_read(move || {
            count.fetch_add(replica.upgrade().unwrap().owner.is_locked().into(), Relaxed);
        });
        stream
    }

    fn padded(config: StreamConfig) -> ColdStream {
        ColdStream::new(config, |number| publish(number, "A: b", PADDING_BYTES))
    }

    fn time_ns(&self, second: i64) -> i64 {
        self.start_ns + second * SECOND_NS
    }

    fn apply(&self, second: i64, action: Action) {
        let command = Command {
            time_ns: self.time_ns(second),
            proposal: None,
            action,
        };
        let index = self.replica.read(StreamMachine::applied_index) + 1;
        self.replica.apply(index, command.encode());
    }

    #[track_caller]
    fn reads_unlocked<T>(&self, work: impl FnOnce() -> T) -> T {
        let before = self.disk.counters().reads;
        let result = work();
        assert!(self.disk.counters().reads > before, "nothing was cold");
        assert_eq!(self.reads_under_lock.load(Relaxed), 0);
        result
    }

    fn seqs(&self) -> (u64, u64) {
        let state = self.replica.read(|machine| machine.store().state());
        (state.first_seq, state.last_seq)
    }
}

#[tokio::test]
async fn counters_are_read_without_the_lock() {
    let config = StreamConfig {
        allow_msg_counter: true,
        ..StreamConfig::default()
    };
    let increment = |number| publish(number, "Nats-Incr: 5", 0);
    let stream = ColdStream::new(config, increment);
    let batch = (1..=MESSAGES).rev().chain([7]).map(increment).collect();
    stream.reads_unlocked(|| stream.apply(200, Action::PublishBatch(batch)));
    let last = stream.replica.message(2 * MESSAGES + 1).await.unwrap();
    assert_eq!(last.unwrap().payload, r#"{"val":"15"}"#);
}

#[tokio::test]
async fn an_apply_that_waits_for_the_disk_holds_up_no_reader() {
    let config = StreamConfig {
        allow_msg_counter: true,
        ..StreamConfig::default()
    };
    let increment = |number| publish(number, "Nats-Incr: 5", 0);
    let stream = ColdStream::new(config, increment);
    let (hung, disk_is_hung) = std::sync::mpsc::channel();
    let disk = Arc::new(parking_lot::RwLock::new(()));
    let (gate, hang) = (disk.clone(), disk.write());
    stream.disk.before_read(move || {
        hung.send(()).ok();
        drop(gate.read());
    });
    let command = Command {
        time_ns: stream.time_ns(200),
        proposal: None,
        action: Action::PublishBatch((1..=MESSAGES).map(increment).collect()),
    };
    let mut commands = vec![(MESSAGES + 1, command.encode())];
    let pending = stream
        .replica
        .apply_batch(&mut commands)
        .expect("it is cold");

    std::thread::scope(|scope| {
        scope.spawn(|| {
            let mut builder = tokio::runtime::Builder::new_multi_thread();
            let runtime = builder.worker_threads(1).build().unwrap();
            runtime.block_on(pending);
        });
        disk_is_hung.recv().unwrap();
        assert_eq!(stream.seqs(), (1, MESSAGES));
        drop(hang);
    });
    assert_eq!(stream.seqs(), (1, 2 * MESSAGES));
}

#[tokio::test]
async fn aged_messages_are_read_without_the_lock() {
    let stream = ColdStream::padded(StreamConfig {
        max_age_ns: 1000 * SECOND_NS,
        subject_delete_marker_ttl_ns: 1000 * SECOND_NS,
        ..StreamConfig::default()
    });
    for expired in [10, 50, 90] {
        stream.reads_unlocked(|| stream.apply(1000 + expired as i64, Action::Tick));
        assert_eq!(stream.seqs(), (expired + 1, MESSAGES + expired));
    }
}

#[tokio::test]
async fn messages_with_a_ttl_are_read_without_the_lock() {
    let config = StreamConfig {
        allow_msg_ttl: true,
        max_age_ns: 5000 * SECOND_NS,
        subject_delete_marker_ttl_ns: SECOND_NS,
        ..StreamConfig::default()
    };
    let stream = ColdStream::new(config, |n| publish(n, "Nats-TTL: 1000", PADDING_BYTES));
    stream.reads_unlocked(|| stream.apply(1050, Action::Tick));
    assert_eq!(stream.seqs(), (51, MESSAGES + 50));
}

#[tokio::test]
async fn schedules_and_their_sources_are_read_without_the_lock() {
    const SCHEDULE: &str =
        "Nats-Schedule: @every 1000s\r\nNats-Schedule-Target: s.out\r\nNats-Schedule-Source: s.2";
    let config = StreamConfig {
        allow_msg_schedules: true,
        allow_rollup_hdrs: true,
        ..StreamConfig::default()
    };
    let stream = ColdStream::new(config, |number| match number {
        50 => publish(number, SCHEDULE, 0),
        _ => publish(number, "A: b", number as usize),
    });
    stream.reads_unlocked(|| stream.apply(1100, Action::Tick));
    let made = stream.replica.message(MESSAGES + 1).await.unwrap();
    assert_eq!(made.unwrap().payload.len(), 2);
}

#[tokio::test]
async fn the_first_time_and_a_start_time_take_no_read() {
    let stream = ColdStream::padded(StreamConfig::default());
    let info = |machine: &StreamMachine| machine.info_state(&InfoRequest::default()).1;
    let reads = stream.disk.counters().reads;
    let state = stream.replica.query(info);
    assert_eq!(state.first_ts, Timestamp(stream.time_ns(1)));

    let config = Box::new(ConsumerConfig {
        deliver_policy: DeliverPolicy::ByStartTime,
        opt_start_time: Some(Timestamp(stream.time_ns(33))),
        ..ConsumerConfig::default()
    });
    let name = "C".to_owned();
    stream.apply(200, Action::CreateConsumer { name, config });
    assert_eq!(stream.disk.counters().reads, reads);
    let start = |machine: &StreamMachine| machine.consumers().get("C").unwrap().state.next_seq();
    assert_eq!(stream.replica.read(start), 33);
}

#[tokio::test]
async fn a_repair_without_a_reply_does_not_give_the_replica_up() {
    let stream = ColdStream::new(StreamConfig::default(), |number| {
        publish(number, "A: b", 10)
    });
    let mut assignment = stream.replica.assignment.read().clone();
    assignment.replicas.push(consensus::NodeId(2));
    stream.replica.assignment.replace(assignment);
    let disk = stream.disk.clone();
    stream
        .disk
        .before_read(move || disk.fail_next(storage::fs::SimOp::Read));
    let restored = crate::replica::repair::restore(&stream.replica, 1).await;
    assert!(
        restored
            .unwrap_err()
            .to_string()
            .contains("waiting for another replica")
    );
}
