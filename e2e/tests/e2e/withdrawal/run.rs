//! Drives one scenario: the owner's messages, and their deliveries to the two receivers.

use std::any::Any;
use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::panic::AssertUnwindSafe;
use std::time::Duration;

use e2e::raw::{Client, fence, unique};
use e2e::{DEADLINE, until, within};
use futures::FutureExt as _;
use serde_json::{Value, json};

use super::brokers::Brokers;
use super::receiver::{ORDER, Receiver};
use super::scenario::{Delivery, Role, Scenario, User, Withdrawal};
use super::shares::{API_PREFIX, HOUR_NS};

/// The timeout of a request to JetStream. A cluster that has just started or lost a broker may drop it.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// The time between two markers, and between two looks at what has arrived.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Makes a NATS message one with QoS 1 for MQTT sessions.
const QOS_1: &str = "NATS/1.0\r\nNmqtt-Pub:1\r\n\r\n";

#[derive(Clone, Copy, Debug)]
pub enum Step {
    /// Creates the streams and consumers, and connects the bystander.
    Prepare,
    /// Connects the target. Both receivers get the first messages.
    Begin,
    /// Waits until messages flow again after a broker has stopped or returned.
    FollowBrokers,
    /// Only the bystander gets the next messages.
    CheckRunning,
    /// The same after the target has tried to connect, subscribe and request again at every broker.
    CheckReconnects,
    /// The target gets what has waited for it, and both receivers get the next messages.
    CheckRestored,
}

pub struct Run<'a> {
    scenario: &'a Scenario,
    /// The owner's connection to each running broker.
    owners: Vec<Client>,
    creator: Option<Client>,
    /// In the order of [`Role::ALL`].
    receivers: [Receiver<'a>; 2],
    receiving_broker: usize,
    published: usize,
    /// The number of messages that were published before the withdrawal.
    granted: usize,
    failure: Option<String>,
}

