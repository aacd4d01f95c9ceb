//! Consumers' replicated state, and messages that leave when consumers are done with them.

use super::*;
use crate::command::ConsumerProgress;
use crate::config::Retention;
use crate::consumer::{AckPolicy, ConsumerConfig, Fact, Progress};

fn consumer(filter: &str) -> Box<ConsumerConfig> {
    Box::new(ConsumerConfig {
        ack_policy: AckPolicy::Explicit,
        filter_subject: filter.to_owned(),
        ..ConsumerConfig::default()
    })
}

impl Fixture {
    fn create(&mut self, name: &str, filter: &str) -> Result<Answer, ApiError> {
        self.answer(Action::CreateConsumer {
            name: name.to_owned(),
            config: consumer(filter),
        })
    }

    /// Delivers and acknowledges one message.
    fn finish(&mut self, name: &str, seq: u64) {
        let mut progress = Progress::default();
        let consumer_seq = self
            .machine
            .consumers()
            .get(name)
            .unwrap()
            .state
            .delivered()
            .consumer_seq
            + 1;
        let time_ns = self.now_ns;
        progress.push(Fact::Delivered {
            stream_seq: seq,
            consumer_seq,
            count: 1,
            time_ns,
        });
        progress.push(Fact::Acked {
            stream_seq: seq,
            count: 1,
        });
        let consumer = name.to_owned();
        self.apply(Action::ConsumerProgress(vec![ConsumerProgress {
            consumer,
            progress,
        }]));
    }
}

fn retention(retention: Retention) -> Fixture {
    Fixture::new(StreamConfig {
        retention,
        ..config()
    })
}

#[test]
fn creating_a_consumer_twice_is_harmless_if_it_is_the_same() {
    let mut stream = Fixture::new(StreamConfig {
        max_consumers: 2,
        ..config()
    });
    assert_eq!(
        stream.create("C", ""),
        Ok(Answer::ConsumerCreated { created: true })
    );
    assert_eq!(
        stream.create("C", ""),
        Ok(Answer::ConsumerCreated { created: false })
    );
    assert_eq!(
        stream.create("C", "x"),
        Err(ApiError::CONSUMER_ALREADY_EXISTS)
    );
    stream.create("D", "").unwrap();
    assert_eq!(
        stream.create("E", ""),
        Err(ApiError::MAXIMUM_CONSUMERS_LIMIT)
    );
    let delete = |name: &str| Action::DeleteConsumer {
        name: name.to_owned(),
    };
    assert_eq!(stream.answer(delete("C")), Ok(Answer::ConsumerDeleted));
    assert_eq!(
        stream.answer(delete("C")),
        Err(ApiError::CONSUMER_NOT_FOUND)
    );
    let update = Action::UpdateConsumer {
        name: "C".to_owned(),
        config: consumer(""),
    };
    assert_eq!(
        stream.answer(update),
        Err(ApiError::CONSUMER_DOES_NOT_EXIST)
    );
}

#[test]
fn a_work_queue_keeps_messages_until_they_are_acknowledged() {
    let mut stream = retention(Retention::WorkQueue);
    stream.put("a");
    stream.put("a");
    stream.create("C", "").unwrap();
    stream.finish("C", 1);
    assert_eq!(stream.seqs(), [2]);
    stream
        .answer(Action::DeleteConsumer {
            name: "C".to_owned(),
        })
        .unwrap();
    assert_eq!(stream.seqs(), [2]);
}

#[test]
fn a_work_queue_that_is_copied_keeps_messages_for_its_worker() {
    let mut stream = retention(Retention::WorkQueue);
    let copier = ConsumerConfig {
        direct: true,
        ..ConsumerConfig::default()
    };
    let create = Action::CreateConsumer {
        name: "M".to_owned(),
        config: Box::new(copier),
    };
    stream.answer(create).unwrap();
    stream.put("a");
    stream.finish("M", 1);
    assert!(stream.seqs().is_empty(), "there is no worker");
    stream.create("W", "").unwrap();
    for _ in 0..3 {
        stream.put("a");
    }
    stream.finish("M", 2);
    assert_eq!(stream.seqs(), [2, 3, 4]);
    stream.finish("W", 2);
    stream.finish("W", 3);
    assert_eq!(stream.seqs(), [3, 4], "one is not copied yet");
    let delete = Action::DeleteConsumer {
        name: "M".to_owned(),
    };
    stream.answer(delete).unwrap();
    assert_eq!(stream.seqs(), [4]);
}

fn acked_through(stream_seq: u64) -> Fact {
    Fact::AckedThrough {
        stream_seq,
        consumer_seq: 0,
    }
}

/// The consumer that a mirror asks for.
fn copier() -> ConsumerConfig {
    ConsumerConfig {
        name: "M".to_owned(),
        direct: true,
        sourcing: true,
        inactive_threshold_ns: 10 * SECOND,
        ..ConsumerConfig::default()
    }
}

