use std::sync::{Arc, OnceLock, Weak};

use jetstream::consumer::ConsumerConfig;
use jetstream::{Publish, StreamConfig};
use parking_lot::Mutex;
use storage::fs::SimFs;

use super::*;
use crate::bus::{Bus, Handler, Outgoing, SubscriptionId};
use crate::leader::{Leader, LocalStream};
use crate::replica::batch::Unanswered;
use crate::replica::traces::Traces;
use crate::testing;

const CONSUMER: &str = "C";

/// A publisher that asks what the consumer has to do as soon as it hears anything.
#[derive(Default)]
struct Curious {
    replica: OnceLock<Weak<LocalStream>>,
    pending: Mutex<Vec<u64>>,
}

impl Bus for Curious {
    fn subscribe(&self, _: &str, _: &str, _: Arc<dyn Handler>) -> SubscriptionId {
        SubscriptionId(0)
    }

    fn unsubscribe(&self, _: SubscriptionId) {}

    fn publish(&self, _: &str, _: &[Outgoing]) {
        let local = self.replica.get().and_then(Weak::upgrade);
        let local = local.expect("the stream is there");
        let leadership = local.leadership().expect("it is led here");
        let pending = leadership.with_consumers(&local.replica, |consumers| {
            let delivery = consumers
                .inspect(&local.replica, CONSUMER)
                .expect("it is there");
            delivery.live_info().num_pending
        });
        self.pending.lock().push(pending);
    }

    fn has_interest(&self, _: &str, _: &str) -> bool {
        false
    }
}

#[tokio::test]
async fn who_is_told_that_a_message_is_stored_finds_it_with_consumers() {
    let curious = Arc::new(Curious::default());
    let env = testing::env_with_bus(curious.clone());
    let assignment = testing::assignment(StreamConfig {
        subjects: vec!["a".into()],
        ..StreamConfig::default()
    });
    let replica = Replica::open(env.clone(), assignment).expect("it opens");
    let local = LocalStream::new(replica);
    assert!(curious.replica.set(Arc::downgrade(&local)).is_ok());
    local.replica.role(Role::Leader { term: 1 });
    let _leader = Leader::start(&local, 1);
    let apply = |index, proposal, action| {
        let command = Command {
            time_ns: env.now_ns(),
            proposal,
            action,
        };
        local.replica.apply(index, command.encode());
    };
    let config = ConsumerConfig {
        durable_name: CONSUMER.into(),
        ..ConsumerConfig::default()
    };
    let create = Action::CreateConsumer {
        name: CONSUMER.into(),
        config: Box::new(config),
    };
    apply(1, None, create);
    let reply = Some(Bytes::from_static(b"_INBOX.1"));
    let publisher = Waiter::Publishers(vec![reply], Unanswered::default(), Traces::default());
    let proposal = local.replica.log.proposals.lock().register(publisher);
    let message = Publish {
        subject: Bytes::from_static(b"a"),
        ..Publish::default()
    };
    apply(2, Some(proposal), Action::PublishBatch(vec![message]));
    assert_eq!(*curious.pending.lock(), [1]);
}

