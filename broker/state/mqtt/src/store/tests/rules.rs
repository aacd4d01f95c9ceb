use super::*;
use crate::session::QoS::{AtLeastOnce, AtMostOnce};
use crate::session::{Closure, Will};

fn with_will(id: &str, delay_seconds: u32) -> Connect<'_> {
    let message = message("will", id);
    Connect {
        will: Some(Will {
            message,
            delay_seconds,
        }),
        ..persistent(id)
    }
}

#[test]
fn a_session_resumes_elsewhere_within_its_new_window() {
    let mut world = World::new(Limits::default());
    let (reader, writer) = (world.device("reader"), world.device("writer"));
    world.subscribe(reader, "a.>", AtLeastOnce);
    for payload in ["1", "2", "3", "4", "5"] {
        assert_eq!(world.publish(writer, message("a", payload)), Outcome::Done);
    }
    let first = world.deliveries(reader);
    assert_eq!(first.len(), 4);
    world.fail_over();
    assert_eq!(world.take(reader), [], "a failover repeats nothing");

    let narrow = Connect {
        window: 1,
        ..persistent("reader")
    };
    let (again, is_present) = world.connect(1, narrow);
    assert!(is_present);
    assert_eq!(world.take(reader), [Event::Closed(Closure::TakenOver)]);
    let repeated = Delivery {
        duplicate: true,
        ..first[0].clone()
    };
    assert_eq!(world.deliveries(again), [repeated]);
    world.send(again, Request::Settle(first[0].packet_id));
    assert_eq!(world.drain(again), ["2", "3", "4", "5"]);
    world.check_recovery();
}

#[test]
fn a_round_waits_only_while_it_has_nothing_but_acknowledgements() {
    let may_wait = |world: &mut World| {
        world.flush_links();
        (world.store).prepare(&world.log, &mut world.inputs, world.now_ms);
        world.store.may_wait()
    };
    let mut world = World::new(Limits::default());
    let reader = world.device("reader");
    let writer = world.device("writer");
    world.subscribe(reader, "a", AtLeastOnce);
    for payload in ["1", "2", "3", "4", "5"] {
        world.publish(writer, message("a", payload));
    }
    let window = world.deliveries(reader);
    world.send(reader, Request::Settle(window[0].packet_id));
    assert!(!may_wait(&mut world), "the fifth message can be sent");
    assert_eq!(world.deliveries(reader).len(), 1);

    let interruptions: [&dyn Fn(&mut World); 3] = [
        &|world| world.send(writer, Request::Release(1)),
        &|world| world.links[0].probe(),
        &|world| world.store.tick(),
    ];
    for (delivery, interrupt) in window[1..].iter().zip(interruptions) {
        world.send(reader, Request::Settle(delivery.packet_id));
        assert!(may_wait(&mut world));
        interrupt(&mut world);
        assert!(!may_wait(&mut world));
        world.settle();
    }
    world.check_recovery();
}

#[test]
fn a_listing_is_bounded_and_begins_with_the_longest_queue() {
    let mut world = World::new(Limits::default());
    for number in 0..300 {
        world.device(&format!("idle-{number:03}"));
    }
    let (valve, writer) = (world.device("valve"), world.device("writer"));
    world.subscribe(valve, "pool:a.*.v1//2.>", AtLeastOnce);
    world.subscribe(valve, "b", AtLeastOnce);
    world.disconnect(valve, false);
    world.publish(writer, message("b", "open"));

    let all = world.list("");
    assert_eq!((all.total, all.sessions.len()), (303, 256));
    assert_eq!(all.sessions[255].client_id, "idle-253");
    let first = &all.sessions[0];
    assert_eq!((&*first.client_id, first.queued), ("valve", 1));
    assert!(first.disconnected_ms.is_some() && first.expires_ms.is_none());
    let shared = ("$share/pool/a/+/v1.2/#".to_owned(), AtLeastOnce);
    assert!(first.subscriptions.contains(&shared), "{first:?}");

    let found = world.list("rit");
    assert_eq!((found.total, found.sessions[0].disconnected_ms), (1, None));
}

