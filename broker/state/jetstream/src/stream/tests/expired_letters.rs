use super::*;
use crate::command::ConsumerProgress;
use crate::consumer::detached::{Detached, MAX_DETACHED_BYTES};
use crate::consumer::{AckPolicy, ConsumerConfig, Fact, Progress};
use crate::dead_letter::{EXPIRED_KEY, TARGET_KEY};

/// A stream with the consumers `true` and `false`, which are named after their setting.
fn stream(max_age_ns: i64) -> Fixture {
    let mut stream = Fixture::new(StreamConfig {
        max_age_ns,
        allow_msg_ttl: true,
        ..config()
    });
    for name in ["true", "false"] {
        let metadata = [(TARGET_KEY, "DEAD"), (EXPIRED_KEY, name)];
        let config = Box::new(ConsumerConfig {
            ack_policy: AckPolicy::Explicit,
            filter_subject: "job".to_owned(),
            metadata: metadata
                .map(|(key, value)| (key.to_owned(), value.to_owned()))
                .into(),
            ..ConsumerConfig::default()
        });
        let name = name.to_owned();
        stream
            .answer(Action::CreateConsumer { name, config })
            .unwrap();
    }
    stream
}

fn kept<'a>(stream: &'a Fixture, name: &str) -> Option<&'a Detached> {
    stream.machine.consumers().get(name)?.state.detached()
}

#[test]
fn only_unfinished_messages_of_a_consumer_with_the_setting_become_dead_letters() {
    let by_ttl: &[(&str, &str)] = &[("Nats-TTL", "5s")];
    for (max_age_ns, headers) in [(0, by_ttl), (5 * SECOND, &by_ttl[..0])] {
        let mut stream = stream(max_age_ns);
        for subject in ["job", "job", "job", "other"] {
            stream.publish(subject, headers, "x").unwrap();
        }
        let mut progress = Progress::default();
        progress.push(Fact::Delivered {
            stream_seq: 1,
            consumer_seq: 1,
            count: 2,
            time_ns: stream.now_ns,
        });
        progress.push(Fact::Acked {
            stream_seq: 1,
            count: 1,
        });
        let consumer = "true".to_owned();
        stream.apply(Action::ConsumerProgress(vec![ConsumerProgress {
            consumer,
            progress,
        }]));
        stream.now_ns += 6 * SECOND;
        let effects = stream.apply(Action::Tick);
        let starts_copying = |it: &Effect| matches!(it, Effect::DeadLettersWaiting { .. });
        assert!(effects.iter().any(starts_copying));
        assert!(stream.seqs().is_empty());

        let state = stream.machine.encode_state();
        stream.machine = StreamMachine::decode_state(state, stream.machine.store).unwrap();
        let letters = kept(&stream, "true").unwrap().letters().iter();
        let found = Vec::from_iter(letters.map(|it| (it.message.seq, it.deliveries)));
        assert_eq!(found, [(2, 1), (3, 0)]);
        assert_eq!(kept(&stream, "false"), None);
    }
}

#[test]
fn messages_expire_and_are_counted_while_the_consumer_is_full() {
    let mut stream = stream(SECOND);
    let payload = "x".repeat(MAX_DETACHED_BYTES as usize / 16);
    for _ in 0..18 {
        stream.publish("job", &[], &payload).unwrap();
    }
    stream.now_ns += 2 * SECOND;
    stream.apply(Action::Tick);
    assert!(stream.seqs().is_empty());
    let kept = kept(&stream, "true").unwrap();
    assert_eq!((kept.letters().len(), kept.dropped), (16, 2));
}
