//! The normative statements of MQTT 3.1.1 and 5.0 that bind a server, and what Weir adds to them, on a standalone broker.
//!
//! Each case cites its statements by version, since the two specifications number them differently. The cases of a module share one
//! broker and run at once, each under its own topics and client identifiers.
//!
//! The test client checks the form of every packet that it reads. 3.1.1: [MQTT-1.5.3-1] [MQTT-1.5.3-2] [MQTT-2.2.2-1]
//! [MQTT-2.3.1-5] [MQTT-3.2.0-1] [MQTT-3.2.2-4] [MQTT-3.3.1-2] [MQTT-3.3.1-4] [MQTT-3.3.2-1] [MQTT-3.3.2-2]. 5.0: [MQTT-1.5.4-1]
//! [MQTT-1.5.4-2] [MQTT-1.5.5-1] [MQTT-2.1.3-1] [MQTT-2.2.1-2] [MQTT-2.2.2-1] [MQTT-3.2.0-1] [MQTT-3.2.2-1] [MQTT-3.2.2-6]
//! [MQTT-3.3.1-2] [MQTT-3.3.1-4] [MQTT-3.3.2-1] [MQTT-3.3.2-2] [MQTT-3.14.0-1] [MQTT-3.14.2-2].

/// Runs each case in each of its versions and with each store, on a broker with this further configuration and these options of the `mqtt` block.
macro_rules! cases {
    ($test:ident, $config:expr, $options:expr, $($case:ident: $versions:expr),+ $(,)?) => {
        #[tokio::test]
        async fn $test() {
            let mut runs = Vec::new();
            for store in [Store::Log, Store::Legacy] {
                let mut run = Run::start(store, $config, $options).await;
                $(for version in $versions {
                    run.add(stringify!($case), version, $case);
                })+
                runs.push(run);
            }
            for run in runs {
                run.finish().await;
            }
        }
    };
}

mod bad_input;
mod delivery;
mod limits;
mod nats;
mod sessions;
mod subscriptions;

use std::collections::HashMap;

use e2e::mqtt::Version::{V5, V311};
use e2e::mqtt::{Client, Connect, Message, Packet, Properties, Value, Version, id};
use e2e::{Broker, Setup};
use tempfile::TempDir;
use tokio::task::JoinSet;

const BOTH: [Version; 2] = [V311, V5];
const NOTHING: [&str; 0] = [];

#[derive(Clone, Copy, Debug, PartialEq)]
enum Store {
    Log,
    /// It serves below feature level 6.
    Legacy,
}

struct Run {
    store: Store,
    broker: Broker,
    port: u16,
    cases: JoinSet<()>,
    names: HashMap<tokio::task::Id, String>,
    _files: TempDir,
}

impl Run {
    async fn start(store: Store, config: &str, options: &str) -> Run {
        let files = tempfile::tempdir().unwrap();
        let port = e2e::free_port();
        let mut setup = Setup::alone("mqtt", files.path());
        if store == Store::Legacy {
            setup.set_jetstream_options("max_feature_level: 5");
        }
        setup.extra += &format!(
            "{config}\nmqtt {{\nlisten: \"127.0.0.1:{port}\"\njs_api_timeout: \"60s\"\n{options}\n}}\n"
        );
        Run {
            store,
            broker: Broker::start(setup).await,
            port,
            cases: JoinSet::new(),
            names: HashMap::new(),
            _files: files,
        }
    }

