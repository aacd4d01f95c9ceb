use std::iter::repeat_n;

use super::rig::{Received, Rig, SECOND, config, seqs};
use crate::consumer::ConsumerConfig;

/// The subjects, of one letter each, as a word.
fn word(received: &[Received]) -> String {
    received.iter().map(|it| it.subject.as_str()).collect()
}

fn one_by_one(rig: &mut Rig, count: usize) -> String {
    let steps = (0..count).map(|_| {
        let received = rig.fetch(1);
        rig.finish(&received);
        word(&received)
    });
    steps.collect()
}

#[test]
fn the_tenant_with_the_least_in_flight_is_served() {
    let mut rig = Rig::new(config("fair-by=1"));
    rig.publish(repeat_n("a", 100));
    assert_eq!(word(&rig.fetch(3)), "aaa");
    rig.publish(repeat_n("b", 100));
    assert_eq!(word(&rig.fetch(7)), "bbbabab");
}

#[test]
fn a_new_tenant_is_next_behind_a_backlog_of_many_turns() {
    let mut rig = Rig::new(config("fair-by=1"));
    rig.publish(["a"]);
    assert_eq!(one_by_one(&mut rig, 1), "a");
    rig.publish(repeat_n("a", 40_000));
    assert_eq!(one_by_one(&mut rig, 1), "a");
    rig.publish(repeat_n("a", 40_000).chain(["b", "b"]));
    assert_eq!(one_by_one(&mut rig, 5), "babaa");
    assert_eq!(rig.info().lanes, 1);
}

#[test]
fn a_capped_tenant_leaves_slots_to_the_others() {
    let mut rig = Rig::new(config("fair-by=1; max-in-flight-per-tenant=2"));
    rig.publish(repeat_n("a", 10).chain(["b"]));
    let first = rig.fetch(10);
    assert_eq!(word(&first), "aba");
    rig.answer(&first[0], "-NAK");
    assert_eq!(seqs(&rig.fetch(10)), [1]);
    rig.finish(&first[..1]);
    assert_eq!(seqs(&rig.fetch(10)), [3]);
}

#[test]
fn weights_divide_the_deliveries() {
    let mut rig = Rig::new(config("priorities=h=6, m=3"));
    rig.publish(["x", "m", "h"].into_iter().flat_map(|it| repeat_n(it, 100)));
    let got = one_by_one(&mut rig, 100);
    assert_eq!(
        ["h", "m", "x"].map(|it| got.matches(it).count()),
        [60, 30, 10]
    );
}

#[test]
fn strict_priority_starves_lower_classes_and_says_so() {
    let mut rig = Rig::new(config("priorities=h m; priority-mode=strict"));
    rig.publish(["x", "m", "h", "h"]);
    assert_eq!(one_by_one(&mut rig, 1), "h");
    rig.now_ns += SECOND;
    let passed_over = rig
        .info()
        .priorities
        .into_iter()
        .map(|it| it.passed_over_ns);
    assert_eq!(Vec::from_iter(passed_over), [0, SECOND, SECOND]);
    assert_eq!(one_by_one(&mut rig, 3), "hmx");
}

#[test]
fn the_order_of_a_key_overrides_priority() {
    let mut rig = Rig::new(config(
        "order-by=1; priorities=*.cancel; priority-mode=strict",
    ));
    rig.publish(["1.new", "2.new", "2.cancel", "3.cancel"]);
    assert_eq!(seqs(&rig.fetch(10)), [4, 1, 2]);
}

#[test]
fn delayed_messages_give_up_their_slots_up_to_the_limit() {
    let mut rig = Rig::new(ConsumerConfig {
        max_ack_pending: 2,
        ..config("max-delayed=1")
    });
    rig.publish(repeat_n("a", 10));
    for message in rig.fetch(10) {
        rig.answer(&message, r#"-NAK {"delay":1000000000}"#);
    }
    let third = rig.fetch(10);
    assert_eq!((seqs(&third), rig.info().delayed), (vec![3], 1));
    rig.commit();
    rig.fail_over();
    rig.now_ns += SECOND;
    assert_eq!(seqs(&rig.fetch(10)), [2], "the first waits for a slot");
    rig.finish(&third);
    assert_eq!((seqs(&rig.fetch(10)), rig.info().delayed), (vec![1], 0));
}

#[test]
fn without_max_delayed_a_consumer_is_ordinary_again() {
    let mut rig = Rig::new(config("max-delayed=1"));
    rig.publish(repeat_n("a", 3));
    for message in rig.fetch(3) {
        rig.answer(&message, "-NAK");
    }
    assert_eq!(seqs(&rig.fetch(1)), [2]);
    rig.update(config(""));
    assert_eq!(seqs(&rig.fetch(3)), [1, 3]);
    rig.commit();
    rig.restore(rig.backup());
    assert_eq!(rig.replicated().state.pending().len(), 3);
}
