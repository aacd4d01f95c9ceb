//! The cost of an operation does not grow with the state that it does not concern.

use subject::work;

use super::*;
use crate::legacy::pinned::MAX_PINNED_BYTES;

/// `steps` builds state of the given size, and measures an operation beside it.
fn assert_flat(size: usize, steps: impl Fn(&mut World, usize) -> u64) {
    let [small, large] = [size, 10 * size].map(|it| steps(&mut World::new(Limits::default()), it));
    assert!(
        2 * large <= 3 * small,
        "{small} steps, and {large} at ten times the size"
    );
}

#[test]
fn a_message_beside_offline_sessions_that_do_not_queue_it() {
    use QoS::{AtLeastOnce, AtMostOnce};
    for (filter, subscribed, qos) in [
        ("g:a", AtLeastOnce, AtLeastOnce),
        ("a", AtMostOnce, AtLeastOnce),
        ("a", AtLeastOnce, AtMostOnce),
    ] {
        assert_flat(10, |world, size| {
            for number in 0..size {
                let device = world.device(&number.to_string());
                world.subscribe(device, filter, subscribed);
                world.disconnect(device, false);
            }
            let worker = world.device("0");
            work::measure(|| {
                for _ in 0..2 {
                    world.publish(
                        worker,
                        Message {
                            qos,
                            ..message("a", "x")
                        },
                    );
                    assert_eq!(world.drain(worker), ["x"]);
                }
            })
        });
    }
}

#[test]
fn a_round_beside_idle_edges() {
    assert_flat(10, |world, size| {
        world
            .links
            .extend((2..size as u64).map(|edge| Link::new(edge, 5000, 0)));
        let device = world.device("a");
        work::measure(|| _ = world.publish(device, message("a", "x")))
    });
}

#[test]
fn a_wildcard_beside_retained_messages_that_it_does_not_match() {
    assert_flat(100, |world, size| {
        let device = world.device("a");
        let (empty, states) = (
            world.store.stats().state_bytes,
            (0..size).map(|it| format!("dev.{it}.state")),
        );
        for subject in states.clone() {
            world.publish(device, retained(&subject, "on"));
        }
        let search = |world: &mut World, filter| {
            let reader = world
                .connect(
                    0,
                    Connect {
                        expiry_seconds: 0,
                        ..persistent("b")
                    },
                )
                .0;
            world.subscribe(reader, filter, QoS::AtLeastOnce);
            let found = world.drain(reader);
            world.disconnect(reader, false);
            found
        };
        world.publish(device, retained("dev.9.alarm", "old"));
        assert_eq!(search(world, "dev.*.alarm"), ["old"]);
        let alarms = ["dev.9.alarm", "dev.0.alarm"];
        for subject in alarms {
            world.publish(device, retained(subject, subject));
        }
        let steps = work::measure(|| {
            assert_eq!(search(world, "dev.*.alarm"), ["dev.0.alarm", "dev.9.alarm"]);
            assert!(search(world, "dev.*").is_empty());
        });
        for subject in states.chain(alarms.map(String::from)) {
            world.publish(device, retained(&subject, ""));
        }
        assert_eq!(world.store.stats().state_bytes, empty);
        steps
    });
}

#[test]
fn a_lasting_message_keeps_its_frame_only_until_a_tick_or_more_traffic() {
    let releases: [fn(&mut World, Device); 2] = [
        |world, _| world.tick(),
        |world, device| _ = world.publish(device, retained("b", &"x".repeat(MAX_PINNED_BYTES))),
    ];
    for release in releases {
        let mut world = World::new(Limits::default());
        let device = world.device("a");
        let (message, packet_id) = (retained("a", "kept"), 1);
        world.send(device, Request::Publish { message, packet_id });
        world.flush_links();
        let Some(Input::Frame { frame, .. }) = world.inputs.back() else {
            panic!("no frame");
        };
        let frame = frame.clone();
        assert_eq!(world.take(device), [Event::Answer(Outcome::NoSubscribers)]);
        assert!(!frame.is_unique());
        release(&mut world, device);
        world.settle();
        assert!(frame.is_unique());
        world.check_replay();
    }
}
