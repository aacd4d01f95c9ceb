//! MQTT devices with persistent sessions, which reconnect to random brokers. QoS 1 arrives at least once and QoS 2
//! exactly once, no session is lost, and the last retained message stays.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use e2e::mqtt::{
    Client, Connect, Message, PUBACK, PUBCOMP, PUBREC, PUBREL, Packet, Version, ack, packet, string,
};
use futures::future::join_all;
use rand::seq::IndexedRandom as _;
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use super::{Driver, RETRY_PAUSE, difference};

/// Each publisher's topic and QoS.
const PUBLISHERS: [(&str, u8); 3] = [(AT_LEAST_ONCE, 1), (EXACTLY_ONCE, 2), (RETAINED, 1)];
const AT_LEAST_ONCE: &str = "queued/1";
const EXACTLY_ONCE: &str = "queued/2";
const RETAINED: &str = "retained";
const SUBSCRIBER: &str = "MQTT subscriber";
/// After this much silence a device reconnects.
const TIMEOUT: Duration = Duration::from_secs(3);
/// After this time the subscriber reconnects anyway.
const CONNECTION_MAX: Duration = Duration::from_secs(7);
const PAUSE: Duration = Duration::from_millis(300);
/// Few, so that they are reused.
const PACKET_IDS: u64 = 5;

pub struct Devices {
    addresses: Vec<String>,
    is_subscribed: Cell<bool>,
    /// By topic, how many messages were acknowledged. Their payloads count from 0.
    published: RefCell<BTreeMap<&'static str, u64>>,
    received: RefCell<BTreeMap<String, BTreeSet<u64>>>,
}

/// How far a publisher's current message has come.
#[derive(Clone, Copy, PartialEq)]
enum Stage {
    Unsent,
    Sent,
    /// The PUBREC has arrived.
    Received,
}

impl Devices {
    pub fn new(addresses: Vec<String>) -> Devices {
        Devices {
            addresses,
            is_subscribed: Cell::default(),
            published: RefCell::default(),
            received: RefCell::default(),
        }
    }

    pub async fn produce(&self, driver: &Driver<'_>) {
        while !self.is_subscribed.get() {
            sleep(RETRY_PAUSE).await;
        }
        join_all(PUBLISHERS.map(|(topic, qos)| self.publisher(driver, topic, qos))).await;
    }

    async fn publisher(&self, driver: &Driver<'_>, topic: &'static str, qos: u8) {
        let name = format!("MQTT publisher of {topic}");
        driver.journal.expect(&name);
        let (mut stage, mut has_session) = (Stage::Unsent, false);
        while driver.is_writing() || stage != Stage::Unsent {
            let connected = async {
                let mut client = self.resume(driver, &name, &mut has_session).await?;
                while driver.is_writing() || stage != Stage::Unsent {
                    let began = Instant::now();
                    self.publish(&mut client, topic, qos, &mut stage).await?;
                    driver.journal.served(&name, began);
                    sleep(PAUSE).await;
                }
                Ok::<(), String>(())
            };
            if let Err(failure) = connected.await {
                driver.journal.failed(&name, &failure);
                sleep(RETRY_PAUSE).await;
            }
        }
    }

    /// Completes the flow of the current message, from wherever the last connection left it.
    async fn publish(
        &self,
        client: &mut Client,
        topic: &'static str,
        qos: u8,
        stage: &mut Stage,
    ) -> Result<(), String> {
        let number = self.count(topic);
        let id = (number % PACKET_IDS + 1) as u16;
        if *stage != Stage::Received {
            let message = Message {
                duplicate: std::mem::replace(stage, Stage::Sent) == Stage::Sent,
                retain: topic == RETAINED,
                ..Message::new(topic, number.to_string(), qos).numbered(id)
            };
            client.send(message.encode(Version::V311)).await;
            answer(client.acknowledgement(if qos == 1 { PUBACK } else { PUBREC }, id)).await?;
            *stage = Stage::Received;
        }
        if qos == 2 {
            client.send(ack(PUBREL, id)).await;
            answer(client.acknowledgement(PUBCOMP, id)).await?;
        }
        *stage = Stage::Unsent;
        self.published.borrow_mut().insert(topic, number + 1);
        Ok(())
    }

    fn count(&self, topic: &str) -> u64 {
        self.published.borrow().get(topic).copied().unwrap_or(0)
    }

