//! QoS 2 between two devices while frames are lost, the store fails over, and the devices reconnect.

use std::collections::BTreeSet;

use proptest::prelude::*;
use proptest::test_runner::{RngAlgorithm, TestRng, TestRunner};

use super::*;

const MESSAGES: u16 = 40;

struct Writer {
    device: Device,
    is_attached: bool,
    next: u16,
    /// Packet ids, and whether PUBREC has come.
    in_flight: BTreeMap<u16, bool>,
    asked: VecDeque<u16>,
}

impl Writer {
    fn send(&mut self, world: &mut World, packet_id: u16) {
        let payload = packet_id.to_string();
        let message = Message {
            qos: QoS::ExactlyOnce,
            ..message("t", &payload)
        };
        let request = match self.in_flight[&packet_id] {
            true => Request::Release(packet_id),
            false => Request::Publish { message, packet_id },
        };
        world.send(self.device, request);
        self.asked.push_back(packet_id);
    }

    fn reconnect(&mut self, world: &mut World) {
        (self.is_attached, self.asked) = (false, VecDeque::new());
        self.device = world.open(1 - self.device.0, persistent("writer"));
    }

    fn step(&mut self, world: &mut World) {
        for event in world.events.remove(&self.device).unwrap_or_default() {
            match event {
                Event::Attached { .. } => {
                    self.is_attached = true;
                    for packet_id in self.in_flight.clone().into_keys() {
                        self.send(world, packet_id);
                    }
                }
                Event::Answer(Outcome::Detached) | Event::Closed(_) => {
                    return self.reconnect(world);
                }
                Event::Answer(_) => {
                    let packet_id = self.asked.pop_front().unwrap();
                    if !self.in_flight.remove(&packet_id).unwrap() {
                        self.in_flight.insert(packet_id, true);
                        self.send(world, packet_id);
                    }
                }
                other => panic!("{other:?}"),
            }
        }
        if self.is_attached && self.next <= MESSAGES {
            self.in_flight.insert(self.next, false);
            self.send(world, self.next);
            self.next += 1;
        }
    }
}

struct Reader {
    device: Device,
    unreleased: BTreeSet<u16>,
    /// Packet ids delivered on this connection.
    seen: BTreeSet<u16>,
    asked: VecDeque<u16>,
    received: Vec<u16>,
}

impl Reader {
    fn reconnect(&mut self, world: &mut World) {
        self.asked.clear();
        self.seen.clear();
        self.device = world.open(1 - self.device.0, persistent("reader"));
    }

    fn step(&mut self, world: &mut World) {
        for event in world.events.remove(&self.device).unwrap_or_default() {
            let released = match event {
                Event::Attached { is_present, .. } => {
                    assert!(is_present);
                    continue;
                }
                Event::Answer(Outcome::Detached) | Event::Closed(_) => {
                    return self.reconnect(world);
                }
                Event::Deliver(delivery) => {
                    assert!(self.seen.insert(delivery.packet_id));
                    if self.unreleased.insert(delivery.packet_id) {
                        let payload = std::str::from_utf8(&delivery.message.payload);
                        self.received.push(payload.unwrap().parse().unwrap());
                    }
                    self.asked.push_back(delivery.packet_id);
                    world.send(self.device, Request::Received(delivery.packet_id));
                    continue;
                }
                Event::Answer(_) => self.asked.pop_front().unwrap(),
                Event::Release(packet_id) => packet_id,
                other @ (Event::Written(..) | Event::Unclaimed(_) | Event::Evicted) => {
                    panic!("{other:?}")
                }
            };
            self.unreleased.remove(&released);
            world.send(self.device, Request::Settle(released));
        }
    }
}