    fn add<F: Future<Output = ()> + Send + 'static>(
        &mut self,
        name: &str,
        version: Version,
        case: impl FnOnce(Rig) -> F + Send + 'static,
    ) {
        let rig = self.rig(version);
        let task = self.cases.spawn(async move { case(rig.await).await });
        let name = format!("{name} in {version:?} with {:?}", self.store);
        self.names.insert(task.id(), name);
    }

    fn rig(&self, version: Version) -> impl Future<Output = Rig> + use<> {
        let (port, nats_port) = (self.port, self.broker.setup.client_port);
        let store = self.store;
        let prefix = format!("case{}", self.names.len());
        async move {
            let publisher = Client::connect(port, version, &format!("{prefix}publisher")).await;
            Rig {
                store,
                port,
                nats_port,
                version,
                prefix,
                publisher,
            }
        }
    }

    async fn finish(mut self) {
        let mut failed = Vec::new();
        while let Some(result) = self.cases.join_next().await {
            failed.extend(
                result
                    .err()
                    .map(|error| format!("{}: {error}", self.names[&error.id()])),
            );
        }
        assert!(failed.is_empty(), "{}", failed.join("\n"));
    }
}

/// One case's share of the broker. Topics and client identifiers are relative to its prefix.
struct Rig {
    store: Store,
    port: u16,
    nats_port: u16,
    version: Version,
    prefix: String,
    publisher: Client,
}

impl Rig {
    fn topic(&self, name: &str) -> String {
        format!("{}/{name}", self.prefix)
    }

    fn message(&self, topic: &str, payload: &str, qos: u8) -> Message {
        Message::new(&self.topic(topic), payload, qos)
    }

    fn connect(&self, name: &str) -> Connect {
        Connect::new(self.version, &format!("{}{name}", self.prefix))
    }

    /// A reason code that 3.1.1 does not have.
    fn in_v5(&self, reason: u8) -> Option<u8> {
        (self.version == V5).then_some(reason)
    }

    async fn open(&mut self, connect: Connect) -> Client {
        connect.open(self.port).await.0
    }

    async fn subscriber(&mut self, name: &str, filter: &str, options: u8) -> Client {
        self.subscriber_with(self.connect(name), filter, options)
            .await
    }

    async fn subscriber_with(&mut self, connect: Connect, filter: &str, options: u8) -> Client {
        let mut client = self.open(connect).await;
        assert_eq!(
            client.subscribe(&self.topic(filter), options).await,
            options & 3
        );
        client
    }

    /// Reconnects to a persistent session.
    async fn resume(&mut self, name: &str) -> Client {
        let (client, answer) = self.connect(name).persistent().open(self.port).await;
        assert!(answer.session_present);
        client
    }

    /// The code of the CONNACK, after which the connection is closed.
    async fn refusal(&mut self, connect: Connect) -> Option<u8> {
        let (mut client, answer) = connect.try_open(self.port).await?;
        assert_ne!(answer.reason, 0, "{connect:?}");
        assert_eq!(client.rest().await, []);
        Some(answer.reason)
    }

    async fn send(&mut self, message: Message) {
        assert!(self.publisher.publish(message).await < 0x80);
    }

    async fn publish(&mut self, topic: &str, payload: &str, qos: u8) {
        self.send(self.message(topic, payload, qos)).await;
    }

    async fn retain(&mut self, topic: &str, payload: &str, qos: u8) {
        self.send(self.message(topic, payload, qos).retained())
            .await;
    }

    /// Takes and acknowledges what the client is sent before a marker that is published now.
    async fn pending(&mut self, client: &mut Client) -> Vec<Message> {
        let marker = format!("$marker/{}", self.prefix);
        client.subscribe(&marker, 1).await;
        self.send(Message::new(&marker, "", 1)).await;
        let mut messages = Vec::new();
        loop {
            match client.receive().await {
                message if message.topic == marker => break,
                message => messages.push(message),
            }
        }
        client.unsubscribe(&[&marker]).await;
        messages
    }

    /// The payloads of [`Rig::pending`].
    async fn texts(&mut self, client: &mut Client) -> Vec<String> {
        self.pending(client)
            .await
            .iter()
            .map(|it| it.text().to_owned())
            .collect()
    }

    /// The payloads of the retained messages that match, sorted.
    async fn retained(&mut self, filter: &str) -> Vec<String> {
        let mut client = self.subscriber("late", filter, 1).await;
        let mut texts = self.texts(&mut client).await;
        client.disconnect().await;
        texts.sort();
        texts
    }
}
