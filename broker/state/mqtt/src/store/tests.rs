//! A store and its links, joined by a network that the tests control.

mod backlogs;
mod denials;
mod expiry;
mod faults;
mod growth;
mod imports;
mod memory_log;
mod model;
mod peers;
mod permissions;
mod pressure;
mod rules;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;

use self::memory_log::MemoryLog;
use super::index::Footprint;
use super::log::{IMPORTED, MESSAGES, RETAINED};
use super::record::{Session, session_key};
use super::{Access, Eviction, Input, Listing, Log, Resources, Store, TICK_MS};
use crate::limits::Limits;
use crate::link::{Link, Requests};
use crate::session::{
    Connect, Delivery, Event, Filter, Login, Message, NEVER, Outcome, QoS, Request, RetainHandling,
    SubscriptionOptions,
};

/// The edge and the connection.
type Device = (usize, u64);

struct World {
    store: Store,
    limits: Limits,
    log: MemoryLog,
    resources: Resources,
    now_ms: u64,
    links: Vec<Link>,
    /// Edges whose frames are lost, in both directions.
    cut: Vec<usize>,
    /// By edge.
    access: [Access; 2],
    inputs: VecDeque<Input>,
    outputs: VecDeque<(usize, Bytes)>,
    events: BTreeMap<Device, Vec<Event>>,
    wills: Vec<Message<Bytes>>,
    /// How many retained messages were sent to other domains.
    exported: usize,
    interest: BTreeSet<Box<[u8]>>,
    evictions: Vec<Eviction>,
    confirmations: Vec<Option<usize>>,
}

impl World {
    fn new(limits: Limits) -> World {
        World {
            store: Store::open(1, &MemoryLog::default(), limits, 0).unwrap(),
            limits,
            log: MemoryLog::default(),
            resources: Resources::UNLIMITED,
            now_ms: 0,
            links: (0..2).map(|edge| Link::new(edge, 5000, 0)).collect(),
            cut: Vec::new(),
            access: Default::default(),
            inputs: VecDeque::new(),
            outputs: VecDeque::new(),
            events: BTreeMap::new(),
            wills: Vec::new(),
            exported: 0,
            interest: BTreeSet::new(),
            evictions: Vec::new(),
            confirmations: Vec::new(),
        }
    }

    fn fail_over(&mut self) {
        self.store = Store::open(1, &self.log, self.limits, self.now_ms).unwrap();
        self.inputs.clear();
        self.interest.clear();
    }

    /// A new leader would have the state that the running store has.
    fn check_recovery(&mut self) {
        self.settle();
        let mut again = Store::open(1, &self.log, self.limits, self.now_ms).unwrap();
        while again.rebuild.is_some() {
            again.continue_rebuild(&self.log);
        }
        let sizes = |store: &Store| {
            let stats = store.stats();
            let deadlines = store.index.deadlines.clone();
            (
                stats.sessions,
                stats.subscriptions,
                stats.connected_sessions,
                deadlines,
            )
        };
        assert_eq!(sizes(&self.store), sizes(&again));
        for (key, live) in &self.store.sessions {
            // A cursor may pass the messages of others without a note.
            let comparable = |session: &Session| {
                let mut session = session.clone();
                session.progress.cursor = 0;
                session.progress.listed = 0;
                session.status.attached *= u64::from(session.members.is_none());
                session
            };
            let recovered = again.load(&self.log, *key).unwrap();
            assert_eq!(comparable(&live.session), comparable(&recovered.session));
            if !live.is_present {
                assert_eq!(live.footprint, Footprint::of(&recovered.session, false));
            }
        }
    }

    /// The records of messages that are left once the released ones are removed.
    fn stored_messages(&mut self) -> u64 {
        self.wait(1);
        let filters = [format!("{MESSAGES}>").into(), IMPORTED.into()];
        self.log.count(&filters, 1)
    }

    fn retained_messages(&self) -> u64 {
        self.log.count(&[format!("{RETAINED}>").into()], 1)
    }

