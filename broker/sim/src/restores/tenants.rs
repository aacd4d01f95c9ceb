//! Two accounts that keep creating, scaling and filling streams, and remember what was acknowledged.

use std::sync::Arc;
use std::time::Duration;

use consensus::NodeId;
use engine::bus::Outgoing;
use engine::meta::StreamKey;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::broker::{ACCOUNT, World};
use crate::client::Client;
use crate::plan::Plan;

pub(super) const OTHER_ACCOUNT: &str = "B";
const PUBLISHERS: u64 = 2;
/// The number of streams that each account creates before the disaster, and again after it.
const STREAMS_MAX: usize = 4;
const TIMEOUT: Duration = Duration::from_millis(400);

/// An acknowledged message. Its payload begins with its account and its stream.
#[derive(Debug, Clone)]
pub(super) struct Ack {
    pub stream: StreamKey,
    pub seq: u64,
    pub payload: String,
    /// The broker that it was sent to, if that was after the disaster.
    pub later_through: Option<NodeId>,
}

#[derive(Default)]
struct Memory {
    streams: Vec<StreamKey>,
    acks: Vec<Ack>,
    is_after_disaster: bool,
}

pub(super) struct Tenants {
    world: World,
    seed: u64,
    brokers: u64,
    memory: Arc<Mutex<Memory>>,
    tasks: JoinSet<()>,
}

pub(super) fn payload_prefix((account, name): &StreamKey) -> String {
    format!("{account} {name} ")
}

impl Tenants {
    pub(super) fn new(world: &World, plan: &Plan) -> Tenants {
        Tenants {
            world: world.clone(),
            seed: plan.seed,
            brokers: plan.brokers,
            memory: Arc::default(),
            tasks: JoinSet::new(),
        }
    }

    pub(super) fn start(&mut self) {
        for account in [ACCOUNT, OTHER_ACCOUNT] {
            let client = |name: String| {
                Client::new(self.world.bus.clone(), &name, self.seed).in_account(account)
            };
            let admin = client(format!("admin-{account}"));
            self.tasks.spawn(administer(
                admin,
                account,
                self.brokers,
                self.memory.clone(),
            ));
            for number in 0..PUBLISHERS {
                let publisher = client(format!("publisher-{account}-{number}"));
                self.tasks
                    .spawn(publish(publisher, account, self.memory.clone()));
            }
        }
    }

    pub(super) fn mark_disaster(&self) {
        self.memory.lock().is_after_disaster = true;
    }

    pub(super) async fn stop(&mut self) {
        self.tasks.shutdown().await;
    }

    pub(super) fn acks(&self) -> Vec<Ack> {
        self.memory.lock().acks.clone()
    }
}

fn pick_stream(client: &mut Client, account: &str, memory: &Mutex<Memory>) -> Option<StreamKey> {
    let memory = memory.lock();
    let own = Vec::from_iter(memory.streams.iter().filter(|key| key.0 == account));
    client.dice().pick(&own).cloned()
}

async fn administer(
    mut client: Client,
    account: &'static str,
    brokers: u64,
    memory: Arc<Mutex<Memory>>,
) {
    let mut created = 0;
    for attempt in 0..u64::MAX {
        sleep(Duration::from_millis(client.dice().between(100, 2500))).await;
        let limit = STREAMS_MAX * (1 + usize::from(memory.lock().is_after_disaster));
        let scaled = pick_stream(&mut client, account, &memory);
        let scaled = scaled.filter(|_| created >= limit || client.dice().percent(50));
        let (verb, name) = match scaled {
            Some((_, name)) => ("UPDATE", name),
            None => ("CREATE", format!("S{attempt}")),
        };
        let replicas = client.dice().pick(&[1, 1, 2, 3, 3, brokers]);
        let config = json!({ "name": name, "subjects": [name], "num_replicas": replicas });
        client.turn_away();
        let response = client
            .api(&format!("STREAM.{verb}.{name}"), &config, TIMEOUT)
            .await;
        if verb == "CREATE" && response.is_some_and(|it| it.get("error").is_none()) {
            created += 1;
            memory.lock().streams.push((account.to_owned(), name));
        }
    }
}

async fn publish(mut client: Client, account: &'static str, memory: Arc<Mutex<Memory>>) {
    for number in 0..u64::MAX {
        sleep(Duration::from_millis(client.dice().between(20, 300))).await;
        client.turn_away();
        let (Some(stream), Some(broker)) =
            (pick_stream(&mut client, account, &memory), client.broker())
        else {
            continue;
        };
        let payload = format!("{}{} {number}", payload_prefix(&stream), client.name());
        let later_through = memory.lock().is_after_disaster.then_some(broker);
        let message = Outgoing::new(stream.1.clone(), payload.clone());
        let response = client.request(message, TIMEOUT).await;
        let ack = response.and_then(|it| serde_json::from_slice::<Value>(&it.payload).ok());
        let seq = ack
            .filter(|it| it.get("error").is_none())
            .and_then(|it| it["seq"].as_u64());
        if let Some(seq) = seq {
            let ack = Ack {
                stream,
                seq,
                payload,
                later_through,
            };
            memory.lock().acks.push(ack);
        }
    }
}
