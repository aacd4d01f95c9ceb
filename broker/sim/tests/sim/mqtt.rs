//! QoS 2 from one device to another, as packets through the codec, the connection machine and the link, while the brokers with
//! their session store suffer every fault. On odd seeds, the acknowledgements also wait for a stream.

mod upgrade;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use consensus::NodeId;
use engine::Running;
use engine::bus::Outgoing;
use mqtt::capture::{Stream, Streams, Unavailable, Verdict, Write};
use mqtt::connection::{Feed, Host, Limits, Machine, Routed, Settings, Step};
use mqtt::frame::{account_subject, edge_subject};
use mqtt::link::{Link, RETRY_MS};
use mqtt::session::{Event, Filter, Message, NEVER, Request, Space};
use parking_lot::Mutex;
use serde_json::json;
use sim::broker::ACCOUNT;
use sim::client::Client;
use sim::cluster::{Cluster, Engines};
use sim::fault;
use sim::nemesis;
use sim::plan::Plan;
use sim::scenario::{client, perform, play_plan, until_ready, until_serving};
use tokio::sync::watch;
use tokio::time::Instant;

const MESSAGES: u16 = 150;
const PACE: Duration = Duration::from_millis(100);
const RAGING: Duration = Duration::from_secs(15);
/// A device moves to another broker after waiting this long for a packet.
const PATIENCE: Duration = Duration::from_secs(3);

/// Longer than any jump of a clock.
const DUPLICATE_WINDOW_NS: u64 = 10 * 365 * 86_400 * 1_000_000_000;

/// The first bytes of packets.
const CONNACK: u8 = 0x20;
const PUBLISH: u8 = 0x34;
const PUBLISH_AGAIN: u8 = 0x3c;
const PUBREC: u8 = 0x50;
const PUBREL: u8 = 0x62;
const PUBCOMP: u8 = 0x70;
const SUBACK: u8 = 0x90;

fn packet(kind: u8, parts: &[&[u8]]) -> Vec<u8> {
    let body = parts.concat();
    [&[kind, body.len() as u8], &body[..]].concat()
}

fn ack(kind: u8, id: u16) -> Vec<u8> {
    packet(kind, &[&id.to_be_bytes()])
}

/// A broker with one connection and no NATS subscribers.
struct Edge {
    link: Link,
    connection: u64,
    written: Vec<u8>,
    engines: Engines,
    broker: NodeId,
    verdicts: Arc<Mutex<Vec<Event>>>,
}

impl Edge {
    fn streams(&self) -> Running {
        let running = Running::default();
        running.set(self.engines.lock().get(&self.broker).cloned());
        running
    }
}

impl Host for Edge {
    fn delay(&mut self, _bytes: usize) -> Option<std::time::Duration> {
        None
    }

    fn admits_subscription(&self, is_at_limit: bool) -> bool {
        !is_at_limit
    }

    fn write(&mut self, _: usize, encode: impl FnOnce(&mut Vec<u8>)) {
        encode(&mut self.written);
    }
    fn note_delivery(&mut self, _: &[u8], _: usize) {}
    fn new_client_id(&mut self) -> String {
        unreachable!("these devices have ids")
    }
    fn identity(&self) -> String {
        "device".to_owned()
    }
    fn request(&mut self, request: &Request<'_>) {
        assert_eq!(self.link.send(self.connection, request), None);
    }
    fn capturing_stream(&mut self, subject: &[u8]) -> Result<Option<Stream>, Unavailable> {
        self.streams().capturing(ACCOUNT, subject)
    }
    fn write_to_stream(&mut self, stream: Stream, message: Message<Bytes>, number: u64) {
        let verdicts = self.verdicts.clone();
        let write = Write {
            stream,
            message,
            number,
            verdict: Verdict::Unknown,
            report: Arc::new(move |number, _, verdict| {
                verdicts.lock().push(Event::Written(number, verdict))
            }),
        };
        self.streams().write(ACCOUNT, vec![write]);
    }
    fn is_congested(&self) -> bool {
        false
    }
    fn space(&self) -> Option<Space> {
        self.link.space()
    }
    fn map(&self, _: &[u8]) -> Option<Vec<u8>> {
        None
    }
    fn may_publish(&mut self, _: &[u8], _: &[u8], _: impl FnOnce() -> Vec<u8>) -> bool {
        true
    }
    fn may_subscribe(&mut self, _: &Filter) -> bool {
        true
    }
    fn may_receive(&self, _: &[u8]) -> bool {
        true
    }
    fn publish(&mut self, _: &Routed<'_>) -> bool {
        false
    }
    fn subscribe(&mut self, _: &Arc<Feed>) {}
    fn unsubscribe(&mut self, _: &Filter) {}
}

