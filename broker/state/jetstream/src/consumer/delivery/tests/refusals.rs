use super::harness::*;

use crate::consumer::ack::AckToken;
use crate::consumer::config::{AckPolicy, ConsumerConfig};

/// Refuses the first delivery of a message, whose stream and consumer sequences are equal.
fn refuse(bench: &mut Bench, to: &str, seq: u64) {
    let token = AckToken {
        deliveries: 1,
        stream_seq: seq,
        consumer_seq: seq,
        ..AckToken::default()
    };
    let to = to.as_bytes();
    let delivery = &mut bench.delivery;
    delivery.refused(bench.now_ns, to, &token, &bench.stream, &mut Vec::new());
}

fn without_acks() -> ConsumerConfig {
    ConsumerConfig {
        ack_policy: AckPolicy::None,
        ..explicit()
    }
}

#[test]
fn a_refusal_does_not_use_up_the_only_delivery() {
    let config = ConsumerConfig {
        max_deliver: 1,
        ..explicit()
    };
    let mut bench = Bench::new(config, 3);
    assert_eq!(bench.pull("9", "x").len(), 3);
    refuse(&mut bench, "x", 2);
    assert_eq!(bench.delivery.live_info().num_waiting, 0);
    assert_eq!(bench.pull("9", "y"), ["y <- 2.2.4/0", "y <- 2.3.5/0"]);
    // A late report must not take a message from its new receiver.
    refuse(&mut bench, "x", 3);
    assert!(bench.run().is_empty());
    bench.commit();
}

#[test]
fn a_push_consumer_without_acks_stops_at_the_refused_message() {
    let mut bench = Bench::new(push(), 3);
    bench.delivery.set_push_interest(bench.now_ns, true);
    assert_eq!(bench.run().len(), 3);
    refuse(&mut bench, "to", 2);
    assert!(bench.run().is_empty());
    bench.commit();
    assert_eq!(bench.replicated.next_seq(), 2);
    assert_eq!(bench.num_pending(), 2);
}

#[test]
fn the_messages_of_other_receivers_are_not_repeated() {
    for (config, repeated) in [(explicit(), 1), (without_acks(), 0)] {
        let mut bench = Bench::new(config, 2);
        assert_eq!(bench.pull("1", "x").len(), 1);
        assert_eq!(bench.pull("1", "y").len(), 1);
        refuse(&mut bench, "x", 1);
        assert_eq!(bench.pull("9", "z").len(), repeated);
        bench.commit();
    }
}

#[test]
fn consecutive_refusals_of_several_pulls_are_all_taken_back() {
    let mut bench = Bench::new(without_acks(), 3);
    for to in ["x", "y", "z"] {
        assert_eq!(bench.pull("1", to).len(), 1);
    }
    refuse(&mut bench, "y", 2);
    refuse(&mut bench, "z", 3);
    assert_eq!(bench.num_pending(), 2);
}

#[test]
fn a_refusal_reaches_only_what_was_sent_to_its_subject() {
    let mut bench = Bench::new(without_acks(), 2);
    assert_eq!(bench.pull("1", "x").len(), 1);
    assert_eq!(bench.pull("1", "y").len(), 1);
    refuse(&mut bench, "y", 1);
    refuse(&mut bench, "z", 2);
    assert_eq!(bench.num_pending(), 0);
}
