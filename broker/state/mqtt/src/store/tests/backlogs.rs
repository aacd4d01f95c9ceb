//! What the log keeps, and for whom.

use super::*;
use crate::session::QoS::{AtLeastOnce, AtMostOnce};

fn send_publish(world: &mut World, device: Device, message: Message<&[u8]>) {
    let packet_id = 1;
    world.send(device, Request::Publish { message, packet_id });
}

#[test]
fn a_message_is_stored_once_and_only_while_a_session_waits_for_it() {
    let mut world = World::new(Limits::default());
    world.absent("wide", &["a.>"]);
    world.absent("narrow", &["*.b"]);
    let writer = world.device("writer");
    for subject in ["a", "a.b", "a.c", "c.b", "c.c", "$a.b"] {
        world.publish(writer, message(subject, subject));
    }
    assert_eq!(world.stored_messages(), 4);
    world.fail_over();
    let wide = world.device("wide");
    assert_eq!(world.drain(wide), ["a", "a.b", "a.c"]);
    assert_eq!(world.stored_messages(), 2);
    assert!(world.store.delete(&world.log, "narrow"));
    assert!(!world.store.delete(&world.log, "narrow"));
    assert_eq!(world.stored_messages(), 0);
}

#[test]
fn a_new_subscription_gets_no_older_message() {
    let mut world = World::new(Limits::default());
    world.absent("other", &["b"]);
    let [reader, writer] = ["reader", "writer"].map(|id| world.device(id));
    world.subscribe(reader, "a", AtLeastOnce);
    for subject in ["a"; 6].into_iter().chain(["b"]) {
        world.publish(writer, message(subject, subject));
    }
    world.subscribe(reader, "b", AtLeastOnce);
    world.publish(writer, message("b", "new"));
    let reader = world.device("reader");
    assert_eq!(world.drain(reader), ["a", "a", "a", "a", "a", "a", "new"]);
}

#[test]
fn an_absent_session_gets_nothing_at_qos_0_that_others_keep() {
    let mut world = World::new(Limits::default());
    world.absent("other", &["a"]);
    let [reader, writer] = ["reader", "writer"].map(|id| world.device(id));
    world.subscribe(reader, "a", AtMostOnce);
    world.disconnect(reader, false);
    world.publish(writer, message("a", "missed"));
    let reader = world.device("reader");
    world.publish(writer, message("a", "live"));
    assert_eq!(world.drain(reader), ["live"]);
    world.fail_over();
    assert!(world.drain(reader).is_empty());
}

#[test]
fn a_slow_session_reads_from_the_log_what_its_queue_cannot_hold() {
    let mut world = World::new(Limits {
        max_state_bytes: 20_000,
        ..Limits::default()
    });
    let [reader, writer] = ["reader", "writer"].map(|id| world.device(id));
    world.subscribe(reader, "a", AtLeastOnce);
    let numbers = Vec::from_iter((0..2000).map(|it| it.to_string()));
    for number in &numbers {
        send_publish(&mut world, writer, message("a", number));
    }
    assert_eq!(world.stored_messages(), 2, "they share records");
    assert!(world.store.queued < 100);
    assert_eq!(world.drain(reader), numbers);
    assert_eq!(world.stored_messages(), 0);
}

#[test]
fn the_backlog_of_a_group_goes_to_its_new_members() {
    let mut world = World::new(Limits::default());
    world.absent("gone", &["g:a"]);
    let [stuck, writer] = ["stuck", "writer"].map(|id| world.device(id));
    world.subscribe(stuck, "g:a", AtLeastOnce);
    let numbers = Vec::from_iter((0..20).map(|it| it.to_string()));
    for number in &numbers {
        world.publish(writer, message("a", number));
    }
    world.disconnect(stuck, false);
    world.fail_over();
    assert_eq!(world.list("$share").sessions[0].queued, 20);
    let new = world.device("new");
    world.subscribe(new, "g:a", AtLeastOnce);
    assert_eq!(world.drain(new), numbers);

    world.disconnect(new, false);
    world.publish(writer, message("a", "discarded"));
    assert!(world.store.delete(&world.log, "$share/g/a"));
    assert_eq!(world.stored_messages(), 0);
    for id in ["gone", "stuck", "new"] {
        assert_eq!(world.list("$share").total, 1);
        world.store.delete(&world.log, id);
        world.settle();
    }
    assert_eq!(world.list("$share").total, 0);
}

#[test]
fn a_new_leader_serves_before_it_knows_the_absent_sessions() {
    let mut world = World::new(Limits::default());
    world.fleet(2500);
    let writer = world.device("writer");
    world.fail_over();
    assert!(world.store.rebuild.is_some());
    for subject in ["own.2499", "unsubscribed", "all"] {
        world.inputs.push_back(Input::Message {
            message: message(subject, subject).map(|it| Bytes::copy_from_slice(it)),
            confirm: (subject != "all").then(|| "reply".into()),
        });
    }
    let early = world.open(1, persistent("2498"));
    assert_eq!(world.stored_messages(), 2);
    assert_eq!(world.confirmations, [Some(1)]);
    assert_eq!(world.take(early).len(), 2);
    assert_eq!(world.take(writer), []);
    let last = world.device("2499");
    assert_eq!(world.drain(last), ["own.2499", "all"]);
    world.check_recovery();
}

#[test]
fn a_few_patterns_cover_all_subscriptions_from_the_first_round_on() {
    let mut world = World::new(Limits::default());
    let patterns = |world: &World| {
        let patterns = world.interest.iter();
        Vec::from_iter(patterns.map(|it| String::from_utf8_lossy(it).into_owned()))
    };
    world.fleet(2);
    assert_eq!(patterns(&world), ["all", "own.0", "own.1"]);
    world.store.delete(&world.log, "1");
    world.settle();
    assert_eq!(patterns(&world), ["all", "own.0"]);
    world.fleet(1000);
    assert_eq!(patterns(&world), ["all", "own.>"]);
    world.fail_over();
    world.run_store();
    assert_eq!(patterns(&world), ["all", "own.>"]);
}

#[test]
fn the_notes_stay_short_and_complete() {
    let mut world = World::new(Limits::default());
    world.resources.share_bytes = 100_000;
    let [quiet, busy] = ["quiet", "busy"].map(|id| world.device(id));
    world.subscribe(quiet, "quiet", AtLeastOnce);
    world.publish(busy, message("quiet", "in flight"));
    world.subscribe(busy, "busy", AtLeastOnce);
    for _ in 0..1000 {
        world.publish(busy, message("busy", "x"));
        world.drain(busy);
        assert!(world.log.bytes < 20_000, "{}", world.log.bytes);
    }
    world.check_recovery();
}

#[test]
fn a_subject_that_fits_no_record_is_refused() {
    let mut world = World::new(Limits::default());
    world.absent("all", &[">"]);
    let writer = world.device("writer");
    for (bytes, outcome) in [(65_000, Outcome::Done), (65_535, Outcome::QuotaExceeded)] {
        let subject = "a".repeat(bytes);
        assert_eq!(world.publish(writer, retained(&subject, "x")), outcome);
    }
    assert_eq!(world.stored_messages(), 1);
    assert_eq!(world.retained_messages(), 1);
}
