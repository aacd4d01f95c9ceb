//! The connections of a target or bystander, and what has arrived on them.

use std::collections::BTreeSet;
use std::mem::take;

use bytes::Bytes;
use e2e::mqtt::{self, Connect, Packet, Version::V5};
use e2e::raw::{Client, unique};
use e2e::until;
use serde_json::{Value, json};

use super::scenario::{Delivery, Role, Scenario};

/// The start of every payload that counts. Its number follows.
pub const ORDER: &str = "order ";
const LARGE_PULL: &str = r#"{"batch": 1000000}"#;
const SINGLE_PULL: &str = r#"{"batch": 1}"#;
const PINGREQ: [u8; 2] = [0xC0, 0];

/// The listeners of one broker.
#[derive(Clone, Copy, Debug)]
pub struct Ports {
    pub client: u16,
    pub leaf: u16,
    pub mqtt: u16,
}

pub enum Login {
    /// A configured user with its first password.
    User(String),
    Jwt(String),
}

impl Login {
    pub async fn connect(&self, ports: Ports) -> Client {
        let (user, options) = self.fields();
        Client::connect_with(ports.client, user, options).await
    }

    /// The user's name and the other fields of `CONNECT`.
    fn fields(&self) -> (&str, Value) {
        match self {
            Login::User(name) => (name.as_str(), json!({})),
            Login::Jwt(token) => ("", json!({"jwt": token})),
        }
    }
}

pub struct Receiver<'a> {
    scenario: &'a Scenario,
    role: Role,
    pub login: Login,
    /// Every NATS or leafnode connection so far.
    clients: Vec<Client>,
    /// The same on every connection, so that a pull that has outlived its grant finds a subscriber.
    inbox: String,
    /// The subject on which `+NXT` is sent, once a message has arrived.
    ack_subject: Option<Bytes>,
    /// The open MQTT connections.
    devices: Vec<mqtt::Client>,
    /// A set, because a message may be delivered again.
    payloads: BTreeSet<String>,
}

