use super::*;
use crate::command::ConsumerProgress;
use crate::consumer::{AckPolicy, ConsumerConfig, Fact, Progress};

const MESSAGES: u64 = 5000;

/// Applies the actions. Returns the forecast, and the most memory that they have added.
fn compare(fixture: &mut Fixture, actions: Vec<Action>) -> (u64, u64) {
    let consumers = fixture.machine.consumers();
    let awaits_acks = |name: &str| {
        let consumer = consumers.get(name);
        consumer.is_none_or(|it| it.config.ack_policy != AckPolicy::None)
    };
    let mut forecast = Forecast::new(true, awaits_acks);
    actions.iter().for_each(|it| forecast.add(it, 0));
    let expected = forecast.bytes();
    let before = fixture.machine.memory_bytes();
    let sizes = actions.into_iter().map(|action| {
        fixture.apply(action);
        fixture.machine.memory_bytes().saturating_sub(before)
    });
    (expected, sizes.max().unwrap())
}

fn publishes(subject_bytes: usize, has_ids: bool, payload_bytes: usize) -> Action {
    let make = |number: u64| {
        let subject = format!("{number:0subject_bytes$}");
        let id = [("Nats-Msg-Id", subject.as_str())];
        let headers = if has_ids { &id[..] } else { &[] };
        message(&subject, headers, &"x".repeat(payload_bytes))
    };
    Action::PublishBatch((0..MESSAGES).map(make).collect())
}

fn progress(fact: Fact) -> Action {
    let mut progress = Progress::default();
    progress.push(fact);
    let consumer = "C".to_owned();
    Action::ConsumerProgress(vec![ConsumerProgress { consumer, progress }])
}

/// Delivers all messages, a hundred at a time.
fn deliveries(is_acknowledged: bool) -> Vec<Action> {
    let count = 100;
    let round = |stream_seq| {
        let delivered = Fact::Delivered {
            stream_seq,
            consumer_seq: stream_seq,
            count,
            time_ns: SECOND,
        };
        let acked = is_acknowledged.then_some(Fact::Acked { stream_seq, count });
        [delivered].into_iter().chain(acked).map(progress)
    };
    (1..=MESSAGES).step_by(100).flat_map(round).collect()
}

#[test]
fn publishes_add_no_more_than_their_forecast() {
    for (subject_bytes, has_ids, payload_bytes) in [(4, false, 0), (4, true, 0), (400, true, 900)] {
        let action = publishes(subject_bytes, has_ids, payload_bytes);
        let (expected, added) = compare(&mut Fixture::new(config()), vec![action]);
        assert!((added..8 * added).contains(&expected), "{expected} {added}");
    }
}

#[test]
fn only_deliveries_that_stay_pending_count() {
    for (ack_policy, is_acknowledged, is_pending) in [
        (AckPolicy::Explicit, false, true),
        (AckPolicy::Explicit, true, false),
        (AckPolicy::None, false, false),
    ] {
        for exists in [true, false] {
            let mut fixture = Fixture::new(config());
            fixture.apply(publishes(4, false, 0));
            let config = ConsumerConfig {
                ack_policy,
                ..ConsumerConfig::default()
            };
            let create = Action::CreateConsumer {
                name: "C".to_owned(),
                config: Box::new(config),
            };
            let mut actions = deliveries(is_acknowledged);
            match exists {
                true => drop(fixture.apply(create)),
                false => actions.insert(0, create),
            }
            let (expected, added) = compare(&mut fixture, actions);
            assert!(expected >= added, "{expected} {added}");
            assert_eq!(expected > 64 * MESSAGES, is_pending, "{expected}");
        }
    }
}
