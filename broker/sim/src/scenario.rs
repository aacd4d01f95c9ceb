//! Scripted scenarios, as opposed to seeded runs.
//!
//! A healthy cluster answers the first request, so nothing here retries. A scenario that has caused a fault waits for the event
//! that it needs: [`until_ready`], [`until_serving`] or [`until`].

use std::time::Duration;

use consensus::NodeId;
use engine::bus::Outgoing;
use engine::level::Level;
use engine::verdict::witnesses::MAJORITY_WAIT;
use serde_json::Value;
use tokio::time::Instant;

use crate::broker::{ACCOUNT, SYSTEM_ACCOUNT};
use crate::client::Client;
use crate::cluster::Cluster;
use crate::network;
use crate::plan::Plan;

/// How long an answer may take.
pub const PATIENCE: Duration = Duration::from_secs(5);
/// How long a cluster may take to recover from a fault.
const RECOVERY_MAX: Duration = Duration::from_secs(15);
const POLL: Duration = Duration::from_millis(20);

/// Plays a scenario with three brokers that are ready.
pub fn play(scenario: impl AsyncFnOnce(&mut Cluster)) {
    play_plan(&Plan::new(1), async |cluster| {
        for node in cluster.nodes() {
            cluster.start(node);
        }
        until_ready(cluster).await;
        scenario(cluster).await;
    });
}

/// Plays a scenario with brokers that are not started yet.
pub fn play_plan(plan: &Plan, scenario: impl AsyncFnOnce(&mut Cluster)) {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .build()
        .expect("a runtime");
    runtime.block_on(async {
        let mut cluster = Cluster::new(plan);
        scenario(&mut cluster).await;
        let alarms = crate::invariants::false_alarms(plan, &cluster);
        assert!(alarms.is_empty(), "seed {}: {alarms:?}", plan.seed);
    });
}

/// Waits for a condition, and returns what it yields.
///
/// # Panics
/// If that takes longer than a cluster may take to recover.
pub async fn until<T>(what: &str, mut condition: impl FnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + RECOVERY_MAX;
    loop {
        if let Some(found) = condition() {
            return found;
        }
        assert!(
            Instant::now() < deadline,
            "waited {RECOVERY_MAX:?} until {what}"
        );
        tokio::time::sleep(POLL).await;
    }
}

/// Waits until the running brokers are ready at their feature level, and know their meta leader, each other and all other clusters.
pub async fn until_ready(cluster: &Cluster) {
    let sites = cluster.sites();
    let is_ready = |site: &u64| {
        let nodes: Vec<_> = cluster
            .engines_at(*site)
            .map(|it| it.env().node())
            .collect();
        cluster.engines_at(*site).all(|engine| {
            let knows_all = engine.meta().read(|meta| {
                nodes.iter().all(|node| meta.servers().contains_key(node))
                    && meta.directory().members().len() + 1 == sites.len()
            });
            let env = engine.env();
            // A member that is missing holds the level back.
            let level = match engine.meta().members().iter().all(|it| nodes.contains(it)) {
                true => env.offer().ceilings.max_feature_level,
                false => Level::FLOOR,
            };
            engine.is_ready()
                && engine.meta_leader().is_some()
                && engine.meta_leader() == cluster.meta_leader(*site)
                && env.level.get() >= level
                && knows_all
        })
    };
    until("the brokers are ready", || {
        sites.iter().all(is_ready).then_some(())
    })
    .await;
}

/// Starts a majority of the brokers, and lets it wait for the others as long as it does.
pub async fn start_majority(cluster: &mut Cluster, nodes: &[NodeId]) {
    nodes.iter().for_each(|node| cluster.start(*node));
    tokio::time::sleep(MAJORITY_WAIT).await;
}

/// Waits until a broker that hears its quorum leads the stream, and all have heard that it listens.
pub async fn until_serving(cluster: &Cluster, stream: &str) {
    until(&format!("{stream} has a leader"), || {
        let engine = cluster.brokers[&cluster.leader_of(stream)?].engine()?;
        let local = engine.replica(ACCOUNT, stream)?;
        let voters = local.replica.group()?.members().voters;
        local.leadership().filter(|_| {
            voters
                .iter()
                .filter(|node| engine.env().peers.is_online(**node))
                .count()
                * 2
                > voters.len()
        })
    })
    .await;
    tokio::time::sleep(network::PROPAGATION).await;
}

/// A user of the system account.
pub fn system_client(cluster: &Cluster) -> Client {
    client(cluster, "system").in_account(SYSTEM_ACCOUNT)
}

/// A client of any broker.
pub fn client(cluster: &Cluster, name: &str) -> Client {
    Client::new(cluster.world.bus.clone(), name, 1)
}

/// Sends one request to the API, which has to answer.
pub async fn ask(client: &mut Client, subject: &str, body: &Value) -> Value {
    let answer = client.api(subject, body, PATIENCE).await;
    answer.unwrap_or_else(|| panic!("nobody answers {subject}"))
}

/// Sends one request to the API, which has to grant it.
pub async fn perform(client: &mut Client, subject: &str, body: &Value) -> Value {
    let answer = ask(client, subject, body).await;
    assert!(answer.get("error").is_none(), "{subject}: {answer}");
    answer
}

/// Publishes a message once, which has to be stored. Returns its sequence.
pub async fn store(client: &mut Client, message: Outgoing) -> u64 {
    let ack = client.request(message, PATIENCE).await;
    let ack = ack.expect("nobody answers a publish");
    let ack: Value = serde_json::from_slice(&ack.payload).expect("it is JSON");
    let seq = ack["seq"].as_u64().filter(|_| ack.get("error").is_none());
    seq.unwrap_or_else(|| panic!("a publish is refused: {ack}"))
}

/// The same with some message for the subject `s`.
pub async fn publish(client: &mut Client) -> u64 {
    store(client, Outgoing::new("s", "x")).await
}

/// Waits until every running broker allows the newest feature level.
pub async fn until_newest_level(cluster: &Cluster) {
    for engine in cluster.brokers.values().filter_map(|it| it.engine()) {
        let mut levels = engine.env().level.changes();
        let raised = levels.wait_for(|level| *level == Level::NEWEST);
        assert!(
            tokio::time::timeout(Duration::from_secs(2), raised)
                .await
                .is_ok()
        );
    }
}