impl<'a> Receiver<'a> {
    pub fn new(scenario: &'a Scenario, role: Role, login: Login) -> Receiver<'a> {
        Receiver {
            scenario,
            role,
            login,
            clients: Vec::new(),
            inbox: unique("_INBOX"),
            ack_subject: None,
            devices: Vec::new(),
            payloads: BTreeSet::new(),
        }
    }

    /// Starts to receive on one more connection. An MQTT listener refuses devices while their store has no leader.
    pub async fn open(&mut self, ports: Ports) {
        let what = format!("the {} is admitted at {ports:?}", self.role.name());
        until(&what, async || {
            self.try_open(ports).await.then_some(()).ok_or("refused")
        })
        .await;
    }

    /// Returns whether the login was admitted. The subscription or request may still be refused.
    pub async fn try_open(&mut self, ports: Ports) -> bool {
        if self.scenario.delivery.is_mqtt() {
            return self.try_open_device(ports.mqtt).await;
        }
        if !self.try_subscribe(ports).await {
            return false;
        }
        match self.scenario.delivery {
            Delivery::Response => {
                let subject = self.role.request_subject();
                self.request(subject.as_bytes(), "").await;
            }
            _ => self.pull().await,
        }
        true
    }

    /// Replaces a closed connection as a NATS client or leafnode does: with its subscription, but without its requests.
    pub async fn reconnect_if_closed(&mut self, ports: Ports) {
        if self.clients.last().is_some_and(Client::is_closed) {
            self.try_subscribe(ports).await;
        }
    }

    /// Returns whether the login was admitted.
    async fn try_subscribe(&mut self, ports: Ports) -> bool {
        let (user, options) = self.login.fields();
        let client = match self.scenario.delivery.is_leaf() {
            true => Client::try_connect_leaf(ports.leaf, user, options).await,
            false => Client::try_connect(ports.client, user, options).await,
        };
        let Some(client) = client else {
            return false;
        };
        client.send_until_closed(self.subscription()).await;
        self.clients.push(client);
        true
    }

    pub fn last_client(&self) -> &Client {
        self.clients.last().expect("a connection")
    }

    fn subscription(&self) -> String {
        let events = self.role.event_subject();
        let inbox = &self.inbox;
        match self.scenario.delivery {
            Delivery::Subscription => format!("SUB {events} 1\r\n"),
            Delivery::QueueSubscription => format!("SUB {events} workers 1\r\n"),
            Delivery::Response | Delivery::Pull | Delivery::NextPull => {
                format!("SUB {inbox} 1\r\n")
            }
            Delivery::Push => format!("SUB {} 1\r\n", self.scenario.deliver_subject(self.role)),
            Delivery::LeafSubscription => format!("LS+ {events}\r\n"),
            Delivery::LeafPull => format!("LS+ {inbox}\r\n"),
            Delivery::Mirror | Delivery::Source | Delivery::MqttLive | Delivery::MqttStored => {
                String::new()
            }
        }
    }

    async fn try_open_device(&mut self, port: u16) -> bool {
        let connect = match self.scenario.delivery {
            Delivery::MqttStored => Connect::new(V5, self.role.name()).persistent(),
            _ => Connect::new(V5, &unique("device").replace('.', "-")),
        };
        let connect = match &self.login {
            Login::User(name) => connect.login(name, "p"),
            Login::Jwt(token) => connect.login("device", token),
        };
        let opened = connect.try_open(port).await;
        let Some((mut device, _)) = opened.filter(|(_, ack)| ack.reason == 0) else {
            return false;
        };
        let topic = self.role.event_subject().replace('.', "/");
        device
            .subscribe(&topic, u8::from(self.scenario.has_acks))
            .await;
        self.devices.push(device);
        true
    }

    /// Pulls on the last connection, if the receiver pulls at all.
    pub async fn pull(&self) {
        if !self.scenario.delivery.is_pull() {
            return;
        }
        let needs_ack_subject =
            self.scenario.delivery == Delivery::NextPull && self.ack_subject.is_none();
        let body = match needs_ack_subject {
            true => SINGLE_PULL,
            false => LARGE_PULL,
        };
        let mut subject = self.role.pull_subject();
        // A leafnode reaches the API of its own account only through the hub's domain.
        if self.scenario.delivery.is_leaf() && !self.scenario.is_imported() {
            subject = subject.replace("$JS.API.", "$JS.hub.API.");
        }
        self.request(subject.as_bytes(), body).await;
        self.pull_by_ack().await;
    }

    /// Waits for the message of the single pull, and requests all others with its ack.
    pub async fn switch_to_pull_by_ack(&mut self) {
        let first = self
            .last_client()
            .message("first order", |it| it.payload.starts_with(ORDER.as_bytes()))
            .await;
        self.ack_subject = Some(first.reply);
        self.pull_by_ack().await;
    }

    async fn pull_by_ack(&self) {
        if let Some(subject) = &self.ack_subject {
            self.request(subject, &format!("+NXT {LARGE_PULL}")).await;
        }
    }

    async fn request(&self, subject: &[u8], body: &str) {
        let client = self.last_client();
        let operation = client.publication(subject, self.inbox.as_bytes(), b"", body);
        client.send_until_closed(operation).await;
    }

    /// Disconnects the devices. A stored session stays.
    pub async fn go_offline(&mut self) {
        self.read().await;
        for device in take(&mut self.devices) {
            device.disconnect().await;
        }
    }

    /// The payloads of everything that the brokers have sent so far.
    pub async fn read(&mut self) -> &BTreeSet<String> {
        for client in &self.clients {
            client.send_until_closed("").await;
            for message in client.messages() {
                let payload = String::from_utf8_lossy(&message.payload);
                self.payloads.insert(payload.into_owned());
            }
        }
        for mut device in take(&mut self.devices) {
            device.send(PINGREQ).await;
            let response = device.next_that(|it| *it == Packet::PingResp).await;
            for packet in device.take_skipped() {
                if let Packet::Publish(message) = packet {
                    self.payloads.insert(message.text().to_owned());
                    device.acknowledge(&message).await;
                }
            }
            if response.is_some() {
                self.devices.push(device);
            }
        }
        &self.payloads
    }

    pub async fn is_connected(&mut self) -> bool {
        self.read().await;
        !self.devices.is_empty() || self.clients.iter().any(|it| !it.is_closed())
    }

    pub fn errors(&self) -> Vec<String> {
        self.clients.iter().flat_map(Client::errors).collect()
    }
}
