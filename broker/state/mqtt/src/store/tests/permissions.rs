use super::*;
use crate::session::{Closure, QoS::AtLeastOnce, Will};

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
    assert_eq!(world.retained_messages(), 2);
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
    assert_eq!(world.stored_messages(), 4);
    world.check_recovery();
    restrict(&mut world, &[]);
    world.wait(2);
    assert_eq!(world.drain(far), ["secret.a"; 4]);
    assert_eq!(world.stored_messages(), 0);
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
    world.check_recovery();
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
    let declined = [a, b, a, b].map(|it| decline_all(&mut world, it));
    assert_eq!(declined.iter().sum::<usize>(), 2);
    assert_eq!(world.stored_messages(), 0);
}

#[test]
fn another_user_changes_nothing_of_a_session() {
    let mut world = World::new(Limits::default());
    let (owner, _) = world.connect(0, as_user("billing", "backend"));
    world.subscribe(owner, "a", AtLeastOnce);
    world.publish(owner, message("a", "x"));
    world.take(owner);
    for is_connected in [true, false] {
        for clean_start in [false, true] {
            let connect = Connect {
                clean_start,
                ..as_user("billing", "sensor")
            };
            let other = world.open(1, connect);
            assert_eq!(world.take(other), [Event::Closed(Closure::NotOwner)]);
        }
        if is_connected {
            assert_eq!(world.take(owner), []);
            world.disconnect(owner, false);
            world.fail_over();
            world.settle();
        }
    }
    let (owner, is_present) = world.connect(1, as_user("billing", "backend"));
    assert!(is_present);
    assert_eq!(world.drain(owner), ["x"]);
}

#[test]
fn a_session_without_a_user_binds_to_the_first_that_is_entitled() {
    let mut world = World::new(Limits::default());
    world.absent("old", &["a"]);
    let mut connect = as_user("old", "first");
    let device = world.open(0, connect.clone());
    assert!(matches!(&world.take(device)[..], [Event::Unclaimed(it)] if it.len() == 1));
    connect.login.as_mut().unwrap().is_entitled = true;
    world.send(device, Request::Connect(connect.clone()));
    let events = world.take(device);
    assert!(matches!(
        events[..],
        [Event::Attached {
            is_present: true,
            ..
        }]
    ));
    connect.login.as_mut().unwrap().user = b"second";
    let other = world.open(0, connect);
    assert_eq!(world.take(other), [Event::Closed(Closure::NotOwner)]);
}

/// Withholds the messages on subjects that begin with `secret`, and settles the others; their payloads.
pub(super) fn drain_permitted(world: &mut World, device: Device) -> Vec<String> {
    let mut payloads = Vec::new();
    while let deliveries @ [_, ..] = &world.deliveries(device)[..] {
        for delivery in deliveries {
            if delivery.message.subject.starts_with(b"secret") {
                world.send(device, Request::Withhold(delivery.packet_id));
            } else {
                world.send(device, Request::Settle(delivery.packet_id));
                payloads.push(String::from_utf8_lossy(&delivery.message.payload).into());
            }
        }
    }
    payloads
}

#[test]
fn withheld_messages_wait_in_order_while_others_continue() {
    for filter in [">", "group:>"] {
        let mut world = World::new(Limits::default());
        let [reader, writer] = ["reader", "writer"].map(|id| world.device(id));
        world.subscribe(reader, filter, AtLeastOnce);
        let numbers = Vec::from_iter((0..20).map(|it| it.to_string()));
        for (index, number) in numbers.iter().enumerate() {
            world.publish(writer, message(&format!("secret.{}", index % 3), number));
            world.publish(writer, message("open", number));
        }
        assert_eq!(drain_permitted(&mut world, reader), numbers);
        assert_eq!(world.stored_messages(), 20);
        world.check_recovery();
        world.fail_over();
        let reader = world.device("reader");
        assert!(drain_permitted(&mut world, reader).is_empty());
        world.send(reader, Request::Reoffer);
        assert_eq!(world.drain(reader), numbers);
        assert_eq!(world.stored_messages(), 0);
    }
}