#[tokio::test]
async fn increments_that_were_stored_are_so_again_when_their_counter_was_damaged_since() {
    let env = testing::env();
    let open = || {
        let assignment = testing::assignment(StreamConfig {
            allow_msg_counter: true,
            ..StreamConfig::default()
        });
        Replica::open(env.clone(), assignment).expect("it opens")
    };
    let increment = Command {
        time_ns: env.now_ns(),
        proposal: None,
        action: Action::PublishBatch(vec![Publish {
            subject: "a".into(),
            headers: "NATS/1.0\r\nNats-Incr: 5\r\n\r\n".into(),
            payload: Bytes::new(),
        }]),
    };
    let last_seq = |replica: &Replica| replica.read(|machine| machine.store().last_seq());
    let replica = open();
    replica.apply(1, increment.encode());
    Machine::checkpoint(&*replica, Bytes::new()).expect("durable");
    replica.apply(2, increment.encode());
    assert_eq!(last_seq(&replica), 2);
    drop(replica);

    let streams = env.options.store_dir.join("streams");
    assert!(testing::corrupt(&*env.fs, &streams, br#"{"val":"5"}"#));
    let replica = open();
    assert_eq!(last_seq(&replica), 1);
    for index in 2..=3 {
        replica.apply(index, increment.encode());
        assert_eq!(last_seq(&replica), index);
    }
    let stored = replica.read(|machine| machine.store().get(3));
    let stored = stored.expect("readable").expect("there");
    assert_eq!(
        wire::headers::get(&stored.headers, "Weir-Counter-Lost"),
        Some(&b"1"[..])
    );
}

/// Until the first checkpoint the log has everything, and who creates a stream waits for the log alone.
#[tokio::test]
async fn the_directories_of_a_new_stream_become_durable_with_its_first_checkpoint() {
    for seed in 0..20 {
        let disk = SimFs::new(seed);
        let env = testing::env_with_disk(&disk);
        let open = || {
            let assignment = testing::assignment(StreamConfig::default());
            Replica::open(env.clone(), assignment).expect("it opens")
        };
        let publish = Command {
            time_ns: env.now_ns(),
            proposal: None,
            action: Action::PublishBatch(vec![Publish {
                subject: Bytes::from_static(b"a"),
                ..Publish::default()
            }]),
        };
        let synced = disk.counters().dir_syncs;
        let replica = open();
        assert_eq!(disk.counters().dir_syncs, synced);
        replica.apply(1, publish.encode());
        Machine::checkpoint(&*replica, Bytes::new()).expect("durable");
        drop(replica);
        disk.crash();
        assert_eq!(open().read(|machine| machine.store().last_seq()), 1);
    }
}

/// The clock of the server that led before was a day ahead.
#[tokio::test]
async fn a_leader_goes_on_with_the_time_of_the_stream() {
    let env = testing::env();
    let assignment = testing::assignment(StreamConfig::default());
    let replica = Replica::open(env.clone(), assignment).expect("it opens");
    let tick = Command {
        time_ns: env.now_ns() + 86_400_000_000_000,
        proposal: None,
        action: Action::Tick,
    };
    replica.apply(1, tick.encode());
    replica.role(Role::Leader { term: 1 });
    assert!(replica.now_ns() >= tick.time_ns);
}

#[tokio::test]
async fn a_broken_invariant_stops_the_replica_before_anything_is_acknowledged() {
    let env = testing::env();
    let open = || {
        let assignment = testing::assignment(StreamConfig::default());
        Replica::open(env.clone(), assignment).expect("it opens")
    };
    let publish = Command {
        time_ns: env.now_ns(),
        proposal: None,
        action: Action::PublishBatch(vec![Publish {
            subject: Bytes::from_static(b"a"),
            ..Publish::default()
        }]),
    };
    let last_seq = |replica: &Replica| replica.read(|machine| machine.store().last_seq());
    let replica = open();
    replica.apply(1, publish.encode());
    Machine::checkpoint(&*replica, Bytes::new()).expect("durable");
    replica.owner.break_invariant();
    replica.apply(2, publish.encode());
    let reason = replica.failure().expect("it has stopped");
    assert!(
        reason.contains("index 2: invariant violated: the last sequence"),
        "{reason}"
    );
    assert_eq!(last_seq(&replica), 0, "sequence 1 is not used again");
    assert!(Machine::checkpoint(&*replica, Bytes::new()).is_err());
    drop(replica);

    let replica = open();
    replica.apply(2, publish.encode());
    assert_eq!((replica.failure(), last_seq(&replica)), (None, 2));
}

#[tokio::test]
async fn an_unreadable_index_stops_the_replica_until_it_is_reopened() {
    let env = testing::env();
    let open = || {
        Replica::open(env.clone(), testing::assignment(StreamConfig::default())).expect("it opens")
    };
    let messages = (0..250_000).map(|number: usize| Publish {
        subject: format!("a.{}", number * number % 97).into(),
        payload: vec![0; number % 7 + 20].into(),
        ..Publish::default()
    });
    let (messages, replica) = (Vec::from_iter(messages), open());
    for (index, batch) in (1..).zip(messages.chunks(jetstream::command::MAX_BATCH_MESSAGES)) {
        let command = Command {
            time_ns: env.now_ns(),
            proposal: None,
            action: Action::PublishBatch(batch.to_vec()),
        };
        replica.apply(index, command.encode());
    }
    (0..2).for_each(|_| Machine::checkpoint(&*replica, Bytes::new()).expect("durable"));
    drop(replica);

    let mut dirs = vec![env.options.store_dir.join("streams")];
    while let Some(dir) = dirs.pop() {
        for entry in env.fs.read_dir(&dir).expect("listed") {
            match dir.join(&entry.name) {
                path if entry.is_dir => dirs.push(path),
                path if entry.name.ends_with(".idx") => env.fs.remove_file(&path).expect("removed"),
                _ => {}
            }
        }
    }
    let has_subject =
        |replica: &Replica| replica.read(|machine| machine.store().subject_of(1).is_some());
    let replica = open();
    assert_eq!(replica.failure(), None);
    assert!(!has_subject(&replica));
    assert!(
        replica
            .stop_reason()
            .is_some_and(|reason| reason.contains("index"))
    );
    assert!(Machine::checkpoint(&*replica, Bytes::new()).is_err());
    drop(replica);
    let replica = open();
    assert!(has_subject(&replica) && replica.failure().is_none());
}

#[tokio::test]
async fn a_command_of_another_version_stops_the_replica_and_nothing_else() {
    let env = testing::env();
    let assignment = testing::assignment(StreamConfig::default());
    let replica = Replica::open(env.clone(), assignment).expect("it opens");
    replica.apply(1, Bytes::from_static(b"\xff"));
    assert!(replica.failure().is_some());
    assert!(Machine::checkpoint(&*replica, Bytes::new()).is_err());
}