#[test]
fn a_connect_that_timed_out_leaves_the_next_connection_alone() {
    let mut world = World::new(Limits::default());
    world.settle();
    world.cut = vec![1];
    let clean = Connect {
        clean_start: true,
        ..persistent("device")
    };
    let failed = world.open(1, clean);
    world.wait(7);
    assert_eq!(world.take(failed), [Event::Closed(Closure::Unavailable)]);
    let device = world.device("device");
    world.cut.clear();
    world.wait(2);
    assert_eq!(world.take(device), []);
    assert!(world.connect(1, persistent("device")).1);
}

#[test]
fn wills_are_published_once_when_due() {
    let mut world = World::new(Limits::default());
    let watcher = world.device("watcher");
    world.subscribe(watcher, "will", AtLeastOnce);
    let [polite, abrupt, late, back] = [("polite", 0), ("abrupt", 0), ("late", 3), ("back", 3)]
        .map(|(id, delay)| world.connect(0, with_will(id, delay)).0);
    let stranded = world.connect(1, with_will("stranded", 0)).0;
    world.disconnect(polite, false);
    for device in [abrupt, late, back] {
        world.disconnect(device, true);
    }
    assert_eq!(world.drain(watcher), ["abrupt"]);
    world.device("back");
    world.fail_over();
    world.cut = vec![1];
    world.wait(4);
    assert_eq!(world.drain(watcher), ["late"]);
    world.wait(15);
    assert_eq!(world.drain(watcher), ["stranded"]);
    world.cut.clear();
    world.wait(2);
    assert_eq!(world.take(stranded), [Event::Closed(Closure::Unavailable)]);
    assert_eq!(world.wills.len(), 3);
    world.check_recovery();
}

#[test]
fn sessions_and_messages_expire() {
    let mut world = World::new(Limits::default());
    let brief = |id| Connect {
        expiry_seconds: 5,
        ..persistent(id)
    };
    let writer = world.device("writer");
    for id in ["early", "late"] {
        let device = world.connect(0, brief(id)).0;
        world.subscribe(device, "a", AtLeastOnce);
        world.disconnect(device, false);
    }
    for seconds in [2, 10] {
        let message = Message {
            expiry_seconds: Some(seconds),
            ..retained("a", "x")
        };
        world.publish(writer, message);
    }
    world.wait(3);
    let early = world.connect(0, brief("early")).0;
    let left = world
        .deliveries(early)
        .into_iter()
        .map(|it| it.message.expiry_seconds);
    assert_eq!(left.collect::<Vec<_>>(), [Some(7)]);
    world.wait(8);
    assert!(!world.connect(0, brief("late")).1);
    assert_eq!(world.store.stats().expired_sessions, 1);
    assert_eq!(world.retained_messages(), 0);
    world.check_recovery();
}

#[test]
fn a_shared_subscription_delivers_each_message_to_one_member() {
    let mut world = World::new(Limits::default());
    let writer = world.device("writer");
    let members = ["a", "b", "gone"].map(|id| world.device(id));
    for member in members {
        world.subscribe(member, "group:s", AtLeastOnce);
    }
    let payloads: Vec<_> = (10..40).map(|it| it.to_string()).collect();
    for payload in &payloads {
        world.publish(writer, message("s", payload));
    }
    let fresh = Connect {
        clean_start: true,
        ..persistent("gone")
    };
    world.connect(1, fresh);
    let (a, b) = (world.drain(members[0]), world.drain(members[1]));
    assert_eq!(
        (a.len(), b.len()),
        (26, 4),
        "each gets what its window takes"
    );
    let mut all = [a, b].concat();
    all.sort();
    assert_eq!(all, payloads);
    world.check_recovery();
}