    fn list(&self, filter: &str) -> Listing {
        let mut survey = self.store.survey(filter);
        std::iter::repeat_with(|| survey.step(&self.log))
            .flatten()
            .next()
            .unwrap()
    }

    fn flush_links(&mut self) {
        for (edge, link) in self.links.iter_mut().enumerate() {
            let frames = link.take_frames(self.now_ms).into_iter();
            let frames = frames.map(|frame| Input::Frame {
                frame,
                is_remote: false,
                access: self.access.get(edge).cloned().unwrap_or_default(),
            });
            self.inputs
                .extend(frames.filter(|_| !self.cut.contains(&edge)));
        }
    }

    fn run_store(&mut self) {
        self.log.expire(self.now_ms);
        self.resources.used_bytes = self.log.bytes;
        self.store.set_limits(self.limits, self.resources);
        let round = self.store.run(&self.log, &mut self.inputs, self.now_ms);
        self.finish(round);
    }

    fn finish(&mut self, round: super::Round) {
        assert_eq!(round.violation, None);
        let bytes = self.log.apply(round.commit, self.now_ms);
        assert!(bytes <= self.resources.command_bytes, "{bytes}");
        for (filter, is_subscribed) in round.interest {
            assert!(match is_subscribed {
                true => self.interest.insert(filter.subject.clone()),
                false => self.interest.remove(&filter.subject),
            });
        }
        self.evictions.extend(round.evictions);
        (self.confirmations).extend(round.confirmations.into_iter().map(|it| it.1));
        self.wills.extend(round.wills);
        self.exported += round.retained.len();
        let frames = round.frames.into_iter();
        let frames = frames.map(|it| (it.edge as usize, it.encode()));
        self.outputs
            .extend(frames.filter(|(edge, _)| !self.cut.contains(edge)));
    }

    fn flush_store(&mut self) {
        for (edge, frame) in self.outputs.drain(..) {
            self.links[edge].receive(&frame, self.now_ms, &mut |connection, events| {
                events.decode(self.events.entry((edge, connection)).or_default());
            });
        }
    }

    fn settle(&mut self) {
        for _ in 0..100_000 {
            self.flush_links();
            self.run_store();
            self.flush_store();
            if self.inputs.is_empty()
                && !self.store.has_work()
                && !self.links.iter().any(Link::has_unsent)
            {
                return;
            }
        }
        panic!("the store does not come to rest");
    }

    fn tick(&mut self) {
        self.now_ms += TICK_MS;
        self.store.tick();
        for (edge, link) in self.links.iter_mut().enumerate() {
            link.tick(self.now_ms, &mut |connection, events| {
                events.decode(self.events.entry((edge, connection)).or_default());
            });
        }
    }

    fn wait(&mut self, seconds: u64) {
        for _ in 0..seconds * 1000 / TICK_MS {
            self.tick();
            self.settle();
        }
    }

    fn send(&mut self, (edge, connection): Device, request: Request<'_>) {
        let refusal = self.links[edge].send(connection, &request);
        self.events
            .entry((edge, connection))
            .or_default()
            .extend(refusal);
    }

    fn take(&mut self, device: Device) -> Vec<Event> {
        self.settle();
        self.events.remove(&device).unwrap_or_default()
    }

    fn ask(&mut self, device: Device, request: Request<'_>) -> Outcome {
        self.send(device, request);
        self.settle();
        let events = self.events.get_mut(&device).unwrap();
        let at = events.iter().position(|it| matches!(it, Event::Answer(_)));
        match events.remove(at.unwrap()) {
            Event::Answer(outcome) => outcome,
            _ => unreachable!(),
        }
    }

    fn open(&mut self, edge: usize, connect: Connect<'_>) -> Device {
        let device = (edge, self.links[edge].new_connection());
        self.send(device, Request::Connect(connect));
        device
    }

    /// Also whether the session was present.
    fn connect(&mut self, edge: usize, connect: Connect<'_>) -> (Device, bool) {
        let device = self.open(edge, connect);
        self.settle();
        match self.events.get_mut(&device).unwrap().remove(0) {
            Event::Attached { is_present, .. } => (device, is_present),
            other => panic!("{other:?}"),
        }
    }