fn play(faults: Vec<u8>) {
    let mut world = World::new(Limits::default());
    let mut reader = Reader {
        device: world.device("reader"),
        unreleased: BTreeSet::new(),
        seen: BTreeSet::new(),
        asked: VecDeque::new(),
        received: Vec::new(),
    };
    world.subscribe(reader.device, "t", QoS::ExactlyOnce);
    let mut writer = Writer {
        device: world.device("writer"),
        is_attached: true,
        next: 1,
        in_flight: BTreeMap::new(),
        asked: VecDeque::new(),
    };
    for fault in faults.into_iter().chain([u8::MAX; 100]) {
        writer.step(&mut world);
        reader.step(&mut world);
        world.flush_links();
        match fault {
            0 | 1 => drop(world.inputs.pop_front()),
            2 => world.fail_over(),
            3 => {
                // A round that never becomes durable.
                world.store.run(&world.log, &mut world.inputs, world.now_ms);
                world.fail_over();
            }
            4 => writer.reconnect(&mut world),
            5 => reader.reconnect(&mut world),
            6 => world.resources.share_bytes = 1 << 16,
            7 => world.store.hold(reader.device.0 as u64),
            12..=14 => {
                // The last round is still committing.
                world
                    .store
                    .prepare(&world.log, &mut world.inputs, world.now_ms);
                continue;
            }
            _ => {}
        }
        world.run_store();
        match fault {
            8 => drop(world.outputs.pop_front()),
            9 => world.outputs.clear(),
            10 | 11 => {}
            _ => world.flush_store(),
        }
        if fault % 2 == 1 {
            world.tick();
        }
    }
    assert_eq!(reader.received, Vec::from_iter(1..=MESSAGES));
    assert!(writer.in_flight.is_empty() && reader.unreleased.is_empty());
    assert_eq!(world.stored_messages(), 0);
    world.check_recovery();
}

pub(super) fn seeded(cases: u32) -> TestRunner {
    let rng = TestRng::deterministic_rng(RngAlgorithm::ChaCha);
    TestRunner::new_with_rng(ProptestConfig::with_cases(cases), rng)
}

#[test]
fn every_message_arrives_once_and_in_order() {
    let faults = proptest::collection::vec(0..20u8, 0..120);
    let played = seeded(100).run(&faults, |faults| {
        play(faults);
        Ok(())
    });
    played.unwrap();
}

/// A leafnode may send any frame, and an account's administrator may put any record into the stream.
#[test]
fn corrupt_frames_and_records_cause_no_panic() {
    let corruption = proptest::collection::vec((any::<usize>(), 0..6u8), 1..4);
    let played = seeded(300).run(&corruption, |corruption| {
        let spoil = |bytes: &[u8]| {
            let mut bytes = bytes.to_vec();
            let length = bytes.len();
            corruption
                .iter()
                .for_each(|(at, byte)| bytes[at % length] = *byte);
            bytes
        };
        let mut world = World::new(Limits::default());
        world.absent("reader", &["a", "g:a"]);
        let writer = world.device("writer");
        world.subscribe(writer, "*", QoS::ExactlyOnce);
        world.publish(writer, retained("a", "x"));
        world.log.spoil(corruption[0].0, spoil);
        let Ok(store) = Store::open(1, &world.log, world.limits, 0) else {
            return Ok(());
        };
        world.store = store;
        let device = world.open(1, persistent("reader"));
        world.send(device, subscription("g:a", QoS::ExactlyOnce));
        let (message, packet_id) = (retained("a", "x"), 1);
        world.send(device, Request::Publish { message, packet_id });
        for frame in world.links[1].take_frames(0) {
            let (frame, is_remote) = (spoil(&frame).into(), false);
            world.inputs.push_back(Input::Frame {
                frame,
                is_remote,
                access: Access::default(),
            });
        }
        for seconds in 0..70 {
            world.store.tick();
            let round = world
                .store
                .run(&world.log, &mut world.inputs, seconds * 1000);
            if round.violation.is_some() {
                return Ok(());
            }
            world.log.apply(round.commit, 0);
        }
        prop_assert!(world.inputs.is_empty());
        Ok(())
    });
    played.unwrap();
}
