//! Which denied messages are kept, and for how long.

use super::permissions::drain_permitted;
use super::*;
use crate::session::Exclusion;
use crate::session::QoS::AtLeastOnce;
use crate::store::EvictionCause;

/// Subscribes as a user who is denied `secret.>`.
fn subscribe_denied(world: &mut World, device: Device, filter: &str) {
    let request = subscription(filter, AtLeastOnce);
    let Request::Subscribe { filter, .. } = request.clone() else {
        unreachable!()
    };
    let exclusions = Exclusion::of(&filter, None, &[b"secret.>"]);
    world.send(device, request);
    world.send(device, Request::Exclude(filter, exclusions));
    assert_eq!(world.take(device), [Event::Answer(Outcome::Done)]);
}

#[test]
fn exclusions_cover_what_the_permissions_deny_of_a_filter() {
    let filter = crate::topic::filter("a/#").unwrap();
    let covered = |allowed: Option<&[&[u8]]>, denied: &[&[u8]]| {
        let exclusions = Exclusion::of(&filter, allowed, denied);
        let subjects = ["a", "a.b", "a.b.c"].into_iter();
        Vec::from_iter(subjects.filter(|it| exclusions.iter().any(|one| one.covers(it.as_bytes()))))
    };
    assert_eq!(covered(None, &[b"a.b.>"]), ["a.b.c"]);
    assert_eq!(covered(Some(&[b"a.>", b"x"]), &[]), ["a"]);
    assert_eq!(covered(Some(&[b"a", b"a.*"]), &[b"a"]), ["a", "a.b.c"]);
    assert_eq!(Exclusion::of(&filter, Some(&[b">"]), &[b"b.>"]), []);
}

#[test]
fn what_was_denied_from_the_start_is_no_backlog() {
    for filter in [">", "group:>"] {
        let mut world = World::new(Limits::default());
        let [reader, writer] = ["reader", "writer"].map(|id| world.device(id));
        subscribe_denied(&mut world, reader, filter);
        world.check_recovery();
        world.fail_over();
        for subject in ["secret.a", "open", "secret.b"] {
            world.publish(writer, message(subject, subject));
        }
        assert_eq!(drain_permitted(&mut world, reader), ["open"]);
        assert_eq!(world.stored_messages(), 0);

        // The permission is granted, and then withdrawn.
        world.publish(writer, message("secret.a", "granted"));
        assert_eq!(world.drain(reader), ["granted"]);
        world.publish(writer, message("secret.b", "withdrawn"));
        assert!(drain_permitted(&mut world, reader).is_empty());
        world.send(reader, Request::Reoffer);
        assert_eq!(world.drain(reader), ["withdrawn"]);
    }
}

#[test]
fn an_earlier_subscription_is_still_owed_what_a_later_one_excludes() {
    let mut world = World::new(Limits::default());
    let [reader, writer] = ["reader", "writer"].map(|id| world.device(id));
    world.subscribe(reader, "secret.a", AtLeastOnce);
    subscribe_denied(&mut world, reader, ">");
    for subject in ["secret.a", "secret.b"] {
        world.publish(writer, message(subject, subject));
    }
    assert!(drain_permitted(&mut world, reader).is_empty());
    world.send(reader, Request::Reoffer);
    assert_eq!(world.drain(reader), ["secret.a"]);
}

#[test]
fn what_a_link_denied_from_the_start_is_no_backlog() {
    let mut world = World::new(Limits::default());
    world.access[1] = Access(vec![Bytes::from("rsecret.>")]);
    let writer = world.device("writer");
    let (far, _) = world.connect(1, persistent("far"));
    world.subscribe(far, ">", AtLeastOnce);
    for subject in ["secret.a", "open"] {
        world.publish(writer, message(subject, subject));
    }
    assert_eq!(world.drain(far), ["open"]);
    assert_eq!(world.stored_messages(), 0);
}

#[test]
fn a_full_share_drops_the_messages_of_a_long_denial() {
    for (filter, name) in [(">", "reader"), ("group:>", "$share/group/#")] {
        let mut world = World::new(Limits {
            max_absence_ms: 100_000,
            ..Limits::default()
        });
        world.resources.share_bytes = 1 << 20;
        let [reader, writer] = ["reader", "writer"].map(|id| world.device(id));
        world.subscribe(reader, filter, AtLeastOnce);
        let payload = "x".repeat(50_000);
        let fill = |world: &mut World, reader| {
            for _ in 0..21 {
                assert_eq!(world.publish(writer, message("secret", &payload)), Outcome::Done);
                assert!(drain_permitted(world, reader).is_empty());
            }
        };
        fill(&mut world, reader);
        world.wait(90);
        // Neither a new connection nor a new leader begins the period again.
        let reader = world.device("reader");
        assert!(drain_permitted(&mut world, reader).is_empty());
        world.fail_over();
        assert!(drain_permitted(&mut world, reader).is_empty());
        assert_eq!(world.stored_messages(), 21);
        world.wait(11);
        assert_eq!(world.stored_messages(), 0);
        world.check_recovery();

        fill(&mut world, reader);
        world.wait(61);
        assert_eq!(world.stored_messages(), 0);
        let eviction = Eviction {
            client_id: name.to_owned(),
            cause: EvictionCause::Denied,
        };
        assert_eq!(world.evictions, [eviction.clone(), eviction]);
        world.publish(writer, message("open", "open"));
        assert_eq!(world.drain(reader), ["open"]);
    }
}

#[test]
fn a_denial_that_has_ended_does_not_shorten_the_next() {
    let mut world = World::new(Limits {
        max_absence_ms: 10_000,
        ..Limits::default()
    });
    let [reader, writer] = ["reader", "writer"].map(|id| world.device(id));
    world.subscribe(reader, ">", AtLeastOnce);
    // The first outlasts the limit while there is space.
    for (share_bytes, seconds) in [(u64::MAX, 20), (1, 5)] {
        world.publish(writer, message("secret", "kept"));
        assert!(drain_permitted(&mut world, reader).is_empty());
        world.resources.share_bytes = share_bytes;
        world.wait(seconds);
        world.send(reader, Request::Reoffer);
        assert_eq!(world.drain(reader), ["kept"]);
    }
    assert_eq!(world.evictions, []);
}