impl<'a> Run<'a> {
    pub fn new(scenario: &'a Scenario, brokers: &Brokers<'_>) -> Run<'a> {
        let receiver = |role: Role| {
            let login = brokers.login(scenario, User::Receiver(role));
            Receiver::new(scenario, role, login)
        };
        Run {
            scenario,
            owners: Vec::new(),
            creator: None,
            receivers: Role::ALL.map(receiver),
            receiving_broker: 0,
            published: 0,
            granted: 0,
            failure: None,
        }
    }

    pub fn failure(&self) -> Option<&str> {
        self.failure.as_deref()
    }

    /// Records a panic as this scenario's failure, so that the others go on. A failed scenario takes no more steps.
    pub async fn take(&mut self, step: Step, brokers: &Brokers<'_>) {
        if self.failure.is_some() {
            return;
        }
        let work = match step {
            Step::Prepare => self.prepare(brokers).boxed_local(),
            Step::Begin => self.begin(brokers).boxed_local(),
            Step::FollowBrokers => self.follow_brokers(brokers).boxed_local(),
            Step::CheckRunning => self.check_running(brokers).boxed_local(),
            Step::CheckReconnects => self.check_reconnects(brokers).boxed_local(),
            Step::CheckRestored => self.check_restored(brokers).boxed_local(),
        };
        let outcome = AssertUnwindSafe(work).catch_unwind().await;
        if let Err(panic) = outcome {
            let failure = format!(
                "{:?} at {step:?}: {}",
                self.scenario,
                panic_message(&*panic)
            );
            // A failure of the whole cluster would end the test before its report.
            eprintln!("{failure}");
            self.failure = Some(failure);
        }
    }

    async fn prepare(&mut self, brokers: &Brokers<'_>) {
        let scenario = self.scenario;
        self.connect_owners(brokers).await;
        let mut leader = 0;
        if scenario.delivery.reads_stream() {
            let config = json!({"name": "ORDERS", "subjects": ["orders.>"]});
            create_stream(&self.owners[0], scenario, config).await;
            leader = self.wait_for_leader(brokers).await;
            for role in Role::ALL {
                self.create_delivery(role, brokers).await;
            }
        }
        self.receiving_broker = scenario.receiving_broker(leader);
        self.owners[0].send("SUB quotes.* requests\r\n").await;
        fence(&self.owners).await;
        self.connect(Role::Bystander, brokers).await;
    }

    async fn begin(&mut self, brokers: &Brokers<'_>) {
        let scenario = self.scenario;
        if scenario.withdrawal == Withdrawal::UserExpired {
            let login = brokers.expiring_login(scenario, User::Receiver(Role::Target));
            self.receiver(Role::Target).login = login;
        }
        self.connect(Role::Target, brokers).await;
        if scenario.target_creates_consumer() {
            let client = self.receiver(Role::Target).last_client();
            create_consumer(client, scenario, Role::Target).await;
            fence(&self.owners).await;
        }
        self.publish(brokers).await;
        for role in Role::ALL {
            if scenario.delivery == Delivery::NextPull {
                self.receiver(role).switch_to_pull_by_ack().await;
            }
            self.wait_for_orders(role, 1, brokers).await;
        }
        if scenario.delivery == Delivery::MqttStored {
            self.receiver(Role::Target).go_offline().await;
        }
        self.granted = self.published;
    }

    async fn follow_brokers(&mut self, brokers: &Brokers<'_>) {
        brokers.wait_for_withdrawal(self.scenario).await;
        self.connect_owners(brokers).await;
        if self.scenario.delivery.reads_stream() {
            self.wait_for_leader(brokers).await;
        }
        self.wait_for_markers(Role::Bystander).await;
        // A pull may have ended with its leader. The target's must be waiting, or stopping it would prove nothing.
        self.receiver(Role::Target).pull().await;
    }

    async fn check_running(&mut self, brokers: &Brokers<'_>) {
        if let Some(creator) = &self.creator {
            until("the creator is disconnected", async || {
                creator.is_closed().then_some(()).ok_or("it is connected")
            })
            .await;
        }
        let ports = brokers.ports()[self.receiving_broker];
        self.receiver(Role::Target).reconnect_if_closed(ports).await;
        fence(&self.owners).await;
        self.publish(brokers).await;
        self.wait_for_orders(Role::Bystander, 1, brokers).await;
        if self.scenario.withdrawal == Withdrawal::CreatorRotated {
            self.wait_for_orders(Role::Target, 1, brokers).await;
            return;
        }
        self.assert_withheld(self.granted + 1..=self.published, brokers)
            .await;
        if self.scenario.ends_login() {
            let is_connected = self.receiver(Role::Target).is_connected().await;
            assert!(!is_connected, "the target is still connected");
        }
    }

    async fn check_reconnects(&mut self, brokers: &Brokers<'_>) {
        let ends_login = self.scenario.ends_login();
        let target = self.receiver(Role::Target);
        for (number, ports) in brokers.ports().iter().enumerate() {
            if ends_login {
                let is_admitted = target.try_open(*ports).await;
                assert!(!is_admitted, "broker {number} admits the target");
            } else {
                target.open(*ports).await;
                // The next connection takes a stored session over.
                target.read().await;
            }
        }
        self.check_running(brokers).await;
    }

    async fn check_restored(&mut self, brokers: &Brokers<'_>) {
        let scenario = self.scenario;
        let withheld = self.granted + 1..=self.published;
        let login = brokers.login(scenario, User::Receiver(Role::Target));
        self.receiver(Role::Target).login = login;
        self.connect(Role::Target, brokers).await;
        self.publish(brokers).await;
        self.wait_for_orders(Role::Bystander, 1, brokers).await;
        if scenario.keeps_messages() {
            self.wait_for_orders(Role::Target, 1, brokers).await;
            return;
        }
        self.wait_for_orders(Role::Target, withheld.end() + 1, brokers)
            .await;
        // Later messages have arrived, so none of these can still be on its way.
        self.assert_withheld(withheld, brokers).await;
    }

    fn receiver(&mut self, role: Role) -> &mut Receiver<'a> {
        &mut self.receivers[role as usize]
    }

    /// Keeps the connections to the brokers that never stop.
    async fn connect_owners(&mut self, brokers: &Brokers<'_>) {
        let login = brokers.login(self.scenario, User::Owner);
        self.owners.truncate(self.scenario.fault.steady_brokers());
        let connected = self.owners.len();
        for ports in &brokers.ports()[connected..] {
            let owner = login.connect(*ports).await;
            owner.send("SUB fence.> fence\r\n").await;
            self.owners.push(owner);
        }
        fence(&self.owners).await;
    }

    /// Returns the number of the running broker that leads the stream.
    async fn wait_for_leader(&self, brokers: &Brokers<'_>) -> usize {
        until("the stream has a leader", async || {
            let info = request(&self.owners[0], "$JS.API.STREAM.INFO.ORDERS", "", "").await;
            let leader = &info["cluster"]["leader"];
            let mut running = brokers.running().iter();
            running.position(|it| *leader == it.setup.name).ok_or(info)
        })
        .await
    }

    async fn create_delivery(&mut self, role: Role, brokers: &Brokers<'_>) {
        let scenario = self.scenario;
        let is_target = role == Role::Target;
        if is_target && scenario.target_creates_consumer() {
            return;
        }
        let user = if is_target && scenario.withdrawal == Withdrawal::CreatorRotated {
            User::Creator
        } else if scenario.delivery.is_copy() {
            User::Receiver(role)
        } else {
            User::Owner
        };
        let login = brokers.login(scenario, user);
        let client = login.connect(brokers.ports()[0]).await;
        let external = json!({"api": API_PREFIX, "deliver": scenario.deliver_subject(role)});
        let origin = json!({"name": "ORDERS", "external": external});
        match scenario.delivery {
            Delivery::Mirror => {
                let config = json!({"name": "COPY", "mirror": origin});
                create_stream(&client, scenario, config).await;
            }
            Delivery::Source => {
                let config = json!({"name": "COPY", "sources": [origin]});
                create_stream(&client, scenario, config).await;
            }
            _ => create_consumer(&client, scenario, role).await,
        }
        if user == User::Creator {
            self.creator = Some(client);
        }
    }

    async fn connect(&mut self, role: Role, brokers: &Brokers<'_>) {
        let ports = brokers.ports()[self.receiving_broker];
        self.receiver(role).open(ports).await;
        self.wait_for_markers(role).await;
    }

    /// Waits until every broker routes to a receiver. No stream keeps a message that is published earlier.
    async fn wait_for_markers(&mut self, role: Role) {
        if self.scenario.delivery.reads_stream() {
            return;
        }
        for broker in 0..self.owners.len() {
            let marker = unique("marker");
            let what = format!("the {} gets a marker from broker {broker}", role.name());
            within(DEADLINE, POLL_INTERVAL, &what, async || {
                self.send(broker, role, &marker).await;
                let receiver = self.receiver(role);
                let has_marker = receiver.read().await.contains(&marker);
                has_marker.then_some(()).ok_or(receiver.errors())
            })
            .await;
        }
    }

    /// Publishes the next messages, through each broker in turn.
    async fn publish(&mut self, brokers: &Brokers<'_>) {
        let scenario = self.scenario;
        if scenario.delivery == Delivery::MqttStored {
            self.receiver(Role::Bystander).go_offline().await;
        }
        for _ in 0..scenario.batch {
            self.published += 1;
            let broker = self.published % self.owners.len();
            let payload = format!("{ORDER}{}", self.published);
            if scenario.delivery.reads_stream() {
                self.store(broker, &payload).await;
            } else {
                self.send(broker, Role::Target, &payload).await;
                self.send(broker, Role::Bystander, &payload).await;
            }
        }
        if scenario.delivery == Delivery::MqttStored {
            let ports = brokers.ports()[self.receiving_broker];
            self.receiver(Role::Bystander).open(ports).await;
        } else if scenario.fault.stops_broker() {
            // A pull may end with its leader, and a client library then pulls again.
            for receiver in &self.receivers {
                receiver.pull().await;
            }
        }
    }

    async fn store(&self, broker: usize, payload: &str) {
        let headers = format!("NATS/1.0\r\nNats-Msg-Id: {}\r\n\r\n", self.published);
        let seq = until("the message is stored", async || {
            let ack = request(&self.owners[broker], "orders.new", &headers, payload).await;
            let seq = ack["seq"].as_u64().filter(|_| ack["error"].is_null());
            seq.ok_or(ack)
        })
        .await;
        assert_eq!(seq, self.published as u64);
    }

    /// Sends a message that no stream stores: an event, or a response to each of the receiver's requests.
    async fn send(&self, broker: usize, role: Role, payload: &str) {
        let owner = &self.owners[broker];
        if self.scenario.delivery == Delivery::Response {
            let subject = role.request_subject();
            for message in self.owners[0].messages() {
                if message.subject == subject {
                    owner.publish(&message.reply, "", "", payload).await;
                }
            }
            return;
        }
        let headers = match self.scenario.delivery.is_mqtt() && self.scenario.has_acks {
            true => QOS_1,
            false => "",
        };
        owner
            .publish(role.event_subject(), "", headers, payload)
            .await;
    }

    /// Waits until a receiver has all messages from the number `first` on.
    async fn wait_for_orders(&mut self, role: Role, first: usize, brokers: &Brokers<'_>) {
        let last = self.published;
        let what = format!("the {} has the messages {first} to {last}", role.name());
        within(DEADLINE, POLL_INTERVAL, &what, async || {
            let orders = self.orders(role, brokers).await;
            let missing: Vec<usize> = (first..=last).filter(|it| !orders.contains(it)).collect();
            match missing.is_empty() {
                true => Ok(()),
                false => Err(format!(
                    "missing {missing:?}, errors {:?}",
                    self.receiver(role).errors()
                )),
            }
        })
        .await;
    }

    /// The bystander must have got these messages already. They were on their way to the target at the same time.
    async fn assert_withheld(&mut self, withheld: RangeInclusive<usize>, brokers: &Brokers<'_>) {
        fence(&self.owners).await;
        let mut leaked = self.orders(Role::Target, brokers).await;
        leaked.retain(|it| withheld.contains(it));
        assert!(
            leaked.is_empty(),
            "the target got {leaked:?} of the withheld messages {withheld:?}"
        );
    }

    /// The numbers of the messages that a receiver has. A copy is read through monitoring, because an expired account
    /// cannot log in.
    async fn orders(&mut self, role: Role, brokers: &Brokers<'_>) -> BTreeSet<usize> {
        if !self.scenario.delivery.is_copy() {
            let payloads = self.receiver(role).read().await;
            let numbers = payloads.iter().filter_map(|it| it.strip_prefix(ORDER));
            return numbers.map(|it| it.parse().unwrap()).collect();
        }
        let account = brokers.account_id(&self.scenario.account(User::Receiver(role)));
        let path = format!("/jsz?acc={account}&streams=true");
        let mut stored = 0;
        for broker in brokers.running() {
            let page = broker.setup.json(&path).await;
            let state = &page["account_details"][0]["stream_detail"][0]["state"];
            stored = state["messages"].as_u64().unwrap_or(0).max(stored);
        }
        (1..=usize::try_from(stored).unwrap()).collect()
    }
}

