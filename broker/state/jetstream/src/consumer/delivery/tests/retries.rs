use std::collections::BTreeSet;
use std::sync::Arc;

use super::harness::*;

use crate::consumer::config::ConsumerConfig;
use crate::consumer::delivery::retries::MAX_DELAYED_WITH_RETRY;
use crate::consumer::progress::Hold;
use crate::keys::{RETRY_MAX, RETRY_MIN};

fn retrying(min: &str, max: &str) -> ConsumerConfig {
    let settings = [(RETRY_MIN, min), (RETRY_MAX, max)];
    ConsumerConfig {
        metadata: settings
            .map(|(key, text)| (key.to_owned(), text.to_owned()))
            .into(),
        ..explicit()
    }
}

fn update(bench: &mut Bench, config: ConsumerConfig) {
    bench.config = Arc::new(config);
    let config = bench.config.clone();
    (bench.delivery).update_config(bench.now_ns, config, 1024, &bench.stream);
}

#[test]
fn the_delay_doubles_up_to_its_maximum_under_changing_leaders() {
    let mut bench = Bench::new(retrying("4s", "20s"), 1);
    bench.pull("1", "r");
    let bounds = [(4, 5), (6, 10), (12, 20), (15, 20), (15, 20)];
    for (count, (shortest, longest)) in (1..).zip(bounds) {
        bench.ack(&format!("{count}.1.{count}"), "-NAK", "");
        let delay_ns = bench.next_in().unwrap();
        assert!((shortest * SECOND..=longest * SECOND).contains(&delay_ns));
        bench.commit();
        bench.change_leader();
        assert!(bench.pull("1", "r").is_empty());
        assert!(bench.after(delay_ns - 1).is_empty());
        assert_eq!(bench.after(1), [format!("r <- {0}.1.{0}/0", count + 1)]);
    }
}

#[test]
fn messages_that_fail_together_return_at_different_times() {
    let mut bench = Bench::new(retrying("4s", "20s"), 100);
    bench.pull("100", "r");
    for seq in 1..=100 {
        bench.ack(&format!("1.{seq}.{seq}"), "-NAK", "");
    }
    let pending = bench.delivery.state().pending().values();
    let tenths = BTreeSet::from_iter(pending.map(|it| it.time_ns / (100 * MS)));
    assert!(tenths.len() >= 8, "{tenths:?}");
}

#[test]
fn an_explicit_delay_and_the_ack_wait_are_unchanged() {
    let mut bench = Bench::new(retrying("1h", "1h"), 1);
    bench.pull("9", "r");
    assert_eq!(bench.after(30 * SECOND), ["r <- 2.1.2/0"]);
    bench.ack("2.1.2", "-NAK 2s", "");
    assert_eq!(bench.after(2 * SECOND), ["r <- 3.1.3/0"]);
    assert_eq!(bench.next_in(), Some(30 * SECOND));
}

#[test]
fn a_waiting_message_takes_no_slot_unless_there_is_only_one() {
    for (max_ack_pending, in_flight) in [(1, 1), (2, 2)] {
        let config = ConsumerConfig {
            max_ack_pending,
            ..retrying("1s", "1s")
        };
        let mut bench = Bench::new(config, 9);
        bench.pull("9", "r");
        bench.ack("1.1.1", "-NAK", "");
        let state = bench.delivery.state();
        assert_eq!(state.in_flight(), in_flight);
        assert_eq!(state.hold_count(Hold::Delayed), in_flight - 1);
    }
}

#[test]
fn the_last_delivery_is_given_up_without_a_delay() {
    let config = ConsumerConfig {
        max_deliver: 1,
        ..retrying("1h", "1h")
    };
    let mut bench = Bench::new(config, 1);
    bench.pull("1", "r");
    let actions = bench.ack("1.1.1", "-NAK", "");
    assert_eq!(actions, ["nak 1.1.1", "max deliveries 1.1"]);
}

#[test]
fn an_update_applies_to_later_naks() {
    let mut bench = Bench::new(explicit(), 2);
    bench.pull("9", "r");
    update(&mut bench, retrying("5s", "5s"));
    assert_eq!(bench.ack("1.1.1", "-NAK", ""), ["nak 1.1.1"]);
    update(&mut bench, explicit());
    let actions = bench.ack("1.2.2", "-NAK", "");
    assert_eq!(actions, ["nak 1.2.2", "r <- 2.2.3/0"]);
    assert_eq!(bench.after(5 * SECOND), ["r <- 2.1.4/0"]);
    bench.commit();
    assert_eq!(bench.replicated.in_flight(), 2);
}

#[test]
#[ignore = "slow: .ci/full test-models"]
fn a_million_messages_wait_and_return() {
    let count = MAX_DELAYED_WITH_RETRY as u64;
    let mut bench = Bench::new(retrying("1h", "2h"), count);
    for (deliveries, verb, delayed) in [(1, "-NAK", MAX_DELAYED_WITH_RETRY), (2, "+ACK", 0)] {
        for _ in 0..count / 1000 {
            let received = bench.fetch("1000", "r");
            assert_eq!(received.len(), 1000);
            for token in received {
                assert_eq!(token.deliveries, deliveries);
                bench.ack_token(&token, verb, "", &mut Vec::new());
            }
            while let Some(progress) = bench.delivery.take_progress() {
                let policy = bench.config.ack_policy;
                let applied = bench.replicated.apply(&progress, policy, &mut bench.done);
                applied.unwrap();
            }
        }
        assert_eq!(bench.replicated.hold_count(Hold::Delayed), delayed);
        bench.change_leader();
        bench.after(2 * 3600 * SECOND);
    }
    assert_eq!(bench.done.len(), MAX_DELAYED_WITH_RETRY);
}