trait Device {
    const ID: &[u8; 1];
    /// Answers a packet.
    fn take(&mut self, kind: u8, body: &[u8], out: &mut Vec<u8>);
    /// Called now and then while it is connected.
    fn act(&mut self, _out: &mut Vec<u8>) {}
    fn is_finished(&self) -> bool;
}

/// Connects the device again and again, until it has finished. Returns how often it was accepted.
async fn run<D: Device>(device: &mut D, client: &mut Client, engines: &Engines) -> usize {
    let mut accepted = 0;
    let mut edge = u64::from(D::ID[0]) << 32;
    while !device.is_finished() {
        // Far apart, as random ids are: a ticket is this id plus the number of a request.
        edge += 1 << 20;
        client.turn_away();
        connect(device, client, engines, edge, &mut accepted).await;
    }
    accepted
}

async fn connect<D: Device>(
    device: &mut D,
    client: &mut Client,
    engines: &Engines,
    id: u64,
    accepted: &mut usize,
) {
    let Some(broker) = client.broker() else {
        return tokio::time::sleep(PACE).await;
    };
    let mut inbox = client.listen(broker, edge_subject(id));
    let mut link = Link::new(id, u64::from(u32::MAX), 0);
    let mut edge = Edge {
        connection: link.new_connection(),
        link,
        written: Vec::new(),
        engines: engines.clone(),
        broker,
        verdicts: Arc::default(),
    };
    if tokio::time::timeout(PATIENCE, edge.streams().ready())
        .await
        .is_err()
    {
        return;
    }
    let mut machine = Machine::new(Settings {
        window: 8,
        resend_ms: 1000,
        max_expiry_seconds: NEVER,
        reject_qos2_publish: false,
        downgrade_qos2_subscribe: false,
        clock: || 0,
    });
    machine.set_limits(Limits {
        max_payload: 1000,
        max_subject: 100,
        max_subscriptions: 1,
    });
    let mut input = packet(0x10, &[b"\0\x04MQTT\x04\0\0\0\0\x01", D::ID]);
    let (started, mut is_connected) = (Instant::now(), false);
    let (mut heard, mut ticked) = (started, started);
    while !device.is_finished() && heard.elapsed() < PATIENCE {
        loop {
            let (done, step) = machine.receive(&input, &mut edge);
            input.drain(..done);
            match step {
                Step::Login(_) => {}
                Step::Failed(_) if edge.streams().capturing(ACCOUNT, b"t").is_err() => return,
                Step::Failed(error) => panic!("{error:?}"),
                _ => break,
            }
        }
        let now_ms = || started.elapsed().as_millis() as u64;
        for frame in edge.link.take_frames(now_ms()) {
            let frame = Outgoing {
                reply: Some(inbox.subject.clone().into()),
                ..Outgoing::new(account_subject(""), frame)
            };
            client.publish(broker, &frame);
        }
        let deadline = Instant::now() + PACE;
        let frame = inbox.next(deadline).await;
        if frame.is_none() && Instant::now() < deadline {
            // The broker has crashed.
            return;
        }
        let mut events = std::mem::take(&mut *edge.verdicts.lock());
        if let Some(frame) = frame {
            (edge.link).receive(&frame.payload, now_ms(), &mut |_, it| {
                it.decode(&mut events)
            });
        }
        if ticked.elapsed() >= Duration::from_millis(RETRY_MS) {
            ticked = Instant::now();
            edge.link
                .tick(now_ms(), &mut |_, it| it.decode(&mut events));
        }
        if (events.into_iter()).any(|event| machine.handle(event, &mut edge).is_err()) {
            return;
        }
        let written = std::mem::take(&mut edge.written);
        let mut rest = &written[..];
        while let [kind, length, more @ ..] = rest {
            let (body, more) = more.split_at(usize::from(*length));
            (heard, is_connected, rest) = (Instant::now(), true, more);
            *accepted += usize::from(*kind == CONNACK);
            device.take(*kind, body, &mut input);
        }
        if is_connected {
            device.act(&mut input);
        }
    }
}

