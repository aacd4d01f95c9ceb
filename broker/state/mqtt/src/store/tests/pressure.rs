//! What a store does when its share, its memory or its account's storage is used up.

use super::*;
use crate::session::QoS::{AtLeastOnce, ExactlyOnce};
use crate::session::{Closure, Space};

const SHARE_BYTES: u64 = 1 << 20;

/// The session `away` fills the share. Returns the publisher, and how many messages were taken.
fn full_world(limits: Limits) -> (World, Device, usize) {
    let mut world = World::new(limits);
    world.resources.share_bytes = SHARE_BYTES;
    world.absent("away", &["away"]);
    let writer = world.device("writer");
    assert_eq!(world.links[0].space(), Some(Space::Ample));
    let payload = "x".repeat(50_000);
    let mut taken = 0;
    while world.publish(writer, message("away", &payload)) == Outcome::Done {
        taken += 1;
    }
    assert_eq!(taken, 21);
    assert_eq!(world.links[0].space(), Some(Space::Scarce));
    (world, writer, taken)
}

#[test]
fn a_full_share_refuses_only_what_adds_to_a_backlog() {
    let (mut world, writer, taken) = full_world(Limits::default());
    let reader = world.device("reader");
    world.subscribe(reader, ">", AtLeastOnce);
    world.fail_over();
    let refused = world.publish(writer, retained("away", "no effect"));
    assert_eq!(refused, Outcome::QuotaExceeded);
    assert_eq!(world.retained_messages(), 0);
    assert_eq!(world.publish(writer, retained("live", "1")), Outcome::Done);
    assert_eq!(world.drain(reader), ["1"]);
    assert_eq!(world.retained_messages(), 1);

    world.wait(60);
    assert_eq!(world.list("").sessions[0].client_id, "away");
    let away = world.device("away");
    assert_eq!(world.drain(away).len(), taken);
    world.disconnect(away, false);
    assert_eq!(world.publish(writer, message("away", "x")), Outcome::Done);
}

#[test]
fn long_absent_sessions_end_only_while_the_share_is_full() {
    let limits = Limits {
        max_absence_ms: 10_000,
        ..Limits::default()
    };
    let (mut world, writer, _) = full_world(limits);
    world.wait(5);
    world.absent("recent", &["recent"]);
    assert_eq!(world.evictions, []);
    world.fail_over();
    world.wait(30);
    let evicted = Vec::from_iter(world.evictions.iter().map(|it| &it.client_id));
    assert_eq!(evicted, ["away"]);
    assert_eq!(world.publish(writer, message("recent", "x")), Outcome::Done);
    assert!(!world.connect(0, persistent("away")).1);
    assert!(world.connect(0, persistent("recent")).1);
}

#[test]
fn expired_messages_free_a_full_share() {
    let mut world = World::new(Limits::default());
    world.resources.share_bytes = SHARE_BYTES;
    world.absent("away", &["a"]);
    let writer = world.device("writer");
    world.publish(writer, message("a", "lasting"));
    let payload = "x".repeat(50_000);
    let expiring = Message {
        expiry_seconds: Some(2),
        ..message("a", &payload)
    };
    while world.publish(writer, expiring) == Outcome::Done {}
    world.wait(3);
    assert_eq!(world.publish(writer, message("a", "new")), Outcome::Done);
    let away = world.device("away");
    assert_eq!(world.drain(away), ["lasting", "new"]);
}

#[test]
fn an_overdrawn_store_resumes_sessions_and_overwrites_within_a_limit() {
    let mut world = World::new(Limits::default());
    world.absent("away", &["away"]);
    let writer = world.device("writer");
    world.publish(writer, retained("a", "x"));
    world.publish(writer, message("away", "x"));
    world.resources.is_overdrawn = true;
    let new = world.open(0, persistent("new"));
    assert_eq!(world.take(new), [Event::Closed(Closure::QuotaExceeded)]);
    let away = world.device("away");
    assert_eq!(world.drain(away), ["x"]);
    let full = Outcome::QuotaExceeded;
    assert_eq!(world.ask(away, subscription("b", AtLeastOnce)), full);
    assert_eq!(world.publish(writer, retained("b", "x")), full);
    let steps =
        (1..15).map(|step| world.publish(writer, retained("a", &"x".repeat(step * 100_000))));
    assert_eq!(steps.filter(|it| *it != full).count(), 10);
    assert_ne!(world.publish(writer, retained("a", "")), full);
    assert_eq!(world.retained_messages(), 0);
}