#[test]
fn what_only_a_mirror_wants_stays_until_the_mirror_has_stored_it() {
    for kind in [Retention::Interest, Retention::WorkQueue] {
        let mut stream = retention(kind);
        let mut config = copier();
        config.adapt_to_origin(kind, "unique");
        assert_eq!((&*config.name, config.expires_after_ns()), ("M", None));
        let (name, config) = ("M".to_owned(), Box::new(config));
        stream
            .answer(Action::CreateConsumer { name, config })
            .unwrap();
        stream.put("a");
        stream.put("a");
        let mut deliver = |fact| {
            let mut progress = Progress::default();
            progress.push(fact);
            let consumer = "M".to_owned();
            let progress = vec![ConsumerProgress { consumer, progress }];
            stream.apply(Action::ConsumerProgress(progress));
            stream.seqs()
        };
        let sent = Fact::Delivered {
            stream_seq: 1,
            consumer_seq: 1,
            count: 2,
            time_ns: 0,
        };
        assert_eq!(deliver(sent), [1, 2]);
        assert_eq!(deliver(acked_through(1)), [2]);
    }
    let mut config = copier();
    config.adapt_to_origin(Retention::Limits, "unique");
    assert_eq!(config.name, "M-unique");
    assert_eq!(config.expires_after_ns(), Some(10 * SECOND));
}

#[test]
fn two_consumers_of_a_work_queue_never_want_the_same_message() {
    let mut stream = retention(Retention::WorkQueue);
    stream.create("A", "a.>").unwrap();
    let not_unique = Err(ApiError::CONSUMER_WQ_CONSUMER_NOT_UNIQUE);
    assert_eq!(stream.create("B", "a.*"), not_unique);
    let unfiltered = Err(ApiError::CONSUMER_WQ_MULTIPLE_UNFILTERED);
    assert_eq!(stream.create("B", ""), unfiltered);
    stream.create("B", "b").unwrap();
    let update = Action::UpdateConsumer {
        name: "B".to_owned(),
        config: consumer("a.b"),
    };
    assert_eq!(stream.answer(update), not_unique);
}

#[test]
fn with_interest_retention_a_message_without_a_reader_uses_up_its_sequence() {
    let mut stream = retention(Retention::Interest);
    assert_eq!(stream.put("a"), 1);
    stream.create("C", "b").unwrap();
    assert_eq!(stream.put("a"), 2);
    assert_eq!(stream.put("b"), 3);
    assert_eq!(stream.seqs(), [3]);
    let ids = [("Nats-Msg-Id", "x")];
    assert_eq!(stream.publish("a", &ids, "").unwrap().seq, 4);
    assert!(stream.publish("a", &ids, "").unwrap().duplicate);
}

#[test]
fn with_interest_retention_the_last_reader_removes_a_message() {
    let mut stream = retention(Retention::Interest);
    stream.create("A", "").unwrap();
    stream.create("B", "x").unwrap();
    for subject in ["x", "y", "x"] {
        stream.put(subject);
    }
    stream.finish("A", 1);
    assert_eq!(stream.seqs(), [1, 2, 3]);
    stream.finish("B", 1);
    stream.finish("A", 2);
    assert_eq!(stream.seqs(), [3]);
    stream
        .answer(Action::DeleteConsumer {
            name: "A".to_owned(),
        })
        .unwrap();
    assert_eq!(stream.seqs(), [3]);
    stream
        .answer(Action::DeleteConsumer {
            name: "B".to_owned(),
        })
        .unwrap();
    assert_eq!(stream.seqs(), [0; 0]);
}

#[test]
fn with_interest_retention_a_deleted_reader_releases_what_only_it_needed() {
    let mut stream = retention(Retention::Interest);
    for (name, filter) in [("A", ""), ("B", "x"), ("C", "never")] {
        stream.create(name, filter).unwrap();
    }
    for subject in ["x", "y", "x", "y", "x"] {
        stream.put(subject);
    }
    stream.finish("A", 1);
    stream.finish("A", 2);
    assert_eq!(stream.seqs(), [1, 3, 4, 5]);
    let delete = Action::DeleteConsumer {
        name: "B".to_owned(),
    };
    stream.answer(delete).unwrap();
    assert_eq!(stream.seqs(), [3, 4, 5]);
    let update = Action::UpdateConsumer {
        name: "A".to_owned(),
        config: consumer("y"),
    };
    stream.answer(update).unwrap();
    assert_eq!(stream.seqs(), [4]);
}

#[test]
fn with_limits_retention_acknowledgements_remove_nothing() {
    let mut stream = retention(Retention::Limits);
    stream.create("A", "").unwrap();
    stream.put("a");
    stream.finish("A", 1);
    assert_eq!(stream.seqs(), [1]);
}