struct Writer {
    last: u16,
    next_at: Instant,
    /// Packet ids, which are also the payloads, and whether PUBREC has come.
    in_flight: BTreeMap<u16, bool>,
}

fn publish(kind: u8, id: u16) -> Vec<u8> {
    packet(kind, &[b"\0\x01t", &id.to_be_bytes(), &id.to_be_bytes()])
}

impl Device for Writer {
    const ID: &[u8; 1] = b"w";

    fn take(&mut self, kind: u8, body: &[u8], out: &mut Vec<u8>) {
        let id = u16::from_be_bytes([body[0], body[1]]);
        match kind {
            CONNACK => {
                out.extend(
                    self.in_flight
                        .iter()
                        .flat_map(|(id, is_received)| match is_received {
                            true => ack(PUBREL, *id),
                            false => publish(PUBLISH_AGAIN, *id),
                        }),
                )
            }
            PUBREC => {
                assert_eq!(self.in_flight.insert(id, true), Some(false));
                out.extend(ack(PUBREL, id));
            }
            PUBCOMP => assert_eq!(self.in_flight.remove(&id), Some(true)),
            _ => panic!("packet {kind:x}"),
        }
    }

    fn act(&mut self, out: &mut Vec<u8>) {
        if self.last < MESSAGES && Instant::now() >= self.next_at {
            (self.last, self.next_at) = (self.last + 1, Instant::now() + PACE);
            self.in_flight.insert(self.last, false);
            out.extend(publish(PUBLISH, self.last));
        }
    }

    fn is_finished(&self) -> bool {
        self.last == MESSAGES && self.in_flight.is_empty()
    }
}

struct Reader {
    is_subscribed: watch::Sender<bool>,
    unreleased: BTreeSet<u16>,
    received: Vec<u16>,
}

impl Device for Reader {
    const ID: &[u8; 1] = b"r";

    fn take(&mut self, kind: u8, body: &[u8], out: &mut Vec<u8>) {
        let number = |at: usize| u16::from_be_bytes([body[at], body[at + 1]]);
        match kind {
            CONNACK if *self.is_subscribed.borrow() => assert_eq!(body, [1, 0], "session present"),
            CONNACK => out.extend(packet(0x82, &[b"\0\x01\0\x01t\x02"])),
            SUBACK => assert!(!self.is_subscribed.send_replace(body[2] == 2)),
            PUBLISH | PUBLISH_AGAIN => {
                if self.unreleased.insert(number(3)) {
                    self.received.push(number(5));
                }
                out.extend(ack(PUBREC, number(3)));
            }
            PUBREL => {
                self.unreleased.remove(&number(0));
                out.extend(ack(PUBCOMP, number(0)));
            }
            _ => panic!("packet {kind:x}"),
        }
    }

    fn is_finished(&self) -> bool {
        self.received.last() == Some(&MESSAGES) && self.unreleased.is_empty()
    }
}

/// The payloads in the capturing stream.
async fn stored(admin: &mut Client) -> Vec<u16> {
    let info = perform(admin, "STREAM.INFO.T", &json!({})).await;
    let mut numbers = Vec::new();
    for seq in 1..=info["state"]["last_seq"].as_u64().unwrap() {
        let found = perform(admin, "STREAM.MSG.GET.T", &json!({"seq": seq})).await;
        let text = found["message"]["data"].as_str().unwrap();
        let payload = data_encoding::BASE64.decode(text.as_bytes()).unwrap();
        numbers.push(u16::from_be_bytes([payload[0], payload[1]]));
    }
    numbers
}