    pub async fn consume(&self, driver: &Driver<'_>) {
        driver.journal.expect(SUBSCRIBER);
        // The packet ids of QoS 2 messages whose PUBREL has not arrived.
        let (mut unreleased, mut has_session) = (BTreeSet::new(), false);
        loop {
            let connected = async {
                let mut client = self.resume(driver, SUBSCRIBER, &mut has_session).await?;
                if !self.is_subscribed.get() {
                    client.send(subscription("queued/#", 2)).await;
                }
                let began = Instant::now();
                while began.elapsed() < CONNECTION_MAX {
                    let packet = answer(client.next()).await?;
                    client
                        .send(self.receive(driver, packet, &mut unreleased))
                        .await;
                }
                Ok::<(), String>(())
            };
            if let Err(failure) = connected.await {
                driver.journal.failed(SUBSCRIBER, &failure);
                sleep(RETRY_PAUSE).await;
            }
        }
    }

    /// Returns the subscriber's answer to a packet.
    fn receive(
        &self,
        driver: &Driver<'_>,
        packet: Packet,
        unreleased: &mut BTreeSet<u16>,
    ) -> Vec<u8> {
        match packet {
            Packet::SubAck(..) => {
                self.is_subscribed.set(true);
                Vec::new()
            }
            Packet::Ack(PUBREL, id, _) => {
                unreleased.remove(&id);
                ack(PUBCOMP, id)
            }
            Packet::Publish(message) => {
                driver.journal.served(SUBSCRIBER, Instant::now());
                let (id, number) = (
                    message.packet_id,
                    message.text().parse().unwrap_or(u64::MAX),
                );
                let mut received = self.received.borrow_mut();
                let received = received.entry(message.topic).or_default();
                if message.qos < 2 {
                    received.insert(number);
                    return ack(PUBACK, id);
                }
                if unreleased.insert(id) && !received.insert(number) {
                    driver
                        .journal
                        .violation(format!("MQTT QoS 2 message {number} arrived twice"));
                }
                ack(PUBREC, id)
            }
            _ => Vec::new(),
        }
    }

    async fn resume(
        &self,
        driver: &Driver<'_>,
        name: &str,
        has_session: &mut bool,
    ) -> Result<Client, String> {
        let id: String = name.chars().filter(char::is_ascii_alphanumeric).collect();
        let (client, is_present) = self
            .connect(Connect::new(Version::V311, &id).resuming())
            .await?;
        if std::mem::replace(has_session, true) && !is_present {
            driver
                .journal
                .violation(format!("the session of the {name} is lost"));
        }
        Ok(client)
    }

    /// Returns the client, and whether its session was present.
    async fn connect(&self, connect: Connect) -> Result<(Client, bool), String> {
        let address = self
            .addresses
            .choose(&mut rand::rng())
            .expect("there are brokers");
        let socket = answer(async { TcpStream::connect(address).await.ok() }).await?;
        socket.set_nodelay(true).ok();
        let mut client = Client::over(socket, Version::V311);
        client.send(connect.encode()).await;
        match answer(client.next()).await? {
            Packet::ConnAck(answer) if answer.reason == 0 => Ok((client, answer.session_present)),
            other => Err(format!("CONNECT got {other:?}")),
        }
    }

    /// Fails unless the subscriber has received exactly what was acknowledged.
    pub fn is_drained(&self) -> Result<(), String> {
        for topic in [AT_LEAST_ONCE, EXACTLY_ONCE] {
            let received = self
                .received
                .borrow()
                .get(topic)
                .cloned()
                .unwrap_or_default();
            let published = (0..self.count(topic)).collect();
            if let Some(difference) = difference(published, received.into_iter().collect()) {
                return Err(format!("the subscriber of {topic} has {difference}"));
            }
        }
        Ok(())
    }

    pub async fn check_retained(&self) -> Option<String> {
        let retained = async {
            let (mut client, _) = self.connect(Connect::new(Version::V311, "late")).await?;
            client.send(subscription(RETAINED, 0)).await;
            answer(client.next_that(|it| matches!(it, Packet::Publish(_)))).await
        };
        let last = self.count(RETAINED).checked_sub(1)?;
        match retained.await {
            Ok(Packet::Publish(message)) if message.text() == last.to_string() => None,
            other => Some(format!("the retained message is not {last}: {other:?}")),
        }
    }
}

fn subscription(filter: &str, qos: u8) -> Vec<u8> {
    packet(0x82, &[vec![0, 1], string(filter), vec![qos]].concat())
}

async fn answer<T>(awaited: impl Future<Output = Option<T>>) -> Result<T, String> {
    let answer = timeout(TIMEOUT, awaited).await.map_err(|_| "no answer")?;
    Ok(answer.ok_or("the connection is closed")?)
}
