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
