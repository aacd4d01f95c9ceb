//! A store that is short of memory or storage.

use super::*;
use crate::binary::{pack, unpack};
use crate::legacy::RetainedUpdate;
use crate::session::QoS::{AtLeastOnce, AtMostOnce};
use crate::session::Will;

/// Each way to become full, and whether it also overdraws the store.
type Shortage = (fn(&mut Store), bool);
const SHORTAGES: [Shortage; 6] = [
    (
        |it| it.limits.max_state_bytes = it.stats.state_bytes as usize,
        false,
    ),
    (|it| it.resources.memory_bytes = 0, false),
    (|it| it.resources.storage_bytes = -1000, false),
    (|it| it.limits.max_state_bytes = 1, true),
    (|it| it.resources.is_overdrawn = true, true),
    (|it| it.resources.storage_bytes = -(5 << 20), true),
];

fn small_world() -> (World, Device) {
    let mut world = World::new(Limits {
        max_state_bytes: 1 << 20,
        ..Limits::default()
    });
    let writer = world.device("writer");
    (world, writer)
}

fn value<'a>(world: &'a World, subject: &str) -> Option<&'a str> {
    let state = &world.store.state;
    let stored = state
        .messages
        .get(state.retained.get(subject.as_bytes())?)?;
    std::str::from_utf8(unpack(&stored.packed)?.payload).ok()
}

#[test]
fn a_full_store_overwrites_retained_messages_and_deletes_none() {
    type Write = fn(&mut World, Message<&[u8]>);
    let publish: Write = |world, message| {
        let writer = world.device("writer");
        world.send(
            writer,
            Request::Publish {
                message,
                packet_id: 1,
            },
        );
    };
    let as_will: Write = |world, message| {
        let will = Some(Will {
            message,
            delay_seconds: 0,
        });
        let writer = world
            .connect(
                0,
                Connect {
                    will,
                    ..persistent("writer")
                },
            )
            .0;
        world.disconnect(writer, true);
    };
    let from_another_domain: Write = |world, message| {
        let (subject, payload) = RetainedUpdate(pack(&message).into()).encode().unwrap();
        world.inputs.push_back(Input::Retained {
            subject: subject.into(),
            payload: payload.into(),
            access: Access::default(),
        });
    };
    let large = "x".repeat(2 << 20);
    for (shorten, _) in SHORTAGES {
        for write in [publish, as_will, from_another_domain] {
            for qos in [AtMostOnce, AtLeastOnce] {
                let (mut world, writer) = small_world();
                world.publish(writer, retained("a", "on"));
                shorten(&mut world.store);
                for (subject, payload, expected) in [
                    ("a", "off", Some("off")),
                    ("a", "on", Some("on")),
                    ("a", &large, Some("on")),
                    ("new", "on", None),
                    ("a", "", None),
                ] {
                    write(
                        &mut world,
                        Message {
                            qos,
                            ..retained(subject, payload)
                        },
                    );
                    world.settle();
                    assert_eq!(value(&world, subject), expected);
                }
                world.check_replay();
            }
        }
    }
}

#[test]
fn overwrites_cannot_grow_a_full_store_step_by_step() {
    let (mut world, writer) = small_world();
    world.publish(writer, retained("a", "x"));
    world.store.resources.memory_bytes = 0;
    for step in 1..15 {
        world.publish(writer, retained("a", &"x".repeat(step * 100_000)));
    }
    assert_eq!(value(&world, "a").map(str::len), Some(1_000_000));
}

#[test]
fn devices_connect_and_exchange_messages_until_a_full_store_is_overdrawn() {
    for (shorten, overdraws) in SHORTAGES {
        let (mut world, writer) = small_world();
        world.publish(writer, retained("ballast", &"x".repeat(500_000)));
        shorten(&mut world.store);
        if overdraws {
            let refused = world.open(0, persistent("reader"));
            assert!(matches!(world.take(refused)[..], [Event::Closed(_)]));
            continue;
        }
        let (reader, payload) = (world.device("reader"), "x".repeat(10_000));
        world.subscribe(reader, "a", AtLeastOnce);
        for _ in 0..3 {
            let is_accepted =
                |_: &u32| world.publish(writer, message("a", &payload)) == Outcome::Done;
            let accepted = (0..20).take_while(is_accepted).count();
            assert!((6..=13).contains(&accepted), "{accepted}");
            assert_eq!(world.drain(reader).len(), accepted);
        }
    }
}

