use super::*;
use crate::session::{QoS::AtLeastOnce, Will};

fn restrict(world: &mut World, links: &[&'static str]) {
    world.access[1] = Access(links.iter().map(|it| Bytes::from(*it)).collect());
}

#[test]
fn every_link_must_permit_a_publish() {
    let mut world = World::new(Limits::default());
    restrict(&mut world, &["Pa.> Pb.>", "pb.secret"]);
    let (reader, (writer, _)) = (world.device("reader"), world.connect(1, persistent("far")));
    world.subscribe(reader, ">", AtLeastOnce);
    for subject in ["a.x", "b.secret", "c", "b..secret", "b.y"] {
        world.publish(writer, retained(subject, subject));
    }
    assert_eq!(world.drain(reader), ["a.x", "b.y"]);
    assert_eq!(world.store.stats().retained_messages, 2);
}

#[test]
fn a_link_filters_retained_queued_and_resumed_deliveries() {
    let mut world = World::new(Limits::default());
    restrict(&mut world, &["rsecret.>"]);
    let (reader, writer) = (world.device("reader"), world.device("writer"));
    world.subscribe(reader, ">", AtLeastOnce);
    for subject in ["secret.a", "open.a"].repeat(4) {
        world.publish(writer, retained(subject, subject));
    }
    let (far, _) = world.connect(1, persistent("reader"));
    world.fail_over();
    let mut seen = world.drain(far);
    world.subscribe(far, "*.a", AtLeastOnce);
    seen.extend(world.drain(far));
    assert_eq!(seen, ["open.a"; 5]);
    assert_eq!(world.store.stats().queued_messages, 0);
    world.check_replay();
}

#[test]
fn a_will_needs_the_permission_of_its_link_as_it_is_now() {
    let mut world = World::new(Limits::default());
    restrict(&mut world, &["pfirst"]);
    let devices = ["first", "second", "third"].map(|subject| {
        let will = Some(Will {
            message: message(subject, ""),
            delay_seconds: 0,
        });
        world
            .connect(
                1,
                Connect {
                    will,
                    ..persistent(subject)
                },
            )
            .0
    });
    restrict(&mut world, &["psecond"]);
    devices
        .into_iter()
        .for_each(|device| world.disconnect(device, true));
    assert_eq!(
        Vec::from_iter(world.wills.iter().map(|it| &it.subject)),
        ["third"]
    );
}

/// Declines and settles until nothing more comes; how many.
fn decline_all(world: &mut World, device: Device) -> usize {
    let mut count = 0;
    while let deliveries @ [_, ..] = &world.deliveries(device)[..] {
        for delivery in deliveries {
            world.ask(device, Request::decline(delivery.packet_id));
            world.send(device, Request::Settle(delivery.packet_id));
            count += 1;
        }
    }
    count
}

#[test]
fn a_shared_message_ends_at_a_member_that_may_read_it() {
    let mut world = World::new(Limits::default());
    restrict(&mut world, &["rjobs"]);
    let [writer, denied, absent] = ["writer", "denied", "absent"].map(|id| world.device(id));
    let (far, _) = world.connect(1, persistent("far"));
    for member in [denied, far, absent] {
        world.subscribe(member, "group:jobs", AtLeastOnce);
    }
    world.disconnect(absent, false);
    for _ in 0..20 {
        world.publish(writer, message("jobs", "x"));
    }
    assert_eq!(decline_all(&mut world, denied), 20);
    assert!(world.drain(far).is_empty());
    world.check_replay();
    let returned = world.device("absent");
    assert_eq!(world.drain(returned).len(), 20);
}

#[test]
fn a_message_that_every_member_declines_is_discarded() {
    let mut world = World::new(Limits::default());
    let [writer, a, b] = ["writer", "a", "b"].map(|id| world.device(id));
    world.subscribe(a, "group:jobs", AtLeastOnce);
    world.subscribe(b, "group:jobs", AtLeastOnce);
    world.publish(writer, message("jobs", "x"));
    assert_eq!([a, b, a].map(|it| decline_all(&mut world, it)), [1, 1, 0]);
    assert_eq!(world.store.stats().queued_messages, 0);
}
