use std::collections::BTreeSet;

use proptest::prelude::*;

use super::*;
use crate::command::ConsumerProgress;
use crate::consumer::detached::{Change, Detached, Uncopied};
use crate::consumer::source::{Gaps, Reach};
use crate::consumer::{
    AckPolicy, ConsumerConfig, DeliverPolicy, Delivery, Fact, Issuer, Progress, Setup, StoreSource,
};
use crate::dead_letter::{EXPIRED_KEY, TARGET_KEY};
use crate::deadlines::Moment;
use crate::read::{msg_get, parse_request};

/// Creates a consumer of `job.*`.
fn create(stream: &mut Fixture, name: &str, has_setting: bool) {
    let metadata = [
        (TARGET_KEY.to_owned(), "DEAD".to_owned()),
        (EXPIRED_KEY.to_owned(), has_setting.to_string()),
    ];
    let config = Box::new(ConsumerConfig {
        ack_policy: AckPolicy::Explicit,
        filter_subject: "job.*".to_owned(),
        metadata: metadata.into(),
        ..ConsumerConfig::default()
    });
    let name = name.to_owned();
    stream
        .answer(Action::CreateConsumer { name, config })
        .unwrap();
}

/// A stream whose consumers `a` and `b` have the setting, and whose consumer `without` does not.
fn stream(max_age_ns: i64) -> Fixture {
    let mut stream = Fixture::new(StreamConfig {
        max_age_ns,
        allow_msg_ttl: true,
        ..config()
    });
    for name in ["a", "b", "without"] {
        create(&mut stream, name, name != "without");
    }
    stream
}

fn record(stream: &mut Fixture, name: &str, fact: Fact) {
    let mut progress = Progress::default();
    progress.push(fact);
    let consumer = name.to_owned();
    stream.apply(Action::ConsumerProgress(vec![ConsumerProgress {
        consumer,
        progress,
    }]));
}

fn deliver(stream: &mut Fixture, name: &str, count: u64) {
    let fact = Fact::Delivered {
        stream_seq: 1,
        consumer_seq: 1,
        count,
        time_ns: stream.now_ns,
    };
    record(stream, name, fact);
}

fn detached<'a>(stream: &'a Fixture, name: &str) -> Option<&'a Detached> {
    stream.machine.consumers().get(name)?.state.detached()
}

/// The number, sequence and deliveries of each waiting dead letter.
fn waiting(stream: &Fixture, name: &str) -> Vec<(u64, u64, u32)> {
    let letters = detached(stream, name)
        .into_iter()
        .flat_map(|it| it.uncopied(0));
    let letters = letters.map(|letter| match letter {
        Uncopied::Expired {
            number,
            stream_seq,
            deliveries,
        } => (number, stream_seq, deliveries),
        Uncopied::Kept(_) => panic!("an expired message is not copied into the state"),
    });
    letters.collect()
}

/// Does what the copier does, and returns the sequences of the originals.
fn copy(stream: &mut Fixture, name: &str, most: usize) -> Vec<u64> {
    let mut letters = waiting(stream, name);
    letters.truncate(most);
    for (_, seq, _) in &letters {
        assert!(stream.machine.store().contains(*seq), "{seq} is lost");
    }
    let through = letters.last().map_or(0, |(number, ..)| *number);
    let copied = Change::Copied {
        through,
        dropped: 0,
    };
    record(stream, name, Fact::Detached(Box::new(copied)));
    letters.into_iter().map(|(_, seq, _)| seq).collect()
}

fn reopen(stream: &mut Fixture) {
    let mut store: Box<dyn MessageStore> = Box::new(MemoryStore::new());
    let state = stream.machine.encode_state();
    stream.machine.swap_store(&mut store);
    stream.machine = StreamMachine::decode_state(state, store).unwrap();
}

fn get(stream: &Fixture, json: &str) -> Option<u64> {
    let stored = stream.machine.unexpired(|| Moment::at(stream.now_ns));
    let request = parse_request(json.as_bytes(), "").unwrap();
    msg_get(&stored, &request).ok().map(|it| it.seq)
}