async fn create_stream(client: &Client, scenario: &Scenario, mut config: Value) {
    config["storage"] = match scenario.fault.stops_broker() {
        true => json!("file"),
        false => json!("memory"),
    };
    config["num_replicas"] = json!(scenario.fault.replicas());
    let subject = format!("$JS.API.STREAM.CREATE.{}", config["name"].as_str().unwrap());
    create(client, &subject, &config).await;
}

async fn create_consumer(client: &Client, scenario: &Scenario, role: Role) {
    let mut config = match scenario.has_acks {
        true => json!({"ack_policy": "explicit", "max_deliver": 1, "ack_wait": HOUR_NS}),
        false => json!({"ack_policy": "none"}),
    };
    config["durable_name"] = json!(role.name());
    if scenario.delivery == Delivery::Push {
        config["deliver_subject"] = json!(scenario.deliver_subject(role));
    }
    let subject = format!("$JS.API.CONSUMER.CREATE.ORDERS.{}", role.name());
    let body = json!({"stream_name": "ORDERS", "config": config});
    create(client, &subject, &body).await;
}

async fn create(client: &Client, subject: &str, body: &Value) {
    until(subject, async || {
        let info = request(client, subject, "", &body.to_string()).await;
        info["config"].is_object().then_some(()).ok_or(info)
    })
    .await;
}

/// The response, or null if there is none in time.
async fn request(client: &Client, subject: &str, headers: &str, payload: &str) -> Value {
    let response = tokio::time::timeout(REQUEST_TIMEOUT, client.request(subject, headers, payload));
    response.await.map(|it| it.json()).unwrap_or_default()
}

fn panic_message(panic: &(dyn Any + Send)) -> &str {
    match panic.downcast_ref::<String>() {
        Some(text) => text.as_str(),
        None => panic.downcast_ref::<&str>().copied().unwrap_or("a panic"),
    }
}