#[test]
fn a_change_to_interest_retention_removes_only_what_was_read() {
    let mut stream = retention(Retention::Limits);
    stream.create("A", "a").unwrap();
    for subject in ["a", "a", "b"] {
        stream.put(subject);
    }
    stream.finish("A", 1);
    let update = StreamConfig {
        retention: Retention::Interest,
        ..config()
    };
    stream
        .answer(Action::UpdateConfig(Box::new(update)))
        .unwrap();
    assert_eq!(stream.seqs(), [2, 3]);
    stream.put("b");
    stream.finish("A", 2);
    assert_eq!(stream.seqs(), [3]);
}

#[test]
fn a_purge_up_to_a_message_that_is_still_to_come_makes_it_the_next() {
    for (filter, next_seq) in [("", 50), (">", 50), ("a", 2)] {
        let mut stream = retention(Retention::Limits);
        stream.create("C", "").unwrap();
        stream.put("a");
        let purge = Action::Purge(crate::command::Purge {
            filter: filter.into(),
            upto_seq: 50,
            keep: 0,
        });
        assert_eq!(stream.answer(purge), Ok(Answer::Purged { purged: 1 }));
        let consumer = &stream.machine.consumers().get("C").unwrap().state;
        assert_eq!(consumer.delivered().stream_seq, next_seq - 1);
        assert_eq!(stream.put("a"), next_seq, "{filter}");
    }
}

#[test]
fn a_rollup_moves_consumers_like_a_purge() {
    let mut stream = Fixture::new(StreamConfig {
        allow_rollup_hdrs: true,
        ..config()
    });
    for (name, filter) in [("all", ""), ("a", "a"), ("b", "b")] {
        stream.create(name, filter).unwrap();
    }
    for subject in ["a", "b", "a"] {
        stream.put(subject);
    }
    let mut roll_up = |kind: &str| {
        stream.publish("a", &[("Nats-Rollup", kind)], "").unwrap();
        let consumers = stream.machine.consumers();
        ["all", "a", "b"].map(|name| consumers.get(name).unwrap().state.delivered().stream_seq)
    };
    assert_eq!(roll_up("sub"), [1, 3, 0]);
    assert_eq!(roll_up("all"), [4, 4, 4]);
}

#[test]
fn a_purge_moves_the_consumers_that_want_what_was_purged() {
    let mut stream = retention(Retention::Limits);
    for (name, filter) in [("all", ""), ("a", "a"), ("b", "b")] {
        stream.create(name, filter).unwrap();
    }
    for subject in ["a", "b", "a", "b"] {
        stream.put(subject);
    }
    let purge = Action::Purge(crate::command::Purge {
        filter: "a".into(),
        upto_seq: 0,
        keep: 0,
    });
    stream.answer(purge).unwrap();
    let passed = |name: &str| {
        stream
            .machine
            .consumers()
            .get(name)
            .unwrap()
            .state
            .delivered()
            .stream_seq
    };
    assert_eq!(["all", "a", "b"].map(passed), [1, 4, 0]);
}

#[test]
fn with_interest_retention_nothing_stays_that_readers_leave_out_by_starting_anew() {
    let mut stream = retention(Retention::Interest);
    stream.create("A", "").unwrap();
    stream.create("B", "x").unwrap();
    for subject in ["x", "y", "x"] {
        stream.put(subject);
    }
    let mut progress = Progress::default();
    progress.push(Fact::Reset { stream_seq: 2 });
    let consumer = "A".to_owned();
    stream.apply(Action::ConsumerProgress(vec![ConsumerProgress {
        consumer,
        progress,
    }]));
    assert_eq!(stream.seqs(), [1, 3], "the other reader wants the first");
}

#[test]
fn progress_of_a_deleted_consumer_is_void() {
    let mut stream = retention(Retention::WorkQueue);
    stream.put("a");
    let mut progress = Progress::default();
    progress.push(acked_through(1));
    let consumer = "gone".to_owned();
    stream.apply(Action::ConsumerProgress(vec![ConsumerProgress {
        consumer,
        progress,
    }]));
    assert_eq!(stream.seqs(), [1]);
}

#[test]
fn a_consumer_of_a_newer_server_is_named_and_is_no_damage() {
    let mut stream = retention(Retention::Limits);
    let mut config = consumer("a");
    crate::level::stamp(&mut config.metadata, 5);
    let name = "C".to_owned();
    stream
        .answer(Action::CreateConsumer { name, config })
        .unwrap();
    let state = stream.machine.encode_state();
    let store = || Box::new(messages::MemoryStore::new());
    assert!(StreamMachine::decode_state(state.clone(), store()).is_ok());
    let place = state.windows(9).position(|part| part == br#"level":"5"#);
    let mut newer = state.to_vec();
    newer[place.expect("it is there") + 8] = b'6';
    let error = StreamMachine::decode_state(newer.into(), store()).unwrap_err();
    assert_eq!(
        (&*error.what, error.cause),
        (r#"consumer "C""#, crate::codec::Cause::Newer)
    );
}