#[test]
fn only_unfinished_messages_of_a_consumer_with_the_setting_become_dead_letters() {
    let by_ttl: &[(&str, &str)] = &[("Nats-TTL", "5s")];
    for (max_age_ns, headers) in [(0, by_ttl), (5 * SECOND, &by_ttl[..0])] {
        let mut stream = stream(max_age_ns);
        for subject in ["job.1", "job.1", "job.1", "other"] {
            stream.publish(subject, headers, "x").unwrap();
        }
        deliver(&mut stream, "a", 2);
        record(
            &mut stream,
            "a",
            Fact::Acked {
                stream_seq: 1,
                count: 1,
            },
        );
        stream.now_ns += 6 * SECOND;
        let effects = stream.apply(Action::Tick);
        let starts_copying = |it: &Effect| matches!(it, Effect::DeadLettersWaiting { .. });
        assert!(effects.iter().any(starts_copying));
        assert_eq!(stream.machine.next_expiry_ns(), None);

        reopen(&mut stream);
        let found = waiting(&stream, "a")
            .into_iter()
            .map(|(_, seq, deliveries)| (seq, deliveries));
        assert_eq!(Vec::from_iter(found), [(2, 1), (3, 0)]);
        assert_eq!(detached(&stream, "without"), None);
        assert_eq!(stream.seqs(), [1, 2, 3]);
        assert_eq!(copy(&mut stream, "b", 9), [1, 2, 3]);
        assert_eq!(stream.seqs(), [2, 3]);
        let name = "a".to_owned();
        stream.answer(Action::DeleteConsumer { name }).unwrap();
        assert!(stream.seqs().is_empty());
    }
}

#[test]
fn a_backlog_that_expires_at_once_takes_constant_memory() {
    let mut stream = stream(SECOND);
    for _ in 0..5000 {
        stream.put("job.1");
    }
    stream.now_ns += 2 * SECOND;
    stream.apply(Action::Tick);
    assert!(detached(&stream, "a").unwrap().memory_bytes() < 100);
    assert!(detached(&stream, "a").unwrap().has_messages());
    for name in ["a", "b"] {
        assert_eq!(
            copy(&mut stream, name, usize::MAX),
            Vec::from_iter(1..=5000u64)
        );
    }
    assert!(stream.seqs().is_empty());
}

#[test]
fn a_waiting_dead_letter_keeps_its_expired_original_and_gets_no_second_one() {
    let mut stream = stream(SECOND);
    stream.put("job.1");
    let died = || Fact::Died {
        stream_seq: 1,
        number: 1,
        termination: None,
    };
    deliver(&mut stream, "a", 1);
    deliver(&mut stream, "b", 1);
    record(&mut stream, "a", died());
    stream.now_ns += 2 * SECOND;
    record(&mut stream, "b", died());
    let has_original = |name: &str| {
        let consumer = stream.machine.consumers().get(name).unwrap();
        stream.machine.original_for(consumer, 1).unwrap().is_some()
    };
    assert_eq!(["a", "b"].map(has_original), [true, false]);
    assert!(waiting(&stream, "a").is_empty());
    assert_eq!(copy(&mut stream, "b", 9), [1]);
    assert_eq!(stream.seqs(), [1]);
    record(&mut stream, "a", Fact::DeadLetterStored { stream_seq: 1 });
    assert!(stream.seqs().is_empty());
}