#[test]
fn delivered_messages_leave_most_of_a_storage_quota_free() {
    for (quota, sessions) in [(1 << 20, 0), (1 << 20, 800), (5 << 20, 0)] {
        let (mut world, device) = small_world();
        for number in 0..sessions {
            world.device(&number.to_string());
        }
        world.subscribe(device, "a", AtLeastOnce);
        for _ in 0..200 {
            let used = world.journal.iter().map(Vec::len).sum::<usize>() as i64;
            assert!(used < quota / 3, "{used} of {quota}");
            world.store.resources.storage_bytes = quota - used;
            world.publish(device, message("a", &"x".repeat(20_000)));
            assert_eq!(world.drain(device).len(), 1);
        }
        world.check_replay();
    }
}

#[test]
fn expired_messages_free_a_full_store_wherever_they_are_queued() {
    for first_expiry in [None, Some(1), Some(100)] {
        for fails_over in [false, true] {
            let (mut world, writer) = small_world();
            for id in ["1", "2"] {
                let away = world.device(id);
                world.subscribe(away, "a", AtLeastOnce);
                world.disconnect(away, false);
            }
            let payload = "x".repeat(50_000);
            let expiring = |expiry_seconds| Message {
                expiry_seconds,
                ..message("a", &payload)
            };
            world.publish(writer, expiring(first_expiry));
            while world.publish(writer, expiring(Some(2))) == Outcome::Done {}
            if fails_over {
                world.fail_over();
            }
            world.wait(3);
            assert_eq!(world.publish(writer, message("a", "x")), Outcome::Done);
            let each = if first_expiry == Some(1) { 1 } else { 2 };
            assert_eq!(world.store.stats().queued_messages, 2 * each);
            world.check_replay();
        }
    }
}

#[test]
fn initial_retained_messages_displace_no_live_ones_with_retain_as_published() {
    for (max_queued_messages, max_queued_bytes) in [(3, usize::MAX), (usize::MAX, 150)] {
        let mut world = World::new(Limits {
            max_queued_messages,
            max_queued_bytes,
            ..Limits::default()
        });
        let (reader, writer) = (world.device("reader"), world.device("writer"));
        for number in 0..10 {
            world.publish(writer, retained(&format!("r.{number}"), "old"));
        }
        let mut request = subscription("r.*", AtLeastOnce);
        if let Request::Subscribe { options, .. } = &mut request {
            options.retain_as_published = true;
        }
        world.ask(reader, request);
        for _ in 0..50 {
            world.publish(writer, retained("r.0", "new"));
        }
        let live = world.drain(reader).iter().filter(|it| *it == "new").count();
        assert!((3..20).contains(&live), "{live}");
    }
}

#[test]
fn a_message_that_every_queue_drops_is_not_confirmed() {
    let (mut world, reader) = small_world();
    world.store.limits.max_queued_messages = 1;
    world.subscribe(reader, "a", AtLeastOnce);
    for expected in [Some(1), None] {
        world.inputs.push_back(Input::Message {
            message: message("a", "x").map(|part| Bytes::copy_from_slice(part)),
            confirm: Some("reply".into()),
        });
        let round = world.store.run(&mut world.inputs, 0);
        assert_eq!(round.confirmations, [("reply".into(), expected)]);
    }
}

#[test]
fn garbage_is_collected_although_the_state_takes_most_of_a_quota() {
    for quota in [1_000_000, 1_200_000] {
        let (mut world, writer) = small_world();
        let (payload, mut rounds_beyond) = ("x".repeat(20_000), 0);
        for number in 0..200 {
            let used = world.journal.iter().map(Vec::len).sum::<usize>() as i64;
            rounds_beyond = if used > quota { rounds_beyond + 1 } else { 0 };
            assert!(rounds_beyond < 8, "{used} of {quota}");
            world.store.resources.storage_bytes = quota - used;
            world.publish(writer, retained(&(number % 40).to_string(), &payload));
        }
        world.check_replay();
    }
}

#[test]
fn only_live_state_fills_a_storage_quota() {
    let (quota, payload) = (10_000_000, "x".repeat(100_000));
    for percent in [35, 50, 70, 95] {
        let mut world = World::new(Limits::default());
        world.storage_quota = Some(quota);
        let writer = world.device("writer");
        // Each step is one round, so that new topics also arrive during checkpoints.
        for step in 0..300 {
            let (old, new) = (format!("old.{}", step % percent), format!("new.{step}"));
            for message in [retained(&old, &payload), retained(&new, "x")] {
                let packet_id = 1;
                world.send(writer, Request::Publish { message, packet_id });
            }
            world.flush_links();
            world.run_store();
            world.flush_store();
            assert!(world.stored_bytes() < 3 * quota);
        }
        let answers = world.take(writer);
        assert_eq!(answers.len(), 600);
        assert!(
            answers
                .iter()
                .all(|it| *it == Event::Answer(Outcome::NoSubscribers))
        );
        let is_accepted = |number: &usize| {
            world.publish(writer, retained(&number.to_string(), &payload)) != Outcome::QuotaExceeded
        };
        let total = percent + (0..100).take_while(is_accepted).count();
        assert!((98..=101).contains(&total), "{total}");
        world.check_replay();
    }
}

