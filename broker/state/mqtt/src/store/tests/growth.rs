//! The cost of an operation does not grow with the state that it does not concern.

use subject::work;

use super::*;

/// `cost` builds state of the given size, and measures an operation beside it.
fn assert_flat(size: usize, cost: impl Fn(&mut World, usize) -> u64) {
    let [small, large] = [size, 10 * size].map(|it| cost(&mut World::new(Limits::default()), it));
    assert!(
        2 * large <= 3 * small,
        "{small}, and {large} at ten times the size"
    );
}

#[test]
fn a_broadcast_to_absent_sessions_and_the_return_of_one() {
    assert_flat(100, |world, size| {
        world.fleet(size);
        let writer = world.device("writer");
        let written = world.log.written_bytes;
        let steps = work::measure(|| {
            world.publish(writer, message("all", "x"));
            let device = world.device("7");
            assert_eq!(world.drain(device), ["x"]);
            assert_eq!(world.stored_messages(), 1);
        });
        steps * (world.log.written_bytes - written)
    });
}

#[test]
fn live_traffic_beside_a_backlog() {
    assert_flat(50, |world, size| {
        world.absent("away", &["old"]);
        let device = world.device("device");
        for _ in 0..size {
            world.publish(device, message("old", "x"));
        }
        world.subscribe(device, ">", QoS::AtLeastOnce);
        world.wait(1);
        work::measure(|| {
            world.publish(device, message("new", "x"));
            world.drain(device);
            world.wait(2);
        })
    });
}

#[test]
fn the_memory_of_a_backlog() {
    assert_flat(600, |world, size| {
        world.absent("away", &["a"]);
        let writer = world.device("writer");
        for _ in 0..size {
            let message = message("a", "x");
            let packet_id = 1;
            world.send(writer, Request::Publish { message, packet_id });
        }
        world.wait(1);
        world.device("away");
        world.wait(1);
        world.store.stats().state_bytes
    });
}

#[test]
fn a_round_beside_idle_edges() {
    assert_flat(10, |world, size| {
        let links = (2..size as u64).map(|edge| Link::new(edge, 5000, 0));
        world.links.extend(links);
        let device = world.device("a");
        work::measure(|| _ = world.publish(device, message("a", "x")))
    });
}

#[test]
fn the_most_subscriptions_of_a_session_take_few_rounds() {
    let mut world = World::new(Limits::default());
    let device = world.device("device");
    let count = world.limits.max_session_subscriptions;
    for number in 0..count {
        world.send(
            device,
            subscription(&format!("d.{number}"), QoS::AtLeastOnce),
        );
    }
    world.flush_links();
    for _ in 0..10 {
        world.run_store();
    }
    assert_eq!(world.store.stats().subscriptions, count as u64);
}

#[test]
fn single_subscribes_do_not_each_rewrite_their_session() {
    let mut world = World::new(Limits::default());
    let [reader, writer] = ["reader", "writer"].map(|id| world.device(id));
    let count = 1000;
    for number in 0..count {
        world.subscribe(reader, &format!("d.{number}"), QoS::AtLeastOnce);
    }
    let subject = crate::store::log::session_subject(session_key(b"reader"));
    let record = world.log.last(&subject).unwrap();
    let rewritten = count * record.payload.len() / 2;
    assert!(world.log.written_bytes < rewritten as u64 / 6);

    // The last one is only in a note.
    assert!(
        Session::decode(&record.payload)
            .unwrap()
            .subscriptions
            .len()
            < count
    );
    world.fail_over();
    world.publish(writer, message("d.999", "x"));
    assert_eq!(world.drain(reader), ["x"]);
    world.wait(1);
    world.check_recovery();
    let record = world.log.last(&subject).unwrap();
    assert_eq!(
        Session::decode(&record.payload)
            .unwrap()
            .subscriptions
            .len(),
        count
    );
}

#[test]
fn a_backlog_that_many_shapes_match_costs_their_sum_and_not_their_product() {
    const LEVELS: usize = 8;
    const FILTERS: usize = 1 << LEVELS;
    const MESSAGES: usize = 200;
    let filter = |stars: usize| {
        let levels = (0..LEVELS).map(|level| ["a", "*"][(stars >> level) & 1]);
        Vec::from_iter(levels).join(".")
    };
    let mut world = World::new(Limits::default());
    let device = world.device("away");
    for stars in 0..FILTERS {
        world.send(device, subscription(&filter(stars), QoS::AtLeastOnce));
    }
    world.disconnect(device, false);
    let writer = world.device("writer");
    let payloads = Vec::from_iter((0..MESSAGES).map(|it| it.to_string()));
    for payload in &payloads {
        world.publish(writer, message(&filter(0), payload));
    }
    let steps = work::measure(|| {
        let device = world.device("away");
        assert_eq!(world.drain(device), payloads);
        assert_eq!(world.stored_messages(), 0);
    });
    assert!(steps < 20 * (FILTERS + MESSAGES) as u64, "{steps}");
}