#[test]
fn limits_refuse_and_count() {
    let mut world = World::new(Limits {
        max_sessions: 2,
        max_session_subscriptions: 1,
        ..Limits::default()
    });
    world.resources.command_bytes = 120_000;
    let [reader, writer] = ["reader", "writer"].map(|id| world.device(id));
    let third = world.open(0, persistent("third"));
    assert_eq!(world.take(third), [Event::Closed(Closure::QuotaExceeded)]);
    world.subscribe(reader, "a", AtLeastOnce);
    let full = Outcome::QuotaExceeded;
    assert_eq!(world.ask(reader, subscription("b", AtLeastOnce)), full);
    let payload = "x".repeat(70_000);
    assert_eq!(world.publish(writer, message("a", &payload)), Outcome::Done);
    assert_eq!(world.publish(writer, retained("a", &payload)), full);
    let it = world.store.stats();
    let refused = [
        it.refused_sessions,
        it.refused_subscriptions,
        it.refused_publishes,
    ];
    assert_eq!(refused, [1; 3]);
}

#[test]
fn an_admission_has_no_effect_and_its_publish_is_never_refused() {
    let (mut world, writer, _) = full_world(Limits::default());
    let reader = world.device("reader");
    world.subscribe(reader, "live", AtLeastOnce);
    let admit = |subject: &'static str, qos| Request::Admit {
        subject: subject.as_bytes(),
        size: 100,
        qos,
        retain: false,
        packet_id: 1,
    };
    for qos in [AtLeastOnce, ExactlyOnce] {
        assert_eq!(
            world.ask(writer, admit("away", qos)),
            Outcome::QuotaExceeded
        );
    }
    assert_eq!(world.ask(writer, admit("live", AtLeastOnce)), Outcome::Done);
    let ticket = world.ask(writer, admit("live", ExactlyOnce));
    assert!(matches!(ticket, Outcome::Ticket { is_new: true, .. }));
    world.fail_over();
    assert_eq!(world.ask(writer, admit("live", ExactlyOnce)), ticket);
    world.ask(writer, Request::Release(1));
    assert_ne!(world.ask(writer, admit("live", ExactlyOnce)), ticket);
    assert_eq!(world.take(reader), []);

    let publish = Request::PublishAdmitted {
        message: Message {
            qos: ExactlyOnce,
            ..message("away", "x")
        },
        packet_id: 1,
    };
    assert_eq!(world.ask(writer, publish.clone()), Outcome::Done);
    assert_eq!(world.ask(writer, publish), Outcome::Duplicate);
    assert_eq!(
        world.ask(writer, admit("away", ExactlyOnce)),
        Outcome::Committed
    );
}

#[test]
fn the_latest_evicted_sessions_are_told_once() {
    let mut world = World::new(Limits {
        max_absence_ms: 10_000,
        ..Limits::default()
    });
    world.fleet(100);
    let writer = world.device("writer");
    world.publish(writer, message("all", &"x".repeat(100_000)));
    // A sixteenth of it has space for 64 tombstones.
    world.resources.share_bytes = 64 << 10;
    world.wait(12);
    world.fail_over();
    let evicted = Vec::from_iter(world.evictions.drain(..).map(|it| it.client_id));
    assert_eq!(evicted.len(), 100);
    let mut is_notified = |id: &str| {
        let device = world.open(0, as_user(id, "user"));
        let events = world.take(device);
        assert!(matches!(events.last(), Some(Event::Attached { .. })));
        events[0] == Event::Evicted
    };
    for (index, id) in evicted.iter().enumerate() {
        assert_eq!(
            [is_notified(id), is_notified(id)],
            [index >= 36, false],
            "{index}"
        );
    }
    assert_eq!(world.log.count(&[b"$MQTT.e.*".to_vec()], 1), 0);
}