#[test]
fn small_records_leave_most_of_a_storage_quota_free() {
    let ((mut world, device), quota) = (small_world(), 500_000);
    world.storage_quota = Some(quota);
    world.publish(device, retained("ballast", &"x".repeat(50_000)));
    world.subscribe(device, "a", AtLeastOnce);
    for _ in 0..1000 {
        world.publish(device, message("a", "x"));
        assert_eq!(world.drain(device).len(), 1);
        assert!(world.stored_bytes() < quota / 2);
    }
    world.check_replay();
}

#[test]
fn a_new_subscription_is_refused_or_gets_all_retained_messages() {
    for topics in [100, 700, 3000] {
        let (mut world, writer) = small_world();
        for number in 0..topics {
            world.publish(writer, retained(&format!("r.{number}"), "x"));
        }
        let mut readers = Vec::from_iter((0..30).map(|it| world.device(&it.to_string())));
        world.store.resources.memory_bytes = 0;
        readers.retain(|it| world.ask(*it, subscription("r.>", AtLeastOnce)) == Outcome::Done);
        assert!((1..30).contains(&readers.len()));
        for reader in readers {
            assert_eq!(world.drain(reader).len(), topics);
        }
    }
}

#[test]
fn a_checkpoint_keeps_ahead_of_the_input() {
    let (topics, payload) = (100, "x".repeat(100_000));
    let state_bytes = topics * payload.len();
    for per_round in [1, 4, 10] {
        let mut world = World::new(Limits::default());
        world.storage_quota = Some(3 * state_bytes);
        let writer = world.device("writer");
        for number in 0..8 * topics {
            // All but one topic stay unchanged, so each checkpoint has to copy them.
            let topic = number.min(topics - 1).to_string();
            let (message, packet_id) = (retained(&topic, &payload), 1);
            world.send(writer, Request::Publish { message, packet_id });
            if number % per_round == 0 {
                world.flush_links();
                world.run_store();
                world.flush_store();
                assert!(world.stored_bytes() < 4 * state_bytes, "{per_round}");
            }
        }
        world.settle();
        world.check_replay();
    }
}

#[test]
fn a_checkpoint_keeps_ahead_of_large_messages() {
    for size in [300_000, 1_000_000, 2_000_000] {
        let mut world = World::new(Limits::default());
        let (writer, ballast) = (world.device("writer"), "x".repeat(100_000));
        for topic in 0..100 {
            world.publish(writer, retained(&topic.to_string(), &ballast));
        }
        let (before, payload) = (world.stored_bytes(), "x".repeat(size));
        world.store.force_checkpoint();
        while world.store.checkpoint.is_some() {
            assert!(world.stored_bytes() < before * 5 / 2 + 2 * size, "{size}");
            if world.inputs.is_empty() {
                let (message, packet_id) = (retained("large", &payload), 1);
                world.send(writer, Request::Publish { message, packet_id });
            }
            world.flush_links();
            world.run_store();
            world.flush_store();
        }
        world.settle();
        assert_eq!(value(&world, "large").map(str::len), Some(size));
        world.check_replay();
    }
}

#[test]
fn the_queues_of_a_sleeping_fleet_are_charged_about_their_stored_size() {
    for (sessions, messages) in [(20, 1000), (200, 100)] {
        let mut world = World::new(Limits::default());
        world.storage_quota = Some(600_000);
        for number in 0..sessions {
            let away = world.device(&number.to_string());
            world.subscribe(away, "a", AtLeastOnce);
            world.disconnect(away, false);
        }
        let (writer, payload) = (world.device("writer"), "x".repeat(5000));
        for _ in 0..messages {
            assert_eq!(world.publish(writer, message("a", "x")), Outcome::Done);
            world.publish(writer, retained("status", &payload));
        }
        world.check_replay();
    }
}

#[test]
fn other_domains_fill_three_quarters_of_a_storage_quota() {
    for quota in [1_000_000, 5_000_000] {
        let mut world = World::new(Limits::default());
        world.storage_quota = Some(quota);
        let (writer, text) = (world.device("writer"), "x".repeat(quota / 100));
        for number in 0..120 {
            let packed = pack(&retained(&number.to_string(), &text));
            let (subject, payload) = RetainedUpdate(packed.into()).encode().unwrap();
            world.inputs.push_back(Input::Retained {
                subject: subject.into(),
                payload: payload.into(),
                access: Access::default(),
            });
            world.settle();
        }
        let count = world.store.state.retained.len();
        assert!((72..=76).contains(&count), "{count}");
        world.publish(writer, retained("own", "on"));
        assert_eq!(value(&world, "own"), Some("on"));
    }
}