    fn device(&mut self, id: &str) -> Device {
        self.connect(0, persistent(id)).0
    }

    /// A session that has subscribed with QoS 1, and is absent.
    fn absent(&mut self, id: &str, filters: &[&str]) {
        let device = self.device(id);
        for filter in filters {
            self.subscribe(device, filter, QoS::AtLeastOnce);
        }
        self.disconnect(device, false);
    }

    /// Absent sessions `0` to `count - 1`, each with a topic of its own and a common one.
    fn fleet(&mut self, count: usize) {
        let devices = Vec::from_iter((0..count).map(|number| {
            let device = self.open(0, persistent(&number.to_string()));
            self.send(
                device,
                subscription(&format!("own.{number}"), QoS::AtLeastOnce),
            );
            self.send(device, subscription("all", QoS::AtLeastOnce));
            let request = Request::Disconnect {
                publish_will: false,
                expiry_seconds: None,
            };
            self.send(device, request);
            device
        }));
        self.wait(1);
        devices.iter().for_each(|it| drop(self.events.remove(it)));
    }

    fn disconnect(&mut self, device: Device, publish_will: bool) {
        let request = Request::Disconnect {
            publish_will,
            expiry_seconds: None,
        };
        self.send(device, request);
        self.settle();
    }

    fn subscribe(&mut self, device: Device, filter: &str, qos: QoS) {
        assert_eq!(self.ask(device, subscription(filter, qos)), Outcome::Done);
    }

    fn publish(&mut self, device: Device, message: Message<&[u8]>) -> Outcome {
        let packet_id = 1;
        self.ask(device, Request::Publish { message, packet_id })
    }

    fn deliveries(&mut self, device: Device) -> Vec<Delivery> {
        let delivery = |event| match event {
            Event::Deliver(delivery) => delivery,
            other => panic!("{other:?}"),
        };
        self.take(device).into_iter().map(delivery).collect()
    }

    /// Receives and settles until nothing more comes; the payloads.
    fn drain(&mut self, device: Device) -> Vec<String> {
        let mut payloads = Vec::new();
        loop {
            let deliveries = self.deliveries(device);
            if deliveries.is_empty() {
                return payloads;
            }
            for delivery in deliveries {
                self.send(device, Request::Settle(delivery.packet_id));
                payloads.push(String::from_utf8(delivery.message.payload.into()).unwrap());
            }
        }
    }
}

fn persistent(id: &str) -> Connect<'_> {
    Connect {
        client_id: id.as_bytes(),
        clean_start: false,
        expiry_seconds: NEVER,
        window: 4,
        resend_ms: 0,
        will: None,
        login: None,
    }
}

fn as_user<'a>(id: &'a str, user: &'a str) -> Connect<'a> {
    let login = Login {
        user: user.as_bytes(),
        ..Login::default()
    };
    Connect {
        login: Some(login),
        ..persistent(id)
    }
}

/// The filter is `subject`, or `share:subject`.
fn subscription(filter: &str, qos: QoS) -> Request<'static> {
    let (share, subject) = filter.split_once(':').unwrap_or(("", filter));
    Request::Subscribe {
        filter: Filter {
            subject: subject.as_bytes().into(),
            share: share.as_bytes().into(),
        },
        options: SubscriptionOptions {
            qos,
            ..SubscriptionOptions::default()
        },
        retained: RetainHandling::Always,
    }
}

fn message<'a>(subject: &'a str, payload: &'a str) -> Message<&'a [u8]> {
    Message {
        subject: subject.as_bytes(),
        headers: b"NATS/1.0\r\nNmqtt-Pub:1\r\n\r\n",
        payload: payload.as_bytes(),
        qos: QoS::AtLeastOnce,
        ..Message::default()
    }
}

fn retained<'a>(subject: &'a str, payload: &'a str) -> Message<&'a [u8]> {
    Message {
        retain: true,
        ..message(subject, payload)
    }
}