#[test]
fn no_publish_counts_as_uncaptured_while_jetstream_is_off_or_starting() {
    sim::scenario::play(async |cluster| {
        let running = Running::default();
        assert_eq!(running.capturing(ACCOUNT, b"t"), Err(Unavailable));
        assert!(
            tokio::time::timeout(PATIENCE, running.ready())
                .await
                .is_err()
        );
        running.set(cluster.engines_at(0).next().cloned());
        assert_eq!(running.capturing(ACCOUNT, b"t"), Err(Unavailable));
        running.ready().await;
        assert_eq!(running.capturing(ACCOUNT, b"t"), Ok(None));
    });
}

/// A store without disk space refuses connections and publishes, and these devices do not expect that.
fn faults() -> Vec<(fault::Fault, u64)> {
    let all = fault::ALL.iter().copied();
    all.filter(|(it, _)| *it != fault::Fault::DiskFull)
        .collect()
}

fn seeds() -> std::ops::Range<u64> {
    let number = |name| std::env::var(name).ok().and_then(|it| it.parse().ok());
    let first: u64 = number("SIM_FIRST").unwrap_or(1);
    first..first + number("SIM_SEEDS").unwrap_or(50).div_ceil(5)
}

#[test]
#[ignore = "needs optimisation: .ci/full test-sim"]
fn qos_2_is_delivered_exactly_once_whatever_fails() {
    const CRASH_WITH_HUNG_DISK: u64 = 194_158_475;
    for seed in seeds().chain([CRASH_WITH_HUNG_DISK]) {
        eprintln!("seed {seed}");
        play_plan(&Plan::new(seed), async |cluster| {
            let rage = async |cluster: &mut Cluster| {
                nemesis::rage(cluster, &faults(), seed, RAGING).await;
            };
            exchange(cluster, seed % 2 == 1, rage).await;
        });
    }
}

/// Starts the brokers, and checks that every message arrives once while `disturb` runs. Returns how many connections the
/// brokers have accepted.
async fn exchange(
    cluster: &mut Cluster,
    is_captured: bool,
    disturb: impl AsyncFnOnce(&mut Cluster),
) -> usize {
    cluster.heal().await;
    let config = json!({"name": "$MQTT_state", "subjects": ["$MQTT.state"], "num_replicas": 3});
    let mut admin = client(cluster, "admin");
    until_ready(cluster).await;
    perform(&mut admin, "STREAM.CREATE.$MQTT_state", &config).await;
    if is_captured {
        let config = json!({"name": "T", "subjects": ["t"], "num_replicas": 3, "duplicate_window": DUPLICATE_WINDOW_NS});
        perform(&mut admin, "STREAM.CREATE.T", &config).await;
    }
    let engines = cluster.engines();
    let mut reader = Reader {
        is_subscribed: watch::Sender::new(false),
        unreleased: BTreeSet::new(),
        received: Vec::new(),
    };
    let mut writer = Writer {
        last: 0,
        next_at: Instant::now(),
        in_flight: BTreeMap::new(),
    };
    let mut is_subscribed = reader.is_subscribed.subscribe();
    let (mut reading, mut writing) = (client(cluster, "r"), client(cluster, "w"));
    let write = async {
        is_subscribed.wait_for(|it| *it).await.unwrap();
        run(&mut writer, &mut writing, &engines).await
    };
    let rage = async {
        disturb(cluster).await;
        // An injected sync failure may strike late, and its broker must be restarted.
        for _ in 0..120 {
            cluster.heal().await;
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    };
    let exchange = async { tokio::join!(biased; run(&mut reader, &mut reading, &engines), write) };
    let connections = tokio::select! {
        biased;
        (of_reader, of_writer) = exchange => Some(of_reader + of_writer),
        () = rage => None,
    };
    assert_eq!(reader.received, Vec::from_iter(1..=MESSAGES));
    let connections = connections.expect("an exchange was left unfinished");
    if is_captured {
        // Losing power also clears a sync failure that has not struck yet.
        for node in cluster.nodes() {
            cluster.crash(node).await;
        }
        cluster.heal().await;
        until_ready(cluster).await;
        until_serving(cluster, "T").await;
        assert_eq!(stored(&mut admin).await, Vec::from_iter(1..=MESSAGES));
    }
    connections
}
