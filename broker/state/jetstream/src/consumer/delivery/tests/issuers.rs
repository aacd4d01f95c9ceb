//! Consumers of the same names, which deliver the same messages with the same numbers.

use super::harness::{Bench, SECOND, Stream, explicit, lead_as, push};
use crate::consumer::AckOrigin::{self, Foreign, Own, Unknown};
use crate::consumer::{AckSubject, ConsumerConfig, Issuer};

const STORED_NS: i64 = 1_800_000_000 * SECOND;

/// A consumer on a stream with three messages that were stored at `stored_ns`.
fn consumer(config: ConsumerConfig, stored_ns: i64) -> Bench {
    let mut stream = Stream::default();
    for _ in 0..3 {
        stream.add("a", stored_ns);
    }
    Bench::on(config, stream)
}

/// Starts a leader in `domain` that identifies its acks, for a consumer that was created at `created_ns`.
fn lead(bench: &mut Bench, domain: &str, created_ns: i64) {
    bench.commit();
    let state = &bench.replicated;
    let issuer = Issuer::new(&Issuer::stream_id(domain, 1), created_ns, 0, state);
    bench.delivery = lead_as(issuer, &bench.config, state, &bench.stream, bench.now_ns);
    bench.delivery.identify_acks();
}

fn site(domain: &str, created_ns: i64) -> Bench {
    let mut bench = consumer(explicit(), STORED_NS);
    lead(&mut bench, domain, created_ns);
    bench
}

/// Delivers the next message, and returns its ack subject.
fn deliver(bench: &mut Bench) -> Vec<u8> {
    let token = bench.fetch("1", "inbox")[0];
    let mut subject = Vec::new();
    bench.delivery.ack_prefix().write(&token, &mut subject);
    subject
}

fn origin(bench: &Bench, subject: &[u8]) -> AckOrigin {
    let ack = AckSubject::parse(subject).unwrap();
    bench.delivery.origin_of(&ack)
}

#[test]
fn mirrors_of_one_origin_accept_only_their_own_acks_under_every_leader() {
    let mut sites = ["a", "b"].map(|domain| site(domain, 7));
    let acks = sites.each_mut().map(deliver);
    let token = |at: usize| AckSubject::parse(&acks[at]).unwrap().token;
    assert_eq!(token(0), token(1));
    for _ in 0..2 {
        for (at, domain) in ["a", "b"].into_iter().enumerate() {
            assert_eq!(origin(&sites[at], &acks[at]), Own);
            assert_eq!(origin(&sites[at], &acks[1 - at]), Foreign);
            lead(&mut sites[at], domain, 7);
        }
    }
}

#[test]
fn a_recreated_consumer_ignores_the_acks_of_its_predecessor() {
    let stale = deliver(&mut site("a", 7));
    let mut recreated = site("a", 8);
    deliver(&mut recreated);
    assert_eq!(origin(&recreated, &stale), Foreign);
    lead(&mut recreated, "a", 8);
    assert_eq!(origin(&recreated, &stale), Foreign);
}

#[test]
fn a_moved_consumer_accepts_acks_for_the_deliveries_that_moved_with_it() {
    let mut bench = site("a", 7);
    let moved = deliver(&mut bench);
    bench.now_ns += SECOND;
    let arrived_ns = bench.now_ns;
    lead(&mut bench, "a", arrived_ns);
    deliver(&mut bench);
    assert_eq!(origin(&bench, &moved), Own);
    assert_eq!(origin(&bench, &deliver(&mut site("b", 7))), Foreign);

    let mut original = site("a", 7);
    deliver(&mut original);
    assert_eq!(origin(&bench, &deliver(&mut original)), Foreign);
}

#[test]
fn a_short_ack_counts_only_for_a_message_that_was_delivered_without_an_id() {
    let mut bench = consumer(explicit(), STORED_NS);
    let before_upgrade = deliver(&mut bench);
    bench.delivery.identify_acks();
    deliver(&mut bench);
    assert_eq!(origin(&bench, &before_upgrade), Own);

    let mut old_site = consumer(explicit(), STORED_NS);
    deliver(&mut old_site);
    assert_eq!(origin(&bench, &deliver(&mut old_site)), Foreign);

    bench.ack("1.1.1", "+ACK", "");
    assert_eq!(origin(&bench, &before_upgrade), Unknown);
    assert_eq!(origin(&bench, b"$JS.ACK.S.C.1.2.2.0.0"), Unknown);

    bench.delivery.reset(bench.now_ns, 1, &bench.stream);
    deliver(&mut bench);
    assert_eq!(origin(&bench, &before_upgrade), Foreign);
}

#[test]
fn a_new_leader_does_not_take_the_short_ack_of_another_mirror_for_its_own() {
    let mut bench = site("a", 7);
    deliver(&mut bench);
    lead(&mut bench, "a", 7);
    let of_old_site = deliver(&mut consumer(explicit(), STORED_NS));
    assert_eq!(origin(&bench, &of_old_site), Unknown);
}

#[test]
fn a_recreated_stream_ignores_short_acks_for_its_predecessor() {
    let stale = deliver(&mut consumer(explicit(), STORED_NS));
    let mut recreated = consumer(explicit(), STORED_NS + 1);
    let own = deliver(&mut recreated);
    assert_eq!(origin(&recreated, &stale), Foreign);
    assert_eq!(origin(&recreated, &own), Own);
    assert_eq!(origin(&recreated, b"$JS.ACK.S.C.1.1.1.0.0"), Own);
}

#[test]
fn a_consumer_without_acks_keeps_the_short_form() {
    let mut bench = consumer(push(), STORED_NS);
    lead(&mut bench, "a", 7);
    assert_eq!(bench.delivery.ack_prefix().as_bytes(), b"$JS.ACK.S.C.");
}
