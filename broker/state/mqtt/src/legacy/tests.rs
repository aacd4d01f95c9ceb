//! A store and its links, joined by a network that the tests control.

mod faults;
mod growth;
mod permissions;
mod pressure;
mod rules;

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;

use super::{Access, Input, State, Store, TICK_MS};
use crate::limits::Limits;
use crate::link::{Link, Requests};
use crate::session::{
    Connect, Delivery, Event, Filter, Message, NEVER, Outcome, QoS, Request, RetainHandling,
    SubscriptionOptions,
};

/// The edge and the connection.
type Device = (usize, u64);

struct World {
    store: Store,
    limits: Limits,
    journal: Vec<Vec<u8>>,
    checkpoint_at: usize,
    storage_quota: Option<usize>,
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
}

impl World {
    fn new(limits: Limits) -> World {
        World {
            store: Store::new(1, State::default(), limits, 0),
            limits,
            journal: Vec::new(),
            checkpoint_at: 0,
            storage_quota: None,
            now_ms: 0,
            links: (0..2).map(|edge| Link::new(edge, 5000, 0)).collect(),
            cut: Vec::new(),
            access: Default::default(),
            inputs: VecDeque::new(),
            outputs: VecDeque::new(),
            events: BTreeMap::new(),
            wills: Vec::new(),
            exported: 0,
        }
    }

    fn replayed(&self) -> Store {
        let mut state = State::default();
        for record in &self.journal {
            state.replay(record).unwrap();
        }
        assert_eq!(state.messages.len(), 0);
        state.count_references();
        for record in &self.journal {
            state.load_messages(record).unwrap();
        }
        let loaded = state.messages.len();
        let store = Store::new(1, state, self.limits, self.now_ms);
        assert_eq!(
            store.state.messages.len(),
            loaded,
            "a replay loads exactly the messages in use"
        );
        store
    }

    fn fail_over(&mut self) {
        self.store = self.replayed();
        self.inputs.clear();
    }

    /// What a replay gives, and the sizes that it counts, are what the running store has.
    fn check_replay(&self) {
        let replayed = self.replayed();
        let (live, again) = (&self.store.state, &replayed.state);
        assert_eq!(live.sessions, again.sessions);
        assert_eq!(live.messages, again.messages);
        assert_eq!(live.retained, again.retained);
        assert_eq!(live.journal_bytes, again.journal_bytes);
        let sizes = |store: &Store| {
            let stats = store.stats();
            (
                stats.state_bytes,
                store.retained_message_bytes,
                stats.queued_messages,
                stats.subscriptions,
                stats.connected_sessions,
            )
        };
        assert_eq!(sizes(&self.store), sizes(&replayed));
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

    /// The size of the journal's stream, with the subject, headers and metadata of each message.
    fn stored_bytes(&self) -> usize {
        self.journal.iter().map(|record| record.len() + 110).sum()
    }

    fn run_store(&mut self) {
        if let Some(quota) = self.storage_quota {
            let used = self.stored_bytes();
            self.store.resources.journal_bytes = used;
            self.store.resources.storage_bytes = quota as i64 - used as i64;
        }
        let round = self.store.run(&mut self.inputs, self.now_ms);
        assert_eq!(round.violation, None);
        if round.begins_checkpoint {
            self.checkpoint_at = self.journal.len();
        }
        self.journal
            .extend(Some(round.record).filter(|it| !it.is_empty()));
        if round.ends_checkpoint {
            self.journal.drain(..self.checkpoint_at);
        }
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
        loop {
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