#[test]
fn retained_messages_are_paced_and_precede_later_ones() {
    let mut world = World::new(Limits::default());
    let (reader, writer) = (world.device("reader"), world.device("writer"));
    let large = "x".repeat(1 << 20);
    for number in 0..10 {
        world.publish(writer, retained(&format!("r.{number}"), &large));
    }
    world.subscribe(reader, "live", AtLeastOnce);
    world.subscribe(reader, "r.*", AtMostOnce);
    world.publish(writer, message("live", "live"));
    assert_eq!(world.events[&reader].len(), 4, "the window's bytes");
    let received = world.drain(reader);
    assert_eq!((received.len(), &*received[10]), (11, "live"));

    world.subscribe(reader, "r.0", AtMostOnce);
    let again = world.device("reader");
    assert_eq!(world.take(again), [], "at most once");
    world.check_recovery();
}

#[test]
fn a_pubrel_does_not_overtake_a_publish_that_was_repeated_during_a_commit() {
    let mut world = World::new(Limits::default());
    let impatient = Connect {
        resend_ms: 1,
        ..persistent("reader")
    };
    let (reader, qos) = (world.connect(0, impatient).0, QoS::ExactlyOnce);
    world.subscribe(reader, "a", qos);
    world.publish(
        reader,
        Message {
            qos,
            ..message("a", "x")
        },
    );
    let packet_id = world.deliveries(reader)[0].packet_id;
    world.store.resend_overdue(&world.log);
    world.send(reader, Request::Received(packet_id));
    let events = world.take(reader);
    assert!(
        matches!(
            events[..],
            [Event::Deliver(_), Event::Answer(Outcome::Done)]
        ),
        "{events:?}"
    );
}

#[test]
fn only_the_unacknowledged_is_resent_and_packet_ids_wrap() {
    let mut world = World::new(Limits::default());
    let impatient = Connect {
        resend_ms: 1000,
        ..persistent("reader")
    };
    let reader = world.connect(0, impatient).0;
    world.subscribe(reader, "a", AtLeastOnce);
    (world.store).update(session_key(b"reader"), |it| it.progress.sent = 65_533);
    for payload in ["1", "2", "3"] {
        world.publish(reader, message("a", payload));
    }
    let ids = |world: &mut World| -> Vec<_> {
        let deliveries = world.deliveries(reader).into_iter();
        deliveries.map(|it| (it.packet_id, it.duplicate)).collect()
    };
    assert_eq!(
        ids(&mut world),
        [(65_534, false), (65_535, false), (1, false)]
    );
    world.send(reader, Request::Settle(1));
    world.send(reader, Request::Settle(0));
    world.wait(2);
    assert_eq!(ids(&mut world), [(65_534, true), (65_535, true)]);
}

#[test]
fn batched_requests_are_applied_once_and_answered_in_order() {
    use Outcome::{Done, NoSubscribers, NotFound};
    let mut world = World::new(Limits::default());
    let [writer, first, second] = ["w", "1", "2"].map(|id| world.device(id));
    world.subscribe(first, "a", QoS::AtLeastOnce);
    world.subscribe(second, "*", QoS::AtLeastOnce);
    let publish = |subject, payload| Request::Publish {
        message: message(subject, payload),
        packet_id: 1,
    };
    let mut batch = Requests::new(writer.1);
    for request in [
        publish("a", "1"),
        publish("b", "2"),
        publish("c.c", "3"),
        Request::Settle(9),
        Request::Release(9),
        publish("a", "4"),
    ] {
        assert!(batch.add(&request));
    }
    assert!(!batch.add(&Request::Connect(persistent("w"))));
    world.links[0].send_all(&batch);
    world.flush_links();
    world.fail_over();
    let answers = [Done, Done, NoSubscribers, NotFound, Done].map(Event::Answer);
    assert_eq!(world.take(writer), answers);
    assert_eq!(world.drain(first), ["1", "4"]);
    assert_eq!(world.drain(second), ["1", "2", "4"]);

    world.disconnect(writer, false);
    world.links[0].send_all(&batch);
    assert!(!world.links[0].has_unsent());
}

