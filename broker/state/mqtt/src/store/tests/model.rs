//! A fleet that connects, subscribes, publishes and lacks permissions at random, through failovers and a full share. Each
//! session must get exactly the acknowledged messages that it subscribed to, and afterwards the log must be empty.

use proptest::prelude::*;

use super::faults::seeded;
use super::*;
use crate::session::QoS::AtLeastOnce;

const DEVICES: usize = 4;
const SUBJECTS: [&str; 6] = ["a", "a.x", "a.y", "b.x", "b.x.z", "$c.x"];
const FILTERS: [&str; 8] = ["a", "a.>", "a.*", "*.x", ">", "b.x.z", "$c.>", "g:a.>"];

#[derive(Clone, Debug)]
enum Action {
    Connect(usize),
    CleanStart(usize),
    Disconnect(usize),
    Subscribe(usize, &'static str),
    Unsubscribe(usize, &'static str),
    /// Its messages arrive in one frame, and possibly while the last round commits.
    Publish(Vec<&'static str>, bool),
    /// Acknowledges or withholds so many deliveries.
    Read(usize, usize),
    /// The device may no longer receive this subject.
    Deny(usize, &'static str),
    Tick,
    FailOver,
    Share(u64),
}

fn action() -> impl Strategy<Value = Action> {
    use proptest::sample::select;
    let device = || 0..DEVICES;
    let subjects = proptest::collection::vec(select(&SUBJECTS[..]), 1..12);
    prop_oneof![
        5 => device().prop_map(Action::Connect),
        1 => device().prop_map(Action::CleanStart),
        3 => device().prop_map(Action::Disconnect),
        6 => (device(), select(&FILTERS[..])).prop_map(|(at, it)| Action::Subscribe(at, it)),
        2 => (device(), select(&FILTERS[..])).prop_map(|(at, it)| Action::Unsubscribe(at, it)),
        8 => (subjects, any::<bool>()).prop_map(|(it, is_early)| Action::Publish(it, is_early)),
        8 => (device(), 1..20usize).prop_map(|(at, count)| Action::Read(at, count)),
        2 => (device(), select(&SUBJECTS[..])).prop_map(|(at, it)| Action::Deny(at, it)),
        4 => Just(Action::Tick),
        2 => Just(Action::FailOver),
        1 => select(&[4000, u64::MAX][..]).prop_map(Action::Share),
    ]
}

/// A message that a session or the group has yet to get.
struct Owed {
    subject: &'static str,
    /// It need not come once all these are unsubscribed.
    filters: BTreeSet<&'static str>,
}

#[derive(Default)]
struct Model {
    device: Option<Device>,
    filters: BTreeSet<&'static str>,
    denied: Option<&'static str>,
    owed: BTreeMap<u32, Owed>,
    unread: VecDeque<Delivery>,
}

struct Fleet {
    world: World,
    writer: Device,
    models: [Model; DEVICES],
    group: BTreeMap<u32, Owed>,
    published: u32,
}

fn filter(text: &str) -> Filter {
    match subscription(text, AtLeastOnce) {
        Request::Subscribe { filter, .. } => filter,
        _ => unreachable!(),
    }
}

fn matches(text: &str, subject: &str) -> bool {
    let filter = filter(text);
    let subject = subject.as_bytes();
    !filter.hides(subject) && filter.subjects().any(|it| subject::matches(it, subject))
}

fn is_shared(filter: &str) -> bool {
    filter.contains(':')
}

impl Fleet {
    fn act(&mut self, action: Action) {
        match action {
            Action::Connect(at) => self.connect(at, false),
            Action::CleanStart(at) => self.connect(at, true),
            Action::Disconnect(at) => {
                if let Some(device) = self.models[at].device.take() {
                    self.world.disconnect(device, false);
                }
            }
            Action::Subscribe(at, text) => self.subscribe(at, text),
            Action::Unsubscribe(at, text) => {
                if let Some(device) = self.models[at].device {
                    self.world.ask(device, Request::Unsubscribe(filter(text)));
                    self.models[at].filters.remove(text);
                    for owed in self.models[at].owed.values_mut() {
                        owed.filters.remove(text);
                    }
                }
            }
            Action::Publish(subjects, is_early) => self.publish(&subjects, is_early),
            Action::Read(at, count) => _ = self.read(at, count),
            Action::Deny(at, subject) => {
                // A permission returns only with a new connection.
                self.models[at].denied.get_or_insert(subject);
            }
            Action::Tick => self.world.tick(),
            Action::FailOver => self.world.fail_over(),
            Action::Share(bytes) => self.world.resources.share_bytes = bytes,
        }
        let mut filters = self.models.iter().flat_map(|it| &it.filters);
        if !filters.any(|it| is_shared(it)) {
            self.group.values_mut().for_each(|it| it.filters.clear());
        }
    }

    fn connect(&mut self, at: usize, clean_start: bool) {
        let id = at.to_string();
        let connect = Connect {
            clean_start,
            ..persistent(&id)
        };
        let device = self.world.open(self.published as usize % 2, connect);
        self.world.settle();
        let event = self.world.events.get_mut(&device).unwrap().remove(0);
        let model = &mut self.models[at];
        if clean_start {
            *model = Model::default();
        }
        model.unread.clear();
        model.denied = None;
        model.device = matches!(event, Event::Attached { .. }).then_some(device);
    }

    fn subscribe(&mut self, at: usize, text: &'static str) {
        let Some(device) = self.models[at].device else {
            return;
        };
        let mut request = subscription(text, AtLeastOnce);
        if let Request::Subscribe { options, .. } = &mut request {
            // Marks the deliveries of the group.
            options.identifier = u32::from(is_shared(text));
        }
        if self.world.ask(device, request) == Outcome::Done {
            self.models[at].filters.insert(text);
        }
    }

    fn publish(&mut self, subjects: &[&'static str], is_early: bool) {
        let world = &mut self.world;
        world.settle();
        let mut last = None;
        for (index, (subject, number)) in subjects.iter().zip(self.published..).enumerate() {
            let payload = number.to_string();
            let message = message(subject, &payload);
            let packet_id = 1;
            world.send(self.writer, Request::Publish { message, packet_id });
            if is_early && index == subjects.len() / 2 {
                world.flush_links();
                last = Some(world.store.run(&world.log, &mut world.inputs, world.now_ms));
            }
        }
        if let Some(round) = last {
            world.flush_links();
            world
                .store
                .prepare(&world.log, &mut world.inputs, world.now_ms);
            world.finish(round);
        }
        let events = world.take(self.writer);
        assert_eq!(events.len(), subjects.len());
        for (subject, event) in subjects.iter().copied().zip(events) {
            let number = self.published;
            self.published += 1;
            if event == Event::Answer(Outcome::QuotaExceeded) {
                continue;
            }
            for model in &mut self.models {
                let filters = model.filters.iter().filter(|it| matches(it, subject));
                let (shared, own): (BTreeSet<_>, _) = filters.partition(|it| is_shared(it));
                for (owed, filters) in [(&mut self.group, shared), (&mut model.owed, own)] {
                    if !filters.is_empty() {
                        owed.insert(number, Owed { subject, filters });
                    }
                }
            }
        }
    }

    /// Returns whether there was a delivery.
    fn read(&mut self, at: usize, count: usize) -> bool {
        let model = &mut self.models[at];
        let Some(device) = model.device else {
            return false;
        };
        for done in 0..count {
            model.unread.extend(self.world.deliveries(device));
            let Some(delivery) = model.unread.pop_front() else {
                return done > 0;
            };
            let message = &delivery.message;
            if model.denied.is_some_and(|it| it == message.subject) {
                self.world
                    .send(device, Request::Withhold(delivery.packet_id));
                continue;
            }
            self.world.send(device, Request::Settle(delivery.packet_id));
            let number: u32 = std::str::from_utf8(&message.payload)
                .unwrap()
                .parse()
                .unwrap();
            if !delivery.identifiers.is_empty() {
                assert!(
                    self.group.remove(&number).is_some(),
                    "the group got {number}"
                );
                continue;
            }
            let owed = model.owed.remove(&number);
            let owed = owed.unwrap_or_else(|| panic!("device {at} got {number}"));
            let mut earlier = model.owed.range(..number);
            let overtaken =
                earlier.find(|(_, it)| it.subject == owed.subject && !it.filters.is_empty());
            assert_eq!(overtaken.map(|it| it.0), None, "device {at} got {number}");
        }
        self.world.settle();
        true
    }
}

fn play(actions: Vec<Action>, max_state_bytes: usize) {
    let mut world = World::new(Limits {
        max_state_bytes,
        ..Limits::default()
    });
    let mut fleet = Fleet {
        writer: world.device("writer"),
        world,
        models: Default::default(),
        group: BTreeMap::new(),
        published: 0,
    };
    let connects = || (0..DEVICES).map(Action::Connect);
    for action in connects().chain(actions).chain(connects()) {
        fleet.act(action);
    }
    fleet.world.check_recovery();
    while (0..DEVICES).any(|at| fleet.read(at, 100)) {}
    for owed in fleet.models.iter().map(|it| &it.owed).chain([&fleet.group]) {
        let missing = owed.iter().filter(|(_, it)| !it.filters.is_empty());
        assert_eq!(Vec::from_iter(missing.map(|it| *it.0)), [0u32; 0]);
    }
    assert_eq!(fleet.world.stored_messages(), 0);
    assert_eq!(fleet.world.store.queued, 0);
}

fn check(cases: u32) {
    let actions = proptest::collection::vec(action(), 0..120);
    // With little memory, sessions fall behind while they are connected.
    let memory = proptest::sample::select(vec![20_000, usize::MAX]);
    let played = seeded(cases).run(&(actions, memory), |(actions, memory)| {
        play(actions, memory);
        Ok(())
    });
    played.unwrap();
}

#[test]
fn every_session_gets_exactly_its_messages() {
    check(50);
}

#[test]
#[ignore = "slow: .ci/full test-models"]
fn every_session_of_many_fleets_gets_exactly_its_messages() {
    check(500);
}