proptest! {
    /// The stream `plain` has no such consumer, and so removes what expires.
    #[test]
    fn held_messages_change_no_publish_or_get_and_are_all_copied(
        max_msgs in 0..6i64,
        max_bytes in prop::sample::select(vec![0i64, 400]),
        max_msgs_per_subject in 0..3i64,
        discards_new in any::<bool>(),
        has_markers in any::<bool>(),
        steps in prop::collection::vec((0..8u8, 0..3u8, 0..3i64), 1..40),
    ) {
        let config = StreamConfig {
            max_age_ns: 5 * SECOND,
            allow_msg_ttl: true,
            allow_rollup_hdrs: true,
            max_msgs,
            max_bytes,
            max_msgs_per_subject,
            discard: if discards_new { Discard::New } else { Discard::Old },
            subject_delete_marker_ttl_ns: SECOND * i64::from(has_markers),
            ..config()
        };
        let mut plain = Fixture::new(config.clone());
        let mut holding = Fixture::new(config);
        create(&mut holding, "a", true);
        let mut expired = BTreeSet::new();
        let mut copied = Vec::new();
        for (kind, key, seconds) in steps {
            for stream in [&mut plain, &mut holding] {
                stream.now_ns += seconds * SECOND;
                stream.apply(Action::Tick);
            }
            expired.extend(waiting(&holding, "a").into_iter().map(|(_, seq, _)| seq));
            let subject = format!("job.{key}");
            let headers: &[(&str, &str)] = match kind {
                0 => &[("Nats-TTL", "2s")],
                1 => &[("Nats-Expected-Last-Subject-Sequence", "0")],
                2 => &[("Nats-Rollup", "sub")],
                _ => &[],
            };
            match kind {
                6 => copied.extend(copy(&mut holding, "a", usize::from(key))),
                7 => reopen(&mut holding),
                _ => {
                    let [expected, found] = [&mut plain, &mut holding].map(|stream| {
                        let ack = stream.publish(&subject, headers, "x");
                        ack.map(|ack| ack.seq).map_err(|error| error.err_code)
                    });
                    prop_assert_eq!(found, expected);
                }
            }
            let mut requests = Vec::new();
            for subject in ["job.0", "job.1", "job.*"] {
                requests.push(format!(r#"{{"last_by_subj":"{subject}"}}"#));
                requests.push(format!(r#"{{"next_by_subj":"{subject}","seq":1}}"#));
            }
            requests.extend(holding.seqs().iter().map(|seq| format!(r#"{{"seq":{seq}}}"#)));
            for request in requests {
                prop_assert_eq!(get(&holding, &request), get(&plain, &request), "{}", request);
            }
        }
        copied.extend(copy(&mut holding, "a", usize::MAX));
        copied.sort_unstable();
        prop_assert_eq!(copied, Vec::from_iter(expired));
        prop_assert_eq!(holding.seqs(), plain.seqs());
    }
}

/// What a new consumer delivers, and whether its first count and that of each delivery say that nothing follows.
fn watch(stream: &mut Fixture, deliver_policy: DeliverPolicy) -> (bool, Vec<(u64, bool)>) {
    let config = Box::new(ConsumerConfig {
        ack_policy: AckPolicy::None,
        deliver_policy,
        max_waiting: 1,
        max_deliver: -1,
        filter_subject: "job.*".to_owned(),
        ..ConsumerConfig::default()
    });
    let name = "watcher".to_owned();
    stream
        .answer(Action::CreateConsumer { name, config })
        .unwrap();
    let machine = &stream.machine;
    let consumer = machine.consumers().get("watcher").unwrap();
    let source = StoreSource {
        store: machine.store(),
        timeline: machine.timeline(),
        deadlines: None,
        held: machine.held(),
        filters: &consumer.filters,
        gaps: Gaps::UNKNOWN,
        reach: &|_| Reach::Ready,
    };
    let setup = Setup {
        stream: "S",
        consumer: "watcher",
        issuer: Issuer::new("id", consumer.created_ns, 0, &consumer.state),
        config: std::sync::Arc::new(consumer.config.clone()),
        state: consumer.state.clone(),
        max_message_bytes: 1024,
    };
    let mut delivery = Delivery::new(setup, &source, stream.now_ns);
    let is_empty = delivery.live_info().num_pending == 0;
    let mut out = Vec::new();
    delivery.pull(stream.now_ns, b"10", "inbox".into(), &source, &mut out);
    delivery.run(stream.now_ns, &source, &mut out).unwrap();
    let delivered = out.iter().filter_map(|action| match action {
        crate::consumer::Action::Deliver { ack, .. } => {
            Some((ack.stream_seq, ack.num_pending == 0))
        }
        _ => None,
    });
    (is_empty, delivered.collect())
}

#[test]
fn a_new_watcher_sees_the_same_whether_expired_messages_are_held_or_removed() {
    let ttl: &[(&str, &str)] = &[("Nats-TTL", "5s")];
    let policies = [
        DeliverPolicy::All,
        DeliverPolicy::Last,
        DeliverPolicy::LastPerSubject,
    ];
    for subjects in [["job.1", "job.2", "job.3"], ["job.1", "job.2", "job.1"]] {
        for (expiring, policy) in (0..8usize).flat_map(|it| policies.map(|policy| (it, policy))) {
            let [held, removed] = [true, false].map(|has_setting| {
                let mut stream = Fixture::new(StreamConfig {
                    allow_msg_ttl: true,
                    ..config()
                });
                create(&mut stream, "worker", has_setting);
                for (index, subject) in subjects.into_iter().enumerate() {
                    let headers = &ttl[..(expiring >> index) & 1];
                    stream.publish(subject, headers, "x").unwrap();
                }
                stream.now_ns += 6 * SECOND;
                stream.apply(Action::Tick);
                watch(&mut stream, policy)
            });
            assert_eq!(held.1.is_empty(), expiring == 7);
            assert_eq!(held, removed, "{subjects:?} {expiring:03b} {policy:?}");
        }
    }
}