#[test]
fn a_late_will_does_not_report_a_returned_device_as_offline() {
    let mut world = World::new(Limits::default());
    let with = |id, message| Connect {
        will: Some(Will {
            message,
            delay_seconds: 0,
        }),
        ..persistent(id)
    };
    world.connect(1, with("a1", retained("a", "offline")));
    world.connect(1, with("b1", retained("b", "offline")));
    world.connect(1, with("c", message("fleet", "c")));
    let gone = world.connect(1, with("d", retained("d", "offline"))).0;
    world.publish(gone, retained("d", "online"));
    world.cut = vec![1];
    let back = world.connect(0, with("a2", retained("a", "offline"))).0;
    world.publish(back, retained("a", "online"));
    world.fail_over();
    let without_will = world.device("b2");
    world.publish(without_will, retained("b", "online"));
    world.connect(0, with("e", message("fleet", "e")));
    world.wait(16);
    let published = Vec::from_iter(world.wills.iter().map(|it| it.subject.clone()));
    assert_eq!(published, ["fleet", "d"]);
    world.check_recovery();
}

/// A device with a retained will on edge 1, and one without on edge 0.
fn with_retained_will() -> (World, Device) {
    let mut world = World::new(Limits::default());
    let will = Will {
        message: retained("state", "offline"),
        delay_seconds: 0,
    };
    let connect = Connect {
        will: Some(will),
        ..persistent("old")
    };
    world.connect(1, connect);
    let other = world.device("new");
    (world, other)
}

#[test]
fn a_superseded_will_stays_dropped_after_a_failover() {
    let (mut world, back) = with_retained_will();
    world.cut = vec![1];
    world.publish(back, retained("state", "online"));
    world.wait(2);
    world.fail_over();
    world.wait(16);
    assert_eq!(world.wills.len(), 0);
    world.check_recovery();
}

#[test]
fn an_edge_that_was_only_slow_keeps_its_wills() {
    let (mut world, other) = with_retained_will();
    world.cut = vec![1];
    world.publish(other, retained("state", "online"));
    world.wait(4);
    world.cut.clear();
    world.wait(2);
    world.fail_over();
    world.cut = vec![1];
    world.wait(16);
    assert_eq!(world.wills.len(), 1);
    world.check_recovery();
}

#[test]
fn other_domains_retain_a_late_will_unless_the_whole_site_was_down() {
    for (failed_edges, exported) in [(vec![1], 1), (vec![0, 1], 0)] {
        let (mut world, _) = with_retained_will();
        world.cut = failed_edges;
        world.fail_over();
        world.wait(16);
        assert_eq!((world.wills.len(), world.exported), (1, exported));
        assert_eq!(world.retained_messages(), 1);
    }
}

#[test]
fn a_ticket_stays_the_same_until_its_publish_is_committed() {
    let mut world = World::new(Limits::default());
    let captured = Message::<&[u8]> {
        qos: QoS::ExactlyOnce,
        headers: b"NATS/1.0\r\nNmqtt-Pub:2\r\nNmqtt-Captured: 1\r\n\r\n",
        ..message("a", "x")
    };
    let device = world.device("device");
    // A publish that the store has taken without a ticket, as earlier releases did, gets one when it is repeated.
    let plain = Message::<&[u8]> {
        headers: b"NATS/1.0\r\nNmqtt-Pub:2\r\n\r\n",
        ..captured
    };
    assert_eq!(world.publish(device, plain), Outcome::NoSubscribers);

    let repeated = world.publish(device, captured);
    assert!(matches!(repeated, Outcome::Ticket { is_new: false, .. }));
    world.ask(device, Request::Release(1));
    let Outcome::Ticket {
        ticket,
        is_new: true,
    } = world.publish(device, captured)
    else {
        panic!("no new ticket");
    };
    world.fail_over();
    let device = world.connect(1, persistent("device")).0;
    assert_eq!(
        world.publish(device, captured),
        Outcome::Ticket {
            ticket,
            is_new: false
        }
    );
    world.send(device, Request::Committed(1, ticket));
    assert_eq!(world.publish(device, captured), Outcome::Committed);
    world.ask(device, Request::Release(1));
    let reused = world.publish(device, captured);
    assert!(matches!(reused, Outcome::Ticket { ticket: next, is_new: true } if next != ticket));
    world.check_recovery();
}
