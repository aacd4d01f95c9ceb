//! Drives one scenario: the owner's stream, and the deliveries to its two receivers.

use std::collections::BTreeSet;
use std::time::Duration;

use e2e::raw::{Client, fence};
use e2e::{Broker, until};
use serde_json::{Value, json};

use super::accounts::{API_PREFIX, Accounts};
use super::scenario::{Delivery, Grant, Role, Scenario};

/// The timeout for creating a stream. A cluster that has just started may drop the request.
const CREATE_TIMEOUT: Duration = Duration::from_secs(5);
const HOUR_NS: u64 = 3_600_000_000_000;
const ORDER: &str = "order ";

pub struct Run<'a> {
    scenario: &'a Scenario,
    accounts: &'a Accounts<'a>,
    /// The owner's connection to each broker.
    owners: Vec<Client>,
    /// The client port of the receivers' broker.
    port: u16,
    /// Every connection that a receiver has opened.
    clients: Vec<(Role, Client)>,
    published: usize,
}

impl<'a> Run<'a> {
    /// Returns when both receivers have got the first messages.
    pub async fn start(
        scenario: &'a Scenario,
        accounts: &'a Accounts<'a>,
        brokers: &[Broker],
    ) -> Run<'a> {
        let mut owners = Vec::new();
        for broker in brokers {
            let owner = accounts
                .connect(broker.setup.client_port, &scenario.owner())
                .await;
            owner.send("SUB fence.> fence\r\n").await;
            owners.push(owner);
        }
        let stream = json!({"name": "ORDERS", "subjects": ["orders.>"]});
        let info = create_stream(&owners[0], stream).await;
        let is_leader = |broker: &Broker| info["cluster"]["leader"] == broker.setup.name;
        let leader = brokers.iter().position(is_leader).expect("a leader");
        let receiving = &brokers[(leader + scenario.distance) % brokers.len()];
        let mut run = Run {
            scenario,
            accounts,
            owners,
            port: receiving.setup.client_port,
            clients: Vec::new(),
            published: 0,
        };
        for role in Role::ALL {
            let client = accounts.connect(run.port, &scenario.receiver(role)).await;
            run.create_delivery(role, &client).await;
            fence(&run.owners).await;
            run.receive_on(role, client).await;
        }
        run.publish().await;
        for role in Role::ALL {
            run.wait_for_all(role, brokers).await;
        }
        run
    }

    /// Only the bystander gets the next messages.
    pub async fn check_withdrawn(&mut self, brokers: &[Broker]) {
        let before = self.published;
        self.publish().await;
        self.wait_for_all(Role::Bystander, brokers).await;
        fence(&self.owners).await;
        let received = self.received(Role::Target, brokers).await;
        assert_eq!(received, before, "{:?}", self.scenario);
    }

    /// The target gets what it has missed, and both receivers get the next messages.
    pub async fn check_restored(&mut self, brokers: &[Broker]) {
        let user = self.scenario.receiver(Role::Target);
        let client = self.accounts.connect(self.port, &user).await;
        self.receive_on(Role::Target, client).await;
        self.publish().await;
        for role in Role::ALL {
            self.wait_for_all(role, brokers).await;
        }
    }

    async fn create_delivery(&self, role: Role, receiver: &Client) {
        let scenario = self.scenario;
        let external = json!({"api": API_PREFIX, "deliver": scenario.inbox(role)});
        let origin = json!({"name": "ORDERS", "external": external});
        let mut config = match scenario.has_acks {
            true => json!({"ack_policy": "explicit", "max_deliver": 1, "ack_wait": HOUR_NS}),
            false => json!({"ack_policy": "none"}),
        };
        config["durable_name"] = json!(role.name());
        match scenario.delivery {
            Delivery::Mirror => {
                create_stream(receiver, json!({"name": "COPY", "mirror": origin})).await;
                return;
            }
            Delivery::Source => {
                create_stream(receiver, json!({"name": "COPY", "sources": [origin]})).await;
                return;
            }
            Delivery::Push => config["deliver_subject"] = json!(scenario.inbox(role)),
            Delivery::Pull => {}
        }
        let creator = match (scenario.grant, role) {
            (Grant::Permission, Role::Target) => receiver,
            _ => &self.owners[0],
        };
        let call = format!("CONSUMER.CREATE.ORDERS.{}", role.name());
        creator
            .api(&call, json!({"stream_name": "ORDERS", "config": config}))
            .await;
    }

    /// Starts to receive on a new connection. A mirror or source needs none.
    async fn receive_on(&mut self, role: Role, client: Client) {
        if self.scenario.delivery.is_copy() {
            return;
        }
        let inbox = self.scenario.inbox(role);
        client.send(format!("SUB {inbox} orders\r\n")).await;
        if self.scenario.delivery == Delivery::Pull {
            let subject = Scenario::pull_subject(role);
            client
                .publish(subject, &inbox, "", r#"{"batch": 1000000}"#)
                .await;
        }
        self.clients.push((role, client));
    }

    async fn publish(&mut self) {
        for _ in 0..self.scenario.batch {
            self.published += 1;
            let payload = format!("{ORDER}{}", self.published);
            let ack = self.owners[0].request("orders.new", "", &payload).await;
            assert_eq!(ack.json()["seq"], self.published, "{:?}", self.scenario);
        }
    }

    async fn wait_for_all(&self, role: Role, brokers: &[Broker]) {
        let what = format!(
            "{role:?} has {} messages in {:?}",
            self.published, self.scenario
        );
        until(&what, async || {
            let received = self.received(role, brokers).await;
            (received == self.published).then_some(()).ok_or(received)
        })
        .await;
    }

    /// The number of distinct messages that a receiver has. A copy is read through monitoring, because an expired
    /// account cannot log in.
    async fn received(&self, role: Role, brokers: &[Broker]) -> usize {
        if !self.scenario.delivery.is_copy() {
            let own = self.clients.iter().filter(|(it, _)| *it == role);
            let messages = own.flat_map(|(_, client)| client.messages());
            let orders = messages.filter(|it| it.payload.starts_with(ORDER.as_bytes()));
            let distinct: BTreeSet<Vec<u8>> = orders.map(|it| it.payload.to_vec()).collect();
            return distinct.len();
        }
        let account = self.accounts.id(&self.scenario.receiver(role));
        let path = format!("/jsz?acc={account}&streams=true");
        let mut stored = 0;
        for broker in brokers {
            let page = broker.setup.json(&path).await;
            let state = &page["account_details"][0]["stream_detail"][0]["state"];
            stored = state["messages"].as_u64().unwrap_or(0).max(stored);
        }
        usize::try_from(stored).unwrap()
    }
}

/// Creates a stream in memory, and returns its info.
async fn create_stream(client: &Client, mut config: Value) -> Value {
    config["storage"] = json!("memory");
    config["num_replicas"] = json!(1);
    let call = format!("STREAM.CREATE.{}", config["name"].as_str().unwrap());
    until("the stream is created", async || {
        let request = client.try_api(&call, config.clone());
        let info = tokio::time::timeout(CREATE_TIMEOUT, request)
            .await
            .unwrap_or_default();
        match info["cluster"]["leader"].is_string() {
            true => Ok(info),
            false => Err(info),
        }
    })
    .await
}
