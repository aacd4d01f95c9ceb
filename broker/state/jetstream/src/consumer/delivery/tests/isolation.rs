use std::collections::BTreeSet;

use proptest::prelude::*;

use super::harness::*;

use crate::consumer::ack::AckToken;
use crate::consumer::config::ConsumerConfig;

const ACK_WAIT: i64 = 30 * SECOND;
const TEN: &str = r#"{"batch":10,"expires":20000000000}"#;
const ENDED: &str =
    "r: 408 Request Timeout; Pending-Messages: 9; Pending-Bytes: 0; Weir-Isolation: 1";

/// A consumer whose messages have all timed out twice.
fn after_outage(config: ConsumerConfig, count: u64) -> Bench {
    let mut bench = Bench::new(config, count);
    for _ in 0..2 {
        assert_eq!(bench.fetch(&count.to_string(), "lost").len() as u64, count);
        bench.after(ACK_WAIT);
    }
    bench
}

/// Fetches as the official clients do: each time with a new subscription.
fn fetch(bench: &mut Bench, batch: u64) -> Vec<AckToken> {
    let reply = format!("inbox.{}", bench.stream.deaf.len());
    let request = format!(r#"{{"batch":{batch},"expires":1000000000}}"#);
    let received = bench.fetch(&request, &reply);
    bench.delivery.interest_lost(reply.as_bytes());
    bench.stream.deaf.insert(reply.into());
    received
}

fn respond(bench: &mut Bench, tokens: &[AckToken], verb: &str) {
    for token in tokens {
        bench.ack_token(token, verb, "", &mut Vec::new());
    }
}

#[test]
fn only_the_poison_message_is_given_up() {
    for poison in 1..=10 {
        for (max_deliver, fails_over) in [3, 4, 5, 9].map(|it| [(it, false), (it, true)]).concat() {
            let config = ConsumerConfig {
                max_deliver,
                ..explicit()
            };
            let mut bench = Bench::new(config, 10);
            for _ in 0..100 {
                let received = fetch(&mut bench, 10);
                // This worker acknowledges at the end of a batch, so it loses all of it.
                if received.iter().all(|it| it.stream_seq != poison) {
                    respond(&mut bench, &received, "+ACK");
                }
                bench.commit();
                if received.is_empty() {
                    if fails_over {
                        bench.change_leader();
                    }
                    bench.after(ACK_WAIT);
                }
            }
            let given_up = Vec::from_iter(bench.replicated.exhausted().keys().copied());
            assert_eq!(given_up, [poison], "{max_deliver} {fails_over}");
            assert_eq!(bench.done.len(), 9);
        }
    }
}

#[test]
fn batches_double_after_an_outage() {
    let mut bench = after_outage(explicit(), 1000);
    let sizes = [(); 10].map(|()| {
        let received = fetch(&mut bench, 500);
        respond(&mut bench, &received, "+ACK");
        received.len()
    });
    assert_eq!(sizes, [1, 2, 4, 8, 16, 32, 64, 128, 256, 489]);
}

#[test]
fn naks_are_not_timeouts() {
    for verb in ["-NAK", "-NAK 1s"] {
        let mut bench = Bench::new(explicit(), 10);
        for _ in 0..5 {
            let received = fetch(&mut bench, 10);
            assert_eq!(received.len(), 10, "{verb}");
            respond(&mut bench, &received, verb);
            bench.after(SECOND);
        }
    }
}

#[test]
fn a_subscription_gets_nothing_more_until_it_responds() {
    let mut bench = after_outage(explicit(), 3);
    assert_eq!(bench.pull(TEN, "r"), ["r <- 3.1.7/0", ENDED]);
    assert!(bench.pull(TEN, "r").is_empty());
    assert_eq!(fetch(&mut bench, 10).len(), 1, "other workers continue");
    assert_eq!(bench.ack("3.1.7", "+ACK", ""), ["r <- 3.3.9/0"]);
}

#[test]
fn a_silent_worker_waits_only_once() {
    let mut bench = after_outage(explicit(), 3);
    bench.pull(TEN, "r");
    bench.pull(TEN, "r");
    assert_eq!(bench.next_in(), Some(5 * SECOND));
    assert_eq!(bench.after(5 * SECOND), ["r <- 3.2.8/0", ENDED]);
    assert_eq!(bench.pull(TEN, "r"), ["r <- 3.3.9/0", ENDED]);
}

#[test]
fn a_pull_that_has_other_messages_ends_before_a_suspect() {
    let mut bench = Bench::new(explicit(), 1);
    bench.pull("1", "lost");
    bench.after(ACK_WAIT);
    bench.pull("1", "lost");
    bench.after(ACK_WAIT - SECOND);
    bench.publish("a");
    assert_eq!(bench.pull(TEN, "r"), ["r <- 1.2.3/0"]);
    assert_eq!(bench.after(SECOND), [ENDED]);
    assert_eq!(bench.pull(TEN, "r"), ["r <- 3.1.4/0", ENDED]);
}

#[test]
fn messages_that_always_time_out_leave_pulls_for_new_ones() {
    let mut bench = after_outage(explicit(), 20);
    (0..100).for_each(|_| bench.publish("a"));
    let sizes = [(); 4].map(|()| fetch(&mut bench, 10).len());
    assert_eq!(sizes, [1, 9, 1, 9]);
}

#[test]
fn a_pull_that_never_expires_is_not_ended() {
    let mut bench = after_outage(explicit(), 2);
    assert_eq!(bench.pull("9", "r"), ["r <- 3.1.5/0", "r <- 3.2.6/0"]);
}

#[test]
fn suspects_that_succeed_get_as_much_time_as_a_backlog() {
    let config = ConsumerConfig {
        max_deliver: 3,
        ..explicit()
    };
    let mut bench = after_outage(config, 20);
    (0..100).for_each(|_| bench.publish("a"));
    // The worker takes a second for each message.
    let sizes = [(); 10].map(|()| {
        let received = fetch(&mut bench, 5);
        bench.after(received.len() as i64 * SECOND);
        respond(&mut bench, &received, "+ACK");
        received.len()
    });
    assert_eq!(sizes, [1, 4, 1, 1, 1, 1, 1, 1, 4, 1]);
}

#[test]
fn a_last_delivery_avoids_a_subscription_that_has_other_messages() {
    let config = ConsumerConfig {
        max_deliver: 3,
        ..explicit()
    };
    let mut bench = Bench::new(config, 1);
    bench.fetch("1", "lost");
    bench.after(ACK_WAIT);
    bench.fetch("1", "lost");
    bench.after(ACK_WAIT - SECOND);
    bench.publish("a");
    assert_eq!(bench.pull("1", "r"), ["r <- 1.2.3/0"]);
    bench.after(SECOND);
    assert!(bench.pull(TEN, "r").is_empty());
    assert_eq!(bench.delivery.liveness().isolated, 0);
    assert_eq!(bench.ack("1.2.3", "+ACK", ""), ["r <- 3.1.4/0", ENDED]);
    assert_eq!(bench.delivery.liveness().isolated, 1);
}

/// A worker whose subscription lasts until a message kills it. That loses everything in its buffer.
#[derive(Default)]
struct Worker {
    restarts: u32,
    buffer: Vec<AckToken>,
}

proptest! {
    #[test]
    fn no_message_is_given_up_because_of_a_poison_neighbour(
        max_deliver in 3..=10i64,
        batch in 1..12u64,
        poison in prop::collection::btree_set(1..=12u64, 1..4),
        worker_count in 1..4usize,
        refills in any::<bool>(),
        steps in prop::collection::vec((0..12u8, 0..3usize), 0..150),
    ) {
        let config = ConsumerConfig { max_deliver, ..explicit() };
        let mut bench = Bench::new(config, 6);
        let mut workers = Vec::from_iter((0..worker_count).map(|_| Worker::default()));
        let request = format!(r#"{{"batch":{batch},"no_wait":true}}"#);
        // The rounds at the end finish every message.
        let round = [(0u8, 0usize), (5, 0), (0, 0), (5, 0), (9, 0)];
        for (kind, index) in steps.into_iter().chain(round.repeat(100)) {
            let working = match kind {
                5..=7 => vec![index % worker_count],
                // Workers are quick, so they finish before time passes.
                9 | 10 => Vec::from_iter(0..worker_count),
                _ => Vec::new(),
            };
            for index in working {
                let worker = &mut workers[index];
                let received = std::mem::take(&mut worker.buffer);
                if received.iter().any(|it| poison.contains(&it.stream_seq)) {
                    let reply = format!("inbox.{index}.{}", worker.restarts);
                    bench.stream.deaf.insert(reply.into());
                    worker.restarts += 1;
                } else {
                    respond(&mut bench, &received, "+ACK");
                }
            }
            bench.commit();
            let index = index % worker_count;
            let worker = &mut workers[index];
            match kind {
                0..=4 if refills || worker.buffer.is_empty() => {
                    let reply = format!("inbox.{index}.{}", worker.restarts);
                    worker.buffer.extend(bench.fetch(&request, &reply));
                    bench.delivery.interest_lost(reply.as_bytes());
                }
                8 | 11 if bench.stream.last_seq < 12 => bench.publish("a"),
                9 => drop(bench.after(ACK_WAIT)),
                10 => drop(bench.change_leader()),
                _ => {}
            }
        }
        bench.commit();
        let given_up = BTreeSet::from_iter(bench.replicated.exhausted().keys().copied());
        let published = BTreeSet::from_iter(1..=bench.stream.last_seq);
        prop_assert_eq!(given_up, &poison & &published);
        prop_assert_eq!(BTreeSet::from_iter(bench.done), &published - &poison);
    }
}
