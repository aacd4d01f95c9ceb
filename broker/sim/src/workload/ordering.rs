//! A consumer with per-key order, fairness or priorities, and workers that fail at random. Both workloads run it, and
//! [`crate::key_order`] checks it.

mod clients;
mod settings;

use std::time::Duration;

use serde_json::{Value, json};
use tokio::task::JoinSet;
use tokio::time::Instant;

use self::settings::Settings;
use super::insist;
use crate::broker::World;
use crate::client::Client;
use crate::cluster::Cluster;
use crate::dice::Dice;
use crate::history::Recorder;
use crate::names::CONSUMER;

const WORKERS: usize = 3;
/// How long a healed cluster may take to complete every key.
const COMPLETION_MAX: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(250);

/// The ordered consumer of one stream, and its clients.
pub struct Ordering {
    pub stream: &'static str,
    pub retention: &'static str,
    world: World,
    history: Recorder,
    seed: u64,
    settings: Settings,
    /// Clients created so far; each draws its own numbers.
    clients: u64,
    publisher: JoinSet<()>,
    workers: JoinSet<()>,
}

/// The subjects that a stream needs for it.
pub fn subjects(stream: &str) -> String {
    format!("{stream}.*.*.*")
}

impl Ordering {
    /// Draws the settings, and a retention for the stream.
    pub fn new(world: &World, history: &Recorder, seed: u64, stream: &'static str) -> Self {
        let mut dice = Dice::of(seed, &format!("ordering-{stream}"));
        let retention = dice.pick(&["limits", "interest", "workqueue"]);
        Ordering {
            stream,
            retention: retention.unwrap_or_default(),
            world: world.clone(),
            history: history.clone(),
            seed,
            settings: Settings::draw(&mut dice, stream),
            clients: 0,
            publisher: JoinSet::new(),
            workers: JoinSet::new(),
        }
    }

    /// Creates a stream of its own, however long that takes.
    pub async fn create_stream(&mut self) {
        let stream = self.stream;
        let config = json!({
            "name": stream, "subjects": [subjects(stream)], "num_replicas": 3, "retention": self.retention,
        });
        insist(
            &mut self.client(),
            &format!("STREAM.CREATE.{stream}"),
            &config,
        )
        .await;
    }

    /// Creates the consumer, however long that takes.
    pub async fn create_consumer(&mut self) {
        let (mut client, stream) = (self.client(), self.stream);
        let (settings, world) = (&self.settings, &self.world);
        let config = &settings.config;
        world.trace.say(format!(
            "{stream} has {} retention and the consumer {config}",
            self.retention
        ));
        world
            .bus
            .key_order()
            .watch(stream, settings.key, settings.last_delivery);
        let request = json!({ "stream_name": stream, "config": config });
        let subject = format!("CONSUMER.CREATE.{stream}.{CONSUMER}");
        insist(&mut client, &subject, &request).await;
    }

    /// Starts the publisher and the workers, unless they run.
    pub fn start(&mut self) {
        if self.workers.is_empty() {
            let (client, model) = (self.client(), self.world.bus.key_order().clone());
            let publisher = clients::publisher(client, self.history.clone(), model, self.stream);
            self.publisher.spawn(publisher);
            self.start_workers();
        }
    }

    fn start_workers(&mut self) {
        let stream = self.stream;
        let pushed_to = self.settings.config["deliver_subject"].as_str();
        if let Some(subject) = pushed_to.map(str::to_owned) {
            let listener = clients::listener(self.client(), self.history.clone(), stream, subject);
            self.workers.spawn(listener);
        } else {
            for _ in 0..WORKERS {
                let puller = clients::puller(self.client(), self.history.clone(), stream);
                self.workers.spawn(puller);
            }
        }
        let (trace, model) = (self.world.trace.clone(), self.world.bus.key_order().clone());
        let count = move || trace.count("blocked keys released");
        let operator = clients::operator(self.client(), model, stream, count);
        self.workers.spawn(operator);
    }

    pub async fn stop_publishing(&mut self) {
        self.publisher.shutdown().await;
    }

    /// Stops all clients, and leaves the keys as far as they are.
    pub async fn stop(&mut self) {
        self.stop_publishing().await;
        self.workers.shutdown().await;
    }

    /// Lets the workers of a healed cluster complete every key. Returns the violation if they do not.
    pub async fn complete(&mut self, cluster: &mut Cluster) -> Option<String> {
        self.stop_publishing().await;
        if self.workers.is_empty() {
            self.start_workers();
        }
        let (mut client, stream) = (self.client(), self.stream);
        let model = self.world.bus.key_order().clone();
        let deadline = Instant::now() + COMPLETION_MAX;
        let violation = loop {
            cluster.restart_broken().await;
            let info = clients::info(&mut client, &model, stream).await;
            let unsettled = model.unsettled(stream);
            if unsettled.is_empty() && info.as_ref().is_some_and(is_idle) {
                break None;
            }
            if Instant::now() >= deadline {
                let info = info.unwrap_or_default();
                break Some(format!(
                    "key order: {COMPLETION_MAX:?} after the last fault, {stream} has the unsettled messages {unsettled:?} and the consumer {info}"
                ));
            }
            tokio::time::sleep(POLL).await;
        };
        self.stop().await;
        for _ in 0..model.messages(stream) {
            self.world.trace.count("ordered messages");
        }
        violation
    }

    pub fn violations(&self) -> Vec<String> {
        self.world.bus.key_order().violations(self.stream)
    }

    fn client(&mut self) -> Client {
        self.clients += 1;
        let name = format!("ordering-{}-{}", self.stream, self.clients);
        Client::new(self.world.bus.clone(), &name, self.seed)
    }
}

fn is_idle(info: &Value) -> bool {
    let scheduling = &info["scheduling"];
    let counts = [
        &info["num_pending"],
        &info["num_ack_pending"],
        &scheduling["active_keys"],
        &scheduling["blocked_keys"],
        &scheduling["lanes"],
        &scheduling["delayed"],
    ];
    counts.iter().all(|count| **count == 0)
}
